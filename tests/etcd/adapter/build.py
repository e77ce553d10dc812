"""Compiles the installed integration tests of etcd into one program, with the adapter in place of their framework."""

import os
import re
import shutil
import subprocess
from pathlib import Path

ADAPTER = Path(__file__).parent
TOOLS = Path(os.environ["ETCD_TOOLS"], "integration")
GOPATH = TOOLS / "usr/share/gocode"
TESTS = GOPATH / "src/go.etcd.io/etcd/tests"
# Only below etcd's go.mod does Go resolve imports with /v3.
PACKAGE = TESTS / "adapter"
PROGRAM = PACKAGE / "adapter.test"
SOURCES = [
    *(f"v3_{name}_test.go" for name in ("auth", "election", "grpc", "health", "kv", "lease", "stm", "watch")),
    *(f"v3{name}_grpc_test.go" for name in ("election", "lock")),
    *(f"clientv3/{name}_test.go" for name in ("kv", "mirror", "mirror_auth", "namespace", "role", "txn", "user", "watch")),
    "clientv3/connectivity/server_shutdown_test.go",
    "clientv3/experimental/recipes/v3_*_test.go",
    "clientv3/lease/leas*_test.go",
    "clientv3/naming/endpoints_test.go",
    "clientv3/util.go",
]
FRAMEWORK_IMPORT = r'(?m)^\t.*"go.etcd.io/(gofail|etcd/tests/|etcd/server/v3/embed|etcd/server/v3/etcdserver/api/v3rpc).*'
# Without optimization, the build is much shorter. -e reports all errors.
OPTIONS = ["-vet=off", "-gcflags=all=-N -l -dwarf=false", "-gcflags=-e -N -l -dwarf=false", "-ldflags=-s -w"]
ENVIRONMENT = {"GOROOT": TOOLS / "go", "GOPATH": GOPATH, "GOCACHE": TOOLS / "cache", "GO111MODULE": "off", "CGO_ENABLED": "0"}


def sources():
    return [path for pattern in SOURCES for path in TESTS.glob(f"integration/{pattern}")]


def names_in(paths):
    return sorted(name for path in paths for name in re.findall(r"(?m)^func (Test\w+)", path.read_text()))


def remove(path, number):
    """Blanks the import or the whole function at a line. The other lines keep their numbers."""
    lines = path.read_text().split("\n")
    first = last = number - 1
    if not lines[first]:
        return
    if starts := [index for index in range(number) if lines[index].startswith("func ")]:
        first = last = starts[-1]
        if not lines[first].endswith("}"):
            last = lines.index("}", first)
    lines[first : last + 1] = [""] * (last + 1 - first)
    path.write_text("\n".join(lines))


def compile_program():
    """Leaves out each function that does not compile, because it needs the inside of etcd's server or more than the adapter has."""
    shutil.rmtree(PACKAGE, ignore_errors=True)
    shutil.copytree(ADAPTER, PACKAGE)
    for path in sources():
        text = re.sub(r"(?m)^package \w+", "package adapter", path.read_text())
        text = re.sub(rf"{FRAMEWORK_IMPORT}|\b(integration|clientv3test|embed)\.", "", text)
        if path.parent.name == "clientv3":  # etcd's other package has a function of this name
            text = text.replace("authSetupRoot", "authSetupRootByClient")
        (PACKAGE / f"{path.parent.name}_{path.name}").write_text(text)
    command, previous = [TOOLS / "go/bin/go", "test", "-c", *OPTIONS], None
    while (done := subprocess.run(command, cwd=PACKAGE, env=os.environ | ENVIRONMENT, capture_output=True, text=True)).returncode:
        assert done.stderr != previous, done.stderr
        previous = done.stderr
        for name, number in re.findall(r"(?m)^\./(\w+_test\.go):(\d+):", done.stderr):
            remove(PACKAGE / name, int(number))


def build():
    """Returns the names of the tests in PROGRAM, which is kept until the adapter changes."""
    if not PROGRAM.exists() or any(path.stat().st_mtime > PROGRAM.stat().st_mtime for path in ADAPTER.iterdir()):
        compile_program()
    return names_in(PACKAGE.glob("*_test.go"))
