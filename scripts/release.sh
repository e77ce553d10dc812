#!/bin/sh
# Builds the files of a release: see --help.
set -eu
name=release.sh
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"

usage() {
    cat <<END
usage: scripts/release.sh [DIR]

Writes a .tar.gz, a .deb and SHA256SUMS to DIR (default: target/packages). Each has the executable 'netbelt' with the queue, a link for each
tool, man pages, completions, JSON schemas, systemd units and the manual. They need the glibc of this machine, or a newer one.

With llvm-profdata, scripts/pgo.sh builds the executable for this machine, which takes twice as long.
With Rust's target wasm32-unknown-unknown, it also writes the page of 'netsim play' as one HTML file, and puts it into the packages.
On x86_64, it also builds for arm64 if aarch64-linux-gnu-gcc and Rust's target aarch64-unknown-linux-gnu are installed.
With the toolchain of scripts/macos.sh, it also writes a .tar.gz for macOS on arm64.

Environment:
  PROFILE      cargo's profile (default: dist); dev also compresses less, for a quick test
  NETBELT_BIN  pack the 'netbelt' in this directory, and build no executable
  DEBFULLNAME, DEBEMAIL  the maintainer of the .deb (default: the author of the last commit)
END
}

case $#:${1:-} in
1:-h | 1:--help) usage && exit ;;
0: | 1:[!-]*) ;;
*) usage >&2 && exit 2 ;;
esac
[ "$(uname -s)" = Linux ] || fail "the packages are built on Linux: use scripts/install.sh here"
out=${1:-$root/target/packages}
mkdir -p "$out"
out=$(cd "$out" && pwd)
need tar gzip sha256sum strip
need_cargo
umask 022
version=$(version)
profile=${PROFILE:-dist}
profile_dir=$(echo "$profile" | sed 's/^dev$/debug/')
compression=6
[ "$profile" != dev ] || compression=1
last_commit() { git -C "$root" log -1 --format="$1" 2>/dev/null; }
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(last_commit %ct || date +%s)}
export SOURCE_DATE_EPOCH
work=$(mktemp -d)
remove_work() { rm -rf "$work"; }
end_with remove_work

# build [TARGET]: builds netbelt, and prints its directory.
build() {
    cargo build --manifest-path "$root/Cargo.toml" --target-dir "$root/target" --profile "$profile" --locked --features nats --bin netbelt \
        ${1:+--target "$1"} >&2 || fail "the build failed"
    echo "$root/target/${1:+$1/}$profile_dir"
}

# Builds netbelt for this machine, and prints its directory.
build_native() {
    if [ "$profile" = dist ]; then
        "$root/scripts/pgo.sh" && return
        [ $? = 3 ] || exit 1
    fi
    build
}

# Fills $work/common with the files that are the same on all architectures, laid out as in /usr/local.
stage_common() {
    to=$work/common
    doc=$to/share/doc/netbelt
    mkdir -p "$to/bin" "$to/lib/systemd/system" "$to/lib/systemd/user" "$doc"
    link_tools "$to/bin"
    "$NETBELT_BIN/netbelt" --generate "$to/share"
    for tool in "$to"/bin/*; do "$NETBELT_BIN/netbelt" "${tool##*/}" --generate "$to/share"; done
    gzip -9n "$to"/share/man/man1/*
    cp "$root"/systemd/*.service "$to/lib/systemd/system"
    cp "$root"/systemd/user/*.service "$to/lib/systemd/user"
    cp -R "$root/systemd/sysusers.d" "$to/lib"
    install -D -m 644 -t "$to/share/netbelt/schemas" "$root"/schemas/*.json
    install -m 644 -t "$to/share/netbelt" "$root/docs/alerts.yml"
    "$root/scripts/generate/manual.sh" "$doc"
    "$root/scripts/generate/notices.sh" netbelt >"$doc/THIRD-PARTY"
    gzip -9n "$doc/THIRD-PARTY"
    chmod -R u+w,go=rX "$to"
}

# archive NAME: packs the directory $work/NAME.
archive() {
    tar -C "$work" --sort=name --owner=0 --group=0 --numeric-owner --mtime="@$SOURCE_DATE_EPOCH" \
        --use-compress-program="gzip -n$compression" -cf "$work/files/$1.tar.gz" "$1"
}

# pack EXECUTABLE ARCHITECTURE STRIP: makes the packages for one architecture, which is named as by uname.
pack() {
    tree=netbelt-$version-$2-linux
    cp -a "$work/common" "$work/$tree"
    "$3" -o "$work/$tree/bin/netbelt" "$1"
    chmod 755 "$work/$tree/bin/netbelt"
    archive "$tree"
    if command -v dpkg-deb >/dev/null; then
        pack_deb "$work/$tree" "$(echo "$2" | sed 's/x86_64/amd64/; s/aarch64/arm64/')"
    else
        echo "no .deb for $2: install dpkg" >&2
    fi
}

# pack_deb TREE ARCHITECTURE: moves TREE to /usr of a package. The package starts no service, and an upgrade restarts none.
pack_deb() {
    deb=$work/deb-$2
    mkdir -p "$deb/DEBIAN" "$deb/etc/netbelt"
    mv "$1" "$deb/usr"
    mv "$deb/usr/share/zsh/site-functions" "$deb/usr/share/zsh/vendor-completions"
    doc=$deb/usr/share/doc/netbelt
    # dpkg sorts 1.0~rc.1 before 1.0, but 1.0-rc.1 after it. The file's name keeps the dash, because a forge may replace a tilde.
    deb_version=$(echo "$version" | tr - '~')
    {
        echo "netbelt is available under the MIT licence below, or under /usr/share/common-licenses/Apache-2.0."
        printf 'THIRD-PARTY.gz has the licences of the crates in the executable.\n\n'
        cat "$root/LICENSE-MIT"
    } >"$doc/copyright"
    maintainer="${DEBFULLNAME:-$(last_commit %an || echo netbelt maintainers)} <${DEBEMAIL:-$(last_commit %ae || echo "root@$(uname -n)")}>"
    printf 'netbelt (%s) unstable; urgency=medium\n\n  * See CHANGELOG.md.\n\n -- %s  %s\n' "$deb_version" "$maintainer" \
        "$(date -uR -d "@$SOURCE_DATE_EPOCH")" | gzip -9n >"$doc/changelog.gz"
    sed -i 's|/usr/local/bin/|/usr/bin/|' "$deb"/usr/lib/systemd/*/*
    glibc=$(grep -ao 'GLIBC_2\.[0-9]*' "$deb/usr/bin/netbelt" | sort -V | tail -n 1)
    cat >"$deb/DEBIAN/control" <<END
Package: netbelt
Version: $deb_version
Architecture: $2
Maintainer: $maintainer
Installed-Size: $(du -sk --apparent-size "$deb" | cut -f 1)
Depends: libc6 (>= ${glibc#GLIBC_}), libgcc-s1
Suggests: curl, jq, nats-server, openssh-client
Section: net
Priority: optional
Description: small networking tools that compose in shell scripts
 A Raft key-value store, leader election, a DHT, directory synchronisation, a
 parallel job runner, TCP and UDP testers, and a simulator for the protocols.
END
    units=$(cd "$root/systemd" && echo *.service | sed "s/[^ ]*@\.service/'&'/g; s/@/@*/g")
    reload='[ ! -d /run/systemd/system ] || systemctl daemon-reload || true'
    # A systemd that is installed later creates the users itself. They stay after a purge, because the data does.
    users='if command -v systemd-sysusers >/dev/null; then systemd-sysusers netbelt.conf; fi'
    printf '#!/bin/sh\nset -e\n%s\n%s\n' "$users" "$reload" >"$deb/DEBIAN/postinst"
    printf '#!/bin/sh\nset -e\n%s\n' "$reload" >"$deb/DEBIAN/postrm"
    # shellcheck disable=SC2016  # the script expands it
    printf '#!/bin/sh\nset -e\n[ "$1" != remove ] || [ ! -d /run/systemd/system ] || systemctl stop %s || true\n' "$units" \
        >"$deb/DEBIAN/prerm"
    chmod 755 "$deb/DEBIAN/postinst" "$deb/DEBIAN/postrm" "$deb/DEBIAN/prerm"
    (cd "$deb" && find usr -type f -exec md5sum {} + | sort -k 2 >DEBIAN/md5sums)
    dpkg-deb --root-owner-group -Zgzip -z$compression --build "$deb" "$work/files/netbelt_${version}_$2.deb" >/dev/null
}

pack_page() {
    page=$work/files/netbelt-$version-play.html
    if "$root/scripts/play.sh" --notices "$page" >/dev/null; then
        install -D -m 644 "$page" "$work/common/share/netbelt/netsim-play.html"
    else
        [ $? = 3 ] || fail "the build of the HTML file failed"
    fi
}

pack_macos() {
    "$root/scripts/macos.sh" build --profile "$profile" || {
        [ $? = 3 ] || fail "the build for macOS failed"
        return 0
    }
    tree=netbelt-$version-aarch64-macos
    cp -a "$work/common" "$work/$tree"
    rm -r "${work:?}/$tree/lib" # the systemd units
    install -m 755 "$root/target/macos/linked/aarch64-apple-darwin/$profile_dir/netbelt" "$work/$tree/bin"
    "$root/scripts/generate/notices.sh" macos >"$work/$tree/share/doc/netbelt/THIRD-PARTY"
    gzip -9nf "$work/$tree/share/doc/netbelt/THIRD-PARTY"
    archive "$tree"
}

prebuilt=${NETBELT_BIN:-}
arm64=aarch64-unknown-linux-gnu
if [ -n "$prebuilt" ] || [ "$(uname -m)" != x86_64 ]; then
    arm64=''
elif ! command -v aarch64-linux-gnu-gcc >/dev/null || [ ! -d "$(rustc --print target-libdir --target $arm64)" ]; then
    echo "no packages for arm64: install gcc-aarch64-linux-gnu, and run rustup target add $arm64" >&2
    arm64=''
fi
[ -n "$prebuilt" ] || NETBELT_BIN=$(build_native)
find_tools netbelt
[ "$("$NETBELT_BIN/netbelt" --version)" = "netbelt $version" ] || fail "$NETBELT_BIN/netbelt is not version $version"
mkdir "$work/files"
stage_common
pack_page
pack "$NETBELT_BIN/netbelt" "$(uname -m)" strip
if [ -n "$arm64" ]; then
    export CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER=aarch64-linux-gnu-gcc
    cross=$(build $arm64)
    pack "$cross/netbelt" aarch64 aarch64-linux-gnu-strip
fi
[ -n "$prebuilt" ] || pack_macos
(cd "$work/files" && sha256sum netbelt* >SHA256SUMS && cat SHA256SUMS && cp -- * "$out")
echo "The packages are in $out."
