# Shared code of the Docker exercises: builds the image, runs a compose file, and removes all containers at exit.
# Before it sources this file, a script must set `root` to the project's root directory and `name` to its own name.
# shellcheck shell=sh
: "${root:?}" "${name:?}"
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"

# skip WHAT: reports what the script needs, and exits with status 0.
skip() {
    echo "SKIPPED $name: needs $1" >&2
    exit 0
}

# Builds the image.
begin_containers() {
    docker info >/dev/null 2>&1 || skip "a running Docker engine"
    need curl jq
    if docker compose version >/dev/null 2>&1; then
        compose='docker compose'
    elif command -v docker-compose >/dev/null; then
        compose=docker-compose
    else
        skip docker-compose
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
        [ "$tool" != netbelt ] || continue # the other tools are links to it
        docker run --rm --network none netbelt "$tool" --version | grep -q "^$tool " || fail "the image has no $tool"
    done
    pass "it has all tools"
    check "a read-only container can write to a new /data" \
        docker run --rm --network none --read-only netbelt raft-node keygen --out /data/belt.key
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
    : >"$work/belt.curl"
    ! grep -q NETBELT_KEY_FILE "$file" || quietly fetch_key
}
# Runs the recipe at the top of the compose file, with plain docker commands, because Compose 1 has no `cp`.
fetch_key() (
    container=$(container_of node1)
    recipe=$(sed -n "/^#   .*belt\.key/ { s/^#//; s/compose cp node1/cp $container/; s/compose exec -T node1/exec $container/; p; }" "$file")
    cd "$work" && sh -ec "$recipe" && [ -s belt.curl ]
)
# Runs curl with the key of the running nodes, if they have one. The settings then select https.
request() { curl -K "$work/belt.curl" "$@"; }
# Removes the containers of all profiles.
compose_down() { quietly run_compose --profile five down --timeout 5 "$@"; }
container_of() { run_compose --profile five ps -q "$1"; }
within_node() {
    node=$1
    shift
    docker exec "$(container_of "$node")" "$@"
}
