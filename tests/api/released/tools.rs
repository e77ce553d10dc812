// Generated: what a program could write against 2eeec434. See ../main.rs.
use crate::prelude::*;
fn f0() { use netbelt::cli::{COMMON_OPTIONS, Common, Failure, Kind, Output, Tool, address, args, bar, closed, escape, events, failure, main, measure, origin, output, ready, signals, stdio}; }
const _: &str = cli::COMMON_OPTIONS;
fn f2() -> cli::Common { cli::Common { json: any::<bool>(), verbose: any::<u8>(), quiet: any::<bool>(), color: any::<clap::ColorChoice>(), generate: any::<Option<String>>() } }
fn f3(a: &cli::Common, b: &impl std::io::IsTerminal) -> bool { cli::Common::colours(a, b) }
fn f4(x: cli::Common) -> impl Auto + Clone + Debug + clap::Args + clap::FromArgMatches { x }
fn f5() -> cli::Failure { cli::Failure { kind: any::<cli::Kind>(), message: any::<String>() } }
fn f6(a: cli::Kind, b: impl Into<String>) -> cli::Failure { cli::Failure::new(a, b) }
fn f7(a: impl Into<String>) -> cli::Failure { cli::Failure::usage(a) }
fn f8(a: impl Into<String>) -> cli::Failure { cli::Failure::local(a) }
fn f9(x: cli::Failure) -> impl Auto + Debug + Display + std::error::Error { x }
fn f10(x: cli::Kind) { match x { cli::Kind::No { .. } | cli::Kind::Usage { .. } | cli::Kind::Unreachable { .. } | cli::Kind::Refused { .. } | cli::Kind::NameNotFound { .. } | cli::Kind::NoLeader { .. } | cli::Kind::Peer { .. } | cli::Kind::Closed { .. } | cli::Kind::Local { .. } | cli::Kind::Deadline { .. } | cli::Kind::Interrupted { .. } | cli::Kind::Command { .. } | cli::Kind::ClosedPipe { .. } => {} } }
fn f11() -> [cli::Kind; 13] { [cli::Kind::No, cli::Kind::Usage, cli::Kind::Unreachable, cli::Kind::Refused, cli::Kind::NameNotFound, cli::Kind::NoLeader, cli::Kind::Peer, cli::Kind::Closed, cli::Kind::Local, cli::Kind::Deadline, cli::Kind::Interrupted { signal: any::<u8>() }, cli::Kind::Command { code: any::<u8>() }, cli::Kind::ClosedPipe] }
const fn f12(a: cli::Kind) -> u8 { cli::Kind::code(a) }
const fn f13(a: cli::Kind) -> &'static str { cli::Kind::as_str(a) }
fn f14(x: cli::Kind) -> impl Auto + Clone + Copy + Debug + Eq + PartialEq { x }
const fn f15(a: bool) -> cli::Output { cli::Output::new(a) }
const fn f16(a: &cli::Output, b: bool) -> cli::Output { cli::Output::beside(a, b) }
const fn f17(a: &cli::Output) -> cli::output::Stream { cli::Output::stream(a) }
const fn f18(a: &cli::Output) -> bool { cli::Output::is_json(a) }
fn f19(a: &cli::Output, b: &impl serde::ser::Serialize, c: impl FnOnce() -> String) -> Result<(), cli::Failure> { cli::Output::result(a, b, c) }
fn f20<R>(a: &cli::Output, b: impl IntoIterator<Item = R>, c: impl Fn(&R) -> serde_json::Value, d: impl Fn(&R) -> String) -> Result<(), cli::Failure> { cli::Output::results::<R>(a, b, c, d) }
fn f21(a: &cli::Output, b: &str) -> Result<(), cli::Failure> { cli::Output::line(a, b) }
fn f22(a: &cli::Output, b: &[u8]) -> Result<(), cli::Failure> { cli::Output::bytes(a, b) }
fn f23(a: &cli::Output, b: impl FnOnce(&mut cli::stdio::Blocking<std::io::StdoutLock<'_>>) -> std::io::Result<()>) -> Result<(), cli::Failure> { cli::Output::write_with(a, b) }
fn f24(a: &cli::Output, b: impl FnOnce(&mut std::io::StdoutLock<'_>) -> std::io::Result<()>) -> Result<(), cli::Failure> { cli::Output::raw(a, b) }
fn f25(x: cli::Output) -> impl Auto + Clone + Debug { x }
fn f26() { struct User<Own>(Own); impl<Own> cli::Tool for User<Own> where Self: clap::Parser { const NAME: &'static str = any(); fn common(&self) -> &cli::Common { any() } fn run(self, _: &cli::Output) -> impl Future<Output = Result<(), cli::Failure>> { async { any() } } } }
fn f27() { struct User<Own>(Own); impl<Own> cli::Tool for User<Own> where Self: clap::Parser { const NAME: &'static str = any(); const TAKES_ALL_FILES: bool = any(); fn tip(_: &str) -> Option<&'static str> { any() } fn complete(_: Vec<std::ffi::OsString>) -> Vec<std::ffi::OsString> { any() } fn common(&self) -> &cli::Common { any() } fn run(self, _: &cli::Output) -> impl Future<Output = Result<(), cli::Failure>> { async { any() } } } }
fn f28<Own: cli::Tool>(x: Own) -> impl Sized + clap::Parser { x }
fn f29<Own: cli::Tool>() -> &'static str { <Own as cli::Tool>::NAME }
fn f30<Own: cli::Tool>() -> bool { <Own as cli::Tool>::TAKES_ALL_FILES }
fn f31<Own: cli::Tool>(a: &str) -> Option<&'static str> { <Own as cli::Tool>::tip(a) }
fn f32<Own: cli::Tool>(a: Vec<std::ffi::OsString>) -> Vec<std::ffi::OsString> { <Own as cli::Tool>::complete(a) }
fn f33<'s, Own: cli::Tool>(a: &'s Own) -> &'s cli::Common { <Own as cli::Tool>::common(a) }
fn f34<Own: cli::Tool>(a: Own, b: &cli::Output) -> impl Future<Output = Result<(), cli::Failure>> { <Own as cli::Tool>::run(a, b) }
fn f35() { use netbelt::cli::address::{address, node_address}; }
fn f36(a: &str) -> Result<String, String> { cli::address::address(a) }
fn f37(a: &str) -> Result<String, String> { cli::address::node_address(a) }
fn f38() { use netbelt::cli::args::{address, at_least_one, duration, duration_or_zero, duration_range, node_address, port, size, switch}; }
fn f39(a: &str) -> Result<usize, String> { cli::args::at_least_one(a) }
fn f40(a: &str) -> Result<Duration, String> { cli::args::duration(a) }
fn f41(a: &str) -> Result<Duration, String> { cli::args::duration_or_zero(a) }
fn f42(a: &str) -> Result<std::ops::RangeInclusive<Duration>, String> { cli::args::duration_range(a) }
fn f43(a: &str) -> Result<u16, String> { cli::args::port(a) }
fn f44(a: &str) -> Result<usize, String> { cli::args::size(a) }
fn f45(a: &str) -> Result<bool, String> { cli::args::switch(a) }
fn f46() { use netbelt::cli::bar::{show}; }
fn f47(a: Option<indicatif::ProgressBar>) { cli::bar::show(a) }
fn f48() { use netbelt::cli::closed::{stdout}; }
async fn f49() { cli::closed::stdout().await }
fn f50() { send(cli::closed::stdout()); }
fn f51() { use netbelt::cli::escape::{escaped, harmless, push_escaped}; }
fn f52(a: &str) -> std::borrow::Cow<'_, str> { cli::escape::escaped(a) }
fn f53(a: &str) -> std::borrow::Cow<'_, str> { cli::escape::harmless(a) }
fn f54(a: &str, b: &mut String) { cli::escape::push_escaped(a, b) }
fn f55() { use netbelt::cli::events::{Events}; }
fn f56(a: tokio_util::sync::CancellationToken) -> std::io::Result<cli::events::Events> { cli::events::Events::start(a) }
fn f57(a: cli::output::Stream, b: tokio_util::sync::CancellationToken) -> std::io::Result<cli::events::Events> { cli::events::Events::start_on(a, b) }
fn f58(a: &cli::events::Events, b: String) { cli::events::Events::put(a, b) }
fn f59(a: &cli::events::Events) -> u64 { cli::events::Events::lost(a) }
async fn f60(a: &cli::events::Events, b: Duration) -> bool { cli::events::Events::written_within(a, b).await }
fn f61(a: &cli::events::Events, b: Duration) { send(cli::events::Events::written_within(a, b)); }
fn f62(x: cli::events::Events) -> impl Auto + Clone + Debug { x }
fn f63() { use netbelt::cli::failure::{Failure, Kind}; }
fn f64<T: cli::Tool + 'static>() -> std::process::ExitCode { cli::main::<T>() }
fn f65() { use netbelt::cli::measure::{Measured, Period, draw, microseconds, per_second, quantiles, quantiles_text, rounded_seconds, time}; }
fn f66() -> cli::measure::Measured { cli::measure::Measured { seconds: any::<f64>(), signal: any::<Option<u8>>() } }
fn f67(x: cli::measure::Measured) -> impl Auto + Clone + Copy + Debug { x }
fn f68() -> cli::measure::Period { cli::measure::Period { duration: any::<Duration>(), warm_up: any::<Duration>() } }
async fn f69(a: &cli::measure::Period, b: &str, c: &cli::Output, d: impl FnOnce(), e: impl Fn() -> u64) -> Result<cli::measure::Measured, cli::Failure> { cli::measure::Period::measure(a, b, c, d, e).await }
fn f70(a: &cli::measure::Period, b: &str, c: &cli::Output, d: impl Send + Sync + FnOnce(), e: impl Send + Sync + Fn() -> u64) { send(cli::measure::Period::measure(a, b, c, d, e)); }
async fn f71(a: &cli::measure::Period, b: &str, c: &cli::Output, d: impl FnOnce(), e: impl Fn() -> u64, f: Option<Duration>, g: impl FnMut(f64) -> Result<(), cli::Failure>) -> Result<cli::measure::Measured, cli::Failure> { cli::measure::Period::measure_in_rows(a, b, c, d, e, f, g).await }
fn f72(a: &cli::measure::Period, b: &str, c: &cli::Output, d: impl Send + Sync + FnOnce(), e: impl Send + Sync + Fn() -> u64, f: Option<Duration>, g: impl Send + Sync + FnMut(f64) -> Result<(), cli::Failure>) { send(cli::measure::Period::measure_in_rows(a, b, c, d, e, f, g)); }
fn f73(x: cli::measure::Period) -> impl Auto + Clone + Copy + Debug + clap::Args + clap::FromArgMatches { x }
fn f74(a: &hdrhistogram::Histogram<u64>) -> Vec<String> { cli::measure::draw(a) }
fn f75(a: u64) -> f64 { cli::measure::microseconds(a) }
fn f76(a: f64, b: f64) -> Option<f64> { cli::measure::per_second(a, b) }
fn f77(a: &mut serde_json::Value, b: &str, c: &hdrhistogram::Histogram<u64>) { cli::measure::quantiles(a, b, c) }
fn f78(a: &hdrhistogram::Histogram<u64>) -> String { cli::measure::quantiles_text(a) }
fn f79(a: f64) -> f64 { cli::measure::rounded_seconds(a) }
fn f80(a: u64) -> String { cli::measure::time(a) }
fn f81() { use netbelt::cli::origin::{name}; }
fn f82<'a>(a: &'a str, b: &'a str) -> &'a str { cli::origin::name(a, b) }
fn f83() { use netbelt::cli::output::{Output, Stream}; }
fn f84(x: cli::output::Stream) { match x { cli::output::Stream::Stdout { .. } | cli::output::Stream::Stderr { .. } | cli::output::Stream::Nowhere { .. } => {} } }
fn f85() -> [cli::output::Stream; 3] { [cli::output::Stream::Stdout, cli::output::Stream::Stderr, cli::output::Stream::Nowhere] }
fn f86(x: cli::output::Stream) { x as isize; }
fn f87(x: cli::output::Stream) -> impl Auto + Clone + Copy + Debug + Eq + PartialEq { x }
fn f88() { use netbelt::cli::ready::{announce, expect, fail, forget, stopping}; }
fn f89(a: &cli::Output, b: &str, c: Option<impl serde::ser::Serialize + Display>, d: impl serde::ser::Serialize + Display, e: Option<&Path>) -> Result<(), cli::Failure> { cli::ready::announce(a, b, c, d, e) }
fn f90(a: usize) { cli::ready::expect(a) }
fn f91() { cli::ready::fail() }
fn f92(a: Option<&Path>) { cli::ready::forget(a) }
fn f93() { cli::ready::stopping() }
fn f94() { use netbelt::cli::signals::{Signal, Signals, end, interruptible, stop_token}; }
fn f95(x: cli::signals::Signal) { match x { cli::signals::Signal::Stop { .. } | cli::signals::Signal::Interval { .. } => {} } }
fn f96() -> [cli::signals::Signal; 2] { [cli::signals::Signal::Stop(any::<u8>()), cli::signals::Signal::Interval] }
fn f97(x: cli::signals::Signal) -> impl Auto + Clone + Copy + Debug + Eq + PartialEq { x }
fn f98() -> Result<cli::signals::Signals, cli::Failure> { cli::signals::Signals::new() }
fn f99() -> Result<cli::signals::Signals, cli::Failure> { cli::signals::Signals::patient() }
async fn f100(a: &mut cli::signals::Signals) -> cli::signals::Signal { cli::signals::Signals::next(a).await }
fn f101(a: &mut cli::signals::Signals) { send(cli::signals::Signals::next(a)); }
async fn f102(a: &mut cli::signals::Signals) -> u8 { cli::signals::Signals::stop(a).await }
fn f103(a: &mut cli::signals::Signals) { send(cli::signals::Signals::stop(a)); }
fn f104(x: cli::signals::Signals) -> impl Auto + Debug { x }
fn f105(a: u8) -> ! { cli::signals::end(a) }
async fn f106<T>(a: impl Future<Output = Result<T, cli::Failure>>) -> Result<T, cli::Failure> { cli::signals::interruptible::<T>(a).await }
fn f107<T>(a: impl Send + Sync + Future<Output = Result<T, cli::Failure>>) where T: Send + Sync { send(cli::signals::interruptible::<T>(a)); }
fn f108() -> Result<tokio_util::sync::CancellationToken, cli::Failure> { cli::signals::stop_token() }
fn f109() { use netbelt::cli::stdio::{Blocking, stderr, stdin, stdout}; }
fn f110<T>() -> cli::stdio::Blocking<T> { cli::stdio::Blocking(any::<T>()) }
fn f111<T: Debug>(x: cli::stdio::Blocking<T>) -> impl Debug { x }
fn f112<T: std::os::fd::AsFd + std::io::BufRead>(x: cli::stdio::Blocking<T>) -> impl std::io::BufRead { x }
fn f113<T: std::os::fd::AsFd + std::io::Read>(x: cli::stdio::Blocking<T>) -> impl std::io::Read { x }
fn f114<T: std::os::fd::AsFd + std::io::Write>(x: cli::stdio::Blocking<T>) -> impl std::io::Write { x }
fn f115<T>(x: cli::stdio::Blocking<T>) -> impl RefUnwindSafe where T: RefUnwindSafe { x }
fn f116<T>(x: cli::stdio::Blocking<T>) -> impl Send where T: Send { x }
fn f117<T>(x: cli::stdio::Blocking<T>) -> impl Sync where T: Sync { x }
fn f118<T>(x: cli::stdio::Blocking<T>) -> impl Unpin where T: Unpin { x }
fn f119<T>(x: cli::stdio::Blocking<T>) -> impl UnwindSafe where T: UnwindSafe { x }
fn f120() -> cli::stdio::Blocking<std::io::StderrLock<'static>> { cli::stdio::stderr() }
fn f121() -> cli::stdio::Blocking<std::io::StdinLock<'static>> { cli::stdio::stdin() }
fn f122() -> cli::stdio::Blocking<std::io::StdoutLock<'static>> { cli::stdio::stdout() }
fn f123() { use netbelt::defaults::{ACCEPT_PAUSE, ANSWER_GRACE, APPEND_WINDOW, APPEND_WINDOW_BYTES, APPLY_BATCH, APPLY_PAUSE, ASK_PAUSE, BACKLOG, BACKUP_PATIENCE, BATCH_DELAY, BENCH_CONNECTING, BENCH_PAUSE, BODY_TIMEOUT, BULLY_GRACE, BULLY_HEARTBEAT, BULLY_TIMEOUT, CHUNK_BYTES, CLIENT_STALL, COMPACT_PAUSE, CONNECT_TIMEOUT, DHT_CHUNKS_AT_ONCE, DHT_CHUNK_TRIES, DHT_ENTRANCE_PAUSES, DHT_MIN_COPIES, DHT_PATIENCE, DHT_POLITE_BYTES, DHT_RENEWAL, DHT_RENEWAL_RETRY, DHT_STATE_PAUSE, DHT_TIMEOUT, DISK_PATIENCE, DISK_STALL_TIMEOUT, DOORSTEP, DOORSTEP_TIMEOUT, DRAIN, DRIVER_BATCH, DRIVER_QUEUE, DUPLICATE_PATIENCE, ECHO_MAX_CONNECTIONS, ECHO_MAX_LATE, ECHO_READ, ELECTION_TIMEOUT, FEED_EVENTS, FOLLOWED_WORKERS, FORGOTTEN_GENERATION, FORGOTTEN_GENERATIONS, GROUP_PAUSE, GUARD_PATIENCE, GUARD_START, HEADER_TIMEOUT, HEARTBEAT, INSTALL_PATIENCE, JOIN_PAUSE, JOIN_REMINDER, LARGE_ANSWER, LEAVE_PAUSE, LINGER, LINK_QUEUE_BYTES, LINK_STABLE_AFTER, LINK_STANDS, LIST_LIMIT, LOG_FILL_PAUSE, LOG_MEMORY_BYTES, LOG_REMOVE_PAUSE, LOG_REMOVE_PIECE, MAX_ANSWER_BYTES, MAX_ANSWER_MEMORY, MAX_APPEND_BYTES, MAX_BACKOFF, MAX_BACKUPS, MAX_BATCH_BYTES, MAX_BODY_BYTES, MAX_BODY_MEMORY, MAX_CHANGES, MAX_CHANGES_BYTES, MAX_CLIENTS, MAX_CLIENT_BYTES, MAX_CONNECTIONS, MAX_DEBUG_BYTES, MAX_EVENT_LINE, MAX_FAILED_STARTS, MAX_FRAME_BYTES, MAX_GROUP_PAUSE, MAX_GUARD_LINE, MAX_HEADER_BYTES, MAX_HELD, MAX_JOBLOG_LINE, MAX_JOB_BYTES, MAX_KEPT_NAMES, MAX_KEY_BYTES, MAX_KNOWN, MAX_LEADER_PAUSE, MAX_LINES_BYTES, MAX_LIST_BYTES, MAX_LIST_LIMIT, MAX_MESSAGE_DATAGRAM, MAX_OUTPUT_MEMORY, MAX_QUEUE, MAX_REFUSALS, MAX_REQUESTS, MAX_REQUEST_TIMEOUT, MAX_SOURCE_BYTES, MAX_STARTS, MAX_TURNED_AWAY, MAX_UNCOMMITTED_BYTES, MAX_VALUE_BYTES, MAX_WATCHERS, MAX_WORKERS, MESSAGE_RCVBUF, MIN_REQUEST_TIMEOUT, MIN_SNAPSHOT_EVERY, NAME_PATIENCE, NOTE_COMMIT, OUTPUT_QUEUE, PEER_STALL, QUEUE_PER_WORKER, RECONNECT, REJECTED_PAGE_BYTES, REPLICA_BACKLOG, REPLICA_ELECTION_TIMEOUT, REPLICA_HASH_EVERY, REPLICA_HASH_PAUSE, REPLICA_HEARTBEAT, REPLICA_HISTORIES, REPLICA_LAG, REPLICA_NOTE, REPLICA_RESEND, REPLICA_WINDOW, REQUEST_TIMEOUT, RESERVED_FILES, RESERVE_PAUSE, RESTART_PAUSE, RESTART_WELL, RESTORE_WRITERS, RETAINED_BYTES, SAVE_PAUSE, SESSION_WINDOW, SMALL_BODY, SNAPSHOT_EVERY, SNAPSHOT_PAUSE, START_PATIENCE, START_PAUSE, STATUS_KEYS, STATUS_PATIENCE, STATUS_TIMEOUT, STDIN_QUEUE, TERMINAL_PAUSE, THREADS_PER_PROCESSOR, UDP_CHUNK_BYTES, UDP_DRAIN, UDP_END_PAUSES, UDP_LATE, UDP_MAX_DATAGRAM, UDP_MAX_RCVBUF, UDP_QUEUE_BYTES, UDP_RCVBUF, UDP_RECEIVE_BATCH, UDP_REPLY_BUCKETS, UDP_REPLY_RATE, UDP_RUNS, UDP_SEND_BATCH, UDP_SOURCES, UDP_SOURCES_SHOWN, UDP_STAMPED_BYTES, WAIT_PAUSE, WATCH_BLOCK, WATCH_BURST, WATCH_DEBT, WATCH_KEEP_ALIVE, WATCH_LOOK, WATCH_PAGES_BYTES, WATCH_PAGE_BYTES, WATCH_PAUSE, WATCH_REVIEW, WATCH_SEND_BUFFER, WATCH_SHARE, WATCH_SILENCE, WATCH_SLICE, WATCH_TURNS, WINDOW_PER_WORKER}; }
const _: Duration = defaults::ACCEPT_PAUSE;
const _: Duration = defaults::ANSWER_GRACE;
const _: usize = defaults::APPEND_WINDOW;
const _: usize = defaults::APPEND_WINDOW_BYTES;
const _: u64 = defaults::APPLY_BATCH;
const _: Duration = defaults::APPLY_PAUSE;
const _: Duration = defaults::ASK_PAUSE;
const _: i32 = defaults::BACKLOG;
const _: Duration = defaults::BACKUP_PATIENCE;
const _: Duration = defaults::BATCH_DELAY;
const _: usize = defaults::BENCH_CONNECTING;
const _: Duration = defaults::BENCH_PAUSE;
const _: Duration = defaults::BODY_TIMEOUT;
const _: Duration = defaults::BULLY_GRACE;
const _: Duration = defaults::BULLY_HEARTBEAT;
const _: Duration = defaults::BULLY_TIMEOUT;
const _: usize = defaults::CHUNK_BYTES;
const _: Duration = defaults::CLIENT_STALL;
const _: Duration = defaults::COMPACT_PAUSE;
const _: Duration = defaults::CONNECT_TIMEOUT;
const _: usize = defaults::DHT_CHUNKS_AT_ONCE;
const _: usize = defaults::DHT_CHUNK_TRIES;
const _: std::ops::RangeInclusive<Duration> = defaults::DHT_ENTRANCE_PAUSES;
const _: usize = defaults::DHT_MIN_COPIES;
const _: Duration = defaults::DHT_PATIENCE;
const _: usize = defaults::DHT_POLITE_BYTES;
const _: Duration = defaults::DHT_RENEWAL;
const _: Duration = defaults::DHT_RENEWAL_RETRY;
const _: Duration = defaults::DHT_STATE_PAUSE;
const _: Duration = defaults::DHT_TIMEOUT;
const _: Duration = defaults::DISK_PATIENCE;
const _: Duration = defaults::DISK_STALL_TIMEOUT;
const _: usize = defaults::DOORSTEP;
const _: Duration = defaults::DOORSTEP_TIMEOUT;
const _: Duration = defaults::DRAIN;
const _: usize = defaults::DRIVER_BATCH;
const _: usize = defaults::DRIVER_QUEUE;
const _: Duration = defaults::DUPLICATE_PATIENCE;
const _: usize = defaults::ECHO_MAX_CONNECTIONS;
const _: usize = defaults::ECHO_MAX_LATE;
const _: usize = defaults::ECHO_READ;
const _: std::ops::RangeInclusive<Duration> = defaults::ELECTION_TIMEOUT;
const _: usize = defaults::FEED_EVENTS;
const _: usize = defaults::FOLLOWED_WORKERS;
const _: usize = defaults::FORGOTTEN_GENERATION;
const _: usize = defaults::FORGOTTEN_GENERATIONS;
const _: Duration = defaults::GROUP_PAUSE;
const _: Duration = defaults::GUARD_PATIENCE;
const _: Duration = defaults::GUARD_START;
const _: Duration = defaults::HEADER_TIMEOUT;
const _: Duration = defaults::HEARTBEAT;
const _: Duration = defaults::INSTALL_PATIENCE;
const _: Duration = defaults::JOIN_PAUSE;
const _: Duration = defaults::JOIN_REMINDER;
const _: usize = defaults::LARGE_ANSWER;
const _: Duration = defaults::LEAVE_PAUSE;
const _: Duration = defaults::LINGER;
const _: usize = defaults::LINK_QUEUE_BYTES;
const _: Duration = defaults::LINK_STABLE_AFTER;
const _: Duration = defaults::LINK_STANDS;
const _: usize = defaults::LIST_LIMIT;
const _: Duration = defaults::LOG_FILL_PAUSE;
const _: usize = defaults::LOG_MEMORY_BYTES;
const _: Duration = defaults::LOG_REMOVE_PAUSE;
const _: u64 = defaults::LOG_REMOVE_PIECE;
const _: usize = defaults::MAX_ANSWER_BYTES;
const _: usize = defaults::MAX_ANSWER_MEMORY;
const _: usize = defaults::MAX_APPEND_BYTES;
const _: Duration = defaults::MAX_BACKOFF;
const _: usize = defaults::MAX_BACKUPS;
const _: usize = defaults::MAX_BATCH_BYTES;
const _: usize = defaults::MAX_BODY_BYTES;
const _: usize = defaults::MAX_BODY_MEMORY;
const _: usize = defaults::MAX_CHANGES;
const _: usize = defaults::MAX_CHANGES_BYTES;
const _: usize = defaults::MAX_CLIENTS;
const _: usize = defaults::MAX_CLIENT_BYTES;
const _: usize = defaults::MAX_CONNECTIONS;
const _: usize = defaults::MAX_DEBUG_BYTES;
const _: usize = defaults::MAX_EVENT_LINE;
const _: u32 = defaults::MAX_FAILED_STARTS;
const _: usize = defaults::MAX_FRAME_BYTES;
const _: Duration = defaults::MAX_GROUP_PAUSE;
const _: u64 = defaults::MAX_GUARD_LINE;
const _: usize = defaults::MAX_HEADER_BYTES;
const _: usize = defaults::MAX_HELD;
const _: usize = defaults::MAX_JOBLOG_LINE;
const _: usize = defaults::MAX_JOB_BYTES;
const _: usize = defaults::MAX_KEPT_NAMES;
const _: usize = defaults::MAX_KEY_BYTES;
const _: usize = defaults::MAX_KNOWN;
const _: Duration = defaults::MAX_LEADER_PAUSE;
const _: usize = defaults::MAX_LINES_BYTES;
const _: usize = defaults::MAX_LIST_BYTES;
const _: usize = defaults::MAX_LIST_LIMIT;
const _: usize = defaults::MAX_MESSAGE_DATAGRAM;
const _: usize = defaults::MAX_OUTPUT_MEMORY;
const _: usize = defaults::MAX_QUEUE;
const _: usize = defaults::MAX_REFUSALS;
const _: usize = defaults::MAX_REQUESTS;
const _: Duration = defaults::MAX_REQUEST_TIMEOUT;
const _: usize = defaults::MAX_SOURCE_BYTES;
const _: usize = defaults::MAX_STARTS;
const _: usize = defaults::MAX_TURNED_AWAY;
const _: u64 = defaults::MAX_UNCOMMITTED_BYTES;
const _: usize = defaults::MAX_VALUE_BYTES;
const _: usize = defaults::MAX_WATCHERS;
const _: usize = defaults::MAX_WORKERS;
const _: usize = defaults::MESSAGE_RCVBUF;
const _: Duration = defaults::MIN_REQUEST_TIMEOUT;
const _: u64 = defaults::MIN_SNAPSHOT_EVERY;
const _: Duration = defaults::NAME_PATIENCE;
const _: Duration = defaults::NOTE_COMMIT;
const _: usize = defaults::OUTPUT_QUEUE;
const _: Duration = defaults::PEER_STALL;
const _: usize = defaults::QUEUE_PER_WORKER;
const _: std::ops::RangeInclusive<Duration> = defaults::RECONNECT;
const _: usize = defaults::REJECTED_PAGE_BYTES;
const _: u64 = defaults::REPLICA_BACKLOG;
const _: std::ops::RangeInclusive<Duration> = defaults::REPLICA_ELECTION_TIMEOUT;
const _: u64 = defaults::REPLICA_HASH_EVERY;
const _: Duration = defaults::REPLICA_HASH_PAUSE;
const _: Duration = defaults::REPLICA_HEARTBEAT;
const _: usize = defaults::REPLICA_HISTORIES;
const _: u64 = defaults::REPLICA_LAG;
const _: Duration = defaults::REPLICA_NOTE;
const _: Duration = defaults::REPLICA_RESEND;
const _: usize = defaults::REPLICA_WINDOW;
const _: Duration = defaults::REQUEST_TIMEOUT;
const _: usize = defaults::RESERVED_FILES;
const _: Duration = defaults::RESERVE_PAUSE;
const _: std::ops::RangeInclusive<Duration> = defaults::RESTART_PAUSE;
const _: Duration = defaults::RESTART_WELL;
const _: usize = defaults::RESTORE_WRITERS;
const _: usize = defaults::RETAINED_BYTES;
const _: Duration = defaults::SAVE_PAUSE;
const _: usize = defaults::SESSION_WINDOW;
const _: usize = defaults::SMALL_BODY;
const _: u64 = defaults::SNAPSHOT_EVERY;
const _: Duration = defaults::SNAPSHOT_PAUSE;
const _: Duration = defaults::START_PATIENCE;
const _: std::ops::RangeInclusive<Duration> = defaults::START_PAUSE;
const _: usize = defaults::STATUS_KEYS;
const _: Duration = defaults::STATUS_PATIENCE;
const _: Duration = defaults::STATUS_TIMEOUT;
const _: usize = defaults::STDIN_QUEUE;
const _: Duration = defaults::TERMINAL_PAUSE;
const _: usize = defaults::THREADS_PER_PROCESSOR;
const _: usize = defaults::UDP_CHUNK_BYTES;
const _: Duration = defaults::UDP_DRAIN;
const _: [Duration; 6] = defaults::UDP_END_PAUSES;
const _: u64 = defaults::UDP_LATE;
const _: usize = defaults::UDP_MAX_DATAGRAM;
const _: usize = defaults::UDP_MAX_RCVBUF;
const _: usize = defaults::UDP_QUEUE_BYTES;
const _: usize = defaults::UDP_RCVBUF;
const _: usize = defaults::UDP_RECEIVE_BATCH;
const _: usize = defaults::UDP_REPLY_BUCKETS;
const _: u32 = defaults::UDP_REPLY_RATE;
const _: usize = defaults::UDP_RUNS;
const _: usize = defaults::UDP_SEND_BATCH;
const _: usize = defaults::UDP_SOURCES;
const _: usize = defaults::UDP_SOURCES_SHOWN;
const _: usize = defaults::UDP_STAMPED_BYTES;
const _: Duration = defaults::WAIT_PAUSE;
const _: u64 = defaults::WATCH_BLOCK;
const _: Duration = defaults::WATCH_BURST;
const _: Duration = defaults::WATCH_DEBT;
const _: Duration = defaults::WATCH_KEEP_ALIVE;
const _: usize = defaults::WATCH_LOOK;
const _: usize = defaults::WATCH_PAGES_BYTES;
const _: usize = defaults::WATCH_PAGE_BYTES;
const _: Duration = defaults::WATCH_PAUSE;
const _: Duration = defaults::WATCH_REVIEW;
const _: usize = defaults::WATCH_SEND_BUFFER;
const _: u32 = defaults::WATCH_SHARE;
const _: Duration = defaults::WATCH_SILENCE;
const _: Duration = defaults::WATCH_SLICE;
const _: usize = defaults::WATCH_TURNS;
const _: usize = defaults::WINDOW_PER_WORKER;
fn f304() { use netbelt::echo::{NOTICE, bench, client, faulty, registry, route, server, workers}; }
const _: &str = echo::NOTICE;
fn f306() { use netbelt::echo::bench::{Bench, Exchange, Load, Tally}; }
fn f307(a: echo::bench::Load) -> std::io::Result<echo::bench::Bench> { echo::bench::Bench::start(a) }
fn f308(a: &echo::bench::Bench, b: bool) { echo::bench::Bench::measure(a, b) }
fn f309(a: &echo::bench::Bench) -> u64 { echo::bench::Bench::messages(a) }
fn f310(a: &echo::bench::Bench) -> u64 { echo::bench::Bench::reported(a) }
fn f311(a: &echo::bench::Bench) -> usize { echo::bench::Bench::open(a) }
fn f312(a: &echo::bench::Bench) -> echo::bench::Tally { echo::bench::Bench::tally(a) }
fn f313(a: &echo::bench::Bench) -> Option<net::tcp_info::TcpInfo> { echo::bench::Bench::tcp_info(a) }
fn f314(a: echo::bench::Bench) -> echo::bench::Tally { echo::bench::Bench::stop(a) }
fn f315(x: echo::bench::Bench) -> impl Debug + Send + Sync + Unpin { x }
fn f316(x: echo::bench::Exchange) { match x { echo::bench::Exchange::Echo { .. } | echo::bench::Exchange::Reconnect { .. } | echo::bench::Exchange::OneWay { .. } | echo::bench::Exchange::Counted { .. } | echo::bench::Exchange::Reverse { .. } => {} } }
fn f317() -> [echo::bench::Exchange; 5] { [echo::bench::Exchange::Echo, echo::bench::Exchange::Reconnect, echo::bench::Exchange::OneWay, echo::bench::Exchange::Counted, echo::bench::Exchange::Reverse] }
fn f318(x: echo::bench::Exchange) { x as isize; }
fn f319(x: echo::bench::Exchange) -> impl Auto + Clone + Copy + Debug + Eq + PartialEq { x }
fn f320() -> echo::bench::Load { echo::bench::Load { route: any::<echo::route::Route>(), framing: any::<wire::frame::Framing>(), connections: any::<usize>(), size: any::<usize>(), window: any::<usize>(), rate: any::<Option<f64>>(), exchange: any::<echo::bench::Exchange>(), timeout: any::<Duration>(), workers: any::<usize>() } }
fn f321(x: echo::bench::Load) -> impl Auto + Clone + Debug { x }
fn f322() -> echo::bench::Tally { echo::bench::Tally { latency: any::<hdrhistogram::Histogram<u64>>(), sent: any::<u64>(), errors: any::<u64>(), first_error: any::<Option<String>>(), last: any::<Option<tokio::time::Instant>>(), unanswered: any::<Duration>() } }
fn f323(a: &echo::bench::Tally) -> u64 { echo::bench::Tally::messages(a) }
fn f324(x: echo::bench::Tally) -> impl Auto + Clone + Debug { x }
fn f325() { use netbelt::echo::client::{Client, EchoError, Sum}; }
fn f326(a: tokio::net::TcpStream, b: wire::frame::Framing, c: usize, d: Duration) -> echo::client::Client { echo::client::Client::new(a, b, c, d) }
const fn f327(a: &echo::client::Client) -> echo::client::Sum { echo::client::Client::sent(a) }
const fn f328(a: &echo::client::Client) -> echo::client::Sum { echo::client::Client::received(a) }
async fn f329(a: &mut echo::client::Client, b: &[u8], c: bool) -> Result<Bytes, echo::client::EchoError> { echo::client::Client::ask(a, b, c).await }
fn f330(a: &mut echo::client::Client, b: &[u8], c: bool) { send(echo::client::Client::ask(a, b, c)); }
async fn f331<E: From<echo::client::EchoError>>(a: &mut echo::client::Client, b: tokio::sync::mpsc::Receiver<Bytes>, c: impl FnMut(Bytes) -> Result<(), E>) -> Result<(), E> { echo::client::Client::stream::<E>(a, b, c).await }
fn f332(x: echo::client::Client) -> impl Debug + Send + Unpin + UnwindSafe { x }
fn f333(x: echo::client::EchoError) { match x { echo::client::EchoError::Closed { .. } | echo::client::EchoError::TimedOut { .. } | echo::client::EchoError::Frame { .. } => {} } }
fn f334() -> [echo::client::EchoError; 3] { [echo::client::EchoError::Closed { received: any::<u64>(), sent: any::<u64>(), unit: any::<&'static str>(), source: any::<Option<std::io::Error>>() }, echo::client::EchoError::TimedOut { received: any::<u64>(), sent: any::<u64>(), unit: any::<&'static str>(), after: any::<Duration>() }, echo::client::EchoError::Frame(any::<wire::frame::FrameError>())] }
fn f335(x: echo::client::EchoError) -> impl Debug + Display + From<wire::frame::FrameError> + Send + Sync + Unpin + std::error::Error { x }
fn f336() -> echo::client::Sum { echo::client::Sum { bytes: any::<u64>(), frames: any::<u64>(), crc: any::<u32>() } }
fn f337(x: echo::client::Sum) -> impl Auto + Clone + Copy + Debug + Default + Eq + PartialEq { x }
fn f338() { use netbelt::echo::faulty::{Faults}; }
fn f339() -> echo::faulty::Faults { echo::faulty::Faults { delay: any::<Duration>(), drop: any::<f64>(), reset: any::<f64>(), seed: any::<u64>() } }
fn f340(x: echo::faulty::Faults) -> impl Auto + Clone + Copy + Debug + PartialEq { x }
fn f341() { use netbelt::echo::registry::{Registry, Watched}; }
fn f342(a: &echo::registry::Registry, b: tokio::net::tcp::OwnedWriteHalf) -> std::sync::Arc<echo::registry::Watched> { echo::registry::Registry::add(a, b) }
fn f343(a: &echo::registry::Registry, b: &echo::registry::Watched) { echo::registry::Registry::remove(a, b) }
fn f344(a: &echo::registry::Registry) -> usize { echo::registry::Registry::len(a) }
fn f345(a: &echo::registry::Registry) -> Vec<std::sync::Arc<echo::registry::Watched>> { echo::registry::Registry::open(a) }
fn f346(a: &echo::registry::Registry) -> bool { echo::registry::Registry::is_empty(a) }
async fn f347(a: &echo::registry::Registry, b: Duration) { echo::registry::Registry::sweep(a, b).await }
fn f348(a: &echo::registry::Registry, b: Duration) { send(echo::registry::Registry::sweep(a, b)); }
fn f349(a: &echo::registry::Registry) { echo::registry::Registry::stop(a) }
fn f350(a: &echo::registry::Registry) { echo::registry::Registry::close_all(a) }
fn f351(a: &echo::registry::Registry) -> bool { echo::registry::Registry::is_cut(a) }
async fn f352(a: &echo::registry::Registry, b: u64) { echo::registry::Registry::wait_ended(a, b).await }
fn f353(a: &echo::registry::Registry, b: u64) { send(echo::registry::Registry::wait_ended(a, b)); }
fn f354(x: echo::registry::Registry) -> impl Auto + Debug + Default { x }
fn f355(a: tokio::net::tcp::OwnedWriteHalf) -> echo::registry::Watched { echo::registry::Watched::alone(a) }
fn f356<'s>(a: &'s echo::registry::Watched) -> &'s tokio::net::TcpStream { echo::registry::Watched::stream(a) }
const fn f357(a: &echo::registry::Watched) -> u64 { echo::registry::Watched::number(a) }
fn f358(a: &echo::registry::Watched, b: usize) { echo::registry::Watched::count_read(a, b) }
fn f359(a: &echo::registry::Watched, b: usize) { echo::registry::Watched::count_written(a, b) }
fn f360(a: &echo::registry::Watched) -> u64 { echo::registry::Watched::written(a) }
fn f361(a: &echo::registry::Watched) -> u64 { echo::registry::Watched::read(a) }
fn f362(a: &echo::registry::Watched, b: bool) { echo::registry::Watched::set_waiting(a, b) }
fn f363(a: &echo::registry::Watched) -> bool { echo::registry::Watched::is_stopping(a) }
async fn f364(a: &echo::registry::Watched) { echo::registry::Watched::stopping(a).await }
fn f365(a: &echo::registry::Watched) { send(echo::registry::Watched::stopping(a)); }
fn f366(a: &echo::registry::Watched) { echo::registry::Watched::reset(a) }
fn f367(a: &echo::registry::Watched) -> bool { echo::registry::Watched::timed_out(a) }
fn f368(x: echo::registry::Watched) -> impl Auto + Debug { x }
fn f369() { use netbelt::echo::route::{Listener, Peer, Route}; }
fn f370(x: echo::route::Listener) { match x { echo::route::Listener::Tcp { .. } | echo::route::Listener::Unix { .. } => {} } }
fn f371() -> [echo::route::Listener; 2] { [echo::route::Listener::Tcp(any::<tokio::net::TcpListener>()), echo::route::Listener::Unix(any::<net::unix::Listener>())] }
fn f372(x: echo::route::Listener) -> impl Auto + Debug + net::tcp::Listen<Peer = echo::route::Peer> { x }
fn f373(x: echo::route::Peer) { match x { echo::route::Peer::Address { .. } | echo::route::Peer::Process { .. } => {} } }
fn f374() -> [echo::route::Peer; 2] { [echo::route::Peer::Address(any::<SocketAddr>()), echo::route::Peer::Process(any::<Option<i32>>())] }
fn f375(x: echo::route::Peer) -> impl Auto + Clone + Copy + Debug + Display + Eq + PartialEq { x }
fn f376(x: echo::route::Route) { match x { echo::route::Route::Tcp { .. } | echo::route::Route::Unix { .. } => {} } }
fn f377() -> [echo::route::Route; 2] { [echo::route::Route::Tcp { to: any::<Vec<SocketAddr>>(), from: any::<Option<SocketAddr>>(), keep_alive: any::<Option<Duration>>() }, echo::route::Route::Unix(any::<PathBuf>())] }
async fn f378(a: &echo::route::Route) -> std::io::Result<tokio::net::TcpStream> { echo::route::Route::connect(a).await }
fn f379(a: &echo::route::Route) { send(echo::route::Route::connect(a)); }
fn f380(x: echo::route::Route) -> impl Auto + Clone + Debug { x }
fn f381() { use netbelt::echo::server::{Answers, End, Event, Options, Server, Totals}; }
fn f382(x: echo::server::Answers) { match x { echo::server::Answers::Echo { .. } | echo::server::Answers::Faulty { .. } | echo::server::Answers::Nothing { .. } => {} } }
fn f383() -> [echo::server::Answers; 3] { [echo::server::Answers::Echo, echo::server::Answers::Faulty(any::<echo::faulty::Faults>()), echo::server::Answers::Nothing] }
fn f384(x: echo::server::Answers) -> impl Auto + Clone + Copy + Debug + PartialEq { x }
fn f385(x: echo::server::End) { match x { echo::server::End::Closed { .. } | echo::server::End::HungUp { .. } | echo::server::End::Stopped { .. } | echo::server::End::Idle { .. } | echo::server::End::Protocol { .. } | echo::server::End::Reset { .. } | echo::server::End::Cut { .. } | echo::server::End::Broken { .. } => {} } }
fn f386() -> [echo::server::End; 8] { [echo::server::End::Closed, echo::server::End::HungUp, echo::server::End::Stopped, echo::server::End::Idle, echo::server::End::Protocol(any::<String>()), echo::server::End::Reset, echo::server::End::Cut, echo::server::End::Broken(any::<std::io::Error>())] }
fn f387(x: echo::server::End) -> impl Debug + Display + Send + Sync + Unpin { x }
fn f388(x: echo::server::Event) { match x { echo::server::Event::Connected { .. } | echo::server::Event::Disconnected { .. } | echo::server::Event::Rejected { .. } => {} } }
fn f389() -> [echo::server::Event; 3] { [echo::server::Event::Connected { connection: any::<u64>(), peer: any::<echo::route::Peer>() }, echo::server::Event::Disconnected { connection: any::<u64>(), peer: any::<echo::route::Peer>(), bytes: any::<u64>(), received: any::<u64>(), frames: any::<u64>(), open: any::<Duration>(), why: any::<echo::server::End>() }, echo::server::Event::Rejected { peer: any::<echo::route::Peer>(), max_connections: any::<usize>() }] }
fn f390(x: echo::server::Event) -> impl Debug + Send + Sync + Unpin { x }
fn f391() -> echo::server::Options { echo::server::Options { framing: any::<wire::frame::Framing>(), max_frame: any::<usize>(), max_connections: any::<usize>(), idle_timeout: any::<Duration>(), keep_alive: any::<Option<Duration>>(), greeting: any::<Option<Bytes>>(), hang_up: any::<bool>(), answers: any::<echo::server::Answers>() } }
fn f392(x: echo::server::Options) -> impl Auto + Clone + Debug { x }
fn f393(a: echo::server::Options, b: impl Fn(echo::server::Event) + Send + Sync + 'static) -> std::sync::Arc<echo::server::Server> { echo::server::Server::new(a, b) }
fn f394(a: &echo::server::Server) -> echo::server::Totals { echo::server::Server::totals(a) }
async fn f395(a: std::sync::Arc<echo::server::Server>, b: echo::route::Listener, c: echo::workers::Workers, d: tokio_util::sync::CancellationToken) -> usize { echo::server::Server::serve(a, b, c, d).await }
fn f396(a: std::sync::Arc<echo::server::Server>, b: echo::route::Listener, c: echo::workers::Workers, d: tokio_util::sync::CancellationToken) { send(echo::server::Server::serve(a, b, c, d)); }
fn f397(x: echo::server::Server) -> impl Debug + Send + Sync + Unpin { x }
fn f398() -> echo::server::Totals { echo::server::Totals { connections: any::<u64>(), rejected: any::<u64>(), bytes: any::<u64>(), received: any::<u64>(), open: any::<usize>() } }
fn f399(x: echo::server::Totals) -> impl Auto + Clone + Copy + Debug + Default + Eq + PartialEq { x }
fn f400() { use netbelt::echo::workers::{Workers}; }
fn f401(a: &str, b: usize) -> std::io::Result<echo::workers::Workers> { echo::workers::Workers::start(a, b) }
fn f402(a: &echo::workers::Workers) -> usize { echo::workers::Workers::load(a) }
fn f403(a: &echo::workers::Workers, b: impl Future<Output = ()> + Send + 'static) { echo::workers::Workers::spawn(a, b) }
fn f404<F: Future<Output = ()> + Send + 'static>(a: &echo::workers::Workers, b: tokio::net::TcpStream, c: impl FnOnce(std::io::Result<tokio::net::TcpStream>) -> F + Send + 'static) { echo::workers::Workers::give::<F>(a, b, c) }
fn f405(a: echo::workers::Workers) { echo::workers::Workers::end(a) }
fn f406(x: echo::workers::Workers) -> impl Debug + Send + Sync + Unpin { x }
fn f407() { use netbelt::{bully, cli, datagram, deadlines, defaults, dht, echo, folder, founding, host, http, kademlia, kv, merge, net, node_id, pool, programs, protocol, quorum, raft, raft_kv, replica, sim, sync, threads, tools, wire}; }
fn f408(x: ()) -> impl TryFrom<raft_kv::Answer, Error = raft_kv::Answer> { x }
fn f409(x: Option<Bytes>) -> impl TryFrom<raft_kv::Answer, Error = raft_kv::Answer> { x }
fn f410(x: Option<kv::Versioned>) -> impl TryFrom<raft_kv::Answer, Error = raft_kv::Answer> { x }
fn f411(x: SocketAddr) -> impl From<kademlia::Endpoint> { x }
fn f412(x: String) -> impl From<net::identity::random_id::RandomId> { x }
fn f413(x: std::io::Error) -> impl From<net::address::ResolveError> { x }
fn f414(x: u64) -> impl TryFrom<raft_kv::Answer, Error = raft_kv::Answer> { x }
fn f415() { use netbelt::pool::{Done, Jobs, Pool, Results, capture, family, files, functions, groups, inputs, joblog, lines, list, parts, process, process_limit, quote, reorder, size, template}; }
fn f416<R>() -> pool::Done<R> { pool::Done { number: any::<u64>(), worker: any::<usize>(), result: any::<R>() } }
fn f417<R: Clone>(x: pool::Done<R>) -> impl Clone { x }
fn f418<R: Debug>(x: pool::Done<R>) -> impl Debug { x }
fn f419<R: Eq>(x: pool::Done<R>) -> impl Eq { x }
fn f420<R: PartialEq>(x: pool::Done<R>) -> impl PartialEq { x }
fn f421<R>(x: pool::Done<R>) -> impl RefUnwindSafe where R: RefUnwindSafe { x }
fn f422<R>(x: pool::Done<R>) -> impl Send where R: Send { x }
fn f423<R>(x: pool::Done<R>) -> impl Sync where R: Sync { x }
fn f424<R>(x: pool::Done<R>) -> impl Unpin where R: Unpin { x }
fn f425<R>(x: pool::Done<R>) -> impl UnwindSafe where R: UnwindSafe { x }
async fn f426<J>(a: &mut pool::Jobs<J>, b: J) -> Result<(), J> { <pool::Jobs<J>>::submit(a, b).await }
fn f427<J>(a: &mut pool::Jobs<J>, b: J) where J: Send + Sync { send(<pool::Jobs<J>>::submit(a, b)); }
fn f428<J: Debug>(x: pool::Jobs<J>) -> impl Debug { x }
fn f429<J>(x: pool::Jobs<J>) -> impl RefUnwindSafe + Unpin + UnwindSafe { x }
fn f430<J>(x: pool::Jobs<J>) -> impl Send + Sync where J: Send { x }
fn f431(a: std::num::NonZeroUsize) -> pool::Pool { pool::Pool::new(a) }
fn f432(a: pool::Pool, b: pool::size::Size) -> pool::Pool { pool::Pool::size(a, b) }
fn f433(a: std::num::NonZeroUsize) -> std::num::NonZeroUsize { pool::Pool::threads_for(a) }
fn f434(a: pool::Pool, b: std::num::NonZeroUsize) -> pool::Pool { pool::Pool::threads(a, b) }
fn f435(a: pool::Pool, b: tokio_util::sync::CancellationToken) -> pool::Pool { pool::Pool::alone_until(a, b) }
fn f436(a: pool::Pool, b: std::num::NonZeroUsize) -> pool::Pool { pool::Pool::queue(a, b) }
fn f437(a: pool::Pool) -> pool::Pool { pool::Pool::keep_order(a) }
fn f438(a: pool::Pool, b: std::num::NonZeroUsize) -> pool::Pool { pool::Pool::keep_order_within(a, b) }
fn f439(a: pool::Pool, b: std::num::NonZeroUsize) -> pool::Pool { pool::Pool::open_at_most(a, b) }
fn f440(a: pool::Pool, b: tokio_util::sync::CancellationToken) -> pool::Pool { pool::Pool::stop_with(a, b) }
fn f441<J, R, W, F>(a: pool::Pool, b: W) -> std::io::Result<(pool::Jobs<J>, pool::Results<R>)> where J: Send + 'static, R: Send + 'static, W: Fn(usize, J) -> F + Clone + Send + 'static, F: Future<Output = R> + Send + 'static { pool::Pool::start::<J, R, W, F>(a, b) }
fn f442(x: pool::Pool) -> impl Auto + Clone + Debug { x }
async fn f443<R>(a: &mut pool::Results<R>) -> Option<pool::Done<R>> { <pool::Results<R>>::next(a).await }
fn f444<R>(a: &mut pool::Results<R>) where R: Send + Sync { send(<pool::Results<R>>::next(a)); }
fn f445<R: Debug>(x: pool::Results<R>) -> impl Debug { x }
fn f446<R>(x: pool::Results<R>) -> impl Unpin { x }
fn f447<R>(x: pool::Results<R>) -> impl Send where R: Send { x }
fn f448<R>(x: pool::Results<R>) -> impl Sync where R: Send + Sync { x }
fn f449() { use netbelt::pool::capture::{Capture, Error, Lines, Live, Spill, Spilled}; }
const fn f450(a: pool::capture::Spill) -> pool::capture::Capture { pool::capture::Capture::new(a) }
fn f451(a: pool::capture::Live, b: bool) -> pool::capture::Capture { pool::capture::Capture::live(a, b) }
const fn f452(a: &pool::capture::Capture) -> u64 { pool::capture::Capture::bytes(a) }
fn f453<'s>(a: &'s pool::capture::Capture) -> &'s [u8] { pool::capture::Capture::head(a) }
fn f454(a: pool::capture::Capture) -> Option<pool::capture::Spilled> { pool::capture::Capture::into_file(a) }
const fn f455<'s>(a: &'s pool::capture::Capture) -> Option<&'s pool::capture::Spilled> { pool::capture::Capture::file(a) }
fn f456(a: &mut pool::capture::Capture) -> Result<(), pool::capture::Error> { pool::capture::Capture::keep_in_file(a) }
async fn f457(a: &mut pool::capture::Capture, b: &mut tokio::net::unix::pipe::Receiver) -> Result<(), pool::capture::Error> { pool::capture::Capture::fill(a, b).await }
fn f458(a: &mut pool::capture::Capture, b: &mut tokio::net::unix::pipe::Receiver) { send(pool::capture::Capture::fill(a, b)); }
async fn f459(a: &mut pool::capture::Capture, b: &[u8]) -> Result<(), pool::capture::Error> { pool::capture::Capture::push(a, b).await }
fn f460(a: &mut pool::capture::Capture, b: &[u8]) { send(pool::capture::Capture::push(a, b)); }
fn f461(x: pool::capture::Capture) -> impl Auto + Debug { x }
fn f462(x: pool::capture::Error) { match x { pool::capture::Error::Read { .. } | pool::capture::Error::Spill { .. } => {} } }
fn f463() -> [pool::capture::Error; 2] { [pool::capture::Error::Read(any::<std::io::Error>()), pool::capture::Error::Spill { dir: any::<PathBuf>(), error: any::<std::io::Error>() }] }
fn f464(x: pool::capture::Error) -> impl Debug + Display + Send + Sync + Unpin + std::error::Error { x }
fn f465() -> pool::capture::Lines { pool::capture::Lines { job: any::<std::sync::Arc<[u8]>>(), is_stderr: any::<bool>(), text: any::<Vec<u8>>() } }
fn f466(x: pool::capture::Lines) -> impl Auto + Debug { x }
fn f467() -> pool::capture::Live { pool::capture::Live { job: any::<std::sync::Arc<[u8]>>(), to: any::<tokio::sync::mpsc::Sender<pool::capture::Lines>>() } }
fn f468(x: pool::capture::Live) -> impl Auto + Clone + Debug { x }
fn f469(x: pool::capture::Spill) { match x { pool::capture::Spill::Unnamed { .. } | pool::capture::Spill::Named { .. } => {} } }
fn f470() -> [pool::capture::Spill; 2] { [pool::capture::Spill::Unnamed, pool::capture::Spill::Named] }
fn f471(x: pool::capture::Spill) { x as isize; }
fn f472(x: pool::capture::Spill) -> impl Auto + Clone + Copy + Debug + Eq + PartialEq { x }
fn f473(x: pool::capture::Spilled) { match x { pool::capture::Spilled::Unnamed { .. } | pool::capture::Spilled::Named { .. } => {} } }
fn f474() -> [pool::capture::Spilled; 2] { [pool::capture::Spilled::Unnamed(any::<std::fs::File>()), pool::capture::Spilled::Named(any::<tempfile::NamedTempFile>())] }
fn f475<'s>(a: &'s pool::capture::Spilled) -> &'s std::fs::File { pool::capture::Spilled::as_file(a) }
fn f476(x: pool::capture::Spilled) -> impl Auto + Debug { x }
fn f477() { use netbelt::pool::family::{MARKS, Process, descendants, marks_with, processes}; }
const _: &str = pool::family::MARKS;
fn f479(a: rustix::process::Pid) -> Option<pool::family::Process> { pool::family::Process::read(a) }
fn f480(a: &pool::family::Process) -> Option<pool::family::Process> { pool::family::Process::parent(a) }
fn f481(a: &pool::family::Process) -> bool { pool::family::Process::is_orphaned(a) }
fn f482(a: &pool::family::Process, b: rustix::process::Pid) -> bool { pool::family::Process::is_in(a, b) }
fn f483(a: &pool::family::Process, b: &str) -> bool { pool::family::Process::has(a, b) }
fn f484(a: &pool::family::Process, b: rustix::process::Signal) { pool::family::Process::signal(a, b) }
const fn f485(a: &pool::family::Process) -> rustix::process::Pid { pool::family::Process::pid(a) }
fn f486(x: pool::family::Process) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
fn f487(a: &[pool::family::Process], b: rustix::process::Pid) -> std::collections::HashSet<rustix::process::Pid> { pool::family::descendants(a, b) }
fn f488(a: &str) -> std::ffi::OsString { pool::family::marks_with(a) }
fn f489(a: tokio::time::Instant) -> Option<std::sync::Arc<Vec<pool::family::Process>>> { pool::family::processes(a) }
fn f490() { use netbelt::pool::files::{keep, left, opening, raise, starting}; }
fn f491(a: std::os::fd::OwnedFd) -> std::os::fd::OwnedFd { pool::files::keep(a) }
fn f492() -> u64 { pool::files::left() }
fn f493<T>(a: impl FnOnce() -> T) -> T { pool::files::opening::<T>(a) }
fn f494(a: u64) { pool::files::raise(a) }
fn f495<T>(a: impl FnOnce() -> T) -> T { pool::files::starting::<T>(a) }
fn f496() { use netbelt::pool::functions::{Functions}; }
fn f497() -> pool::functions::Functions { pool::functions::Functions::exported() }
fn f498(a: &pool::functions::Functions, b: &[std::ffi::OsString], c: bool, d: bool) -> Option<Vec<std::ffi::OsString>> { pool::functions::Functions::resolve(a, b, c, d) }
fn f499(x: pool::functions::Functions) -> impl Auto + Debug + Default { x }
fn f500() { use netbelt::pool::groups::{Groups, Pause}; }
fn f501(a: &pool::groups::Groups, b: impl FnOnce() -> std::io::Result<std::process::Child>) -> std::io::Result<std::process::Child> { pool::groups::Groups::start(a, b) }
fn f502(a: &pool::groups::Groups, b: rustix::process::Pid) { pool::groups::Groups::forget(a, b) }
fn f503(a: &pool::groups::Groups) -> usize { pool::groups::Groups::count(a) }
fn f504(a: &pool::groups::Groups) -> tokio::sync::watch::Receiver<pool::groups::Pause> { pool::groups::Groups::pauses(a) }
fn f505(a: &pool::groups::Groups) -> Duration { pool::groups::Groups::paused(a) }
fn f506(a: &pool::groups::Groups) -> bool { pool::groups::Groups::pause(a) }
fn f507(a: &pool::groups::Groups, b: Duration) { pool::groups::Groups::go_on(a, b) }
fn f508(x: pool::groups::Groups) -> impl Auto + Debug + Default { x }
fn f509() -> pool::groups::Pause { pool::groups::Pause { now: any::<bool>(), total: any::<Duration>() } }
fn f510(x: pool::groups::Pause) -> impl Auto + Clone + Copy + Debug + Default { x }
fn f511() { use netbelt::pool::inputs::{Count, Error, Input, Inputs, Shape, Source}; }
fn f512(a: pool::inputs::Count) -> Option<u64> { pool::inputs::Count::jobs(a) }
fn f513(x: pool::inputs::Count) -> impl Auto + Debug { x }
fn f514(x: pool::inputs::Error) { match x { pool::inputs::Error::Read { .. } | pool::inputs::Error::TooLong { .. } | pool::inputs::Error::TooMuch { .. } => {} } }
fn f515() -> [pool::inputs::Error; 3] { [pool::inputs::Error::Read { from: any::<String>(), error: any::<std::io::Error>() }, pool::inputs::Error::TooLong { from: any::<String>(), line: any::<usize>() }, pool::inputs::Error::TooMuch { from: any::<String>() }] }
fn f516(x: pool::inputs::Error) -> impl Debug + Display + Send + Sync + Unpin + std::error::Error { x }
fn f517(a: &[pool::inputs::Source], b: pool::inputs::Shape) -> Result<pool::inputs::Inputs, pool::inputs::Error> { pool::inputs::Inputs::open(a, b) }
fn f518(a: &[pool::inputs::Source], b: pool::inputs::Shape, c: pool::list::Format) -> Result<pool::inputs::Inputs, pool::inputs::Error> { pool::inputs::Inputs::open_as(a, b, c) }
fn f519<'s>(a: &'s pool::inputs::Inputs) -> &'s [Vec<u8>] { pool::inputs::Inputs::names(a) }
fn f520(a: &mut pool::inputs::Inputs) -> pool::inputs::Count { pool::inputs::Inputs::counter(a) }
fn f521(x: pool::inputs::Inputs) -> impl Iterator<Item = Result<pool::list::Input, pool::inputs::Error>> + Send + Unpin { x }
fn f522() -> pool::inputs::Shape { pool::inputs::Shape { separator: any::<pool::lines::Separator>(), lines: any::<usize>(), columns: any::<Option<regex::bytes::Regex>>() } }
fn f523(x: pool::inputs::Shape) -> impl Auto + Clone + Debug { x }
fn f524(x: pool::inputs::Source) { match x { pool::inputs::Source::Stdin { .. } | pool::inputs::Source::File { .. } | pool::inputs::Source::Words { .. } => {} } }
fn f525() -> [pool::inputs::Source; 3] { [pool::inputs::Source::Stdin, pool::inputs::Source::File(any::<PathBuf>()), pool::inputs::Source::Words(any::<Vec<std::ffi::OsString>>())] }
fn f526(a: &pool::inputs::Source) -> bool { pool::inputs::Source::is_stdin(a) }
fn f527(x: pool::inputs::Source) -> impl Auto + Clone + Debug + Display + Eq + PartialEq { x }
fn f528() { use netbelt::pool::joblog::{Entry, Error, Joblog, LOCAL_HOST, Seen, Skip}; }
fn f529<C>() -> pool::joblog::Entry<C> { pool::joblog::Entry { number: any::<u64>(), started: any::<Duration>(), took: any::<Duration>(), received: any::<u64>(), exit: any::<i64>(), signal: any::<i64>(), command: any::<C>() } }
fn f530<C: Clone>(x: pool::joblog::Entry<C>) -> impl Clone { x }
fn f531<C: Debug>(x: pool::joblog::Entry<C>) -> impl Debug { x }
fn f532<C: PartialEq>(x: pool::joblog::Entry<C>) -> impl PartialEq { x }
fn f533<C>(x: pool::joblog::Entry<C>) -> impl RefUnwindSafe where C: RefUnwindSafe { x }
fn f534<C>(x: pool::joblog::Entry<C>) -> impl Send where C: Send { x }
fn f535<C>(x: pool::joblog::Entry<C>) -> impl Sync where C: Sync { x }
fn f536<C>(x: pool::joblog::Entry<C>) -> impl Unpin where C: Unpin { x }
fn f537<C>(x: pool::joblog::Entry<C>) -> impl UnwindSafe where C: UnwindSafe { x }
fn f538(x: pool::joblog::Error) { match x { pool::joblog::Error::Io { .. } | pool::joblog::Error::Exists { .. } | pool::joblog::Error::InUse { .. } | pool::joblog::Error::NoFile { .. } | pool::joblog::Error::Format { .. } => {} } }
fn f539() -> [pool::joblog::Error; 5] { [pool::joblog::Error::Io { path: any::<PathBuf>(), error: any::<std::io::Error>() }, pool::joblog::Error::Exists { path: any::<PathBuf>() }, pool::joblog::Error::InUse { path: any::<PathBuf>() }, pool::joblog::Error::NoFile { path: any::<PathBuf>() }, pool::joblog::Error::Format { path: any::<PathBuf>(), line: any::<u64>(), what: any::<&'static str>() }] }
fn f540(x: pool::joblog::Error) -> impl Debug + Display + Send + Sync + Unpin + std::error::Error { x }
fn f541(a: &Path) -> Result<pool::joblog::Joblog, pool::joblog::Error> { pool::joblog::Joblog::create(a) }
fn f542(a: &Path, b: pool::joblog::Skip) -> Result<(pool::joblog::Joblog, pool::joblog::Seen), pool::joblog::Error> { pool::joblog::Joblog::resume(a, b) }
fn f543(a: &mut pool::joblog::Joblog, b: &pool::joblog::Entry) -> Result<(), pool::joblog::Error> { pool::joblog::Joblog::append(a, b) }
fn f544(a: &mut pool::joblog::Joblog, b: &str, c: &pool::joblog::Entry<impl AsRef<[u8]>>) -> Result<(), pool::joblog::Error> { pool::joblog::Joblog::append_for(a, b, c) }
fn f545(x: pool::joblog::Joblog) -> impl Auto + Debug { x }
const _: &str = pool::joblog::LOCAL_HOST;
fn f547(a: &Path, b: pool::joblog::Skip) -> Result<pool::joblog::Seen, pool::joblog::Error> { pool::joblog::Seen::read(a, b) }
fn f548(a: &mut pool::joblog::Seen, b: &str) -> bool { pool::joblog::Seen::take(a, b) }
const fn f549(a: &pool::joblog::Seen) -> u64 { pool::joblog::Seen::failed(a) }
fn f550(x: pool::joblog::Seen) -> impl Auto + Debug + Default { x }
fn f551(x: pool::joblog::Skip) { match x { pool::joblog::Skip::Finished { .. } | pool::joblog::Skip::Succeeded { .. } => {} } }
fn f552() -> [pool::joblog::Skip; 2] { [pool::joblog::Skip::Finished, pool::joblog::Skip::Succeeded] }
fn f553(x: pool::joblog::Skip) { x as isize; }
fn f554(x: pool::joblog::Skip) -> impl Auto + Clone + Copy + Debug + Eq + PartialEq { x }
fn f555() { use netbelt::pool::lines::{Line, Lines, Separator}; }
fn f556(x: pool::lines::Line) { match x { pool::lines::Line::Whole { .. } | pool::lines::Line::TooLong { .. } => {} } }
fn f557() -> [pool::lines::Line; 2] { [pool::lines::Line::Whole(any::<Vec<u8>>()), pool::lines::Line::TooLong(any::<Vec<u8>>())] }
fn f558(x: pool::lines::Line) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
const fn f559<R: std::io::BufRead>(a: R, b: pool::lines::Separator) -> pool::lines::Lines<R> { <pool::lines::Lines<R>>::new(a, b) }
fn f560<R: Debug>(x: pool::lines::Lines<R>) -> impl Debug { x }
fn f561<R: std::io::BufRead>(x: pool::lines::Lines<R>) -> impl Iterator<Item = Result<pool::lines::Line, std::io::Error>> { x }
fn f562<R>(x: pool::lines::Lines<R>) -> impl RefUnwindSafe where R: RefUnwindSafe { x }
fn f563<R>(x: pool::lines::Lines<R>) -> impl Send where R: Send { x }
fn f564<R>(x: pool::lines::Lines<R>) -> impl Sync where R: Sync { x }
fn f565<R>(x: pool::lines::Lines<R>) -> impl Unpin where R: Unpin { x }
fn f566<R>(x: pool::lines::Lines<R>) -> impl UnwindSafe where R: UnwindSafe { x }
fn f567(x: pool::lines::Separator) { match x { pool::lines::Separator::Newline { .. } | pool::lines::Separator::Nul { .. } => {} } }
fn f568() -> [pool::lines::Separator; 2] { [pool::lines::Separator::Newline, pool::lines::Separator::Nul] }
fn f569(x: pool::lines::Separator) { x as isize; }
const fn f570(a: pool::lines::Separator) -> u8 { pool::lines::Separator::byte(a) }
fn f571(x: pool::lines::Separator) -> impl Auto + Clone + Copy + Debug + Eq + PartialEq { x }
fn f572() { use netbelt::pool::list::{Format, Input, split_columns}; }
fn f573() -> pool::list::Format { pool::list::Format { skips_blank: any::<bool>(), csv: any::<Option<u8>>(), has_header: any::<bool>() } }
fn f574(x: pool::list::Format) -> impl Auto + Clone + Copy + Debug + Default { x }
fn f575(x: pool::list::Input) { match x { pool::list::Input::Values { .. } | pool::list::Input::TooLong { .. } => {} } }
fn f576() -> [pool::list::Input; 2] { [pool::list::Input::Values(any::<Vec<Vec<u8>>>()), pool::list::Input::TooLong(any::<Vec<u8>>())] }
fn f577(x: pool::list::Input) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
fn f578(a: &regex::bytes::Regex, b: &[u8]) -> Vec<Vec<u8>> { pool::list::split_columns(a, b) }
fn f579() { use netbelt::pool::parts::{Part}; }
fn f580(x: pool::parts::Part) { match x { pool::parts::Part::Whole { .. } | pool::parts::Part::Stem { .. } | pool::parts::Part::Name { .. } | pool::parts::Part::Directory { .. } | pool::parts::Part::NameStem { .. } => {} } }
fn f581() -> [pool::parts::Part; 5] { [pool::parts::Part::Whole, pool::parts::Part::Stem, pool::parts::Part::Name, pool::parts::Part::Directory, pool::parts::Part::NameStem] }
fn f582(x: pool::parts::Part) { x as isize; }
const fn f583(a: &[u8]) -> Option<pool::parts::Part> { pool::parts::Part::named(a) }
fn f584(a: pool::parts::Part, b: &[u8]) -> &[u8] { pool::parts::Part::of(a, b) }
fn f585(x: pool::parts::Part) -> impl Auto + Clone + Copy + Debug + Eq + PartialEq { x }
fn f586() { use netbelt::pool::process::{Cancel, End, Error, FILES, FILES_TO_START, Limits, Outcome, Running, Streams, TERMINAL, start, start_with_variable}; }
fn f587() -> pool::process::Cancel { pool::process::Cancel { end: any::<tokio_util::sync::CancellationToken>(), kill: any::<tokio_util::sync::CancellationToken>() } }
fn f588(x: pool::process::Cancel) -> impl Auto + Clone + Debug + Default { x }
fn f589(x: pool::process::End) { match x { pool::process::End::Itself { .. } | pool::process::End::TimedOut { .. } | pool::process::End::Cancelled { .. } | pool::process::End::Stopped { .. } | pool::process::End::Lost { .. } => {} } }
fn f590() -> [pool::process::End; 5] { [pool::process::End::Itself, pool::process::End::TimedOut, pool::process::End::Cancelled, pool::process::End::Stopped, pool::process::End::Lost(any::<pool::capture::Error>())] }
fn f591(x: pool::process::End) -> impl Debug + Send + Sync + Unpin { x }
fn f592(x: pool::process::Error) { match x { pool::process::Error::Start { .. } | pool::process::Error::Watch { .. } => {} } }
fn f593() -> [pool::process::Error; 2] { [pool::process::Error::Start { program: any::<std::ffi::OsString>(), error: any::<std::io::Error>() }, pool::process::Error::Watch { program: any::<std::ffi::OsString>(), error: any::<std::io::Error>() }] }
fn f594(a: &pool::process::Error) -> i32 { pool::process::Error::exit_code(a) }
fn f595(a: &pool::process::Error) -> bool { pool::process::Error::is_shortage(a) }
fn f596(x: pool::process::Error) -> impl Debug + Display + Send + Sync + Unpin + std::error::Error { x }
const _: u64 = pool::process::FILES;
const _: u64 = pool::process::FILES_TO_START;
fn f599() -> pool::process::Limits { pool::process::Limits { timeout: any::<Option<Duration>>(), grace: any::<Duration>(), spill: any::<pool::capture::Spill>() } }
fn f600(x: pool::process::Limits) -> impl Auto + Clone + Debug { x }
fn f601() -> pool::process::Outcome { pool::process::Outcome { end: any::<pool::process::End>(), status: any::<Option<std::process::ExitStatus>>(), stdout: any::<pool::capture::Capture>(), stderr: any::<pool::capture::Capture>(), left_behind: any::<bool>() } }
fn f602(x: pool::process::Outcome) -> impl Debug + Send + Sync + Unpin { x }
async fn f603(a: pool::process::Running, b: &pool::process::Limits, c: &pool::process::Cancel) -> pool::process::Outcome { pool::process::Running::until_over(a, b, c).await }
fn f604(a: pool::process::Running, b: &pool::process::Limits, c: &pool::process::Cancel) { send(pool::process::Running::until_over(a, b, c)); }
fn f605(x: pool::process::Running) -> impl Debug + Send + Sync + Unpin { x }
fn f606(x: pool::process::Streams) { match x { pool::process::Streams::Collected { .. } | pool::process::Streams::Live { .. } | pool::process::Streams::Terminal { .. } => {} } }
fn f607() -> [pool::process::Streams; 3] { [pool::process::Streams::Collected, pool::process::Streams::Live(any::<pool::capture::Live>()), pool::process::Streams::Terminal] }
fn f608(a: &pool::process::Streams, b: pool::capture::Spill, c: bool) -> pool::capture::Capture { pool::process::Streams::capture(a, b, c) }
fn f609(x: pool::process::Streams) -> impl Auto + Clone + Debug { x }
const _: &str = pool::process::TERMINAL;
fn f611(a: &[std::ffi::OsString], b: String, c: &pool::process::Streams, d: &pool::process::Limits, e: &std::sync::Arc<pool::groups::Groups>) -> Result<pool::process::Running, pool::process::Error> { pool::process::start(a, b, c, d, e) }
fn f612(a: &[std::ffi::OsString], b: String, c: Option<(&str, &str)>, d: &pool::process::Streams, e: &pool::process::Limits, f: &std::sync::Arc<pool::groups::Groups>) -> Result<pool::process::Running, pool::process::Error> { pool::process::start_with_variable(a, b, c, d, e, f) }
fn f613() { use netbelt::pool::process_limit::{Share}; }
fn f614() -> pool::process_limit::Share { pool::process_limit::Share { jobs: any::<std::num::NonZeroUsize>(), threads: any::<std::num::NonZeroUsize>() } }
fn f615(a: std::num::NonZeroUsize, b: usize) -> Option<pool::process_limit::Share> { pool::process_limit::Share::of(a, b) }
fn f616(x: pool::process_limit::Share) -> impl Auto + Clone + Copy + Debug + Eq + PartialEq { x }
fn f617() { use netbelt::pool::quote::{for_joblog, line, quote}; }
fn f618(a: &[std::ffi::OsString]) -> Vec<u8> { pool::quote::for_joblog(a) }
fn f619(a: &[std::ffi::OsString]) -> String { pool::quote::line(a) }
fn f620(a: &[u8]) -> std::borrow::Cow<'_, str> { pool::quote::quote(a) }
fn f621() { use netbelt::pool::reorder::{Reorder}; }
fn f622<T>(a: &mut pool::reorder::Reorder<T>, b: u64, c: T) { <pool::reorder::Reorder<T>>::put(a, b, c) }
fn f623<T>(a: &mut pool::reorder::Reorder<T>) -> Option<T> { <pool::reorder::Reorder<T>>::take_next(a) }
fn f624<T>(a: &mut pool::reorder::Reorder<T>) -> Option<T> { <pool::reorder::Reorder<T>>::skip(a) }
fn f625<T: Debug>(x: pool::reorder::Reorder<T>) -> impl Debug { x }
fn f626<T>(x: pool::reorder::Reorder<T>) -> impl Default + Unpin { x }
fn f627<T>(x: pool::reorder::Reorder<T>) -> impl RefUnwindSafe + UnwindSafe where T: RefUnwindSafe { x }
fn f628<T>(x: pool::reorder::Reorder<T>) -> impl Send where T: Send { x }
fn f629<T>(x: pool::reorder::Reorder<T>) -> impl Sync where T: Sync { x }
fn f630() { use netbelt::pool::size::{Size}; }
fn f631(a: usize) -> pool::size::Size { pool::size::Size::new(a) }
fn f632(a: &pool::size::Size, b: usize) { pool::size::Size::set(a, b) }
fn f633(x: pool::size::Size) -> impl Auto + Clone + Debug { x }
fn f634() { use netbelt::pool::template::{Error, Places, Template, number_columns}; }
fn f635(x: pool::template::Error) { match x { pool::template::Error::NoCommand { .. } | pool::template::Error::SingleQuotes { .. } | pool::template::Error::Nul { .. } | pool::template::Error::QuotedDocument { .. } | pool::template::Error::NotANumber { .. } => {} } }
fn f636() -> [pool::template::Error; 5] { [pool::template::Error::NoCommand, pool::template::Error::SingleQuotes, pool::template::Error::Nul, pool::template::Error::QuotedDocument, pool::template::Error::NotANumber] }
fn f637(x: pool::template::Error) { x as isize; }
fn f638(x: pool::template::Error) -> impl Auto + Clone + Copy + Debug + Display + Eq + PartialEq + std::error::Error { x }
fn f639() -> pool::template::Places { pool::template::Places { job: any::<std::ffi::OsString>(), numbered: any::<usize>() } }
fn f640(x: pool::template::Places) -> impl Auto + Clone + Debug + Default + Eq + PartialEq { x }
fn f641(a: &[std::ffi::OsString], b: &pool::template::Places) -> Result<pool::template::Template, pool::template::Error> { pool::template::Template::words(a, b) }
fn f642(a: &[std::ffi::OsString], b: &pool::template::Places) -> Result<pool::template::Template, pool::template::Error> { pool::template::Template::script(a, b) }
const fn f643(a: &pool::template::Template) -> bool { pool::template::Template::is_script(a) }
fn f644(a: &pool::template::Template) -> bool { pool::template::Template::lets_job_choose_program(a) }
fn f645(a: &pool::template::Template, b: &[Vec<u8>], c: u64) -> Option<String> { pool::template::Template::inlined(a, b, c) }
fn f646(a: &pool::template::Template, b: &[Vec<u8>], c: u64, d: usize) -> Result<Vec<std::ffi::OsString>, pool::template::Error> { pool::template::Template::command(a, b, c, d) }
fn f647(a: &pool::template::Template, b: &[Vec<u8>], c: u64) -> Result<Vec<std::ffi::OsString>, pool::template::Error> { pool::template::Template::identity(a, b, c) }
fn f648(x: pool::template::Template) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
fn f649(a: &std::ffi::OsStr, b: &[Vec<u8>], c: bool) -> Result<std::ffi::OsString, String> { pool::template::number_columns(a, b, c) }
fn f650() { use netbelt::programs::{ALL, Program, belt_view, bully_elect, dht_get, dht_node, dht_put, netsim, raft_ctl, raft_node, replica_node, sync_peer, tcp_echo, udp_listen, udp_send, worker_pool}; }
const _: [(&str, programs::Program); 14] = programs::ALL;
fn f652(x: programs::Program) { let _: fn() -> std::process::ExitCode = x; }
fn f653() -> std::process::ExitCode { programs::belt_view() }
fn f654() -> std::process::ExitCode { programs::bully_elect() }
fn f655() -> std::process::ExitCode { programs::dht_get() }
fn f656() -> std::process::ExitCode { programs::dht_node() }
fn f657() -> std::process::ExitCode { programs::dht_put() }
fn f658() -> std::process::ExitCode { programs::netsim() }
fn f659() -> std::process::ExitCode { programs::raft_ctl() }
fn f660() -> std::process::ExitCode { programs::raft_node() }
fn f661() -> std::process::ExitCode { programs::replica_node() }
fn f662() -> std::process::ExitCode { programs::sync_peer() }
fn f663() -> std::process::ExitCode { programs::tcp_echo() }
fn f664() -> std::process::ExitCode { programs::udp_listen() }
fn f665() -> std::process::ExitCode { programs::udp_send() }
fn f666() -> std::process::ExitCode { programs::worker_pool() }
fn f667() { use netbelt::tools::{belt_view, bully_elect, dht_get, dht_node, dht_put, netsim, raft_ctl, raft_node, replica_node, sync_peer, tcp_echo, udp_listen, udp_send, worker_pool}; }
fn f668() { use netbelt::tools::belt_view::{Args}; }
fn f669(x: tools::belt_view::Args) -> impl Auto + Debug + clap::Args + clap::CommandFactory + clap::FromArgMatches + clap::Parser + cli::Tool { x }
fn f670() { use netbelt::tools::bully_elect::{Invocation}; }
fn f671(x: tools::bully_elect::Invocation) -> impl Auto + Debug + clap::CommandFactory + clap::FromArgMatches + clap::Parser + cli::Tool { x }
fn f672() { use netbelt::tools::dht_get::{Args}; }
fn f673(x: tools::dht_get::Args) -> impl Auto + Debug + clap::Args + clap::CommandFactory + clap::FromArgMatches + clap::Parser + cli::Tool { x }
fn f674() { use netbelt::tools::dht_node::{Args}; }
fn f675(x: tools::dht_node::Args) -> impl Auto + Debug + clap::Args + clap::CommandFactory + clap::FromArgMatches + clap::Parser + cli::Tool { x }
fn f676() { use netbelt::tools::dht_put::{Args}; }
fn f677(x: tools::dht_put::Args) -> impl Auto + Debug + clap::Args + clap::CommandFactory + clap::FromArgMatches + clap::Parser + cli::Tool { x }
fn f678() { use netbelt::tools::netsim::{Args}; }
fn f679(x: tools::netsim::Args) -> impl Debug + Unpin + clap::Args + clap::CommandFactory + clap::FromArgMatches + clap::Parser + cli::Tool { x }
fn f680() { use netbelt::tools::raft_ctl::{Args}; }
fn f681(x: tools::raft_ctl::Args) -> impl Auto + Debug + clap::Args + clap::CommandFactory + clap::FromArgMatches + clap::Parser + cli::Tool { x }
fn f682() { use netbelt::tools::raft_node::{Args, Invocation}; }
fn f683(x: tools::raft_node::Args) -> impl Auto + Debug + clap::Args + clap::CommandFactory + clap::FromArgMatches + clap::Parser + cli::Tool { x }
fn f684(x: tools::raft_node::Invocation) { match x { tools::raft_node::Invocation::Serve { .. } | tools::raft_node::Invocation::Dump { .. } | tools::raft_node::Invocation::Health { .. } | tools::raft_node::Invocation::Keygen { .. } => {} } }
fn f685() -> [tools::raft_node::Invocation; 4] { [tools::raft_node::Invocation::Serve(any::<Box<tools::raft_node::Args>>()), tools::raft_node::Invocation::Dump(any::<_>(), any::<cli::Common>()), tools::raft_node::Invocation::Health(any::<_>(), any::<cli::Common>()), tools::raft_node::Invocation::Keygen(any::<_>(), any::<cli::Common>())] }
fn f686(x: tools::raft_node::Invocation) -> impl Auto + Debug + clap::CommandFactory + clap::FromArgMatches + clap::Parser + cli::Tool { x }
fn f687() { use netbelt::tools::replica_node::{Invocation}; }
fn f688(x: tools::replica_node::Invocation) -> impl Auto + Debug + clap::CommandFactory + clap::FromArgMatches + clap::Parser + cli::Tool { x }
fn f689() { use netbelt::tools::sync_peer::{Args}; }
fn f690(x: tools::sync_peer::Args) -> impl Auto + Debug + clap::Args + clap::CommandFactory + clap::FromArgMatches + clap::Parser + cli::Tool { x }
fn f691() { use netbelt::tools::tcp_echo::{Args}; }
fn f692(x: tools::tcp_echo::Args) -> impl Auto + Debug + clap::Args + clap::CommandFactory + clap::FromArgMatches + clap::Parser + cli::Tool { x }
fn f693() { use netbelt::tools::udp_listen::{Args}; }
fn f694(x: tools::udp_listen::Args) -> impl Auto + Debug + clap::Args + clap::CommandFactory + clap::FromArgMatches + clap::Parser + cli::Tool { x }
fn f695() { use netbelt::tools::udp_send::{Args}; }
fn f696(x: tools::udp_send::Args) -> impl Auto + Debug + clap::Args + clap::CommandFactory + clap::FromArgMatches + clap::Parser + cli::Tool { x }
fn f697() { use netbelt::tools::worker_pool::{Args}; }
fn f698(x: tools::worker_pool::Args) -> impl Auto + Debug + clap::Args + clap::CommandFactory + clap::FromArgMatches + clap::Parser + cli::Tool { x }
