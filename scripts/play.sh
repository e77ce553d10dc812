#!/bin/sh
# Builds the page of netsim play as one HTML file: see --help.
set -eu
name=play.sh
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
target=wasm32-unknown-unknown

usage() {
    cat <<END
usage: scripts/play.sh [--notices] [FILE]

Writes the page of 'netsim play' to FILE (default: target/netsim-play.html), with the simulator and the known bugs as WebAssembly.
'netsim play' offers the default file if it runs from target, and PREFIX/share/netbelt/netsim-play.html if it runs from PREFIX/bin.
Exits with 3 if Rust's target $target is missing.

Options:
  --notices       append the licence notices, which a published page needs

Environment:
  WASM_TOOLCHAIN  a directory with the cargo and rustc to use
END
}

notices=''
if [ "${1:-}" = --notices ]; then
    notices=yes
    shift
fi
case $#:${1:-} in
1:-h | 1:--help) usage && exit ;;
0: | 1:[!-]*) ;;
*) usage >&2 && exit 2 ;;
esac
out=${1:-$root/target/netsim-play.html}
PATH=${WASM_TOOLCHAIN:+$WASM_TOOLCHAIN:}$PATH
need gzip base64
need_cargo
has_target() { [ -d "$(rustc --print target-libdir --target $target)" ]; }
any_version=''
has_target || use_cross_toolchain
if ! has_target; then
    echo "no HTML file of netsim play: run rustup target add $target" >&2
    exit 3
fi
cargo build --manifest-path "$root/wasm/Cargo.toml" --target-dir "$root/target/wasm" --target $target --release --locked --quiet \
    ${any_version:+--ignore-rust-version}

while IFS= read -r line; do
    file=${line#'/* '}
    file=${file%' */'}
    case $line in
    '/* simulator.base64 */') gzip -9n <"$root/target/wasm/$target/release/netbelt_wasm.wasm" | base64 ;;
    '/* shared.'*) cat "$root/src/tools/belt_view/$file" ;;
    '/* '*) cat "$root/src/tools/netsim/play/$file" ;;
    *) printf '%s\n' "$line" ;;
    esac
done <"$root/src/tools/netsim/play/page.html" >"$out"
if [ -n "$notices" ]; then
    licences=$(cat "$root/LICENSE-MIT" && "$root/scripts/generate/notices.sh" page)
    { echo '<!--' && printf '%s\n' "$licences" | sed 's/--/- /g' && echo '-->'; } >>"$out"
fi
echo "$out has $(wc -c <"$out") bytes."
