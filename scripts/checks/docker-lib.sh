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

# Builds the image, unless it was built from the same files. The lock of the caller lets the exercises run side by side.
build_image() {
    sources=unknown
    if [ -n "${NETBELT_BIN:-}" ]; then
        sources=$(cat "$NETBELT_BIN/netbelt" "$root/Dockerfile" "$root/scripts/static.sh" "$root/scripts/generate/notices.sh" \
            "$root"/schemas/*.json | cksum)
        [ ! -d "$root/target/image" ] ||
            [ "$(docker image inspect --format '{{.Config.Labels.sources}}' netbelt 2>&1)" != "$sources" ] || return 0
    fi
    rm -rf "$root/target/image"
    "$root/scripts/static.sh" "$root/target/image" || fail "scripts/static.sh fails"
    quietly docker build --target prebuilt --tag netbelt --label "sources=$sources" "$root"
}

begin_containers() {
    docker info >/dev/null 2>&1 || skip "a running Docker engine"
    need curl jq flock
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
    mkdir -p "$root/target"
    (flock 9 && build_image) 9>"$root/target/image.lock" || exit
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
    case $1 in docker/*) check "one service builds the image" [ "$(run_compose --profile five config | grep -c '^    build:')" = 1 ] ;; esac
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
# Asks docker, because each call of Compose 1 takes half a second.
container_of() {
    docker ps --all --quiet --filter "label=com.docker.compose.project=$project" --filter "label=com.docker.compose.service=$1"
}
# on_loopback SERVICE...: succeeds if these services publish ports, and only on 127.0.0.1.
on_loopback() {
    [ "$(for service; do docker port "$(container_of "$service")"; done | sed 's/.* //; s/:[0-9]*$//' | sort -u)" = 127.0.0.1 ]
}
within_node() {
    node=$1
    shift
    docker exec "$(container_of "$node")" "$@"
}
