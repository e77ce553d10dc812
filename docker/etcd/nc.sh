#!/bin/sh
# The image's nc. Health checks use -z, which Debian's busybox lacks.
set -eu
probe='' seconds=0
while getopts nvw:z option; do
    case $option in
    n | v) ;;
    w) seconds=$OPTARG ;;
    z) probe=yes ;;
    *) exit 2 ;;
    esac
done
shift $((OPTIND - 1))
[ -z "$probe" ] || set -- "$@" -e true
exec busybox nc -w "$seconds" "$@"
