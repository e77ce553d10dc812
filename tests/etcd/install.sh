#!/bin/sh
# Installs the programs of run.sh into a directory, on Debian 12 or later: install.sh [--all] [DIR]
#
# DIR is target/ci-tools/etcd by default, where run.sh looks. --all adds Patroni, PostgreSQL, etcd's own tests and the suites of three
# client libraries. It needs python3-venv, and micromamba for Kubernetes and PostgreSQL.
set -eu
all=''
[ "${1:-}" != --all ] || { all=yes && shift; }
dir=${1:-$(dirname "$0")/../../target/ci-tools/etcd}
mkdir -p "$dir/bin"
cd "$dir"
export PIP_DISABLE_PIP_VERSION_CHECK=1

# Runs a command of apt-get that downloads packages of Debian 13, and unpacks them into apt/usr. Leaves the state of the machine's apt alone.
unpack() {
    # shellcheck disable=SC2016  # apt expands it
    mirror=$(apt-get indextargets --no-release-info --format '$(REPO_URI)' | grep -m 1 '/debian/$')
    mkdir -p apt/lists/partial apt/parts
    echo "deb [target=Packages signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror trixie main" >apt/sources.list
    (
        cd apt
        command=$*
        set -- -qq -o Dir::Etc::sourcelist="$PWD/sources.list" -o Dir::Etc::sourceparts="$PWD/parts" \
            -o Dir::State::lists="$PWD/lists" -o Dir::State::status=/dev/null -o Dir::Cache="$PWD" -o Dir::Cache::archives="$PWD"
        apt-get "$@" update
        # shellcheck disable=SC2086
        apt-get "$@" $command
        for package in *.deb; do dpkg -x "$package" .; done
    )
}

# Debian 12 has only etcd 3.4, and Debian 13 has 3.5.16.
if [ ! -x bin/etcdutl ]; then
    unpack download etcd-server etcd-client
    mv apt/usr/bin/etcd apt/usr/bin/etcdctl apt/usr/bin/etcdutl bin
    rm -r apt
fi

[ -x python/bin/pip ] || /usr/bin/python3 -m venv python
python/bin/pip install --quiet aetcd==1.0.0 'h2==4.*' 'pytest==9.*'
[ -x kubernetes/bin/kubectl ] ||
    micromamba create -y -q -p "$PWD/kubernetes" -c conda-forge kubernetes-server=1.34.3 kubernetes-client=1.34.3
[ -n "$all" ] || exit 0

if [ ! -d integration/go ]; then
    unpack install --download-only --no-install-recommends golang-1.24-go golang-etcd-server-dev
    mkdir -p integration
    mv apt/usr integration
    ln -s usr/lib/go-1.24 integration/go
    rm -r apt
fi

# libprotobuf has protoc, which the crate etcd-client needs.
[ -x postgres/bin/protoc ] || micromamba create -y -q -p "$PWD/postgres" -c conda-forge postgresql=17 libprotobuf
python/bin/pip install --quiet --use-pep517 'patroni[etcd3]==4.1.*' psycopg2-binary etcd3gw==2.8.0 oslotest pytest-asyncio pytest-mock
if [ ! -d suites/aetcd-1.0.0 ]; then
    python/bin/pip download --quiet --no-deps --no-binary aetcd --dest suites aetcd==1.0.0
    tar -xf suites/aetcd-1.0.0.tar.gz -C suites
fi
if [ ! -d suites/etcd-client-0.21.1 ]; then
    cargo info --quiet etcd-client@0.21.1 >/dev/null # downloads the source
    cp -r "${CARGO_HOME:-$HOME/.cargo}"/registry/src/*/etcd-client-0.21.1 suites
    echo '[workspace]' >>suites/etcd-client-0.21.1/Cargo.toml
fi
PROTOC=$PWD/postgres/bin/protoc CARGO_PROFILE_DEV_DEBUG=0 cargo test --quiet --locked --no-run --test client --test namespace \
    --manifest-path suites/etcd-client-0.21.1/Cargo.toml --target-dir suites/target --message-format json-render-diagnostics \
    >suites/artifacts.jsonl
