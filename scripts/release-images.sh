#!/bin/sh
# Builds the container images of a release: see --help.
set -eu
name=release-images.sh
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"

usage() {
    cat <<END
usage: scripts/release-images.sh [DIR]

Builds the images netbelt and netbelt-etcd, with the tag VERSION-ARCHITECTURE, from the .tar.gz that scripts/release.sh has written to DIR
(default: target/packages) for this machine. Tries a write in each, saves both to DIR for 'docker load', and updates SHA256SUMS.

Needs Docker, etcdctl 3.5, dash and busybox, but no registry.
END
}

case $#:${1:-} in
1:-h | 1:--help) usage && exit ;;
0: | 1:[!-]*) ;;
*) usage >&2 && exit 2 ;;
esac
need docker
need_cargo # for the licences of the crates
umask 022
cd "${1:-$root/target/packages}"
tag=$(version)-$(uname -m)
work=$(mktemp -d)
containers=''
remove_work() {
    for container in $containers; do docker rm --force --volumes "$container" >/dev/null; done
    rm -rf "$work"
}
end_with remove_work

# build IMAGE TARGET CLIENT...: builds an image, starts its default command, and writes a key with CLIENT.
build() {
    image=$1:$tag
    docker build --quiet --target "$2" --tag "$image" "$work/context"
    shift 2
    container=$(docker run --detach --network none "$image")
    containers="$containers $container"
    check "$image takes a write" within 20 docker exec "$container" "$@" colour green
}

tar -xzf "netbelt-$tag-linux.tar.gz" -C "$work" --strip-components 1
NETBELT_BIN=$work/bin "$root/scripts/static.sh" "$work/context/target/image"
"$root/scripts/static.sh" --etcd "$work/context/target/image-etcd"
cp "$root/Dockerfile" "$root/LICENSE-MIT" "$work/context"
build netbelt prebuilt raft-ctl set
build netbelt-etcd etcd-prebuilt etcdctl put
docker save --output "$work/images.tar" "netbelt:$tag" "netbelt-etcd:$tag"
gzip -n <"$work/images.tar" >"netbelt-$tag-images.tar.gz"
sha256sum netbelt?"$(version)"[-_]* >SHA256SUMS
echo "The images are in $PWD/netbelt-$tag-images.tar.gz."
