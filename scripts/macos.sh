#!/bin/sh
# Checks or builds netbelt for macOS, on Linux: see --help.
set -eu
name=macos.sh
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
target=aarch64-apple-darwin
out=$root/target/macos
sdk=$out/MacOSX.sdk

usage() {
    cat <<END
usage: scripts/macos.sh check [OPTION of cargo clippy...]   checks all code, tests and benchmarks
       scripts/macos.sh build [OPTION of cargo build...]    links 'netbelt', below target/macos/linked/$target

Both need Rust's target $target. 'build' also needs Zig 0.16, for its C compiler and Apple's headers.
Exits with 3 if one is missing. On a Mac, use cargo itself.

Environment:
  MACOS_TOOLCHAIN  a directory with the cargo and rustc to use
  ZIG              the executable (default: zig); PyPI's package ziglang has one
END
}

lacks() {
    echo "nothing for macOS: $1" >&2
    exit 3
}

# write_stub FILE INSTALL_NAME SYMBOL...: describes a library of macOS to the linker.
write_stub() {
    file=$sdk$1.tbd install_name=$2
    shift 2
    mkdir -p "${file%/*}"
    cat >"$file" <<END
--- !tapi-tbd
tbd-version: 4
targets: [ arm64-macos ]
install-name: '$install_name'
exports:
  - targets: [ arm64-macos ]
    symbols: [ $(echo "$*" | sed 's/[^ ][^ ]*/_&/g; s/ /, /g') ]
...
END
}

# write_framework NAME SYMBOL...
write_framework() {
    framework=$1 folder=/System/Library/Frameworks/$1.framework
    shift
    write_stub "$folder/$framework" "$folder/Versions/A/$framework" "$@"
}

# Zig describes only libSystem. If the linker misses a symbol, add it to the framework that Apple's manual names.
write_sdk() {
    mkdir -p "$sdk/usr/lib"
    for library in System c m; do cat "$ZIG_LIB_DIR/libc/darwin/libSystem.tbd" >"$sdk/usr/lib/lib$library.tbd"; done
    write_stub /usr/lib/libiconv /usr/lib/libiconv.2.dylib iconv
    write_stub /usr/lib/libobjc /usr/lib/libobjc.A.dylib objc_msgSend
    write_framework CoreFoundation CFArrayAppendValue CFArrayCreate CFArrayCreateMutable CFArrayGetCount CFArrayGetValueAtIndex \
        CFArrayInsertValueAtIndex CFDataGetBytePtr CFDataGetBytes CFDataGetLength CFDataGetTypeID CFDictionaryGetValueIfPresent CFEqual \
        CFGetTypeID CFNumberGetValue CFRelease CFRetain CFRunLoopAddSource CFRunLoopGetCurrent CFRunLoopRunInMode CFRunLoopSourceCreate \
        CFRunLoopSourceInvalidate CFRunLoopSourceSignal CFRunLoopStop CFRunLoopWakeUp CFStringCreateWithBytesNoCopy CFStringGetBytes \
        CFStringGetCStringPtr CFStringGetLength CFURLCopyAbsoluteURL CFURLCopyFileSystemPath CFURLCopyLastPathComponent \
        CFURLCreateCopyAppendingPathComponent CFURLCreateCopyDeletingLastPathComponent CFURLCreateFilePathURL \
        CFURLCreateFileReferenceURL CFURLCreateFromFileSystemRepresentation CFURLCreateFromFileSystemRepresentationRelativeToBase \
        CFURLResourceIsReachable kCFAllocatorDefault kCFAllocatorNull kCFRunLoopDefaultMode kCFTypeArrayCallBacks
    write_framework CoreServices FSEventStreamCreate FSEventStreamGetLatestEventId FSEventStreamInvalidate FSEventStreamRelease \
        FSEventStreamScheduleWithRunLoop FSEventStreamStart FSEventStreamStop FSEventsGetCurrentEventId
    write_framework IOKit IOIteratorNext IOObjectRelease IORegistryEntryCreateCFProperty IORegistryEntryGetName \
        IOServiceGetMatchingServices IOServiceMatching kIOMasterPortDefault
    write_framework Security SecCertificateCopyData SecCopyErrorMessageString SecTrustSettingsCopyCertificates \
        SecTrustSettingsCopyTrustSettings
    cat >"$sdk/clang" <<'END'
#!/bin/sh
exec "$ZIG" clang --target=arm64-apple-macos11 -nostdinc -isystem "$ZIG_LIB_DIR/include" \
    -isystem "$ZIG_LIB_DIR/libc/include/any-darwin-any" "$@"
END
    cat >"$sdk/ar" <<'END'
#!/bin/sh
exec "$ZIG" ar "$@"
END
    chmod +x "$sdk/clang" "$sdk/ar"
}

case ${1:-} in
-h | --help) usage && exit ;;
check | build) action=$1 && shift ;;
*) usage >&2 && exit 2 ;;
esac
PATH=${MACOS_TOOLCHAIN:+$MACOS_TOOLCHAIN:}$PATH
need_cargo
cd "$root"
has_target() { [ -d "$(rustc --print target-libdir --target $target)" ]; }
any_version=''
has_target || use_cross_toolchain
has_target || lacks "run rustup target add $target"
mkdir -p "$sdk"
export SDKROOT="$sdk" MACOSX_DEPLOYMENT_TARGET=11.0 CARGO_TARGET_AARCH64_APPLE_DARWIN_LINKER=rust-lld
set -- --locked ${any_version:+--ignore-rust-version} --features nats --target $target "$@"

if [ "$action" = check ]; then
    # A check links nothing, so the C code of the dependencies need not be compiled. A build must not reuse the result.
    export CC_aarch64_apple_darwin=true AR_aarch64_apple_darwin=true
    exec cargo clippy --target-dir "$out" --all-targets --keep-going --message-format short "$@"
fi
ZIG=$(command -v "${ZIG:-zig}") || lacks "install Zig 0.16, or set ZIG"
ZIG=$(realpath -s "$ZIG")
ZIG_LIB_DIR=$(cd / && realpath -m "$("$ZIG" env | sed -n 's/.*lib_dir.*"\(.*\)",$/\1/p')")
[ -d "$ZIG_LIB_DIR/libc/include/any-darwin-any" ] || lacks "$ZIG lacks Apple's headers; install Zig 0.16"
write_sdk
export ZIG ZIG_LIB_DIR CC_aarch64_apple_darwin="$sdk/clang" AR_aarch64_apple_darwin="$sdk/ar"
# The linker strips and then signs. A later strip would break the signature, without which macOS kills the program.
exec cargo rustc --target-dir "$out/linked" --package netbelt --bin netbelt "$@" -- -C link-args="-x -S -dead_strip_dylibs --error-limit=0"
