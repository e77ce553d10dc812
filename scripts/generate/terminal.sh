#!/bin/sh
# Draws the README's picture of a terminal from a real run: terminal.sh [FILE]     (default: docs/pictures/terminal.png)
# It needs jq, pngquant, freeze (github.com/charmbracelet/freeze, also in conda-forge), and the ports 7001 to 7003.
set -eu
name=terminal.sh
root=$(cd "$(dirname "$0")/../.." && pwd)
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"

typed() {
    printf '\033[1;32m$\033[0m \033[1m%s\033[0m\n' "$1"
    eval "$1"
}

# freeze runs this part in a terminal.
if [ "${1:-}" = --session ]; then
    typed 'netbelt cluster up -q'
    typed 'raft-ctl set colour green'
    typed 'netbelt cluster kill leader'
    typed 'raft-ctl get colour'
    typed "raft-ctl status --json | jq -c '{addr, role}'"
    exit
fi

need jq pngquant freeze
out=${1:-$root/docs/pictures/terminal.png}
case $out in /*) ;; *) out=$PWD/$out ;; esac
begin_demo netbelt raft-ctl
# The picture has its own background and border, so that it is legible on light and dark pages.
freeze --execute "'$root/scripts/generate/terminal.sh' --session" --output picture.png --window --background '#161b22' --padding 16 \
    --border.radius 6 --border.width 1 --border.color '#6e7681' --font.size 11 --font.ligatures=false </dev/null
pngquant --force --nofs --output "$out" picture.png
