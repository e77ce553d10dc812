/* The network of benches/network.py: connects new network namespaces through TUN devices, without netem.
 *
 *     links NODES ROUND_TRIP_MS MBIT_PER_S LOSS_PERCENT
 *
 * Prints the paths of the namespaces. The device `wire` of namespace N receives the packets for 10.0.0.N, from N = 1. Each direction
 * between two nodes has its own rate and its own queue, which holds 100 full packets or one round trip, whichever is more.
 * A byte N on stdin drops all packets from and to that node, 64 + N only the full-sized ones, and 128 + N limits its links to 5 Mbit/s.
 * 0 ends the fault, and the end of stdin ends the program. */
#define _GNU_SOURCE
#include <err.h>
#include <fcntl.h>
#include <linux/if.h>
#include <linux/if_tun.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/resource.h>
#include <time.h>
#include <unistd.h>

enum { MAX_NODES = 16, MTU = 1500, QUEUE_PACKETS = 100 };
enum { CUT = 0, NARROW = 64, SLOW = 128, NARROW_MTU = 1420, SLOW_MBIT = 5 };
/* A packet may arrive this much too early or too late, so that one wake-up delivers several. All times are in milliseconds. */
static const double TOLERANCE = 0.5;

struct packet {
    struct packet *next;
    double arrival;
    size_t size;
    unsigned char bytes[];
};

static struct link {
    struct packet *first, *last;
    double busy_until;
} links[MAX_NODES + 1][MAX_NODES + 1];

static struct pollfd files[MAX_NODES + 1]; /* stdin, and the device of each node */
static int nodes;
static unsigned char fault;
static double delay, mbit, loss;

static double now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec * 1e3 + time.tv_nsec / 1e6;
}

static int has(int kind, int from, int to) { return fault == kind + from || fault == kind + to; }

static void add_node(int node) {
    struct ifreq request = {.ifr_name = "wire", .ifr_flags = IFF_TUN | IFF_NO_PI};
    if (unshare(CLONE_NEWNET) != 0) err(1, "cannot create a network namespace");
    int space = open("/proc/self/ns/net", O_RDONLY), device = open("/dev/net/tun", O_RDWR | O_NONBLOCK);
    if (space < 0 || device < 0 || ioctl(device, TUNSETIFF, &request) != 0) err(1, "cannot create a TUN device");
    files[node] = (struct pollfd){.fd = device, .events = POLLIN};
    printf("/proc/%d/fd/%d%c", getpid(), space, node == nodes ? '\n' : ' ');
}

static void receive(int from) {
    unsigned char bytes[MTU];
    ssize_t size;
    for (int count = 0; count < 64 && (size = read(files[from].fd, bytes, MTU)) >= 20; count++) {
        int to = bytes[19];
        if (bytes[0] >> 4 != 4 || to < 1 || to > nodes || drand48() < loss || (has(NARROW, from, to) && size > NARROW_MTU)) continue;
        struct link *link = &links[from][to];
        double time = now(), backlog = link->busy_until - time, time_per_byte = 8e-3 / (has(SLOW, from, to) ? SLOW_MBIT : mbit);
        if (backlog > QUEUE_PACKETS * MTU * time_per_byte && backlog > 2 * delay) continue;
        link->busy_until = (link->busy_until > time ? link->busy_until : time) + size * time_per_byte;
        struct packet *packet = malloc(sizeof *packet + size);
        if (!packet) err(1, "cannot queue a packet");
        *packet = (struct packet){.arrival = link->busy_until + delay, .size = size};
        memcpy(packet->bytes, bytes, size);
        *(link->first ? &link->last->next : &link->first) = packet;
        link->last = packet;
    }
}

/* Delivers the packets that are due, and returns the time until the next one, or -1. */
static int deliver(void) {
    double time = now() + TOLERANCE;
    int wait = -1;
    for (int from = 1; from <= nodes; from++) {
        for (int to = 1; to <= nodes; to++) {
            struct packet *packet;
            while ((packet = links[from][to].first) && packet->arrival <= time) {
                if (!has(CUT, from, to) && write(files[to].fd, packet->bytes, packet->size) < 0) warn("lost a packet");
                links[from][to].first = packet->next;
                free(packet);
            }
            if (packet && (wait < 0 || packet->arrival - time < wait)) wait = (int)(packet->arrival - time) + 1;
        }
    }
    return wait;
}

int main(int argc, char **argv) {
    if (argc != 5 || (nodes = atoi(argv[1])) < 1 || nodes > MAX_NODES || atof(argv[3]) <= 0)
        errx(2, "usage: links NODES ROUND_TRIP_MS MBIT_PER_S LOSS_PERCENT");
    delay = atof(argv[2]) / 2;
    mbit = atof(argv[3]);
    loss = atof(argv[4]) / 100;
    signal(SIGINT, SIG_IGN); /* the network outlasts its nodes */
    signal(SIGTERM, SIG_IGN);
    srand48(getpid());
    setpriority(PRIO_PROCESS, 0, -20); /* a real network does not wait for the nodes' processors */
    files[0].events = POLLIN;
    for (int node = 1; node <= nodes; node++) add_node(node);
    fflush(stdout);
    for (;;) {
        if (poll(files, nodes + 1, deliver()) < 0) err(1, "cannot poll");
        if (files[0].revents && read(0, &fault, 1) != 1) return 0;
        for (int node = 1; node <= nodes; node++)
            if (files[node].revents) receive(node);
    }
}
