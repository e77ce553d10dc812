// Imitates another machine for elsewhere.sh, through LD_PRELOAD. strace could do the same, but the tests need ptrace themselves.
#define _GNU_SOURCE
#include <errno.h>
#include <sched.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

int sched_getaffinity(pid_t pid, size_t size, cpu_set_t *set) {
    cpu_set_t *volatile given = set; // strace passes NULL to learn the size, although the header forbids it
    if (!given) return syscall(SYS_sched_getaffinity, pid, size, NULL);
    CPU_ZERO_S(size, set);
    for (int processor = 0; processor < PROCESSORS; processor++) CPU_SET_S(processor, size, set);
    return 0;
}

// A kernel that was started with ipv6.disable=1.
#ifdef NO_IPV6_SOCKETS
int socket(int domain, int type, int protocol) {
    if (domain != AF_INET6) return syscall(SYS_socket, domain, type, protocol);
    errno = EAFNOSUPPORT;
    return -1;
}
#endif
