#!/bin/sh
# Runs the gate, or named groups of checks: see --help.
# shellcheck disable=SC2317  # the groups are called by name
set -eu
name=check
root=$(cd "$(dirname "$0")/.." && pwd)
# shellcheck source=scripts/lib.sh
. "$root/scripts/lib.sh"
cd "$root"
PATH=$PATH:$root/target/ci-tools/bin:$root/target/ci-tools/python/bin

gate='readme long exercises lints clippy queue contract'
longer='slow browser etcd lives openapi interop containers packages standalone macos crates bugs load elsewhere'

usage() {
    cat <<END
usage: scripts/check.sh [GROUP... | --all]

Runs the groups one after the other, and ends with the result and the time of each. CONTRIBUTING.md says which change needs which group.

  gate (the default): $gate
  --all adds:         $longer

A check whose programs are missing reports a skip. On Debian, '.ci/install --all' installs them.
END
}

# can_run PROGRAM: succeeds if it is installed, and otherwise reports a skip.
can_run() { command -v "$1" >/dev/null || { echo "SKIPPED the check with $1: needs $1" >&2 && return 1; }; }

# in_parallel LINE...: runs the command lines at once, and then prints their outputs. For scripts that mostly wait.
in_parallel() {
    pids='' count=0
    end_with end_jobs
    for line; do
        count=$((count + 1))
        setsid sh -ec "$line" </dev/null >"$work/job.$count" 2>&1 &
        pids="$pids$! "
    done
    count=0
    for line; do
        count=$((count + 1))
        wait "${pids%% *}" || { cat "$work/job.$count" && fail "$line"; }
        pids=${pids#* }
        cat "$work/job.$count"
    done
}
end_jobs() { for pid in $pids; do kill -- "-$pid" 2>/dev/null || true; done; }

# build [OPTION of cargo...]: builds the tools, so that no script compiles beside running nodes, or takes installed tools.
build() {
    cargo build --locked --bins "$@"
    export NETBELT_BIN="$root/target/debug"
}

# same_commands FILE PATTERN: fails unless the lines of FILE that start with PATTERN have the README's demo and test commands.
same_commands() {
    documented=$(sed -n '/^## /q; /install\.sh/d; s/ *#.*//; s/^    //p' README.md)
    called=$(sed -n "s/^$2//p" "$1")
    [ "$called" = "${documented:-no commands}" ] || fail "README.md has '$documented', but $1 runs '$called'"
}

# features EDGES: prints the crates of a build with their features.
features() {
    tree=$(cargo tree --locked --edges "$1" --prefix none --format '{p} {f}')
    echo "$tree" | sed 's/ (\*)$//' | sort -u
}

group_readme() {
    build
    ./scripts/demo.sh
    ./scripts/test.sh
}

group_long() { scripts/test.sh --long; }

group_lints() {
    workflow=.github/workflows/ci.yml
    same_commands .ci/run 'from_readme '
    sed -n '/^  readme:/,$p' $workflow >"$work/ci.yml"
    same_commands "$work/ci.yml" ' *- run: '
    for group in $longer; do
        grep -Eq "(group: .*|check.sh )\<$group\>" $workflow || fail "$workflow lacks the group $group"
    done

    features normal,build >"$work/demo"
    features normal,build,dev >"$work/tests"
    ! comm -23 "$work/demo" "$work/tests" | grep . ||
        fail "the tests compile these crates again: add the features that dev-dependencies turn on to Cargo.toml"
    ! grep async-nats "$work/demo" || fail "the default build has the queue's crates"

    set -- 'cargo fmt --all --check' 'cargo fmt --manifest-path wasm/Cargo.toml --check'
    ! can_run shellcheck ||
        set -- "$@" "find . \( -name target -o -name node_modules \) -prune -o -name '*.sh' -exec shellcheck -x .ci/run .ci/install {} +"
    ! can_run actionlint || set -- "$@" 'actionlint .github/workflows/*.yml'
    ! can_run ruff || set -- "$@" 'ruff check --no-cache benches scripts tests'
    ! can_run mypy || set -- "$@" 'mypy --strict --ignore-missing-imports --cache-dir /dev/null benches/backup.py benches/commands.py \
        benches/floating_address.py benches/libtorrent_node.py benches/memory.py benches/network.py benches/daemons.py benches/soak.py benches/store.py benches/sync_backup.py benches/users.py \
        scripts/*.py scripts/*/*.py' \
        'mypy --strict --cache-dir /dev/null tests/etcd/processes.py tests/exclusions.py tests/lives/*.py'
    ! can_run python3 || scripts/generate/chart.py | cmp - docs/pictures/ratios.svg ||
        fail "the chart is outdated: run scripts/generate/chart.py >docs/pictures/ratios.svg"
    ! can_run cargo-deny || set -- "$@" 'cargo deny --locked check licenses bans sources'
    in_parallel "$@"
}

group_clippy() { cargo clippy --locked --features nats --all-targets --quiet -- -D warnings; }

# The feature changes the dependencies of all crates, so the gate builds only worker-pool with it, and reuses the test program.
group_queue() {
    scripts/test.sh --package netbelt-pool --package netbelt-pool-tool --package netbelt-standalone \
        --features netbelt-standalone/worker-pool,netbelt-standalone/nats -- queue::
    NETBELT_QUEUE=1 NETBELT_STANDALONE=$root/target/debug/examples scripts/test.sh --test cli -- queue:: pool::usage::
}

# Reads what the groups readme, long and queue have recorded.
group_contract() {
    for python in "$root/target/ci-tools/python/bin/python" python3; do
        ! "$python" -c 'import jsonschema, referencing' 2>/dev/null || exec "$python" -B tests/contract/check.py
    done
    echo "SKIPPED the check of the schemas: needs Python's jsonschema 4.18" >&2
}

group_exercises() {
    build --examples
    run=scripts/checks/exercises.sh
    in_parallel \
        "$run replica-basics replica-faults replica-lag replica-election" \
        "scripts/demo.sh raft; $run raft-basics raft-partition raft-persistence raft-disaster raft-lost-disk" \
        "$run echo-demo udp-demo pool-demo sync-demo; scripts/demo.sh sim; EXAMPLES=target/debug/examples scripts/checks/examples.sh" \
        "$run bully-demo bully-split-brain dht-demo dht-nat raft-failover"
}

# The groups slow and browser divide the slow tests by these names.
browser_tests='netsim::course:: netsim::play:: view::page:: browser_reads real_browser'

group_slow() {
    # The group lives builds the previous release.
    # shellcheck disable=SC2046,SC2086 # the names are words
    scripts/test.sh --slow $(printf -- '--skip %s ' $browser_tests nights::previous_release)
    scripts/test.sh --features nats --no-fail-fast --package netbelt --package netbelt-pool --package netbelt-pool-tool \
        --lib --test cli -- queue:: --ignored
}

group_browser() {
    scripts/play.sh || [ $? = 3 ] # 3: without the target, which the tests report
    # shellcheck disable=SC2086
    scripts/test.sh --tests -- --ignored $browser_tests
    tests/site.sh
}

group_etcd() {
    build
    tests/etcd/run.sh kubernetes differential services etcdctl keys import snapshots certificates command config_file peers operation alerts rights users
}

# Exports NETBELT_PREVIOUS, unless it is set: a directory with the tools as they were before the commit that started this version.
build_previous() {
    [ -z "${NETBELT_PREVIOUS:-}" ] || return 0
    start=$(git log -1 --format=%H -G '^version = "' -- Cargo.toml 2>/dev/null) || return 0
    commit=$(git rev-parse --quiet --verify --short "$start^") || return 0 # a shallow clone, whose tests report a skip
    export NETBELT_PREVIOUS="$root/target/previous/$commit"
    [ ! -x "$NETBELT_PREVIOUS/netbelt" ] || return 0
    mkdir -p "$work/previous" "$NETBELT_PREVIOUS"
    git archive "$commit" | tar -x -C "$work/previous"
    (cd "$work/previous" && cargo build --locked --bin netbelt --target-dir target)
    for tool in "$work"/previous/src/bin/*.rs; do
        [ "${tool##*/}" = netbelt.rs ] || ln -sf netbelt "$NETBELT_PREVIOUS/$(basename "$tool" .rs)"
    done
    cp "$work/previous/target/debug/netbelt" "$NETBELT_PREVIOUS"
}

group_lives() {
    build
    build_previous
    failed=0
    tests/lives/run.sh "$NETBELT_BIN" --minutes 4 || failed=1
    tests/lives/run.sh "$NETBELT_BIN" --home --minutes 2 || failed=1
    tests/lives/run.sh "$NETBELT_BIN" --rounds --lives 2 ${NETBELT_PREVIOUS:+--previous "$NETBELT_PREVIOUS"} || failed=1
    tests/lives/machine.sh "$NETBELT_BIN" || failed=1
    tests/exclusions.py "$NETBELT_BIN" || failed=1
    if [ -n "${NETBELT_PREVIOUS:-}" ]; then
        tests/exclusions.py "$NETBELT_BIN" --sets 50 --previous "$NETBELT_PREVIOUS" || failed=1
        tests/upgrade.py "$NETBELT_PREVIOUS" "$NETBELT_BIN" || failed=1
        tests/lives/run.sh "$NETBELT_BIN" --minutes 1 --previous "$NETBELT_PREVIOUS" || failed=1
        tests/lives/run.sh "$NETBELT_BIN" --home --lives 2 --previous "$NETBELT_PREVIOUS" || failed=1
        tests/lives/conversion.py "$NETBELT_PREVIOUS" "$NETBELT_BIN" "${NETBELT_SEED:-$(date +%s)}" || failed=1
    fi
    # No seed starts after these minutes, and a seed takes up to two more.
    NETBELT_SEED=${NETBELT_SEED:-$(date +%s)} NETBELT_MINUTES=${NETBELT_MINUTES:-2} \
        scripts/test.sh --test cli -- --ignored sync::with::combined:: || failed=1
    return $failed
}

group_openapi() {
    build
    tests/contract/api.sh
}

group_interop() {
    build
    tests/interop/run.sh
}

group_containers() {
    build --features nats
    in_parallel scripts/checks/docker-raft.sh scripts/checks/docker-replica.sh scripts/checks/docker-queue.sh \
        scripts/checks/docker-etcd.sh
}

group_packages() {
    build --features nats
    PROFILE=dev scripts/release.sh "$work/packages"
    tests/packages.sh "$work/packages"
    tests/systemd/run.sh "$work/packages"
}

group_standalone() {
    prefix=$root/target/standalone/installed
    scripts/install.sh --prefix "$prefix" sync-peer tcp-echo udp-listen udp-send worker-pool
    for tool in tcp-echo udp-listen udp-send; do
        size=$(wc -c <"$prefix/bin/$tool")
        check "$tool has at most 3.2 MB: $size bytes" test "$size" -le 3200000
    done
    NETBELT_STANDALONE=$prefix/bin scripts/test.sh --test cli -- echo:: udp:: pool:: sync:: stored_formats::
}

group_macos() {
    scripts/macos.sh check -- -D warnings ||
        { [ $? = 3 ] || exit 1 && echo "SKIPPED the check for macOS: needs the Rust target aarch64-apple-darwin"; }
    if scripts/portable.sh true; then
        scripts/test.sh --portable --no-fail-fast
    else
        echo "SKIPPED the portable tests: needs root or user namespaces" >&2
    fi
}

# cargo unites the features of the crates in one command, so only a command for each crate shows a feature that it borrows.
group_crates() {
    for dir in crates/*/; do
        cargo check --locked --manifest-path "${dir}Cargo.toml" # without the features of its dev-dependencies
        for feature in '' $(sed -n '/^\[features]/,/^$/s/ = .*//p' "${dir}Cargo.toml"); do
            step "$dir $feature"
            cargo check --locked --manifest-path "${dir}Cargo.toml" --features "$feature" --all-targets
        done
    done
    cargo clippy --locked --package netbelt --package netbelt-pool-tool --all-targets -- -D warnings
    RUSTDOCFLAGS='-D warnings' cargo doc --locked --features nats --no-deps --document-private-items --quiet
    scripts/generate/public-names.sh >"$work/names"
    diff tests/public-names.txt "$work/names" ||
        fail "the public names have changed. If that is intended, run scripts/generate/public-names.sh >tests/public-names.txt"
}

group_bugs() { FIRST=1 scripts/checks/mutants.sh; }

group_load() {
    cargo test --locked --no-run
    pids=''
    end_with end_jobs
    for _ in $(seq "$(nproc)"); do
        timeout 1h sh -c 'while :; do :; done' &
        pids="$pids$! "
    done
    scripts/test.sh --test cli
}

group_elsewhere() {
    failed=0
    for setting in laptop container unstable; do scripts/checks/elsewhere.sh $setting || failed=1; done
    return $failed
}

groups=''
for word in "${@:-gate}"; do
    case $word in
    -h | --help) usage && exit ;;
    gate) word=$gate ;;
    --all) word="$gate $longer" ;;
    esac
    case " $gate $longer " in
    *" $word "*) groups="$groups $word" ;;
    *) printf "check: there is no group '%s'\n\n%s\n" "$word" "$(usage)" >&2 && exit 2 ;;
    esac
done
need_cargo
[ -n "${NETBELT_REPORTED:-}" ] || exec scripts/checks/report.sh scripts/check.sh "$@"
# Each call of test.sh makes its own report, and so fails if its names match no test.
unset NETBELT_REPORTED NETBELT_BIN FEATURES

work=$(mktemp -d)
remove_work() { rm -rf "$work"; }
end_with remove_work
for group in $groups; do
    step "group $group"
    began=$(date +%s)
    # Inside a condition, the shell would ignore set -e.
    set +e
    (
        set -e
        "group_$group"
    )
    case $? in 0) result=passed ;; *) result=FAILED ;; esac
    set -e
    printf '%-10s  %s in %4d s\n' "$group" $result $(($(date +%s) - began)) | tee -a "$work/results"
done
step Groups
cat "$work/results"
! grep -q FAILED "$work/results"
