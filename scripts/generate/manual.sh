#!/bin/sh
# Copies the pages to DIR, with the examples, the exercises and every other file that the pages link to: manual.sh DIR
set -eu
mkdir -p "${1:?usage: scripts/generate/manual.sh DIR}"
out=$(cd "$1" && pwd)
cd "$(dirname "$0")/../.."
set -- README.md ARCHITECTURE.md CHANGELOG.md CONTRIBUTING.md SECURITY.md docs
linked=$(find "$@" scripts/README.md -type f -name '*.md' -exec grep -HoE '\]\([^):#]+[)#]' {} + |
    sed -e 's|[^/]*:](||; s/.$//' -e :up -e 's|[^/.][^/]*/\.\./||' -e 't up' | sort -u)
# A user's draft may link to anything. tests/packages.sh checks the links of the manual.
while read -r path; do
    case $path in /* | ../*) ;; *) [ ! -e "$path" ] || set -- "$@" "$path" ;; esac
done <<END
$linked
END
# The exercises read the version from Cargo.toml.
files=$(find "$@" LICENSE-* Cargo.toml examples scripts systemd \
    \( -name belt.key -o -name belt.curl -o -name __pycache__ -o -name node_modules -o -name target \) -prune -o -type f -print)
printf '%s\n' "$files" | sort -u | tar -cf "$out/manual.tar" -T -
tar -xof "$out/manual.tar" -C "$out"
rm "$out/manual.tar"
