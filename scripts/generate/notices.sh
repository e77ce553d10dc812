#!/bin/sh
# Prints the licences of the crates in a program, most of which require that a copy goes with it.
# Usage: scripts/generate/notices.sh netbelt|macos|page      (the executable with the queue, the same for macOS, or the HTML file of `netsim play`)
set -eu
name=notices.sh
root=$(cd "$(dirname "$0")/../.." && pwd)
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
need_cargo

case $* in
netbelt)
    skipped=''
    set -- --manifest-path "$root/Cargo.toml" --package netbelt --features nats
    ;;
macos)
    skipped=''
    set -- --manifest-path "$root/Cargo.toml" --package netbelt --features nats --target aarch64-apple-darwin
    ;;
page)
    skipped='*apache*' # the page's crates that offer Apache-2.0 also offer a shorter licence
    set -- --manifest-path "$root/wasm/Cargo.toml" --target wasm32-unknown-unknown
    ;;
*) echo "usage: scripts/generate/notices.sh netbelt|macos|page" >&2 && exit 2 ;;
esac
crates=$(cargo tree "$@" --locked --edges normal,no-proc-macro --prefix none --format '{p} {l}')
echo "$crates" | grep -v '^netbelt' | sed 's/ (\*)$//' | sort -u | while read -r crate release licence; do
    printf '\n==== %s %s: %s\n' "$crate" "$release" "$licence"
    find "${CARGO_HOME:-$HOME/.cargo}"/registry/src/*/"$crate-${release#v}" -maxdepth 2 -type f ! -iname "$skipped" \
        \( -iname 'licen[cs]e*' -o -iname 'copying*' -o -iname 'notice*' \) | sort | while read -r file; do cat "$file"; done
done
