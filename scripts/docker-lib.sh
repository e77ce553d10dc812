# Shared code of the Docker exercises: builds the image, runs a compose file, and removes all containers at exit.
# Before it sources this file, a script must set `root` to the project's root directory and `name` to its own name.
# shellcheck shell=sh
: "${root:?}" "${name:?}"
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"

# Builds the image. Exits with status 0 if this machine has no Docker engine.
begin_containers() {
    if ! why=$(docker info 2>&1); then
        printf '%s: SKIPPED: no Docker engine answers (%s)\n' "$name" "$(printf '%s' "$why" | tail -n 1)"
        exit 0
    fi
    need curl jq
    if docker compose version >/dev/null 2>&1; then
        compose='docker compose'
    elif command -v docker-compose >/dev/null; then
        compose=docker-compose
    else
        printf '%s: SKIPPED: neither "docker compose" nor docker-compose is installed\n' "$name"
        exit 0
    fi
    project=$name-$$ file=''
    work=$(mktemp -d "${TMPDIR:-/tmp}/netbelt-$name.XXXXXX")
    end_with end_containers
    step "The image"
    rm -rf "$root/target/image"
    "$root/scripts/static.sh" "$root/target/image"
    quietly docker build --target prebuilt --tag netbelt "$root"
    size=$(docker image inspect --format '{{.Size}}' netbelt)
    echo "$((size / 1000000)) MB"
    # Skip the size check if NETBELT_BIN is set, because a debug build is larger.
    [ -n "${NETBELT_BIN:-}" ] || check "the image has at most 60 MB" [ "$size" -le 60000000 ]
    check "it runs as an ordinary user" [ "$(docker image inspect --format '{{.Config.User}}' netbelt)" = 65532:65532 ]
    for tool in "$root"/src/bin/*.rs; do
        tool=$(basename "$tool" .rs)
        docker run --rm --network none netbelt "$tool" --version | grep -q "^$tool " || fail "the image has no $tool"
    done
    pass "it has all tools"
}
end_containers() {
    trap '' HUP INT TERM # a second Ctrl-C would leave containers behind
    [ -z "$file" ] || compose_down -v
    rm -rf "$work"
}

# use FILE: selects the compose file for the following commands.
use() {
    [ -z "$file" ] || compose_down -v
    file=$root/$1
    echo "\$ $compose -f $1 up -d"
}
# Uses a unique project name, so that other containers from the same compose file are not affected.
run_compose() { $compose --project-name "$project" --file "$file" "$@"; }
quietly() { "$@" >"$work/log" 2>&1 || { cat "$work/log" >&2 && fail "'$*' fails"; }; }
# If `profile` is set, compose_up also starts the nodes of that compose profile.
profile=''
compose_up() {
    quietly run_compose ${profile:+--profile "$profile"} up -d
    : >"$work/curl"
    grep -q NETBELT_KEY_FILE "$file" || return 0
    quietly docker cp "$(container_of node1):/key/belt.key" "$work/belt.key"
    within_node node1 raft-node keygen --curl /key/belt.key | sed "s|/key/|$work/|" >"$work/curl"
}
# Runs curl with the key of the running nodes, if they have one. The settings then select https.
request() { curl -K "$work/curl" "$@"; }
# Removes the containers of all profiles.
compose_down() { quietly run_compose --profile five down --timeout 5 "$@"; }
container_of() { run_compose --profile five ps -q "$1"; }
within_node() {
    node=$1
    shift
    docker exec "$(container_of "$node")" "$@"
}
