// Generated: what a program could write against 2eeec434. See ../main.rs.
use crate::prelude::*;
fn f0() { use netbelt::bully::{Body, Bully, Command, Config, ConfigError, Counters, Event, Id, InvalidId, Message, Promise, Reason, RoleName, Rule, Term, Timer, UnknownRule, invariants, wire}; }
fn f1(x: bully::Body) { match x { bully::Body::Election { .. } | bully::Body::Answer { .. } | bully::Body::Willing { .. } | bully::Body::Claim { .. } | bully::Body::Promise { .. } | bully::Body::Coordinator { .. } | bully::Body::Following { .. } | bully::Body::Alive { .. } | bully::Body::Released { .. } => {} } }
fn f2() -> [bully::Body; 9] { [bully::Body::Election, bully::Body::Answer, bully::Body::Willing, bully::Body::Claim { sent: any::<protocol::Time>() }, bully::Body::Promise { sent: any::<protocol::Time>() }, bully::Body::Coordinator { sent: any::<protocol::Time>(), reason: any::<bully::Reason>() }, bully::Body::Following { sent: any::<protocol::Time>() }, bully::Body::Alive, bully::Body::Released { reason: any::<bully::Reason>() }] }
fn f3(x: bully::Body) -> impl Auto + Clone + Copy + Debug + Eq + Hash + PartialEq { x }
fn f4(a: bully::Config, b: impl IntoIterator<Item = bully::Promise>) -> Result<bully::Bully, bully::ConfigError> { bully::Bully::recover(a, b) }
fn f5(a: bully::Bully) -> bully::Bully { bully::Bully::without_memory(a) }
const fn f6<'s>(a: &'s bully::Bully) -> &'s bully::Config { bully::Bully::config(a) }
const fn f7(a: &bully::Bully) -> bully::RoleName { bully::Bully::role(a) }
fn f8(a: &bully::Bully) -> bully::Term { bully::Bully::term(a) }
const fn f9(a: &bully::Bully) -> Option<bully::Promise> { bully::Bully::promise(a) }
fn f10(a: &bully::Bully) -> Option<bully::Id> { bully::Bully::leader(a) }
fn f11(a: &bully::Bully) -> impl Iterator<Item = (bully::Id, bool)> { bully::Bully::peers(a) }
fn f12(a: &bully::Bully) { send(bully::Bully::peers(a)); }
fn f13(a: &bully::Bully) -> Option<protocol::Time> { bully::Bully::leads_until(a) }
const fn f14(a: &bully::Bully) -> bully::Counters { bully::Bully::counters(a) }
fn f15(x: bully::Bully) -> impl Auto + Clone + Debug + Eq + Hash + PartialEq + protocol::Protocol<Peer = bully::Id, Message = bully::Message, Command = bully::Command, Timer = bully::Timer, Record = bully::Promise, Event = bully::Event> + sim::observe::Observable { x }
fn f16(x: bully::Command) { match x { bully::Command::Resign { .. } | bully::Command::Lose { .. } | bully::Command::Ended { .. } => {} } }
fn f17() -> [bully::Command; 3] { [bully::Command::Resign, bully::Command::Lose { rest: any::<Duration>() }, bully::Command::Ended] }
fn f18(x: bully::Command) -> impl Auto + Clone + Copy + Debug + Eq + PartialEq { x }
fn f19() -> bully::Config { bully::Config { id: any::<bully::Id>(), peers: any::<BTreeSet<bully::Id>>(), rule: any::<bully::Rule>(), quorum: any::<bool>(), sticky: any::<bool>(), heartbeat: any::<Duration>(), timeout: any::<Duration>(), grace: any::<Duration>() } }
fn f20(a: bully::Id, b: impl IntoIterator<Item = bully::Id>) -> bully::Config { bully::Config::new(a, b) }
fn f21(a: &bully::Config) -> Result<(), bully::ConfigError> { bully::Config::validate(a) }
fn f22(a: &bully::Config) -> Duration { bully::Config::lease(a) }
fn f23(a: &bully::Config) -> std::ops::RangeInclusive<Duration> { bully::Config::silence(a) }
fn f24(a: &bully::Config) -> Duration { bully::Config::margin(a) }
fn f25(x: bully::Config) -> impl Auto + Clone + Debug + Eq + Hash + PartialEq { x }
fn f26(x: bully::ConfigError) { match x { bully::ConfigError::OwnPeer { .. } | bully::ConfigError::NoHeartbeat { .. } | bully::ConfigError::TimeoutTooShort { .. } => {} } }
fn f27() -> [bully::ConfigError; 3] { [bully::ConfigError::OwnPeer(any::<bully::Id>()), bully::ConfigError::NoHeartbeat, bully::ConfigError::TimeoutTooShort { heartbeat: any::<Duration>(), grace: any::<Duration>(), timeout: any::<Duration>() }] }
fn f28(x: bully::ConfigError) -> impl Auto + Debug + Display + Eq + PartialEq + std::error::Error { x }
fn f29() -> bully::Counters { bully::Counters { elections: any::<u64>(), bad_messages: any::<u64>() } }
fn f30(x: bully::Counters) -> impl Auto + Clone + Copy + Debug + Default + Eq + Hash + PartialEq { x }
fn f31(x: bully::Event) { match x { bully::Event::Election { .. } | bully::Event::Leader { .. } | bully::Event::StepDown { .. } | bully::Event::PeerDown { .. } | bully::Event::PeerUp { .. } => {} } }
fn f32() -> [bully::Event; 5] { [bully::Event::Election { reason: any::<bully::Reason>() }, bully::Event::Leader { leader: any::<bully::Id>(), term: any::<bully::Term>(), reason: any::<bully::Reason>() }, bully::Event::StepDown { term: any::<bully::Term>(), reason: any::<bully::Reason>() }, bully::Event::PeerDown { peer: any::<bully::Id>() }, bully::Event::PeerUp { peer: any::<bully::Id>() }] }
fn f33(x: bully::Event) -> impl Auto + Clone + Copy + Debug + Eq + PartialEq { x }
fn f34() -> bully::Id { bully::Id(any::<u64>()) }
fn f35(x: bully::Id) -> impl Auto + Clone + Copy + Debug + Display + Eq + Hash + Ord + PartialEq + PartialOrd + std::str::FromStr<Err = bully::InvalidId> { x }
fn f36(x: bully::InvalidId) -> impl Auto + Debug + Display + std::error::Error { x }
fn f37() -> bully::Message { bully::Message { term: any::<bully::Term>(), body: any::<bully::Body>() } }
fn f38(x: bully::Message) -> impl Auto + Clone + Copy + Debug + Eq + Hash + PartialEq + wire::Wire { x }
fn f39() -> bully::Promise { bully::Promise { term: any::<bully::Term>(), to: any::<bully::Id>() } }
fn f40(x: bully::Promise) -> impl Auto + Clone + Copy + Debug + Eq + Hash + PartialEq + wire::Wire { x }
fn f41(x: bully::Reason) { match x { bully::Reason::Start { .. } | bully::Reason::HeartbeatTimeout { .. } | bully::Reason::BetterIdStarted { .. } | bully::Reason::WorseIdAsked { .. } | bully::Reason::NoCoordinator { .. } | bully::Reason::Resigned { .. } | bully::Reason::LostQuorum { .. } | bully::Reason::HigherTerm { .. } | bully::Reason::CommandLost { .. } => {} } }
fn f42() -> [bully::Reason; 9] { [bully::Reason::Start, bully::Reason::HeartbeatTimeout, bully::Reason::BetterIdStarted, bully::Reason::WorseIdAsked, bully::Reason::NoCoordinator, bully::Reason::Resigned, bully::Reason::LostQuorum, bully::Reason::HigherTerm, bully::Reason::CommandLost] }
fn f43(x: bully::Reason) { x as isize; }
const fn f44() -> [bully::Reason; 9] { <bully::Reason>::ALL }
const fn f45(a: bully::Reason, b: bully::Rule) -> &'static str { bully::Reason::name(a, b) }
fn f46(x: bully::Reason) -> impl Auto + Clone + Copy + Debug + Eq + Hash + PartialEq { x }
fn f47(x: bully::RoleName) { match x { bully::RoleName::Follower { .. } | bully::RoleName::Candidate { .. } | bully::RoleName::Leader { .. } | bully::RoleName::Leaving { .. } => {} } }
fn f48() -> [bully::RoleName; 4] { [bully::RoleName::Follower, bully::RoleName::Candidate, bully::RoleName::Leader, bully::RoleName::Leaving] }
fn f49(x: bully::RoleName) { x as isize; }
const fn f50() -> [bully::RoleName; 4] { <bully::RoleName>::ALL }
const fn f51(a: bully::RoleName) -> &'static str { bully::RoleName::as_str(a) }
fn f52(x: bully::RoleName) -> impl Auto + Clone + Copy + Debug + Eq + Hash + Ord + PartialEq + PartialOrd { x }
fn f53(x: bully::Rule) { match x { bully::Rule::Highest { .. } | bully::Rule::Lowest { .. } => {} } }
fn f54() -> [bully::Rule; 2] { [bully::Rule::Highest, bully::Rule::Lowest] }
fn f55(x: bully::Rule) { x as isize; }
const fn f56(a: bully::Rule) -> &'static str { bully::Rule::as_str(a) }
fn f57(a: bully::Rule, b: bully::Id, c: bully::Id) -> bool { bully::Rule::prefers(a, b, c) }
fn f58(x: bully::Rule) -> impl Auto + Clone + Copy + Debug + Default + Eq + Hash + PartialEq + std::str::FromStr<Err = bully::UnknownRule> { x }
fn f59() -> bully::Term { bully::Term(any::<u64>()) }
const fn f60(a: bully::Term) -> bully::Term { bully::Term::next(a) }
fn f61(x: bully::Term) -> impl Auto + Clone + Copy + Debug + Default + Display + Eq + Hash + Ord + PartialEq + PartialOrd { x }
fn f62(x: bully::Timer) { match x { bully::Timer::Heartbeat { .. } | bully::Timer::Silence { .. } => {} } }
fn f63() -> [bully::Timer; 2] { [bully::Timer::Heartbeat, bully::Timer::Silence] }
fn f64(x: bully::Timer) { x as isize; }
fn f65(x: bully::Timer) -> impl Auto + Clone + Copy + Debug + Eq + Hash + Ord + PartialEq + PartialOrd { x }
fn f66(x: bully::UnknownRule) -> impl Auto + Debug + Display + std::error::Error { x }
fn f67() { use netbelt::bully::invariants::{one_leader_a_term}; }
fn f68<'a>(a: impl IntoIterator<Item = &'a bully::Bully>) -> Result<(), String> { bully::invariants::one_leader_a_term(a) }
fn f69() { use netbelt::deadlines::{Deadlines}; }
const fn f70<T: Copy>(a: T) -> deadlines::Deadlines<T> { <deadlines::Deadlines<T>>::on(a) }
fn f71<T: Copy, P: protocol::Protocol<Timer = T>>(a: &mut deadlines::Deadlines<T>, b: protocol::Time, c: protocol::Time, d: &mut protocol::Effects<P>) { <deadlines::Deadlines<T>>::set::<P>(a, b, c, d) }
fn f72<T: Copy, P: protocol::Protocol<Timer = T>>(a: &mut deadlines::Deadlines<T>, b: &mut protocol::Effects<P>) { <deadlines::Deadlines<T>>::ring_soon::<P>(a, b) }
fn f73<T: Copy, P: protocol::Protocol<Timer = T>, K>(a: &mut deadlines::Deadlines<T>, b: protocol::Time, c: impl Iterator<Item = (K, protocol::Time)>, d: &mut protocol::Effects<P>) -> Vec<K> { <deadlines::Deadlines<T>>::take_due::<P, K>(a, b, c, d) }
fn f74<T: Copy, P: protocol::Protocol<Timer = T>>(a: &mut deadlines::Deadlines<T>, b: protocol::Time, c: impl Iterator<Item = protocol::Time>, d: &mut protocol::Effects<P>) { <deadlines::Deadlines<T>>::rearm::<P>(a, b, c, d) }
fn f75<T: Clone>(x: deadlines::Deadlines<T>) -> impl Clone { x }
fn f76<T: Debug>(x: deadlines::Deadlines<T>) -> impl Debug { x }
fn f77<T>(x: deadlines::Deadlines<T>) -> impl RefUnwindSafe where T: RefUnwindSafe { x }
fn f78<T>(x: deadlines::Deadlines<T>) -> impl Send where T: Send { x }
fn f79<T>(x: deadlines::Deadlines<T>) -> impl Sync where T: Sync { x }
fn f80<T>(x: deadlines::Deadlines<T>) -> impl Unpin where T: Unpin { x }
fn f81<T>(x: deadlines::Deadlines<T>) -> impl UnwindSafe where T: UnwindSafe { x }
fn f82() { use netbelt::dht::{MAX_STRING, json, large, link, name, record, string, unquoted}; }
const _: usize = dht::MAX_STRING;
fn f84(a: &[u8]) -> Result<serde_json::Value, wire::WireError> { dht::json(a) }
fn f85() { use netbelt::dht::large::{Damaged, Index, MAX_VALUE, Stored, split}; }
fn f86() -> dht::large::Damaged { dht::large::Damaged }
fn f87(x: dht::large::Damaged) -> impl Auto + Clone + Copy + Debug + Display + Eq + PartialEq + std::error::Error { x }
fn f88(a: &Bytes) -> Result<Option<dht::large::Index>, dht::large::Damaged> { dht::large::Index::read(a) }
const fn f89(a: &dht::large::Index) -> usize { dht::large::Index::length(a) }
fn f90<'s>(a: &'s dht::large::Index) -> &'s [kademlia::Id] { dht::large::Index::lists(a) }
fn f91(a: &dht::large::Index, b: &[Bytes]) -> Result<Vec<kademlia::Id>, dht::large::Damaged> { dht::large::Index::chunks(a, b) }
fn f92(a: &dht::large::Index, b: &[Bytes]) -> Result<Vec<u8>, dht::large::Damaged> { dht::large::Index::join(a, b) }
fn f93(x: dht::large::Index) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
const _: usize = dht::large::MAX_VALUE;
fn f95() -> dht::large::Stored { dht::large::Stored { parts: any::<Vec<kademlia::Item>>(), value: any::<Bytes>() } }
fn f96(x: dht::large::Stored) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
fn f97(a: &[u8]) -> dht::large::Stored { dht::large::split(a) }
fn f98() { use netbelt::dht::link::{Link, info_hash, is_magnet}; }
fn f99(x: dht::link::Link) { match x { dht::link::Link::Torrent { .. } | dht::link::Link::Key { .. } => {} } }
fn f100() -> [dht::link::Link; 2] { [dht::link::Link::Torrent(any::<kademlia::Id>()), dht::link::Link::Key { key: any::<[u8; 32]>(), salt: any::<Option<Bytes>>() }] }
fn f101(a: &str) -> Option<dht::link::Link> { dht::link::Link::parse(a) }
fn f102(x: dht::link::Link) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
fn f103(a: &str) -> Result<kademlia::Id, String> { dht::link::info_hash(a) }
fn f104(a: &str) -> bool { dht::link::is_magnet(a) }
fn f105() { use netbelt::dht::name::{Address, InvalidName, MAX_NAME, Name, Wanted, key, salt, salt_word}; }
fn f106() -> dht::name::Address { dht::name::Address { key: any::<[u8; 32]>(), name: any::<dht::name::Name>() } }
fn f107(x: dht::name::Address) -> impl Auto + Clone + Debug + Display + Eq + PartialEq { x }
fn f108(x: dht::name::InvalidName) { match x { dht::name::InvalidName::Empty { .. } | dht::name::InvalidName::Long { .. } | dht::name::InvalidName::Control { .. } => {} } }
fn f109() -> [dht::name::InvalidName; 3] { [dht::name::InvalidName::Empty, dht::name::InvalidName::Long(any::<usize>()), dht::name::InvalidName::Control] }
fn f110(x: dht::name::InvalidName) -> impl Auto + Clone + Debug + Display + Eq + PartialEq + std::error::Error { x }
const _: usize = dht::name::MAX_NAME;
fn f112(a: &dht::name::Name) -> Bytes { dht::name::Name::salt(a) }
fn f113(a: &dht::name::Name) -> ed25519_dalek::SigningKey { dht::name::Name::public_key(a) }
fn f114<'s>(a: &'s dht::name::Name) -> &'s str { dht::name::Name::as_str(a) }
fn f115(x: dht::name::Name) -> impl Auto + Clone + Debug + Display + Eq + PartialEq + std::str::FromStr<Err = dht::name::InvalidName> { x }
fn f116(x: dht::name::Wanted) { match x { dht::name::Wanted::Address { .. } | dht::name::Wanted::Key { .. } | dht::name::Wanted::Target { .. } | dht::name::Wanted::Name { .. } => {} } }
fn f117() -> [dht::name::Wanted; 4] { [dht::name::Wanted::Address(any::<dht::name::Address>()), dht::name::Wanted::Key(any::<[u8; 32]>()), dht::name::Wanted::Target(any::<kademlia::Id>()), dht::name::Wanted::Name(any::<dht::name::Name>())] }
fn f118(x: dht::name::Wanted) -> impl Auto + Clone + Debug + Eq + PartialEq + std::str::FromStr<Err = dht::name::InvalidName> { x }
fn f119(a: &str) -> Option<[u8; 32]> { dht::name::key(a) }
fn f120(a: &str) -> Result<Bytes, String> { dht::name::salt(a) }
fn f121(a: &[u8]) -> String { dht::name::salt_word(a) }
fn f122() { use netbelt::dht::record::{InvalidRecord, Value, index, item, line, newest, values}; }
fn f123(x: dht::record::InvalidRecord) { match x { dht::record::InvalidRecord::Form { .. } | dht::record::InvalidRecord::Forged { .. } => {} } }
fn f124() -> [dht::record::InvalidRecord; 2] { [dht::record::InvalidRecord::Form(any::<String>()), dht::record::InvalidRecord::Forged] }
fn f125(x: dht::record::InvalidRecord) -> impl Auto + Clone + Debug + Display + Eq + PartialEq + std::error::Error { x }
fn f126() -> dht::record::Value { dht::record::Value { head: any::<kademlia::Item>(), parts: any::<Vec<kademlia::Item>>(), is_complete: any::<bool>() } }
fn f127(a: kademlia::Item, b: &BTreeMap<kademlia::Id, kademlia::Item>) -> dht::record::Value { dht::record::Value::new(a, b) }
fn f128(x: dht::record::Value) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
fn f129(a: &kademlia::Item) -> Option<dht::large::Index> { dht::record::index(a) }
fn f130(a: &str) -> Result<kademlia::Item, dht::record::InvalidRecord> { dht::record::item(a) }
fn f131(a: &kademlia::Item) -> String { dht::record::line(a) }
fn f132(a: impl IntoIterator<Item = kademlia::Item>) -> Vec<kademlia::Item> { dht::record::newest(a) }
fn f133(a: impl IntoIterator<Item = kademlia::Item>) -> Vec<dht::record::Value> { dht::record::values(a) }
fn f134(a: &[u8]) -> Bytes { dht::string(a) }
fn f135(a: &Bytes) -> Option<Bytes> { dht::unquoted(a) }
fn f136() { use netbelt::founding::{Introduction, Verdict, accepts_peer, may_begin, takes, verdict, word}; }
fn f137() -> founding::Introduction { founding::Introduction { incarnation: any::<u64>(), has_begun: any::<bool>(), knows: any::<Option<u64>>() } }
fn f138(x: founding::Introduction) -> impl Auto + Clone + Copy + Debug + Eq + PartialEq { x }
fn f139(x: founding::Verdict) { match x { founding::Verdict::Vouched { .. } | founding::Verdict::NotYet { .. } | founding::Verdict::HasData { .. } => {} } }
fn f140() -> [founding::Verdict; 3] { [founding::Verdict::Vouched, founding::Verdict::NotYet, founding::Verdict::HasData] }
fn f141(x: founding::Verdict) { x as isize; }
fn f142(x: founding::Verdict) -> impl Auto + Clone + Copy + Debug + Eq + PartialEq { x }
fn f143(a: bool, b: Option<u64>, c: bool, d: &founding::Introduction) -> bool { founding::accepts_peer(a, b, c, d) }
fn f144(a: impl IntoIterator<Item = (Option<u64>, Option<u64>)>) -> bool { founding::may_begin(a) }
fn f145(a: bool, b: Option<u64>, c: bool, d: &founding::Introduction) -> bool { founding::takes(a, b, c, d) }
fn f146(a: u64, b: &founding::Introduction) -> founding::Verdict { founding::verdict(a, b) }
fn f147(a: u64, b: &founding::Introduction) -> founding::Verdict { founding::word(a, b) }
fn f148() { use netbelt::host::{Host, Output}; }
fn f149<P: protocol::Protocol>(a: P, b: u64) -> host::Host<P> { <host::Host<P>>::new(a, b) }
const fn f150<'s, P: protocol::Protocol>(a: &'s host::Host<P>) -> &'s P { <host::Host<P>>::machine(a) }
fn f151<P: protocol::Protocol>(a: &mut host::Host<P>, b: protocol::Time, c: protocol::Input<P>) { <host::Host<P>>::step(a, b, c) }
fn f152<P: protocol::Protocol>(a: &host::Host<P>) -> Option<protocol::Time> { <host::Host<P>>::next_deadline(a) }
fn f153<P: protocol::Protocol>(a: &mut host::Host<P>, b: protocol::Time) { <host::Host<P>>::fire_due(a, b) }
fn f154<P: protocol::Protocol>(a: &mut host::Host<P>, b: P::Timer) -> bool { <host::Host<P>>::stop_timer(a, b) }
fn f155<P: protocol::Protocol>(a: &mut host::Host<P>, b: protocol::Time) -> Option<Vec<P::Record>> { <host::Host<P>>::take_batch(a, b) }
fn f156<P: protocol::Protocol>(a: &mut host::Host<P>, b: protocol::Time) { <host::Host<P>>::batch_durable(a, b) }
fn f157<P: protocol::Protocol>(a: &mut host::Host<P>) -> Option<host::Output<P>> { <host::Host<P>>::next_output(a) }
const fn f158<P: protocol::Protocol>(a: &host::Host<P>) -> bool { <host::Host<P>>::is_settled(a) }
fn f159<P: protocol::Protocol>(x: host::Host<P>) -> impl RefUnwindSafe where <P as protocol::Protocol>::Event: RefUnwindSafe, <P as protocol::Protocol>::Message: RefUnwindSafe, <P as protocol::Protocol>::Peer: RefUnwindSafe, <P as protocol::Protocol>::Record: RefUnwindSafe, <P as protocol::Protocol>::Timer: RefUnwindSafe, P: RefUnwindSafe { x }
fn f160<P: protocol::Protocol>(x: host::Host<P>) -> impl Send where <P as protocol::Protocol>::Event: Send, <P as protocol::Protocol>::Message: Send, <P as protocol::Protocol>::Peer: Send, <P as protocol::Protocol>::Record: Send, <P as protocol::Protocol>::Timer: Send, P: Send { x }
fn f161<P: protocol::Protocol>(x: host::Host<P>) -> impl Sync where <P as protocol::Protocol>::Event: Sync, <P as protocol::Protocol>::Message: Sync, <P as protocol::Protocol>::Peer: Sync, <P as protocol::Protocol>::Record: Sync, <P as protocol::Protocol>::Timer: Sync, P: Sync { x }
fn f162<P: protocol::Protocol>(x: host::Host<P>) -> impl Unpin where <P as protocol::Protocol>::Event: Unpin, <P as protocol::Protocol>::Message: Unpin, <P as protocol::Protocol>::Peer: Unpin, <P as protocol::Protocol>::Record: Unpin, <P as protocol::Protocol>::Timer: Unpin, P: Unpin { x }
fn f163<P: protocol::Protocol>(x: host::Host<P>) -> impl UnwindSafe where <P as protocol::Protocol>::Event: UnwindSafe, <P as protocol::Protocol>::Message: UnwindSafe, <P as protocol::Protocol>::Peer: UnwindSafe, <P as protocol::Protocol>::Record: UnwindSafe, <P as protocol::Protocol>::Timer: RefUnwindSafe + UnwindSafe, P: UnwindSafe { x }
fn f164<P: protocol::Protocol>(x: host::Output<P>) { match x { host::Output::Send { .. } | host::Output::Emit { .. } => {} } }
fn f165<P: protocol::Protocol>() -> [host::Output<P>; 2] { [host::Output::Send { to: any::<P::Peer>(), message: any::<P::Message>() }, host::Output::Emit(any::<P::Event>())] }
fn f166<P: Debug + protocol::Protocol>(x: host::Output<P>) -> impl Debug where P::Peer: Debug, P::Message: Debug, P::Event: Debug { x }
fn f167<P: protocol::Protocol>(x: host::Output<P>) -> impl RefUnwindSafe where <P as protocol::Protocol>::Event: RefUnwindSafe, <P as protocol::Protocol>::Message: RefUnwindSafe, <P as protocol::Protocol>::Peer: RefUnwindSafe { x }
fn f168<P: protocol::Protocol>(x: host::Output<P>) -> impl Send where <P as protocol::Protocol>::Event: Send, <P as protocol::Protocol>::Message: Send, <P as protocol::Protocol>::Peer: Send { x }
fn f169<P: protocol::Protocol>(x: host::Output<P>) -> impl Sync where <P as protocol::Protocol>::Event: Sync, <P as protocol::Protocol>::Message: Sync, <P as protocol::Protocol>::Peer: Sync { x }
fn f170<P: protocol::Protocol>(x: host::Output<P>) -> impl Unpin where <P as protocol::Protocol>::Event: Unpin, <P as protocol::Protocol>::Message: Unpin, <P as protocol::Protocol>::Peer: Unpin { x }
fn f171<P: protocol::Protocol>(x: host::Output<P>) -> impl UnwindSafe where <P as protocol::Protocol>::Event: UnwindSafe, <P as protocol::Protocol>::Message: UnwindSafe, <P as protocol::Protocol>::Peer: UnwindSafe { x }
fn f172() { use netbelt::kademlia::{Body, Command, Config, Contact, Counts, Distance, Endpoint, Event, Family, Found, Hop, Id, InvalidId, Item, Kademlia, LIFETIME, Limits, MAX_SALT, Message, Method, Place, Query, Refusal, Reply, RequestId, Search, Signed, Source, Store, Stored, StoredItem, Timer, Want, count_nodes, mutable_target}; }
fn f173(x: kademlia::Body) { match x { kademlia::Body::Query { .. } | kademlia::Body::Reply { .. } | kademlia::Body::Error { .. } | kademlia::Body::Bad { .. } => {} } }
fn f174() -> [kademlia::Body; 4] { [kademlia::Body::Query(any::<kademlia::Query>()), kademlia::Body::Reply(any::<kademlia::Reply>()), kademlia::Body::Error(any::<kademlia::Refusal>()), kademlia::Body::Bad(any::<kademlia::Refusal>())] }
fn f175(x: kademlia::Body) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
fn f176(x: kademlia::Command) { match x { kademlia::Command::Bootstrap { .. } | kademlia::Command::Search { .. } | kademlia::Command::Store { .. } | kademlia::Command::Cancel { .. } => {} } }
fn f177() -> [kademlia::Command; 4] { [kademlia::Command::Bootstrap(any::<Vec<kademlia::Endpoint>>()), kademlia::Command::Search { id: any::<kademlia::RequestId>(), search: any::<kademlia::Search>(), timeout: any::<Duration>(), trace: any::<bool>() }, kademlia::Command::Store { id: any::<kademlia::RequestId>(), what: any::<kademlia::Store>(), places: any::<Vec<kademlia::Place>>(), timeout: any::<Duration>() }, kademlia::Command::Cancel(any::<kademlia::RequestId>())] }
fn f178(x: kademlia::Command) -> impl Auto + Clone + Debug { x }
fn f179() -> kademlia::Config { kademlia::Config { seed: any::<u64>(), networks: any::<Vec<(kademlia::Family, Option<kademlia::Id>)>>(), contacts: any::<Vec<kademlia::Endpoint>>(), read_only: any::<bool>(), port: any::<u16>(), limits: any::<kademlia::Limits>() } }
fn f180(a: u64) -> kademlia::Config { kademlia::Config::new(a) }
fn f181(x: kademlia::Config) -> impl Auto + Clone + Debug { x }
fn f182() -> kademlia::Contact { kademlia::Contact { id: any::<kademlia::Id>(), at: any::<kademlia::Endpoint>() } }
fn f183(x: kademlia::Contact) -> impl Auto + Clone + Copy + Debug + Eq + Hash + Ord + PartialEq + PartialOrd { x }
fn f184() -> kademlia::Counts { kademlia::Counts { queries: any::<u64>(), malformed: any::<u64>(), rejected: any::<u64>(), writes: any::<u64>() } }
fn f185(x: kademlia::Counts) -> impl Auto + Clone + Copy + Debug + Default + Eq + PartialEq { x }
fn f186(a: kademlia::Distance) -> u64 { kademlia::Distance::high(a) }
fn f187(a: kademlia::Distance) -> u32 { kademlia::Distance::bits(a) }
fn f188(x: kademlia::Distance) -> impl Auto + Clone + Copy + Debug + Eq + Hash + Ord + PartialEq + PartialOrd { x }
const fn f189(a: std::net::IpAddr, b: u16) -> kademlia::Endpoint { kademlia::Endpoint::new(a, b) }
fn f190(a: kademlia::Endpoint) -> std::net::IpAddr { kademlia::Endpoint::ip(a) }
fn f191(a: kademlia::Endpoint) -> Option<std::net::Ipv4Addr> { kademlia::Endpoint::v4(a) }
const fn f192(a: kademlia::Endpoint) -> u16 { kademlia::Endpoint::port(a) }
fn f193(a: kademlia::Endpoint) -> kademlia::Family { kademlia::Endpoint::family(a) }
const fn f194(a: kademlia::Endpoint, b: u16) -> kademlia::Endpoint { kademlia::Endpoint::with_port(a, b) }
fn f195(a: kademlia::Endpoint) -> bool { kademlia::Endpoint::is_local(a) }
fn f196(a: kademlia::Endpoint) -> kademlia::Source { kademlia::Endpoint::source(a) }
fn f197(x: kademlia::Endpoint) -> impl Auto + Clone + Copy + Debug + Display + Eq + From<SocketAddr> + Hash + Ord + PartialEq + PartialOrd { x }
fn f198(x: kademlia::Event) { match x { kademlia::Event::Bootstrapped { .. } | kademlia::Event::Alone { .. } | kademlia::Event::Found { .. } | kademlia::Event::Stored { .. } | kademlia::Event::Answered { .. } | kademlia::Event::Queried { .. } | kademlia::Event::Kept { .. } | kademlia::Event::Full { .. } | kademlia::Event::Expired { .. } | kademlia::Event::Renamed { .. } => {} } }
fn f199() -> [kademlia::Event; 10] { [kademlia::Event::Bootstrapped { family: any::<kademlia::Family>(), nodes: any::<usize>() }, kademlia::Event::Alone { family: any::<kademlia::Family>() }, kademlia::Event::Found { id: any::<kademlia::RequestId>(), found: any::<Box<kademlia::Found>>() }, kademlia::Event::Stored { id: any::<kademlia::RequestId>(), stored: any::<kademlia::Stored>() }, kademlia::Event::Answered { id: any::<kademlia::RequestId>(), hop: any::<Box<kademlia::Hop>>() }, kademlia::Event::Queried { from: any::<kademlia::Endpoint>(), method: any::<&'static str>() }, kademlia::Event::Kept { target: any::<kademlia::Id>(), from: any::<kademlia::Endpoint>(), seq: any::<Option<i64>>() }, kademlia::Event::Full { target: any::<kademlia::Id>(), from: any::<kademlia::Endpoint>() }, kademlia::Event::Expired { target: any::<kademlia::Id>() }, kademlia::Event::Renamed { endpoint: any::<kademlia::Endpoint>(), id: any::<kademlia::Id>() }] }
fn f200(x: kademlia::Event) -> impl Auto + Clone + Debug + PartialEq { x }
fn f201(x: kademlia::Family) { match x { kademlia::Family::V4 { .. } | kademlia::Family::V6 { .. } => {} } }
fn f202() -> [kademlia::Family; 2] { [kademlia::Family::V4, kademlia::Family::V6] }
fn f203(x: kademlia::Family) { x as isize; }
const fn f204(a: kademlia::Family) -> usize { kademlia::Family::room(a) }
fn f205(x: kademlia::Family) -> impl Auto + Clone + Copy + Debug + Eq + Hash + Ord + PartialEq + PartialOrd { x }
fn f206() -> kademlia::Found { kademlia::Found { places: any::<Vec<kademlia::Place>>(), closest: any::<Vec<kademlia::Contact>>(), item: any::<Option<kademlia::Item>>(), copies: any::<usize>(), forged: any::<usize>(), peers: any::<Vec<kademlia::Endpoint>>(), answered: any::<usize>(), silent: any::<usize>(), silent_closest: any::<usize>(), hops: any::<u32>(), is_late: any::<bool>() } }
fn f207(x: kademlia::Found) -> impl Auto + Clone + Debug + Default + PartialEq { x }
fn f208() -> kademlia::Hop { kademlia::Hop { at: any::<kademlia::Endpoint>(), id: any::<Option<kademlia::Id>>(), distance: any::<Option<u32>>(), depth: any::<u32>(), asked: any::<Duration>(), took: any::<Option<Duration>>(), client: any::<Option<[u8; 4]>>(), nodes: any::<usize>(), has: any::<bool>() } }
fn f209(x: kademlia::Hop) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
fn f210() -> kademlia::Id { kademlia::Id(any::<[u8; 20]>()) }
const fn f211() -> usize { <kademlia::Id>::LEN }
fn f212(a: kademlia::Id, b: kademlia::Id) -> kademlia::Distance { kademlia::Id::distance(a, b) }
fn f213(a: kademlia::Id, b: std::net::IpAddr) -> kademlia::Id { kademlia::Id::for_address(a, b) }
fn f214(a: kademlia::Id, b: std::net::IpAddr) -> bool { kademlia::Id::fits(a, b) }
fn f215(x: kademlia::Id) -> impl Auto + Clone + Copy + Debug + Default + Display + Eq + Hash + Ord + PartialEq + PartialOrd + std::str::FromStr<Err = kademlia::InvalidId> { x }
fn f216(x: kademlia::InvalidId) -> impl Auto + Clone + Debug + Display + Eq + PartialEq + std::error::Error { x }
fn f217() -> kademlia::Item { kademlia::Item { value: any::<Bytes>(), signed: any::<Option<kademlia::Signed>>() } }
const fn f218(a: Bytes) -> kademlia::Item { kademlia::Item::immutable(a) }
fn f219(a: &ed25519_dalek::SigningKey, b: Bytes, c: i64, d: Bytes) -> kademlia::Item { kademlia::Item::mutable(a, b, c, d) }
fn f220(a: &kademlia::Item) -> kademlia::Id { kademlia::Item::target(a) }
fn f221(a: &kademlia::Item) -> bool { kademlia::Item::is_genuine(a) }
fn f222(a: &kademlia::Item) -> Option<i64> { kademlia::Item::seq(a) }
fn f223(x: kademlia::Item) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
fn f224(a: kademlia::Config) -> kademlia::Kademlia { kademlia::Kademlia::new(a) }
const fn f225<'s>(a: &'s kademlia::Kademlia) -> &'s kademlia::Config { kademlia::Kademlia::config(a) }
fn f226(a: &kademlia::Kademlia, b: kademlia::Family) -> Option<kademlia::Id> { kademlia::Kademlia::id(a, b) }
fn f227(a: &kademlia::Kademlia) -> impl Iterator<Item = kademlia::Contact> { kademlia::Kademlia::contacts(a) }
fn f228(a: &kademlia::Kademlia) { send(kademlia::Kademlia::contacts(a)); }
fn f229<'s>(a: &'s kademlia::Kademlia, b: kademlia::Family, c: kademlia::Id) -> Option<&'s kademlia::Item> { kademlia::Kademlia::item(a, b, c) }
fn f230(a: &kademlia::Kademlia) -> (usize, usize) { kademlia::Kademlia::kept(a) }
const fn f231(a: &kademlia::Kademlia) -> kademlia::Counts { kademlia::Kademlia::counts(a) }
fn f232<'s>(a: &'s kademlia::Kademlia, b: u64) -> impl Iterator<Item = &'s kademlia::StoredItem> { kademlia::Kademlia::items_since(a, b) }
fn f233<'s>(a: &'s kademlia::Kademlia, b: u64) { send(kademlia::Kademlia::items_since(a, b)); }
fn f234(a: &mut kademlia::Kademlia, b: &kademlia::StoredItem) -> bool { kademlia::Kademlia::restore(a, b) }
fn f235(x: kademlia::Kademlia) -> impl Auto + Debug + protocol::Protocol<Peer = kademlia::Endpoint, Message = kademlia::Message, Command = kademlia::Command, Timer = kademlia::Timer, Record = protocol::NoRecord, Event = kademlia::Event> { x }
const _: Duration = kademlia::LIFETIME;
fn f237() -> kademlia::Limits { kademlia::Limits { item_bytes: any::<usize>(), items: any::<usize>(), items_per_source: any::<usize>(), peers: any::<usize>(), peers_per_torrent: any::<usize>(), reply_bytes: any::<u64>(), replies_per_source: any::<u32>() } }
fn f238(x: kademlia::Limits) -> impl Auto + Clone + Copy + Debug + Default { x }
const _: usize = kademlia::MAX_SALT;
fn f240() -> kademlia::Message { kademlia::Message { transaction: any::<Bytes>(), client: any::<Option<[u8; 4]>>(), you_are: any::<Option<kademlia::Endpoint>>(), size: any::<u16>(), body: any::<kademlia::Body>() } }
fn f241(a: &kademlia::Message) -> usize { kademlia::Message::encoded_len(a) }
fn f242(a: &mut kademlia::Message, b: kademlia::Family) -> usize { kademlia::Message::fit(a, b) }
fn f243(x: kademlia::Message) -> impl Auto + Clone + Debug + Eq + PartialEq + wire::Wire { x }
fn f244(x: kademlia::Method) { match x { kademlia::Method::Ping { .. } | kademlia::Method::FindNode { .. } | kademlia::Method::GetPeers { .. } | kademlia::Method::AnnouncePeer { .. } | kademlia::Method::AnnounceSourcePort { .. } | kademlia::Method::Get { .. } | kademlia::Method::Put { .. } | kademlia::Method::HandOver { .. } | kademlia::Method::Unknown { .. } => {} } }
fn f245() -> [kademlia::Method; 9] { [kademlia::Method::Ping, kademlia::Method::FindNode { target: any::<kademlia::Id>() }, kademlia::Method::GetPeers { info_hash: any::<kademlia::Id>() }, kademlia::Method::AnnouncePeer { info_hash: any::<kademlia::Id>(), port: any::<Option<u16>>(), token: any::<Bytes>() }, kademlia::Method::AnnounceSourcePort { info_hash: any::<kademlia::Id>(), port: any::<u16>(), token: any::<Bytes>() }, kademlia::Method::Get { target: any::<kademlia::Id>(), seq: any::<Option<i64>>() }, kademlia::Method::Put { token: any::<Bytes>(), item: any::<kademlia::Item>(), cas: any::<Option<i64>>() }, kademlia::Method::HandOver { token: any::<Bytes>(), item: any::<kademlia::Item>(), seconds: any::<u32>() }, kademlia::Method::Unknown { target: any::<Option<kademlia::Id>>() }] }
fn f246(a: &kademlia::Method) -> Option<kademlia::Id> { kademlia::Method::target(a) }
const fn f247(a: &kademlia::Method) -> &'static str { kademlia::Method::name(a) }
fn f248(x: kademlia::Method) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
fn f249() -> kademlia::Place { kademlia::Place { contact: any::<kademlia::Contact>(), token: any::<Bytes>(), has: any::<Option<(i64, Bytes)>>() } }
fn f250(x: kademlia::Place) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
fn f251() -> kademlia::Query { kademlia::Query { id: any::<kademlia::Id>(), read_only: any::<bool>(), want: any::<kademlia::Want>(), method: any::<kademlia::Method>() } }
fn f252(x: kademlia::Query) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
fn f253() -> kademlia::Refusal { kademlia::Refusal { code: any::<i64>(), text: any::<String>() } }
const fn f254() -> i64 { <kademlia::Refusal>::GENERIC }
const fn f255() -> i64 { <kademlia::Refusal>::SERVER }
const fn f256() -> i64 { <kademlia::Refusal>::PROTOCOL }
const fn f257() -> i64 { <kademlia::Refusal>::UNKNOWN_METHOD }
const fn f258() -> i64 { <kademlia::Refusal>::TOO_BIG }
const fn f259() -> i64 { <kademlia::Refusal>::BAD_SIGNATURE }
const fn f260() -> i64 { <kademlia::Refusal>::SALT_TOO_BIG }
const fn f261() -> i64 { <kademlia::Refusal>::CAS_MISMATCH }
const fn f262() -> i64 { <kademlia::Refusal>::SEQ_TOO_OLD }
fn f263(a: i64, b: impl Into<String>) -> kademlia::Refusal { kademlia::Refusal::new(a, b) }
fn f264(x: kademlia::Refusal) -> impl Auto + Clone + Debug + Default + Eq + PartialEq { x }
fn f265() -> kademlia::Reply { kademlia::Reply { id: any::<kademlia::Id>(), nodes: any::<Vec<kademlia::Contact>>(), token: any::<Option<Bytes>>(), peers: any::<Vec<kademlia::Endpoint>>(), item: any::<Option<kademlia::Item>>(), seq: any::<Option<i64>>() } }
fn f266(x: kademlia::Reply) -> impl Auto + Clone + Debug + Default + Eq + PartialEq { x }
fn f267() -> kademlia::RequestId { kademlia::RequestId(any::<u64>()) }
fn f268(x: kademlia::RequestId) -> impl Auto + Clone + Copy + Debug + Eq + Hash + Ord + PartialEq + PartialOrd { x }
fn f269(x: kademlia::Search) { match x { kademlia::Search::Nodes { .. } | kademlia::Search::Item { .. } | kademlia::Search::Places { .. } | kademlia::Search::Peers { .. } => {} } }
fn f270() -> [kademlia::Search; 4] { [kademlia::Search::Nodes(any::<kademlia::Id>()), kademlia::Search::Item { target: any::<kademlia::Id>(), salt: any::<Bytes>(), first: any::<bool>() }, kademlia::Search::Places { target: any::<kademlia::Id>(), count: any::<usize>() }, kademlia::Search::Peers(any::<kademlia::Id>())] }
fn f271(x: kademlia::Search) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
fn f272() -> kademlia::Signed { kademlia::Signed { key: any::<[u8; 32]>(), salt: any::<Bytes>(), seq: any::<i64>(), signature: any::<[u8; 64]>() } }
fn f273(x: kademlia::Signed) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
fn f274(x: kademlia::Source) -> impl Auto + Clone + Copy + Debug + Eq + Hash + Ord + PartialEq + PartialOrd { x }
fn f275(x: kademlia::Store) { match x { kademlia::Store::Item { .. } | kademlia::Store::Peer { .. } => {} } }
fn f276() -> [kademlia::Store; 2] { [kademlia::Store::Item { item: any::<kademlia::Item>(), cas: any::<Option<i64>>() }, kademlia::Store::Peer { info_hash: any::<kademlia::Id>(), port: any::<Option<u16>>() }] }
fn f277(x: kademlia::Store) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
fn f278() -> kademlia::Stored { kademlia::Stored { copies: any::<usize>(), missing: any::<usize>(), refused: any::<BTreeMap<i64, usize>>(), silent: any::<usize>() } }
fn f279(x: kademlia::Stored) -> impl Auto + Clone + Debug + Default + Eq + PartialEq { x }
fn f280() -> kademlia::StoredItem { kademlia::StoredItem { item: any::<kademlia::Item>(), from: any::<kademlia::Endpoint>(), expires: any::<protocol::Time>() } }
fn f281(x: kademlia::StoredItem) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
fn f282(x: kademlia::Timer) { match x { kademlia::Timer::Deadline { .. } | kademlia::Timer::Upkeep { .. } => {} } }
fn f283() -> [kademlia::Timer; 2] { [kademlia::Timer::Deadline, kademlia::Timer::Upkeep] }
fn f284(x: kademlia::Timer) { x as isize; }
fn f285(x: kademlia::Timer) -> impl Auto + Clone + Copy + Debug + Eq + Ord + PartialEq + PartialOrd { x }
fn f286() -> kademlia::Want { kademlia::Want { v4: any::<bool>(), v6: any::<bool>() } }
fn f287(a: kademlia::Want, b: kademlia::Family, c: kademlia::Family) -> bool { kademlia::Want::wants(a, b, c) }
fn f288(x: kademlia::Want) -> impl Auto + Clone + Copy + Debug + Default + Eq + PartialEq { x }
fn f289(a: impl IntoIterator<Item = kademlia::Contact>) -> usize { kademlia::count_nodes(a) }
fn f290(a: &[u8; 32], b: &[u8]) -> kademlia::Id { kademlia::mutable_target(a, b) }
fn f291() { use netbelt::kv::{Change, Changes, Condition, EncodedRequest, Gone, Operation, Outcome, Page, RaftKv, Restorer, SessionId, SessionRequest, SnapshotError, State, Store, Versioned, ViewId, backup, changes, command, forgotten, raft_kv, restore, sessions, snapshot, state, store, view}; }
fn f292() -> kv::Change { kv::Change { version: any::<u64>(), key: any::<Bytes>(), value: any::<Option<Bytes>>() } }
fn f293(a: &kv::Change) -> usize { kv::Change::size(a) }
fn f294(x: kv::Change) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
const fn f295(a: u64) -> kv::Changes { kv::Changes::starting_after(a) }
fn f296(a: &mut kv::Changes, b: kv::Change) { kv::Changes::push(a, b) }
fn f297(a: &kv::Changes) -> u64 { kv::Changes::latest(a) }
fn f298<'s>(a: &'s kv::Changes, b: u64) -> Result<impl Iterator<Item = &'s kv::Change>, kv::Gone> { kv::Changes::after(a, b) }
fn f299(x: kv::Changes) -> impl Auto + Clone + Debug + Default { x }
fn f300(x: kv::Condition) { match x { kv::Condition::Absent { .. } | kv::Condition::Value { .. } | kv::Condition::Version { .. } => {} } }
fn f301() -> [kv::Condition; 3] { [kv::Condition::Absent, kv::Condition::Value(any::<Bytes>()), kv::Condition::Version(any::<u64>())] }
fn f302(x: kv::Condition) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
fn f303(a: &kv::EncodedRequest) -> bool { kv::EncodedRequest::has_session(a) }
fn f304(a: &kv::EncodedRequest, b: &kv::Outcome) -> bool { kv::EncodedRequest::can_have(a, b) }
fn f305(a: kv::EncodedRequest) -> Bytes { kv::EncodedRequest::into_bytes(a) }
fn f306(x: kv::EncodedRequest) -> impl Auto + Clone + Debug + Eq + PartialEq + TryFrom<Bytes, Error = kv::command::DecodeError> { x }
fn f307() -> kv::Gone { kv::Gone { oldest: any::<u64>() } }
fn f308(x: kv::Gone) -> impl Auto + Clone + Copy + Debug + Display + Eq + PartialEq + std::error::Error { x }
fn f309(x: kv::Operation) { match x { kv::Operation::Set { .. } | kv::Operation::Delete { .. } | kv::Operation::InitCluster { .. } => {} } }
fn f310() -> [kv::Operation; 3] { [kv::Operation::Set { key: any::<Bytes>(), value: any::<Bytes>(), condition: any::<Option<kv::Condition>>() }, kv::Operation::Delete { key: any::<Bytes>(), condition: any::<Option<kv::Condition>>() }, kv::Operation::InitCluster { cluster: any::<u64>(), keep_forgotten: any::<bool>() }] }
const fn f311<'s>(a: &'s kv::Operation) -> Option<&'s Bytes> { kv::Operation::key(a) }
fn f312(x: kv::Operation) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
fn f313(x: kv::Outcome) { match x { kv::Outcome::Set { .. } | kv::Outcome::Deleted { .. } | kv::Outcome::ConditionFailed { .. } | kv::Outcome::FailedEarlier { .. } | kv::Outcome::Forgotten { .. } | kv::Outcome::NameForgotten { .. } | kv::Outcome::NameTaken { .. } | kv::Outcome::ClusterInitialized { .. } => {} } }
fn f314() -> [kv::Outcome; 8] { [kv::Outcome::Set { version: any::<u64>() }, kv::Outcome::Deleted { existed: any::<bool>() }, kv::Outcome::ConditionFailed { current: any::<Option<kv::Versioned>>() }, kv::Outcome::FailedEarlier, kv::Outcome::Forgotten, kv::Outcome::NameForgotten, kv::Outcome::NameTaken, kv::Outcome::ClusterInitialized { cluster: any::<u64>() }] }
fn f315(x: kv::Outcome) -> impl Auto + Clone + Debug + Eq + PartialEq + TryFrom<raft_kv::Answer, Error = raft_kv::Answer> { x }
fn f316() -> kv::Page { kv::Page { items: any::<Vec<(Bytes, kv::Versioned)>>(), more: any::<bool>() } }
fn f317(x: kv::Page) -> impl Auto + Clone + Debug + Eq + PartialEq + TryFrom<raft_kv::Answer, Error = raft_kv::Answer> { x }
fn f318(a: &mut kv::Restorer, b: Bytes) -> Result<(), kv::SnapshotError> { kv::Restorer::push(a, b) }
fn f319(a: kv::Restorer) -> Result<kv::State, kv::SnapshotError> { kv::Restorer::finish(a) }
fn f320(x: kv::Restorer) -> impl Auto + Debug + Default { x }
fn f321() -> kv::SessionId { kv::SessionId { client: any::<Bytes>(), sequence: any::<u64>() } }
fn f322(x: kv::SessionId) -> impl Auto + Clone + Debug + Eq + Hash + Ord + PartialEq + PartialOrd { x }
fn f323() -> kv::SessionRequest { kv::SessionRequest { session: any::<Option<kv::SessionId>>(), operation: any::<kv::Operation>() } }
const fn f324(a: kv::Operation) -> kv::SessionRequest { kv::SessionRequest::once(a) }
fn f325(a: &kv::SessionRequest) -> kv::EncodedRequest { kv::SessionRequest::encode(a) }
const fn f326(a: &[u8]) -> bool { kv::SessionRequest::is_to_keep_forgotten(a) }
fn f327(a: Bytes) -> Result<kv::SessionRequest, kv::command::DecodeError> { kv::SessionRequest::decode(a) }
fn f328(x: kv::SessionRequest) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
fn f329(x: kv::SnapshotError) { match x { kv::SnapshotError::Format { .. } | kv::SnapshotError::Truncated { .. } | kv::SnapshotError::TooLong { .. } | kv::SnapshotError::Bad { .. } | kv::SnapshotError::Incomplete { .. } => {} } }
fn f330() -> [kv::SnapshotError; 5] { [kv::SnapshotError::Format(any::<u8>()), kv::SnapshotError::Truncated, kv::SnapshotError::TooLong(any::<usize>()), kv::SnapshotError::Bad(any::<&'static str>()), kv::SnapshotError::Incomplete { keys: any::<u64>(), all: any::<u64>() }] }
fn f331(x: kv::SnapshotError) -> impl Auto + Clone + Debug + Display + Eq + From<bytes::TryGetError> + PartialEq + std::error::Error { x }
fn f332(a: &mut kv::State, b: kv::SessionRequest) -> (kv::Outcome, Option<kv::Change>) { kv::State::apply(a, b) }
fn f333(a: &mut kv::State, b: &Bytes, c: Option<kv::Versioned>, d: u64) { kv::State::take_back(a, b, c, d) }
const fn f334<'s>(a: &'s kv::State) -> &'s kv::Store { kv::State::store(a) }
const fn f335<'s>(a: &'s kv::State) -> &'s kv::sessions::Sessions { kv::State::sessions(a) }
const fn f336(a: &kv::State) -> Option<u64> { kv::State::cluster(a) }
fn f337(a: &kv::State) -> u64 { kv::State::snapshot_bytes(a) }
fn f338(a: kv::State, b: u64) -> kv::State { kv::State::moved_to(a, b) }
fn f339(a: &mut kv::State) -> kv::ViewId { kv::State::open_view(a) }
fn f340(a: &mut kv::State, b: kv::ViewId) -> Option<Bytes> { kv::State::next_chunk(a, b) }
fn f341(a: &mut kv::State, b: kv::State) { kv::State::replace(a, b) }
fn f342(a: &mut kv::State, b: kv::ViewId) { kv::State::close_view(a, b) }
fn f343(a: &kv::State) -> usize { kv::State::open_views(a) }
fn f344(x: kv::State) -> impl Auto + Clone + Debug + Default + Eq + PartialEq { x }
fn f345(a: &mut kv::Store, b: &[u8], c: &[u8], d: Option<&kv::Condition>) -> (kv::Outcome, Option<kv::Change>) { kv::Store::set(a, b, c, d) }
fn f346(a: &mut kv::Store, b: &[u8], c: Option<&kv::Condition>) -> (kv::Outcome, Option<kv::Change>) { kv::Store::delete(a, b, c) }
fn f347(a: &kv::Store, b: &[u8], c: Option<&kv::Condition>) -> Option<kv::Outcome> { kv::Store::check(a, b, c) }
fn f348<'s>(a: &'s kv::Store, b: &[u8]) -> Option<&'s kv::Versioned> { kv::Store::get(a, b) }
fn f349<'a>(a: &'a kv::Store, b: &'a [u8], c: Option<&'a [u8]>) -> impl Iterator<Item = (&'a Bytes, &'a kv::Versioned)> { kv::Store::with_prefix(a, b, c) }
fn f350<'a>(a: &'a kv::Store, b: &'a [u8], c: Option<&'a [u8]>) { send(kv::Store::with_prefix(a, b, c)); }
fn f351(a: &kv::Store, b: &[u8], c: Option<&[u8]>, d: usize) -> kv::Page { kv::Store::list(a, b, c, d) }
fn f352<'s>(a: &'s kv::Store, b: usize) -> impl Iterator<Item = &'s Bytes> { kv::Store::first_keys(a, b) }
fn f353<'s>(a: &'s kv::Store, b: usize) { send(kv::Store::first_keys(a, b)); }
fn f354(a: &kv::Store) -> usize { kv::Store::len(a) }
fn f355(a: &kv::Store) -> bool { kv::Store::is_empty(a) }
const fn f356(a: &kv::Store) -> usize { kv::Store::bytes(a) }
const fn f357(a: &kv::Store) -> u64 { kv::Store::version(a) }
fn f358(x: kv::Store) -> impl Auto + Clone + Debug + Default + Eq + PartialEq { x }
fn f359() -> kv::Versioned { kv::Versioned { value: any::<Bytes>(), version: any::<u64>() } }
fn f360(x: kv::Versioned) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
fn f361() -> kv::ViewId { kv::ViewId(any::<u64>()) }
fn f362(x: kv::ViewId) -> impl Auto + Clone + Copy + Debug + Eq + Hash + Ord + PartialEq + PartialOrd { x }
fn f363() { use netbelt::kv::backup::{BackupError, FORMAT, Header, MAGIC, Part, Reader, Writer}; }
fn f364(x: kv::backup::BackupError) { match x { kv::backup::BackupError::Magic { .. } | kv::backup::BackupError::Format { .. } | kv::backup::BackupError::Truncated { .. } | kv::backup::BackupError::Damaged { .. } | kv::backup::BackupError::TooLong { .. } => {} } }
fn f365() -> [kv::backup::BackupError; 5] { [kv::backup::BackupError::Magic, kv::backup::BackupError::Format(any::<u8>()), kv::backup::BackupError::Truncated(any::<u64>()), kv::backup::BackupError::Damaged(any::<u64>()), kv::backup::BackupError::TooLong(any::<u64>())] }
fn f366(x: kv::backup::BackupError) -> impl Auto + Clone + Debug + Display + Eq + PartialEq + std::error::Error { x }
const _: u8 = kv::backup::FORMAT;
fn f368() -> kv::backup::Header { kv::backup::Header { cluster: any::<Option<u64>>(), version: any::<u64>() } }
fn f369(x: kv::backup::Header) -> impl Auto + Clone + Copy + Debug + Eq + PartialEq { x }
const _: [u8; 8] = kv::backup::MAGIC;
fn f371(x: kv::backup::Part) { match x { kv::backup::Part::Header { .. } | kv::backup::Part::Chunk { .. } | kv::backup::Part::End { .. } => {} } }
fn f372() -> [kv::backup::Part; 3] { [kv::backup::Part::Header(any::<kv::backup::Header>()), kv::backup::Part::Chunk(any::<Bytes>()), kv::backup::Part::End] }
fn f373(x: kv::backup::Part) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
fn f374(a: &mut kv::backup::Reader, b: &[u8]) { kv::backup::Reader::push(a, b) }
fn f375(a: &mut kv::backup::Reader) -> Result<Option<kv::backup::Part>, kv::backup::BackupError> { kv::backup::Reader::next_part(a) }
fn f376(a: &kv::backup::Reader) -> Result<(), kv::backup::BackupError> { kv::backup::Reader::finish(a) }
fn f377(x: kv::backup::Reader) -> impl Auto + Debug + Default { x }
fn f378(a: kv::backup::Header) -> (kv::backup::Writer, Bytes) { kv::backup::Writer::begin(a) }
fn f379(a: &mut kv::backup::Writer, b: &[u8]) -> Bytes { kv::backup::Writer::chunk(a, b) }
fn f380(a: kv::backup::Writer) -> Bytes { kv::backup::Writer::end(a) }
fn f381(x: kv::backup::Writer) -> impl Auto + Debug { x }
fn f382() { use netbelt::kv::changes::{Change, Changes, Gone}; }
fn f383() { use netbelt::kv::command::{Condition, DecodeError, EncodedRequest, FORMAT, Operation, Outcome, SessionId, SessionRequest, Versioned}; }
fn f384(x: kv::command::DecodeError) { match x { kv::command::DecodeError::Format { .. } | kv::command::DecodeError::Length { .. } | kv::command::DecodeError::Kind { .. } | kv::command::DecodeError::Limit { .. } | kv::command::DecodeError::Client { .. } => {} } }
fn f385() -> [kv::command::DecodeError; 5] { [kv::command::DecodeError::Format(any::<u8>()), kv::command::DecodeError::Length, kv::command::DecodeError::Kind(any::<u8>()), kv::command::DecodeError::Limit { key: any::<usize>(), value: any::<usize>() }, kv::command::DecodeError::Client(any::<usize>())] }
fn f386(x: kv::command::DecodeError) -> impl Auto + Debug + Display + Eq + From<bytes::TryGetError> + PartialEq + std::error::Error { x }
const _: u8 = kv::command::FORMAT;
fn f388() { use netbelt::kv::raft_kv::{Administration, Answer, Ask, Command, Counters, Event, Forwarding, Message, OpenedView, PROTOCOL, Query, RaftKv, RecoverError, Recovery, RequestError, RequestId, Timer}; }
fn f389() { use netbelt::kv::restore::{Restorer}; }
fn f390() { use netbelt::kv::sessions::{Known, Sessions}; }
fn f391(x: kv::sessions::Known) { match x { kv::sessions::Known::New { .. } | kv::sessions::Known::Answered { .. } | kv::sessions::Known::Failed { .. } | kv::sessions::Known::Forgotten { .. } | kv::sessions::Known::NameForgotten { .. } | kv::sessions::Known::Taken { .. } => {} } }
fn f392() -> [kv::sessions::Known; 6] { [kv::sessions::Known::New, kv::sessions::Known::Answered(any::<kv::Outcome>()), kv::sessions::Known::Failed, kv::sessions::Known::Forgotten, kv::sessions::Known::NameForgotten, kv::sessions::Known::Taken] }
fn f393(x: kv::sessions::Known) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
fn f394(a: &kv::sessions::Sessions, b: &kv::SessionId, c: u32, d: u64) -> kv::sessions::Known { kv::sessions::Sessions::look_up(a, b, c, d) }
fn f395(a: &mut kv::sessions::Sessions, b: &kv::SessionId, c: u32, d: &kv::Outcome, e: u64) { kv::sessions::Sessions::remember(a, b, c, d, e) }
fn f396(a: &mut kv::sessions::Sessions) { kv::sessions::Sessions::keep_forgotten(a) }
fn f397(a: &mut kv::sessions::Sessions) { kv::sessions::Sessions::forget_names(a) }
const fn f398(a: &kv::sessions::Sessions) -> bool { kv::sessions::Sessions::keeps_forgotten(a) }
fn f399(a: &kv::sessions::Sessions) -> usize { kv::sessions::Sessions::forgotten_names(a) }
fn f400(a: &kv::sessions::Sessions) -> usize { kv::sessions::Sessions::len(a) }
fn f401(a: &kv::sessions::Sessions) -> bool { kv::sessions::Sessions::is_empty(a) }
fn f402(x: kv::sessions::Sessions) -> impl Auto + Clone + Debug + Default + Eq + PartialEq { x }
fn f403() { use netbelt::kv::snapshot::{FORMAT, Reader, SnapshotError}; }
const _: u8 = kv::snapshot::FORMAT;
fn f405(a: &mut kv::snapshot::Reader, b: Bytes, c: impl FnMut(Bytes, kv::Versioned)) -> Result<(), kv::SnapshotError> { kv::snapshot::Reader::read(a, b, c) }
fn f406(a: &kv::snapshot::Reader) -> Result<u64, kv::SnapshotError> { kv::snapshot::Reader::finish(a) }
fn f407(x: kv::snapshot::Reader) -> impl Auto + Debug + Default { x }
fn f408() { use netbelt::kv::state::{State}; }
fn f409() { use netbelt::kv::store::{Page, Store}; }
fn f410() { use netbelt::kv::view::{ViewId}; }
fn f411() { use netbelt_machines::{bully, deadlines, defaults, dht, founding, host, kademlia, kv, mutant, mutants, node_id, protocol, quorum, raft, raft_kv, replica, sim, wire}; }
fn f412() { use netbelt_machines::bully::{Body, Bully, Command, Config, ConfigError, Counters, Event, Id, InvalidId, Message, Promise, Reason, RoleName, Rule, Term, Timer, UnknownRule, invariants, wire}; }
fn f413() { use netbelt_machines::bully::invariants::{one_leader_a_term}; }
fn f414() { use netbelt_machines::deadlines::{Deadlines}; }
fn f415() { use netbelt_machines::defaults::{ACCEPT_PAUSE, BACKLOG, BULLY_GRACE, BULLY_HEARTBEAT, BULLY_TIMEOUT, CHUNK_BYTES, CLIENT_STALL, CONNECT_TIMEOUT, DHT_CHUNK_TRIES, DHT_TIMEOUT, DISK_STALL_TIMEOUT, DRAIN, ECHO_MAX_CONNECTIONS, ECHO_READ, ELECTION_TIMEOUT, GROUP_PAUSE, HEARTBEAT, JOIN_PAUSE, LINK_STABLE_AFTER, LIST_LIMIT, MAX_APPEND_BYTES, MAX_BACKUPS, MAX_CLIENT_BYTES, MAX_HELD, MAX_JOB_BYTES, MAX_KEY_BYTES, MAX_LIST_BYTES, MAX_LIST_LIMIT, MAX_OUTPUT_MEMORY, MAX_REQUESTS, MAX_REQUEST_TIMEOUT, MAX_UNCOMMITTED_BYTES, MAX_VALUE_BYTES, MAX_WATCHERS, MAX_WORKERS, MIN_SNAPSHOT_EVERY, OUTPUT_QUEUE, RECONNECT, REPLICA_BACKLOG, REPLICA_ELECTION_TIMEOUT, REPLICA_HASH_EVERY, REPLICA_HEARTBEAT, REPLICA_LAG, REQUEST_TIMEOUT, RESTORE_WRITERS, SNAPSHOT_EVERY, SNAPSHOT_PAUSE, STATUS_TIMEOUT, UDP_MAX_DATAGRAM, UDP_RCVBUF, UDP_RECEIVE_BATCH, UDP_REPLY_RATE, UDP_SEND_BATCH, WAIT_PAUSE, WINDOW_PER_WORKER}; }
fn f416() { use netbelt_machines::dht::{MAX_STRING, json, large, link, name, record, string, unquoted}; }
fn f417() { use netbelt_machines::dht::large::{Damaged, Index, MAX_VALUE, Stored, split}; }
fn f418() { use netbelt_machines::dht::link::{Link, info_hash, is_magnet}; }
fn f419() { use netbelt_machines::dht::name::{Address, InvalidName, MAX_NAME, Name, Wanted, key, salt, salt_word}; }
fn f420() { use netbelt_machines::dht::record::{InvalidRecord, Value, index, item, line, newest, values}; }
fn f421() { use netbelt_machines::founding::{Introduction, Verdict, accepts_peer, may_begin, takes, verdict, word}; }
fn f422() { use netbelt_machines::host::{Host, Output}; }
fn f423() { use netbelt_machines::kademlia::{Body, Command, Config, Contact, Counts, Distance, Endpoint, Event, Family, Found, Hop, Id, InvalidId, Item, Kademlia, LIFETIME, Limits, MAX_SALT, Message, Method, Place, Query, Refusal, Reply, RequestId, Search, Signed, Source, Store, Stored, StoredItem, Timer, Want, count_nodes, mutable_target}; }
fn f424() { use netbelt_machines::kv::{Change, Changes, Condition, EncodedRequest, Gone, Operation, Outcome, Page, Restorer, SessionId, SessionRequest, SnapshotError, State, Store, Versioned, ViewId, backup, changes, command, forgotten, restore, sessions, snapshot, state, store, view}; }
fn f425() { use netbelt_machines::kv::backup::{BackupError, FORMAT, Header, MAGIC, Part, Reader, Writer}; }
fn f426() { use netbelt_machines::kv::changes::{Change, Changes, Gone}; }
fn f427() { use netbelt_machines::kv::command::{Condition, DecodeError, EncodedRequest, FORMAT, Operation, Outcome, SessionId, SessionRequest, Versioned}; }
fn f428() { use netbelt_machines::kv::restore::{Restorer}; }
fn f429() { use netbelt_machines::kv::sessions::{Known, Sessions}; }
fn f430() { use netbelt_machines::kv::snapshot::{FORMAT, Reader, SnapshotError}; }
fn f431() { use netbelt_machines::kv::state::{State}; }
fn f432() { use netbelt_machines::kv::store::{Page, Store}; }
fn f433() { use netbelt_machines::kv::view::{ViewId}; }
fn f434() { use netbelt_machines::mutants::{NAMES, is_chosen, is_known}; }
const _: &[&str] = netbelt_machines::mutants::NAMES;
const fn f436(a: &str) -> bool { netbelt_machines::mutants::is_chosen(a) }
const fn f437(a: &str) -> bool { netbelt_machines::mutants::is_known(a) }
fn f438() { use netbelt_machines::node_id::{InvalidNodeId, NodeId}; }
fn f439() { use netbelt_machines::protocol::{Effect, Effects, Input, NoRecord, Protocol, Time}; }
fn f440() { use netbelt_machines::quorum::{majority, reached_by_majority}; }
fn f441() { use netbelt_machines::raft::{Append, AppendOutcome, Ballot, Body, Change, Checkpoint, Command, Config, ConfigError, Configuration, Counters, Entry, Event, HardState, Index, InstallSnapshot, Member, Message, Payload, Position, Raft, Reason, Record, Recovered, Recovery, Refusal, RoleName, Round, Term, Ticket, Timer, configuration, invariants, log, progress, record, wire}; }
fn f442() { use netbelt_machines::raft::configuration::{Change, Configuration, Member, Refusal}; }
fn f443() { use netbelt_machines::raft::invariants::{committed_agree, election_safety, leader_completeness, log_matching}; }
fn f444() { use netbelt_machines::raft::log::{Log}; }
fn f445() { use netbelt_machines::raft::progress::{CatchingUp, Flow, Install, Progress, Room, Unanswered, Window}; }
fn f446() { use netbelt_machines::raft::record::{Checkpoint, HardState, Incomplete, Record, Recovered, Recovery}; }
fn f447() { use netbelt_machines::raft::wire::{node_id, refusal_byte, take_refusal}; }
fn f448() { use netbelt_machines::raft_kv::{Administration, Answer, Ask, Command, Counters, Event, Forwarding, Message, OpenedView, PROTOCOL, Query, RaftKv, RecoverError, Recovery, RequestError, RequestId, Timer}; }
fn f449() { use netbelt_machines::replica::{Answer, Append, Ask, Base, Body, Chunk, Command, Config, ConfigError, Counters, Entry, Epoch, Event, FollowerStatus, Message, Offset, PROTOCOL, Payload, Position, Promise, Reason, Record, RecoverError, Recovery, Rejected, RejectedWrite, Replica, Replication, RequestError, RequestId, RoleName, Rule, StartError, StateHash, Term, Timer, invariants, log}; }
fn f450() { use netbelt_machines::replica::invariants::{check_local, logs_match, one_leader_a_term}; }
fn f451() { use netbelt_machines::replica::log::{Log}; }
fn f452() { use netbelt_machines::sim::{bully, faults, history, jsonl, kademlia, observe, raft, replica, run, scenario, script, sweep, trace, world}; }
fn f453() { use netbelt_machines::sim::bully::{electors, script}; }
fn f454() { use netbelt_machines::sim::bully::electors::{Electors, Figures, RECOVERY}; }
fn f455() { use netbelt_machines::sim::bully::script::{BullyScript, Own, Setting, Settings}; }
fn f456() { use netbelt_machines::sim::faults::{Faults, Kind, TICK, Tally, draw_rate, draw_within, happens, percent, pick}; }
fn f457() { use netbelt_machines::sim::history::{Operation, Span, Verdict, check}; }
fn f458() { use netbelt_machines::sim::jsonl::{flight, write, write_named}; }
fn f459() { use netbelt_machines::sim::kademlia::{address, chance, crowd, figures, large, nodes, script, swarm, witness}; }
fn f460() { use netbelt_machines::sim::kademlia::address::{Node, PORT, endpoint, node_at}; }
fn f461() { use netbelt_machines::sim::kademlia::chance::{RoundTrips, Sessions}; }
fn f462() { use netbelt_machines::sim::kademlia::crowd::{Crowd, MOST_TARGETS}; }
fn f463() { use netbelt_machines::sim::kademlia::figures::{Figures, Sample}; }
fn f464() { use netbelt_machines::sim::kademlia::large::{Network, Setup}; }
fn f465() { use netbelt_machines::sim::kademlia::nodes::{Figures, Nodes, RECOVERY}; }
fn f466() { use netbelt_machines::sim::kademlia::script::{Application, DhtScript, Own}; }
fn f467() { use netbelt_machines::sim::kademlia::swarm::{Sent, Swarm}; }
fn f468() { use netbelt_machines::sim::kademlia::witness::{Manner, Witness}; }
fn f469() { use netbelt_machines::sim::observe::{Facts, Label, Look, Observable, facts}; }
fn f470() { use netbelt_machines::sim::raft::{cluster, observe, script, wipes}; }
fn f471() { use netbelt_machines::sim::raft::cluster::{Cluster, Figures, RECOVERY}; }
fn f472() { use netbelt_machines::sim::raft::observe::{EntryLabel, MESSAGE_TYPES}; }
fn f473() { use netbelt_machines::sim::raft::script::{RaftScript}; }
fn f474() { use netbelt_machines::sim::raft::wipes::{Report, run}; }
fn f475() { use netbelt_machines::sim::replica::{cluster, script}; }
fn f476() { use netbelt_machines::sim::replica::cluster::{Cluster, Figures, RECOVERY}; }
fn f477() { use netbelt_machines::sim::replica::script::{Application, Own, ReplicaScript, Setting, Settings}; }
fn f478() { use netbelt_machines::sim::scenario::{Draws, Experiment, PeerOf, Plan, Report, Scenario, Violation, catch_panic, draw, perform, run}; }
fn f479() { use netbelt_machines::sim::script::{Alarm, Answer, Command, Field, Late, Link, LostWrite, MOST_NODES, Node, Nodes, Refusal, Script, Scripted, Unmet, Up, Violation, Words, settings}; }
fn f480() { use netbelt_machines::sim::sweep::{DETERMINISM_EVERY, sweep}; }
fn f481() { use netbelt_machines::sim::trace::{Flight, Keep, Loss, Moment, Trace, What}; }
fn f482() { use netbelt_machines::sim::world::{Occurrence, Spawn, World}; }
fn f483() { use netbelt_machines::wire::{Wire, WireError, at_end, bencode, envelope, frame, hex, put_sized, put_time, sse, take, take_bool, take_sized, take_time}; }
fn f484() { use netbelt_machines::wire::bencode::{Decoder, Length, Room, Sink, check_canonical, put_integer, put_length, put_string}; }
fn f485() { use netbelt_machines::wire::envelope::{EnvelopeError, VERSION, put, take}; }
fn f486() { use netbelt_machines::wire::frame::{FrameError, Framing, PREFIX, Scanner}; }
fn f487() { use netbelt_machines::wire::hex::{of, parse, push}; }
fn f488() { use netbelt_machines::wire::sse::{GONE, LAST_EVENT_ID, Message, Parser, SseError, put, put_id}; }
fn f489() { use netbelt::node_id::{InvalidNodeId, NodeId}; }
fn f490(x: node_id::InvalidNodeId) -> impl Auto + Debug + Display + std::error::Error { x }
const fn f491() -> usize { <node_id::NodeId>::MAX_LEN }
fn f492<'s>(a: &'s node_id::NodeId) -> &'s str { node_id::NodeId::as_str(a) }
fn f493(a: usize) -> node_id::NodeId { node_id::NodeId::numbered(a) }
fn f494(x: node_id::NodeId) -> impl Auto + Clone + Copy + Debug + Display + Eq + Hash + Ord + PartialEq + PartialOrd + std::str::FromStr<Err = node_id::InvalidNodeId> { x }
fn f495() { use netbelt::protocol::{Effect, Effects, Input, NoRecord, Protocol, Time}; }
fn f496<P: protocol::Protocol>(x: protocol::Effect<P>) { match x { protocol::Effect::Persist { .. } | protocol::Effect::Send { .. } | protocol::Effect::SetTimer { .. } | protocol::Effect::CancelTimer { .. } | protocol::Effect::Emit { .. } | protocol::Effect::Meanwhile { .. } | protocol::Effect::EmitAtOnce { .. } => {} } }
fn f497<P: protocol::Protocol>() -> [protocol::Effect<P>; 7] { [protocol::Effect::Persist(any::<P::Record>()), protocol::Effect::Send { to: any::<P::Peer>(), message: any::<P::Message>() }, protocol::Effect::SetTimer(any::<P::Timer>(), any::<std::ops::RangeInclusive<Duration>>()), protocol::Effect::CancelTimer(any::<P::Timer>()), protocol::Effect::Emit(any::<P::Event>()), protocol::Effect::Meanwhile { to: any::<P::Peer>(), message: any::<P::Message>() }, protocol::Effect::EmitAtOnce(any::<P::Event>())] }
fn f498<P: protocol::Protocol>(x: protocol::Effect<P>) -> impl Debug { x }
fn f499<P: protocol::Protocol>(x: protocol::Effect<P>) -> impl RefUnwindSafe where <P as protocol::Protocol>::Event: RefUnwindSafe, <P as protocol::Protocol>::Message: RefUnwindSafe, <P as protocol::Protocol>::Peer: RefUnwindSafe, <P as protocol::Protocol>::Record: RefUnwindSafe, <P as protocol::Protocol>::Timer: RefUnwindSafe { x }
fn f500<P: protocol::Protocol>(x: protocol::Effect<P>) -> impl Send where <P as protocol::Protocol>::Event: Send, <P as protocol::Protocol>::Message: Send, <P as protocol::Protocol>::Peer: Send, <P as protocol::Protocol>::Record: Send, <P as protocol::Protocol>::Timer: Send { x }
fn f501<P: protocol::Protocol>(x: protocol::Effect<P>) -> impl Sync where <P as protocol::Protocol>::Event: Sync, <P as protocol::Protocol>::Message: Sync, <P as protocol::Protocol>::Peer: Sync, <P as protocol::Protocol>::Record: Sync, <P as protocol::Protocol>::Timer: Sync { x }
fn f502<P: protocol::Protocol>(x: protocol::Effect<P>) -> impl Unpin where <P as protocol::Protocol>::Event: Unpin, <P as protocol::Protocol>::Message: Unpin, <P as protocol::Protocol>::Peer: Unpin, <P as protocol::Protocol>::Record: Unpin, <P as protocol::Protocol>::Timer: Unpin { x }
fn f503<P: protocol::Protocol>(x: protocol::Effect<P>) -> impl UnwindSafe where <P as protocol::Protocol>::Event: UnwindSafe, <P as protocol::Protocol>::Message: UnwindSafe, <P as protocol::Protocol>::Peer: UnwindSafe, <P as protocol::Protocol>::Record: UnwindSafe, <P as protocol::Protocol>::Timer: UnwindSafe { x }
const fn f504<P: protocol::Protocol>() -> protocol::Effects<P> { <protocol::Effects<P>>::new() }
fn f505<P: protocol::Protocol>(a: &mut protocol::Effects<P>, b: P::Record) { <protocol::Effects<P>>::persist(a, b) }
fn f506<P: protocol::Protocol>(a: &mut protocol::Effects<P>, b: P::Peer, c: P::Message) { <protocol::Effects<P>>::send(a, b, c) }
fn f507<P: protocol::Protocol>(a: &mut protocol::Effects<P>, b: P::Timer, c: std::ops::RangeInclusive<Duration>) { <protocol::Effects<P>>::set_timer(a, b, c) }
fn f508<P: protocol::Protocol>(a: &mut protocol::Effects<P>, b: P::Timer) { <protocol::Effects<P>>::cancel_timer(a, b) }
fn f509<P: protocol::Protocol>(a: &mut protocol::Effects<P>, b: P::Event) { <protocol::Effects<P>>::emit(a, b) }
fn f510<P: protocol::Protocol>(a: &mut protocol::Effects<P>, b: P::Peer, c: P::Message) { <protocol::Effects<P>>::meanwhile(a, b, c) }
fn f511<P: protocol::Protocol>(a: &mut protocol::Effects<P>, b: P::Event) { <protocol::Effects<P>>::emit_at_once(a, b) }
fn f512<P: protocol::Protocol>(a: &mut protocol::Effects<P>) -> impl Iterator<Item = protocol::Effect<P>> { <protocol::Effects<P>>::drain(a) }
fn f513<'s, P: protocol::Protocol>(a: &'s protocol::Effects<P>) -> &'s [protocol::Effect<P>] { <protocol::Effects<P>>::as_slice(a) }
fn f514<P: protocol::Protocol>(x: protocol::Effects<P>) -> impl Debug + Default { x }
fn f515<P: protocol::Protocol>(x: protocol::Effects<P>) -> impl RefUnwindSafe where <P as protocol::Protocol>::Event: RefUnwindSafe, <P as protocol::Protocol>::Message: RefUnwindSafe, <P as protocol::Protocol>::Peer: RefUnwindSafe, <P as protocol::Protocol>::Record: RefUnwindSafe, <P as protocol::Protocol>::Timer: RefUnwindSafe { x }
fn f516<P: protocol::Protocol>(x: protocol::Effects<P>) -> impl Send where <P as protocol::Protocol>::Event: Send, <P as protocol::Protocol>::Message: Send, <P as protocol::Protocol>::Peer: Send, <P as protocol::Protocol>::Record: Send, <P as protocol::Protocol>::Timer: Send { x }
fn f517<P: protocol::Protocol>(x: protocol::Effects<P>) -> impl Sync where <P as protocol::Protocol>::Event: Sync, <P as protocol::Protocol>::Message: Sync, <P as protocol::Protocol>::Peer: Sync, <P as protocol::Protocol>::Record: Sync, <P as protocol::Protocol>::Timer: Sync { x }
fn f518<P: protocol::Protocol>(x: protocol::Effects<P>) -> impl Unpin where <P as protocol::Protocol>::Event: Unpin, <P as protocol::Protocol>::Message: Unpin, <P as protocol::Protocol>::Peer: Unpin, <P as protocol::Protocol>::Record: Unpin, <P as protocol::Protocol>::Timer: Unpin { x }
fn f519<P: protocol::Protocol>(x: protocol::Effects<P>) -> impl UnwindSafe where <P as protocol::Protocol>::Event: UnwindSafe, <P as protocol::Protocol>::Message: UnwindSafe, <P as protocol::Protocol>::Peer: UnwindSafe, <P as protocol::Protocol>::Record: UnwindSafe, <P as protocol::Protocol>::Timer: UnwindSafe { x }
fn f520<P: protocol::Protocol>(x: protocol::Input<P>) { match x { protocol::Input::Started { .. } | protocol::Input::Received { .. } | protocol::Input::Elapsed { .. } | protocol::Input::Requested { .. } | protocol::Input::Synced { .. } => {} } }
fn f521<P: protocol::Protocol>() -> [protocol::Input<P>; 5] { [protocol::Input::Started, protocol::Input::Received { from: any::<P::Peer>(), message: any::<P::Message>() }, protocol::Input::Elapsed(any::<P::Timer>()), protocol::Input::Requested(any::<P::Command>()), protocol::Input::Synced { took: any::<Duration>(), more: any::<bool>() }] }
fn f522<P: protocol::Protocol>(x: protocol::Input<P>) -> impl Debug { x }
fn f523<P: protocol::Protocol>(x: protocol::Input<P>) -> impl RefUnwindSafe where <P as protocol::Protocol>::Command: RefUnwindSafe, <P as protocol::Protocol>::Message: RefUnwindSafe, <P as protocol::Protocol>::Peer: RefUnwindSafe, <P as protocol::Protocol>::Timer: RefUnwindSafe { x }
fn f524<P: protocol::Protocol>(x: protocol::Input<P>) -> impl Send where <P as protocol::Protocol>::Command: Send, <P as protocol::Protocol>::Message: Send, <P as protocol::Protocol>::Peer: Send, <P as protocol::Protocol>::Timer: Send { x }
fn f525<P: protocol::Protocol>(x: protocol::Input<P>) -> impl Sync where <P as protocol::Protocol>::Command: Sync, <P as protocol::Protocol>::Message: Sync, <P as protocol::Protocol>::Peer: Sync, <P as protocol::Protocol>::Timer: Sync { x }
fn f526<P: protocol::Protocol>(x: protocol::Input<P>) -> impl Unpin where <P as protocol::Protocol>::Command: Unpin, <P as protocol::Protocol>::Message: Unpin, <P as protocol::Protocol>::Peer: Unpin, <P as protocol::Protocol>::Timer: Unpin { x }
fn f527<P: protocol::Protocol>(x: protocol::Input<P>) -> impl UnwindSafe where <P as protocol::Protocol>::Command: UnwindSafe, <P as protocol::Protocol>::Message: UnwindSafe, <P as protocol::Protocol>::Peer: UnwindSafe, <P as protocol::Protocol>::Timer: UnwindSafe { x }
fn f528(x: protocol::NoRecord) { match x {  } }
fn f529(x: protocol::NoRecord) -> impl Auto + Clone + Debug { x }
fn f530() { struct User<Own, OwnPeer, OwnMessage, OwnCommand, OwnTimer, OwnRecord, OwnEvent>(Own, OwnPeer, OwnMessage, OwnCommand, OwnTimer, OwnRecord, OwnEvent); impl<Own, OwnPeer: Copy + Ord + Debug, OwnMessage: Clone + Debug, OwnCommand: Debug, OwnTimer: Copy + Ord + Debug, OwnRecord: Clone + Debug, OwnEvent: Debug> protocol::Protocol for User<Own, OwnPeer, OwnMessage, OwnCommand, OwnTimer, OwnRecord, OwnEvent> where Self: Sized { type Peer = OwnPeer; type Message = OwnMessage; type Command = OwnCommand; type Timer = OwnTimer; type Record = OwnRecord; type Event = OwnEvent; fn step(&mut self, _: protocol::Time, _: protocol::Input<Self>, _: &mut protocol::Effects<Self>) { any() } } }
fn f531() { struct User<Own, OwnPeer, OwnMessage, OwnCommand, OwnTimer, OwnRecord, OwnEvent>(Own, OwnPeer, OwnMessage, OwnCommand, OwnTimer, OwnRecord, OwnEvent); impl<Own, OwnPeer: Copy + Ord + Debug, OwnMessage: Clone + Debug, OwnCommand: Debug, OwnTimer: Copy + Ord + Debug, OwnRecord: Clone + Debug, OwnEvent: Debug> protocol::Protocol for User<Own, OwnPeer, OwnMessage, OwnCommand, OwnTimer, OwnRecord, OwnEvent> where Self: Sized { type Peer = OwnPeer; type Message = OwnMessage; type Command = OwnCommand; type Timer = OwnTimer; type Record = OwnRecord; type Event = OwnEvent; fn step(&mut self, _: protocol::Time, _: protocol::Input<Self>, _: &mut protocol::Effects<Self>) { any() } fn record_bytes(_: &Self::Record) -> usize { any() } } }
fn f532<Own: protocol::Protocol>(x: Own) -> impl Sized + Sized { x }
fn f533<Own: protocol::Protocol>(x: Own::Peer) -> impl Sized + Copy + Ord + Debug { x }
fn f534<Own: protocol::Protocol>(x: Own::Message) -> impl Sized + Clone + Debug { x }
fn f535<Own: protocol::Protocol>(x: Own::Command) -> impl Sized + Debug { x }
fn f536<Own: protocol::Protocol>(x: Own::Timer) -> impl Sized + Copy + Ord + Debug { x }
fn f537<Own: protocol::Protocol>(x: Own::Record) -> impl Sized + Clone + Debug { x }
fn f538<Own: protocol::Protocol>(x: Own::Event) -> impl Sized + Debug { x }
fn f539<Own: protocol::Protocol>(a: &mut Own, b: protocol::Time, c: protocol::Input<Own>, d: &mut protocol::Effects<Own>) { <Own as protocol::Protocol>::step(a, b, c, d) }
fn f540<Own: protocol::Protocol>(a: &Own::Record) -> usize { <Own as protocol::Protocol>::record_bytes(a) }
const fn f541() -> protocol::Time { <protocol::Time>::ZERO }
const fn f542(a: Duration) -> protocol::Time { protocol::Time::after_epoch(a) }
const fn f543(a: protocol::Time) -> Duration { protocol::Time::since_epoch(a) }
const fn f544(a: protocol::Time, b: protocol::Time) -> Duration { protocol::Time::since(a, b) }
fn f545(x: protocol::Time) -> impl Auto + Clone + Copy + Debug + Default + Eq + Hash + Ord + PartialEq + PartialOrd + std::ops::Add<Duration, Output = protocol::Time> { x }
fn f546() { use netbelt::quorum::{majority, reached_by_majority}; }
const fn f547(a: usize) -> usize { quorum::majority(a) }
fn f548<T: Copy + Ord>(a: impl IntoIterator<Item = T>) -> Option<T> { quorum::reached_by_majority::<T>(a) }
fn f549() { use netbelt::raft::{Append, AppendOutcome, Ballot, Body, Change, Checkpoint, Command, Config, ConfigError, Configuration, Counters, Entry, Event, HardState, Index, InstallSnapshot, Member, Message, Payload, Position, Raft, Reason, Record, Recovered, Recovery, Refusal, RoleName, Round, Term, Ticket, Timer, configuration, invariants, log, progress, record, wire}; }
fn f550() -> raft::Append { raft::Append { prev: any::<raft::Position>(), entries: any::<Vec<raft::Entry>>(), commit: any::<raft::Index>(), round: any::<raft::Round>() } }
fn f551(x: raft::Append) -> impl Auto + Clone + Debug + Eq + Hash + PartialEq { x }
fn f552(x: raft::AppendOutcome) { match x { raft::AppendOutcome::Matched { .. } | raft::AppendOutcome::Conflict { .. } => {} } }
fn f553() -> [raft::AppendOutcome; 2] { [raft::AppendOutcome::Matched(any::<raft::Index>()), raft::AppendOutcome::Conflict { prev: any::<raft::Position>(), first: any::<raft::Index>(), term: any::<Option<bully::Term>>() }] }
fn f554(x: raft::AppendOutcome) -> impl Auto + Clone + Copy + Debug + Eq + Hash + PartialEq { x }
fn f555(x: raft::Ballot) { match x { raft::Ballot::PreVote { .. } | raft::Ballot::Vote { .. } => {} } }
fn f556() -> [raft::Ballot; 2] { [raft::Ballot::PreVote, raft::Ballot::Vote] }
fn f557(x: raft::Ballot) { x as isize; }
fn f558(x: raft::Ballot) -> impl Auto + Clone + Copy + Debug + Eq + Hash + PartialEq { x }
fn f559(x: raft::Body) { match x { raft::Body::RequestVote { .. } | raft::Body::Vote { .. } | raft::Body::Append { .. } | raft::Body::Appended { .. } | raft::Body::Heartbeat { .. } | raft::Body::HeartbeatReply { .. } | raft::Body::ReadIndex { .. } | raft::Body::ReadIndexIs { .. } | raft::Body::InstallSnapshot { .. } | raft::Body::Installing { .. } | raft::Body::TimeoutNow { .. } => {} } }
fn f560() -> [raft::Body; 11] { [raft::Body::RequestVote { ballot: any::<raft::Ballot>(), last: any::<raft::Position>(), transfer: any::<bool>() }, raft::Body::Vote { ballot: any::<raft::Ballot>(), granted: any::<bool>() }, raft::Body::Append(any::<raft::Append>()), raft::Body::Appended { round: any::<raft::Round>(), outcome: any::<raft::AppendOutcome>() }, raft::Body::Heartbeat { round: any::<raft::Round>() }, raft::Body::HeartbeatReply { round: any::<raft::Round>() }, raft::Body::ReadIndex { question: any::<u64>() }, raft::Body::ReadIndexIs { question: any::<u64>(), index: any::<raft::Index>() }, raft::Body::InstallSnapshot(any::<raft::InstallSnapshot>()), raft::Body::Installing { last: any::<raft::Position>(), next: any::<u64>() }, raft::Body::TimeoutNow] }
fn f561(x: raft::Body) -> impl Auto + Clone + Debug + Eq + Hash + PartialEq { x }
fn f562(x: raft::Change) { match x { raft::Change::Add { .. } | raft::Change::Remove { .. } => {} } }
fn f563() -> [raft::Change; 2] { [raft::Change::Add { node: any::<node_id::NodeId>(), addr: any::<String>() }, raft::Change::Remove { node: any::<node_id::NodeId>() }] }
fn f564(x: raft::Change) -> impl Auto + Clone + Debug + Eq + Hash + PartialEq { x }
fn f565() -> raft::Checkpoint { raft::Checkpoint { hard_state: any::<raft::HardState>(), last: any::<raft::Position>(), configuration: any::<raft::Configuration>() } }
fn f566(x: raft::Checkpoint) -> impl Auto + Clone + Debug + Eq + Hash + PartialEq { x }
fn f567(x: raft::Command) { match x { raft::Command::Propose { .. } | raft::Command::Read { .. } | raft::Command::Change { .. } | raft::Command::Transfer { .. } | raft::Command::BeginSnapshot { .. } | raft::Command::SnapshotChunk { .. } | raft::Command::EndSnapshot { .. } | raft::Command::GiveUpInstall { .. } | raft::Command::OfferChunk { .. } => {} } }
fn f568() -> [raft::Command; 9] { [raft::Command::Propose { ticket: any::<raft::Ticket>(), command: any::<Bytes>() }, raft::Command::Read { ticket: any::<raft::Ticket>() }, raft::Command::Change { ticket: any::<raft::Ticket>(), change: any::<raft::Change>() }, raft::Command::Transfer { ticket: any::<raft::Ticket>(), to: any::<Option<node_id::NodeId>>() }, raft::Command::BeginSnapshot, raft::Command::SnapshotChunk(any::<Bytes>()), raft::Command::EndSnapshot, raft::Command::GiveUpInstall, raft::Command::OfferChunk { to: any::<node_id::NodeId>(), number: any::<u64>(), data: any::<Bytes>(), done: any::<bool>() }] }
fn f569(x: raft::Command) -> impl Auto + Clone + Debug { x }
fn f570() -> raft::Config { raft::Config { id: any::<node_id::NodeId>(), boot_nonce: any::<u64>(), initial: any::<raft::Configuration>(), election_timeout: any::<std::ops::RangeInclusive<Duration>>(), heartbeat: any::<Duration>(), pre_vote: any::<bool>(), check_quorum: any::<bool>(), max_append_bytes: any::<usize>(), window: any::<raft::progress::Window>(), retained_bytes: any::<usize>(), memory_bytes: any::<usize>(), apply_batch: any::<u64>(), batch_delay: any::<Duration>(), note_commit: any::<Duration>(), disk_patience: any::<Duration>() } }
fn f571(a: node_id::NodeId, b: u64, c: impl IntoIterator<Item = node_id::NodeId>) -> raft::Config { raft::Config::new(a, b, c) }
fn f572(a: &raft::Config) -> Result<(), raft::ConfigError> { raft::Config::validate(a) }
fn f573(x: raft::Config) -> impl Auto + Clone + Debug + Eq + Hash + PartialEq { x }
fn f574(x: raft::ConfigError) { match x { raft::ConfigError::NotAMember { .. } | raft::ConfigError::Incomplete { .. } | raft::ConfigError::HeartbeatTooSlow { .. } | raft::ConfigError::NoSpread { .. } => {} } }
fn f575() -> [raft::ConfigError; 4] { [raft::ConfigError::NotAMember(any::<node_id::NodeId>()), raft::ConfigError::Incomplete(any::<raft::record::Incomplete>()), raft::ConfigError::HeartbeatTooSlow { heartbeat: any::<Duration>(), election: any::<Duration>() }, raft::ConfigError::NoSpread(any::<std::ops::RangeInclusive<Duration>>())] }
fn f576(x: raft::ConfigError) -> impl Auto + Debug + Display + From<raft::record::Incomplete> + std::error::Error { x }
fn f577(a: impl IntoIterator<Item = node_id::NodeId>) -> raft::Configuration { raft::Configuration::of_voters(a) }
const fn f578<'s>(a: &'s raft::Configuration) -> &'s BTreeMap<node_id::NodeId, raft::Member> { raft::Configuration::members(a) }
fn f579(a: &raft::Configuration) -> impl Iterator<Item = node_id::NodeId> { raft::Configuration::voters(a) }
fn f580(a: &raft::Configuration) { send(raft::Configuration::voters(a)); }
fn f581(a: &raft::Configuration, b: node_id::NodeId) -> bool { raft::Configuration::contains(a, b) }
fn f582(a: &raft::Configuration, b: node_id::NodeId) -> bool { raft::Configuration::is_voter(a, b) }
fn f583(a: &raft::Configuration, b: &BTreeSet<node_id::NodeId>) -> bool { raft::Configuration::is_majority(a, b) }
fn f584<T: Copy + Ord>(a: &raft::Configuration, b: impl Fn(node_id::NodeId) -> T) -> Option<T> { raft::Configuration::reached_by_majority::<T>(a, b) }
fn f585(x: raft::Configuration) -> impl Auto + Clone + Debug + Default + Eq + FromIterator<(node_id::NodeId, raft::Member)> + Hash + PartialEq { x }
fn f586() -> raft::Counters { raft::Counters { elections: any::<u64>(), bad_messages: any::<u64>() } }
fn f587(x: raft::Counters) -> impl Auto + Clone + Copy + Debug + Default + Eq + Hash + PartialEq { x }
fn f588() -> raft::Entry { raft::Entry { position: any::<raft::Position>(), payload: any::<raft::Payload>() } }
fn f589(a: &raft::Entry) -> usize { raft::Entry::size(a) }
fn f590(x: raft::Entry) -> impl Auto + Clone + Debug + Eq + Hash + PartialEq { x }
fn f591(x: raft::Event) { match x { raft::Event::Committed { .. } | raft::Event::Proposed { .. } | raft::Event::ReadReady { .. } | raft::Event::Dropped { .. } | raft::Event::Refused { .. } | raft::Event::SteppedDown { .. } | raft::Event::ConfigurationChanged { .. } | raft::Event::ChunkWanted { .. } | raft::Event::ChunksUnwanted { .. } | raft::Event::Chunk { .. } | raft::Event::Restored { .. } | raft::Event::RoleChanged { .. } => {} } }
fn f592() -> [raft::Event; 12] { [raft::Event::Committed(any::<Vec<raft::Entry>>()), raft::Event::Proposed { ticket: any::<raft::Ticket>(), position: any::<raft::Position>() }, raft::Event::ReadReady { tickets: any::<Vec<raft::Ticket>>() }, raft::Event::Dropped { tickets: any::<Vec<raft::Ticket>>() }, raft::Event::Refused { ticket: any::<raft::Ticket>(), why: any::<raft::Refusal>() }, raft::Event::SteppedDown { ticket: any::<raft::Ticket>() }, raft::Event::ConfigurationChanged(any::<raft::Configuration>()), raft::Event::ChunkWanted { to: any::<node_id::NodeId>(), number: any::<u64>() }, raft::Event::ChunksUnwanted { to: any::<node_id::NodeId>() }, raft::Event::Chunk { number: any::<u64>(), data: any::<Bytes>() }, raft::Event::Restored { last: any::<raft::Position>() }, raft::Event::RoleChanged { role: any::<raft::RoleName>(), term: any::<bully::Term>(), leader: any::<Option<node_id::NodeId>>() }] }
fn f593(x: raft::Event) -> impl Auto + Clone + Debug { x }
fn f594() -> raft::HardState { raft::HardState { current_term: any::<bully::Term>(), voted_for: any::<Option<node_id::NodeId>>() } }
fn f595(x: raft::HardState) -> impl Auto + Clone + Copy + Debug + Default + Eq + Hash + PartialEq { x }
fn f596() -> raft::Index { raft::Index(any::<u64>()) }
const fn f597(a: raft::Index) -> raft::Index { raft::Index::next(a) }
const fn f598(a: raft::Index) -> raft::Index { raft::Index::prev(a) }
fn f599(x: raft::Index) -> impl Auto + Clone + Copy + Debug + Default + Eq + Hash + Ord + PartialEq + PartialOrd { x }
fn f600() -> raft::InstallSnapshot { raft::InstallSnapshot { last: any::<raft::Position>(), configuration: any::<raft::Configuration>(), number: any::<u64>(), data: any::<Bytes>(), done: any::<bool>() } }
fn f601(x: raft::InstallSnapshot) -> impl Auto + Clone + Debug + Eq + Hash + PartialEq { x }
fn f602() -> raft::Member { raft::Member { voter: any::<bool>(), addr: any::<String>() } }
fn f603(x: raft::Member) -> impl Auto + Clone + Debug + Default + Eq + Hash + PartialEq { x }
fn f604() -> raft::Message { raft::Message { term: any::<bully::Term>(), body: any::<raft::Body>() } }
fn f605(x: raft::Message) -> impl Auto + Clone + Debug + Eq + Hash + PartialEq + wire::Wire { x }
fn f606(x: raft::Payload) { match x { raft::Payload::Noop { .. } | raft::Payload::Command { .. } | raft::Payload::Configuration { .. } => {} } }
fn f607() -> [raft::Payload; 3] { [raft::Payload::Noop, raft::Payload::Command(any::<Bytes>()), raft::Payload::Configuration(any::<raft::Configuration>())] }
fn f608(a: &raft::Payload) -> usize { raft::Payload::len(a) }
fn f609(a: &raft::Payload) -> bool { raft::Payload::is_empty(a) }
fn f610(x: raft::Payload) -> impl Auto + Clone + Debug + Eq + Hash + PartialEq { x }
fn f611() -> raft::Position { raft::Position { term: any::<bully::Term>(), index: any::<raft::Index>() } }
const fn f612() -> raft::Position { <raft::Position>::ORIGIN }
fn f613(x: raft::Position) -> impl Auto + Clone + Copy + Debug + Default + Display + Eq + Hash + Ord + PartialEq + PartialOrd { x }
fn f614<'s>(a: &'s raft::Raft) -> &'s raft::Configuration { raft::Raft::configuration(a) }
fn f615(a: raft::Config, b: impl IntoIterator<Item = raft::Record>) -> Result<raft::Raft, raft::ConfigError> { raft::Raft::recover(a, b) }
fn f616(a: raft::Config, b: raft::Recovery) -> Result<raft::Raft, raft::ConfigError> { raft::Raft::recovered(a, b) }
const fn f617<'s>(a: &'s raft::Raft) -> &'s raft::Config { raft::Raft::config(a) }
const fn f618(a: &raft::Raft) -> raft::HardState { raft::Raft::hard_state(a) }
const fn f619<'s>(a: &'s raft::Raft) -> &'s raft::log::Log { raft::Raft::log(a) }
const fn f620(a: &raft::Raft) -> raft::Index { raft::Raft::commit_index(a) }
const fn f621(a: &raft::Raft) -> raft::Index { raft::Raft::last_applied(a) }
const fn f622(a: &raft::Raft) -> raft::Position { raft::Raft::snapshot(a) }
const fn f623(a: &raft::Raft) -> raft::RoleName { raft::Raft::role(a) }
const fn f624(a: &raft::Raft) -> raft::Reason { raft::Raft::reason(a) }
fn f625(a: &raft::Raft) -> Option<node_id::NodeId> { raft::Raft::leader(a) }
const fn f626<'s>(a: &'s raft::Raft) -> Option<&'s BTreeMap<node_id::NodeId, raft::progress::Progress>> { raft::Raft::progress(a) }
const fn f627(a: &raft::Raft) -> raft::Counters { raft::Raft::counters(a) }
fn f628(a: &raft::Raft) -> u64 { raft::Raft::uncommitted_bytes(a) }
fn f629(a: &raft::Raft, b: protocol::Time) -> bool { raft::Raft::disk_stands_still(a, b) }
const fn f630(a: &raft::Raft) -> bool { raft::Raft::is_taking_snapshot(a) }
fn f631(a: &raft::Raft, b: node_id::NodeId, c: &raft::Message) -> bool { raft::Raft::would_accept_chunk(a, b, c) }
fn f632(a: &raft::Raft, b: node_id::NodeId, c: &raft::Message) -> bool { raft::Raft::would_take_part(a, b, c) }
fn f633(x: raft::Raft) -> impl Auto + Clone + Debug + Eq + Hash + PartialEq + protocol::Protocol<Peer = node_id::NodeId, Message = raft::Message, Command = raft::Command, Timer = raft::Timer, Record = raft::Record, Event = raft::Event> + sim::observe::Observable { x }
fn f634(x: raft::Reason) { match x { raft::Reason::Start { .. } | raft::Reason::HeartbeatTimeout { .. } | raft::Reason::NoLeader { .. } | raft::Reason::HandedOver { .. } | raft::Reason::LeaderHeard { .. } | raft::Reason::HigherTerm { .. } | raft::Reason::LostMajority { .. } | raft::Reason::DiskStalled { .. } | raft::Reason::Removed { .. } => {} } }
fn f635() -> [raft::Reason; 9] { [raft::Reason::Start, raft::Reason::HeartbeatTimeout, raft::Reason::NoLeader, raft::Reason::HandedOver, raft::Reason::LeaderHeard, raft::Reason::HigherTerm, raft::Reason::LostMajority, raft::Reason::DiskStalled, raft::Reason::Removed] }
fn f636(x: raft::Reason) { x as isize; }
const fn f637(a: raft::Reason) -> &'static str { raft::Reason::as_str(a) }
fn f638(x: raft::Reason) -> impl Auto + Clone + Copy + Debug + Eq + Hash + PartialEq { x }
fn f639(x: raft::Record) { match x { raft::Record::HardState { .. } | raft::Record::Append { .. } | raft::Record::SnapshotBegin { .. } | raft::Record::SnapshotTail { .. } | raft::Record::SnapshotChunk { .. } | raft::Record::SnapshotEnd { .. } | raft::Record::Committed { .. } => {} } }
fn f640() -> [raft::Record; 7] { [raft::Record::HardState(any::<raft::HardState>()), raft::Record::Append(any::<Vec<raft::Entry>>()), raft::Record::SnapshotBegin(any::<raft::Checkpoint>()), raft::Record::SnapshotTail(any::<Vec<raft::Entry>>()), raft::Record::SnapshotChunk(any::<Bytes>()), raft::Record::SnapshotEnd, raft::Record::Committed(any::<raft::Index>())] }
fn f641(a: &raft::Record) -> usize { raft::Record::bytes(a) }
const fn f642(a: &raft::Record) -> usize { raft::Record::entries(a) }
fn f643(x: raft::Record) -> impl Auto + Clone + Debug + Eq + Hash + PartialEq + wire::Wire { x }
fn f644(x: raft::Recovered) { match x { raft::Recovered::Nothing { .. } | raft::Recovered::Begun { .. } | raft::Recovered::Chunk { .. } | raft::Recovered::Whole { .. } => {} } }
fn f645() -> [raft::Recovered; 4] { [raft::Recovered::Nothing, raft::Recovered::Begun, raft::Recovered::Chunk(any::<Bytes>()), raft::Recovered::Whole] }
fn f646(x: raft::Recovered) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
fn f647(a: raft::Configuration) -> raft::Recovery { raft::Recovery::new(a) }
fn f648(a: &mut raft::Recovery, b: raft::Record) -> raft::Recovered { raft::Recovery::push(a, b) }
fn f649(x: raft::Recovery) -> impl Auto + Clone + Debug { x }
fn f650(x: raft::Refusal) { match x { raft::Refusal::NotLeader { .. } | raft::Refusal::NotReady { .. } | raft::Refusal::ChangePending { .. } | raft::Refusal::AlreadyAMember { .. } | raft::Refusal::NotAMember { .. } | raft::Refusal::LastVoter { .. } | raft::Refusal::CannotLead { .. } | raft::Refusal::NotTakenOver { .. } => {} } }
fn f651() -> [raft::Refusal; 8] { [raft::Refusal::NotLeader, raft::Refusal::NotReady, raft::Refusal::ChangePending, raft::Refusal::AlreadyAMember, raft::Refusal::NotAMember, raft::Refusal::LastVoter, raft::Refusal::CannotLead, raft::Refusal::NotTakenOver] }
fn f652(x: raft::Refusal) { x as isize; }
fn f653(x: raft::Refusal) -> impl Auto + Clone + Copy + Debug + Display + Eq + Hash + PartialEq + std::error::Error { x }
fn f654(x: raft::RoleName) { match x { raft::RoleName::Follower { .. } | raft::RoleName::PreCandidate { .. } | raft::RoleName::Candidate { .. } | raft::RoleName::Leader { .. } => {} } }
fn f655() -> [raft::RoleName; 4] { [raft::RoleName::Follower, raft::RoleName::PreCandidate, raft::RoleName::Candidate, raft::RoleName::Leader] }
fn f656(x: raft::RoleName) { x as isize; }
const fn f657(a: raft::RoleName) -> &'static str { raft::RoleName::as_str(a) }
fn f658(x: raft::RoleName) -> impl Auto + Clone + Copy + Debug + Eq + Hash + PartialEq { x }
fn f659() -> raft::Round { raft::Round(any::<u64>()) }
fn f660(x: raft::Round) -> impl Auto + Clone + Copy + Debug + Default + Eq + Hash + Ord + PartialEq + PartialOrd { x }
fn f661() -> raft::Ticket { raft::Ticket(any::<u64>()) }
fn f662(x: raft::Ticket) -> impl Auto + Clone + Copy + Debug + Eq + Hash + Ord + PartialEq + PartialOrd { x }
fn f663(x: raft::Timer) { match x { raft::Timer::Election { .. } | raft::Timer::Heartbeat { .. } | raft::Timer::Flush { .. } | raft::Timer::Apply { .. } | raft::Timer::Compact { .. } | raft::Timer::Note { .. } => {} } }
fn f664() -> [raft::Timer; 6] { [raft::Timer::Election, raft::Timer::Heartbeat, raft::Timer::Flush, raft::Timer::Apply, raft::Timer::Compact, raft::Timer::Note] }
fn f665(x: raft::Timer) { x as isize; }
fn f666(x: raft::Timer) -> impl Auto + Clone + Copy + Debug + Eq + Hash + Ord + PartialEq + PartialOrd { x }
fn f667() { use netbelt::raft::configuration::{Change, Configuration, Member, Refusal}; }
fn f668() { use netbelt::raft::invariants::{committed_agree, election_safety, leader_completeness, log_matching}; }
fn f669(a: &raft::Raft, b: &raft::Raft) -> Result<(), String> { raft::invariants::committed_agree(a, b) }
fn f670<'a>(a: impl IntoIterator<Item = &'a raft::Raft>) -> Result<(), String> { raft::invariants::election_safety(a) }
fn f671(a: &raft::Raft, b: &raft::Raft) -> Result<(), String> { raft::invariants::leader_completeness(a, b) }
fn f672(a: &raft::Raft, b: &raft::Raft) -> Result<(), String> { raft::invariants::log_matching(a, b) }
fn f673() { use netbelt::raft::log::{Log}; }
fn f674(a: raft::Position, b: raft::Configuration) -> raft::log::Log { raft::log::Log::new(a, b) }
const fn f675(a: &raft::log::Log) -> raft::Position { raft::log::Log::base(a) }
const fn f676(a: &raft::log::Log) -> raft::Index { raft::log::Log::first_index(a) }
fn f677(a: &raft::log::Log) -> raft::Position { raft::log::Log::last(a) }
fn f678(a: &raft::log::Log) -> usize { raft::log::Log::len(a) }
const fn f679(a: &raft::log::Log) -> usize { raft::log::Log::bytes(a) }
fn f680(a: &raft::log::Log) -> bool { raft::log::Log::is_empty(a) }
fn f681<'s>(a: &'s raft::log::Log, b: raft::Index) -> Option<&'s raft::Entry> { raft::log::Log::get(a, b) }
fn f682(a: &raft::log::Log, b: raft::Index) -> Option<raft::Position> { raft::log::Log::position(a, b) }
fn f683(a: &raft::log::Log, b: raft::Position) -> bool { raft::log::Log::contains(a, b) }
fn f684(a: &raft::log::Log, b: raft::Index, c: usize) -> Vec<raft::Entry> { raft::log::Log::from(a, b, c) }
fn f685(a: &raft::log::Log, b: raft::Index, c: raft::Index) -> Vec<raft::Entry> { raft::log::Log::between(a, b, c) }
fn f686(a: &mut raft::log::Log, b: raft::Entry) { raft::log::Log::push(a, b) }
fn f687(a: &mut raft::log::Log, b: raft::Index) { raft::log::Log::truncate_from(a, b) }
fn f688(a: &mut raft::log::Log, b: raft::Index) { raft::log::Log::compact(a, b) }
fn f689(a: &raft::log::Log, b: bully::Term) -> raft::Index { raft::log::Log::first_index_not_before(a, b) }
fn f690(a: &raft::log::Log, b: bully::Term) -> Option<raft::Index> { raft::log::Log::last_index_of(a, b) }
fn f691<'s>(a: &'s raft::log::Log) -> &'s raft::Configuration { raft::log::Log::configuration(a) }
fn f692<'s>(a: &'s raft::log::Log) -> Option<&'s raft::Configuration> { raft::log::Log::earlier_configuration(a) }
fn f693(a: &raft::log::Log) -> raft::Position { raft::log::Log::configuration_position(a) }
fn f694<'s>(a: &'s raft::log::Log, b: raft::Index) -> &'s raft::Configuration { raft::log::Log::configuration_at(a, b) }
fn f695(x: raft::log::Log) -> impl Auto + Clone + Debug + Eq + Hash + PartialEq { x }
fn f696() { use netbelt::raft::progress::{CatchingUp, Flow, Install, Progress, Room, Unanswered, Window}; }
fn f697() -> raft::progress::CatchingUp { raft::progress::CatchingUp { target: any::<raft::Index>(), since: any::<protocol::Time>() } }
fn f698(x: raft::progress::CatchingUp) -> impl Auto + Clone + Copy + Debug + Eq + Hash + PartialEq { x }
fn f699(x: raft::progress::Flow) { match x { raft::progress::Flow::Probe { .. } | raft::progress::Flow::Replicate { .. } | raft::progress::Flow::Snapshot { .. } => {} } }
fn f700() -> [raft::progress::Flow; 3] { [raft::progress::Flow::Probe { awaiting: any::<bool>() }, raft::progress::Flow::Replicate { in_flight: any::<std::collections::VecDeque<(raft::Index, usize)>>(), bytes: any::<usize>() }, raft::progress::Flow::Snapshot(any::<raft::progress::Install>())] }
fn f701(x: raft::progress::Flow) -> impl Auto + Clone + Debug + Eq + Hash + PartialEq { x }
fn f702() -> raft::progress::Install { raft::progress::Install { number: any::<u64>(), last: any::<Option<raft::Position>>(), unanswered: any::<Option<raft::progress::Unanswered>>() } }
fn f703(x: raft::progress::Install) -> impl Auto + Clone + Debug + Eq + Hash + PartialEq { x }
fn f704() -> raft::progress::Progress { raft::progress::Progress { next_index: any::<raft::Index>(), match_index: any::<raft::Index>(), flow: any::<raft::progress::Flow>(), round: any::<raft::Round>(), heard: any::<protocol::Time>(), answered: any::<protocol::Time>(), reachable: any::<bool>(), catching_up: any::<raft::progress::CatchingUp>() } }
const fn f705(a: raft::Position, b: protocol::Time) -> raft::progress::Progress { raft::progress::Progress::new(a, b) }
const fn f706(a: &mut raft::progress::Progress, b: protocol::Time) { raft::progress::Progress::note_answer(a, b) }
fn f707<'s>(a: &'s mut raft::progress::Progress, b: raft::progress::Window) -> Option<raft::progress::Room<'s>> { raft::progress::Progress::room(a, b) }
fn f708(a: &mut raft::progress::Progress, b: raft::Index) -> bool { raft::progress::Progress::matched(a, b) }
fn f709(a: &mut raft::progress::Progress, b: raft::Index, c: raft::Index) -> bool { raft::progress::Progress::refused(a, b, c) }
fn f710(x: raft::progress::Progress) -> impl Auto + Clone + Debug + Eq + Hash + PartialEq { x }
fn f711<'a>(x: raft::progress::Room<'a>) { match x { raft::progress::Room::Probe { .. } | raft::progress::Room::Replicate { .. } => {} } }
fn f712<'a>() -> [raft::progress::Room<'a>; 2] { [raft::progress::Room::Probe { awaiting: any::<&'a mut bool>() }, raft::progress::Room::Replicate { in_flight: any::<&'a mut std::collections::VecDeque<(raft::Index, usize)>>(), bytes: any::<&'a mut usize>(), next_index: any::<&'a mut raft::Index>() }] }
fn f713(a: raft::progress::Room<'_>, b: raft::Index, c: usize) { <raft::progress::Room<'_>>::take(a, b, c) }
fn f714<'a>(x: raft::progress::Room<'a>) -> impl Debug + RefUnwindSafe + Send + Sync + Unpin { x }
fn f715() -> raft::progress::Unanswered { raft::progress::Unanswered { part: any::<raft::InstallSnapshot>(), first: any::<protocol::Time>(), last: any::<protocol::Time>() } }
fn f716(x: raft::progress::Unanswered) -> impl Auto + Clone + Debug + Eq + Hash + PartialEq { x }
fn f717() -> raft::progress::Window { raft::progress::Window { appends: any::<usize>(), bytes: any::<usize>() } }
fn f718(x: raft::progress::Window) -> impl Auto + Clone + Copy + Debug + Eq + Hash + PartialEq { x }
fn f719() { use netbelt::raft::record::{Checkpoint, HardState, Incomplete, Record, Recovered, Recovery}; }
fn f720() -> raft::record::Incomplete { raft::record::Incomplete }
fn f721(x: raft::record::Incomplete) -> impl Auto + Clone + Copy + Debug + Display + Eq + PartialEq + std::error::Error { x }
fn f722() { use netbelt::raft::wire::{node_id, refusal_byte, take_refusal}; }
fn f723(a: &[u8]) -> Result<node_id::NodeId, wire::WireError> { raft::wire::node_id(a) }
const fn f724(a: raft::Refusal) -> u8 { raft::wire::refusal_byte(a) }
fn f725(a: &mut Bytes) -> Result<raft::Refusal, wire::WireError> { raft::wire::take_refusal(a) }
fn f726() { use netbelt::raft_kv::{Administration, Answer, Ask, Command, Counters, Event, Forwarding, Message, OpenedView, PROTOCOL, Query, RaftKv, RecoverError, Recovery, RequestError, RequestId, Timer}; }
fn f727(x: raft_kv::Administration) { match x { raft_kv::Administration::Change { .. } | raft_kv::Administration::Transfer { .. } => {} } }
fn f728() -> [raft_kv::Administration; 2] { [raft_kv::Administration::Change(any::<raft::Change>()), raft_kv::Administration::Transfer(any::<Option<node_id::NodeId>>())] }
fn f729(x: raft_kv::Administration) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
fn f730(x: raft_kv::Answer) { match x { raft_kv::Answer::Written { .. } | raft_kv::Answer::Value { .. } | raft_kv::Answer::Page { .. } | raft_kv::Answer::Version { .. } | raft_kv::Answer::Done { .. } | raft_kv::Answer::View { .. } | raft_kv::Answer::Chunk { .. } => {} } }
fn f731() -> [raft_kv::Answer; 7] { [raft_kv::Answer::Written(any::<kv::Outcome>()), raft_kv::Answer::Value(any::<Option<kv::Versioned>>()), raft_kv::Answer::Page(any::<kv::Page>()), raft_kv::Answer::Version(any::<u64>()), raft_kv::Answer::Done, raft_kv::Answer::View(any::<raft_kv::OpenedView>()), raft_kv::Answer::Chunk(any::<Option<Bytes>>())] }
fn f732(x: raft_kv::Answer) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
fn f733(x: raft_kv::Ask) { match x { raft_kv::Ask::Write { .. } | raft_kv::Ask::Read { .. } | raft_kv::Ask::ReadStale { .. } | raft_kv::Ask::Administer { .. } | raft_kv::Ask::Snapshot { .. } | raft_kv::Ask::OpenView { .. } | raft_kv::Ask::OpenStaleView { .. } | raft_kv::Ask::NextChunk { .. } | raft_kv::Ask::CloseView { .. } => {} } }
fn f734() -> [raft_kv::Ask; 9] { [raft_kv::Ask::Write(any::<kv::EncodedRequest>()), raft_kv::Ask::Read(any::<raft_kv::Query>()), raft_kv::Ask::ReadStale(any::<raft_kv::Query>()), raft_kv::Ask::Administer(any::<raft_kv::Administration>()), raft_kv::Ask::Snapshot, raft_kv::Ask::OpenView, raft_kv::Ask::OpenStaleView, raft_kv::Ask::NextChunk(any::<kv::ViewId>()), raft_kv::Ask::CloseView(any::<kv::ViewId>())] }
fn f735(x: raft_kv::Ask) -> impl Auto + Clone + Debug { x }
fn f736() -> raft_kv::Command { raft_kv::Command { id: any::<raft_kv::RequestId>(), ask: any::<raft_kv::Ask>(), timeout: any::<Duration>() } }
fn f737(x: raft_kv::Command) -> impl Auto + Debug { x }
fn f738() -> raft_kv::Counters { raft_kv::Counters { proposals: any::<u64>(), reads: any::<u64>(), forwarded: any::<u64>() } }
fn f739(x: raft_kv::Counters) -> impl Auto + Clone + Copy + Debug + Default { x }
fn f740(x: raft_kv::Event) { match x { raft_kv::Event::Answered { .. } | raft_kv::Event::MembersChanged { .. } | raft_kv::Event::SnapshotRefused { .. } | raft_kv::Event::Changed { .. } | raft_kv::Event::RoleChanged { .. } => {} } }
fn f741() -> [raft_kv::Event; 5] { [raft_kv::Event::Answered { id: any::<raft_kv::RequestId>(), answer: any::<Result<raft_kv::Answer, raft_kv::RequestError>>() }, raft_kv::Event::MembersChanged(any::<raft::Configuration>()), raft_kv::Event::SnapshotRefused { from: any::<node_id::NodeId>(), why: any::<kv::SnapshotError>() }, raft_kv::Event::Changed { through: any::<u64>() }, raft_kv::Event::RoleChanged { role: any::<raft::RoleName>(), term: any::<bully::Term>(), leader: any::<Option<node_id::NodeId>>() }] }
fn f742(x: raft_kv::Event) -> impl Auto + Debug { x }
fn f743(x: raft_kv::Forwarding) { match x { raft_kv::Forwarding::Applied { .. } | raft_kv::Forwarding::NotLeader { .. } | raft_kv::Forwarding::Overloaded { .. } | raft_kv::Forwarding::Done { .. } | raft_kv::Forwarding::Refused { .. } => {} } }
fn f744() -> [raft_kv::Forwarding; 5] { [raft_kv::Forwarding::Applied(any::<kv::Outcome>()), raft_kv::Forwarding::NotLeader, raft_kv::Forwarding::Overloaded, raft_kv::Forwarding::Done, raft_kv::Forwarding::Refused(any::<raft::Refusal>())] }
fn f745(x: raft_kv::Forwarding) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
fn f746(x: raft_kv::Message) { match x { raft_kv::Message::Raft { .. } | raft_kv::Message::Forward { .. } | raft_kv::Message::Administer { .. } | raft_kv::Message::Forwarded { .. } => {} } }
fn f747() -> [raft_kv::Message; 4] { [raft_kv::Message::Raft(any::<raft::Message>()), raft_kv::Message::Forward { id: any::<raft_kv::RequestId>(), term: any::<bully::Term>(), request: any::<Bytes>() }, raft_kv::Message::Administer { id: any::<raft_kv::RequestId>(), term: any::<bully::Term>(), what: any::<raft_kv::Administration>() }, raft_kv::Message::Forwarded { id: any::<raft_kv::RequestId>(), term: any::<bully::Term>(), result: any::<raft_kv::Forwarding>() }] }
fn f748(x: raft_kv::Message) -> impl Auto + Clone + Debug + Eq + PartialEq + wire::Wire { x }
fn f749() -> raft_kv::OpenedView { raft_kv::OpenedView { id: any::<kv::ViewId>(), version: any::<u64>(), cluster: any::<Option<u64>>(), through: any::<raft::Index>(), last: any::<raft::Index>() } }
fn f750(x: raft_kv::OpenedView) -> impl Auto + Clone + Copy + Debug + Eq + PartialEq + TryFrom<raft_kv::Answer, Error = raft_kv::Answer> { x }
const _: u32 = raft_kv::PROTOCOL;
fn f752(x: raft_kv::Query) { match x { raft_kv::Query::Get { .. } | raft_kv::Query::List { .. } | raft_kv::Query::Version { .. } => {} } }
fn f753() -> [raft_kv::Query; 3] { [raft_kv::Query::Get { key: any::<Bytes>() }, raft_kv::Query::List { prefix: any::<Bytes>(), after: any::<Option<Bytes>>(), limit: any::<usize>() }, raft_kv::Query::Version] }
fn f754(x: raft_kv::Query) -> impl Auto + Clone + Debug { x }
fn f755(a: raft_kv::RaftKv, b: raft::Index) -> Result<kv::State, kv::command::DecodeError> { raft_kv::RaftKv::into_state(a, b) }
fn f756(a: raft::Config, b: u64, c: impl IntoIterator<Item = raft::Record> + Clone) -> Result<raft_kv::RaftKv, raft_kv::RecoverError> { raft_kv::RaftKv::recover(a, b, c) }
fn f757(a: raft_kv::RaftKv, b: usize) -> raft_kv::RaftKv { raft_kv::RaftKv::remembering(a, b) }
const fn f758<'s>(a: &'s raft_kv::RaftKv) -> &'s raft::Raft { raft_kv::RaftKv::raft(a) }
const fn f759<'s>(a: &'s raft_kv::RaftKv) -> &'s kv::State { raft_kv::RaftKv::state(a) }
const fn f760<'s>(a: &'s raft_kv::RaftKv) -> &'s kv::Store { raft_kv::RaftKv::store(a) }
const fn f761<'s>(a: &'s raft_kv::RaftKv) -> &'s kv::Changes { raft_kv::RaftKv::changes(a) }
const fn f762(a: &raft_kv::RaftKv) -> raft_kv::Counters { raft_kv::RaftKv::counters(a) }
fn f763(a: &raft_kv::RaftKv) -> usize { raft_kv::RaftKv::requests_in_hand(a) }
fn f764(a: &raft_kv::RaftKv, b: &raft_kv::Query, c: u64) -> Option<raft_kv::Answer> { raft_kv::RaftKv::read_durable(a, b, c) }
fn f765(x: raft_kv::RaftKv) -> impl Auto + Debug + protocol::Protocol<Peer = node_id::NodeId, Message = raft_kv::Message, Command = raft_kv::Command, Timer = raft_kv::Timer, Record = raft::Record, Event = raft_kv::Event> + sim::observe::Observable { x }
fn f766(x: raft_kv::RecoverError) { match x { raft_kv::RecoverError::Raft { .. } | raft_kv::RecoverError::Snapshot { .. } => {} } }
fn f767() -> [raft_kv::RecoverError; 2] { [raft_kv::RecoverError::Raft(any::<raft::ConfigError>()), raft_kv::RecoverError::Snapshot(any::<kv::SnapshotError>())] }
fn f768(x: raft_kv::RecoverError) -> impl Auto + Debug + Display + From<kv::SnapshotError> + From<raft::ConfigError> + std::error::Error { x }
fn f769(a: raft::Configuration) -> raft_kv::Recovery { raft_kv::Recovery::new(a) }
fn f770(a: raft::Configuration, b: usize) -> raft_kv::Recovery { raft_kv::Recovery::keeping(a, b) }
fn f771(a: &mut raft_kv::Recovery, b: raft::Record) -> Result<(), kv::SnapshotError> { raft_kv::Recovery::push(a, b) }
fn f772(a: &raft_kv::Recovery) -> Option<usize> { raft_kv::Recovery::lacks(a) }
fn f773(a: raft_kv::Recovery, b: raft::Config, c: u64) -> Result<raft_kv::RaftKv, raft_kv::RecoverError> { raft_kv::Recovery::finish(a, b, c) }
fn f774(x: raft_kv::Recovery) -> impl Auto + Debug { x }
fn f775(x: raft_kv::RequestError) { match x { raft_kv::RequestError::NoLeader { .. } | raft_kv::RequestError::TooLate { .. } | raft_kv::RequestError::OutcomeUnknown { .. } | raft_kv::RequestError::Overloaded { .. } | raft_kv::RequestError::Refused { .. } | raft_kv::RequestError::ViewClosed { .. } => {} } }
fn f776() -> [raft_kv::RequestError; 6] { [raft_kv::RequestError::NoLeader, raft_kv::RequestError::TooLate, raft_kv::RequestError::OutcomeUnknown, raft_kv::RequestError::Overloaded, raft_kv::RequestError::Refused(any::<raft::Refusal>()), raft_kv::RequestError::ViewClosed] }
fn f777(x: raft_kv::RequestError) -> impl Auto + Clone + Copy + Debug + Display + Eq + PartialEq + std::error::Error { x }
fn f778() -> raft_kv::RequestId { raft_kv::RequestId(any::<u64>()) }
fn f779(x: raft_kv::RequestId) -> impl Auto + Clone + Copy + Debug + Eq + Hash + Ord + PartialEq + PartialOrd { x }
fn f780(x: raft_kv::Timer) { match x { raft_kv::Timer::Raft { .. } | raft_kv::Timer::Deadline { .. } | raft_kv::Timer::Snapshot { .. } => {} } }
fn f781() -> [raft_kv::Timer; 3] { [raft_kv::Timer::Raft(any::<raft::Timer>()), raft_kv::Timer::Deadline, raft_kv::Timer::Snapshot] }
fn f782(x: raft_kv::Timer) -> impl Auto + Clone + Copy + Debug + Eq + Hash + Ord + PartialEq + PartialOrd { x }
fn f783() { use netbelt::replica::{Answer, Append, Ask, Base, Body, Chunk, Command, Config, ConfigError, Counters, Entry, Epoch, Event, FollowerStatus, Message, Offset, PROTOCOL, Payload, Position, Promise, Reason, Record, RecoverError, Recovery, Rejected, RejectedWrite, Replica, Replication, RequestError, RequestId, RoleName, Rule, StartError, StateHash, Term, Timer, invariants, log}; }
fn f784(x: replica::Answer) { match x { replica::Answer::Written { .. } | replica::Answer::Value { .. } | replica::Answer::HandedOver { .. } | replica::Answer::Promoted { .. } | replica::Answer::Verified { .. } | replica::Answer::Done { .. } => {} } }
fn f785() -> [replica::Answer; 6] { [replica::Answer::Written { outcome: any::<kv::Outcome>(), term: any::<bully::Term>(), offset: any::<replica::Offset>(), acks: any::<usize>() }, replica::Answer::Value { value: any::<Option<Bytes>>(), version: any::<u64>(), role: any::<replica::RoleName>(), offset: any::<replica::Offset>(), lag: any::<Option<Duration>>() }, replica::Answer::HandedOver { to: any::<node_id::NodeId>() }, replica::Answer::Promoted { term: any::<bully::Term>(), may_lose: any::<Option<u64>>(), unheard: any::<BTreeSet<node_id::NodeId>>() }, replica::Answer::Verified { at: any::<replica::Offset>(), hash: any::<replica::StateHash>(), followers: any::<BTreeMap<node_id::NodeId, bool>>() }, replica::Answer::Done] }
fn f786(x: replica::Answer) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
fn f787() -> replica::Append { replica::Append { epoch: any::<replica::Epoch>(), sent: any::<protocol::Time>(), prev: any::<replica::Position>(), entries: any::<Vec<replica::Entry>>(), commit: any::<replica::Offset>(), last: any::<replica::Offset>(), bytes: any::<u64>() } }
fn f788(x: replica::Append) -> impl Auto + Clone + Debug + Eq + Hash + PartialEq { x }
fn f789(x: replica::Ask) { match x { replica::Ask::Write { .. } | replica::Ask::Read { .. } | replica::Ask::StepDown { .. } | replica::Ask::Promote { .. } | replica::Ask::Verify { .. } | replica::Ask::Snapshot { .. } => {} } }
fn f790() -> [replica::Ask; 6] { [replica::Ask::Write { request: any::<kv::EncodedRequest>(), term: any::<Option<bully::Term>>() }, replica::Ask::Read { key: any::<Bytes>(), after: any::<Option<replica::Offset>>() }, replica::Ask::StepDown { to: any::<Option<node_id::NodeId>>() }, replica::Ask::Promote { force: any::<bool>() }, replica::Ask::Verify, replica::Ask::Snapshot] }
fn f791(x: replica::Ask) -> impl Auto + Clone + Debug { x }
fn f792() -> replica::Base { replica::Base { at: any::<replica::Position>(), bytes: any::<u64>(), histories: any::<Vec<(replica::Epoch, replica::Offset)>>(), in_sync: any::<BTreeSet<node_id::NodeId>>() } }
fn f793(x: replica::Base) -> impl Auto + Clone + Debug + Default + Eq + Hash + PartialEq { x }
fn f794(x: replica::Body) { match x { replica::Body::Alive { .. } | replica::Body::Canvass { .. } | replica::Body::Willing { .. } | replica::Body::Claim { .. } | replica::Body::Promise { .. } | replica::Body::Append { .. } | replica::Body::Appended { .. } | replica::Body::Histories { .. } | replica::Body::Chunk { .. } | replica::Body::ChunkTaken { .. } | replica::Body::HandOver { .. } | replica::Body::TakeOver { .. } | replica::Body::Hashed { .. } => {} } }
fn f795() -> [replica::Body; 13] { [replica::Body::Alive { last: any::<replica::Position>(), leader: any::<Option<node_id::NodeId>>() }, replica::Body::Canvass { last: any::<replica::Position>() }, replica::Body::Willing, replica::Body::Claim { last: any::<replica::Position>(), transfer: any::<bool>() }, replica::Body::Promise, replica::Body::Append(any::<replica::Append>()), replica::Body::Appended { epoch: any::<replica::Epoch>(), sent: any::<protocol::Time>(), matched: any::<replica::Offset>() }, replica::Body::Histories { epoch: any::<replica::Epoch>(), sent: any::<protocol::Time>(), histories: any::<Vec<(replica::Epoch, replica::Offset)>>(), base: any::<replica::Offset>(), last: any::<replica::Offset>(), whole: any::<bool>() }, replica::Body::Chunk(any::<replica::Chunk>()), replica::Body::ChunkTaken { sent: any::<protocol::Time>(), at: any::<replica::Position>(), next: any::<u64>() }, replica::Body::HandOver, replica::Body::TakeOver, replica::Body::Hashed { at: any::<replica::Position>(), hash: any::<replica::StateHash>() }] }
fn f796(x: replica::Body) -> impl Auto + Clone + Debug + Eq + Hash + PartialEq { x }
fn f797() -> replica::Chunk { replica::Chunk { epoch: any::<replica::Epoch>(), sent: any::<protocol::Time>(), base: any::<replica::Base>(), later: any::<Vec<(replica::Epoch, replica::Offset)>>(), last: any::<replica::Offset>(), number: any::<u64>(), data: any::<Bytes>(), done: any::<bool>() } }
fn f798(x: replica::Chunk) -> impl Auto + Clone + Debug + Eq + Hash + PartialEq { x }
fn f799(x: replica::Command) { match x { replica::Command::Ask { .. } | replica::Command::Saved { .. } | replica::Command::Introduced { .. } | replica::Command::NoPeer { .. } => {} } }
fn f800() -> [replica::Command; 4] { [replica::Command::Ask { id: any::<replica::RequestId>(), ask: any::<replica::Ask>(), timeout: any::<Duration>() }, replica::Command::Saved { fork: any::<replica::Position>() }, replica::Command::Introduced { peer: any::<node_id::NodeId>() }, replica::Command::NoPeer] }
fn f801(x: replica::Command) -> impl Auto + Debug { x }
fn f802() -> replica::Config { replica::Config { id: any::<node_id::NodeId>(), peers: any::<BTreeSet<node_id::NodeId>>(), unnamed: any::<usize>(), rule: any::<replica::Rule>(), sticky: any::<bool>(), replication: any::<replica::Replication>(), min_replicas: any::<usize>(), lag_timeout: any::<Option<Duration>>(), heartbeat: any::<Duration>(), election_timeout: any::<std::ops::RangeInclusive<Duration>>(), backlog: any::<u64>(), hash_every: any::<u64>(), max_append_bytes: any::<usize>(), window: any::<usize>(), resend: any::<Duration>(), note: any::<Duration>(), seed: any::<u64>() } }
fn f803(a: node_id::NodeId, b: u64, c: impl IntoIterator<Item = node_id::NodeId>) -> replica::Config { replica::Config::new(a, b, c) }
fn f804(a: &replica::Config) -> Result<(), replica::ConfigError> { replica::Config::validate(a) }
fn f805(a: &replica::Config) -> usize { replica::Config::nodes(a) }
fn f806(a: &replica::Config) -> Duration { replica::Config::timeout(a) }
fn f807(a: &replica::Config) -> std::ops::RangeInclusive<Duration> { replica::Config::retry(a) }
fn f808(a: &replica::Config) -> Duration { replica::Config::sync_timeout(a) }
fn f809(a: &replica::Config) -> usize { replica::Config::min_in_sync(a) }
fn f810(a: &replica::Config) -> String { replica::Config::guarantee(a) }
fn f811(x: replica::Config) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
fn f812(x: replica::ConfigError) { match x { replica::ConfigError::OwnPeer { .. } | replica::ConfigError::NoHeartbeat { .. } | replica::ConfigError::TimeoutTooShort { .. } | replica::ConfigError::NoTimeout { .. } | replica::ConfigError::TooFewPeers { .. } | replica::ConfigError::NoReplicas { .. } => {} } }
fn f813() -> [replica::ConfigError; 6] { [replica::ConfigError::OwnPeer(any::<node_id::NodeId>()), replica::ConfigError::NoHeartbeat, replica::ConfigError::TimeoutTooShort { heartbeat: any::<Duration>(), timeout: any::<Duration>() }, replica::ConfigError::NoTimeout { start: any::<Duration>(), end: any::<Duration>() }, replica::ConfigError::TooFewPeers { needed: any::<usize>(), followers: any::<usize>() }, replica::ConfigError::NoReplicas] }
fn f814(x: replica::ConfigError) -> impl Auto + Debug + Display + Eq + PartialEq + std::error::Error { x }
fn f815() -> replica::Counters { replica::Counters { elections: any::<u64>(), bad_messages: any::<u64>(), writes: any::<u64>(), reads: any::<u64>(), rejected: any::<u64>(), whole_resyncs: any::<u64>(), whole_sent: any::<u64>(), hashes: any::<u64>(), differing: any::<u64>() } }
fn f816(x: replica::Counters) -> impl Auto + Clone + Copy + Debug + Default + Eq + PartialEq { x }
fn f817() -> replica::Entry { replica::Entry { position: any::<replica::Position>(), payload: any::<replica::Payload>() } }
fn f818(a: &replica::Entry) -> usize { replica::Entry::size(a) }
fn f819(x: replica::Entry) -> impl Auto + Clone + Debug + Eq + Hash + PartialEq { x }
fn f820() -> replica::Epoch { replica::Epoch { term: any::<bully::Term>(), history: any::<u64>() } }
fn f821(x: replica::Epoch) -> impl Auto + Clone + Copy + Debug + Default + Eq + Hash + Ord + PartialEq + PartialOrd { x }
fn f822(x: replica::Event) { match x { replica::Event::Answered { .. } | replica::Event::RoleChanged { .. } | replica::Event::Rejected { .. } | replica::Event::Cut { .. } | replica::Event::InSync { .. } | replica::Event::Resync { .. } | replica::Event::Differs { .. } | replica::Event::PeerDown { .. } | replica::Event::PeerUp { .. } => {} } }
fn f823() -> [replica::Event; 9] { [replica::Event::Answered { id: any::<replica::RequestId>(), answer: any::<Result<replica::Answer, replica::RequestError>>() }, replica::Event::RoleChanged { role: any::<replica::RoleName>(), term: any::<bully::Term>(), leader: any::<Option<node_id::NodeId>>(), reason: any::<replica::Reason>() }, replica::Event::Rejected(any::<replica::Rejected>()), replica::Event::Cut { fork: any::<replica::Position>(), last: any::<replica::Position>(), entries: any::<u64>() }, replica::Event::InSync { nodes: any::<BTreeSet<node_id::NodeId>>() }, replica::Event::Resync { at: any::<replica::Position>(), done: any::<bool>() }, replica::Event::Differs { at: any::<replica::Offset>(), own: any::<replica::StateHash>(), leader: any::<replica::StateHash>() }, replica::Event::PeerDown { peer: any::<node_id::NodeId>() }, replica::Event::PeerUp { peer: any::<node_id::NodeId>() }] }
fn f824(x: replica::Event) -> impl Auto + Clone + Debug { x }
fn f825() -> replica::FollowerStatus { replica::FollowerStatus { id: any::<node_id::NodeId>(), matched: any::<replica::Offset>(), entries: any::<u64>(), bytes: any::<u64>(), behind: any::<Option<Duration>>(), in_sync: any::<bool>(), resyncs: any::<bool>() } }
fn f826(x: replica::FollowerStatus) -> impl Auto + Clone + Copy + Debug + Eq + PartialEq { x }
fn f827() -> replica::Message { replica::Message { term: any::<bully::Term>(), body: any::<replica::Body>() } }
fn f828(x: replica::Message) -> impl Auto + Clone + Debug + Eq + Hash + PartialEq + wire::Wire { x }
fn f829() -> replica::Offset { replica::Offset(any::<u64>()) }
const fn f830(a: replica::Offset) -> replica::Offset { replica::Offset::next(a) }
const fn f831(a: replica::Offset) -> replica::Offset { replica::Offset::prev(a) }
const fn f832(a: replica::Offset, b: replica::Offset) -> u64 { replica::Offset::since(a, b) }
fn f833(x: replica::Offset) -> impl Auto + Clone + Copy + Debug + Default + Eq + Hash + Ord + PartialEq + PartialOrd { x }
const _: u32 = replica::PROTOCOL;
fn f835(x: replica::Payload) { match x { replica::Payload::Begin { .. } | replica::Payload::InSync { .. } | replica::Payload::Write { .. } | replica::Payload::HashDue { .. } | replica::Payload::Hash { .. } => {} } }
fn f836() -> [replica::Payload; 5] { [replica::Payload::Begin, replica::Payload::InSync(any::<BTreeSet<node_id::NodeId>>()), replica::Payload::Write(any::<Bytes>()), replica::Payload::HashDue, replica::Payload::Hash { at: any::<replica::Offset>(), hash: any::<replica::StateHash>() }] }
fn f837(x: replica::Payload) -> impl Auto + Clone + Debug + Eq + Hash + PartialEq { x }
fn f838() -> replica::Position { replica::Position { epoch: any::<replica::Epoch>(), offset: any::<replica::Offset>() } }
const fn f839() -> replica::Position { <replica::Position>::ORIGIN }
const fn f840(a: replica::Position) -> (bully::Term, replica::Offset) { replica::Position::reach(a) }
fn f841(x: replica::Position) -> impl Auto + Clone + Copy + Debug + Default + Eq + Hash + PartialEq { x }
fn f842() -> replica::Promise { replica::Promise { term: any::<bully::Term>(), to: any::<Option<node_id::NodeId>>() } }
fn f843(x: replica::Promise) -> impl Auto + Clone + Copy + Debug + Default + Eq + Hash + PartialEq { x }
fn f844(x: replica::Reason) { match x { replica::Reason::Start { .. } | replica::Reason::HeartbeatTimeout { .. } | replica::Reason::LeaderHeard { .. } | replica::Reason::HandedOver { .. } | replica::Reason::Promoted { .. } | replica::Reason::OtherLeader { .. } | replica::Reason::HigherTerm { .. } | replica::Reason::Behind { .. } | replica::Reason::Differs { .. } | replica::Reason::LostMajority { .. } => {} } }
fn f845() -> [replica::Reason; 10] { [replica::Reason::Start, replica::Reason::HeartbeatTimeout, replica::Reason::LeaderHeard, replica::Reason::HandedOver, replica::Reason::Promoted, replica::Reason::OtherLeader, replica::Reason::HigherTerm, replica::Reason::Behind, replica::Reason::Differs, replica::Reason::LostMajority] }
fn f846(x: replica::Reason) { x as isize; }
const fn f847(a: replica::Reason) -> &'static str { replica::Reason::as_str(a) }
fn f848(x: replica::Reason) -> impl Auto + Clone + Copy + Debug + Eq + Hash + PartialEq { x }
fn f849(x: replica::Record) { match x { replica::Record::Promise { .. } | replica::Record::Append { .. } | replica::Record::Committed { .. } | replica::Record::SnapshotBegin { .. } | replica::Record::SnapshotTail { .. } | replica::Record::SnapshotChunk { .. } | replica::Record::SnapshotEnd { .. } => {} } }
fn f850() -> [replica::Record; 7] { [replica::Record::Promise(any::<replica::Promise>()), replica::Record::Append(any::<Vec<replica::Entry>>()), replica::Record::Committed(any::<replica::Offset>()), replica::Record::SnapshotBegin { promise: any::<replica::Promise>(), base: any::<replica::Base>() }, replica::Record::SnapshotTail(any::<Vec<replica::Entry>>()), replica::Record::SnapshotChunk(any::<Bytes>()), replica::Record::SnapshotEnd] }
fn f851(a: &replica::Record) -> usize { replica::Record::bytes(a) }
const fn f852(a: &replica::Record) -> usize { replica::Record::entries(a) }
const fn f853(a: &replica::Record) -> bool { replica::Record::begins(a) }
const fn f854(a: &replica::Record) -> bool { replica::Record::completes(a) }
fn f855(x: replica::Record) -> impl Auto + Clone + Debug + Eq + Hash + PartialEq + wire::Wire { x }
fn f856(x: replica::RecoverError) { match x { replica::RecoverError::Incomplete { .. } => {} } }
fn f857() -> [replica::RecoverError; 1] { [replica::RecoverError::Incomplete] }
fn f858(x: replica::RecoverError) { x as isize; }
fn f859(x: replica::RecoverError) -> impl Auto + Debug + Display + Eq + PartialEq + std::error::Error { x }
fn f860(a: &mut replica::Recovery, b: replica::Record) { replica::Recovery::push(a, b) }
fn f861(x: replica::Recovery) -> impl Auto + Debug + Default { x }
fn f862() -> replica::Rejected { replica::Rejected { fork: any::<replica::Position>(), writes: any::<Vec<replica::RejectedWrite>>(), complete: any::<bool>() } }
fn f863(x: replica::Rejected) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
fn f864() -> replica::RejectedWrite { replica::RejectedWrite { position: any::<replica::Position>(), operation: any::<kv::Operation>(), acknowledged: any::<Option<bool>>() } }
fn f865(x: replica::RejectedWrite) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
const fn f866(a: &replica::Replica) -> replica::Offset { replica::Replica::snapshot_offset(a) }
fn f867(a: replica::Config, b: impl IntoIterator<Item = replica::Record>) -> Result<replica::Replica, replica::StartError> { replica::Replica::recover(a, b) }
fn f868(a: replica::Config, b: replica::Recovery) -> Result<replica::Replica, replica::StartError> { replica::Replica::recovered(a, b) }
fn f869(a: replica::Replica) -> replica::Replica { replica::Replica::without_memory(a) }
const fn f870<'s>(a: &'s replica::Replica) -> &'s replica::Config { replica::Replica::config(a) }
const fn f871(a: &replica::Replica) -> replica::RoleName { replica::Replica::role(a) }
const fn f872(a: &replica::Replica) -> bully::Term { replica::Replica::term(a) }
const fn f873(a: &replica::Replica) -> replica::Promise { replica::Replica::promise(a) }
fn f874(a: &replica::Replica) -> Option<node_id::NodeId> { replica::Replica::leader(a) }
fn f875(a: &replica::Replica, b: protocol::Time) -> bool { replica::Replica::leads(a, b) }
const fn f876<'s>(a: &'s replica::Replica) -> &'s replica::log::Log { replica::Replica::log(a) }
const fn f877(a: &replica::Replica) -> replica::Offset { replica::Replica::commit(a) }
const fn f878(a: &replica::Replica) -> replica::Offset { replica::Replica::applied(a) }
const fn f879<'s>(a: &'s replica::Replica) -> &'s kv::State { replica::Replica::state(a) }
const fn f880<'s>(a: &'s replica::Replica) -> &'s kv::Store { replica::Replica::store(a) }
fn f881(a: &replica::Replica) -> impl Iterator<Item = (node_id::NodeId, bool)> { replica::Replica::peers(a) }
fn f882(a: &replica::Replica) { send(replica::Replica::peers(a)); }
const fn f883(a: &replica::Replica) -> usize { replica::Replica::unnamed(a) }
const fn f884(a: &replica::Replica) -> bool { replica::Replica::differs(a) }
const fn f885(a: &replica::Replica) -> bool { replica::Replica::is_resyncing(a) }
const fn f886(a: &replica::Replica) -> bool { replica::Replica::is_diverged(a) }
fn f887(a: &replica::Replica, b: protocol::Time) -> Option<Duration> { replica::Replica::lag(a, b) }
fn f888(a: &replica::Replica) -> u64 { replica::Replica::lag_entries(a) }
fn f889(a: &replica::Replica) -> u64 { replica::Replica::lag_bytes(a) }
fn f890(a: &replica::Replica, b: protocol::Time) -> Vec<replica::FollowerStatus> { replica::Replica::followers(a, b) }
fn f891<'s>(a: &'s replica::Replica) -> &'s BTreeSet<node_id::NodeId> { replica::Replica::in_sync(a) }
fn f892(a: &replica::Replica) -> u64 { replica::Replica::unacknowledged_bytes(a) }
fn f893(a: &replica::Replica) -> usize { replica::Replica::requests_in_hand(a) }
const fn f894(a: &replica::Replica) -> replica::Counters { replica::Replica::counters(a) }
fn f895(x: replica::Replica) -> impl Auto + Debug + protocol::Protocol<Peer = node_id::NodeId, Message = replica::Message, Command = replica::Command, Timer = replica::Timer, Record = replica::Record, Event = replica::Event> + sim::observe::Observable { x }
fn f896(x: replica::Replication) { match x { replica::Replication::Async { .. } | replica::Replication::SemiSync { .. } | replica::Replication::Sync { .. } => {} } }
fn f897() -> [replica::Replication; 3] { [replica::Replication::Async, replica::Replication::SemiSync, replica::Replication::Sync] }
fn f898(x: replica::Replication) { x as isize; }
const fn f899() -> [replica::Replication; 3] { <replica::Replication>::ALL }
const fn f900(a: replica::Replication) -> &'static str { replica::Replication::as_str(a) }
fn f901(x: replica::Replication) -> impl Auto + Clone + Copy + Debug + Default + Eq + Hash + PartialEq { x }
fn f902(x: replica::RequestError) { match x { replica::RequestError::NotLeader { .. } | replica::RequestError::TermMoved { .. } | replica::RequestError::HandingOver { .. } | replica::RequestError::Unheard { .. } | replica::RequestError::TooFewReplicas { .. } | replica::RequestError::NotEnoughCopies { .. } | replica::RequestError::OutcomeUnknown { .. } | replica::RequestError::Overloaded { .. } | replica::RequestError::NotThere { .. } | replica::RequestError::Resyncing { .. } | replica::RequestError::Behind { .. } | replica::RequestError::NoSuccessor { .. } | replica::RequestError::NoMajority { .. } | replica::RequestError::TooLate { .. } | replica::RequestError::NoSuchPeer { .. } => {} } }
fn f903() -> [replica::RequestError; 15] { [replica::RequestError::NotLeader { role: any::<replica::RoleName>(), leader: any::<Option<node_id::NodeId>>() }, replica::RequestError::TermMoved { asked: any::<bully::Term>(), current: any::<bully::Term>(), leader: any::<Option<node_id::NodeId>>() }, replica::RequestError::HandingOver, replica::RequestError::Unheard(any::<node_id::NodeId>()), replica::RequestError::TooFewReplicas { close: any::<usize>(), needed: any::<usize>() }, replica::RequestError::NotEnoughCopies { offset: any::<replica::Offset>(), term: any::<bully::Term>(), acks: any::<usize>(), needed: any::<usize>() }, replica::RequestError::OutcomeUnknown, replica::RequestError::Overloaded, replica::RequestError::NotThere { after: any::<replica::Offset>(), at: any::<replica::Offset>() }, replica::RequestError::Resyncing, replica::RequestError::Behind { ahead: any::<node_id::NodeId>(), entries: any::<u64>() }, replica::RequestError::NoSuccessor, replica::RequestError::NoMajority, replica::RequestError::TooLate, replica::RequestError::NoSuchPeer(any::<node_id::NodeId>())] }
fn f904(x: replica::RequestError) -> impl Auto + Clone + Debug + Display + Eq + PartialEq + std::error::Error { x }
fn f905() -> replica::RequestId { replica::RequestId(any::<u64>()) }
fn f906(x: replica::RequestId) -> impl Auto + Clone + Copy + Debug + Eq + Hash + Ord + PartialEq + PartialOrd { x }
fn f907(x: replica::RoleName) { match x { replica::RoleName::Follower { .. } | replica::RoleName::Candidate { .. } | replica::RoleName::Leader { .. } => {} } }
fn f908() -> [replica::RoleName; 3] { [replica::RoleName::Follower, replica::RoleName::Candidate, replica::RoleName::Leader] }
fn f909(x: replica::RoleName) { x as isize; }
const fn f910(a: replica::RoleName) -> &'static str { replica::RoleName::as_str(a) }
fn f911(x: replica::RoleName) -> impl Auto + Clone + Copy + Debug + Eq + Hash + Ord + PartialEq + PartialOrd { x }
fn f912(x: replica::Rule) { match x { replica::Rule::Lowest { .. } | replica::Rule::Highest { .. } | replica::Rule::Vote { .. } => {} } }
fn f913() -> [replica::Rule; 3] { [replica::Rule::Lowest, replica::Rule::Highest, replica::Rule::Vote] }
fn f914(x: replica::Rule) { x as isize; }
const fn f915() -> [replica::Rule; 3] { <replica::Rule>::ALL }
const fn f916(a: replica::Rule) -> &'static str { replica::Rule::as_str(a) }
fn f917(a: replica::Rule, b: node_id::NodeId, c: node_id::NodeId) -> bool { replica::Rule::prefers(a, b, c) }
fn f918(x: replica::Rule) -> impl Auto + Clone + Copy + Debug + Default + Eq + Hash + PartialEq { x }
fn f919(x: replica::StartError) { match x { replica::StartError::Config { .. } | replica::StartError::Records { .. } => {} } }
fn f920() -> [replica::StartError; 2] { [replica::StartError::Config(any::<replica::ConfigError>()), replica::StartError::Records(any::<replica::RecoverError>())] }
fn f921(x: replica::StartError) -> impl Auto + Debug + Display + Eq + From<replica::ConfigError> + From<replica::RecoverError> + PartialEq + std::error::Error { x }
fn f922() -> replica::StateHash { replica::StateHash(any::<[u8; 32]>()) }
fn f923(x: replica::StateHash) -> impl Auto + Clone + Copy + Debug + Display + Eq + Hash + PartialEq { x }
fn f924(x: replica::Timer) { match x { replica::Timer::Heartbeat { .. } | replica::Timer::Election { .. } | replica::Timer::Flush { .. } | replica::Timer::Note { .. } | replica::Timer::Resend { .. } | replica::Timer::Deadline { .. } | replica::Timer::Snapshot { .. } | replica::Timer::Hash { .. } => {} } }
fn f925() -> [replica::Timer; 8] { [replica::Timer::Heartbeat, replica::Timer::Election, replica::Timer::Flush, replica::Timer::Note, replica::Timer::Resend, replica::Timer::Deadline, replica::Timer::Snapshot, replica::Timer::Hash] }
fn f926(x: replica::Timer) { x as isize; }
fn f927(x: replica::Timer) -> impl Auto + Clone + Copy + Debug + Eq + Hash + Ord + PartialEq + PartialOrd { x }
fn f928() { use netbelt::replica::invariants::{check_local, logs_match, one_leader_a_term}; }
fn f929(a: &replica::Replica) { replica::invariants::check_local(a) }
fn f930(a: &replica::Replica, b: &replica::Replica) -> Result<(), String> { replica::invariants::logs_match(a, b) }
fn f931<'a>(a: impl Iterator<Item = &'a replica::Replica>) -> Result<(), String> { replica::invariants::one_leader_a_term(a) }
fn f932() { use netbelt::replica::log::{Log}; }
fn f933(a: replica::Base) -> replica::log::Log { replica::log::Log::new(a) }
const fn f934<'s>(a: &'s replica::log::Log) -> &'s replica::Base { replica::log::Log::base(a) }
fn f935(a: &replica::log::Log) -> replica::Position { replica::log::Log::last(a) }
fn f936(a: &replica::log::Log) -> replica::Position { replica::log::Log::last_write(a) }
fn f937(a: &replica::log::Log) -> usize { replica::log::Log::len(a) }
fn f938(a: &replica::log::Log) -> bool { replica::log::Log::is_empty(a) }
const fn f939(a: &replica::log::Log) -> u64 { replica::log::Log::bytes(a) }
const fn f940(a: &replica::log::Log) -> u64 { replica::log::Log::kept_bytes(a) }
fn f941(a: &replica::log::Log, b: replica::Offset) -> u64 { replica::log::Log::bytes_after(a, b) }
fn f942<'s>(a: &'s replica::log::Log, b: replica::Offset) -> Option<&'s replica::Entry> { replica::log::Log::get(a, b) }
fn f943(a: &replica::log::Log, b: replica::Offset) -> Option<replica::Position> { replica::log::Log::position(a, b) }
fn f944(a: &replica::log::Log, b: replica::Position) -> bool { replica::log::Log::contains(a, b) }
fn f945(a: &replica::log::Log, b: replica::Position) -> bool { replica::log::Log::had(a, b) }
fn f946(a: &replica::log::Log, b: replica::Offset, c: usize) -> Vec<replica::Entry> { replica::log::Log::from(a, b, c) }
fn f947<'s>(a: &'s replica::log::Log, b: replica::Offset) -> impl DoubleEndedIterator<Item = &'s replica::Entry> { replica::log::Log::after(a, b) }
fn f948<'s>(a: &'s replica::log::Log, b: replica::Offset) { send(replica::log::Log::after(a, b)); }
fn f949(a: &mut replica::log::Log, b: replica::Entry) { replica::log::Log::push(a, b) }
fn f950(a: &mut replica::log::Log, b: replica::Offset) { replica::log::Log::cut_after(a, b) }
fn f951(a: &mut replica::log::Log, b: replica::Offset) { replica::log::Log::compact(a, b) }
fn f952(a: &replica::log::Log, b: replica::Offset) -> replica::Base { replica::log::Log::base_at(a, b) }
fn f953<'s>(a: &'s replica::log::Log) -> &'s [(replica::Epoch, replica::Offset)] { replica::log::Log::histories(a) }
fn f954(a: &replica::log::Log, b: &[(replica::Epoch, replica::Offset)], c: replica::Offset) -> Option<replica::Position> { replica::log::Log::common(a, b, c) }
fn f955<'s>(a: &'s replica::log::Log) -> (replica::Offset, &'s BTreeSet<node_id::NodeId>) { replica::log::Log::in_sync(a) }
fn f956<'s>(a: &'s replica::log::Log, b: replica::Offset) -> &'s BTreeSet<node_id::NodeId> { replica::log::Log::in_sync_at(a, b) }
fn f957(x: replica::log::Log) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
fn f958() { use netbelt::wire::{Wire, WireError, at_end, bencode, envelope, frame, hex, put_sized, put_time, sse, take, take_bool, take_sized, take_time}; }
fn f959() { struct User<Own>(Own); impl<Own> wire::Wire for User<Own> where Self: Sized { fn encode(&self, _: &mut bytes::BytesMut) { any() } fn decode(_: Bytes) -> Result<Self, wire::WireError> { any() } } }
fn f960<Own: wire::Wire>(x: Own) -> impl Sized + Sized { x }
fn f961<Own: wire::Wire>(a: &Own, b: &mut bytes::BytesMut) { <Own as wire::Wire>::encode(a, b) }
fn f962<Own: wire::Wire>(a: Bytes) -> Result<Own, wire::WireError> { <Own as wire::Wire>::decode(a) }
fn f963(x: wire::WireError) { match x { wire::WireError::Truncated { .. } | wire::WireError::TooLong { .. } | wire::WireError::Unknown { .. } | wire::WireError::Bad { .. } => {} } }
fn f964() -> [wire::WireError; 4] { [wire::WireError::Truncated, wire::WireError::TooLong(any::<usize>()), wire::WireError::Unknown { what: any::<&'static str>(), value: any::<u8>() }, wire::WireError::Bad(any::<&'static str>())] }
fn f965(x: wire::WireError) -> impl Auto + Clone + Debug + Display + Eq + From<bytes::TryGetError> + PartialEq + std::error::Error { x }
fn f966(a: &Bytes) -> Result<(), wire::WireError> { wire::at_end(a) }
fn f967() { use netbelt::wire::bencode::{Decoder, Length, Room, Sink, check_canonical, put_integer, put_length, put_string}; }
const fn f968<'a>(a: &'a [u8]) -> wire::bencode::Decoder<'a> { <wire::bencode::Decoder<'a>>::new(a) }
const fn f969<'a>(a: &wire::bencode::Decoder<'a>) -> &'a [u8] { <wire::bencode::Decoder<'a>>::rest(a) }
fn f970<'a>(a: &mut wire::bencode::Decoder<'a>) -> Result<Option<&'a [u8]>, wire::WireError> { <wire::bencode::Decoder<'a>>::string(a) }
fn f971<'a>(a: &mut wire::bencode::Decoder<'a>) -> Result<Option<i64>, wire::WireError> { <wire::bencode::Decoder<'a>>::integer(a) }
fn f972<'a>(a: &mut wire::bencode::Decoder<'a>) -> Result<&'a [u8], wire::WireError> { <wire::bencode::Decoder<'a>>::raw(a) }
fn f973<'a>(a: &mut wire::bencode::Decoder<'a>) -> Result<bool, wire::WireError> { <wire::bencode::Decoder<'a>>::dictionary(a) }
fn f974<'a>(a: &mut wire::bencode::Decoder<'a>) -> Result<bool, wire::WireError> { <wire::bencode::Decoder<'a>>::list(a) }
fn f975<'a>(a: &mut wire::bencode::Decoder<'a>) -> Result<Option<&'a [u8]>, wire::WireError> { <wire::bencode::Decoder<'a>>::key(a) }
fn f976<'a>(a: &mut wire::bencode::Decoder<'a>) -> Result<bool, wire::WireError> { <wire::bencode::Decoder<'a>>::another(a) }
fn f977<'a>(x: wire::bencode::Decoder<'a>) -> impl Auto + Clone + Debug { x }
fn f978() -> wire::bencode::Length { wire::bencode::Length(any::<usize>()) }
fn f979(x: wire::bencode::Length) -> impl Auto + Clone + Copy + Debug + Default + wire::bencode::Sink { x }
fn f980<'a>() -> wire::bencode::Room<'a> { wire::bencode::Room(any::<&'a mut [u8]>()) }
fn f981(x: wire::bencode::Room<'_>) -> impl wire::bencode::Sink { x }
fn f982<'a>(x: wire::bencode::Room<'a>) -> impl Debug + RefUnwindSafe + Send + Sync + Unpin { x }
fn f983() { struct User<Own>(Own); impl<Own> wire::bencode::Sink for User<Own> { fn put(&mut self, _: &[u8]) { any() } } }
fn f984(x: &dyn wire::bencode::Sink) {}
fn f985<Own: wire::bencode::Sink>(a: &mut Own, b: &[u8]) { <Own as wire::bencode::Sink>::put(a, b) }
fn f986(x: bytes::BytesMut) -> impl wire::bencode::Sink { x }
fn f987(a: &[u8]) -> Result<(), wire::WireError> { wire::bencode::check_canonical(a) }
fn f988(a: &mut impl wire::bencode::Sink, b: i64) { wire::bencode::put_integer(a, b) }
fn f989(a: &mut impl wire::bencode::Sink, b: usize) { wire::bencode::put_length(a, b) }
fn f990(a: &mut impl wire::bencode::Sink, b: &[u8]) { wire::bencode::put_string(a, b) }
fn f991() { use netbelt::wire::envelope::{EnvelopeError, VERSION, put, take}; }
fn f992(x: wire::envelope::EnvelopeError) { match x { wire::envelope::EnvelopeError::Frame { .. } | wire::envelope::EnvelopeError::Empty { .. } | wire::envelope::EnvelopeError::Version { .. } => {} } }
fn f993() -> [wire::envelope::EnvelopeError; 3] { [wire::envelope::EnvelopeError::Frame(any::<wire::frame::FrameError>()), wire::envelope::EnvelopeError::Empty, wire::envelope::EnvelopeError::Version(any::<u8>())] }
fn f994(x: wire::envelope::EnvelopeError) -> impl Auto + Clone + Debug + Display + Eq + From<wire::frame::FrameError> + PartialEq + std::error::Error { x }
const _: u8 = wire::envelope::VERSION;
fn f996(a: &mut bytes::BytesMut, b: impl FnOnce(&mut bytes::BytesMut)) { wire::envelope::put(a, b) }
fn f997(a: &mut bytes::BytesMut, b: usize) -> Result<Option<Bytes>, wire::envelope::EnvelopeError> { wire::envelope::take(a, b) }
fn f998() { use netbelt::wire::frame::{FrameError, Framing, PREFIX, Scanner}; }
fn f999(x: wire::frame::FrameError) { match x { wire::frame::FrameError::TooLarge { .. } => {} } }
fn f1000() -> [wire::frame::FrameError; 1] { [wire::frame::FrameError::TooLarge { len: any::<usize>(), max: any::<usize>() }] }
fn f1001(x: wire::frame::FrameError) -> impl Auto + Clone + Debug + Display + Eq + PartialEq + std::error::Error { x }
fn f1002(x: wire::frame::Framing) { match x { wire::frame::Framing::Raw { .. } | wire::frame::Framing::Lines { .. } | wire::frame::Framing::Length { .. } => {} } }
fn f1003() -> [wire::frame::Framing; 3] { [wire::frame::Framing::Raw, wire::frame::Framing::Lines, wire::frame::Framing::Length] }
fn f1004(x: wire::frame::Framing) { x as isize; }
fn f1005(a: wire::frame::Framing, b: &mut bytes::BytesMut, c: &[u8]) { wire::frame::Framing::put(a, b, c) }
fn f1006(a: wire::frame::Framing, b: &[u8]) -> &[u8] { wire::frame::Framing::payload(a, b) }
fn f1007(x: wire::frame::Framing) -> impl Auto + Clone + Copy + Debug + Eq + PartialEq { x }
const _: usize = wire::frame::PREFIX;
const fn f1009(a: wire::frame::Framing, b: usize) -> wire::frame::Scanner { wire::frame::Scanner::new(a, b) }
const fn f1010(a: &wire::frame::Scanner) -> wire::frame::Scanner { wire::frame::Scanner::anew(a) }
fn f1011(a: &mut wire::frame::Scanner, b: &[u8]) -> Result<Option<usize>, wire::frame::FrameError> { wire::frame::Scanner::first(a, b) }
fn f1012(a: &mut wire::frame::Scanner, b: &[u8]) -> Result<(usize, u64), wire::frame::FrameError> { wire::frame::Scanner::whole(a, b) }
fn f1013(x: wire::frame::Scanner) -> impl Auto + Clone + Debug { x }
fn f1014() { use netbelt::wire::hex::{of, parse, push}; }
fn f1015(a: &[u8]) -> String { wire::hex::of(a) }
fn f1016(a: &[u8]) -> Result<Vec<u8>, String> { wire::hex::parse(a) }
fn f1017(a: &[u8], b: &mut String) { wire::hex::push(a, b) }
fn f1018(a: &mut bytes::BytesMut, b: &[u8]) { wire::put_sized(a, b) }
fn f1019(a: &mut bytes::BytesMut, b: protocol::Time) { wire::put_time(a, b) }
fn f1020() { use netbelt::wire::sse::{GONE, LAST_EVENT_ID, Message, Parser, SseError, put, put_id}; }
const _: &str = wire::sse::GONE;
const _: &str = wire::sse::LAST_EVENT_ID;
fn f1023() -> wire::sse::Message { wire::sse::Message { id: any::<Option<u64>>(), event: any::<String>(), data: any::<String>() } }
fn f1024(x: wire::sse::Message) -> impl Auto + Clone + Debug + Default + Eq + PartialEq { x }
fn f1025(a: usize) -> wire::sse::Parser { wire::sse::Parser::new(a) }
fn f1026(a: &mut wire::sse::Parser, b: &[u8]) { wire::sse::Parser::push(a, b) }
fn f1027(a: &mut wire::sse::Parser) -> Result<Option<wire::sse::Message>, wire::sse::SseError> { wire::sse::Parser::next_message(a) }
fn f1028(x: wire::sse::Parser) -> impl Auto + Debug { x }
fn f1029(x: wire::sse::SseError) { match x { wire::sse::SseError::TooLong { .. } | wire::sse::SseError::Text { .. } | wire::sse::SseError::Id { .. } => {} } }
fn f1030() -> [wire::sse::SseError; 3] { [wire::sse::SseError::TooLong(any::<usize>()), wire::sse::SseError::Text, wire::sse::SseError::Id] }
fn f1031(x: wire::sse::SseError) -> impl Auto + Clone + Debug + Display + Eq + PartialEq + std::error::Error { x }
fn f1032(a: &mut bytes::BytesMut, b: Option<u64>, c: &str, d: &impl serde::ser::Serialize) { wire::sse::put(a, b, c, d) }
fn f1033(a: &mut bytes::BytesMut, b: impl Display) { wire::sse::put_id(a, b) }
fn f1034(a: &mut Bytes, b: usize) -> Result<Bytes, bytes::TryGetError> { wire::take(a, b) }
fn f1035(a: &mut Bytes) -> Result<bool, wire::WireError> { wire::take_bool(a) }
fn f1036(a: &mut Bytes) -> Result<Bytes, bytes::TryGetError> { wire::take_sized(a) }
fn f1037(a: &mut Bytes) -> Result<protocol::Time, bytes::TryGetError> { wire::take_time(a) }
