// Generated: what a program could write against 2eeec434. See ../main.rs.
use crate::prelude::*;
fn f0() { use netbelt::datagram::{Error, capture, group, receiver, reply, runs, sender, socket, stamp, table}; }
fn f1(x: datagram::Error) { match x { datagram::Error::Resolve { .. } | datagram::Error::Bind { .. } | datagram::Error::Source { .. } | datagram::Error::Setup { .. } | datagram::Error::Join { .. } | datagram::Error::NoInterface { .. } | datagram::Error::Broadcast { .. } | datagram::Error::Unreachable { .. } => {} } }
fn f2() -> [datagram::Error; 8] { [datagram::Error::Resolve(any::<net::address::ResolveError>()), datagram::Error::Bind { addr: any::<SocketAddr>(), reason: any::<std::io::Error>() }, datagram::Error::Source { addr: any::<SocketAddr>(), reason: any::<std::io::Error>() }, datagram::Error::Setup { what: any::<String>(), reason: any::<std::io::Error>() }, datagram::Error::Join { group: any::<datagram::group::Group>(), reason: any::<std::io::Error>() }, datagram::Error::NoInterface { name: any::<String>(), known: any::<String>() }, datagram::Error::Broadcast { addr: any::<SocketAddr>() }, datagram::Error::Unreachable { addr: any::<SocketAddr>(), reason: any::<std::io::Error>() }] }
fn f3(x: datagram::Error) -> impl Debug + Display + From<net::address::ResolveError> + Send + Sync + Unpin + std::error::Error { x }
fn f4() { use netbelt::datagram::capture::{append, file_header, whole_length}; }
fn f5(a: &net::receiver::Datagram<'_>, b: u16, c: usize, d: &mut Vec<u8>) { datagram::capture::append(a, b, c, d) }
fn f6() -> Vec<u8> { datagram::capture::file_header() }
fn f7(a: std::io::BufReader<impl std::io::Read + std::io::Seek>, b: u64) -> std::io::Result<u64> { datagram::capture::whole_length(a, b) }
fn f8() { use netbelt::datagram::group::{Group}; }
fn f9() -> datagram::group::Group { datagram::group::Group { address: any::<std::net::IpAddr>(), interface: any::<Option<String>>() } }
fn f10(x: datagram::group::Group) -> impl Auto + Clone + Debug + Display + Eq + PartialEq + std::str::FromStr<Err = String> { x }
fn f11() { use netbelt::datagram::receiver::{Datagram, Destination, Details, Receiver, ask_for_buffer}; }
fn f12() { use netbelt::datagram::reply::{RateLimit, Withheld, answer, may_answer, send}; }
fn f13(a: u32, b: usize, c: u64) -> datagram::reply::RateLimit { datagram::reply::RateLimit::new(a, b, c) }
fn f14(a: &mut datagram::reply::RateLimit, b: std::net::IpAddr, c: Duration) -> bool { datagram::reply::RateLimit::allows(a, b, c) }
fn f15(x: datagram::reply::RateLimit) -> impl Auto + Debug { x }
fn f16(x: datagram::reply::Withheld) { match x { datagram::reply::Withheld::LowPort { .. } | datagram::reply::Withheld::OwnAddress { .. } | datagram::reply::Withheld::ManyDestinations { .. } | datagram::reply::Withheld::UnknownDestination { .. } => {} } }
fn f17() -> [datagram::reply::Withheld; 4] { [datagram::reply::Withheld::LowPort, datagram::reply::Withheld::OwnAddress, datagram::reply::Withheld::ManyDestinations, datagram::reply::Withheld::UnknownDestination] }
fn f18(x: datagram::reply::Withheld) { x as isize; }
fn f19(x: datagram::reply::Withheld) -> impl Auto + Clone + Copy + Debug + Display + Eq + PartialEq + std::error::Error { x }
fn f20<'a>(a: Option<&'a [u8]>, b: &net::receiver::Datagram<'a>) -> &'a [u8] { datagram::reply::answer(a, b) }
fn f21(a: SocketAddr, b: Option<net::receiver::Destination>, c: &[std::net::IpAddr], d: u16) -> Result<net::receiver::Destination, datagram::reply::Withheld> { datagram::reply::may_answer(a, b, c, d) }
fn f22(a: &tokio::net::UdpSocket, b: &[u8], c: SocketAddr, d: net::receiver::Destination) -> std::io::Result<()> { datagram::reply::send(a, b, c, d) }
fn f23() { use netbelt::datagram::runs::{Run, Runs}; }
fn f24(x: datagram::runs::Run) { let _: u64 = x.id; let _: SocketAddr = x.from; let _: u64 = x.first; let _: Option<u64> = x.sent; let _: u64 = x.received; let _: u64 = x.reordered; let _: u64 = x.duplicates; let _: Option<hdrhistogram::Histogram<u64>> = x.latency; }
fn f25(a: &datagram::runs::Run) -> u64 { datagram::runs::Run::lost(a) }
fn f26(a: &datagram::runs::Run) -> u64 { datagram::runs::Run::expected(a) }
fn f27(a: &datagram::runs::Run) -> Option<f64> { datagram::runs::Run::jitter(a) }
fn f28(x: datagram::runs::Run) -> impl Auto + Debug { x }
fn f29(a: Duration) -> datagram::runs::Runs { datagram::runs::Runs::new(a) }
fn f30(a: &mut datagram::runs::Runs, b: &datagram::stamp::Stamp, c: SocketAddr, d: Option<Duration>) { datagram::runs::Runs::take(a, b, c, d) }
fn f31<'s>(a: &'s datagram::runs::Runs) -> &'s [datagram::runs::Run] { datagram::runs::Runs::all(a) }
fn f32<'s>(a: &'s mut datagram::runs::Runs) -> impl Iterator<Item = &'s datagram::runs::Run> { datagram::runs::Runs::news(a) }
fn f33<'s>(a: &'s mut datagram::runs::Runs) { send(datagram::runs::Runs::news(a)); }
fn f34(x: datagram::runs::Runs) -> impl Auto + Debug { x }
fn f35() { use netbelt::datagram::sender::{Options, Pace, Sender, longest}; }
fn f36() -> datagram::sender::Options { datagram::sender::Options { broadcast: any::<bool>(), interface: any::<Option<String>>(), ttl: any::<Option<u8>>(), source: any::<Option<SocketAddr>>(), dscp: any::<Option<u8>>(), whole: any::<bool>(), apart: any::<bool>() } }
fn f37(x: datagram::sender::Options) -> impl Auto + Clone + Debug + Default { x }
const fn f38(a: f64) -> datagram::sender::Pace { datagram::sender::Pace::new(a) }
fn f39(a: &datagram::sender::Pace, b: Duration) -> u64 { datagram::sender::Pace::due(a, b) }
fn f40(a: &datagram::sender::Pace, b: u64) -> Option<Duration> { datagram::sender::Pace::time_of(a, b) }
fn f41(x: datagram::sender::Pace) -> impl Auto + Clone + Copy + Debug { x }
fn f42(a: SocketAddr, b: &datagram::sender::Options, c: usize) -> Result<datagram::sender::Sender, datagram::Error> { datagram::sender::Sender::open(a, b, c) }
const fn f43<'s>(a: &'s datagram::sender::Sender) -> &'s tokio::net::UdpSocket { datagram::sender::Sender::socket(a) }
const fn f44(a: &datagram::sender::Sender) -> bool { datagram::sender::Sender::is_to_many(a) }
fn f45(a: &datagram::sender::Sender) -> Option<usize> { datagram::sender::Sender::path_mtu(a) }
async fn f46(a: &datagram::sender::Sender) -> std::io::Result<()> { datagram::sender::Sender::ready(a).await }
fn f47(a: &datagram::sender::Sender, b: &[&[u8]]) -> std::io::Result<usize> { datagram::sender::Sender::send(a, b) }
fn f48(a: &datagram::sender::Sender) -> std::io::Result<()> { datagram::sender::Sender::check(a) }
fn f49(x: datagram::sender::Sender) -> impl Debug + Send + Unpin + UnwindSafe { x }
const fn f50(a: std::net::IpAddr) -> usize { datagram::sender::longest(a) }
fn f51() { use netbelt::datagram::socket::{Interface, Listen, granted_buffer, interface, listen, own_addresses, own_interfaces}; }
fn f52() -> datagram::socket::Interface { datagram::socket::Interface { index: any::<u32>(), v4: any::<Option<std::net::Ipv4Addr>>() } }
fn f53(x: datagram::socket::Interface) -> impl Auto + Clone + Copy + Debug + Eq + PartialEq { x }
fn f54() -> datagram::socket::Listen { datagram::socket::Listen { buffer: any::<usize>(), groups: any::<Vec<datagram::group::Group>>(), details: any::<net::receiver::Details>() } }
fn f55(x: datagram::socket::Listen) -> impl Auto + Clone + Debug { x }
fn f56(a: &tokio::net::UdpSocket) -> std::io::Result<usize> { datagram::socket::granted_buffer(a) }
fn f57(a: &str) -> Result<datagram::socket::Interface, datagram::Error> { datagram::socket::interface(a) }
fn f58(a: SocketAddr, b: &datagram::socket::Listen) -> Result<tokio::net::UdpSocket, datagram::Error> { datagram::socket::listen(a, b) }
fn f59() -> Result<Vec<std::net::IpAddr>, datagram::Error> { datagram::socket::own_addresses() }
fn f60() -> Vec<u32> { datagram::socket::own_interfaces() }
fn f61() { use netbelt::datagram::stamp::{Machine, STAMP_BYTES, Stamp}; }
fn f62() -> datagram::stamp::Machine { datagram::stamp::Machine::here() }
fn f63(a: &datagram::stamp::Machine, b: u64) -> Option<u64> { datagram::stamp::Machine::mark(a, b) }
fn f64(x: datagram::stamp::Machine) -> impl Auto + Debug { x }
const _: usize = datagram::stamp::STAMP_BYTES;
fn f66() -> datagram::stamp::Stamp { datagram::stamp::Stamp { is_end: any::<bool>(), run: any::<u64>(), number: any::<u64>(), at: any::<Duration>(), since: any::<Duration>(), machine: any::<Option<u64>>() } }
fn f67(a: &datagram::stamp::Stamp) -> [u8; 48] { datagram::stamp::Stamp::bytes(a) }
fn f68(a: &[u8]) -> Option<datagram::stamp::Stamp> { datagram::stamp::Stamp::read(a) }
fn f69(x: datagram::stamp::Stamp) -> impl Auto + Clone + Copy + Debug + Eq + PartialEq { x }
fn f70() { use netbelt::datagram::table::{dropped, is_unsent}; }
fn f71(a: &tokio::net::UdpSocket) -> Option<u64> { datagram::table::dropped(a) }
fn f72(a: &tokio::net::UdpSocket) -> Option<bool> { datagram::table::is_unsent(a) }
fn f73() { use netbelt::http::{bully, client, feed, kv, loader, machine, page, raft, replica, reply, roster, server, upgrade}; }
fn f74() { use netbelt::http::bully::{Api, BullyProtocol, CommandState, NodeInfo, PROTOCOL, Publisher, name_of}; }
fn f75(a: net::driver::Handle<bully::Bully>, b: http::bully::NodeInfo) -> http::bully::Api { http::bully::Api::new(a, b) }
fn f76(a: net::driver::Handle<bully::Bully>, b: http::bully::NodeInfo, c: http::feed::Feed) -> http::bully::Api { http::bully::Api::with_feed(a, b, c) }
fn f77(a: http::bully::Api, b: tokio::net::TcpListener, c: tokio_util::sync::CancellationToken) -> tokio::task::JoinHandle<()> { http::bully::Api::serve(a, b, c) }
fn f78(x: http::bully::Api) -> impl Clone + Send + Sync + Unpin + http::server::AsyncHandler { x }
fn f79() -> http::bully::BullyProtocol { http::bully::BullyProtocol }
fn f80(x: http::bully::BullyProtocol) -> impl Auto + Debug + http::roster::RosterProtocol<Peer = bully::Id> { x }
fn f81() -> http::bully::CommandState { http::bully::CommandState { pid: any::<i32>(), term: any::<u64>() } }
fn f82(x: http::bully::CommandState) -> impl Auto + Clone + Copy + Debug + Eq + PartialEq + serde::ser::Serialize { x }
fn f83() -> http::bully::NodeInfo { http::bully::NodeInfo { id: any::<bully::Id>(), addr: any::<String>(), names: any::<Vec<String>>(), roster: any::<std::sync::Arc<http::roster::Roster<http::bully::BullyProtocol>>>(), may_cut: any::<bool>(), command: any::<tokio::sync::watch::Receiver<Option<http::bully::CommandState>>>(), disk: any::<Option<net::writer::DiskMetrics>>(), epoch: any::<tokio::time::Instant>() } }
fn f84(x: http::bully::NodeInfo) -> impl Clone + Debug + Send + Sync + Unpin { x }
const _: u32 = http::bully::PROTOCOL;
const fn f86(a: http::feed::Feed, b: bully::Id, c: bully::Rule, d: bully::Term) -> http::bully::Publisher { http::bully::Publisher::new(a, b, c, d) }
fn f87(a: &mut http::bully::Publisher, b: bully::Event) { http::bully::Publisher::on_event(a, b) }
fn f88(x: http::bully::Publisher) -> impl Auto + Debug { x }
fn f89(a: bully::Id) -> node_id::NodeId { http::bully::name_of(a) }
fn f90() { use netbelt::http::client::{Client, ClientError, Response, Stream}; }
async fn f91(a: &str, b: &'static str) -> Result<http::client::Client, http::client::ClientError> { http::client::Client::connect(a, b).await }
fn f92(a: &str, b: &'static str) { send(http::client::Client::connect(a, b)); }
const fn f93(a: &http::client::Client) -> Option<(SocketAddr, SocketAddr)> { http::client::Client::ends(a) }
async fn f94(a: &mut http::client::Client, b: hyper::http::Method, c: &str, d: Bytes, e: &[(&str, String)], f: Duration) -> Result<http::client::Response, http::client::ClientError> { http::client::Client::ask(a, b, c, d, e, f).await }
fn f95(a: &mut http::client::Client, b: hyper::http::Method, c: &str, d: Bytes, e: &[(&str, String)], f: Duration) { send(http::client::Client::ask(a, b, c, d, e, f)); }
async fn f96(a: http::client::Client, b: &str, c: &[(&str, String)], d: Duration) -> Result<http::client::Stream, http::client::ClientError> { http::client::Client::open(a, b, c, d).await }
fn f97(a: http::client::Client, b: &str, c: &[(&str, String)], d: Duration) { send(http::client::Client::open(a, b, c, d)); }
fn f98(x: http::client::Client) -> impl Debug + Send + Sync + Unpin { x }
fn f99(x: http::client::ClientError) { match x { http::client::ClientError::Connect { .. } | http::client::ClientError::Lost { .. } | http::client::ClientError::TimedOut { .. } | http::client::ClientError::Protocol { .. } => {} } }
fn f100() -> [http::client::ClientError; 4] { [http::client::ClientError::Connect { addr: any::<String>(), source: any::<std::io::Error>() }, http::client::ClientError::Lost { addr: any::<String>(), source: any::<std::io::Error>() }, http::client::ClientError::TimedOut { addr: any::<String>(), after: any::<Duration>() }, http::client::ClientError::Protocol { addr: any::<String>(), server: any::<&'static str>(), why: any::<String>() }] }
fn f101(a: &http::client::ClientError) -> bool { http::client::ClientError::is_key_mismatch(a) }
fn f102(x: http::client::ClientError) -> impl Debug + Display + Send + Sync + Unpin + std::error::Error { x }
fn f103() -> http::client::Response { http::client::Response { status: any::<hyper::http::StatusCode>(), body: any::<Bytes>() } }
fn f104(x: http::client::Response) -> impl Auto + Clone + Debug { x }
fn f105(x: http::client::Stream) { let _: hyper::http::StatusCode = x.status; let _: hyper::http::header::HeaderMap = x.headers; }
async fn f106(a: &mut http::client::Stream, b: Duration) -> Result<Option<Bytes>, http::client::ClientError> { http::client::Stream::next(a, b).await }
fn f107(a: &mut http::client::Stream, b: Duration) { send(http::client::Stream::next(a, b)); }
async fn f108(a: http::client::Stream, b: Duration) -> Result<http::client::Response, http::client::ClientError> { http::client::Stream::whole(a, b).await }
fn f109(a: http::client::Stream, b: Duration) { send(http::client::Stream::whole(a, b)); }
fn f110(x: http::client::Stream) -> impl Debug + Send + Sync + Unpin { x }
fn f111() { use netbelt::http::feed::{Feed}; }
fn f112(a: u64) -> http::feed::Feed { http::feed::Feed::new(a) }
fn f113(a: usize, b: usize) -> http::feed::Feed { http::feed::Feed::with_limits(a, b) }
fn f114(a: &http::feed::Feed, b: &str, c: &serde_json::Value) { http::feed::Feed::tell(a, b, c) }
fn f115(a: &http::feed::Feed) { http::feed::Feed::end(a) }
fn f116(x: http::feed::Feed) -> impl Auto + Clone + Debug + Default { x }
fn f117() { use netbelt::http::kv::{IDEMPOTENCY_KEY}; }
const _: &str = http::kv::IDEMPOTENCY_KEY;
fn f119() { use netbelt::http::loader::{Connection, Response}; }
async fn f120(a: &str, b: &'static str, c: Duration) -> Result<http::loader::Connection, http::client::ClientError> { http::loader::Connection::open(a, b, c).await }
fn f121(a: &str, b: &'static str, c: Duration) { send(http::loader::Connection::open(a, b, c)); }
async fn f122<'s>(a: &'s mut http::loader::Connection, b: &str, c: tokio::time::Instant) -> Result<http::loader::Response<'s>, http::client::ClientError> { http::loader::Connection::get(a, b, c).await }
fn f123<'s>(a: &'s mut http::loader::Connection, b: &str, c: tokio::time::Instant) { send(http::loader::Connection::get(a, b, c)); }
async fn f124<'s>(a: &'s mut http::loader::Connection, b: &str, c: &[u8], d: tokio::time::Instant) -> Result<http::loader::Response<'s>, http::client::ClientError> { http::loader::Connection::post(a, b, c, d).await }
fn f125<'s>(a: &'s mut http::loader::Connection, b: &str, c: &[u8], d: tokio::time::Instant) { send(http::loader::Connection::post(a, b, c, d)); }
async fn f126<'s>(a: &'s mut http::loader::Connection, b: &str, c: &[u8], d: tokio::time::Instant) -> Result<http::loader::Response<'s>, http::client::ClientError> { http::loader::Connection::put(a, b, c, d).await }
fn f127<'s>(a: &'s mut http::loader::Connection, b: &str, c: &[u8], d: tokio::time::Instant) { send(http::loader::Connection::put(a, b, c, d)); }
fn f128(x: http::loader::Connection) -> impl Debug + Send + Sync + Unpin { x }
fn f129<'a>() -> http::loader::Response<'a> { http::loader::Response { status: any::<u16>(), body: any::<&'a [u8]>() } }
fn f130<'a>(x: http::loader::Response<'a>) -> impl Auto + Clone + Copy + Debug + Eq + PartialEq { x }
fn f131() { use netbelt::http::machine::{Halted}; }
fn f132(x: http::machine::Halted) { let _: std::sync::Arc<std::sync::OnceLock<String>> = x; }
fn f133() { use netbelt::http::page::{Page}; }
fn f134() -> http::page::Page { http::page::Page { html: any::<Box<dyn Fn() -> String + Send + Sync>>(), content_security_policy: any::<hyper::http::header::HeaderValue>(), feed: any::<http::feed::Feed>(), names: any::<Vec<String>>() } }
fn f135(a: http::page::Page, b: tokio::net::TcpListener, c: tokio_util::sync::CancellationToken) -> tokio::task::JoinHandle<()> { http::page::Page::serve(a, b, c) }
fn f136(x: http::page::Page) -> impl Send + Sync + Unpin { x }
fn f137() { use netbelt::http::raft::{Api, Dialler, Members, NodeInfo, Subscribers, backup, dial}; }
fn f138(a: net::driver::Handle<raft_kv::RaftKv>, b: http::raft::NodeInfo, c: http::raft::Subscribers, d: u64, e: http::machine::Halted) -> http::raft::Api { http::raft::Api::new(a, b, c, d, e) }
async fn f139(a: &http::raft::Api, b: Duration) { http::raft::Api::transfer_leadership(a, b).await }
fn f140(a: &http::raft::Api, b: Duration) { send(http::raft::Api::transfer_leadership(a, b)); }
async fn f141(a: &http::raft::Api) -> Result<bool, net::driver::Stopped> { http::raft::Api::compact(a).await }
fn f142(a: &http::raft::Api) { send(http::raft::Api::compact(a)); }
fn f143(a: http::raft::Api, b: tokio::net::TcpListener, c: tokio_util::sync::CancellationToken) -> tokio::task::JoinHandle<()> { http::raft::Api::serve(a, b, c) }
fn f144(x: http::raft::Api) -> impl Clone + Send + Sync + Unpin + http::server::AsyncHandler { x }
fn f145() -> http::raft::Dialler { http::raft::Dialler { id: any::<node_id::NodeId>(), place: any::<net::advertise::ServerAddress>(), members: any::<std::sync::Arc<http::raft::Members>>() } }
fn f146(x: http::raft::Dialler) -> impl Clone + Debug + Send + Sync + Unpin { x }
fn f147(a: node_id::NodeId, b: raft::Configuration, c: BTreeMap<node_id::NodeId, String>, d: std::sync::Arc<net::identity::known_peers::KnownPeers>, e: net::links::Links<node_id::NodeId>) -> Result<http::raft::Members, net::identity::known_peers::PeerRejected> { http::raft::Members::new(a, b, c, d, e) }
fn f148(a: &http::raft::Members, b: raft::Configuration) -> Result<(), net::identity::known_peers::PeerRejected> { http::raft::Members::set_configuration(a, b) }
fn f149<'s>(a: &'s http::raft::Members) -> &'s net::identity::known_peers::KnownPeers { http::raft::Members::known_peers(a) }
fn f150(a: &http::raft::Members, b: String) { http::raft::Members::reached_at(a, b) }
async fn f151<F>(a: &http::raft::Members, b: impl Fn(node_id::NodeId, String, std::sync::Arc<net::link::Outbox>) -> F) where F: Future<Output = ()> + Send + 'static { http::raft::Members::follow::<F>(a, b).await }
fn f152<F>(a: &http::raft::Members, b: impl Send + Sync + Fn(node_id::NodeId, String, std::sync::Arc<net::link::Outbox>) -> F) where F: Future<Output = ()> + Send + 'static, F: Send + Sync { send(http::raft::Members::follow::<F>(a, b)); }
fn f153(a: &http::raft::Members) -> bool { http::raft::Members::is_empty(a) }
fn f154(x: http::raft::Members) -> impl Debug + Send + Sync + Unpin { x }
fn f155() -> http::raft::NodeInfo { http::raft::NodeInfo { id: any::<node_id::NodeId>(), addr: any::<String>(), names: any::<Vec<String>>(), members: any::<std::sync::Arc<http::raft::Members>>(), may_cut: any::<bool>(), stale_reads: any::<_>(), disk: any::<net::writer::DiskMetrics>(), reserve: any::<net::disk::Reserve>() } }
fn f156(a: &http::raft::NodeInfo, b: &raft_kv::RaftKv, c: Option<&str>, d: bool) { let _: _ = http::raft::NodeInfo::status(a, b, c, d); }
fn f157(a: &http::raft::NodeInfo, b: &raft_kv::RaftKv) -> String { http::raft::NodeInfo::metrics(a, b) }
fn f158(a: &http::raft::NodeInfo, b: &raft_kv::RaftKv) -> Option<String> { http::raft::NodeInfo::outside(a, b) }
fn f159(a: &http::raft::NodeInfo, b: &raft_kv::RaftKv, c: Option<&str>) -> String { http::raft::NodeInfo::health(a, b, c) }
fn f160(x: http::raft::NodeInfo) -> impl Clone + Send + Sync + Unpin { x }
fn f161(a: &http::raft::Subscribers, b: raft_kv::Event) { http::raft::Subscribers::on_event(a, b) }
fn f162(a: &http::raft::Subscribers) { http::raft::Subscribers::give_up(a) }
fn f163(a: &http::raft::Subscribers) { http::raft::Subscribers::dismiss_watchers(a) }
fn f164(x: http::raft::Subscribers) -> impl Auto + Clone + Default { x }
fn f165() { use netbelt::http::raft::backup::{LAST, THROUGH}; }
const _: hyper::http::header::HeaderName = http::raft::backup::LAST;
const _: hyper::http::header::HeaderName = http::raft::backup::THROUGH;
async fn f168(a: &str, b: &http::raft::Dialler, c: node_id::NodeId) -> Result<Option<(tokio::net::TcpStream, net::session::Session)>, http::upgrade::DialError> { http::raft::dial(a, b, c).await }
fn f169(a: &str, b: &http::raft::Dialler, c: node_id::NodeId) { send(http::raft::dial(a, b, c)); }
fn f170() { use netbelt::http::replica::{Api, NodeInfo, ReplicaProtocol, SEMI_SYNC_WITHOUT_VOTE, Subscribers, event_json, feed, goes_on_alone, minority_leader_warning, rejected, told}; }
fn f171(a: net::driver::Handle<replica::Replica>, b: http::replica::NodeInfo, c: http::replica::Subscribers, d: u64, e: http::machine::Halted) -> http::replica::Api { http::replica::Api::new(a, b, c, d, e) }
async fn f172(a: &http::replica::Api, b: Duration) { http::replica::Api::hand_over(a, b).await }
fn f173(a: &http::replica::Api, b: Duration) { send(http::replica::Api::hand_over(a, b)); }
async fn f174(a: &http::replica::Api) -> Result<bool, net::driver::Stopped> { http::replica::Api::compact(a).await }
fn f175(a: &http::replica::Api) { send(http::replica::Api::compact(a)); }
fn f176(a: http::replica::Api, b: tokio::net::TcpListener, c: tokio_util::sync::CancellationToken) -> tokio::task::JoinHandle<()> { http::replica::Api::serve(a, b, c) }
fn f177(x: http::replica::Api) -> impl Clone + Send + Sync + Unpin + http::server::AsyncHandler { x }
fn f178() -> http::replica::NodeInfo { http::replica::NodeInfo { id: any::<node_id::NodeId>(), addr: any::<String>(), names: any::<Vec<String>>(), roster: any::<std::sync::Arc<http::roster::Roster<http::replica::ReplicaProtocol>>>(), may_cut: any::<bool>(), allow_origin: any::<Vec<String>>(), epoch: any::<tokio::time::Instant>(), disk: any::<net::writer::DiskMetrics>(), reserve: any::<net::disk::Reserve>(), rejected: any::<http::replica::rejected::RejectedFiles>(), not_saved: any::<tokio::sync::watch::Receiver<Option<String>>>() } }
fn f179(x: http::replica::NodeInfo) -> impl Clone + Debug + Send + Sync + Unpin { x }
fn f180() -> http::replica::ReplicaProtocol { http::replica::ReplicaProtocol }
fn f181(x: http::replica::ReplicaProtocol) -> impl Auto + Debug + http::roster::RosterProtocol<Peer = node_id::NodeId> { x }
const _: &str = http::replica::SEMI_SYNC_WITHOUT_VOTE;
fn f183(x: http::replica::Subscribers) { let _: http::feed::Feed = x.feed; }
fn f184(a: u64) -> http::replica::Subscribers { http::replica::Subscribers::new(a) }
fn f185(a: &http::replica::Subscribers, b: replica::RequestId, c: Result<replica::Answer, replica::RequestError>) { http::replica::Subscribers::answer(a, b, c) }
fn f186(a: &http::replica::Subscribers) { http::replica::Subscribers::give_up(a) }
fn f187(x: http::replica::Subscribers) -> impl Auto + Clone { x }
fn f188() { use netbelt::http::replica::event_json::{not_saved, of, rejected, warning}; }
fn f189(a: &str) -> serde_json::Value { http::replica::event_json::not_saved(a) }
fn f190(a: &replica::Event) -> Option<(&'static str, serde_json::Value)> { http::replica::event_json::of(a) }
fn f191(a: replica::Position, b: usize, c: bool, d: &dyn Display) -> serde_json::Value { http::replica::event_json::rejected(a, b, c, d) }
fn f192(a: Option<&str>) -> serde_json::Value { http::replica::event_json::warning(a) }
fn f193() { use netbelt::http::replica::feed::{Feed}; }
fn f194(a: replica::Rule, b: bool, c: usize, d: usize) -> Option<String> { http::replica::goes_on_alone(a, b, c, d) }
fn f195(a: replica::Rule, b: bool, c: usize, d: usize) -> Option<String> { http::replica::minority_leader_warning(a, b, c, d) }
fn f196() { use netbelt::http::replica::rejected::{RejectedFiles, Saved}; }
fn f197(a: &Path) -> http::replica::rejected::RejectedFiles { http::replica::rejected::RejectedFiles::of(a) }
fn f198(a: &http::replica::rejected::RejectedFiles, b: impl Fn(replica::Position) -> bool) -> std::io::Result<()> { http::replica::rejected::RejectedFiles::settle(a, b) }
fn f199(a: &http::replica::rejected::RejectedFiles, b: &replica::Rejected) -> std::io::Result<http::replica::rejected::Saved> { http::replica::rejected::RejectedFiles::save(a, b) }
fn f200(a: &http::replica::rejected::RejectedFiles, b: &http::replica::rejected::Saved) -> std::io::Result<()> { http::replica::rejected::RejectedFiles::keep(a, b) }
fn f201(a: &http::replica::rejected::RejectedFiles, b: &http::replica::rejected::Saved) -> std::io::Result<()> { http::replica::rejected::RejectedFiles::discard(a, b) }
fn f202(a: &http::replica::rejected::RejectedFiles) -> std::io::Result<Vec<PathBuf>> { http::replica::rejected::RejectedFiles::files(a) }
fn f203(x: http::replica::rejected::RejectedFiles) -> impl Auto + Clone + Debug { x }
fn f204(x: http::replica::rejected::Saved) { let _: replica::Position = x.fork; let _: PathBuf = x.file; }
fn f205(x: http::replica::rejected::Saved) -> impl Auto + Debug { x }
fn f206() { use netbelt::http::replica::told::{not_saved, of, rejected, warning}; }
fn f207() { use netbelt::http::reply::{Body, BrokenOff, Reply}; }
fn f208(x: http::reply::Body) { match x { http::reply::Body::Whole { .. } | http::reply::Body::Stream { .. } | http::reply::Body::Events { .. } => {} } }
fn f209() -> [http::reply::Body; 3] { [http::reply::Body::Whole(any::<_>()), http::reply::Body::Stream(any::<tokio::sync::mpsc::Receiver<Result<Bytes, http::reply::BrokenOff>>>()), http::reply::Body::Events(any::<tokio::sync::mpsc::Receiver<Result<Bytes, http::reply::BrokenOff>>>())] }
fn f210(x: http::reply::Body) -> impl Auto + Debug + From<Bytes> + hyper::body::Body<Data = Bytes, Error = http::reply::BrokenOff> { x }
fn f211() -> http::reply::BrokenOff { http::reply::BrokenOff }
fn f212(x: http::reply::BrokenOff) -> impl Auto + Clone + Copy + Debug + Display + std::error::Error { x }
fn f213(x: http::reply::Reply) { let _: hyper::http::Response<http::reply::Body> = x; }
fn f214() { use netbelt::http::roster::{CHANGES, NameLookup, PeerReport, Roster, RosterProtocol, Settings}; }
const _: &str = http::roster::CHANGES;
fn f216(x: http::roster::NameLookup) { match x { http::roster::NameLookup::Name { .. } | http::roster::NameLookup::Own { .. } | http::roster::NameLookup::Again { .. } | http::roster::NameLookup::Duplicate { .. } | http::roster::NameLookup::Other { .. } => {} } }
fn f217() -> [http::roster::NameLookup; 5] { [http::roster::NameLookup::Name(any::<node_id::NodeId>()), http::roster::NameLookup::Own, http::roster::NameLookup::Again(any::<node_id::NodeId>()), http::roster::NameLookup::Duplicate, http::roster::NameLookup::Other { status: any::<hyper::http::StatusCode>(), why: any::<String>() }] }
fn f218(x: http::roster::NameLookup) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
fn f219() -> http::roster::PeerReport { http::roster::PeerReport { addr: any::<String>(), is_connected: any::<bool>(), dropped: any::<u64>(), trouble: any::<Option<String>>() } }
fn f220(x: http::roster::PeerReport) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
fn f221<S: http::roster::RosterProtocol>(a: node_id::NodeId, b: http::roster::Settings, c: net::identity::random_id::RandomId, d: BTreeMap<node_id::NodeId, String>, e: Option<std::sync::Arc<net::identity::known_peers::KnownPeers>>, f: net::links::Links<S::Peer>) -> http::roster::Roster<S> { <http::roster::Roster<S>>::new(a, b, c, d, e, f) }
fn f222<S: http::roster::RosterProtocol>(a: http::roster::Roster<S>, b: impl IntoIterator<Item = String>) -> http::roster::Roster<S> { <http::roster::Roster<S>>::and_unnamed(a, b) }
fn f223<S: http::roster::RosterProtocol>(a: http::roster::Roster<S>, b: std::sync::Arc<net::identity::cluster::Cluster>) -> http::roster::Roster<S> { <http::roster::Roster<S>>::of(a, b) }
async fn f224<S: http::roster::RosterProtocol>(a: &http::roster::Roster<S>, b: node_id::NodeId, c: &net::advertise::ServerAddress) -> Option<net::identity::cluster::ClusterInfo> { <http::roster::Roster<S>>::cluster_of(a, b, c).await }
fn f225<S: http::roster::RosterProtocol>(a: &http::roster::Roster<S>, b: node_id::NodeId, c: &net::advertise::ServerAddress) { send(<http::roster::Roster<S>>::cluster_of(a, b, c)); }
async fn f226<S: http::roster::RosterProtocol>(a: &http::roster::Roster<S>, b: &net::advertise::ServerAddress) -> Vec<(String, http::roster::NameLookup)> { <http::roster::Roster<S>>::ask_names(a, b).await }
fn f227<S: http::roster::RosterProtocol>(a: &http::roster::Roster<S>, b: &net::advertise::ServerAddress) { send(<http::roster::Roster<S>>::ask_names(a, b)); }
fn f228<S: http::roster::RosterProtocol>(a: &http::roster::Roster<S>) { <http::roster::Roster<S>>::were_asked(a) }
fn f229<S: http::roster::RosterProtocol>(a: &http::roster::Roster<S>, b: &str, c: node_id::NodeId) { <http::roster::Roster<S>>::name(a, b, c) }
fn f230<S: http::roster::RosterProtocol>(a: &http::roster::Roster<S>, b: &str) { <http::roster::Roster<S>>::forget(a, b) }
fn f231<S: http::roster::RosterProtocol>(a: &http::roster::Roster<S>) -> BTreeMap<String, Option<String>> { <http::roster::Roster<S>>::unnamed(a) }
fn f232<S: http::roster::RosterProtocol>(a: &http::roster::Roster<S>) -> BTreeMap<node_id::NodeId, String> { <http::roster::Roster<S>>::peers(a) }
fn f233<'s, S: http::roster::RosterProtocol>(a: &'s http::roster::Roster<S>) -> Option<&'s net::identity::known_peers::KnownPeers> { <http::roster::Roster<S>>::known_peers(a) }
async fn f234<S: http::roster::RosterProtocol>(a: std::sync::Arc<http::roster::Roster<S>>, b: net::advertise::ServerAddress) { <http::roster::Roster<S>>::follow(a, b).await }
fn f235<S: http::roster::RosterProtocol>(a: std::sync::Arc<http::roster::Roster<S>>, b: net::advertise::ServerAddress) { send(<http::roster::Roster<S>>::follow(a, b)); }
async fn f236<S: http::roster::RosterProtocol>(a: &http::roster::Roster<S>, b: Duration) -> Result<(), String> { <http::roster::Roster<S>>::may_start(a, b).await }
fn f237<S: http::roster::RosterProtocol>(a: &http::roster::Roster<S>, b: Duration) { send(<http::roster::Roster<S>>::may_start(a, b)); }
async fn f238<S: http::roster::RosterProtocol>(a: &http::roster::Roster<S>) -> String { <http::roster::Roster<S>>::until_duplicate(a).await }
fn f239<S: http::roster::RosterProtocol>(a: &http::roster::Roster<S>) { send(<http::roster::Roster<S>>::until_duplicate(a)); }
fn f240<S: http::roster::RosterProtocol>(a: &http::roster::Roster<S>) { <http::roster::Roster<S>>::start(a) }
fn f241<S: http::roster::RosterProtocol>(a: &http::roster::Roster<S>, b: BTreeSet<node_id::NodeId>) { <http::roster::Roster<S>>::cut(a, b) }
fn f242<S: http::roster::RosterProtocol>(a: &http::roster::Roster<S>) -> BTreeMap<node_id::NodeId, http::roster::PeerReport> { <http::roster::Roster<S>>::reports(a) }
fn f243<S: http::roster::RosterProtocol>(a: &http::roster::Roster<S>) -> Option<String> { <http::roster::Roster<S>>::refusal(a) }
fn f244<S: Debug + http::roster::RosterProtocol>(x: http::roster::Roster<S>) -> impl Debug where S::Peer: Debug { x }
fn f245<S: http::roster::RosterProtocol>(x: http::roster::Roster<S>) -> impl Send + Sync { x }
fn f246<S: http::roster::RosterProtocol>(x: http::roster::Roster<S>) -> impl Unpin where S: Unpin { x }
fn f247() { struct User<Own, OwnPeer>(Own, OwnPeer); impl<Own, OwnPeer: Copy + Ord + Debug + Send + 'static> http::roster::RosterProtocol for User<Own, OwnPeer> where Self: Send + Sync + 'static { type Peer = OwnPeer; const PROTOCOL: http::upgrade::PeerProtocol = any(); fn peer(_: node_id::NodeId) -> Self::Peer { any() } } }
fn f248<Own: http::roster::RosterProtocol>(x: Own) -> impl Sized + Send + Sync + 'static { x }
fn f249<Own: http::roster::RosterProtocol>(x: Own::Peer) -> impl Sized + Copy + Ord + Debug + Send + 'static { x }
fn f250<Own: http::roster::RosterProtocol>() -> http::upgrade::PeerProtocol { <Own as http::roster::RosterProtocol>::PROTOCOL }
fn f251<Own: http::roster::RosterProtocol>(a: node_id::NodeId) -> Own::Peer { <Own as http::roster::RosterProtocol>::peer(a) }
fn f252() -> http::roster::Settings { http::roster::Settings(any::<Vec<(&'static str, String)>>()) }
fn f253(x: http::roster::Settings) -> impl Auto + Clone + Debug + Display + Eq + PartialEq { x }
fn f254() { use netbelt::http::server::{AsyncHandler, serve}; }
fn f255() { struct User<Own>(Own); impl<Own> http::server::AsyncHandler for User<Own> where Self: Clone + Send + 'static { fn answer(&self, _: hyper::http::Request<hyper::body::Incoming>, _: bool) -> impl Future<Output = http::reply::Reply> + Send { std::future::pending() } } }
fn f256<Own: http::server::AsyncHandler>(x: Own) -> impl Sized + Clone + Send + 'static { x }
fn f257<Own: http::server::AsyncHandler>(a: &Own, b: hyper::http::Request<hyper::body::Incoming>, c: bool) -> impl Future<Output = http::reply::Reply> + Send { <Own as http::server::AsyncHandler>::answer(a, b, c) }
fn f258(x: std::sync::Arc<http::page::Page>) -> impl http::server::AsyncHandler { x }
async fn f259<H>(a: tokio::net::TcpListener, b: H, c: tokio_util::sync::CancellationToken) where H: http::server::AsyncHandler { http::server::serve::<H>(a, b, c).await }
fn f260<H>(a: tokio::net::TcpListener, b: H, c: tokio_util::sync::CancellationToken) where H: http::server::AsyncHandler { send(http::server::serve::<H>(a, b, c)); }
fn f261() { use netbelt::http::upgrade::{DialError, PeerProtocol, Version}; }
fn f262(x: http::upgrade::DialError) { match x { http::upgrade::DialError::Connect { .. } | http::upgrade::DialError::Http { .. } | http::upgrade::DialError::Refused { .. } | http::upgrade::DialError::TimedOut { .. } => {} } }
fn f263() -> [http::upgrade::DialError; 4] { [http::upgrade::DialError::Connect { addr: any::<String>(), source: any::<std::io::Error>() }, http::upgrade::DialError::Http { addr: any::<String>(), source: any::<hyper::Error>() }, http::upgrade::DialError::Refused { addr: any::<String>(), status: any::<hyper::http::StatusCode>(), reason: any::<String>(), code: any::<Option<String>>() }, http::upgrade::DialError::TimedOut { addr: any::<String>() }] }
fn f264(x: http::upgrade::DialError) -> impl Debug + Display + Send + Sync + Unpin + std::error::Error { x }
fn f265() -> http::upgrade::PeerProtocol { http::upgrade::PeerProtocol { name: any::<&'static str>(), number: any::<u32>() } }
fn f266(x: http::upgrade::PeerProtocol) -> impl Auto + Clone + Copy + Debug + Display { x }
fn f267() -> http::upgrade::Version { http::upgrade::Version { netbelt: any::<String>(), data_format: any::<u32>() } }
fn f268(x: http::upgrade::Version) -> impl Auto + Clone + Debug + Eq + PartialEq + serde::ser::Serialize { x }
fn f269() { use netbelt::net::{address, advertise, beacon, bind, disk, driver, fault_injection, full_disk, identity, link, links, node, noise, pairing, peer_addrs, place, receiver, session, tcp, tcp_info, tls, transport, trouble, udp, unix, writer}; }
fn f270() { use netbelt::net::address::{ResolveError, resolve, without_zone}; }
fn f271(x: net::address::ResolveError) { match x { net::address::ResolveError::NotFound { .. } | net::address::ResolveError::NoInterface { .. } | net::address::ResolveError::NoZone { .. } => {} } }
fn f272() -> [net::address::ResolveError; 3] { [net::address::ResolveError::NotFound { addr: any::<String>(), source: any::<std::io::Error>() }, net::address::ResolveError::NoInterface { addr: any::<String>(), zone: any::<String>(), known: any::<String>() }, net::address::ResolveError::NoZone { addr: any::<String>(), ip: any::<std::net::Ipv6Addr>(), port: any::<u16>(), known: any::<String>() }] }
fn f273(x: net::address::ResolveError) -> impl Debug + Display + Send + Sync + Unpin + std::error::Error { x }
async fn f274(a: &str) -> Result<Vec<SocketAddr>, net::address::ResolveError> { net::address::resolve(a).await }
fn f275(a: &str) { send(net::address::resolve(a)); }
fn f276(a: &str) -> String { net::address::without_zone(a) }
fn f277() { use netbelt::net::advertise::{OutOfReach, ServerAddress, local_toward}; }
fn f278(x: net::advertise::OutOfReach) { match x { net::advertise::OutOfReach::OnlyHere { .. } | net::advertise::OutOfReach::OtherProtocol { .. } | net::advertise::OutOfReach::OneLink { .. } => {} } }
fn f279() -> [net::advertise::OutOfReach; 3] { [net::advertise::OutOfReach::OnlyHere { remote: any::<SocketAddr>(), listening: any::<SocketAddr>() }, net::advertise::OutOfReach::OtherProtocol { remote: any::<SocketAddr>(), listening: any::<SocketAddr>() }, net::advertise::OutOfReach::OneLink { remote: any::<SocketAddr>(), local: any::<SocketAddr>() }] }
fn f280(x: net::advertise::OutOfReach) -> impl Auto + Clone + Debug + Display + Eq + PartialEq + std::error::Error { x }
fn f281(x: net::advertise::ServerAddress) { match x { net::advertise::ServerAddress::Said { .. } | net::advertise::ServerAddress::Listening { .. } => {} } }
fn f282() -> [net::advertise::ServerAddress; 2] { [net::advertise::ServerAddress::Said(any::<String>()), net::advertise::ServerAddress::Listening(any::<SocketAddr>())] }
fn f283(a: &net::advertise::ServerAddress, b: SocketAddr, c: SocketAddr) -> Result<String, net::advertise::OutOfReach> { net::advertise::ServerAddress::toward(a, b, c) }
fn f284(x: net::advertise::ServerAddress) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
fn f285(a: SocketAddr) -> std::io::Result<SocketAddr> { net::advertise::local_toward(a) }
fn f286() { use netbelt::net::beacon::{Beacon, MOST_PEERS}; }
fn f287<'a>(a: &ed25519_dalek::SigningKey, b: impl IntoIterator<Item = &'a ed25519_dalek::VerifyingKey>) -> net::beacon::Beacon { net::beacon::Beacon::new(a, b) }
fn f288(a: &net::beacon::Beacon, b: u16, c: u64) -> Vec<u8> { net::beacon::Beacon::announce(a, b, c) }
fn f289(a: &net::beacon::Beacon, b: &[u8]) -> Option<([u8; 32], u16)> { net::beacon::Beacon::recognise(a, b) }
fn f290(x: net::beacon::Beacon) -> impl Auto { x }
const _: usize = net::beacon::MOST_PEERS;
fn f292() { use netbelt::net::bind::{BindError, another_may_do, may_try_next_address}; }
fn f293(x: net::bind::BindError) { match x { net::bind::BindError::Resolve { .. } | net::bind::BindError::Port { .. } => {} } }
fn f294() -> [net::bind::BindError; 2] { [net::bind::BindError::Resolve(any::<net::address::ResolveError>()), net::bind::BindError::Port { listen: any::<String>(), source: any::<std::io::Error>() }] }
fn f295(x: net::bind::BindError) -> impl Debug + Display + From<net::address::ResolveError> + Send + Sync + Unpin + std::error::Error { x }
fn f296(a: &std::io::Error) -> bool { net::bind::another_may_do(a) }
fn f297(a: &std::io::Error) -> bool { net::bind::may_try_next_address(a) }
fn f298() { use netbelt::net::disk::{Batch, Cut, Error, Log, LogOffset, Options, Records, Recovery, Reserve}; }
const fn f299() -> usize { <net::disk::Batch>::RECORD_OVERHEAD }
fn f300() -> net::disk::Batch { net::disk::Batch::new() }
fn f301(a: &mut net::disk::Batch, b: &[u8]) { net::disk::Batch::push(a, b) }
fn f302(a: &mut net::disk::Batch, b: impl FnOnce(&mut bytes::BytesMut)) { net::disk::Batch::push_with(a, b) }
fn f303(a: &net::disk::Batch) -> usize { net::disk::Batch::bytes(a) }
fn f304(a: &net::disk::Batch) -> bool { net::disk::Batch::is_empty(a) }
fn f305(a: &mut net::disk::Batch) { net::disk::Batch::clear(a) }
fn f306(x: net::disk::Batch) -> impl Auto + Debug + Default { x }
fn f307() -> net::disk::Cut { net::disk::Cut { file: any::<PathBuf>(), offset: any::<u64>(), bytes: any::<u64>() } }
fn f308(x: net::disk::Cut) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
fn f309(x: net::disk::Error) { match x { net::disk::Error::NoSpace { .. } | net::disk::Error::Io { .. } | net::disk::Error::StandsStill { .. } | net::disk::Error::Corrupt { .. } | net::disk::Error::NewerFormat { .. } | net::disk::Error::NewerFile { .. } | net::disk::Error::UnknownFile { .. } | net::disk::Error::BatchTooLarge { .. } | net::disk::Error::SegmentBytes { .. } | net::disk::Error::Failed { .. } => {} } }
fn f310() -> [net::disk::Error; 10] { [net::disk::Error::NoSpace { doing: any::<&'static str>(), path: any::<PathBuf>(), source: any::<std::io::Error>() }, net::disk::Error::Io { doing: any::<&'static str>(), path: any::<PathBuf>(), source: any::<std::io::Error>() }, net::disk::Error::StandsStill, net::disk::Error::Corrupt { file: any::<PathBuf>(), offset: any::<u64>(), why: any::<&'static str>() }, net::disk::Error::NewerFormat { file: any::<PathBuf>(), version: any::<u8>(), supported: any::<u8>() }, net::disk::Error::NewerFile { file: any::<PathBuf>() }, net::disk::Error::UnknownFile { file: any::<PathBuf>() }, net::disk::Error::BatchTooLarge { bytes: any::<usize>(), max: any::<usize>() }, net::disk::Error::SegmentBytes { given: any::<u64>() }, net::disk::Error::Failed { dir: any::<PathBuf>() }] }
fn f311(x: net::disk::Error) -> impl Debug + Display + Send + Sync + Unpin + std::error::Error { x }
fn f312(a: &mut net::disk::Log, b: net::disk::Reserve) { net::disk::Log::keep(a, b) }
fn f313(a: &mut net::disk::Log, b: &mut net::disk::Batch) -> Result<Option<net::disk::LogOffset>, net::disk::Error> { net::disk::Log::append(a, b) }
fn f314(a: &net::disk::Log) -> usize { net::disk::Log::max_batch_bytes(a) }
fn f315(a: &mut net::disk::Log, b: net::disk::LogOffset) -> Result<(), net::disk::Error> { net::disk::Log::compact_to(a, b) }
const fn f316(a: &net::disk::Log) -> u64 { net::disk::Log::segments(a) }
fn f317(a: &Path, b: net::disk::Options) -> Result<net::disk::Recovery, net::disk::Error> { net::disk::Log::open(a, b) }
fn f318(a: &Path) -> Result<net::disk::Records, net::disk::Error> { net::disk::Log::read(a) }
fn f319(x: net::disk::Log) -> impl Debug + Send + Sync + Unpin { x }
fn f320(x: net::disk::LogOffset) -> impl Auto + Clone + Copy + Debug + Eq + Ord + PartialEq + PartialOrd { x }
fn f321() -> net::disk::Options { net::disk::Options { segment_bytes: any::<u64>(), salt: any::<u64>() } }
const fn f322() -> u64 { <net::disk::Options>::DEFAULT_SEGMENT_BYTES }
const fn f323() -> u64 { <net::disk::Options>::MIN_SEGMENT_BYTES }
const fn f324() -> u64 { <net::disk::Options>::MAX_SEGMENT_BYTES }
fn f325(a: u64) -> net::disk::Options { net::disk::Options::new(a) }
fn f326(x: net::disk::Options) -> impl Auto + Clone + Copy + Debug { x }
fn f327(x: net::disk::Records) -> impl Auto + Debug + Iterator<Item = Result<Bytes, net::disk::Error>> { x }
fn f328(a: net::disk::Recovery) -> Result<(net::disk::Log, Option<net::disk::Cut>), net::disk::Error> { net::disk::Recovery::finish(a) }
fn f329(x: net::disk::Recovery) -> impl Auto + Debug + Iterator<Item = Result<Bytes, net::disk::Error>> { x }
fn f330(a: &net::disk::Reserve, b: u64) { net::disk::Reserve::set_snapshot_bytes(a, b) }
fn f331(a: &net::disk::Reserve, b: u64) { net::disk::Reserve::is_for(a, b) }
fn f332(a: &net::disk::Reserve) -> u64 { net::disk::Reserve::bytes(a) }
async fn f333(a: &net::disk::Reserve) { net::disk::Reserve::spent(a).await }
fn f334(a: &net::disk::Reserve) { send(net::disk::Reserve::spent(a)); }
fn f335(x: net::disk::Reserve) -> impl Auto + Clone + Debug + Default { x }
fn f336() { use netbelt::net::driver::{Driver, Handle, Stopped}; }
fn f337<P, T, J, F>(a: P, b: u64, c: Duration, d: J, e: T, f: F) -> (net::driver::Driver<P, T, J, F>, net::driver::Handle<P>) where P: protocol::Protocol, T: net::transport::Transport<P>, J: net::writer::Journal<P::Record>, F: FnMut(P::Event) { <net::driver::Driver<P, T, J, F>>::new(a, b, c, d, e, f) }
const fn f338<P, T, J, F>(a: &net::driver::Driver<P, T, J, F>) -> tokio::time::Instant where P: protocol::Protocol, T: net::transport::Transport<P>, J: net::writer::Journal<P::Record>, F: FnMut(P::Event) { <net::driver::Driver<P, T, J, F>>::epoch(a) }
async fn f339<P, T, J, F>(a: &mut net::driver::Driver<P, T, J, F>, b: tokio_util::sync::CancellationToken) -> Result<(), net::disk::Error> where P: protocol::Protocol, T: net::transport::Transport<P>, J: net::writer::Journal<P::Record>, F: FnMut(P::Event) { <net::driver::Driver<P, T, J, F>>::run(a, b).await }
async fn f340<P, T, J, F>(a: &mut net::driver::Driver<P, T, J, F>, b: tokio_util::sync::CancellationToken) where P: protocol::Protocol, T: net::transport::Transport<P>, J: net::writer::Journal<P::Record>, F: FnMut(P::Event) { <net::driver::Driver<P, T, J, F>>::only_inspect(a, b).await }
fn f341<P: protocol::Protocol, T, J, F>(x: net::driver::Driver<P, T, J, F>) -> impl Send where <P as protocol::Protocol>::Command: Send, <P as protocol::Protocol>::Event: Send, <P as protocol::Protocol>::Message: Send, <P as protocol::Protocol>::Peer: Send, <P as protocol::Protocol>::Record: Send, <P as protocol::Protocol>::Timer: Send, F: Send, J: Send, P: Send, T: Send { x }
fn f342<P: protocol::Protocol, T, J, F>(x: net::driver::Driver<P, T, J, F>) -> impl Sync where <P as protocol::Protocol>::Command: Send, <P as protocol::Protocol>::Event: Sync, <P as protocol::Protocol>::Message: Sync + Send, <P as protocol::Protocol>::Peer: Sync + Send, <P as protocol::Protocol>::Record: Sync, <P as protocol::Protocol>::Timer: Sync + Send, F: Sync, J: Sync, P: Sync, T: Sync { x }
fn f343<P: protocol::Protocol, T, J, F>(x: net::driver::Driver<P, T, J, F>) -> impl RefUnwindSafe where <P as protocol::Protocol>::Event: RefUnwindSafe, <P as protocol::Protocol>::Message: RefUnwindSafe, <P as protocol::Protocol>::Peer: RefUnwindSafe, <P as protocol::Protocol>::Record: RefUnwindSafe, <P as protocol::Protocol>::Timer: RefUnwindSafe, F: RefUnwindSafe, J: RefUnwindSafe, P: RefUnwindSafe, T: RefUnwindSafe { x }
fn f344<P: protocol::Protocol, T, J, F>(x: net::driver::Driver<P, T, J, F>) -> impl Unpin where <P as protocol::Protocol>::Event: Unpin, <P as protocol::Protocol>::Message: Unpin, <P as protocol::Protocol>::Peer: Unpin, <P as protocol::Protocol>::Record: Unpin, <P as protocol::Protocol>::Timer: Unpin, F: Unpin, J: Unpin, P: Unpin, T: Unpin { x }
fn f345<P: protocol::Protocol, T, J, F>(x: net::driver::Driver<P, T, J, F>) -> impl UnwindSafe where <P as protocol::Protocol>::Event: UnwindSafe, <P as protocol::Protocol>::Message: UnwindSafe, <P as protocol::Protocol>::Peer: UnwindSafe, <P as protocol::Protocol>::Record: UnwindSafe, <P as protocol::Protocol>::Timer: RefUnwindSafe + UnwindSafe, F: UnwindSafe, J: UnwindSafe, P: UnwindSafe, T: UnwindSafe { x }
async fn f346<P: protocol::Protocol>(a: &net::driver::Handle<P>) -> Result<(), net::driver::Stopped> { <net::driver::Handle<P>>::start(a).await }
async fn f347<P: protocol::Protocol>(a: &net::driver::Handle<P>, b: P::Peer, c: P::Message) -> Result<(), net::driver::Stopped> { <net::driver::Handle<P>>::received(a, b, c).await }
async fn f348<P: protocol::Protocol>(a: &net::driver::Handle<P>, b: P::Command) -> Result<(), net::driver::Stopped> { <net::driver::Handle<P>>::request(a, b).await }
async fn f349<P: protocol::Protocol, T: Send + 'static>(a: &net::driver::Handle<P>, b: impl FnOnce(&P) -> T + Send + 'static) -> Result<T, net::driver::Stopped> { <net::driver::Handle<P>>::inspect::<T>(a, b).await }
async fn f350<P: protocol::Protocol, T: Send + 'static>(a: &net::driver::Handle<P>, b: impl FnMut(&P) -> Option<T> + Send + 'static) -> Result<T, net::driver::Stopped> { <net::driver::Handle<P>>::until::<T>(a, b).await }
fn f351<P: protocol::Protocol>(x: net::driver::Handle<P>) -> impl Clone + RefUnwindSafe + Unpin + UnwindSafe { x }
fn f352<P: protocol::Protocol>(x: net::driver::Handle<P>) -> impl Send + Sync where <P as protocol::Protocol>::Command: Send, <P as protocol::Protocol>::Message: Send, <P as protocol::Protocol>::Peer: Send, <P as protocol::Protocol>::Timer: Send { x }
fn f353() -> net::driver::Stopped { net::driver::Stopped }
fn f354(x: net::driver::Stopped) -> impl Auto + Clone + Copy + Debug + Display + std::error::Error { x }
fn f355() { use netbelt::net::fault_injection::{FaultyTransport, Trouble}; }
fn f356<P, T>(a: T, b: Duration, c: f64, d: u64) -> net::fault_injection::FaultyTransport<P, T> where P: protocol::Protocol<Peer: Send, Message: Send> + 'static, T: net::transport::Transport<P> + Clone + Send + 'static { <net::fault_injection::FaultyTransport<P, T>>::new(a, b, c, d) }
fn f357<P: Debug + protocol::Protocol, T: Debug>(x: net::fault_injection::FaultyTransport<P, T>) -> impl Debug { x }
fn f358<P: protocol::Protocol, T: net::transport::Transport<P>>(x: net::fault_injection::FaultyTransport<P, T>) -> impl net::transport::Transport<P> { x }
fn f359<P: protocol::Protocol, T>(x: net::fault_injection::FaultyTransport<P, T>) -> impl Send where <P as protocol::Protocol>::Message: Send, <P as protocol::Protocol>::Peer: Send, T: Send { x }
fn f360<P: protocol::Protocol, T>(x: net::fault_injection::FaultyTransport<P, T>) -> impl Sync where <P as protocol::Protocol>::Message: Send, <P as protocol::Protocol>::Peer: Send, T: Sync { x }
fn f361<P: protocol::Protocol, T>(x: net::fault_injection::FaultyTransport<P, T>) -> impl RefUnwindSafe where T: RefUnwindSafe { x }
fn f362<P: protocol::Protocol, T>(x: net::fault_injection::FaultyTransport<P, T>) -> impl Unpin where T: Unpin { x }
fn f363<P: protocol::Protocol, T>(x: net::fault_injection::FaultyTransport<P, T>) -> impl UnwindSafe where T: UnwindSafe { x }
fn f364<P: protocol::Protocol, T>(x: net::fault_injection::Trouble<P, T>) { let _: net::fault_injection::FaultyTransport<P, T> = x; }
fn f365() { use netbelt::net::full_disk::{compact}; }
async fn f366(a: net::disk::Reserve, b: impl std::ops::AsyncFn() -> Result<u64, net::driver::Stopped>, c: impl std::ops::AsyncFn() -> Result<bool, net::driver::Stopped>) { net::full_disk::compact(a, b, c).await }
fn f367() { use netbelt::net::identity::{boot_history, cluster, data_dir, known_peers, peer_names, random_id}; }
fn f368() { use netbelt::net::identity::boot_history::{Boot, BootHistory, InvalidBootHistory}; }
fn f369() -> net::identity::boot_history::Boot { net::identity::boot_history::Boot { number: any::<u64>(), id: any::<net::identity::random_id::RandomId>() } }
fn f370(x: net::identity::boot_history::Boot) -> impl Auto + Clone + Copy + Debug + Display + Eq + PartialEq + for<'de> serde::de::Deserialize<'de> + serde::ser::Serialize + std::str::FromStr<Err = net::identity::boot_history::InvalidBootHistory> { x }
fn f371(a: &Path, b: net::identity::random_id::RandomId) -> Result<net::identity::boot_history::BootHistory, net::identity::data_dir::DataDirError> { net::identity::boot_history::BootHistory::begin(a, b) }
fn f372(a: &net::identity::boot_history::BootHistory) -> net::identity::boot_history::Boot { net::identity::boot_history::BootHistory::latest(a) }
fn f373(a: &net::identity::boot_history::BootHistory) -> net::identity::boot_history::BootHistory { net::identity::boot_history::BootHistory::recent(a) }
fn f374(a: &net::identity::boot_history::BootHistory) -> net::identity::boot_history::BootHistory { net::identity::boot_history::BootHistory::latest_told(a) }
fn f375(a: &net::identity::boot_history::BootHistory, b: u64) -> Option<net::identity::boot_history::Boot> { net::identity::boot_history::BootHistory::of(a, b) }
fn f376(a: &net::identity::boot_history::BootHistory, b: u64) -> bool { net::identity::boot_history::BootHistory::is_before_oldest(a, b) }
fn f377(a: &net::identity::boot_history::BootHistory, b: u64) -> bool { net::identity::boot_history::BootHistory::is_before_told(a, b) }
fn f378(a: &net::identity::boot_history::BootHistory, b: net::identity::boot_history::Boot) -> bool { net::identity::boot_history::BootHistory::contains(a, b) }
fn f379(x: net::identity::boot_history::BootHistory) -> impl Auto + Clone + Debug + Display + Eq + PartialEq + std::str::FromStr<Err = net::identity::boot_history::InvalidBootHistory> { x }
fn f380() -> net::identity::boot_history::InvalidBootHistory { net::identity::boot_history::InvalidBootHistory }
fn f381(x: net::identity::boot_history::InvalidBootHistory) -> impl Auto + Clone + Copy + Debug + Display + std::error::Error { x }
fn f382() { use netbelt::net::identity::cluster::{Cluster, ClusterInfo, Word}; }
fn f383(a: &Path, b: bool) -> Result<net::identity::cluster::Cluster, net::identity::data_dir::DataDirError> { net::identity::cluster::Cluster::open(a, b) }
fn f384(a: &net::identity::cluster::Cluster) -> Option<net::identity::cluster::ClusterInfo> { net::identity::cluster::Cluster::info(a) }
fn f385(a: &net::identity::cluster::Cluster) -> Option<net::identity::cluster::ClusterInfo> { net::identity::cluster::Cluster::word(a) }
fn f386(a: &net::identity::cluster::Cluster) -> bool { net::identity::cluster::Cluster::has_data(a) }
fn f387(a: &net::identity::cluster::Cluster) { net::identity::cluster::Cluster::set_has_data(a) }
fn f388(a: &net::identity::cluster::Cluster) { net::identity::cluster::Cluster::gets_data(a) }
fn f389(a: &net::identity::cluster::Cluster, b: &str, c: &str, d: Option<net::identity::cluster::ClusterInfo>) -> Result<(), String> { net::identity::cluster::Cluster::check(a, b, c, d) }
fn f390(a: &net::identity::cluster::Cluster, b: net::identity::cluster::ClusterInfo) -> Result<(), net::identity::data_dir::DataDirError> { net::identity::cluster::Cluster::adopt_from_peer(a, b) }
fn f391(a: &net::identity::cluster::Cluster, b: net::identity::cluster::ClusterInfo) -> Result<(), net::identity::data_dir::DataDirError> { net::identity::cluster::Cluster::meets(a, b) }
fn f392(a: &net::identity::cluster::Cluster, b: net::identity::random_id::RandomId) -> Result<(), net::identity::data_dir::DataDirError> { net::identity::cluster::Cluster::set_id(a, b) }
fn f393(a: &net::identity::cluster::Cluster, b: net::identity::random_id::RandomId) -> Result<(), net::identity::data_dir::DataDirError> { net::identity::cluster::Cluster::is_of(a, b) }
fn f394(x: net::identity::cluster::Cluster) -> impl Auto + Debug { x }
fn f395() -> net::identity::cluster::ClusterInfo { net::identity::cluster::ClusterInfo { id: any::<net::identity::random_id::RandomId>(), has_data: any::<bool>() } }
fn f396(x: net::identity::cluster::ClusterInfo) -> impl Auto + Clone + Copy + Debug + Display + Eq + PartialEq + std::str::FromStr<Err = net::identity::random_id::InvalidRandomId> { x }
fn f397(x: net::identity::cluster::Word) { let _: net::identity::cluster::ClusterInfo = x; }
fn f398() { use netbelt::net::identity::data_dir::{Claim, DataDir, DataDirError, FORMAT, Remains, VERSION, owner}; }
fn f399<'a>() -> net::identity::data_dir::Claim<'a> { net::identity::data_dir::Claim { tool: any::<&'a str>(), protocol: any::<u32>(), id: any::<&'a str>(), incarnation: any::<net::identity::random_id::RandomId>(), members: any::<&'a BTreeMap<String, String>>(), moved: any::<bool>() } }
fn f400<'a>(x: net::identity::data_dir::Claim<'a>) -> impl Auto + Clone + Debug { x }
fn f401(a: &Path, b: &net::identity::data_dir::Claim<'_>) -> Result<net::identity::data_dir::DataDir, net::identity::data_dir::DataDirError> { net::identity::data_dir::DataDir::open(a, b) }
fn f402<'s>(a: &'s net::identity::data_dir::DataDir) -> &'s Path { net::identity::data_dir::DataDir::path(a) }
const fn f403(a: &net::identity::data_dir::DataDir) -> net::identity::random_id::RandomId { net::identity::data_dir::DataDir::incarnation(a) }
const fn f404<'s>(a: &'s net::identity::data_dir::DataDir) -> &'s BTreeMap<String, String> { net::identity::data_dir::DataDir::first_members(a) }
const fn f405(a: &net::identity::data_dir::DataDir) -> bool { net::identity::data_dir::DataDir::is_founding(a) }
fn f406(a: &mut net::identity::data_dir::DataDir, b: &BTreeMap<String, String>) -> Result<(), net::identity::data_dir::DataDirError> { net::identity::data_dir::DataDir::begin_with(a, b) }
const fn f407(a: &net::identity::data_dir::DataDir) -> bool { net::identity::data_dir::DataDir::is_new(a) }
fn f408(a: &net::identity::data_dir::DataDir) -> PathBuf { net::identity::data_dir::DataDir::log(a) }
fn f409(x: net::identity::data_dir::DataDir) -> impl Auto + Debug { x }
fn f410(x: net::identity::data_dir::DataDirError) { match x { net::identity::data_dir::DataDirError::Io { .. } | net::identity::data_dir::DataDirError::InUse { .. } | net::identity::data_dir::DataDirError::Foreign { .. } | net::identity::data_dir::DataDirError::Nothing { .. } | net::identity::data_dir::DataDirError::Interrupted { .. } | net::identity::data_dir::DataDirError::Other { .. } | net::identity::data_dir::DataDirError::Copied { .. } | net::identity::data_dir::DataDirError::Newer { .. } | net::identity::data_dir::DataDirError::Damaged { .. } => {} } }
fn f411() -> [net::identity::data_dir::DataDirError; 9] { [net::identity::data_dir::DataDirError::Io { doing: any::<&'static str>(), path: any::<PathBuf>(), source: any::<std::io::Error>() }, net::identity::data_dir::DataDirError::InUse(any::<PathBuf>()), net::identity::data_dir::DataDirError::Foreign(any::<PathBuf>()), net::identity::data_dir::DataDirError::Nothing(any::<PathBuf>()), net::identity::data_dir::DataDirError::Interrupted(any::<PathBuf>()), net::identity::data_dir::DataDirError::Other { path: any::<PathBuf>(), tool: any::<String>(), id: any::<String>(), wanted_tool: any::<String>(), wanted_id: any::<String>() }, net::identity::data_dir::DataDirError::Copied { path: any::<PathBuf>(), id: any::<String>() }, net::identity::data_dir::DataDirError::Newer { path: any::<PathBuf>(), format: any::<u32>(), known: any::<u32>() }, net::identity::data_dir::DataDirError::Damaged { path: any::<PathBuf>(), why: any::<String>() }] }
fn f412(x: net::identity::data_dir::DataDirError) -> impl Debug + Display + Send + Sync + Unpin + std::error::Error { x }
const _: u32 = net::identity::data_dir::FORMAT;
fn f414(a: &Path, b: &str) -> Result<net::identity::data_dir::Remains, net::identity::data_dir::DataDirError> { net::identity::data_dir::Remains::look(a, b) }
fn f415(a: &Path, b: &str, c: &str) -> Result<net::identity::data_dir::Remains, net::identity::data_dir::DataDirError> { net::identity::data_dir::Remains::take(a, b, c) }
fn f416<'s>(a: &'s net::identity::data_dir::Remains) -> &'s str { net::identity::data_dir::Remains::id(a) }
const fn f417<'s>(a: &'s net::identity::data_dir::Remains) -> &'s BTreeMap<String, String> { net::identity::data_dir::Remains::first_members(a) }
fn f418(a: &net::identity::data_dir::Remains) -> PathBuf { net::identity::data_dir::Remains::log(a) }
fn f419(a: &net::identity::data_dir::Remains) -> Result<PathBuf, net::identity::data_dir::DataDirError> { net::identity::data_dir::Remains::new_log(a) }
fn f420(a: net::identity::data_dir::Remains) { net::identity::data_dir::Remains::give_up(a) }
fn f421(a: net::identity::data_dir::Remains, b: &str, c: net::identity::random_id::RandomId, d: u32) -> Result<PathBuf, net::identity::data_dir::DataDirError> { net::identity::data_dir::Remains::replace(a, b, c, d) }
fn f422(x: net::identity::data_dir::Remains) -> impl Auto + Debug { x }
const _: &str = net::identity::data_dir::VERSION;
fn f424(a: &Path, b: &str) -> Result<String, net::identity::data_dir::DataDirError> { net::identity::data_dir::owner(a, b) }
fn f425() { use netbelt::net::identity::known_peers::{Hello, Known, KnownPeers, Membership, PeerRejected}; }
fn f426() -> net::identity::known_peers::Hello { net::identity::known_peers::Hello { cluster: any::<Option<net::identity::random_id::RandomId>>(), incarnation: any::<net::identity::random_id::RandomId>(), starts: any::<net::identity::boot_history::BootHistory>(), proof: any::<Option<net::identity::boot_history::Boot>>(), has_begun: any::<Option<bool>>(), knows: any::<Option<net::identity::known_peers::Known>>() } }
fn f427(a: &net::identity::known_peers::Hello, b: net::identity::boot_history::Boot) -> bool { net::identity::known_peers::Hello::proves(a, b) }
fn f428(a: &net::identity::known_peers::Hello, b: u64) -> bool { net::identity::known_peers::Hello::may_prove(a, b) }
fn f429(x: net::identity::known_peers::Hello) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
fn f430() -> net::identity::known_peers::Known { net::identity::known_peers::Known { incarnation: any::<net::identity::random_id::RandomId>(), start: any::<Option<u64>>() } }
fn f431(x: net::identity::known_peers::Known) -> impl Auto + Clone + Copy + Debug + Display + Eq + PartialEq + std::str::FromStr<Err = net::identity::boot_history::InvalidBootHistory> { x }
fn f432(a: &Path, b: &str, c: net::identity::random_id::RandomId, d: net::identity::boot_history::BootHistory) -> Result<net::identity::known_peers::KnownPeers, net::identity::data_dir::DataDirError> { net::identity::known_peers::KnownPeers::open(a, b, c, d) }
fn f433(a: &Path) -> Result<(), net::identity::data_dir::DataDirError> { net::identity::known_peers::KnownPeers::forget(a) }
fn f434(a: net::identity::known_peers::KnownPeers, b: net::identity::known_peers::Membership) -> net::identity::known_peers::KnownPeers { net::identity::known_peers::KnownPeers::with_membership(a, b) }
fn f435(a: net::identity::known_peers::KnownPeers, b: net::identity::known_peers::Membership) -> net::identity::known_peers::KnownPeers { net::identity::known_peers::KnownPeers::of(a, b) }
fn f436(a: &net::identity::known_peers::KnownPeers, b: &net::identity::known_peers::PeerRejected) -> String { net::identity::known_peers::KnownPeers::rejection_message(a, b) }
fn f437(a: &net::identity::known_peers::KnownPeers, b: &net::identity::known_peers::PeerRejected) -> String { net::identity::known_peers::KnownPeers::says(a, b) }
fn f438(a: &net::identity::known_peers::KnownPeers, b: u64) { net::identity::known_peers::KnownPeers::has_seen_term(a, b) }
fn f439(a: &net::identity::known_peers::KnownPeers, b: net::writer::DiskMetrics) { net::identity::known_peers::KnownPeers::watch(a, b) }
const fn f440(a: &net::identity::known_peers::KnownPeers) -> net::identity::random_id::RandomId { net::identity::known_peers::KnownPeers::incarnation(a) }
fn f441(a: &net::identity::known_peers::KnownPeers) -> Option<net::identity::random_id::RandomId> { net::identity::known_peers::KnownPeers::cluster(a) }
fn f442(a: &net::identity::known_peers::KnownPeers, b: net::identity::random_id::RandomId) -> Result<(), net::identity::known_peers::PeerRejected> { net::identity::known_peers::KnownPeers::set_cluster(a, b) }
fn f443(a: &net::identity::known_peers::KnownPeers, b: &str, c: Option<u64>) -> net::identity::known_peers::Hello { net::identity::known_peers::KnownPeers::hello(a, b, c) }
fn f444(a: &net::identity::known_peers::KnownPeers, b: &net::identity::known_peers::Hello) -> Option<u64> { net::identity::known_peers::KnownPeers::boot_to_prove(a, b) }
fn f445(a: &net::identity::known_peers::KnownPeers, b: &net::identity::known_peers::Hello) -> Option<u64> { net::identity::known_peers::KnownPeers::asked(a, b) }
fn f446(a: &net::identity::known_peers::KnownPeers, b: &str, c: &net::identity::known_peers::Hello, d: Option<&net::identity::random_id::MemberAddr>) -> Result<(), net::identity::known_peers::PeerRejected> { net::identity::known_peers::KnownPeers::meet(a, b, c, d) }
fn f447(a: &net::identity::known_peers::KnownPeers, b: &str, c: net::identity::random_id::RandomId) -> bool { net::identity::known_peers::KnownPeers::may_take_name(a, b, c) }
fn f448(a: &net::identity::known_peers::KnownPeers, b: &str) -> net::identity::known_peers::PeerRejected { net::identity::known_peers::KnownPeers::other_incarnation(a, b) }
fn f449(a: &net::identity::known_peers::KnownPeers, b: &BTreeMap<&str, bool>) -> Result<(), net::identity::known_peers::PeerRejected> { net::identity::known_peers::KnownPeers::set_members(a, b) }
fn f450(a: &net::identity::known_peers::KnownPeers, b: &str) -> Result<bool, net::identity::known_peers::PeerRejected> { net::identity::known_peers::KnownPeers::vouch(a, b) }
fn f451(a: &net::identity::known_peers::KnownPeers, b: &str) -> Result<bool, net::identity::known_peers::PeerRejected> { net::identity::known_peers::KnownPeers::replace(a, b) }
fn f452(a: &net::identity::known_peers::KnownPeers) -> bool { net::identity::known_peers::KnownPeers::has_waited(a) }
fn f453(a: net::identity::known_peers::KnownPeers, b: BTreeSet<String>, c: bool) -> net::identity::known_peers::KnownPeers { net::identity::known_peers::KnownPeers::waiting_for(a, b, c) }
fn f454(a: net::identity::known_peers::KnownPeers, b: BTreeSet<String>) -> net::identity::known_peers::KnownPeers { net::identity::known_peers::KnownPeers::waiting_for_unnamed(a, b) }
fn f455(a: net::identity::known_peers::KnownPeers, b: BTreeSet<String>) -> net::identity::known_peers::KnownPeers { net::identity::known_peers::KnownPeers::and_for_unnamed(a, b) }
fn f456(a: &net::identity::known_peers::KnownPeers, b: BTreeSet<String>) { net::identity::known_peers::KnownPeers::set_peer_names(a, b) }
fn f457(a: &net::identity::known_peers::KnownPeers, b: BTreeSet<String>) { net::identity::known_peers::KnownPeers::are_named(a, b) }
fn f458(a: &net::identity::known_peers::KnownPeers) -> bool { net::identity::known_peers::KnownPeers::is_new(a) }
async fn f459(a: &net::identity::known_peers::KnownPeers) { net::identity::known_peers::KnownPeers::begins(a).await }
fn f460(a: &net::identity::known_peers::KnownPeers) { send(net::identity::known_peers::KnownPeers::begins(a)); }
fn f461(a: &net::identity::known_peers::KnownPeers, b: &str, c: &net::identity::known_peers::Hello) { net::identity::known_peers::KnownPeers::record_hello(a, b, c) }
fn f462(a: &net::identity::known_peers::KnownPeers, b: &str, c: &net::identity::known_peers::Hello) { net::identity::known_peers::KnownPeers::heard(a, b, c) }
fn f463(a: &net::identity::known_peers::KnownPeers, b: &str) { net::identity::known_peers::KnownPeers::record_unreachable(a, b) }
fn f464(a: &net::identity::known_peers::KnownPeers, b: &str) { net::identity::known_peers::KnownPeers::heard_nothing(a, b) }
fn f465(a: &net::identity::known_peers::KnownPeers) -> Option<String> { net::identity::known_peers::KnownPeers::waits_for(a) }
fn f466(a: &net::identity::known_peers::KnownPeers, b: &str, c: Option<&str>) { net::identity::known_peers::KnownPeers::refused_by(a, b, c) }
fn f467(a: &net::identity::known_peers::KnownPeers) -> Option<String> { net::identity::known_peers::KnownPeers::refusal(a) }
fn f468(a: &net::identity::known_peers::KnownPeers) -> BTreeMap<String, String> { net::identity::known_peers::KnownPeers::refusals(a) }
fn f469(a: &net::identity::known_peers::KnownPeers) -> BTreeMap<String, String> { net::identity::known_peers::KnownPeers::turned_away(a) }
fn f470(a: &net::identity::known_peers::KnownPeers, b: &str, c: &net::identity::known_peers::PeerRejected) { net::identity::known_peers::KnownPeers::turn_away(a, b, c) }
fn f471(a: &net::identity::known_peers::KnownPeers, b: &str, c: &str, d: bool) { net::identity::known_peers::KnownPeers::log_disconnect(a, b, c, d) }
fn f472(a: &net::identity::known_peers::KnownPeers, b: &str, c: &str, d: bool) { net::identity::known_peers::KnownPeers::hung_up(a, b, c, d) }
fn f473(x: net::identity::known_peers::KnownPeers) -> impl Debug + Send + Sync + Unpin { x }
fn f474(x: net::identity::known_peers::Membership) { match x { net::identity::known_peers::Membership::Changing { .. } | net::identity::known_peers::Membership::Fixed { .. } | net::identity::known_peers::Membership::Replicated { .. } => {} } }
fn f475() -> [net::identity::known_peers::Membership; 3] { [net::identity::known_peers::Membership::Changing, net::identity::known_peers::Membership::Fixed, net::identity::known_peers::Membership::Replicated] }
fn f476(x: net::identity::known_peers::Membership) { x as isize; }
fn f477(x: net::identity::known_peers::Membership) -> impl Auto + Clone + Copy + Debug + Default + Eq + PartialEq { x }
fn f478(x: net::identity::known_peers::PeerRejected) { match x { net::identity::known_peers::PeerRejected::OtherCluster { .. } | net::identity::known_peers::PeerRejected::OtherIncarnation { .. } | net::identity::known_peers::PeerRejected::Emptied { .. } | net::identity::known_peers::PeerRejected::OtherPast { .. } | net::identity::known_peers::PeerRejected::Removed { .. } | net::identity::known_peers::PeerRejected::NotAMember { .. } | net::identity::known_peers::PeerRejected::Forgetful { .. } => {} } }
fn f479() -> [net::identity::known_peers::PeerRejected; 7] { [net::identity::known_peers::PeerRejected::OtherCluster { me: any::<String>(), peer: any::<String>(), ours: any::<net::identity::random_id::RandomId>(), theirs: any::<net::identity::random_id::RandomId>() }, net::identity::known_peers::PeerRejected::OtherIncarnation { me: any::<String>(), peer: any::<String>() }, net::identity::known_peers::PeerRejected::Emptied { me: any::<String>(), peer: any::<String>(), cluster: any::<Option<net::identity::random_id::RandomId>>() }, net::identity::known_peers::PeerRejected::OtherPast { me: any::<String>(), peer: any::<String>(), start: any::<u64>() }, net::identity::known_peers::PeerRejected::Removed { me: any::<String>(), peer: any::<String>() }, net::identity::known_peers::PeerRejected::NotAMember { me: any::<String>(), peer: any::<String>() }, net::identity::known_peers::PeerRejected::Forgetful { me: any::<String>(), peer: any::<String>(), why: any::<String>() }] }
fn f480(x: net::identity::known_peers::PeerRejected) -> impl Auto + Debug + Display + std::error::Error { x }
fn f481() { use netbelt::net::identity::peer_names::{PeerNames}; }
fn f482(a: &Path) -> Result<net::identity::peer_names::PeerNames, net::identity::data_dir::DataDirError> { net::identity::peer_names::PeerNames::open(a) }
fn f483<'s>(a: &'s net::identity::peer_names::PeerNames, b: &str) -> Option<&'s str> { net::identity::peer_names::PeerNames::of(a, b) }
fn f484(a: &mut net::identity::peer_names::PeerNames, b: BTreeMap<String, String>) -> Result<(), net::identity::data_dir::DataDirError> { net::identity::peer_names::PeerNames::set(a, b) }
fn f485(x: net::identity::peer_names::PeerNames) -> impl Auto + Debug { x }
fn f486() { use netbelt::net::identity::random_id::{InvalidRandomId, MemberAddr, RandomId}; }
fn f487() -> net::identity::random_id::InvalidRandomId { net::identity::random_id::InvalidRandomId }
fn f488(x: net::identity::random_id::InvalidRandomId) -> impl Auto + Clone + Copy + Debug + Display + std::error::Error { x }
fn f489() -> net::identity::random_id::MemberAddr { net::identity::random_id::MemberAddr { addr: any::<String>(), incarnation: any::<Option<net::identity::random_id::RandomId>>() } }
fn f490(a: &str) -> net::identity::random_id::MemberAddr { net::identity::random_id::MemberAddr::of(a) }
fn f491(x: net::identity::random_id::MemberAddr) -> impl Auto + Clone + Debug + Default + Display + Eq + PartialEq { x }
fn f492() -> net::identity::random_id::RandomId { net::identity::random_id::RandomId(any::<u64>()) }
fn f493(x: net::identity::random_id::RandomId) -> impl Auto + Clone + Copy + Debug + Display + Eq + PartialEq + TryFrom<String, Error = net::identity::random_id::InvalidRandomId> + for<'de> serde::de::Deserialize<'de> + serde::ser::Serialize + std::str::FromStr<Err = net::identity::random_id::InvalidRandomId> { x }
fn f494() { use netbelt::net::link::{KEEP_ALIVE, Outbox, ReceiveError, keep_up, receive}; }
const _: Duration = net::link::KEEP_ALIVE;
fn f496(a: &net::link::Outbox, b: &impl wire::Wire) { net::link::Outbox::put(a, b) }
fn f497(a: &net::link::Outbox) { net::link::Outbox::flush(a) }
fn f498(a: &net::link::Outbox) -> bool { net::link::Outbox::is_up(a) }
fn f499(a: &net::link::Outbox) -> u64 { net::link::Outbox::dropped(a) }
fn f500(x: net::link::Outbox) -> impl Auto + Debug + Default { x }
fn f501(x: net::link::ReceiveError) { match x { net::link::ReceiveError::Io { .. } | net::link::ReceiveError::Frame { .. } | net::link::ReceiveError::Message { .. } | net::link::ReceiveError::Stopped { .. } => {} } }
fn f502() -> [net::link::ReceiveError; 4] { [net::link::ReceiveError::Io(any::<std::io::Error>()), net::link::ReceiveError::Frame(any::<net::session::SessionError>()), net::link::ReceiveError::Message(any::<wire::WireError>()), net::link::ReceiveError::Stopped(any::<net::driver::Stopped>())] }
fn f503(x: net::link::ReceiveError) -> impl Debug + Display + From<net::driver::Stopped> + From<net::session::SessionError> + From<std::io::Error> + From<wire::WireError> + Send + Sync + Unpin + std::error::Error { x }
async fn f504<F, E>(a: &str, b: &net::link::Outbox, c: impl Fn() -> F) where F: Future<Output = Result<Option<(tokio::net::TcpStream, net::session::Session)>, E>>, E: Display { net::link::keep_up::<F, E>(a, b, c).await }
fn f505<F, E>(a: &str, b: &net::link::Outbox, c: impl Send + Sync + Fn() -> F) where F: Future<Output = Result<Option<(tokio::net::TcpStream, net::session::Session)>, E>>, E: Display, F: Send + Sync, E: Send + Sync { send(net::link::keep_up::<F, E>(a, b, c)); }
async fn f506<P>(a: P::Peer, b: (impl tokio::io::AsyncRead + Unpin, net::session::Session), c: &net::driver::Handle<P>) -> Result<(), net::link::ReceiveError> where P: protocol::Protocol<Message: wire::Wire> { net::link::receive::<P>(a, b, c).await }
fn f507() { use netbelt::net::links::{LinkState, Links}; }
fn f508() -> net::links::LinkState { net::links::LinkState { addr: any::<String>(), is_up: any::<bool>(), dropped: any::<u64>() } }
fn f509(x: net::links::LinkState) -> impl Auto + Clone + Debug { x }
fn f510<P: Copy + Ord, F>(a: &net::links::Links<P>, b: &BTreeMap<P, String>, c: impl Fn(P, String, std::sync::Arc<net::link::Outbox>) -> F) where F: Future<Output = ()> + Send + 'static { <net::links::Links<P>>::set::<F>(a, b, c) }
fn f511<P: Copy + Ord>(a: &net::links::Links<P>, b: P) -> bool { <net::links::Links<P>>::is_up(a, b) }
fn f512<P: Copy + Ord>(a: &net::links::Links<P>) -> BTreeMap<P, net::links::LinkState> { <net::links::Links<P>>::states(a) }
fn f513<P: protocol::Protocol<Message: wire::Wire>>(x: net::links::Links<P::Peer>) -> impl net::transport::Transport<P> { x }
fn f514<P: Debug>(x: net::links::Links<P>) -> impl Debug { x }
fn f515<P>(x: net::links::Links<P>) -> impl Clone + Default + RefUnwindSafe + Unpin + UnwindSafe { x }
fn f516<P>(x: net::links::Links<P>) -> impl Send + Sync where P: Send { x }
fn f517() { use netbelt::net::node::{run}; }
async fn f518<P, T, J, F>(a: net::driver::Driver<P, T, J, F>, b: tokio::task::JoinHandle<()>, c: tokio_util::sync::CancellationToken, d: impl Future<Output = ()> + Send + 'static, e: impl FnOnce(&net::disk::Error)) -> Result<(), net::disk::Error> where P: protocol::Protocol, T: net::transport::Transport<P>, J: net::writer::Journal<P::Record>, F: FnMut(P::Event) { net::node::run::<P, T, J, F>(a, b, c, d, e).await }
fn f519() { use netbelt::net::noise::{CompletedHandshake, End, HandshakeError, Introduction, Shaken, shake_hands}; }
fn f520<T>() -> net::noise::CompletedHandshake<T> { net::noise::CompletedHandshake { state: any::<std::sync::Arc<snow::StatelessTransportState>>(), admitted: any::<T>(), binding: any::<[u8; 32]>() } }
fn f521<T>(x: net::noise::CompletedHandshake<T>) -> impl Send where T: Send { x }
fn f522<T>(x: net::noise::CompletedHandshake<T>) -> impl Sync where T: Sync { x }
fn f523<T>(x: net::noise::CompletedHandshake<T>) -> impl Unpin where T: Unpin { x }
fn f524(x: net::noise::End) { match x { net::noise::End::Dials { .. } | net::noise::End::Listens { .. } => {} } }
fn f525() -> [net::noise::End; 2] { [net::noise::End::Dials, net::noise::End::Listens] }
fn f526(x: net::noise::End) { x as isize; }
fn f527(x: net::noise::End) -> impl Auto + Clone + Copy + Debug + Eq + PartialEq { x }
fn f528(x: net::noise::HandshakeError) { match x { net::noise::HandshakeError::Broken { .. } | net::noise::HandshakeError::Stranger { .. } | net::noise::HandshakeError::Forged { .. } | net::noise::HandshakeError::Unwanted { .. } | net::noise::HandshakeError::Refused { .. } => {} } }
fn f529() -> [net::noise::HandshakeError; 5] { [net::noise::HandshakeError::Broken(any::<std::io::Error>()), net::noise::HandshakeError::Stranger { expected: any::<String>(), said: any::<String>() }, net::noise::HandshakeError::Forged, net::noise::HandshakeError::Unwanted(any::<String>()), net::noise::HandshakeError::Refused(any::<String>())] }
fn f530(x: net::noise::HandshakeError) -> impl Debug + Display + From<std::io::Error> + Send + Sync + Unpin + std::error::Error { x }
fn f531<'a>() -> net::noise::Introduction<'a> { net::noise::Introduction { protocol: any::<&'a str>(), key: any::<&'a ed25519_dalek::SigningKey>(), hello: any::<&'a [u8]>() } }
fn f532<'a>(x: net::noise::Introduction<'a>) -> impl Auto { x }
fn f533<T>(x: net::noise::Shaken<T>) { let _: net::noise::CompletedHandshake<T> = x; }
async fn f534<T>(a: &mut (impl tokio::io::AsyncRead + tokio::io::AsyncWrite + Unpin), b: net::noise::End, c: &net::noise::Introduction<'_>, d: impl FnOnce(&ed25519_dalek::VerifyingKey, &[u8]) -> Result<T, String>) -> Result<net::noise::CompletedHandshake<T>, net::noise::HandshakeError> { net::noise::shake_hands::<T>(a, b, c, d).await }
fn f535() { use netbelt::net::pairing::{Cheated, Code, Nonce, Pairing, PairingMessage}; }
fn f536() -> net::pairing::Cheated { net::pairing::Cheated }
fn f537(x: net::pairing::Cheated) -> impl Auto + Clone + Copy + Debug + Display + Eq + PartialEq + std::error::Error { x }
fn f538() -> net::pairing::Code { net::pairing::Code(any::<u32>()) }
fn f539(x: net::pairing::Code) -> impl Auto + Clone + Copy + Debug + Display + Eq + PartialEq { x }
fn f540(x: net::pairing::Nonce) { let _: [u8; 16] = x; }
fn f541(a: net::noise::End, b: [u8; 32], c: net::pairing::Nonce) -> (net::pairing::Pairing, Option<net::pairing::PairingMessage>) { net::pairing::Pairing::new(a, b, c) }
fn f542(a: &mut net::pairing::Pairing, b: net::pairing::PairingMessage) -> Result<(Option<net::pairing::PairingMessage>, Option<net::pairing::Code>), net::pairing::Cheated> { net::pairing::Pairing::receive(a, b) }
fn f543(a: &mut net::pairing::Pairing, b: net::pairing::PairingMessage) -> Result<(Option<net::pairing::PairingMessage>, Option<net::pairing::Code>), net::pairing::Cheated> { net::pairing::Pairing::hear(a, b) }
fn f544(x: net::pairing::Pairing) -> impl Auto { x }
fn f545(x: net::pairing::PairingMessage) { match x { net::pairing::PairingMessage::Commitment { .. } | net::pairing::PairingMessage::Nonce { .. } | net::pairing::PairingMessage::Verdict { .. } => {} } }
fn f546() -> [net::pairing::PairingMessage; 3] { [net::pairing::PairingMessage::Commitment(any::<[u8; 32]>()), net::pairing::PairingMessage::Nonce(any::<net::pairing::Nonce>()), net::pairing::PairingMessage::Verdict(any::<bool>())] }
fn f547(x: net::pairing::PairingMessage) -> impl Auto + Clone + Copy + Debug + Eq + PartialEq + wire::Wire { x }
fn f548() { use netbelt::net::peer_addrs::{PeerAddrs, is_addr}; }
const fn f549<P: Copy + Ord>(a: BTreeMap<P, String>) -> net::peer_addrs::PeerAddrs<P> { <net::peer_addrs::PeerAddrs<P>>::given(a) }
fn f550<P: Copy + Ord>(a: &mut net::peer_addrs::PeerAddrs<P>, b: P, c: &str) -> bool { <net::peer_addrs::PeerAddrs<P>>::called(a, b, c) }
fn f551<P: Copy + Ord>(a: &mut net::peer_addrs::PeerAddrs<P>, b: impl Fn(P) -> bool, c: impl Fn(P) -> bool) { <net::peer_addrs::PeerAddrs<P>>::forget(a, b, c) }
fn f552<P: Copy + Ord>(a: &mut net::peer_addrs::PeerAddrs<P>, b: BTreeSet<P>) { <net::peer_addrs::PeerAddrs<P>>::cut(a, b) }
fn f553<P: Copy + Ord>(a: &net::peer_addrs::PeerAddrs<P>, b: P) -> bool { <net::peer_addrs::PeerAddrs<P>>::is_cut(a, b) }
fn f554<P: Copy + Ord>(a: &net::peer_addrs::PeerAddrs<P>, b: BTreeMap<P, String>) -> BTreeMap<P, String> { <net::peer_addrs::PeerAddrs<P>>::to_dial(a, b) }
fn f555<P: Clone>(x: net::peer_addrs::PeerAddrs<P>) -> impl Clone { x }
fn f556<P: Debug>(x: net::peer_addrs::PeerAddrs<P>) -> impl Debug { x }
fn f557<P>(x: net::peer_addrs::PeerAddrs<P>) -> impl Unpin { x }
fn f558<P>(x: net::peer_addrs::PeerAddrs<P>) -> impl RefUnwindSafe + UnwindSafe where P: RefUnwindSafe { x }
fn f559<P>(x: net::peer_addrs::PeerAddrs<P>) -> impl Send where P: Send { x }
fn f560<P>(x: net::peer_addrs::PeerAddrs<P>) -> impl Sync where P: Sync { x }
fn f561(a: &str) -> bool { net::peer_addrs::is_addr(a) }
fn f562() { use netbelt::net::place::{OutOfReach, ServerAddress, local_toward}; }
fn f563() { use netbelt::net::receiver::{Datagram, Destination, Details, Receiver, ask_for_buffer}; }
fn f564<'a>() -> net::receiver::Datagram<'a> { net::receiver::Datagram { bytes: any::<&'a [u8]>(), len: any::<usize>(), from: any::<SocketAddr>(), at: any::<Option<Duration>>(), to: any::<Option<net::receiver::Destination>>(), hops: any::<Option<u8>>(), class: any::<Option<u8>>() } }
const fn f565<'a>(a: &'a [u8], b: usize, c: SocketAddr) -> net::receiver::Datagram<'a> { <net::receiver::Datagram<'a>>::new(a, b, c) }
const fn f566<'a>(a: &net::receiver::Datagram<'a>) -> bool { <net::receiver::Datagram<'a>>::is_truncated(a) }
fn f567<'a>(x: net::receiver::Datagram<'a>) -> impl Auto + Clone + Copy + Debug { x }
fn f568() -> net::receiver::Destination { net::receiver::Destination { ip: any::<std::net::IpAddr>(), local: any::<std::net::IpAddr>(), interface: any::<u32>() } }
fn f569(x: net::receiver::Destination) -> impl Auto + Clone + Copy + Debug + Eq + PartialEq { x }
fn f570(x: net::receiver::Details) { match x { net::receiver::Details::None { .. } | net::receiver::Details::Time { .. } | net::receiver::Details::Destination { .. } | net::receiver::Details::Header { .. } => {} } }
fn f571() -> [net::receiver::Details; 4] { [net::receiver::Details::None, net::receiver::Details::Time, net::receiver::Details::Destination, net::receiver::Details::Header] }
fn f572(x: net::receiver::Details) { x as isize; }
fn f573(x: net::receiver::Details) -> impl Auto + Clone + Copy + Debug + Eq + Ord + PartialEq + PartialOrd { x }
fn f574(a: usize, b: usize, c: net::receiver::Details) -> net::receiver::Receiver { net::receiver::Receiver::new(a, b, c) }
fn f575(a: &mut net::receiver::Receiver, b: &tokio::net::UdpSocket) -> std::io::Result<()> { net::receiver::Receiver::ask_for_times(a, b) }
async fn f576(a: &mut net::receiver::Receiver, b: &tokio::net::UdpSocket, c: usize, d: impl FnMut(net::receiver::Datagram<'_>)) -> std::io::Result<usize> { net::receiver::Receiver::receive(a, b, c, d).await }
fn f577(a: &mut net::receiver::Receiver, b: &tokio::net::UdpSocket, c: usize, d: impl Send + Sync + FnMut(net::receiver::Datagram<'_>)) { send(net::receiver::Receiver::receive(a, b, c, d)); }
fn f578(a: &mut net::receiver::Receiver, b: &tokio::net::UdpSocket, c: usize, d: impl FnMut(net::receiver::Datagram<'_>)) -> std::io::Result<usize> { net::receiver::Receiver::take(a, b, c, d) }
fn f579(x: net::receiver::Receiver) -> impl Auto + Debug { x }
fn f580(a: &socket2::Socket, b: usize) -> std::io::Result<()> { net::receiver::ask_for_buffer(a, b) }
fn f581() { use netbelt::net::session::{Noise, Session, SessionError, Tls}; }
fn f582(x: net::session::Noise) -> impl Send + Sync + Unpin { x }
fn f583(x: net::session::Session) { match x { net::session::Session::Plain { .. } | net::session::Session::Noise { .. } | net::session::Session::Tls { .. } => {} } }
fn f584() -> [net::session::Session; 3] { [net::session::Session::Plain, net::session::Session::Noise(any::<net::session::Noise>()), net::session::Session::Tls(any::<net::session::Tls>())] }
fn f585(a: std::sync::Arc<snow::StatelessTransportState>, b: usize) -> net::session::Session { net::session::Session::noise(a, b) }
fn f586(a: &mut net::session::Session, b: &mut bytes::BytesMut, c: &impl wire::Wire) { net::session::Session::seal(a, b, c) }
fn f587(a: &mut net::session::Session, b: &mut bytes::BytesMut) -> Result<Option<Bytes>, net::session::SessionError> { net::session::Session::open(a, b) }
fn f588(x: net::session::Session) -> impl Debug + Default + Send + Sync + Unpin { x }
fn f589(x: net::session::SessionError) { match x { net::session::SessionError::Envelope { .. } | net::session::SessionError::Forged { .. } => {} } }
fn f590() -> [net::session::SessionError; 2] { [net::session::SessionError::Envelope(any::<wire::envelope::EnvelopeError>()), net::session::SessionError::Forged] }
fn f591(x: net::session::SessionError) -> impl Auto + Clone + Debug + Display + Eq + From<wire::envelope::EnvelopeError> + PartialEq + std::error::Error { x }
fn f592(x: net::session::Tls) -> impl Send + Sync + Unpin { x }
fn f593() { use netbelt::net::tcp::{Acceptor, ConnectError, Listen, bind, connect, connect_from, connect_to, dial, failed, keep_alive, most_connections}; }
const fn f594<L: net::tcp::Listen>(a: L) -> net::tcp::Acceptor<L> { <net::tcp::Acceptor<L>>::new(a) }
async fn f595<L: net::tcp::Listen>(a: &mut net::tcp::Acceptor<L>) -> (tokio::net::TcpStream, L::Peer) { <net::tcp::Acceptor<L>>::next(a).await }
fn f596<L: Debug>(x: net::tcp::Acceptor<L>) -> impl Debug { x }
fn f597<L>(x: net::tcp::Acceptor<L>) -> impl RefUnwindSafe where L: RefUnwindSafe { x }
fn f598<L>(x: net::tcp::Acceptor<L>) -> impl Send where L: Send { x }
fn f599<L>(x: net::tcp::Acceptor<L>) -> impl Sync where L: Sync { x }
fn f600<L>(x: net::tcp::Acceptor<L>) -> impl Unpin where L: Unpin { x }
fn f601<L>(x: net::tcp::Acceptor<L>) -> impl UnwindSafe where L: UnwindSafe { x }
fn f602(x: net::tcp::ConnectError) { match x { net::tcp::ConnectError::Resolve { .. } | net::tcp::ConnectError::Refused { .. } | net::tcp::ConnectError::TimedOut { .. } | net::tcp::ConnectError::Local { .. } | net::tcp::ConnectError::Unreachable { .. } => {} } }
fn f603() -> [net::tcp::ConnectError; 5] { [net::tcp::ConnectError::Resolve(any::<net::address::ResolveError>()), net::tcp::ConnectError::Refused { addr: any::<String>() }, net::tcp::ConnectError::TimedOut { addr: any::<String>(), after: any::<Duration>() }, net::tcp::ConnectError::Local { addr: any::<String>(), source: any::<std::io::Error>() }, net::tcp::ConnectError::Unreachable { addr: any::<String>(), source: any::<std::io::Error>() }] }
fn f604(x: net::tcp::ConnectError) -> impl Debug + Display + From<net::address::ResolveError> + Send + Sync + Unpin + std::error::Error { x }
fn f605() { struct User<Own, OwnPeer>(Own, OwnPeer); impl<Own, OwnPeer> net::tcp::Listen for User<Own, OwnPeer> { type Peer = OwnPeer; fn accept(&self) -> impl Future<Output = std::io::Result<(tokio::net::TcpStream, Self::Peer)>> + Send { std::future::pending() } } }
fn f606<Own: net::tcp::Listen>(a: &Own) -> impl Future<Output = std::io::Result<(tokio::net::TcpStream, Own::Peer)>> + Send { <Own as net::tcp::Listen>::accept(a) }
fn f607(x: tokio::net::TcpListener) -> impl net::tcp::Listen<Peer = SocketAddr> { x }
fn f608(a: &str, b: &[SocketAddr]) -> Result<tokio::net::TcpListener, net::bind::BindError> { net::tcp::bind(a, b) }
async fn f609(a: &str, b: Duration) -> Result<tokio::net::TcpStream, net::tcp::ConnectError> { net::tcp::connect(a, b).await }
fn f610(a: &str, b: Duration) { send(net::tcp::connect(a, b)); }
async fn f611(a: SocketAddr, b: &[SocketAddr]) -> std::io::Result<tokio::net::TcpStream> { net::tcp::connect_from(a, b).await }
fn f612(a: SocketAddr, b: &[SocketAddr]) { send(net::tcp::connect_from(a, b)); }
async fn f613(a: &[SocketAddr]) -> std::io::Result<tokio::net::TcpStream> { net::tcp::connect_to(a).await }
fn f614(a: &[SocketAddr]) { send(net::tcp::connect_to(a)); }
async fn f615(a: &str) -> std::io::Result<tokio::net::TcpStream> { net::tcp::dial(a).await }
fn f616(a: &str) { send(net::tcp::dial(a)); }
fn f617(a: &str, b: Duration, c: std::io::Error) -> net::tcp::ConnectError { net::tcp::failed(a, b, c) }
fn f618(a: &tokio::net::TcpStream, b: Duration) -> std::io::Result<()> { net::tcp::keep_alive(a, b) }
fn f619(a: usize) -> usize { net::tcp::most_connections(a) }
fn f620() { use netbelt::net::tcp_info::{Info, TcpInfo}; }
fn f621() -> net::tcp_info::Info { net::tcp_info::Info }
fn f622(x: net::tcp_info::Info) -> impl Auto + Clone + Copy + Debug + Eq + Hash + PartialEq + nix::sys::socket::GetSockOpt { x }
fn f623() -> net::tcp_info::TcpInfo { net::tcp_info::TcpInfo { retransmits: any::<u64>(), rtt: any::<Duration>(), cwnd: any::<u64>() } }
fn f624(a: &tokio::net::TcpStream) -> Option<net::tcp_info::TcpInfo> { net::tcp_info::TcpInfo::of(a) }
fn f625(x: net::tcp_info::TcpInfo) -> impl Auto + Clone + Copy + Debug + Default + Eq + PartialEq { x }
fn f626() { use netbelt::net::tls::{Key, KeyError, Keyring, Node, key, keyring}; }
fn f627() -> Result<net::tls::Key, net::tls::KeyError> { net::tls::Key::generate() }
fn f628(a: &[u8]) -> Result<Vec<net::tls::Key>, net::tls::KeyError> { net::tls::Key::parse_all(a) }
fn f629<'s>(a: &'s net::tls::Key) -> &'s str { net::tls::Key::name(a) }
fn f630<'s>(a: &'s net::tls::Key) -> &'s str { net::tls::Key::token(a) }
const fn f631(a: &net::tls::Key) -> bool { net::tls::Key::can_sign(a) }
fn f632(a: &net::tls::Key) -> String { net::tls::Key::node_file(a) }
fn f633(a: &net::tls::Key) -> String { net::tls::Key::client_file(a) }
fn f634(x: net::tls::Key) -> impl Debug + Send + Sync + Unpin { x }
fn f635(x: net::tls::KeyError) { match x { net::tls::KeyError::Empty { .. } | net::tls::KeyError::Damaged { .. } | net::tls::KeyError::Foreign { .. } | net::tls::KeyError::Create { .. } => {} } }
fn f636() -> [net::tls::KeyError; 4] { [net::tls::KeyError::Empty, net::tls::KeyError::Damaged, net::tls::KeyError::Foreign, net::tls::KeyError::Create(any::<_>())] }
fn f637(x: net::tls::KeyError) -> impl Auto + Debug + Display + std::error::Error { x }
fn f638(a: Vec<net::tls::Key>, b: Option<net::tls::Node>) -> Result<net::tls::Keyring, net::tls::KeyError> { net::tls::Keyring::new(a, b) }
fn f639(a: net::tls::Keyring) { net::tls::Keyring::install(a) }
fn f640(a: &net::tls::Keyring) -> Vec<String> { net::tls::Keyring::names(a) }
fn f641(x: net::tls::Keyring) -> impl Debug + Send + Sync + Unpin { x }
fn f642() -> net::tls::Node { net::tls::Node { id: any::<node_id::NodeId>(), hosts: any::<BTreeSet<String>>(), allows_plain: any::<bool>() } }
fn f643(x: net::tls::Node) -> impl Auto + Debug { x }
fn f644() { use netbelt::net::tls::key::{Key, KeyError}; }
fn f645() { use netbelt::net::tls::keyring::{Keyring, Node}; }
fn f646() { use netbelt::net::transport::{Transport}; }
fn f647() { struct User<Own>(Own); impl<P: protocol::Protocol, Own> net::transport::Transport<P> for User<Own> { fn put(&mut self, _: P::Peer, _: &P::Message) { any() } fn flush(&mut self) { any() } } }
fn f648<P: protocol::Protocol>(x: &dyn net::transport::Transport<P>) {}
fn f649<P: protocol::Protocol, Own: net::transport::Transport<P>>(a: &mut Own, b: P::Peer, c: &P::Message) { <Own as net::transport::Transport<P>>::put(a, b, c) }
fn f650<P: protocol::Protocol, Own: net::transport::Transport<P>>(a: &mut Own) { <Own as net::transport::Transport<P>>::flush(a) }
fn f651() { use netbelt::net::trouble::{FaultyTransport, Trouble}; }
fn f652() { use netbelt::net::udp::{Udp, UdpMetrics}; }
fn f653(a: &str, b: &[SocketAddr]) -> Result<net::udp::Udp, net::bind::BindError> { net::udp::Udp::bind(a, b) }
fn f654(a: &net::udp::Udp) -> std::io::Result<SocketAddr> { net::udp::Udp::local_addr(a) }
const fn f655<'s>(a: &'s net::udp::Udp) -> &'s net::udp::UdpMetrics { net::udp::Udp::metrics(a) }
async fn f656<P>(a: &net::udp::Udp, b: &net::driver::Handle<P>) -> std::io::Result<()> where P: protocol::Protocol<Peer: From<SocketAddr>, Message: wire::Wire> { net::udp::Udp::receive::<P>(a, b).await }
fn f657(x: net::udp::Udp) -> impl Auto + Clone + Debug { x }
fn f658<P: protocol::Protocol<Peer: Into<SocketAddr>, Message: wire::Wire>>(x: net::udp::Udp) -> impl net::transport::Transport<P> { x }
fn f659() -> net::udp::UdpMetrics { net::udp::UdpMetrics { bad: any::<_>(), unsent: any::<_>() } }
fn f660(x: net::udp::UdpMetrics) -> impl Auto + Clone + Debug + Default { x }
fn f661() { use netbelt::net::unix::{ListenError, Listener, MAX_PATH, connect}; }
fn f662(x: net::unix::ListenError) { match x { net::unix::ListenError::Taken { .. } | net::unix::ListenError::NoSocket { .. } | net::unix::ListenError::Io { .. } => {} } }
fn f663() -> [net::unix::ListenError; 3] { [net::unix::ListenError::Taken, net::unix::ListenError::NoSocket, net::unix::ListenError::Io(any::<std::io::Error>())] }
fn f664(x: net::unix::ListenError) -> impl Debug + Display + From<std::io::Error> + Send + Sync + Unpin + std::error::Error { x }
async fn f665(a: &Path) -> Result<net::unix::Listener, net::unix::ListenError> { net::unix::Listener::bind(a).await }
fn f666(a: &Path) { send(net::unix::Listener::bind(a)); }
fn f667(x: net::unix::Listener) -> impl Auto + Debug + net::tcp::Listen<Peer = Option<i32>> { x }
const _: usize = net::unix::MAX_PATH;
async fn f669(a: &Path) -> std::io::Result<tokio::net::TcpStream> { net::unix::connect(a).await }
fn f670(a: &Path) { send(net::unix::connect(a)); }
fn f671() { use netbelt::net::writer::{DiskMetrics, Journal, NoJournal, RecordKind, Writer, write_now}; }
fn f672(x: net::writer::DiskMetrics) { let _: _ = x.fsync_seconds; let _: _ = x.batch_entries; let _: _ = x.segments; let _: _ = x.snapshots; }
fn f673(a: &net::writer::DiskMetrics) -> Duration { net::writer::DiskMetrics::pending_write_time(a) }
fn f674(a: &net::writer::DiskMetrics) -> Duration { net::writer::DiskMetrics::in_hand(a) }
fn f675(a: &net::writer::DiskMetrics) -> Option<u64> { net::writer::DiskMetrics::last_fsync_us(a) }
fn f676(a: &net::writer::DiskMetrics) -> Option<String> { net::writer::DiskMetrics::stall_reason(a) }
fn f677(a: &net::writer::DiskMetrics) -> Option<String> { net::writer::DiskMetrics::stands_still(a) }
fn f678(x: net::writer::DiskMetrics) -> impl Clone + Debug + Default + Send + Sync + Unpin { x }
fn f679() { struct User<Own>(Own); impl<R, Own> net::writer::Journal<R> for User<Own> { fn write(&mut self, _: Vec<R>) { any() } fn is_writing(&self) -> bool { any() } fn is_done(&self) -> bool { any() } fn done(&mut self) -> impl Future<Output = Result<(), net::disk::Error>> { async { any() } } } }
fn f680<R, Own: net::writer::Journal<R>>(a: &mut Own, b: Vec<R>) { <Own as net::writer::Journal<R>>::write(a, b) }
fn f681<R, Own: net::writer::Journal<R>>(a: &Own) -> bool { <Own as net::writer::Journal<R>>::is_writing(a) }
fn f682<R, Own: net::writer::Journal<R>>(a: &Own) -> bool { <Own as net::writer::Journal<R>>::is_done(a) }
fn f683<R, Own: net::writer::Journal<R>>(a: &mut Own) -> impl Future<Output = Result<(), net::disk::Error>> { <Own as net::writer::Journal<R>>::done(a) }
fn f684<R, J: net::writer::Journal<R>>(x: Option<J>) -> impl net::writer::Journal<R> { x }
fn f685() -> net::writer::NoJournal { net::writer::NoJournal }
fn f686(x: net::writer::NoJournal) -> impl Auto + Clone + Copy + Debug + net::writer::Journal<protocol::NoRecord> { x }
fn f687<R>() -> net::writer::RecordKind<R> { net::writer::RecordKind { entries: any::<fn(&R) -> usize>(), begins: any::<fn(&R) -> bool>(), completes: any::<fn(&R) -> bool>() } }
fn f688<R: Debug>(x: net::writer::RecordKind<R>) -> impl Debug { x }
fn f689<R>(x: net::writer::RecordKind<R>) -> impl Auto + Default { x }
fn f690<R: wire::Wire + Send + 'static>(a: net::disk::Log, b: net::writer::DiskMetrics, c: net::writer::RecordKind<R>) -> std::io::Result<net::writer::Writer<R>> { <net::writer::Writer<R>>::start(a, b, c) }
fn f691<R: Debug>(x: net::writer::Writer<R>) -> impl Debug { x }
fn f692<R>(x: net::writer::Writer<R>) -> impl Unpin + net::writer::Journal<R> { x }
fn f693<R>(x: net::writer::Writer<R>) -> impl Send + Sync where R: Send { x }
fn f694(a: &mut net::disk::Log, b: &impl wire::Wire) -> Result<(), net::disk::Error> { net::writer::write_now(a, b) }
fn f695() { use netbelt_net::{datagram, http, net, threads}; }
fn f696() { use netbelt_net::datagram::{Error, capture, group, receiver, reply, runs, sender, socket, stamp, table}; }
fn f697() { use netbelt_net::datagram::capture::{append, file_header, whole_length}; }
fn f698() { use netbelt_net::datagram::group::{Group}; }
fn f699() { use netbelt_net::datagram::receiver::{Datagram, Destination, Details, Receiver, ask_for_buffer}; }
fn f700() { use netbelt_net::datagram::reply::{RateLimit, Withheld, answer, may_answer, send}; }
fn f701() { use netbelt_net::datagram::runs::{Run, Runs}; }
fn f702() { use netbelt_net::datagram::sender::{Options, Pace, Sender, longest}; }
fn f703() { use netbelt_net::datagram::socket::{Interface, Listen, granted_buffer, interface, listen, own_addresses, own_interfaces}; }
fn f704() { use netbelt_net::datagram::stamp::{Machine, STAMP_BYTES, Stamp}; }
fn f705() { use netbelt_net::datagram::table::{dropped, is_unsent}; }
fn f706() { use netbelt_net::http::{bully, client, feed, kv, loader, machine, page, raft, replica, reply, roster, server, upgrade}; }
fn f707() { use netbelt_net::http::bully::{Api, BullyProtocol, CommandState, NodeInfo, PROTOCOL, Publisher, name_of}; }
fn f708() { use netbelt_net::http::client::{Client, ClientError, Response, Stream}; }
fn f709() { use netbelt_net::http::feed::{Feed}; }
fn f710() { use netbelt_net::http::kv::{IDEMPOTENCY_KEY}; }
fn f711() { use netbelt_net::http::loader::{Connection, Response}; }
fn f712() { use netbelt_net::http::machine::{Halted}; }
fn f713() { use netbelt_net::http::page::{Page}; }
fn f714() { use netbelt_net::http::raft::{Api, Dialler, Members, NodeInfo, Subscribers, backup, dial}; }
fn f715() { use netbelt_net::http::raft::backup::{LAST, THROUGH}; }
fn f716() { use netbelt_net::http::replica::{Api, NodeInfo, ReplicaProtocol, SEMI_SYNC_WITHOUT_VOTE, Subscribers, event_json, feed, goes_on_alone, minority_leader_warning, rejected, told}; }
fn f717() { use netbelt_net::http::replica::event_json::{not_saved, of, rejected, warning}; }
fn f718() { use netbelt_net::http::replica::feed::{Feed}; }
fn f719() { use netbelt_net::http::replica::rejected::{RejectedFiles, Saved}; }
fn f720() { use netbelt_net::http::replica::told::{not_saved, of, rejected, warning}; }
fn f721() { use netbelt_net::http::reply::{Body, BrokenOff, Reply}; }
fn f722() { use netbelt_net::http::roster::{CHANGES, NameLookup, PeerReport, Roster, RosterProtocol, Settings}; }
fn f723() { use netbelt_net::http::server::{AsyncHandler, serve}; }
fn f724() { use netbelt_net::http::upgrade::{DialError, PeerProtocol, Version}; }
fn f725() { use netbelt_net::net::{address, advertise, beacon, bind, disk, driver, fault_injection, full_disk, identity, link, links, node, noise, pairing, peer_addrs, place, receiver, session, tcp, tcp_info, tls, transport, trouble, udp, unix, writer}; }
fn f726() { use netbelt_net::net::address::{ResolveError, resolve, without_zone}; }
fn f727() { use netbelt_net::net::advertise::{OutOfReach, ServerAddress, local_toward}; }
fn f728() { use netbelt_net::net::beacon::{Beacon, MOST_PEERS}; }
fn f729() { use netbelt_net::net::bind::{BindError, another_may_do, may_try_next_address}; }
fn f730() { use netbelt_net::net::disk::{Batch, Cut, Error, Log, LogOffset, Options, Records, Recovery, Reserve}; }
fn f731() { use netbelt_net::net::driver::{Driver, Handle, Stopped}; }
fn f732() { use netbelt_net::net::fault_injection::{FaultyTransport, Trouble}; }
fn f733() { use netbelt_net::net::full_disk::{compact}; }
fn f734() { use netbelt_net::net::identity::{boot_history, cluster, data_dir, known_peers, peer_names, random_id}; }
fn f735() { use netbelt_net::net::identity::boot_history::{Boot, BootHistory, InvalidBootHistory}; }
fn f736() { use netbelt_net::net::identity::cluster::{Cluster, ClusterInfo, Word}; }
fn f737() { use netbelt_net::net::identity::data_dir::{Claim, DataDir, DataDirError, FORMAT, Remains, VERSION, owner}; }
fn f738() { use netbelt_net::net::identity::known_peers::{Hello, Known, KnownPeers, Membership, PeerRejected}; }
fn f739() { use netbelt_net::net::identity::peer_names::{PeerNames}; }
fn f740() { use netbelt_net::net::identity::random_id::{InvalidRandomId, MemberAddr, RandomId}; }
fn f741() { use netbelt_net::net::link::{KEEP_ALIVE, Outbox, ReceiveError, keep_up, receive}; }
fn f742() { use netbelt_net::net::links::{LinkState, Links}; }
fn f743() { use netbelt_net::net::node::{run}; }
fn f744() { use netbelt_net::net::noise::{CompletedHandshake, End, HandshakeError, Introduction, Shaken, shake_hands}; }
fn f745() { use netbelt_net::net::pairing::{Cheated, Code, Nonce, Pairing, PairingMessage}; }
fn f746() { use netbelt_net::net::peer_addrs::{PeerAddrs, is_addr}; }
fn f747() { use netbelt_net::net::place::{OutOfReach, ServerAddress, local_toward}; }
fn f748() { use netbelt_net::net::receiver::{Datagram, Destination, Details, Receiver, ask_for_buffer}; }
fn f749() { use netbelt_net::net::session::{Noise, Session, SessionError, Tls}; }
fn f750() { use netbelt_net::net::tcp::{Acceptor, ConnectError, Listen, bind, connect, connect_from, connect_to, dial, failed, keep_alive, most_connections}; }
fn f751() { use netbelt_net::net::tcp_info::{Info, TcpInfo}; }
fn f752() { use netbelt_net::net::tls::{Key, KeyError, Keyring, Node, key, keyring}; }
fn f753() { use netbelt_net::net::tls::key::{Key, KeyError}; }
fn f754() { use netbelt_net::net::tls::keyring::{Keyring, Node}; }
fn f755() { use netbelt_net::net::transport::{Transport}; }
fn f756() { use netbelt_net::net::trouble::{FaultyTransport, Trouble}; }
fn f757() { use netbelt_net::net::udp::{Udp, UdpMetrics}; }
fn f758() { use netbelt_net::net::unix::{ListenError, Listener, MAX_PATH, connect}; }
fn f759() { use netbelt_net::net::writer::{DiskMetrics, Journal, NoJournal, RecordKind, Writer, write_now}; }
fn f760() { use netbelt_net::threads::{blocking, explain, local_runtime, look_up, none_left, runtime, spawn, with_runtime}; }
fn f761() { use netbelt::threads::{blocking, explain, local_runtime, look_up, none_left, runtime, spawn, with_runtime}; }
async fn f762<T: Send + 'static>(a: &str, b: impl FnOnce() -> std::io::Result<T> + Send + 'static) -> std::io::Result<T> { threads::blocking::<T>(a, b).await }
fn f763<T: Send + 'static>(a: &str, b: impl FnOnce() -> std::io::Result<T> + Send + 'static) { send(threads::blocking::<T>(a, b)); }
fn f764(a: std::io::Error) -> std::io::Error { threads::explain(a) }
fn f765() -> std::io::Result<tokio::runtime::LocalRuntime> { threads::local_runtime() }
async fn f766(a: &str, b: u16) -> std::io::Result<Vec<SocketAddr>> { threads::look_up(a, b).await }
fn f767(a: &str, b: u16) { send(threads::look_up(a, b)); }
fn f768(a: &std::io::Error) -> bool { threads::none_left(a) }
fn f769() -> std::io::Result<tokio::runtime::Runtime> { threads::runtime() }
fn f770<T: Send + 'static>(a: &str, b: impl FnOnce() -> T + Send + 'static) -> std::io::Result<std::thread::JoinHandle<T>> { threads::spawn::<T>(a, b) }
fn f771<T: Send + 'static>(a: &str, b: impl FnOnce(&tokio::runtime::Runtime) -> T + Send + 'static) -> std::io::Result<(tokio::runtime::Handle, std::thread::JoinHandle<T>)> { threads::with_runtime::<T>(a, b) }
