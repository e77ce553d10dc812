#!/bin/sh
# Tries the packages of scripts/release.sh: packages.sh DIR
#
# Checks the .deb with lintian. Installs the .deb and the .tar.gz, and runs the README's examples, the course and an exercise from each,
# without Rust. Then tries scripts/install.sh as an ordinary user. This happens in namespaces with overlays on /usr, /etc and /var, so the
# machine does not change.
set -eu
name=packages
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
packages=$(cd "${1:?usage: tests/packages.sh DIR}" && pwd)

isolated='unshare --mount --net --pid --fork --mount-proc'
if [ -z "${2:-}" ]; then
    if ! command -v dpkg >/dev/null || ! command -v curl >/dev/null || ! command -v jq >/dev/null ||
        ! $isolated ip link set lo up 2>/dev/null; then
        echo "SKIPPED tests/packages.sh: needs root, dpkg, curl, jq and iproute2" >&2
        exit
    fi
    work=$(mktemp -d)
    # shellcheck disable=SC2317
    remove_work() { rmdir "$work"; }
    end_with remove_work
    PATH=${ETCD_TOOLS:-$root/target/ci-tools/etcd}/bin:$PATH
    etcdctl=$(command -v etcdctl) || etcdctl=''
    $isolated env -i PATH=/usr/bin:/usr/sbin:/bin:/sbin HOME=/nonexistent ETCDCTL="$etcdctl" "$0" "$packages" "$work"
    exit
fi
work=$2
mount -t tmpfs tmpfs "$work"
mount -t tmpfs tmpfs /run # hides systemd from the package's scripts
for dir in usr etc var; do
    mkdir -p "$work/$dir" "$work/$dir.work" "$work/mounted/$dir"
    # An overlay hides the mounts below it, such as a container's /etc/hosts.
    findmnt --list --noheadings --output TARGET | grep "^/$dir/" | while read -r mounted; do
        [ ! -f "$mounted" ] || (cd / && cp -p --parents "${mounted#/}" "$work/mounted")
    done
    mount -t overlay overlay -o "lowerdir=$work/mounted/$dir:/$dir,upperdir=$work/$dir,workdir=$work/$dir.work" "/$dir"
done
ip link set lo up

# links_resolve DIR: checks that every file exists which a page below DIR links to.
links_resolve() {
    grep -rHoE --include '*.md' '(\]\(|src=")[^)"#:]+[)"#]' "$1" | sed -E 's,[^/]*:(\]\(|src="),,; s/.$//' | sort -u >"$work/links"
    check "the pages have links" grep -q docs/pictures/ "$work/links"
    while read -r link; do [ -e "$link" ] || fail "a page links to $link, which is missing"; done <"$work/links"
    pass "all $(wc -l <"$work/links") links lead to a file"
}

# has_schemas PREFIX FILE...: succeeds if these schemas are installed as regular files.
has_schemas() {
    schemas=$1/share/netbelt/schemas
    shift
    for schema; do [ ! -L "$schemas/${schema##*/}" ] && cmp "$schema" "$schemas/${schema##*/}" || return 1; done
}

# has_named_pages PREFIX: succeeds if each page is installed that the executable names.
has_named_pages() {
    pages=$(grep -aoE 'docs/[a-z/-]+\.md' "$1/bin/netbelt" | sort -u)
    for page in ${pages:-none}; do [ -s "$1/share/doc/netbelt/$page" ] || return 1; done
}

# example FIRST PATTERN [PAGE]: runs the block of the installed README, or of PAGE, from the command FIRST on.
# Its output must match PATTERN.
example() {
    sed -n "/^    \(\$ \)\?$1/,/^\$/p" "$manual/${3:-README.md}" | sed '/^$/Q; s/^    //' >block
    if grep -q '^\$ ' block; then sed -n 's/^\$ //p' block; else cat block; fi >commands
    : >printed
    while read -r line; do
        eval "$line" >>printed 2>&1 </dev/null || { cat printed && fail "$line"; }
        case $line in *'&') logged 'ready on' printed ;; esac
    done <commands
    logged "$2" printed
    pass "the example of $1 in ${3:-README.md}"
    end_servers
}

# try_installation PREFIX: uses the package there as a new user does.
try_installation() {
    manual=$1/share/doc/netbelt
    cd "$(mktemp -d -p "$work")"
    mkdir bin notes server
    export HOME="$PWD" PATH="$PWD/bin:$1/bin:/usr/bin:/usr/sbin"
    echo silent >.curlrc
    for program in cargo rustc; do ln -s /bin/false bin/$program; done
    check "it has the pages that messages name" has_named_pages "$1"
    example 'tcp-echo serve' '"text":"hello"'
    example udp-listen 'Received 5 bytes'
    example 'seq 3' '{"input":"2","exit":1}'
    example 'netbelt cluster up' '^green$'
    example 'netsim replica --seed 2' '"lost":[1-9]' docs/netsim.md
    if [ -n "$ETCDCTL" ]; then
        ln -s "$ETCDCTL" bin/etcdctl
        example 'netbelt etcd .*&' '^OK$' docs/etcd.md
    else
        echo "SKIPPED the example of etcd: needs etcdctl" >&2
    fi
    # This ssh runs the remote command in the directory 'server'.
    install /dev/stdin bin/ssh <<'END'
#!/bin/sh
case " $* " in *' -G '*) exit ;; esac
shift $(($# - 1))
cd server && HOME=$PWD exec sh -c "$1"
END
    echo milk >notes/list
    example 'sync-peer once notes --with server' . docs/sync-peer.md
    check "which copies the file" cmp notes/list server/notes/list
    check "an exercise runs with the installed tools" "$manual/scripts/raft-basics.sh" </dev/null
    [ ! -e "$packages/netbelt-$(version)-play.html" ] || try_course
}

try_course() {
    netsim play --quiet --ready-file play.ready >/dev/null &
    check "netsim play starts" eventually test -e play.ready
    check "it offers the HTML file for 'Break a rule'" curl --fail --output bugs.html 127.0.0.1:7080/bugs.html
    check "which is that of the release" cmp bugs.html "$packages/netbelt-$(version)-play.html"
    end_servers
}

cd "$packages"
check "the checksums are right" sha256sum --check --strict SHA256SUMS
deb=netbelt_$(version)_$(dpkg --print-architecture).deb
if command -v lintian >/dev/null; then
    lintian --allow-root --fail-on error "$deb" || fail "lintian finds no error"
    pass "lintian finds no error"
else
    echo "SKIPPED the check of the .deb: needs lintian" >&2
fi
# Some images configure dpkg to leave out documentation.
check "$deb installs" dpkg --path-include='/usr/share/*' --install "$deb"
candidate=$(dpkg-deb --field "$deb" Version)
check "its version is no later than ${candidate%%[-~]*}" dpkg --compare-versions "$candidate" le "${candidate%%[-~]*}"
check "/etc/netbelt exists" test -d /etc/netbelt
for source in "$root"/src/bin/*.rs; do
    tool=$(basename "$source" .rs)
    [ "$("$tool" --version)" = "$tool $(version)" ] || fail "$tool runs"
    ls "/usr/share/man/man1/$tool.1.gz" "/usr/share/bash-completion/completions/$tool" "/usr/share/zsh/vendor-completions/_$tool" \
        "/usr/share/fish/vendor_completions.d/$tool.fish" >/dev/null || fail "$tool has a man page and completions"
done
pass "each tool runs, and has a man page and completions"
for unit in $(dpkg --listfiles netbelt | grep '^/usr/lib/.*\.service$'); do
    check "${unit#/usr/lib/systemd/} names an installed program" test -x "$(sed -n 's/^ExecStart=\([^ ]*\).*/\1/p' "$unit")"
done
links_resolve /usr/share/doc/netbelt
check "it has the schemas" has_schemas /usr "$root"/schemas/*.json
has_queue() { worker-pool results nats://127.0.0.1:4222/none || [ $? = 3 ]; }
check "worker-pool has the queue" has_queue
check "the executable has no switch for the known bugs" not grep -q 'NETBELT_MUTANT: there is no bug' /usr/bin/netbelt
if [ -e "netbelt-$(version)-play.html" ]; then
    check "the HTML file contains the packed simulator" grep -q '^H4sI' "netbelt-$(version)-play.html"
    check "it is below 1.5 MB" test "$(wc -c <"netbelt-$(version)-play.html")" -lt 1500000
else
    echo "SKIPPED the HTML file of the release: needs Rust's target wasm32-unknown-unknown" >&2
fi
try_installation /usr

step "Removal"
check "the package purges" dpkg --purge netbelt
left=$(cd "$work" && find usr etc ! -type d ! -type c ! -name ld.so.cache ! -regex 'etc/\(passwd\|group\|g?shadow\|.pwd.lock\)-?')
check "no file is left${left:+, except $left}" test -z "$left"
check "/etc/netbelt is gone" test ! -e /etc/netbelt

step "The .tar.gz"
check "it unpacks" tar -xzf "$packages/netbelt-$(version)-$(uname -m)-linux.tar.gz" -C /usr/local --strip-components 1
check "its tools run" /usr/local/bin/raft-ctl --version
links_resolve /usr/local/share/doc/netbelt
check "it has the schemas" has_schemas /usr/local "$root"/schemas/*.json
try_installation /usr/local

step "scripts/install.sh, as an ordinary user"
mkdir "$work/clone" "$work/home"
mkdir -p "$work/drafts/docs"
echo '[a dead link](nowhere)' | tee "$work/drafts/my notes.md" >"$work/drafts/docs/my draft.md"
chmod -R a+rX "$work/drafts"
mount --bind "$root" "$work/clone"
mount -t overlay overlay -o "lowerdir=$work/drafts:$work/clone" "$work/clone"
chown 65534 "$work/home"
as_user() { setpriv --reuid 65534 --regid 65534 --clear-groups env HOME="$work/home" NETBELT_BIN=/usr/local/bin "$@"; }
check "it installs one tool" as_user "$work/clone/scripts/install.sh" udp-send
check "with its schemas" has_schemas "$work/home/.local" "$root/schemas/udp-send.schema.json" "$root/schemas/common.schema.json"
check "it needs no option" as_user "$work/clone/scripts/install.sh"
check "the tools are in ~/.local/bin" as_user "$work/home/.local/bin/raft-ctl" --version
check "with all schemas" has_schemas "$work/home/.local" "$root"/schemas/*.json
check "and the pages that messages name" has_named_pages "$work/home/.local"
manual=$work/home/.local/share/doc/netbelt
check "but not the user's notes" test ! -e "$manual/my notes.md"
: >"$manual/docs/my draft.md" # without its dead link
links_resolve "$manual"
check "the exercises are executable" test -x "$manual/scripts/raft-basics.sh"
check "--uninstall finds them" as_user "$work/clone/scripts/install.sh" --uninstall
check "and leaves nothing" rmdir "$work/home"
verdict
