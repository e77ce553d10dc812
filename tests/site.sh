#!/bin/sh
# Builds the web site, which checks its links, and tries its search and its course in Chromium.
set -eu
name=site
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
for program in python3 mdbook lychee chromium; do
    command -v $program >/dev/null || { echo "SKIPPED tests/site.sh: needs $program" >&2 && exit; }
done
"$root/scripts/site.py"

work=$(mktemp -d)
# shellcheck disable=SC2317
remove_work() { rm -rf "$work"; }
end_with remove_work
# shown PAGE: prints the page after its scripts have run. The browser can resolve no name.
shown() {
    timeout 120 chromium --headless --no-sandbox --disable-gpu --disable-background-networking --host-resolver-rules='MAP * ~NOTFOUND' \
        --user-data-dir="$work" --virtual-time-budget=20000 --dump-dom "file://$root/target/site/$1" 2>/dev/null
}

for pair in install=install backup=backup lock=raft-ctl timeout=conventions; do
    first=$(shown "index.html?search=${pair%=*}" | grep -o '<li><a href="[^"]*?highlight' | sed -n '1s/.*"\(.*\)?.*/\1/p')
    check "a search for ${pair%=*} finds ${pair#*=} first: $first" test "$first" = "docs/${pair#*=}.html"
done
check "the site has the course" grep -q '^H4sI' "$root/target/site/course.html"
verdict
