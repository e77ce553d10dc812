"""Shows a directory with the ACLs of NFS 4, as Linux's client does: nfs4.py DIRECTORY MOUNT_POINT.

DIRECTORY keeps a file's ACL in `user.own`, which a chmod discards, or in `user.inherited`, which new entries get too. Without either,
the ACL repeats the mode.
"""

import errno
import os
import struct
import sys

import fusepy

NAME = "system.nfs4_acl"
RIGHTS = {4: 0x1, 2: 0x6, 1: 0x20}
PRINCIPALS = {b"OWNER@": 6, b"GROUP@": 3, b"EVERYONE@": 0}


def of_mode(mode):
    acl = struct.pack(">I", len(PRINCIPALS))
    for who, shift in PRINCIPALS.items():
        rights = sum(right for bit, right in RIGHTS.items() if mode >> shift & bit)
        acl += struct.pack(">IIII", 0, 0, 0x120080 | rights, len(who)) + who + bytes(-len(who) % 4)
    return acl


def entries(acl):
    acl = acl[4:]
    while acl:
        _, _, rights, length = struct.unpack_from(">IIII", acl)
        yield acl[16 : 16 + length], rights
        acl = acl[16 + length + -length % 4 :]


def discard(path, name):
    if name in os.listxattr(path):
        os.removexattr(path, name)


def inherit(path):
    parent = os.path.dirname(path)
    if "user.inherited" in os.listxattr(parent):
        os.setxattr(path, "user.inherited", os.getxattr(parent, "user.inherited"))


class Share(fusepy.Operations):
    use_ns = True
    chown = staticmethod(os.chown)
    open = staticmethod(os.open)
    unlink = staticmethod(os.unlink)

    def __call__(self, operation, path, *arguments):
        return super().__call__(operation, sys.argv[1] + path, *arguments)

    def init(self, path):
        print("ready", flush=True)

    def getattr(self, path, handle=None):
        found = os.lstat(path)
        times = {name: getattr(found, f"{name}_ns") for name in ("st_atime", "st_ctime", "st_mtime")}
        return times | {name: getattr(found, name) for name in ("st_mode", "st_ino", "st_nlink", "st_size", "st_uid", "st_gid")}

    def readdir(self, path, handle):
        return [".", "..", *os.listdir(path)]

    def create(self, path, mode):
        handle = os.open(path, os.O_RDWR | os.O_CREAT, mode)
        inherit(path)
        return handle

    def mkdir(self, path, mode):
        os.mkdir(path, mode)
        inherit(path)

    def read(self, path, size, offset, handle):
        return os.pread(handle, size, offset)

    def write(self, path, data, offset, handle):
        return os.pwrite(handle, data, offset)

    def release(self, path, handle):
        os.close(handle)

    def rename(self, old, new):
        os.rename(old, sys.argv[1] + new)

    def utimens(self, path, times):
        os.utime(path, ns=times)

    def chmod(self, path, mode):
        discard(path, "user.own")
        os.chmod(path, mode)

    def listxattr(self, path):
        return [NAME]

    def getxattr(self, path, name):
        if name != NAME:
            raise fusepy.FuseOSError(errno.EOPNOTSUPP)
        stored = os.listxattr(path)
        return os.getxattr(path, stored[0]) if stored else of_mode(os.stat(path).st_mode)

    def setxattr(self, path, name, value, options):
        if name != NAME:
            raise fusepy.FuseOSError(errno.EOPNOTSUPP)
        mode = 0
        for who, rights in entries(value):
            mode |= sum(bit for bit, right in RIGHTS.items() if rights & right) << PRINCIPALS.get(who, 3)
        self.chmod(path, mode)
        discard(path, "user.inherited")
        if any(who not in PRINCIPALS for who, _ in entries(value)):
            os.setxattr(path, "user.own", value)


fusepy.FUSE(Share(), sys.argv[2], foreground=True, nothreads=True, use_ino=True, attr_timeout=0)
