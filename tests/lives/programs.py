"""The programs in the home of home.py. Each gives a meaning to the absence of a file."""

import mailbox
import os
import random
from abc import ABC, abstractmethod
from pathlib import Path

from processes import TIMEOUT, Process, run


class Program(ABC):
    def __init__(self, home: Path, seed: float) -> None:
        self.home = home
        self.random = random.Random(seed)
        self.serial = 0

    def text(self, size: int) -> str:
        self.serial += 1
        return f"{self.serial} {self.random.randbytes(size // 2).hex()}"

    @abstractmethod
    def work(self) -> None:
        """Takes one step."""

    def rest(self) -> None:
        """Finishes the work in progress."""

    @abstractmethod
    def read(self, home: Path) -> str:
        """Returns the state that the program finds in `home`."""


class Database(Program):
    """A session of sqlite3, which is usually inside a transaction."""

    mode: str
    session: Process | None = None

    def file(self, home: Path) -> Path:
        return home / "app" / f"{self.mode}.db"

    def execute(self, statements: str) -> None:
        assert self.session and self.session.stdin
        self.session.stdin.write(f"{statements} select 'done';\n".encode())
        answer = self.session.line()
        assert answer == "done", f"sqlite3: {answer}"

    def work(self) -> None:
        if self.session:
            self.execute("commit;")
        else:
            run("sqlite3", self.file(self.home), f"pragma journal_mode={self.mode}; create table if not exists notes (text);")
            self.session = Process("sqlite3", "-batch", "-bail", self.file(self.home))
            # With a small cache, an open transaction writes to the database, so its journal must be rolled back.
            self.execute("pragma cache_size=1;")
        rows = ", ".join(f"('{self.text(1000)}')" for _ in range(8))
        self.execute(f"begin; delete from notes where rowid % 7 = {self.serial % 7}; insert into notes values {rows};")

    def rest(self) -> None:
        if not self.session:
            return
        self.execute("commit;")
        # Closing merges the WAL into the database, and deletes it. An idle session keeps it.
        if self.random.random() < 0.75:
            self.session.communicate(timeout=TIMEOUT)
            self.session = None
        else:
            self.execute("begin;")

    def read(self, home: Path) -> str:
        query = "pragma integrity_check; select count(*) || ' rows', hex(sha3_query('select * from notes')) from notes;"
        return run("sqlite3", self.file(home), query, status=None)


class WalDatabase(Database):
    mode = "wal"


class JournalDatabase(Database):
    mode = "delete"


class Repository(Program):
    def git(self, *arguments: str) -> None:
        run("git", "-C", self.home / "code", "-c", "user.name=test", "-c", "user.email=test", *arguments)

    def commit(self, branch: str) -> None:
        self.git("checkout", "-q", branch)
        (self.home / "code" / f"{branch}-{self.random.randrange(4)}.c").write_text(self.text(2000))
        self.git("add", ".")
        self.git("commit", "-qm", f"Change {self.serial}")

    def work(self) -> None:
        if not self.serial:
            run("git", "init", "-qb", "main", self.home / "code")
            self.git("commit", "--allow-empty", "-qm", "Start")
            self.git("branch", "topic")
        self.commit(self.random.choice(["main", "topic"]))
        match self.random.randrange(5):
            case 0:
                self.git("gc", "-q")
            case 1:
                self.git("rebase", "-q", "main", "topic")

    def read(self, home: Path) -> str:
        commands = [["log", "--all", "--format=%H %D %s"], ["status"], ["fsck", "--no-dangling"]]
        return "".join(run("git", "-C", home / "code", "--no-optional-locks", *command, status=None) for command in commands)


class Maildir(Program):
    def work(self) -> None:
        folder = mailbox.Maildir(self.home / "mail")
        folder.add(f"Subject: {self.text(8)}\n\n{self.text(self.random.choice([500, 500, 100_000]))}\n")
        for unread in sorted((self.home / "mail/new").iterdir())[:-2]:
            unread.rename(self.home / "mail/cur" / f"{unread.name}:2,S")
        if len(folder) > 12:
            folder.remove(self.random.choice(sorted(folder.keys())))

    def read(self, home: Path) -> str:
        folder = mailbox.Maildir(home / "mail", create=False)
        return "\n".join(sorted(f"{mail['subject']} {mail.get_subdir()} {mail.get_flags()} {len(str(mail))}" for mail in folder))


class Spool(Program):
    """A job that returns after its deletion would run twice."""

    def work(self) -> None:
        job, spool = self.text(self.random.choice([100, 100, 80_000])), self.home / "spool"
        for stage in ("waiting", "active"):
            (spool / stage).mkdir(parents=True, exist_ok=True)
        (spool / "draft").write_text(job)
        (spool / "draft").rename(spool / "waiting" / f"{self.serial:05}")
        for done in (spool / "active").iterdir():
            done.unlink()
        for oldest in sorted((spool / "waiting").iterdir())[:-5]:
            oldest.rename(spool / "active" / oldest.name)

    def read(self, home: Path) -> str:
        return run("sh", "-c", "find . -type f -exec cksum {} + | sort", cwd=home / "spool")


class Logs(Program):
    """Shares its directory with the databases."""

    def work(self) -> None:
        log = self.home / "app" / "app.log"
        with log.open("a") as file:
            print(self.text(3000), file=file)
        if self.random.randrange(4) == 0:
            settings = self.home.with_name("logrotate.conf")
            settings.write_text(f"{log} {{\nrotate 3\ncompress\ndelaycompress\ncreate\n}}\n")
            settings.chmod(0o600)
            run("logrotate", "--force", "--state", os.devnull, settings)

    def read(self, home: Path) -> str:
        return run("sh", "-c", 'for log in app.log*; do echo "$log" $(gzip -cdf "$log" | cut -d " " -f 1); done', cwd=home / "app")


class Service(Program):
    """Has files of several users, and often changes only their attributes. An ordinary user changes only the group."""

    def work(self) -> None:
        top = self.home / "service"
        directory = top / self.random.choice(["data", "data/shared", "drop"])
        directory.mkdir(parents=True, exist_ok=True)
        file = directory / str(self.random.randrange(4))
        if not file.exists() or self.random.randrange(3) == 0:
            file.write_text(self.text(self.random.choice([10, 100_000])))
        for path in self.random.choices([file, file, directory, top], k=3):
            self.change(path)
        link = top / f"link-{self.random.randrange(3)}"
        link.unlink(missing_ok=True)
        link.hardlink_to(file)

    def change(self, path: Path) -> None:
        is_root, is_directory = os.getuid() == 0, path.is_dir()
        match self.random.randrange(5):
            case 0 if is_root:
                os.chown(path, self.random.choice([0, 70, 4242]), self.random.choice([0, 70, 4343]))
            case 0:
                os.chown(path, -1, self.random.choice([os.getgid(), *os.getgroups()]))
            case 1:
                path.chmod(self.random.choice([0o700, 0o2770, 0o1777] if is_directory else [0o600, 0o640, 0o4755, 0o2750]))
            case 2:
                os.setxattr(path, f"user.{self.random.randrange(3)}", self.random.randbytes(20))
            case 3:
                kind = self.random.choice(["", "d:"] if is_directory else [""])
                run("setfacl", "-m", f"{kind}{self.random.choice('ug')}:4444:{self.random.choice(['r', '-', 'rwx'])}", path)
            case _:
                run("setfacl", "-b", path)

    def read(self, home: Path) -> str:
        return run("sh", "-c", "find . | sort | xargs getfacl -n", cwd=home / "service")


ALL: list[type[Program]] = [WalDatabase, JournalDatabase, Repository, Maildir, Spool, Logs, Service]
