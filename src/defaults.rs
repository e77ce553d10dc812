//! The default timeouts and limits that users see or that several modules share.

use std::ops::RangeInclusive;
use std::time::Duration;

pub use netbelt_protocols::defaults::*;

macro_rules! deprecated {
    ($note:literal $($name:ident: $type:ty = $value:expr;)*) => {
        $(
            #[deprecated = $note]
            pub const $name: $type = $value;
        )*
    };
}

deprecated! {
    "renamed: the definition of this constant shows the new name"
    DISK_PATIENCE: Duration = DISK_STALL_TIMEOUT;
    STATUS_PATIENCE: Duration = STATUS_TIMEOUT;
    LINK_STANDS: Duration = LINK_STABLE_AFTER;
    DHT_PATIENCE: Duration = DHT_TIMEOUT;
}

deprecated! {
    "this limit is private to its module; the constant keeps the value of netbelt 0.1.0"
    APPEND_WINDOW: usize = 16;
    APPEND_WINDOW_BYTES: usize = 8 << 20;
    INSTALL_PATIENCE: Duration = Duration::from_secs(10);
    BACKUP_PATIENCE: Duration = Duration::from_secs(30);
    RETAINED_BYTES: usize = 4 << 20;
    LOG_MEMORY_BYTES: usize = 64 << 20;
    LOG_FILL_PAUSE: Duration = Duration::from_millis(2);
    RESERVE_PAUSE: Duration = Duration::from_secs(2);
    COMPACT_PAUSE: Duration = Duration::from_millis(200);
    LOG_REMOVE_PIECE: u64 = 1 << 20;
    LOG_REMOVE_PAUSE: Duration = Duration::from_millis(10);
    BATCH_DELAY: Duration = Duration::from_millis(1);
    NOTE_COMMIT: Duration = Duration::from_millis(250);
    MAX_BATCH_BYTES: usize = 4 << 20;
    APPLY_BATCH: u64 = 4096;
    APPLY_PAUSE: Duration = Duration::from_micros(1);
    REPLICA_HASH_PAUSE: Duration = Duration::from_millis(5);
    REPLICA_WINDOW: usize = 4 << 20;
    REPLICA_RESEND: Duration = Duration::from_millis(250);
    REPLICA_NOTE: Duration = Duration::from_millis(2);
    ASK_PAUSE: Duration = Duration::from_millis(200);
    SAVE_PAUSE: Duration = Duration::from_secs(1);
    REJECTED_PAGE_BYTES: usize = 1 << 20;
    FEED_EVENTS: usize = 1024;
    STATUS_KEYS: usize = 1000;
    REPLICA_HISTORIES: usize = 1024;
    SESSION_WINDOW: usize = 8;
    MAX_CLIENTS: usize = 10_000;
    FORGOTTEN_GENERATION: usize = 1 << 18;
    FORGOTTEN_GENERATIONS: usize = 4;
    MAX_KEPT_NAMES: usize = 256;
    NAME_PATIENCE: Duration = Duration::from_secs(1);
    MAX_CHANGES: usize = 100_000;
    MAX_CHANGES_BYTES: usize = 32 << 20;
    WATCH_LOOK: usize = 1000;
    WATCH_PAGE_BYTES: usize = 16 << 10;
    WATCH_BLOCK: u64 = 256;
    WATCH_PAGES_BYTES: usize = 8 << 20;
    WATCH_SEND_BUFFER: usize = 64 << 10;
    WATCH_TURNS: usize = 32;
    WATCH_SLICE: Duration = Duration::from_micros(500);
    WATCH_SHARE: u32 = 8;
    WATCH_BURST: Duration = Duration::from_millis(5);
    WATCH_DEBT: Duration = Duration::from_millis(50);
    WATCH_PAUSE: Duration = Duration::from_millis(20);
    WATCH_REVIEW: Duration = Duration::from_secs(2);
    WATCH_KEEP_ALIVE: Duration = Duration::from_secs(15);
    WATCH_SILENCE: Duration = Duration::from_secs(40);
    MAX_EVENT_LINE: usize = 8 * (MAX_VALUE_BYTES + MAX_KEY_BYTES);
    MIN_REQUEST_TIMEOUT: Duration = Duration::from_millis(1);
    ANSWER_GRACE: Duration = Duration::from_millis(100);
    DRIVER_QUEUE: usize = 4096;
    DRIVER_BATCH: usize = 1024;
    LINK_QUEUE_BYTES: usize = 32 << 20;
    MAX_FRAME_BYTES: usize = MAX_APPEND_BYTES + 2 * MAX_VALUE_BYTES + (256 << 10);
    JOIN_REMINDER: Duration = Duration::from_secs(10);
    LEAVE_PAUSE: Duration = Duration::from_secs(2);
    DUPLICATE_PATIENCE: Duration = Duration::from_secs(3);
    MAX_TURNED_AWAY: usize = 1000;
    MAX_STARTS: usize = 256;
    MAX_KNOWN: usize = 1000;
    MAX_CONNECTIONS: usize = 12_000;
    DOORSTEP: usize = 64;
    DOORSTEP_TIMEOUT: Duration = Duration::from_secs(1);
    HEADER_TIMEOUT: Duration = Duration::from_secs(60);
    BODY_TIMEOUT: Duration = Duration::from_secs(20);
    PEER_STALL: Duration = Duration::from_secs(1);
    MAX_HEADER_BYTES: usize = 16 << 10;
    MAX_BODY_BYTES: usize = 6 * (MAX_VALUE_BYTES + MAX_KEY_BYTES) + 1024;
    SMALL_BODY: usize = 16 << 10;
    MAX_BODY_MEMORY: usize = 128 << 20;
    MAX_ANSWER_MEMORY: usize = 128 << 20;
    LARGE_ANSWER: usize = 64 << 10;
    MAX_DEBUG_BYTES: usize = 1 << 20;
    RESERVED_FILES: usize = 64;
    MAX_ANSWER_BYTES: usize = 8 * (MAX_LIST_BYTES + MAX_VALUE_BYTES);
    ECHO_MAX_LATE: usize = 16 << 20;
    LINGER: Duration = Duration::from_secs(1);
    MAX_REFUSALS: usize = 64;
    STDIN_QUEUE: usize = 4;
    BENCH_CONNECTING: usize = 128;
    BENCH_PAUSE: Duration = Duration::from_millis(20);
    MAX_MESSAGE_DATAGRAM: usize = 4 << 10;
    MESSAGE_RCVBUF: usize = 1 << 20;
    UDP_MAX_RCVBUF: usize = 1 << 30;
    UDP_QUEUE_BYTES: usize = 64 << 20;
    UDP_CHUNK_BYTES: usize = 64 << 10;
    UDP_DRAIN: Duration = Duration::from_millis(500);
    UDP_REPLY_BUCKETS: usize = 4096;
    UDP_RUNS: usize = 256;
    UDP_LATE: u64 = 1 << 20;
    UDP_END_PAUSES: [Duration; 6] = [ Duration::ZERO, Duration::from_millis(10), Duration::from_millis(20), Duration::from_millis(40), Duration::from_millis(80), Duration::from_millis(160), ];
    UDP_STAMPED_BYTES: usize = 64;
    UDP_SOURCES: usize = 10_000;
    UDP_SOURCES_SHOWN: usize = 100;
    QUEUE_PER_WORKER: usize = 2;
    THREADS_PER_PROCESSOR: usize = 4;
    FOLLOWED_WORKERS: usize = 1024;
    MAX_QUEUE: usize = 1 << 20;
    MAX_LINES_BYTES: usize = 128 << 10;
    MAX_SOURCE_BYTES: usize = 64 << 20;
    MAX_BACKOFF: Duration = Duration::from_secs(30);
    MAX_GROUP_PAUSE: Duration = Duration::from_millis(160);
    TERMINAL_PAUSE: Duration = Duration::from_secs(1);
    START_PATIENCE: Duration = Duration::from_secs(5);
    START_PAUSE: RangeInclusive<Duration> = Duration::from_millis(10)..=Duration::from_millis(500);
    MAX_LEADER_PAUSE: Duration = Duration::from_millis(40);
    RESTART_PAUSE: RangeInclusive<Duration> = Duration::from_millis(100)..=Duration::from_secs(30);
    MAX_FAILED_STARTS: u32 = 3;
    RESTART_WELL: Duration = Duration::from_secs(10);
    GUARD_PATIENCE: Duration = Duration::from_secs(1);
    GUARD_START: Duration = Duration::from_secs(5);
    MAX_GUARD_LINE: u64 = 256;
    MAX_JOBLOG_LINE: usize = 16 << 20;
    DHT_ENTRANCE_PAUSES: RangeInclusive<Duration> = Duration::from_millis(250)..=Duration::from_secs(60);
    DHT_CHUNKS_AT_ONCE: usize = 64;
    DHT_POLITE_BYTES: usize = 16 << 10;
    DHT_MIN_COPIES: usize = 3;
    DHT_RENEWAL: Duration = Duration::from_secs(45 * 60);
    DHT_RENEWAL_RETRY: Duration = Duration::from_secs(60);
    DHT_STATE_PAUSE: Duration = Duration::from_secs(180);
}
