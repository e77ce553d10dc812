"""Helper of benches/sync.sh and sync-live.sh. Creates files, and measures how soon a change in the directory `from` appears in `to`."""

import os
import random
import statistics
import sys
import time
from pathlib import Path


def make(root, files):
    """Creates `files` small files: the first 10,000 in one directory, and the others in directories of 1,000."""
    os.makedirs(f"{root}/many")
    for number in range(files):
        directory = "many" if number < 10_000 else f"d{number // 1000}"
        os.makedirs(f"{root}/{directory}", exist_ok=True)
        with open(f"{root}/{directory}/{number}", "w") as out:
            out.write(f"file {number}\n" * 10)


def write_all(root, contents):
    """Writes each content to a file, in directories of 100."""
    for number, content in enumerate(contents):
        os.makedirs(f"{root}/{number // 100}", exist_ok=True)
        Path(f"{root}/{number // 100}/{number % 100}").write_bytes(content)


def text_parts(count):
    """Returns 23 MB of Python's library in `count` parts. A smaller library is repeated with other letters, so that no parts are equal."""
    size, letters = 23_000_000, b"abcdefghijklmnopqrstuvwxyz"
    source = b"".join(path.read_bytes() for path in sorted(Path(os.__file__).parent.rglob("*.py")))
    tables = (bytes.maketrans(letters, letters[shift:] + letters[:shift]) for shift in range(size // len(source) + 1))
    text = b"".join(source.translate(table) for table in tables)
    return (text[start : start + size // count] for start in range(0, size, size // count))


def read(path):
    try:
        with open(path, "rb") as file:
            return file.read()
    except OSError:
        return None


def save_until_seen(name, text):
    """Saves a file in `from`, and returns the number of seconds until it appears in `to`."""
    began = time.perf_counter()
    with open(f"from/{name}.new", "wb") as out:
        out.write(text)
    os.rename(f"from/{name}.new", f"from/{name}")
    while read(f"to/{name}") != text:
        if time.perf_counter() - began > 60:
            sys.exit(f"{name} does not arrive")
        time.sleep(0.0002)
    return time.perf_counter() - began


def say_latencies(what, seconds):
    seconds = sorted(1000 * one for one in seconds)

    def part(share: float) -> float:
        return seconds[min(len(seconds) - 1, int(share * len(seconds)))]

    print(f"{what}: p50 {part(0.5):.0f} ms, p99 {part(0.99):.0f} ms ({len(seconds)} files)", flush=True)


def on_the_wire():
    with open("/proc/net/dev") as file:
        return next(int(line.split()[1]) for line in file if line.strip().startswith("lo:"))


def until(is_so, what):
    began, before = time.perf_counter(), on_the_wire()
    while not is_so():
        if time.perf_counter() - began > 600:
            sys.exit(f"it does not end: {what}")
        time.sleep(0.002)
    print(f"{what}: {time.perf_counter() - began:.2f} s, {(on_the_wire() - before) / 1e6:.2f} MB on the wire", flush=True)


def ticks(pid):
    with open(f"/proc/{pid}/stat") as file:
        fields = file.read().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def used(path):
    """Returns the disk space in bytes that the files below `path` use."""
    return sum(
        os.lstat(os.path.join(directory, name)).st_blocks * 512 for directory, _, names in os.walk(path) for name in names
    )


def watch(pid, gib):
    with open(f"/proc/{pid}/status") as file:
        resident = next(int(line.split()[1]) for line in file if line.startswith("VmRSS"))
    time.sleep(5)  # let the peer sync the last files to disk
    before = ticks(pid)
    time.sleep(10)
    parts = [name for name in os.listdir("from/.sync") if name.startswith("events")]  # several files if the peer has packed its event log
    paths = sum(len(directories) + len(names) for at, directories, names in os.walk("from") if ".sync" not in at) - 1
    an_event = sum(os.path.getsize(f"from/.sync/{part}") for part in parts) / paths
    packed = " packed" if len(parts) > 1 else ""
    print(f"memory: {resident / 1024:.0f} MiB; idle: {10 * (ticks(pid) - before):.1f} % of a processor; "
          f"log: {an_event:.0f} bytes an event{packed}", flush=True)
    random.seed(1)
    names = random.sample([name for name in os.listdir("from/many")], 400)
    say_latencies("from saving to seeing", [save_until_seen(f"many/{name}", os.urandom(300)) for name in names[:200]])
    size = int(gib * (1 << 30))
    with open("large", "wb") as out:
        for _ in range(size >> 20):
            out.write(os.urandom(1 << 20))
    os.rename("large", "from/large")

    def arrived() -> bool:
        return os.path.exists("to/large")

    seconds = []
    for name in names[200:]:
        if arrived():
            break
        seconds.append(save_until_seen(f"many/{name}", os.urandom(300)))
    say_latencies(f"the same while {gib} GiB is on its way", seconds)
    until(arrived, f"the rest of the {gib} GiB")
    time.sleep(3)  # let the peers become idle before the next measurement
    os.rename("from/many", "from/renamed")
    until(lambda: not os.path.exists("to/many") and len(os.listdir("to/renamed")) == 10_000, "10,000 files renamed with their directory")
    time.sleep(3)

    def stamp():
        stat = os.stat("to/large")
        return stat.st_ino, stat.st_size, stat.st_mtime_ns

    held = used("to/.sync")
    edits = 10
    for edit in range(edits):
        old = stamp()
        with open("from/large", "r+b") as file:
            file.seek(random.randrange(size))
            file.write(b"!")
        if edit == 0:
            until(lambda: stamp() != old, f"one byte changed in {gib} GiB")
        else:
            while stamp() == old:
                time.sleep(0.01)
    time.sleep(3)
    print(f"history of {edits} such edits: {(used('to/.sync') - held) / 1e6:.1f} MB", flush=True)


def run_for_peak(report, command):
    """Runs `command`, and writes the peak memory of its largest process to `report`, in MiB. The result is at least that of Python."""
    _, status, usage = os.wait4(os.posix_spawnp(command[0], command, os.environ), 0)
    Path(report).write_text(f"{usage.ru_maxrss / 1024}\n")
    sys.exit(os.waitstatus_to_exitcode(status))


def print_cost(command):
    """Runs `command`, and prints its seconds, its seconds of processor time, and the peak MiB of its largest process."""
    began = time.perf_counter()
    _, status, usage = os.wait4(os.posix_spawnp(command[0], command, os.environ, file_actions=[(os.POSIX_SPAWN_DUP2, 2, 1)]), 0)
    print(time.perf_counter() - began, usage.ru_utime + usage.ru_stime, usage.ru_maxrss / 1024)
    sys.exit(os.waitstatus_to_exitcode(status))


def make_directories(root, shape, count):
    """Creates `count` directories with one file each: `flat` in one directory, or `nested` with ten in each."""
    for number in range(count):
        directory = Path(root, *str(number)) if shape == "nested" else Path(root, str(number))
        directory.mkdir(parents=True)
        (directory / "file").write_text(f"file {number}\n")


if sys.argv[1] == "make":
    make(sys.argv[2], int(sys.argv[3]))
elif sys.argv[1] == "random":
    write_all(sys.argv[2], (os.urandom(1000 + 37 * (number % 100)) for number in range(100 * int(sys.argv[3]))))
elif sys.argv[1] == "text":
    write_all(sys.argv[2], text_parts(int(sys.argv[3])))
elif sys.argv[1] == "directories":
    make_directories(sys.argv[2], sys.argv[3], int(sys.argv[4]))
elif sys.argv[1] == "cost":
    print_cost(sys.argv[2:])
elif sys.argv[1] == "peak":
    run_for_peak(sys.argv[2], sys.argv[3:])
elif sys.argv[1] == "save":
    print(1000 * statistics.median(save_until_seen(number, os.urandom(300)) for number in range(11)))
else:
    watch(sys.argv[2], float(sys.argv[3]))
