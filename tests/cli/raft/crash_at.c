// crash_at POINT DISK COMMAND...: kills COMMAND before its call number POINT that changes a file, and then exits with 99.
// Unless DISK is empty, it is a mounted ext4 or XFS, which loses its power when COMMAND has ended in any way.
//
// A preloaded library would miss the calls that Rust makes without libc, and strace counts each thread and each call apart.
#define _GNU_SOURCE
#include <fcntl.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/ptrace.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <linux/ptrace.h>

#define SHUTDOWN _IOR('X', 125, uint32_t)
#define WITHOUT_FLUSH 2

// Of the writes that fill one file, only the first counts.
static int is_new_write(pid_t thread, int descriptor) {
    static ino_t last;
    char path[64];
    struct stat file;
    snprintf(path, sizeof path, "/proc/%d/fd/%d", thread, descriptor);
    if (stat(path, &file) != 0 || !S_ISREG(file.st_mode) || file.st_ino == last) return 0;
    last = file.st_ino;
    return 1;
}

static int changes_a_file(pid_t thread) {
    struct ptrace_syscall_info call;
    if (ptrace(PTRACE_GET_SYSCALL_INFO, thread, sizeof call, &call) < 0 || call.op != PTRACE_SYSCALL_INFO_ENTRY) return 0;
    switch (call.entry.nr) {
#ifdef SYS_open
    case SYS_open: return (call.entry.args[1] & O_CREAT) != 0;
    case SYS_link: case SYS_mkdir: case SYS_rename: case SYS_rmdir: case SYS_unlink:
#endif
    case SYS_fallocate: case SYS_fdatasync: case SYS_fsync: case SYS_ftruncate: case SYS_linkat: case SYS_mkdirat:
    case SYS_renameat: case SYS_renameat2: case SYS_unlinkat: return 1;
    case SYS_openat: return (call.entry.args[2] & O_CREAT) != 0;
    case SYS_pwrite64: case SYS_pwritev: case SYS_write: case SYS_writev: return is_new_write(thread, call.entry.args[0]);
    default: return 0;
    }
}

int main(int count, char **words) {
    int left = atoi(words[1]), status;
    pid_t child = fork(), thread;
    if (child == 0) {
        if (ptrace(PTRACE_TRACEME, 0, 0, 0) == 0) execvp(words[3], words + 3);
        perror("crash_at");
        _exit(98);
    }
    waitpid(child, &status, 0);
    if (!WIFSTOPPED(status)) return 98;
    ptrace(PTRACE_SETOPTIONS, child, 0, PTRACE_O_TRACECLONE | PTRACE_O_TRACESYSGOOD | PTRACE_O_EXITKILL);
    ptrace(PTRACE_SYSCALL, child, 0, 0);
    while ((thread = waitpid(-1, &status, __WALL)) > 0 && (thread != child || WIFSTOPPED(status))) {
        if (!WIFSTOPPED(status) || left == 0) continue;
        long stop = WSTOPSIG(status), is_call = stop == (SIGTRAP | 0x80);
        if (is_call && changes_a_file(thread) && --left == 0) kill(child, SIGKILL);
        else ptrace(PTRACE_SYSCALL, thread, 0, is_call || stop == SIGTRAP || stop == SIGSTOP ? 0 : stop);
    }
    uint32_t how = WITHOUT_FLUSH;
    if (*words[2] && ioctl(open(words[2], O_RDONLY), SHUTDOWN, &how) != 0) return perror("crash_at"), 97;
    return left == 0 ? 99 : WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
}
