//! The default timeouts and limits, each with the reason for its value.

use std::ops::RangeInclusive;
use std::time::Duration;

/// Interval between a Raft leader's heartbeats. Several fit into the shortest election timeout, so one lost message starts no election.
pub const HEARTBEAT: Duration = Duration::from_millis(50);
/// The election timeout that Raft §9.3 recommends. Failover is quick, but a busy computer does not trigger an election.
pub const ELECTION_TIMEOUT: RangeInclusive<Duration> = Duration::from_millis(150)..=Duration::from_millis(300);
/// Maximum payload of one append. Large enough to amortise the frame overhead, and small enough not to delay the next heartbeat.
pub const MAX_APPEND_BYTES: usize = 1 << 20;
/// Maximum number of unacknowledged appends per follower. This covers the round trip of a long link. Even full-size appends fill only half
/// of [`LINK_QUEUE_BYTES`].
pub const APPEND_WINDOW: usize = 16;
/// Maximum unacknowledged bytes per follower. This is one second at 64 Mbit/s, so data lost with a connection is resent quickly.
pub const APPEND_WINDOW_BYTES: usize = 8 << 20;
/// Default number of bytes of entries applied between two snapshots. This is a few seconds at the highest write rate, and is quick to
/// replay after a restart.
pub const SNAPSHOT_EVERY: u64 = 64 << 20;
/// Smallest allowed number of bytes between two snapshots, because each snapshot costs several disk writes.
pub const MIN_SNAPSHOT_EVERY: u64 = 4 << 10;
/// Delay between writing two chunks of a snapshot, during which client writes continue. The resulting 64 MiB/s is more than twice the
/// highest write rate, but adds little processor and disk load.
pub const SNAPSHOT_PAUSE: Duration = Duration::from_millis(4);
/// A leader restarts a snapshot transfer if a reachable follower does not acknowledge a chunk within this time. No disk needs this long to
/// write a chunk.
pub const INSTALL_PATIENCE: Duration = Duration::from_secs(10);
/// Maximum number of backups that a node sends concurrently. Each backup retains the old values of changed keys, up to the whole state.
pub const MAX_BACKUPS: usize = 2;
/// The view of a backup is released if the client reads nothing for this time.
pub const BACKUP_PATIENCE: Duration = Duration::from_secs(30);
/// Bytes of entries before a snapshot that stay in memory, so that a follower that lags slightly needs no snapshot.
pub const RETAINED_BYTES: usize = 4 << 20;
/// Maximum bytes of log entries kept in memory, counting 16 bytes plus the command for each entry. Entries that a follower is about to
/// receive are exempt. Without this limit, the log between two snapshots of a large state could use as much memory as the state.
pub const LOG_MEMORY_BYTES: usize = 64 << 20;
/// Delay after each 256 KiB of zeros written to preallocate a log segment. A client write then waits for at most one such piece. A whole
/// segment takes 150 ms, which is much less than a snapshot needs to fill a segment.
pub const LOG_FILL_PAUSE: Duration = Duration::from_millis(2);
/// Interval at which a node recomputes the disk space that it reserves for a full disk. The log grows by less than a segment in this time.
pub const RESERVE_PAUSE: Duration = Duration::from_secs(2);
/// Delay before a node with a full disk retries a snapshot that it could not take.
pub const COMPACT_PAUSE: Duration = Duration::from_millis(200);
/// An obsolete log segment is truncated in steps of this size.
pub const LOG_REMOVE_PIECE: u64 = 1 << 20;
/// Delay between two steps of truncating an obsolete log segment. Removing a whole segment takes 150 ms.
pub const LOG_REMOVE_PAUSE: Duration = Duration::from_millis(10);
/// How long a leader holds back proposals while earlier ones are in flight, so that they share one disk write and one response per
/// follower. This is longer than a write takes with fast disks and nearby followers, and negligible if the followers are far away.
pub const BATCH_DELAY: Duration = Duration::from_millis(1);
/// Delay after which a node writes its commit index to the log, unless another write has included it. This costs at most a few syncs per
/// second. A node that restarts without its peers can then serve all but the latest commits.
pub const NOTE_COMMIT: Duration = Duration::from_millis(250);
/// A disk counts as stalled if a write takes longer than this. That is 100 times the latency of a slow disk, but short enough that clients
/// get a response from a new leader within a few seconds.
pub const DISK_PATIENCE: Duration = Duration::from_secs(1);
/// A batch of records for the disk is full at this size. A modest disk writes it in a few tens of milliseconds, so responses stay timely
/// even with large values.
pub const MAX_BATCH_BYTES: usize = 4 << 20;
/// Maximum number of entries applied in one step. This takes a few milliseconds, much less than a heartbeat interval.
pub const APPLY_BATCH: u64 = 4096;
/// Delay between two batches of applied entries, so that the node can handle messages from peers and clients.
pub const APPLY_PAUSE: Duration = Duration::from_micros(1);

/// Heartbeat interval of bully-elect. It causes little traffic, and two heartbeats fit into a leader's lease.
pub const BULLY_HEARTBEAT: Duration = Duration::from_millis(500);
/// Maximum backoff between a bully-elect leader's attempts to step down in favour of a better node that keeps failing to take over.
pub const MAX_LEADERSHIP_PAUSE: Duration = Duration::from_mins(5);
/// bully-elect considers a node dead after this time without a message, which is three heartbeat intervals.
pub const BULLY_TIMEOUT: Duration = Duration::from_millis(1500);
/// Time that the command of a bully-elect leader gets to finish its work and exit after leadership is lost. It is a third of the timeout.
pub const BULLY_GRACE: Duration = Duration::from_millis(500);

/// Heartbeat interval of replica-node.
pub const REPLICA_HEARTBEAT: Duration = Duration::from_secs(2);
/// A replica-node follower considers its leader dead after this time without a message. It is three heartbeat intervals, plus up to 25 %
/// jitter so that the followers do not all time out at once.
pub const REPLICA_ELECTION_TIMEOUT: RangeInclusive<Duration> = Duration::from_secs(6)..=Duration::from_millis(7500);
/// Bytes of log that replica-node keeps for followers that reconnect. This holds about 250,000 writes of 256 bytes.
pub const REPLICA_BACKLOG: u64 = 128 << 20;
/// Number of writes after which all nodes of replica-node hash their state.
pub const REPLICA_HASH_EVERY: u64 = 10_000;
/// Delay between hashing two chunks of the state. A chunk takes a few hundred microseconds, so hashing uses at most 10 % of the time.
pub const REPLICA_HASH_PAUSE: Duration = Duration::from_millis(5);
/// Maximum bytes in flight to one follower of replica-node. This is 100 ms at 40 MB/s.
pub const REPLICA_WINDOW: usize = 4 << 20;
/// A replica-node leader resends data that a follower has not acknowledged within this time. It is longer than a disk write, and much
/// shorter than the election timeout.
pub const REPLICA_RESEND: Duration = Duration::from_millis(250);
/// Delay after which a replica-node leader notifies its followers of a commit, unless a later write has already done so.
pub const REPLICA_NOTE: Duration = Duration::from_millis(2);
/// Default for the maximum lag in bytes at which a replica-node follower reports itself ready to a load balancer. This is a few thousand
/// writes, and the value that Patroni users commonly choose.
pub const REPLICA_LAG: u64 = 1 << 20;
/// Interval at which replica-node repeats its request for the name of a peer.
pub const ASK_PAUSE: Duration = Duration::from_millis(200);
/// Delay before replica-node retries saving rejected writes after a disk error.
pub const SAVE_PAUSE: Duration = Duration::from_secs(1);
/// Approximate maximum size of one page of rejected writes.
pub const REJECTED_PAGE_BYTES: usize = 1 << 20;
/// Number of recent events that a node keeps for subscribers. This covers hours in a quiet cluster, and minutes in a flapping cluster.
pub const FEED_EVENTS: usize = 1024;
/// Maximum number of keys listed in the status of replica-node.
pub const STATUS_KEYS: usize = 1000;
/// Number of past leaderships that a replica-node log records. A follower that has missed more gets a full copy.
pub const REPLICA_HISTORIES: usize = 1024;

pub const MAX_KEY_BYTES: usize = 1024;
pub const MAX_VALUE_BYTES: usize = 1 << 20;
/// Default number of items on one page of a key listing.
pub const LIST_LIMIT: usize = 100;
/// Maximum number of items on one page of a key listing.
pub const MAX_LIST_LIMIT: usize = 1000;
/// A page of a key listing ends early once its keys and values reach this size, because each page is built in memory.
pub const MAX_LIST_BYTES: usize = 4 << 20;

/// Maximum length of a client name. This is enough for a host name and a random number.
pub const MAX_CLIENT_BYTES: usize = 128;
/// Number of results remembered per client to detect retries. A client may have this many requests in flight.
pub const SESSION_WINDOW: usize = 8;
/// Maximum number of clients whose requests are remembered. The client with the oldest last write is evicted first. In the worst case, the
/// sessions take about 4 MiB on every node and in every snapshot.
pub const MAX_CLIENTS: usize = 10_000;
/// Number of evicted client names in one generation. A full generation is sorted once, and later dropped as a whole.
pub const FORGOTTEN_GENERATION: usize = 1 << 18;
/// Number of full generations of evicted client names that are kept in addition to the current one. They hold the latest million names,
/// which lasts eleven days at one name per second.
pub const FORGOTTEN_GENERATIONS: usize = 4;
/// Maximum number of client names that raft-ctl stores for reuse. Each concurrent call needs one, and a restore needs [`RESTORE_WRITERS`].
pub const MAX_KEPT_NAMES: usize = 256;
/// How long raft-ctl waits for the version of the cluster's store before it creates a client name without a version.
pub const NAME_PATIENCE: Duration = Duration::from_secs(1);
/// Default time that `raft-ctl status` waits for a node. A healthy node responds in about a millisecond.
pub const STATUS_PATIENCE: Duration = Duration::from_secs(1);
/// Interval at which `bully-elect wait` polls the node.
pub const WAIT_PAUSE: Duration = Duration::from_millis(20);
/// Approximate size of one chunk of a view. Reading a chunk delays writes by a few hundred microseconds.
pub const CHUNK_BYTES: usize = 256 << 10;
/// How long `replica-node restore` retries writing a key. This is longer than a failover, which takes about one election timeout.
pub const RESTORE_PATIENCE: Duration = Duration::from_secs(30);
/// Number of concurrent writes during a restore. This is enough to fill the disk batches.
pub const RESTORE_WRITERS: usize = 64;
/// Maximum number of changes that a node keeps for watchers. At 50,000 writes of 256 bytes per second, a watcher may lag by more than a
/// second, which is enough time to reconnect.
pub const MAX_CHANGES: usize = 100_000;
/// Maximum total size of the keys and values in the changes kept for watchers. The oldest changes are dropped first.
pub const MAX_CHANGES_BYTES: usize = 32 << 20;
/// Maximum number of changes scanned for watchers between two inputs of the machine. This takes tens of microseconds.
pub const WATCH_LOOK: usize = 1000;
/// Size of one page of events sent to a watcher. Each watcher holds at most three pages, in addition to its kernel buffer.
pub const WATCH_PAGE_BYTES: usize = 16 << 10;
/// Pages of events end at versions that are multiples of this number, so that watchers with different start versions soon share pages.
pub const WATCH_BLOCK: u64 = 256;
/// Size of the cache of event pages. Watchers of the same keys can reuse a page if they reach it within a second or two.
pub const WATCH_PAGES_BYTES: usize = 8 << 20;
/// Kernel send buffer for each watcher. The kernel doubles this value, so 1,000 watchers use 128 MiB. It is enough for 0.5 MB/s at a
/// round-trip time of 100 ms.
pub const WATCH_SEND_BUFFER: usize = 64 << 10;
/// Maximum number of watchers served between two inputs of the machine. This takes about half a millisecond.
pub const WATCH_TURNS: usize = 32;
/// Time limit for one round of serving watchers. A round can be slow if the changes that match a watcher must be searched for.
pub const WATCH_SLICE: Duration = Duration::from_micros(500);
/// Serving watchers may use at most 1/`WATCH_SHARE` of a node's time, because writes have priority.
pub const WATCH_SHARE: u32 = 8;
/// Maximum time that a node may spend on watchers in one burst after an idle period. This is enough for a few hundred pages.
pub const WATCH_BURST: Duration = Duration::from_millis(5);
/// Time spent on watchers beyond their share is repaid by a pause. This constant caps that debt, because a larger debt only arises if the
/// process was suspended.
pub const WATCH_DEBT: Duration = Duration::from_millis(50);
/// Interval at which a node checks whether blocked watchers can accept more events. Meanwhile, the watchers read the data in flight.
pub const WATCH_PAUSE: Duration = Duration::from_millis(20);
/// Interval at which a node checks which watchers need a keep-alive message.
pub const WATCH_REVIEW: Duration = Duration::from_secs(2);
/// Maximum number of watchers per node. Each watcher uses a connection and at most about 200 kB.
pub const MAX_WATCHERS: usize = 1000;
/// Interval between keep-alive messages to an idle watcher. It is well below the idle timeouts of proxies.
pub const WATCH_KEEP_ALIVE: Duration = Duration::from_secs(15);
/// A watching client switches to another node after receiving nothing for this time, in which two keep-alive messages were due.
pub const WATCH_SILENCE: Duration = Duration::from_secs(40);
/// Maximum line length that a client accepts in an event stream. It fits the largest key and value, even if JSON escapes every byte as
/// `\u0000`.
pub const MAX_EVENT_LINE: usize = 8 * (MAX_VALUE_BYTES + MAX_KEY_BYTES);

/// Default time that a request may wait for a leader and for its result.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Shortest timeout that a request may specify. No disk and no majority responds faster.
pub const MIN_REQUEST_TIMEOUT: Duration = Duration::from_millis(1);
/// Extra time after a request's timeout before the server responds in place of the machine, whose response may be waiting for the disk.
pub const ANSWER_GRACE: Duration = Duration::from_millis(100);
/// Longest timeout that a request may specify.
pub const MAX_REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum number of concurrent requests per node. Further requests are rejected, so that they do not pile up in a stalled cluster.
pub const MAX_REQUESTS: usize = 10_000;

/// Maximum bytes of entries that wait for a majority. Further writes are rejected, so that followers with stalled disks cannot exhaust the
/// leader's memory.
pub const MAX_UNCOMMITTED_BYTES: u64 = 256 << 20;

/// Capacity of a machine's input queue. Senders wait while the queue is full.
pub const DRIVER_QUEUE: usize = 4096;
/// Maximum number of inputs processed before the driver checks the disk. Large enough that many inputs share one write, and small enough to
/// keep the disk busy.
pub const DRIVER_BATCH: usize = 1024;
/// Maximum bytes queued for one slow peer. Further messages to that peer are dropped.
pub const LINK_QUEUE_BYTES: usize = 32 << 20;
/// Maximum size of a frame from a peer. An append may exceed [`MAX_APPEND_BYTES`] by one entry, which may hold the largest value and the
/// largest condition. The rest is for headers.
pub const MAX_FRAME_BYTES: usize = MAX_APPEND_BYTES + 2 * MAX_VALUE_BYTES + (256 << 10);
/// Range of the exponential backoff for reconnecting to a peer. A peer that returns is reached within about one election timeout.
pub const RECONNECT: RangeInclusive<Duration> = Duration::from_millis(20)..=Duration::from_millis(200);
/// A peer connection that has lasted this long counts as accepted. If it ends later, the node logs that and reconnects immediately.
pub const LINK_STANDS: Duration = Duration::from_secs(1);
/// Interval at which a starting node repeats its request to join, or checks whether its cluster has an id yet.
pub const JOIN_PAUSE: Duration = Duration::from_millis(100);
/// Interval at which a node that waits to join logs the reason. An operator sees the reason soon, and the log stays short.
pub const JOIN_REMINDER: Duration = Duration::from_secs(10);
/// How long the members stay connected to a removed node. This is enough to commit the removal, and for a removed leader to hand over.
pub const LEAVE_PAUSE: Duration = Duration::from_secs(2);
/// Timeout for opening a TCP connection. A peer on a local network responds much faster.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a starting node waits for the connections of its previous run to close, before it concludes that another node uses its name.
/// This covers [`PEER_STALL`] plus the time to reconnect.
pub const DUPLICATE_PATIENCE: Duration = Duration::from_secs(3);

/// Maximum number of rejected node names that are remembered, so that each rejection is logged only once although the node keeps retrying.
pub const MAX_TURNED_AWAY: usize = 1000;
/// Number of boot ids that a node sends in its request headers (4 KiB of the 16 KiB allowed). A peer that missed no more boots than this
/// needs no extra request. Older versions rely on these ids, because they never request more.
pub const MAX_STARTS: usize = 256;
/// Maximum number of peer names that a node remembers. This is far more than a cluster has, but bounds the effect of invented names.
pub const MAX_KNOWN: usize = 1000;

/// Maximum number of client connections per node, if the limit on open files allows it. Each costs at most a few tens of kilobytes.
pub const MAX_CONNECTIONS: usize = 12_000;
/// Number of extra connections, beyond the client limit, for peers and health checks. At most a quarter of all connections are reserved
/// this way. A new connection replaces the oldest, so at 10,000 per second each has a few milliseconds to send its request.
pub const DOORSTEP: usize = 64;
/// Time within which a connection beyond the client limit must send its request.
pub const DOORSTEP_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout for the headers of a request, counted from the end of the previous response. It therefore also closes idle connections.
pub const HEADER_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for the body of a request. This is enough for 1 MiB over a slow link.
pub const BODY_TIMEOUT: Duration = Duration::from_secs(20);
/// A client that reads nothing of a response for this time is disconnected, because the node must buffer the unread data.
pub const CLIENT_STALL: Duration = Duration::from_secs(20);
/// A connection to a peer is closed and reopened if it makes no progress for this time. After a partition, this is faster than waiting for
/// TCP's exponential retransmission backoff.
pub const PEER_STALL: Duration = Duration::from_secs(1);
/// Maximum size of the request line and headers of an HTTP request.
pub const MAX_HEADER_BYTES: usize = 16 << 10;
/// Maximum size of a request body. It fits a key and a value of [`MAX_VALUE_BYTES`], even if JSON escapes every byte as `\u0000`.
pub const MAX_BODY_BYTES: usize = 6 * (MAX_VALUE_BYTES + MAX_KEY_BYTES) + 1024;
/// A request body up to this size counts as small, because it fits into the connection's header buffer.
pub const SMALL_BODY: usize = MAX_HEADER_BYTES;
/// Maximum total memory for the large bodies of all pending requests.
pub const MAX_BODY_MEMORY: usize = 128 << 20;
/// Maximum total memory for all large responses that are being sent.
pub const MAX_ANSWER_MEMORY: usize = 128 << 20;
/// A response above this size counts against the memory limit for large responses.
pub const LARGE_ANSWER: usize = 64 << 10;
/// Maximum bytes of the store that `/debug` shows.
pub const MAX_DEBUG_BYTES: usize = 1 << 20;
/// Delay before the server accepts connections again after running out of file descriptors.
pub const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// The listen backlog, which the system may cap (`net.core.somaxconn`). A thousand clients that connect at once are normal load.
pub const BACKLOG: i32 = 4096;
/// File descriptors that are not available for client connections. They are reserved for logs, peer links, the next segment and the
/// runtime.
pub const RESERVED_FILES: usize = 64;
/// How long a server that is shutting down waits for pending requests to finish.
pub const DRAIN: Duration = Duration::from_secs(5);
/// Maximum response size that a client accepts. It fits one page of a listing, even if JSON escapes every byte as `\u0000`.
pub const MAX_ANSWER_BYTES: usize = 8 * (MAX_LIST_BYTES + MAX_VALUE_BYTES);

/// Default connection limit of `tcp-echo serve`.
pub const ECHO_MAX_CONNECTIONS: usize = 10_000;
/// Read buffer size of an echo connection. Large messages need few system calls, and the buffer still fits into a core's cache.
pub const ECHO_READ: usize = 128 << 10;
/// Maximum total bytes that an echo server buffers for incomplete frames and unread echoes, over all connections.
pub const MAX_HELD: usize = 256 << 20;
/// When `tcp-echo serve` delays its responses, it stops reading from a client that has this many bytes of delayed responses.
pub const ECHO_MAX_LATE: usize = 16 << 20;
/// How long a rejected client has to read the reason before its connection is closed.
pub const LINGER: Duration = Duration::from_secs(1);
/// Maximum number of rejected clients that are sent a reason concurrently. Further clients are disconnected without a message.
pub const MAX_REFUSALS: usize = 64;
/// Number of stdin chunks that `tcp-echo send` reads ahead of the network.
pub const STDIN_QUEUE: usize = 4;
/// Maximum number of concurrent connection attempts of a load generator. This stays below a server's listen backlog.
pub const BENCH_CONNECTING: usize = 128;
/// Delay of a load generator's client after an error, so that the benchmark does not measure the speed of errors.
pub const BENCH_PAUSE: Duration = Duration::from_millis(20);

/// Datagrams received per system call. Enough to amortise the call, and few enough to stay in the processor cache.
pub const UDP_RECEIVE_BATCH: usize = 64;
/// Datagrams sent per system call. Enough to amortise the call, and few enough to stay in the processor cache.
pub const UDP_SEND_BATCH: usize = 64;
/// Maximum UDP payload over IPv6: 65,535 bytes minus the UDP header.
pub const UDP_MAX_DATAGRAM: usize = 65_527;
/// Maximum size of a protocol message received over UDP. Other programs send messages that exceed an Ethernet frame.
pub const MAX_MESSAGE_DATAGRAM: usize = 4 << 10;
/// Kernel receive buffer for a machine's UDP socket. It holds 20 ms of small messages at 100,000 per second. A larger buffer would only
/// lead to late responses.
pub const MESSAGE_RCVBUF: usize = 1 << 20;
/// Default kernel receive buffer of udp-listen. It holds 20 ms of small datagrams at 500,000 per second.
pub const UDP_RCVBUF: usize = 4 << 20;
/// Largest receive buffer that a user may request. The kernel doubles the value and stores it in a signed 32-bit integer.
pub const UDP_MAX_RCVBUF: usize = 1 << 30;
/// Maximum bytes of output that udp-listen queues for a slow disk or reader. This is one second at 300,000 datagrams per second.
pub const UDP_QUEUE_BYTES: usize = 64 << 20;
/// Under load, udp-listen passes output to its writer thread in chunks of this size, because each handover costs a thread switch.
pub const UDP_CHUNK_BYTES: usize = 64 << 10;
/// How long udp-listen keeps reading buffered datagrams at shutdown. This is enough to empty any buffer, unless a flood continues.
pub const UDP_DRAIN: Duration = Duration::from_millis(500);
/// Default limit on replies per second to one source. This is plenty for interactive use, but too little for a reflection attack.
pub const UDP_REPLY_RATE: u32 = 100;
/// Number of hash buckets in the per-source rate limiter for replies.
pub const UDP_REPLY_BUCKETS: usize = 4096;
/// Maximum number of runs (sequences of numbered datagrams) that udp-listen tracks separately.
pub const UDP_RUNS: usize = 256;
/// Size of the window of sequence numbers in which a late datagram can be distinguished from a duplicate. It covers two seconds at 500,000
/// datagrams per second, and needs 128 KiB per run. Must be a multiple of 64.
pub const UDP_LATE: u64 = 1 << 20;
/// Delays before each copy of the final datagram, which reports the number of datagrams sent. The last copy follows after a third of a
/// second, when a full queue has had time to drain.
pub const UDP_END_PAUSES: [Duration; 6] = [
    Duration::ZERO,
    Duration::from_millis(10),
    Duration::from_millis(20),
    Duration::from_millis(40),
    Duration::from_millis(80),
    Duration::from_millis(160),
];
/// Default size of a numbered datagram.
pub const UDP_STAMPED_BYTES: usize = 64;
/// Maximum number of sources for which udp-listen keeps separate statistics.
pub const UDP_SOURCES: usize = 10_000;
/// Number of sources listed in the final report of udp-listen, busiest first.
pub const UDP_SOURCES_SHOWN: usize = 100;

/// Queued jobs per worker of a pool. Enough that a worker finds its next job at once, without reading far ahead in the input.
pub const QUEUE_PER_WORKER: usize = 2;
/// Results per worker that may wait for an earlier result when output is ordered. One slow job then rarely blocks the other workers, and
/// memory stays bounded.
pub const WINDOW_PER_WORKER: usize = 16;
/// Threads of a pool per processor. Some threads start processes while others read the output of processes.
pub const THREADS_PER_PROCESSOR: usize = 4;
/// Maximum number of workers in a pool. Each worker needs a process and a few file descriptors.
pub const MAX_WORKERS: usize = 4096;
/// Number of workers created in advance if a file controls the size of the pool. Each idle worker uses more than a kilobyte of memory.
pub const FOLLOWED_WORKERS: usize = 1024;
/// Largest queue or reorder window that a user may request, in jobs. This is a round number that fits into the memory of any computer.
pub const MAX_QUEUE: usize = 1 << 20;
/// Maximum size of one job. This is eight times the Linux limit for a single command argument.
pub const MAX_JOB_BYTES: usize = 1 << 20;
/// Maximum total size of the input lines passed to one command, including a few bytes of overhead per line. This matches the `xargs` limit
/// for one command, and the Linux limit for one argument.
pub const MAX_LINES_BYTES: usize = 128 << 10;
/// Maximum size of an input source that is combined with other sources, and must therefore be held in memory.
pub const MAX_SOURCE_BYTES: usize = 64 << 20;
/// Maximum number of output pieces from running jobs that wait to be printed. Jobs block while this queue is full.
pub const OUTPUT_QUEUE: usize = 64;
/// Bytes of a job's stdout or stderr that are kept in memory. Further output goes to a file.
pub const MAX_OUTPUT_MEMORY: usize = 1 << 20;
/// Maximum delay before a job is retried. A job that needs a failed service thus notices its recovery within a minute.
pub const MAX_BACKOFF: Duration = Duration::from_secs(30);
/// Initial interval between checks whether a signalled process group has exited.
pub const GROUP_PAUSE: Duration = Duration::from_millis(10);
/// Maximum interval between checks whether a process group has exited. The interval grows because each check reads all of `/proc`.
pub const MAX_GROUP_PAUSE: Duration = Duration::from_millis(160);
/// Interval between checks whether a job was stopped for accessing the terminal. The user is notified soon, at the cost of one system call
/// per job and second.
pub const TERMINAL_PAUSE: Duration = Duration::from_secs(1);
/// How long a job retries its start after hitting a process or file limit while no other job is running. Retrying can still succeed,
/// because unrelated processes also exit.
pub const START_PATIENCE: Duration = Duration::from_secs(5);
/// Range of the exponential backoff between attempts to start a job after hitting a process or file limit.
pub const START_PAUSE: RangeInclusive<Duration> = Duration::from_millis(10)..=Duration::from_millis(500);
/// Maximum interval between checks whether a leader's command has exited. It is short because other nodes wait for the exit.
pub const MAX_LEADER_PAUSE: Duration = Duration::from_millis(40);
/// Range of the exponential backoff before bully-elect restarts a leader's command that has exited.
pub const RESTART_PAUSE: RangeInclusive<Duration> = Duration::from_millis(100)..=Duration::from_secs(30);
/// After its command fails to start this many times in a row, a leader steps down for the maximum restart delay so that another node can
/// lead.
pub const MAX_FAILED_STARTS: u32 = 3;
/// A command that has run this long counts as healthy, which resets the restart backoff.
pub const RESTART_WELL: Duration = Duration::from_secs(10);
/// How long the guard may take to exit after its command has exited.
pub const GUARD_PATIENCE: Duration = Duration::from_secs(1);
/// How long a guard may take to start. This allows for a heavily loaded computer.
pub const GUARD_START: Duration = Duration::from_secs(5);
/// Maximum length of a line between an elector and its guard. A line holds only a word and a number.
pub const MAX_GUARD_LINE: u64 = 256;

/// Maximum length of a line in a job log. It fits the longest command that Linux accepts, in quoted form, plus the other columns.
pub const MAX_JOBLOG_LINE: usize = 16 << 20;

/// Default timeout of dht-put and dht-get for each network operation. A search among 1,000 hosts, some of them dead, takes at most a few
/// seconds.
pub const DHT_PATIENCE: Duration = Duration::from_secs(10);
/// Range of the exponential backoff with which a DHT node without contacts retries its bootstrap addresses.
pub const DHT_ENTRANCE_PAUSES: RangeInclusive<Duration> = Duration::from_millis(250)..=Duration::from_secs(60);
/// Maximum number of chunks of a large value that are stored or fetched concurrently. Each chunk needs a search with up to eight responses
/// in flight, and all of them must fit into the socket buffer.
pub const DHT_CHUNKS_AT_ONCE: usize = 64;
/// Number of attempts to store or fetch a chunk, because datagrams can be lost.
pub const DHT_CHUNK_TRIES: usize = 3;
/// Storing a larger value in the public Mainline DHT requires `--force`, because each kilobyte costs other people's nodes about 30
/// datagrams.
pub const DHT_POLITE_BYTES: usize = 16 << 10;
/// Default number of copies that a put needs to succeed. If the network has fewer nodes, one copy per node is enough.
pub const DHT_MIN_COPIES: usize = 3;
/// How often `dht-node --keep` stores a value again. Nodes delete a value after two hours (BEP 44), so one renewal may fail.
pub const DHT_RENEWAL: Duration = Duration::from_secs(45 * 60);
/// Delay before `dht-node --keep` retries a value that it failed to store.
pub const DHT_RENEWAL_RETRY: Duration = Duration::from_secs(60);
/// Interval between writes of the `dht-node --state` file once it lists enough nodes. After a crash, most of the listed nodes are still
/// online.
pub const DHT_STATE_PAUSE: Duration = Duration::from_secs(180);
