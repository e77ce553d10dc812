"""Who backs a home up, and by which way. Each function returns the options that lead to the backup."""

import email.parser  # noqa: F401 (an ordinary user may be unable to read Python's library)
import encodings.ascii  # noqa: F401
import os
from pathlib import Path

from processes import run

USER, OTHER_GROUP = 65534, 4343


def as_root(sync_peer: Path) -> list[str]:
    return ["--with", "backup"]


def over_ssh(sync_peer: Path) -> list[str]:
    """ssh starts an sshd for each connection, so no port is open."""
    here = Path.cwd()
    os.makedirs("/run/sshd", exist_ok=True)
    run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", "key")
    Path("server").write_text(f"HostKey {here}/key\nAuthorizedKeysFile {here}/key.pub\nStrictModes no\nSetEnv HOME={here}\n")
    client = [f"ProxyCommand /usr/sbin/sshd -i -f {here}/server", f"IdentityFile {here}/key", "UserKnownHostsFile /dev/null"]
    Path("client").write_text("\n".join([*client, "StrictHostKeyChecking no", "LogLevel error", ""]))
    Path("ssh").write_text(f'#!/bin/sh\nexec /usr/bin/ssh -F {here}/client "$@"\n')
    Path("ssh").chmod(0o755)
    os.environ["PATH"] = f"{here}:{os.environ['PATH']}"
    return ["--with", f"host:{here}/backup", "--remote-path", str(sync_peer)]


def as_user(sync_peer: Path) -> list[str]:
    os.chown(".", USER, USER)
    os.setgroups([OTHER_GROUP])
    os.setgid(USER)
    os.setuid(USER)
    os.environ["PATH"] = "/usr/bin:/usr/sbin"
    return ["--with", "backup"]


ALL = [as_root, over_ssh, as_user]
