// Generated: what a program could write against 2eeec434. See ../main.rs.
use crate::prelude::*;
fn f0() { use netbelt::sim::{bully, faults, history, jsonl, kademlia, observe, raft, replica, run, scenario, script, sweep, sync, trace, world}; }
fn f1() { use netbelt::sim::bully::{electors, script}; }
fn f2() { use netbelt::sim::bully::electors::{Electors, Figures, RECOVERY}; }
fn f3(x: sim::bully::electors::Electors) -> impl Auto + Display + sim::scenario::Scenario<Machine = bully::Bully, Figures = sim::bully::electors::Figures> { x }
fn f4() -> sim::bully::electors::Figures { sim::bully::electors::Figures { elections: any::<u64>(), leaders: any::<u64>(), commands: any::<u64>(), double_leader_ms: any::<u64>() } }
fn f5(x: sim::bully::electors::Figures) -> impl Auto + Clone + Copy + Debug + Default + Display + serde::ser::Serialize + std::ops::AddAssign { x }
const _: Duration = sim::bully::electors::RECOVERY;
fn f7() { use netbelt::sim::bully::script::{BullyScript, Own, Setting, Settings}; }
fn f8(x: sim::bully::script::BullyScript) -> impl Auto + Default + sim::script::Scripted<Machine = bully::Bully, Setting = sim::bully::script::Setting, Settings = sim::bully::script::Settings, Application = (), Own = sim::bully::script::Own> { x }
fn f9(x: sim::bully::script::Own) { match x { sim::bully::script::Own::Resign { .. } | sim::bully::script::Own::Ended { .. } => {} } }
fn f10() -> [sim::bully::script::Own; 2] { [sim::bully::script::Own::Resign(any::<usize>()), sim::bully::script::Own::Ended(any::<usize>())] }
fn f11(x: sim::bully::script::Own) -> impl Auto { x }
fn f12(x: sim::bully::script::Setting) { match x { sim::bully::script::Setting::Rule { .. } | sim::bully::script::Setting::Quorum { .. } | sim::bully::script::Setting::Sticky { .. } => {} } }
fn f13() -> [sim::bully::script::Setting; 3] { [sim::bully::script::Setting::Rule(any::<bully::Rule>()), sim::bully::script::Setting::Quorum(any::<bool>()), sim::bully::script::Setting::Sticky(any::<bool>())] }
fn f14(x: sim::bully::script::Setting) -> impl Auto + Clone + Copy { x }
fn f15(x: sim::bully::script::Settings) -> impl Auto + Clone + Copy + Default { x }
fn f16() { use netbelt::sim::faults::{Faults, Kind, TICK, Tally, draw_rate, draw_within, happens, percent, pick}; }
fn f17() -> sim::faults::Faults { sim::faults::Faults { loss: any::<u32>(), duplication: any::<u32>(), delay: any::<std::ops::RangeInclusive<Duration>>(), cut: any::<u32>(), cut_for: any::<std::ops::RangeInclusive<Duration>>(), crash: any::<u32>(), crash_on_sync: any::<u32>(), down_for: any::<std::ops::RangeInclusive<Duration>>(), pause: any::<u32>(), pause_for: any::<std::ops::RangeInclusive<Duration>>(), slow_disk: any::<u32>() } }
const fn f18() -> sim::faults::Faults { sim::faults::Faults::none() }
fn f19(a: &mut rand_chacha::ChaCha8Rng) -> sim::faults::Faults { sim::faults::Faults::draw(a) }
fn f20(a: sim::faults::Faults, b: impl Fn(sim::faults::Kind) -> bool) -> sim::faults::Faults { sim::faults::Faults::only(a, b) }
fn f21(x: sim::faults::Faults) -> impl Auto + Clone + Debug + Display + Eq + PartialEq { x }
fn f22(x: sim::faults::Kind) { match x { sim::faults::Kind::Loss { .. } | sim::faults::Kind::Dup { .. } | sim::faults::Kind::Delay { .. } | sim::faults::Kind::Partition { .. } | sim::faults::Kind::Crash { .. } | sim::faults::Kind::Pause { .. } | sim::faults::Kind::Disk { .. } | sim::faults::Kind::Own { .. } => {} } }
fn f23() -> [sim::faults::Kind; 8] { [sim::faults::Kind::Loss, sim::faults::Kind::Dup, sim::faults::Kind::Delay, sim::faults::Kind::Partition, sim::faults::Kind::Crash, sim::faults::Kind::Pause, sim::faults::Kind::Disk, sim::faults::Kind::Own(any::<&'static str>())] }
const fn f24() -> [sim::faults::Kind; 7] { <sim::faults::Kind>::ALL }
const fn f25(a: sim::faults::Kind) -> &'static str { sim::faults::Kind::as_str(a) }
fn f26(x: sim::faults::Kind) -> impl Auto + Clone + Copy + Debug + Eq + Ord + PartialEq + PartialOrd { x }
const _: Duration = sim::faults::TICK;
fn f28(a: &mut sim::faults::Tally, b: sim::faults::Kind) { sim::faults::Tally::count(a, b) }
fn f29(a: &mut sim::faults::Tally, b: &sim::faults::Tally) { sim::faults::Tally::add(a, b) }
fn f30(a: &sim::faults::Tally, b: sim::faults::Kind) -> u64 { sim::faults::Tally::of(a, b) }
fn f31(x: sim::faults::Tally) -> impl Auto + Clone + Debug + Default + Eq + PartialEq { x }
fn f32(a: &mut rand_chacha::ChaCha8Rng, b: u64) -> u32 { sim::faults::draw_rate(a, b) }
fn f33(a: &mut rand_chacha::ChaCha8Rng, b: &std::ops::RangeInclusive<Duration>) -> Duration { sim::faults::draw_within(a, b) }
fn f34(a: &mut rand_chacha::ChaCha8Rng, b: u32) -> bool { sim::faults::happens(a, b) }
fn f35(a: u32) -> f64 { sim::faults::percent(a) }
fn f36<T: Copy>(a: &mut rand_chacha::ChaCha8Rng, b: &[T]) -> T { sim::faults::pick::<T>(a, b) }
fn f37() { use netbelt::sim::history::{Operation, Span, Verdict, check}; }
fn f38() { struct User<Own>(Own); impl<S, Own> sim::history::Operation<S> for User<Own> { fn apply(&self, _: &S) -> Option<S> { any() } } }
fn f39<S>(x: &dyn sim::history::Operation<S>) {}
fn f40<S, Own: sim::history::Operation<S>>(a: &Own, b: &S) -> Option<S> { <Own as sim::history::Operation<S>>::apply(a, b) }
fn f41<O>() -> sim::history::Span<O> { sim::history::Span { called: any::<u64>(), returned: any::<Option<u64>>(), operation: any::<O>() } }
fn f42<O: Clone>(x: sim::history::Span<O>) -> impl Clone { x }
fn f43<O: Debug>(x: sim::history::Span<O>) -> impl Debug { x }
fn f44<O>(x: sim::history::Span<O>) -> impl RefUnwindSafe where O: RefUnwindSafe { x }
fn f45<O>(x: sim::history::Span<O>) -> impl Send where O: Send { x }
fn f46<O>(x: sim::history::Span<O>) -> impl Sync where O: Sync { x }
fn f47<O>(x: sim::history::Span<O>) -> impl Unpin where O: Unpin { x }
fn f48<O>(x: sim::history::Span<O>) -> impl UnwindSafe where O: UnwindSafe { x }
fn f49(x: sim::history::Verdict) { match x { sim::history::Verdict::Linearizable { .. } | sim::history::Verdict::Violation { .. } | sim::history::Verdict::Undecided { .. } => {} } }
fn f50() -> [sim::history::Verdict; 3] { [sim::history::Verdict::Linearizable, sim::history::Verdict::Violation, sim::history::Verdict::Undecided] }
fn f51(x: sim::history::Verdict) { x as isize; }
fn f52(x: sim::history::Verdict) -> impl Auto + Clone + Copy + Debug + Eq + PartialEq { x }
fn f53<S, O>(a: &[sim::history::Span<O>], b: S, c: usize) -> sim::history::Verdict where S: Clone + Eq + Hash, O: sim::history::Operation<S> { sim::history::check::<S, O>(a, b, c) }
fn f54() { use netbelt::sim::jsonl::{flight, write, write_named}; }
fn f55(a: &sim::trace::Flight) -> serde_json::Value { sim::jsonl::flight(a) }
fn f56(a: &mut impl std::io::Write, b: usize, c: bool, d: &[sim::trace::Moment]) -> std::io::Result<()> { sim::jsonl::write(a, b, c, d) }
fn f57(a: &mut impl std::io::Write, b: &[String], c: &[sim::trace::Moment]) -> std::io::Result<()> { sim::jsonl::write_named(a, b, c) }
fn f58() { use netbelt::sim::kademlia::{address, chance, crowd, figures, large, nodes, script, swarm, witness}; }
fn f59() { use netbelt::sim::kademlia::address::{Node, PORT, endpoint, node_at}; }
fn f60(x: sim::kademlia::address::Node) { let _: u32 = x; }
const _: u16 = sim::kademlia::address::PORT;
fn f62(a: sim::kademlia::address::Node) -> kademlia::Endpoint { sim::kademlia::address::endpoint(a) }
fn f63(a: kademlia::Endpoint) -> Option<sim::kademlia::address::Node> { sim::kademlia::address::node_at(a) }
fn f64() { use netbelt::sim::kademlia::chance::{RoundTrips, Sessions}; }
fn f65() -> sim::kademlia::chance::RoundTrips { sim::kademlia::chance::RoundTrips { median: any::<Duration>(), spread: any::<f64>() } }
fn f66(a: &sim::kademlia::chance::RoundTrips, b: u32, c: u32) -> Duration { sim::kademlia::chance::RoundTrips::between(a, b, c) }
fn f67(x: sim::kademlia::chance::RoundTrips) -> impl Auto + Clone + Copy + Debug { x }
fn f68() -> sim::kademlia::chance::Sessions { sim::kademlia::chance::Sessions { mean: any::<Duration>(), shape: any::<f64>() } }
fn f69(a: &sim::kademlia::chance::Sessions, b: &mut rand_chacha::ChaCha8Rng) -> Duration { sim::kademlia::chance::Sessions::draw(a, b) }
fn f70(x: sim::kademlia::chance::Sessions) -> impl Auto + Clone + Copy + Debug { x }
fn f71() { use netbelt::sim::kademlia::crowd::{Crowd, MOST_TARGETS}; }
fn f72(a: &mut sim::kademlia::crowd::Crowd, b: Vec<(sim::kademlia::address::Node, kademlia::Contact)>, c: Vec<kademlia::Id>) { sim::kademlia::crowd::Crowd::conspire(a, b, c) }
fn f73(a: &sim::kademlia::crowd::Crowd, b: sim::kademlia::address::Node) -> bool { sim::kademlia::crowd::Crowd::has(a, b) }
fn f74(x: sim::kademlia::crowd::Crowd) -> impl Auto + Debug + Default { x }
const _: usize = sim::kademlia::crowd::MOST_TARGETS;
fn f76() { use netbelt::sim::kademlia::figures::{Figures, Sample}; }
fn f77() -> sim::kademlia::figures::Figures { sim::kademlia::figures::Figures { table: any::<sim::kademlia::figures::Sample>(), idle_messages: any::<Option<f64>>(), idle_bytes: any::<Option<f64>>(), copies: any::<sim::kademlia::figures::Sample>(), gets: any::<usize>(), found: any::<usize>(), gone: any::<usize>(), value_ms: any::<sim::kademlia::figures::Sample>(), value_trips: any::<sim::kademlia::figures::Sample>(), hops: any::<sim::kademlia::figures::Sample>(), missed: any::<usize>(), messages: any::<sim::kademlia::figures::Sample>(), bytes: any::<sim::kademlia::figures::Sample>(), lookup_ms: any::<sim::kademlia::figures::Sample>(), closest: any::<sim::kademlia::figures::Sample>(), overlap: any::<sim::kademlia::figures::Sample>() } }
fn f78(x: sim::kademlia::figures::Figures) -> impl Auto + Clone + Debug + Default + serde::ser::Serialize { x }
fn f79(a: &mut sim::kademlia::figures::Sample, b: f64) { sim::kademlia::figures::Sample::add(a, b) }
const fn f80(a: &sim::kademlia::figures::Sample) -> usize { sim::kademlia::figures::Sample::count(a) }
fn f81(a: &sim::kademlia::figures::Sample) -> Option<f64> { sim::kademlia::figures::Sample::mean(a) }
fn f82(a: &sim::kademlia::figures::Sample, b: usize) -> Option<f64> { sim::kademlia::figures::Sample::percentile(a, b) }
fn f83(x: sim::kademlia::figures::Sample) -> impl Auto + Clone + Debug + Default + serde::ser::Serialize { x }
fn f84() { use netbelt::sim::kademlia::large::{Network, Setup}; }
fn f85(a: sim::kademlia::large::Setup) -> sim::kademlia::large::Network { sim::kademlia::large::Network::stand(a) }
fn f86(a: sim::kademlia::large::Network) -> (sim::kademlia::figures::Figures, Vec<kademlia::Hop>) { sim::kademlia::large::Network::measure(a) }
fn f87(x: sim::kademlia::large::Network) -> impl Auto { x }
fn f88() -> sim::kademlia::large::Setup { sim::kademlia::large::Setup { seed: any::<u64>(), nodes: any::<usize>(), lookups: any::<usize>(), dead: any::<f64>(), silent: any::<f64>(), liars: any::<f64>(), trips: any::<sim::kademlia::chance::RoundTrips>(), churn: any::<Option<(sim::kademlia::chance::Sessions, Duration)>>(), idle: any::<Duration>() } }
fn f89(x: sim::kademlia::large::Setup) -> impl Auto + Clone + Debug { x }
fn f90() { use netbelt::sim::kademlia::nodes::{Figures, Nodes, RECOVERY}; }
fn f91() -> sim::kademlia::nodes::Figures { sim::kademlia::nodes::Figures { puts: any::<u64>(), copies: any::<u64>(), gets: any::<u64>(), found: any::<u64>(), forged: any::<u64>() } }
fn f92(x: sim::kademlia::nodes::Figures) -> impl Auto + Clone + Copy + Debug + Default + Display + serde::ser::Serialize + std::ops::AddAssign { x }
fn f93(x: sim::kademlia::nodes::Nodes) -> impl Display + Unpin + sim::scenario::Scenario<Machine = sim::kademlia::witness::Witness, Figures = sim::kademlia::nodes::Figures> { x }
const _: Duration = sim::kademlia::nodes::RECOVERY;
fn f95() { use netbelt::sim::kademlia::script::{Application, DhtScript, Own}; }
fn f96(x: sim::kademlia::script::Application) -> impl Auto + Default { x }
fn f97(x: sim::kademlia::script::DhtScript) -> impl Auto + Default + sim::script::Scripted<Machine = sim::kademlia::witness::Witness, Setting = sim::kademlia::witness::Manner, Settings = sim::kademlia::witness::Manner, Application = sim::kademlia::script::Application, Own = sim::kademlia::script::Own> { x }
fn f98(x: sim::kademlia::script::Own) { match x { sim::kademlia::script::Own::Put { .. } | sim::kademlia::script::Own::Get { .. } | sim::kademlia::script::Own::Run { .. } => {} } }
fn f99() -> [sim::kademlia::script::Own; 3] { [sim::kademlia::script::Own::Put(any::<usize>(), any::<Bytes>(), any::<Bytes>()), sim::kademlia::script::Own::Get(any::<usize>(), any::<Bytes>()), sim::kademlia::script::Own::Run(any::<Duration>())] }
fn f100(x: sim::kademlia::script::Own) -> impl Auto { x }
fn f101() { use netbelt::sim::kademlia::swarm::{Sent, Swarm}; }
fn f102() -> sim::kademlia::swarm::Sent { sim::kademlia::swarm::Sent { messages: any::<u64>(), bytes: any::<u64>() } }
fn f103(x: sim::kademlia::swarm::Sent) -> impl Auto + Clone + Copy + Debug + Default { x }
fn f104(x: sim::kademlia::swarm::Swarm) { let _: sim::kademlia::crowd::Crowd = x.crowd; let _: sim::kademlia::swarm::Sent = x.sent; let _: BTreeMap<kademlia::Id, u64> = x.watched; }
fn f105(a: u64, b: sim::kademlia::chance::RoundTrips) -> sim::kademlia::swarm::Swarm { sim::kademlia::swarm::Swarm::new(a, b) }
const fn f106(a: &sim::kademlia::swarm::Swarm) -> protocol::Time { sim::kademlia::swarm::Swarm::now(a) }
const fn f107<'s>(a: &'s mut sim::kademlia::swarm::Swarm) -> &'s mut rand_chacha::ChaCha8Rng { sim::kademlia::swarm::Swarm::rng(a) }
fn f108<'s>(a: &'s sim::kademlia::swarm::Swarm, b: sim::kademlia::address::Node) -> Option<&'s kademlia::Kademlia> { sim::kademlia::swarm::Swarm::machine(a, b) }
fn f109(a: &sim::kademlia::swarm::Swarm, b: sim::kademlia::address::Node) -> bool { sim::kademlia::swarm::Swarm::answers(a, b) }
fn f110(a: &mut sim::kademlia::swarm::Swarm, b: Vec<kademlia::Endpoint>) -> sim::kademlia::address::Node { sim::kademlia::swarm::Swarm::join(a, b) }
fn f111(a: &mut sim::kademlia::swarm::Swarm, b: sim::kademlia::address::Node) { sim::kademlia::swarm::Swarm::leave(a, b) }
fn f112(a: &mut sim::kademlia::swarm::Swarm, b: sim::kademlia::address::Node) { sim::kademlia::swarm::Swarm::silence(a, b) }
fn f113(a: &mut sim::kademlia::swarm::Swarm, b: sim::kademlia::address::Node, c: kademlia::Command) { sim::kademlia::swarm::Swarm::request(a, b, c) }
fn f114(a: &mut sim::kademlia::swarm::Swarm) -> Vec<(sim::kademlia::address::Node, kademlia::Event)> { sim::kademlia::swarm::Swarm::take_told(a) }
fn f115(a: &mut sim::kademlia::swarm::Swarm, b: protocol::Time) -> bool { sim::kademlia::swarm::Swarm::advance(a, b) }
fn f116(x: sim::kademlia::swarm::Swarm) -> impl Auto { x }
fn f117() { use netbelt::sim::kademlia::witness::{Manner, Witness}; }
fn f118(x: sim::kademlia::witness::Manner) { match x { sim::kademlia::witness::Manner::Honest { .. } | sim::kademlia::witness::Manner::ReadOnly { .. } | sim::kademlia::witness::Manner::Liar { .. } => {} } }
fn f119() -> [sim::kademlia::witness::Manner; 3] { [sim::kademlia::witness::Manner::Honest, sim::kademlia::witness::Manner::ReadOnly, sim::kademlia::witness::Manner::Liar] }
fn f120(x: sim::kademlia::witness::Manner) { x as isize; }
fn f121(x: sim::kademlia::witness::Manner) -> impl Auto + Clone + Copy + Debug + Default + Eq + PartialEq { x }
fn f122(a: sim::kademlia::witness::Manner, b: kademlia::Config) -> sim::kademlia::witness::Witness { sim::kademlia::witness::Witness::new(a, b) }
fn f123(a: &mut sim::kademlia::witness::Witness, b: &kademlia::StoredItem) { sim::kademlia::witness::Witness::restore(a, b) }
const fn f124<'s>(a: &'s sim::kademlia::witness::Witness) -> &'s kademlia::Kademlia { sim::kademlia::witness::Witness::machine(a) }
fn f125(x: sim::kademlia::witness::Witness) -> impl Auto + protocol::Protocol<Peer = kademlia::Endpoint, Message = kademlia::Message, Command = kademlia::Command, Timer = kademlia::Timer, Record = protocol::NoRecord, Event = kademlia::Event> + sim::observe::Observable { x }
fn f126() { use netbelt::sim::observe::{Facts, Label, Look, Observable, facts}; }
fn f127(x: sim::observe::Facts) { let _: serde_json::Map<String, serde_json::Value> = x; }
fn f128(a: &'static str, b: sim::observe::Facts) -> sim::observe::Label { sim::observe::Label::new(a, b) }
fn f129(x: sim::observe::Label) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
fn f130(a: &'static str, b: sim::observe::Facts) -> sim::observe::Look { sim::observe::Look::new(a, b) }
fn f131(x: sim::observe::Look) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
fn f132() { struct User<Own>(Own); impl<Own> sim::observe::Observable for User<Own> where Self: protocol::Protocol { fn looks(&self, _: impl Fn(Self::Peer) -> usize) -> Vec<sim::observe::Look> { any() } fn label(_: &Self::Message) -> sim::observe::Label { any() } } }
fn f133<Own: sim::observe::Observable>(x: Own) -> impl Sized + protocol::Protocol { x }
fn f134<Own: sim::observe::Observable>(a: &Own, b: impl Fn(Own::Peer) -> usize) -> Vec<sim::observe::Look> { <Own as sim::observe::Observable>::looks(a, b) }
fn f135<Own: sim::observe::Observable>(a: &Own::Message) -> sim::observe::Label { <Own as sim::observe::Observable>::label(a) }
fn f136(a: impl IntoIterator<Item = (&'static str, serde_json::Value)>) -> sim::observe::Facts { sim::observe::facts(a) }
fn f137() { use netbelt::sim::raft::{cluster, observe, script, wipes}; }
fn f138() { use netbelt::sim::raft::cluster::{Cluster, Figures, RECOVERY}; }
fn f139(x: sim::raft::cluster::Cluster) -> impl Auto + Display + sim::scenario::Scenario<Machine = raft_kv::RaftKv, Figures = sim::raft::cluster::Figures> { x }
fn f140() -> sim::raft::cluster::Figures { sim::raft::cluster::Figures { leaders: any::<usize>(), committed: any::<u64>(), answered: any::<usize>(), open: any::<usize>(), retried: any::<usize>() } }
fn f141(x: sim::raft::cluster::Figures) -> impl Auto + Clone + Copy + Debug + Default + Display + serde::ser::Serialize + std::ops::AddAssign { x }
const _: Duration = sim::raft::cluster::RECOVERY;
fn f143() { use netbelt::sim::raft::observe::{EntryLabel, MESSAGE_TYPES}; }
fn f144() -> sim::raft::observe::EntryLabel { sim::raft::observe::EntryLabel { index: any::<u64>(), term: any::<u64>(), data: any::<Option<String>>(), kind: any::<&'static str>() } }
fn f145(a: &raft::Entry) -> sim::raft::observe::EntryLabel { sim::raft::observe::EntryLabel::new(a) }
fn f146(x: sim::raft::observe::EntryLabel) -> impl Auto + Clone + Debug + Eq + PartialEq + serde::ser::Serialize { x }
const _: &[&str] = sim::raft::observe::MESSAGE_TYPES;
fn f148() { use netbelt::sim::raft::script::{RaftScript}; }
fn f149(x: sim::raft::script::RaftScript) -> impl Auto + Default + sim::script::Scripted<Machine = raft::Raft> { x }
fn f150() { use netbelt::sim::raft::wipes::{Report, run}; }
fn f151() -> sim::raft::wipes::Report { sim::raft::wipes::Report { acknowledged: any::<usize>(), wiped: any::<usize>(), is_lost: any::<bool>() } }
fn f152(x: sim::raft::wipes::Report) -> impl Auto + Clone + Copy + Debug { x }
fn f153(a: u64) -> Result<sim::raft::wipes::Report, String> { sim::raft::wipes::run(a) }
fn f154() { use netbelt::sim::replica::{cluster, script}; }
fn f155() { use netbelt::sim::replica::cluster::{Cluster, Figures, RECOVERY}; }
fn f156(x: sim::replica::cluster::Cluster) -> impl Auto + Display + sim::scenario::Scenario<Machine = replica::Replica, Figures = sim::replica::cluster::Figures> { x }
fn f157() -> sim::replica::cluster::Figures { sim::replica::cluster::Figures { acknowledged: any::<u64>(), lost: any::<u64>(), seen_and_gone: any::<u64>(), rejected: any::<u64>(), unknown: any::<u64>(), reads: any::<u64>(), leaders: any::<usize>(), whole_copies: any::<u64>() } }
fn f158(x: sim::replica::cluster::Figures) -> impl Auto + Clone + Copy + Debug + Default + Display + serde::ser::Serialize + std::ops::AddAssign { x }
const _: Duration = sim::replica::cluster::RECOVERY;
fn f160() { use netbelt::sim::replica::script::{Application, Own, ReplicaScript, Setting, Settings}; }
fn f161(x: sim::replica::script::Application) -> impl Auto + Default { x }
fn f162(x: sim::replica::script::Own) { match x { sim::replica::script::Own::Write { .. } | sim::replica::script::Own::Read { .. } | sim::replica::script::Own::Promote { .. } | sim::replica::script::Own::StepDown { .. } | sim::replica::script::Own::Verify { .. } | sim::replica::script::Own::Snapshot { .. } | sim::replica::script::Own::Save { .. } | sim::replica::script::Own::Run { .. } => {} } }
fn f163() -> [sim::replica::script::Own; 8] { [sim::replica::script::Own::Write(any::<usize>(), any::<(Bytes, Option<Bytes>)>(), any::<Option<bully::Term>>()), sim::replica::script::Own::Read(any::<usize>(), any::<Bytes>(), any::<Option<replica::Offset>>()), sim::replica::script::Own::Promote(any::<usize>(), any::<bool>()), sim::replica::script::Own::StepDown(any::<usize>(), any::<Option<usize>>()), sim::replica::script::Own::Verify(any::<usize>()), sim::replica::script::Own::Snapshot(any::<usize>()), sim::replica::script::Own::Save(any::<usize>()), sim::replica::script::Own::Run(any::<Duration>())] }
fn f164(x: sim::replica::script::Own) -> impl Auto { x }
fn f165(x: sim::replica::script::ReplicaScript) -> impl Auto + Default + sim::script::Scripted<Machine = replica::Replica, Setting = sim::replica::script::Setting, Settings = sim::replica::script::Settings, Application = sim::replica::script::Application, Own = sim::replica::script::Own> { x }
fn f166(x: sim::replica::script::Setting) { match x { sim::replica::script::Setting::Rule { .. } | sim::replica::script::Setting::Replication { .. } | sim::replica::script::Setting::MinReplicas { .. } | sim::replica::script::Setting::LagTimeout { .. } | sim::replica::script::Setting::Sticky { .. } | sim::replica::script::Setting::SavesByHand { .. } => {} } }
fn f167() -> [sim::replica::script::Setting; 6] { [sim::replica::script::Setting::Rule(any::<replica::Rule>()), sim::replica::script::Setting::Replication(any::<replica::Replication>()), sim::replica::script::Setting::MinReplicas(any::<usize>()), sim::replica::script::Setting::LagTimeout(any::<u64>()), sim::replica::script::Setting::Sticky(any::<bool>()), sim::replica::script::Setting::SavesByHand(any::<bool>())] }
fn f168(x: sim::replica::script::Setting) -> impl Auto + Clone + Copy { x }
fn f169(x: sim::replica::script::Settings) -> impl Auto + Clone + Copy + Default { x }
fn f170<S: sim::scenario::Scenario>(a: u64, b: &sim::scenario::Plan) -> Result<sim::scenario::Report<S::Figures>, sim::scenario::Violation> { sim::run::<S>(a, b) }
fn f171() { use netbelt::sim::scenario::{Draws, Experiment, PeerOf, Plan, Report, Scenario, Violation, catch_panic, draw, perform, run}; }
fn f172() -> sim::scenario::Draws { sim::scenario::Draws { seed: any::<u64>(), faults: any::<sim::faults::Faults>() } }
fn f173(a: &mut rand_chacha::ChaCha8Rng, b: &sim::scenario::Plan) -> sim::scenario::Draws { sim::scenario::Draws::new(a, b) }
fn f174(x: sim::scenario::Draws) -> impl Auto + Clone + Debug { x }
fn f175() { struct User<Own, OwnFigures>(Own, OwnFigures); impl<Own, OwnFigures: Default + std::ops::AddAssign + Display + serde::ser::Serialize + Send + 'static> sim::scenario::Experiment for User<Own, OwnFigures> where Self: 'static { type Figures = OwnFigures; const COUNT: usize = any(); const MOST: usize = any(); const DONE: &'static str = any(); fn faults() -> Vec<sim::faults::Kind> { any() } fn draws(_: u64, _: &sim::scenario::Plan) -> String { any() } fn run(_: u64, _: &sim::scenario::Plan) -> Result<sim::scenario::Report<Self::Figures>, sim::scenario::Violation> { any() } } }
fn f176() { struct User<Own, OwnFigures>(Own, OwnFigures); impl<Own, OwnFigures: Default + std::ops::AddAssign + Display + serde::ser::Serialize + Send + 'static> sim::scenario::Experiment for User<Own, OwnFigures> where Self: 'static { type Figures = OwnFigures; const PARTICIPANTS: &'static str = any(); const COUNT: usize = any(); const MOST: usize = any(); const DONE: &'static str = any(); fn faults() -> Vec<sim::faults::Kind> { any() } fn draws(_: u64, _: &sim::scenario::Plan) -> String { any() } fn run(_: u64, _: &sim::scenario::Plan) -> Result<sim::scenario::Report<Self::Figures>, sim::scenario::Violation> { any() } } }
fn f177<Own: sim::scenario::Experiment>(x: Own) -> impl Sized + 'static { x }
fn f178<Own: sim::scenario::Experiment>(x: Own::Figures) -> impl Sized + Default + std::ops::AddAssign + Display + serde::ser::Serialize + Send + 'static { x }
fn f179<Own: sim::scenario::Experiment>() -> &'static str { <Own as sim::scenario::Experiment>::PARTICIPANTS }
fn f180<Own: sim::scenario::Experiment>() -> usize { <Own as sim::scenario::Experiment>::COUNT }
fn f181<Own: sim::scenario::Experiment>() -> usize { <Own as sim::scenario::Experiment>::MOST }
fn f182<Own: sim::scenario::Experiment>() -> &'static str { <Own as sim::scenario::Experiment>::DONE }
fn f183<Own: sim::scenario::Experiment>() -> Vec<sim::faults::Kind> { <Own as sim::scenario::Experiment>::faults() }
fn f184<Own: sim::scenario::Experiment>(a: u64, b: &sim::scenario::Plan) -> String { <Own as sim::scenario::Experiment>::draws(a, b) }
fn f185<Own: sim::scenario::Experiment>(a: u64, b: &sim::scenario::Plan) -> Result<sim::scenario::Report<Own::Figures>, sim::scenario::Violation> { <Own as sim::scenario::Experiment>::run(a, b) }
fn f186<S: sim::scenario::Scenario>(x: S) -> impl sim::scenario::Experiment<Figures = <S as sim::scenario::Scenario>::Figures> { x }
fn f187() { type Old<S> = sim::scenario::PeerOf<S>; }
fn f188() -> sim::scenario::Plan { sim::scenario::Plan { nodes: any::<usize>(), faults_for: any::<Duration>(), faults: any::<Option<Vec<sim::faults::Kind>>>(), disks: any::<Vec<std::ops::RangeInclusive<Duration>>>(), choices: any::<BTreeMap<&'static str, String>>(), keep: any::<sim::trace::Keep>() } }
fn f189(a: &sim::scenario::Plan, b: sim::faults::Kind) -> bool { sim::scenario::Plan::has(a, b) }
fn f190<'s>(a: &'s sim::scenario::Plan, b: &str) -> Option<&'s str> { sim::scenario::Plan::choice(a, b) }
fn f191(x: sim::scenario::Plan) -> impl Auto + Clone + Debug + Default { x }
fn f192<F>() -> sim::scenario::Report<F> { sim::scenario::Report { faults: any::<sim::faults::Tally>(), recovery: any::<Duration>(), trace_hash: any::<u64>(), trace: any::<Vec<sim::trace::Moment>>(), virtual_time: any::<Duration>(), figures: any::<F>() } }
fn f193<F: Debug>(x: sim::scenario::Report<F>) -> impl Debug { x }
fn f194<F>(x: sim::scenario::Report<F>) -> impl RefUnwindSafe where F: RefUnwindSafe { x }
fn f195<F>(x: sim::scenario::Report<F>) -> impl Send where F: Send { x }
fn f196<F>(x: sim::scenario::Report<F>) -> impl Sync where F: Sync { x }
fn f197<F>(x: sim::scenario::Report<F>) -> impl Unpin where F: Unpin { x }
fn f198<F>(x: sim::scenario::Report<F>) -> impl UnwindSafe where F: UnwindSafe { x }
fn f199() { struct User<Own, OwnMachine, OwnFigures>(Own, OwnMachine, OwnFigures); impl<Own, OwnMachine: sim::observe::Observable, OwnFigures: Default + std::ops::AddAssign + Display + serde::ser::Serialize + Send + 'static> sim::scenario::Scenario for User<Own, OwnMachine, OwnFigures> where Self: Display + Sized + 'static { type Machine = OwnMachine; type Figures = OwnFigures; const RECOVERY: Duration = any(); fn draw(_: &mut rand_chacha::ChaCha8Rng, _: &sim::scenario::Plan) -> Self { any() } fn draws(&self) -> &sim::scenario::Draws { any() } fn peers(&self) -> Vec<sim::scenario::PeerOf<Self>> { any() } fn spawn(&self) -> sim::world::Spawn<Self::Machine> { any() } fn next_at(&self) -> Option<protocol::Time> { any() } fn act(&mut self, _: &mut sim::world::World<Self::Machine>) { any() } fn on_occurrence(&mut self, _: &mut sim::world::World<Self::Machine>, _: sim::world::Occurrence<Self::Machine>) -> Result<(), String> { any() } fn on_healed(&mut self, _: &mut sim::world::World<Self::Machine>) { any() } fn has_recovered(&self, _: &sim::world::World<Self::Machine>) -> bool { any() } fn missing(&self, _: &sim::world::World<Self::Machine>) -> String { any() } fn figures(&self) -> Self::Figures { any() } } }
fn f200() { struct User<Own, OwnMachine, OwnFigures>(Own, OwnMachine, OwnFigures); impl<Own, OwnMachine: sim::observe::Observable, OwnFigures: Default + std::ops::AddAssign + Display + serde::ser::Serialize + Send + 'static> sim::scenario::Scenario for User<Own, OwnMachine, OwnFigures> where Self: Display + Sized + 'static { type Machine = OwnMachine; type Figures = OwnFigures; const OWN_FAULTS: &'static [sim::faults::Kind] = any(); const NODES: usize = any(); const MOST_NODES: usize = any(); const RECOVERY: Duration = any(); const RECOVERED: &'static str = any(); fn draw(_: &mut rand_chacha::ChaCha8Rng, _: &sim::scenario::Plan) -> Self { any() } fn draws(&self) -> &sim::scenario::Draws { any() } fn peers(&self) -> Vec<sim::scenario::PeerOf<Self>> { any() } fn spawn(&self) -> sim::world::Spawn<Self::Machine> { any() } fn next_at(&self) -> Option<protocol::Time> { any() } fn act(&mut self, _: &mut sim::world::World<Self::Machine>) { any() } fn on_occurrence(&mut self, _: &mut sim::world::World<Self::Machine>, _: sim::world::Occurrence<Self::Machine>) -> Result<(), String> { any() } fn on_healed(&mut self, _: &mut sim::world::World<Self::Machine>) { any() } fn has_recovered(&self, _: &sim::world::World<Self::Machine>) -> bool { any() } fn missing(&self, _: &sim::world::World<Self::Machine>) -> String { any() } fn check_end(&self, _: &sim::world::World<Self::Machine>) -> Result<(), String> { any() } fn figures(&self) -> Self::Figures { any() } fn run_seed(_: u64, _: &sim::scenario::Plan) -> Result<sim::scenario::Report<Self::Figures>, sim::scenario::Violation> { any() } } }
fn f201<Own: sim::scenario::Scenario>(x: Own) -> impl Sized + Display + Sized + 'static { x }
fn f202<Own: sim::scenario::Scenario>(x: Own::Machine) -> impl Sized + sim::observe::Observable { x }
fn f203<Own: sim::scenario::Scenario>(x: Own::Figures) -> impl Sized + Default + std::ops::AddAssign + Display + serde::ser::Serialize + Send + 'static { x }
fn f204<Own: sim::scenario::Scenario>() -> &'static [sim::faults::Kind] { <Own as sim::scenario::Scenario>::OWN_FAULTS }
fn f205<Own: sim::scenario::Scenario>() -> usize { <Own as sim::scenario::Scenario>::NODES }
fn f206<Own: sim::scenario::Scenario>() -> usize { <Own as sim::scenario::Scenario>::MOST_NODES }
fn f207<Own: sim::scenario::Scenario>() -> Duration { <Own as sim::scenario::Scenario>::RECOVERY }
fn f208<Own: sim::scenario::Scenario>() -> &'static str { <Own as sim::scenario::Scenario>::RECOVERED }
fn f209<Own: sim::scenario::Scenario>(a: &mut rand_chacha::ChaCha8Rng, b: &sim::scenario::Plan) -> Own { <Own as sim::scenario::Scenario>::draw(a, b) }
fn f210<'s, Own: sim::scenario::Scenario>(a: &'s Own) -> &'s sim::scenario::Draws { <Own as sim::scenario::Scenario>::draws(a) }
fn f211<Own: sim::scenario::Scenario>(a: &Own) -> Vec<sim::scenario::PeerOf<Own>> { <Own as sim::scenario::Scenario>::peers(a) }
fn f212<Own: sim::scenario::Scenario>(a: &Own) -> sim::world::Spawn<Own::Machine> { <Own as sim::scenario::Scenario>::spawn(a) }
fn f213<Own: sim::scenario::Scenario>(a: &Own) -> Option<protocol::Time> { <Own as sim::scenario::Scenario>::next_at(a) }
fn f214<Own: sim::scenario::Scenario>(a: &mut Own, b: &mut sim::world::World<Own::Machine>) { <Own as sim::scenario::Scenario>::act(a, b) }
fn f215<Own: sim::scenario::Scenario>(a: &mut Own, b: &mut sim::world::World<Own::Machine>, c: sim::world::Occurrence<Own::Machine>) -> Result<(), String> { <Own as sim::scenario::Scenario>::on_occurrence(a, b, c) }
fn f216<Own: sim::scenario::Scenario>(a: &mut Own, b: &mut sim::world::World<Own::Machine>) { <Own as sim::scenario::Scenario>::on_healed(a, b) }
fn f217<Own: sim::scenario::Scenario>(a: &Own, b: &sim::world::World<Own::Machine>) -> bool { <Own as sim::scenario::Scenario>::has_recovered(a, b) }
fn f218<Own: sim::scenario::Scenario>(a: &Own, b: &sim::world::World<Own::Machine>) -> String { <Own as sim::scenario::Scenario>::missing(a, b) }
fn f219<Own: sim::scenario::Scenario>(a: &Own, b: &sim::world::World<Own::Machine>) -> Result<(), String> { <Own as sim::scenario::Scenario>::check_end(a, b) }
fn f220<Own: sim::scenario::Scenario>(a: &Own) -> Own::Figures { <Own as sim::scenario::Scenario>::figures(a) }
fn f221<Own: sim::scenario::Scenario>(a: u64, b: &sim::scenario::Plan) -> Result<sim::scenario::Report<Own::Figures>, sim::scenario::Violation> { <Own as sim::scenario::Scenario>::run_seed(a, b) }
fn f222() -> sim::scenario::Violation { sim::scenario::Violation { what: any::<String>(), trace: any::<Vec<sim::trace::Moment>>() } }
fn f223(x: sim::scenario::Violation) -> impl Auto + Debug + Display + std::error::Error { x }
fn f224<T>(a: impl FnOnce() -> Result<T, String>) -> Result<T, String> { sim::scenario::catch_panic::<T>(a) }
fn f225<S: sim::scenario::Scenario>(a: u64, b: &sim::scenario::Plan) -> S { sim::scenario::draw::<S>(a, b) }
fn f226<S: sim::scenario::Scenario>(a: u64, b: &sim::scenario::Plan) -> Result<sim::scenario::Report<S::Figures>, sim::scenario::Violation> { sim::scenario::perform::<S>(a, b) }
fn f227() { use netbelt::sim::script::{Alarm, Answer, Command, Field, Late, Link, LostWrite, MOST_NODES, Node, Nodes, Refusal, Script, Scripted, Unmet, Up, Violation, Words, settings}; }
fn f228<T>() -> sim::script::Alarm<T> { sim::script::Alarm { timer: any::<T>(), unset: any::<&'static str>() } }
fn f229<T: Clone>(x: sim::script::Alarm<T>) -> impl Clone { x }
fn f230<T: Copy>(x: sim::script::Alarm<T>) -> impl Copy { x }
fn f231<T: Debug>(x: sim::script::Alarm<T>) -> impl Debug { x }
fn f232<T>(x: sim::script::Alarm<T>) -> impl RefUnwindSafe where T: RefUnwindSafe { x }
fn f233<T>(x: sim::script::Alarm<T>) -> impl Send where T: Send { x }
fn f234<T>(x: sim::script::Alarm<T>) -> impl Sync where T: Sync { x }
fn f235<T>(x: sim::script::Alarm<T>) -> impl Unpin where T: Unpin { x }
fn f236<T>(x: sim::script::Alarm<T>) -> impl UnwindSafe where T: UnwindSafe { x }
fn f237(x: sim::script::Answer) { match x { sim::script::Answer::Done { .. } | sim::script::Answer::Told { .. } | sim::script::Answer::Moved { .. } | sim::script::Answer::Asked { .. } | sim::script::Answer::Refused { .. } | sim::script::Answer::States { .. } | sim::script::Answer::Pending { .. } | sim::script::Answer::Listed { .. } | sim::script::Answer::Unmet { .. } => {} } }
fn f238() -> [sim::script::Answer; 9] { [sim::script::Answer::Done, sim::script::Answer::Told(any::<sim::observe::Facts>()), sim::script::Answer::Moved(any::<usize>()), sim::script::Answer::Asked, sim::script::Answer::Refused(any::<sim::script::Refusal>()), sim::script::Answer::States(any::<Vec<sim::observe::Facts>>()), sim::script::Answer::Pending(any::<Vec<sim::trace::Flight>>()), sim::script::Answer::Listed(any::<Vec<sim::observe::Facts>>()), sim::script::Answer::Unmet(any::<Vec<sim::script::Unmet>>())] }
fn f239(a: usize) -> sim::script::Answer { sim::script::Answer::is_down(a) }
const fn f240(a: String) -> sim::script::Answer { sim::script::Answer::not_now(a) }
fn f241(x: sim::script::Answer) -> impl Auto + Clone + Debug + PartialEq { x }
fn f242<S: sim::script::Scripted>(x: sim::script::Command<S>) { match x { sim::script::Command::Nodes { .. } | sim::script::Command::Fire { .. } | sim::script::Command::Elapse { .. } | sim::script::Command::Deliver { .. } | sim::script::Command::DeliverAll { .. } | sim::script::Command::Drop { .. } | sim::script::Command::DropAll { .. } | sim::script::Command::Dup { .. } | sim::script::Command::Reorder { .. } | sim::script::Command::Cut { .. } | sim::script::Command::Join { .. } | sim::script::Command::Isolate { .. } | sim::script::Command::Heal { .. } | sim::script::Command::HoldDisk { .. } | sim::script::Command::Sync { .. } | sim::script::Command::Crash { .. } | sim::script::Command::Restart { .. } | sim::script::Command::Wipe { .. } | sim::script::Command::State { .. } | sim::script::Command::Pending { .. } | sim::script::Command::Expect { .. } | sim::script::Command::Own { .. } => {} } }
fn f243<S: sim::script::Scripted>() -> [sim::script::Command<S>; 22] { [sim::script::Command::Nodes { count: any::<usize>(), settings: any::<Vec<(Option<usize>, S::Setting)>>() }, sim::script::Command::Fire(any::<usize>(), any::<sim::script::Alarm<<S::Machine as protocol::Protocol>::Timer>>()), sim::script::Command::Elapse(any::<Duration>(), any::<Option<usize>>()), sim::script::Command::Deliver(any::<sim::script::Link>(), any::<Option<&'static str>>(), any::<usize>()), sim::script::Command::DeliverAll, sim::script::Command::Drop(any::<sim::script::Link>(), any::<Option<&'static str>>(), any::<usize>()), sim::script::Command::DropAll, sim::script::Command::Dup(any::<sim::script::Link>()), sim::script::Command::Reorder(any::<sim::script::Link>()), sim::script::Command::Cut(any::<sim::script::Link>()), sim::script::Command::Join(any::<sim::script::Link>()), sim::script::Command::Isolate(any::<Vec<usize>>()), sim::script::Command::Heal, sim::script::Command::HoldDisk(any::<usize>()), sim::script::Command::Sync(any::<usize>()), sim::script::Command::Crash(any::<usize>()), sim::script::Command::Restart(any::<usize>(), any::<Vec<S::Setting>>()), sim::script::Command::Wipe(any::<usize>()), sim::script::Command::State(any::<Option<usize>>()), sim::script::Command::Pending, sim::script::Command::Expect(any::<usize>(), any::<Vec<(sim::script::Field, String)>>()), sim::script::Command::Own(any::<S::Own>())] }
fn f244<S: sim::script::Scripted>(a: &str) -> Result<Option<sim::script::Command<S>>, String> { <sim::script::Command<S>>::parse(a) }
fn f245<S: sim::script::Scripted>(x: sim::script::Command<S>) -> impl RefUnwindSafe where <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Timer: RefUnwindSafe, <S as sim::script::Scripted>::Own: RefUnwindSafe, <S as sim::script::Scripted>::Setting: RefUnwindSafe { x }
fn f246<S: sim::script::Scripted>(x: sim::script::Command<S>) -> impl Send where <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Timer: Send, <S as sim::script::Scripted>::Own: Send, <S as sim::script::Scripted>::Setting: Send { x }
fn f247<S: sim::script::Scripted>(x: sim::script::Command<S>) -> impl Sync where <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Timer: Sync, <S as sim::script::Scripted>::Own: Sync, <S as sim::script::Scripted>::Setting: Sync { x }
fn f248<S: sim::script::Scripted>(x: sim::script::Command<S>) -> impl Unpin where <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Timer: Unpin, <S as sim::script::Scripted>::Own: Unpin, <S as sim::script::Scripted>::Setting: Unpin { x }
fn f249<S: sim::script::Scripted>(x: sim::script::Command<S>) -> impl UnwindSafe where <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Timer: UnwindSafe, <S as sim::script::Scripted>::Own: UnwindSafe, <S as sim::script::Scripted>::Setting: UnwindSafe { x }
fn f250() -> sim::script::Field { sim::script::Field { name: any::<&'static str>(), of_nodes: any::<bool>(), is_text: any::<bool>() } }
const fn f251(a: &'static str) -> sim::script::Field { sim::script::Field::plain(a) }
const fn f252(a: &'static str) -> sim::script::Field { sim::script::Field::of_nodes(a) }
const fn f253(a: &'static str) -> sim::script::Field { sim::script::Field::text(a) }
fn f254(x: sim::script::Field) -> impl Auto + Clone + Copy + Debug + Eq + PartialEq { x }
fn f255() -> sim::script::Late { sim::script::Late { ok: any::<bool>(), facts: any::<sim::observe::Facts>() } }
fn f256(x: sim::script::Late) -> impl Auto + Clone + Debug + PartialEq { x }
fn f257() -> sim::script::Link { sim::script::Link { from: any::<usize>(), to: any::<usize>() } }
fn f258(x: sim::script::Link) -> impl Auto + Clone + Copy + Debug + Eq + Ord + PartialEq + PartialOrd { x }
fn f259() -> sim::script::LostWrite { sim::script::LostWrite { facts: any::<sim::observe::Facts>(), text: any::<String>() } }
fn f260(x: sim::script::LostWrite) -> impl Auto + Clone + Debug + PartialEq { x }
const _: usize = sim::script::MOST_NODES;
fn f262<S: sim::script::Scripted>() -> sim::script::Node<S> { sim::script::Node { settings: any::<S::Settings>(), up: any::<Option<sim::script::Up<S>>>(), disk: any::<Vec<<S::Machine as protocol::Protocol>::Record>>(), held: any::<bool>(), now: any::<protocol::Time>(), boot: any::<u64>() } }
fn f263<S: sim::script::Scripted>(x: sim::script::Node<S>) -> impl RefUnwindSafe where <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Event: RefUnwindSafe, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Message: RefUnwindSafe, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Peer: RefUnwindSafe, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Record: RefUnwindSafe, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Timer: RefUnwindSafe, <S as sim::script::Scripted>::Application: RefUnwindSafe, <S as sim::script::Scripted>::Machine: RefUnwindSafe, <S as sim::script::Scripted>::Settings: RefUnwindSafe { x }
fn f264<S: sim::script::Scripted>(x: sim::script::Node<S>) -> impl Send where <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Event: Send, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Message: Send, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Peer: Send, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Record: Send, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Timer: Send, <S as sim::script::Scripted>::Application: Send, <S as sim::script::Scripted>::Machine: Send, <S as sim::script::Scripted>::Settings: Send { x }
fn f265<S: sim::script::Scripted>(x: sim::script::Node<S>) -> impl Sync where <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Event: Sync, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Message: Sync, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Peer: Sync, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Record: Sync, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Timer: Sync, <S as sim::script::Scripted>::Application: Sync, <S as sim::script::Scripted>::Machine: Sync, <S as sim::script::Scripted>::Settings: Sync { x }
fn f266<S: sim::script::Scripted>(x: sim::script::Node<S>) -> impl Unpin where <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Event: Unpin, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Message: Unpin, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Peer: Unpin, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Record: Unpin, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Timer: Unpin, <S as sim::script::Scripted>::Application: Unpin, <S as sim::script::Scripted>::Machine: Unpin, <S as sim::script::Scripted>::Settings: Unpin { x }
fn f267<S: sim::script::Scripted>(x: sim::script::Node<S>) -> impl UnwindSafe where <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Event: UnwindSafe, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Message: UnwindSafe, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Peer: UnwindSafe, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Record: UnwindSafe, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Timer: RefUnwindSafe + UnwindSafe, <S as sim::script::Scripted>::Application: UnwindSafe, <S as sim::script::Scripted>::Machine: UnwindSafe, <S as sim::script::Scripted>::Settings: UnwindSafe { x }
fn f268<S: sim::script::Scripted>(x: sim::script::Nodes<S>) { let _: S = x.own; let _: S::Settings = x.settings; let _: usize = x.began; }
fn f269<S: sim::script::Scripted>(a: &sim::script::Nodes<S>) -> Vec<usize> { <sim::script::Nodes<S>>::numbers(a) }
fn f270<S: sim::script::Scripted>(a: &sim::script::Nodes<S>, b: usize) -> bool { <sim::script::Nodes<S>>::has(a, b) }
fn f271<'s, S: sim::script::Scripted>(a: &'s sim::script::Nodes<S>, b: usize) -> &'s sim::script::Node<S> { <sim::script::Nodes<S>>::node(a, b) }
fn f272<'s, S: sim::script::Scripted>(a: &'s sim::script::Nodes<S>, b: usize) -> Option<&'s sim::script::Up<S>> { <sim::script::Nodes<S>>::up(a, b) }
fn f273<'s, S: sim::script::Scripted>(a: &'s mut sim::script::Nodes<S>, b: usize) -> Option<&'s mut sim::script::Up<S>> { <sim::script::Nodes<S>>::up_mut(a, b) }
fn f274<'s, S: sim::script::Scripted>(a: &'s sim::script::Nodes<S>, b: usize) -> Option<&'s S::Machine> { <sim::script::Nodes<S>>::machine(a, b) }
fn f275<'s, S: sim::script::Scripted>(a: &'s sim::script::Nodes<S>) -> impl Iterator<Item = &'s S::Machine> { <sim::script::Nodes<S>>::machines(a) }
fn f276<'s, S: sim::script::Scripted>(a: &'s sim::script::Nodes<S>) -> impl Iterator<Item = &'s S::Machine> { <sim::script::Nodes<S>>::settled(a) }
fn f277<S: sim::script::Scripted>(a: &mut sim::script::Nodes<S>, b: usize, c: S::Settings) -> Result<(), String> { <sim::script::Nodes<S>>::insert(a, b, c) }
fn f278<S: sim::script::Scripted>(a: &mut sim::script::Nodes<S>, b: usize, c: protocol::Input<S::Machine>) -> Result<(), String> { <sim::script::Nodes<S>>::step(a, b, c) }
fn f279<S: sim::script::Scripted>(a: &mut sim::script::Nodes<S>, b: Option<sim::script::Link>, c: Option<&str>, d: usize) -> Result<usize, String> { <sim::script::Nodes<S>>::deliver(a, b, c, d) }
fn f280<S: sim::script::Scripted>(a: &mut sim::script::Nodes<S>, b: Duration, c: &[usize]) -> Result<sim::script::Answer, String> { <sim::script::Nodes<S>>::elapse(a, b, c) }
fn f281<S: sim::script::Scripted>(a: &mut sim::script::Nodes<S>, b: Duration) -> Result<sim::script::Answer, String> { <sim::script::Nodes<S>>::run(a, b) }
fn f282<S: sim::script::Scripted>(x: sim::script::Nodes<S>) -> impl RefUnwindSafe where <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Event: RefUnwindSafe, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Message: RefUnwindSafe, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Peer: RefUnwindSafe, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Record: RefUnwindSafe, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Timer: RefUnwindSafe, <S as sim::script::Scripted>::Application: RefUnwindSafe, <S as sim::script::Scripted>::Machine: RefUnwindSafe, <S as sim::script::Scripted>::Settings: RefUnwindSafe, S: RefUnwindSafe { x }
fn f283<S: sim::script::Scripted>(x: sim::script::Nodes<S>) -> impl UnwindSafe where <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Event: RefUnwindSafe, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Message: UnwindSafe + RefUnwindSafe, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Peer: RefUnwindSafe, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Record: RefUnwindSafe, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Timer: RefUnwindSafe, <S as sim::script::Scripted>::Application: RefUnwindSafe, <S as sim::script::Scripted>::Machine: RefUnwindSafe, <S as sim::script::Scripted>::Settings: UnwindSafe + RefUnwindSafe, S: UnwindSafe { x }
fn f284<S: sim::script::Scripted>(x: sim::script::Nodes<S>) -> impl Send where <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Event: Send, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Message: Send, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Peer: Send, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Record: Send, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Timer: Send, <S as sim::script::Scripted>::Application: Send, <S as sim::script::Scripted>::Machine: Send, <S as sim::script::Scripted>::Settings: Send, S: Send { x }
fn f285<S: sim::script::Scripted>(x: sim::script::Nodes<S>) -> impl Sync where <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Event: Sync, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Message: Sync, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Peer: Sync, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Record: Sync, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Timer: Sync, <S as sim::script::Scripted>::Application: Sync, <S as sim::script::Scripted>::Machine: Sync, <S as sim::script::Scripted>::Settings: Sync, S: Sync { x }
fn f286<S: sim::script::Scripted>(x: sim::script::Nodes<S>) -> impl Unpin where <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Message: Unpin, <S as sim::script::Scripted>::Settings: Unpin, S: Unpin { x }
fn f287(x: sim::script::Refusal) { match x { sim::script::Refusal::Mistake { .. } | sim::script::Refusal::NotLeader { .. } | sim::script::Refusal::NotNow { .. } => {} } }
fn f288() -> [sim::script::Refusal; 3] { [sim::script::Refusal::Mistake(any::<String>()), sim::script::Refusal::NotLeader { leader: any::<Option<usize>>() }, sim::script::Refusal::NotNow(any::<String>())] }
fn f289(x: sim::script::Refusal) -> impl Auto + Clone + Debug + Display + Eq + PartialEq + std::error::Error { x }
fn f290<S: sim::script::Scripted>(a: sim::trace::Keep) -> sim::script::Script<S> { <sim::script::Script<S>>::new(a) }
fn f291<S: sim::script::Scripted>(a: &mut sim::script::Script<S>, b: usize, c: &str, d: &sim::script::Command<S>) -> Result<sim::script::Answer, sim::script::Violation> { <sim::script::Script<S>>::run(a, b, c, d) }
fn f292<S: sim::script::Scripted>(a: &mut sim::script::Script<S>) -> Vec<sim::script::Late> { <sim::script::Script<S>>::take_late(a) }
fn f293<S: sim::script::Scripted>(a: &sim::script::Script<S>) -> Vec<sim::script::LostWrite> { <sim::script::Script<S>>::lost_writes(a) }
fn f294<S: sim::script::Scripted>(a: &mut sim::script::Script<S>) -> Vec<sim::trace::Moment> { <sim::script::Script<S>>::take_moments(a) }
fn f295<S: sim::script::Scripted>(a: &sim::script::Script<S>) -> usize { <sim::script::Script<S>>::most_nodes(a) }
fn f296<S: sim::script::Scripted>(a: &sim::script::Script<S>) -> usize { <sim::script::Script<S>>::in_flight(a) }
const fn f297<'s, S: sim::script::Scripted>(a: &'s sim::script::Script<S>) -> &'s sim::script::Nodes<S> { <sim::script::Script<S>>::nodes(a) }
fn f298<S: sim::script::Scripted>(x: sim::script::Script<S>) -> impl RefUnwindSafe where <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Event: RefUnwindSafe, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Message: RefUnwindSafe, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Peer: RefUnwindSafe, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Record: RefUnwindSafe, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Timer: RefUnwindSafe, <S as sim::script::Scripted>::Application: RefUnwindSafe, <S as sim::script::Scripted>::Machine: RefUnwindSafe, <S as sim::script::Scripted>::Settings: RefUnwindSafe, S: RefUnwindSafe { x }
fn f299<S: sim::script::Scripted>(x: sim::script::Script<S>) -> impl UnwindSafe where <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Event: RefUnwindSafe, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Message: UnwindSafe + RefUnwindSafe, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Peer: RefUnwindSafe, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Record: RefUnwindSafe, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Timer: RefUnwindSafe, <S as sim::script::Scripted>::Application: RefUnwindSafe, <S as sim::script::Scripted>::Machine: RefUnwindSafe, <S as sim::script::Scripted>::Settings: UnwindSafe + RefUnwindSafe, S: UnwindSafe { x }
fn f300<S: sim::script::Scripted>(x: sim::script::Script<S>) -> impl Send where <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Event: Send, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Message: Send, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Peer: Send, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Record: Send, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Timer: Send, <S as sim::script::Scripted>::Application: Send, <S as sim::script::Scripted>::Machine: Send, <S as sim::script::Scripted>::Settings: Send, S: Send { x }
fn f301<S: sim::script::Scripted>(x: sim::script::Script<S>) -> impl Sync where <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Event: Sync, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Message: Sync, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Peer: Sync, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Record: Sync, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Timer: Sync, <S as sim::script::Scripted>::Application: Sync, <S as sim::script::Scripted>::Machine: Sync, <S as sim::script::Scripted>::Settings: Sync, S: Sync { x }
fn f302<S: sim::script::Scripted>(x: sim::script::Script<S>) -> impl Unpin where <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Message: Unpin, <S as sim::script::Scripted>::Settings: Unpin, S: Unpin { x }
fn f303() { struct User<Own, OwnMachine, OwnSetting, OwnSettings, OwnApplication, OwnOwn>(Own, OwnMachine, OwnSetting, OwnSettings, OwnApplication, OwnOwn); impl<Own, OwnMachine: sim::observe::Observable, OwnSetting, OwnSettings: Clone + Default, OwnApplication, OwnOwn> sim::script::Scripted for User<Own, OwnMachine, OwnSetting, OwnSettings, OwnApplication, OwnOwn> where Self: Default { type Machine = OwnMachine; type Setting = OwnSetting; type Settings = OwnSettings; type Application = OwnApplication; type Own = OwnOwn; const NODES: &'static str = any(); const FIRE: &'static str = any(); const OWN: &'static [&'static str] = any(); const OPTIONS: &'static str = any(); const MESSAGE_TYPES: &'static [&'static str] = any(); const FIELDS: &'static [sim::script::Field] = any(); fn peer(_: usize) -> <<Self as sim::script::Scripted>::Machine as protocol::Protocol>::Peer { any() } fn number(_: <<Self as sim::script::Scripted>::Machine as protocol::Protocol>::Peer) -> usize { any() } fn alarm(_: &str) -> Option<sim::script::Alarm<<<Self as sim::script::Scripted>::Machine as protocol::Protocol>::Timer>> { any() } fn setting(_: &str, _: &str) -> Option<Self::Setting> { any() } fn set(_: &mut Self::Settings, _: &Self::Setting) { any() } fn command(_: &str, _: &mut sim::script::Words<'_>) -> Result<Option<Self::Own>, String> { any() } fn names(_: &Self::Own) -> Vec<usize> { any() } fn obey(_: &mut sim::script::Nodes<Self>, _: &Self::Own) -> Result<sim::script::Answer, String> { any() } fn recover(_: &sim::script::Nodes<Self>, _: usize) -> (Self::Machine, Self::Application) { any() } fn state(_: &sim::script::Nodes<Self>, _: usize) -> sim::observe::Facts { any() } fn on_event(&mut self, _: usize, _: &Self::Machine, _: &mut Self::Application, _: <Self::Machine as protocol::Protocol>::Event) -> Result<(), String> { any() } fn check(_: &sim::script::Nodes<Self>) -> Result<(), String> { any() } } }
fn f304() { struct User<Own, OwnMachine, OwnSetting, OwnSettings, OwnApplication, OwnOwn>(Own, OwnMachine, OwnSetting, OwnSettings, OwnApplication, OwnOwn); impl<Own, OwnMachine: sim::observe::Observable, OwnSetting, OwnSettings: Clone + Default, OwnApplication, OwnOwn> sim::script::Scripted for User<Own, OwnMachine, OwnSetting, OwnSettings, OwnApplication, OwnOwn> where Self: Default { type Machine = OwnMachine; type Setting = OwnSetting; type Settings = OwnSettings; type Application = OwnApplication; type Own = OwnOwn; const NODES: &'static str = any(); const FIRE: &'static str = any(); const OWN: &'static [&'static str] = any(); const OPTIONS: &'static str = any(); const MESSAGE_TYPES: &'static [&'static str] = any(); const FIELDS: &'static [sim::script::Field] = any(); fn peer(_: usize) -> <<Self as sim::script::Scripted>::Machine as protocol::Protocol>::Peer { any() } fn number(_: <<Self as sim::script::Scripted>::Machine as protocol::Protocol>::Peer) -> usize { any() } fn is_called(_: &<Self::Machine as protocol::Protocol>::Message, _: &str) -> bool { any() } fn alarm(_: &str) -> Option<sim::script::Alarm<<<Self as sim::script::Scripted>::Machine as protocol::Protocol>::Timer>> { any() } fn setting(_: &str, _: &str) -> Option<Self::Setting> { any() } fn set(_: &mut Self::Settings, _: &Self::Setting) { any() } fn command(_: &str, _: &mut sim::script::Words<'_>) -> Result<Option<Self::Own>, String> { any() } fn names(_: &Self::Own) -> Vec<usize> { any() } fn only_looks(_: &Self::Own) -> bool { any() } fn repeats(_: &Self::Own) -> sim::observe::Facts { any() } fn obey(_: &mut sim::script::Nodes<Self>, _: &Self::Own) -> Result<sim::script::Answer, String> { any() } fn recover(_: &sim::script::Nodes<Self>, _: usize) -> (Self::Machine, Self::Application) { any() } fn state(_: &sim::script::Nodes<Self>, _: usize) -> sim::observe::Facts { any() } fn field(_: &sim::script::Nodes<Self>, _: usize, _: &str) -> Option<String> { any() } fn asks(_: &mut Self::Application, _: &Self::Machine) -> Vec<<Self::Machine as protocol::Protocol>::Command> { any() } fn on_event(&mut self, _: usize, _: &Self::Machine, _: &mut Self::Application, _: <Self::Machine as protocol::Protocol>::Event) -> Result<(), String> { any() } fn on_durable(&mut self, _: usize, _: &[<Self::Machine as protocol::Protocol>::Record]) -> Result<(), String> { any() } fn look(&mut self, _: usize, _: &Self::Machine) -> Option<sim::observe::Look> { any() } fn on_settled(&mut self, _: usize, _: &Self::Machine, _: &mut Self::Application) -> Result<(), String> { any() } fn on_crashed(&mut self, _: usize) { any() } fn on_wiped(&mut self, _: usize) { any() } fn take_late(&mut self) -> Vec<sim::script::Late> { any() } fn lost_writes(_: &sim::script::Nodes<Self>) -> Vec<sim::script::LostWrite> { any() } fn check(_: &sim::script::Nodes<Self>) -> Result<(), String> { any() } } }
fn f305<Own: sim::script::Scripted>(x: Own) -> impl Sized + Default { x }
fn f306<Own: sim::script::Scripted>(x: Own::Machine) -> impl Sized + sim::observe::Observable { x }
fn f307<Own: sim::script::Scripted>(x: Own::Settings) -> impl Sized + Clone + Default { x }
fn f308<Own: sim::script::Scripted>() -> &'static str { <Own as sim::script::Scripted>::NODES }
fn f309<Own: sim::script::Scripted>() -> &'static str { <Own as sim::script::Scripted>::FIRE }
fn f310<Own: sim::script::Scripted>() -> &'static [&'static str] { <Own as sim::script::Scripted>::OWN }
fn f311<Own: sim::script::Scripted>() -> &'static str { <Own as sim::script::Scripted>::OPTIONS }
fn f312<Own: sim::script::Scripted>() -> &'static [&'static str] { <Own as sim::script::Scripted>::MESSAGE_TYPES }
fn f313<Own: sim::script::Scripted>() -> &'static [sim::script::Field] { <Own as sim::script::Scripted>::FIELDS }
fn f314<Own: sim::script::Scripted>(a: usize) -> <<Own as sim::script::Scripted>::Machine as protocol::Protocol>::Peer { <Own as sim::script::Scripted>::peer(a) }
fn f315<Own: sim::script::Scripted>(a: <<Own as sim::script::Scripted>::Machine as protocol::Protocol>::Peer) -> usize { <Own as sim::script::Scripted>::number(a) }
fn f316<Own: sim::script::Scripted>(a: &<Own::Machine as protocol::Protocol>::Message, b: &str) -> bool { <Own as sim::script::Scripted>::is_called(a, b) }
fn f317<Own: sim::script::Scripted>(a: &str) -> Option<sim::script::Alarm<<<Own as sim::script::Scripted>::Machine as protocol::Protocol>::Timer>> { <Own as sim::script::Scripted>::alarm(a) }
fn f318<Own: sim::script::Scripted>(a: &str, b: &str) -> Option<Own::Setting> { <Own as sim::script::Scripted>::setting(a, b) }
fn f319<Own: sim::script::Scripted>(a: &mut Own::Settings, b: &Own::Setting) { <Own as sim::script::Scripted>::set(a, b) }
fn f320<Own: sim::script::Scripted>(a: &str, b: &mut sim::script::Words<'_>) -> Result<Option<Own::Own>, String> { <Own as sim::script::Scripted>::command(a, b) }
fn f321<Own: sim::script::Scripted>(a: &Own::Own) -> Vec<usize> { <Own as sim::script::Scripted>::names(a) }
fn f322<Own: sim::script::Scripted>(a: &Own::Own) -> bool { <Own as sim::script::Scripted>::only_looks(a) }
fn f323<Own: sim::script::Scripted>(a: &Own::Own) -> sim::observe::Facts { <Own as sim::script::Scripted>::repeats(a) }
fn f324<Own: sim::script::Scripted>(a: &mut sim::script::Nodes<Own>, b: &Own::Own) -> Result<sim::script::Answer, String> { <Own as sim::script::Scripted>::obey(a, b) }
fn f325<Own: sim::script::Scripted>(a: &sim::script::Nodes<Own>, b: usize) -> (Own::Machine, Own::Application) { <Own as sim::script::Scripted>::recover(a, b) }
fn f326<Own: sim::script::Scripted>(a: &sim::script::Nodes<Own>, b: usize) -> sim::observe::Facts { <Own as sim::script::Scripted>::state(a, b) }
fn f327<Own: sim::script::Scripted>(a: &sim::script::Nodes<Own>, b: usize, c: &str) -> Option<String> { <Own as sim::script::Scripted>::field(a, b, c) }
fn f328<Own: sim::script::Scripted>(a: &mut Own::Application, b: &Own::Machine) -> Vec<<Own::Machine as protocol::Protocol>::Command> { <Own as sim::script::Scripted>::asks(a, b) }
fn f329<Own: sim::script::Scripted>(a: &mut Own, b: usize, c: &Own::Machine, d: &mut Own::Application, e: <Own::Machine as protocol::Protocol>::Event) -> Result<(), String> { <Own as sim::script::Scripted>::on_event(a, b, c, d, e) }
fn f330<Own: sim::script::Scripted>(a: &mut Own, b: usize, c: &[<Own::Machine as protocol::Protocol>::Record]) -> Result<(), String> { <Own as sim::script::Scripted>::on_durable(a, b, c) }
fn f331<Own: sim::script::Scripted>(a: &mut Own, b: usize, c: &Own::Machine) -> Option<sim::observe::Look> { <Own as sim::script::Scripted>::look(a, b, c) }
fn f332<Own: sim::script::Scripted>(a: &mut Own, b: usize, c: &Own::Machine, d: &mut Own::Application) -> Result<(), String> { <Own as sim::script::Scripted>::on_settled(a, b, c, d) }
fn f333<Own: sim::script::Scripted>(a: &mut Own, b: usize) { <Own as sim::script::Scripted>::on_crashed(a, b) }
fn f334<Own: sim::script::Scripted>(a: &mut Own, b: usize) { <Own as sim::script::Scripted>::on_wiped(a, b) }
fn f335<Own: sim::script::Scripted>(a: &mut Own) -> Vec<sim::script::Late> { <Own as sim::script::Scripted>::take_late(a) }
fn f336<Own: sim::script::Scripted>(a: &sim::script::Nodes<Own>) -> Vec<sim::script::LostWrite> { <Own as sim::script::Scripted>::lost_writes(a) }
fn f337<Own: sim::script::Scripted>(a: &sim::script::Nodes<Own>) -> Result<(), String> { <Own as sim::script::Scripted>::check(a) }
fn f338() -> sim::script::Unmet { sim::script::Unmet { field: any::<&'static str>(), expected: any::<String>(), found: any::<String>() } }
fn f339(x: sim::script::Unmet) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
fn f340<S: sim::script::Scripted>(x: sim::script::Up<S>) { let _: host::Host<S::Machine> = x.host; let _: S::Application = x.application; }
fn f341<S: sim::script::Scripted>(x: sim::script::Up<S>) -> impl RefUnwindSafe where <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Event: RefUnwindSafe, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Message: RefUnwindSafe, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Peer: RefUnwindSafe, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Record: RefUnwindSafe, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Timer: RefUnwindSafe, <S as sim::script::Scripted>::Application: RefUnwindSafe, <S as sim::script::Scripted>::Machine: RefUnwindSafe { x }
fn f342<S: sim::script::Scripted>(x: sim::script::Up<S>) -> impl Send where <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Event: Send, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Message: Send, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Peer: Send, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Record: Send, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Timer: Send, <S as sim::script::Scripted>::Application: Send, <S as sim::script::Scripted>::Machine: Send { x }
fn f343<S: sim::script::Scripted>(x: sim::script::Up<S>) -> impl Sync where <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Event: Sync, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Message: Sync, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Peer: Sync, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Record: Sync, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Timer: Sync, <S as sim::script::Scripted>::Application: Sync, <S as sim::script::Scripted>::Machine: Sync { x }
fn f344<S: sim::script::Scripted>(x: sim::script::Up<S>) -> impl Unpin where <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Event: Unpin, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Message: Unpin, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Peer: Unpin, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Record: Unpin, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Timer: Unpin, <S as sim::script::Scripted>::Application: Unpin, <S as sim::script::Scripted>::Machine: Unpin { x }
fn f345<S: sim::script::Scripted>(x: sim::script::Up<S>) -> impl UnwindSafe where <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Event: UnwindSafe, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Message: UnwindSafe, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Peer: UnwindSafe, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Record: UnwindSafe, <<S as sim::script::Scripted>::Machine as protocol::Protocol>::Timer: RefUnwindSafe + UnwindSafe, <S as sim::script::Scripted>::Application: UnwindSafe, <S as sim::script::Scripted>::Machine: UnwindSafe { x }
fn f346() -> sim::script::Violation { sim::script::Violation(any::<String>()) }
fn f347(x: sim::script::Violation) -> impl Auto + Debug + Display + std::error::Error { x }
fn f348<'a>(a: &sim::script::Words<'a>, b: &str) -> String { <sim::script::Words<'a>>::expected(a, b) }
fn f349<'a>(a: &sim::script::Words<'a>, b: &str, c: &str) -> String { <sim::script::Words<'a>>::wrong(a, b, c) }
fn f350<'a>(a: &sim::script::Words<'a>) -> Option<&'a str> { <sim::script::Words<'a>>::peek(a) }
fn f351<'a>(a: &mut sim::script::Words<'a>) -> Result<&'a str, String> { <sim::script::Words<'a>>::word(a) }
fn f352<'a, T>(a: &mut sim::script::Words<'a>, b: impl FnOnce(&mut sim::script::Words<'a>) -> Result<T, String>) -> Result<Option<T>, String> { <sim::script::Words<'a>>::optional::<T>(a, b) }
fn f353<'a>(a: &mut sim::script::Words<'a>, b: &str) -> Result<(usize, String), String> { <sim::script::Words<'a>>::node_and_text(a, b) }
fn f354<'a>(a: &mut sim::script::Words<'a>) -> Result<usize, String> { <sim::script::Words<'a>>::node(a) }
fn f355<'a>(a: &mut sim::script::Words<'a>) -> Result<Duration, String> { <sim::script::Words<'a>>::milliseconds(a) }
fn f356<'a>(x: sim::script::Words<'a>) -> impl Auto { x }
fn f357<S: sim::script::Scripted>(a: &mut sim::script::Words<'_>) -> Result<Vec<S::Setting>, String> { sim::script::settings::<S>(a) }
fn f358() { use netbelt::sim::sweep::{DETERMINISM_EVERY, sweep}; }
const _: u64 = sim::sweep::DETERMINISM_EVERY;
fn f360<S: sim::scenario::Experiment>(a: std::ops::Range<u64>, b: std::num::NonZeroUsize, c: &sim::scenario::Plan, d: bool, e: impl FnMut(u64, Result<sim::scenario::Report<S::Figures>, sim::scenario::Violation>) -> bool) -> std::io::Result<()> { sim::sweep::sweep::<S>(a, b, c, d, e) }
fn f361() { use netbelt::sim::sync::{disk, net, storm}; }
fn f362() { use netbelt::sim::sync::disk::{Backup, Quirks, SimDisk, SimFile}; }
fn f363(x: sim::sync::disk::Backup) -> impl Auto + Debug { x }
fn f364() -> sim::sync::disk::Quirks { sim::sync::disk::Quirks { folds_case: any::<bool>(), normalises: any::<bool>(), lacks_exchange: any::<bool>() } }
fn f365(x: sim::sync::disk::Quirks) -> impl Auto + Clone + Copy + Debug + Default { x }
fn f366(a: sim::sync::disk::Quirks) -> sim::sync::disk::SimDisk { sim::sync::disk::SimDisk::new(a) }
fn f367(a: &sim::sync::disk::SimDisk) -> sim::sync::disk::SimDisk { sim::sync::disk::SimDisk::editor(a) }
fn f368(a: &sim::sync::disk::SimDisk) -> sim::sync::disk::SimDisk { sim::sync::disk::SimDisk::peer(a) }
fn f369(a: &sim::sync::disk::SimDisk, b: merge::WallTime) { sim::sync::disk::SimDisk::set_now(a, b) }
fn f370(a: &sim::sync::disk::SimDisk, b: u64) { sim::sync::disk::SimDisk::set_space(a, b) }
fn f371(a: &sim::sync::disk::SimDisk, b: merge::RelPath, c: Option<rustix::io::Errno>) { sim::sync::disk::SimDisk::set_error(a, b, c) }
fn f372(a: &sim::sync::disk::SimDisk) -> bool { sim::sync::disk::SimDisk::has_errors(a) }
fn f373(a: &sim::sync::disk::SimDisk) -> bool { sim::sync::disk::SimDisk::is_full(a) }
fn f374(a: &sim::sync::disk::SimDisk, b: &merge::RelPath, c: bool) -> std::io::Result<()> { sim::sync::disk::SimDisk::set_mounted(a, b, c) }
fn f375(a: &sim::sync::disk::SimDisk, b: u64) { sim::sync::disk::SimDisk::stop_after(a, b) }
fn f376(a: &sim::sync::disk::SimDisk) -> bool { sim::sync::disk::SimDisk::has_stopped(a) }
fn f377(a: &sim::sync::disk::SimDisk) { sim::sync::disk::SimDisk::restart(a) }
fn f378(a: &sim::sync::disk::SimDisk, b: u64, c: merge::RelPath, d: Vec<u8>, e: bool) { sim::sync::disk::SimDisk::save_after(a, b, c, d, e) }
fn f379(a: &sim::sync::disk::SimDisk) -> Option<Vec<u8>> { sim::sync::disk::SimDisk::saved_over(a) }
fn f380(a: &sim::sync::disk::SimDisk, b: &merge::RelPath) -> merge::RelPath { sim::sync::disk::SimDisk::spelled(a, b) }
fn f381(a: &sim::sync::disk::SimDisk, b: &merge::RelPath) -> bool { sim::sync::disk::SimDisk::is_taken(a, b) }
fn f382(a: &sim::sync::disk::SimDisk, b: &merge::RelPath) -> Vec<u8> { sim::sync::disk::SimDisk::contents(a, b) }
fn f383(a: &sim::sync::disk::SimDisk, b: &merge::RelPath) { sim::sync::disk::SimDisk::damage(a, b) }
fn f384(a: &sim::sync::disk::SimDisk, b: &merge::RelPath) -> std::io::Result<sim::sync::disk::SimFile> { sim::sync::disk::SimDisk::open_to_edit(a, b) }
fn f385(a: &sim::sync::disk::SimDisk, b: &sim::sync::disk::SimFile) { sim::sync::disk::SimDisk::close_edited(a, b) }
fn f386(a: &sim::sync::disk::SimDisk) -> sim::sync::disk::Backup { sim::sync::disk::SimDisk::backup(a) }
fn f387(a: &sim::sync::disk::SimDisk) { sim::sync::disk::SimDisk::settle(a) }
fn f388(a: &sim::sync::disk::SimDisk, b: &sim::sync::disk::Backup) { sim::sync::disk::SimDisk::restore(a, b) }
fn f389(a: &sim::sync::disk::SimDisk) { sim::sync::disk::SimDisk::heal(a) }
fn f390(a: &sim::sync::disk::SimDisk, b: &mut rand_chacha::ChaCha8Rng) { sim::sync::disk::SimDisk::cut_power(a, b) }
fn f391(x: sim::sync::disk::SimDisk) -> impl Debug + Unpin + folder::FileSystem<File = sim::sync::disk::SimFile> { x }
fn f392(x: sim::sync::disk::SimFile) -> impl Auto + Clone + Debug { x }
fn f393() { use netbelt::sim::sync::net::{Net, Peer, id, path}; }
fn f394(x: sim::sync::net::Net) { let _: Vec<sim::sync::net::Peer> = x.peers; let _: Duration = x.now; let _: usize = x.bytes; let _: u64 = x.steps; }
fn f395(a: &mut sim::sync::net::Net, b: usize, c: &merge::RelPath, d: &[u8]) -> std::io::Result<()> { sim::sync::net::Net::save_bytes(a, b, c, d) }
fn f396(a: &mut sim::sync::net::Net, b: usize, c: &merge::RelPath, d: &[u8], e: u64) -> std::io::Result<()> { sim::sync::net::Net::write_bytes(a, b, c, d, e) }
fn f397(a: &mut sim::sync::net::Net, b: usize, c: &merge::RelPath) -> std::io::Result<()> { sim::sync::net::Net::remove_all(a, b, c) }
fn f398(a: &mut sim::sync::net::Net, b: usize, c: &merge::RelPath, d: &merge::RelPath) -> std::io::Result<()> { sim::sync::net::Net::rename_over(a, b, c, d) }
fn f399(a: &mut sim::sync::net::Net, b: usize, c: &merge::RelPath, d: &str) -> std::io::Result<()> { sim::sync::net::Net::link(a, b, c, d) }
fn f400(a: &mut sim::sync::net::Net, b: usize, c: &merge::RelPath, d: u32) -> std::io::Result<()> { sim::sync::net::Net::set_mode(a, b, c, d) }
fn f401(a: &mut sim::sync::net::Net, b: usize, c: &str, d: &str) { sim::sync::net::Net::save(a, b, c, d) }
fn f402(a: &mut sim::sync::net::Net, b: usize, c: &str) { sim::sync::net::Net::remove(a, b, c) }
fn f403(a: &mut sim::sync::net::Net, b: usize, c: &str, d: &str) { sim::sync::net::Net::rename(a, b, c, d) }
fn f404(a: usize) -> sim::sync::net::Net { sim::sync::net::Net::new(a) }
fn f405(a: Vec<sim::sync::disk::Quirks>, b: sim::trace::Keep) -> sim::sync::net::Net { sim::sync::net::Net::with_disks(a, b) }
fn f406(a: &sim::sync::net::Net) -> impl Iterator<Item = (usize, usize)> { sim::sync::net::Net::links(a) }
fn f407(a: &sim::sync::net::Net) { send(sim::sync::net::Net::links(a)); }
fn f408(a: &mut sim::sync::net::Net, b: usize) { sim::sync::net::Net::start(a, b) }
fn f409(a: &mut sim::sync::net::Net, b: usize, c: usize) { sim::sync::net::Net::connect(a, b, c) }
fn f410(a: &mut sim::sync::net::Net) { sim::sync::net::Net::connect_all(a) }
fn f411(a: &mut sim::sync::net::Net, b: usize, c: usize) { sim::sync::net::Net::cut(a, b, c) }
fn f412(a: &mut sim::sync::net::Net, b: usize, c: bool) { sim::sync::net::Net::stop(a, b, c) }
fn f413(a: &mut sim::sync::net::Net, b: Duration) { sim::sync::net::Net::run(a, b) }
fn f414(a: &mut sim::sync::net::Net, b: Duration, c: impl Fn(&sim::sync::net::Net) -> bool) -> bool { sim::sync::net::Net::run_until(a, b, c) }
fn f415(a: &sim::sync::net::Net, b: usize) -> bool { sim::sync::net::Net::has_published(a, b) }
fn f416(a: &sim::sync::net::Net, b: usize) -> bool { sim::sync::net::Net::has_told(a, b) }
fn f417(a: &mut sim::sync::net::Net) -> bool { sim::sync::net::Net::step(a) }
fn f418(a: &sim::sync::net::Net, b: usize) -> BTreeMap<String, String> { sim::sync::net::Net::tree(a, b) }
fn f419(a: &sim::sync::net::Net) -> BTreeMap<String, String> { sim::sync::net::Net::agreed(a) }
fn f420(a: &sim::sync::net::Net) -> Vec<String> { sim::sync::net::Net::state(a) }
fn f421(a: &sim::sync::net::Net) -> BTreeSet<(String, String)> { sim::sync::net::Net::troubles(a) }
fn f422(x: sim::sync::net::Net) -> impl Unpin { x }
fn f423(x: sim::sync::net::Peer) { let _: sim::sync::disk::SimDisk = x.disk; let _: Option<sync::Engine<sim::sync::disk::SimDisk>> = x.engine; let _: Vec<sync::Notice> = x.told; let _: bool = x.lost_power; let _: usize = x.sent; let _: i64 = x.is_ahead; let _: Duration = x.sleeps_until; let _: u64 = x.incarnation; }
fn f424(x: sim::sync::net::Peer) -> impl Unpin { x }
fn f425(a: usize) -> merge::DeviceId { sim::sync::net::id(a) }
fn f426(a: &str) -> merge::RelPath { sim::sync::net::path(a) }
fn f427() { use netbelt::sim::sync::storm::{Figures, Storm}; }
fn f428() -> sim::sync::storm::Figures { sim::sync::storm::Figures { saved: any::<u64>(), between: any::<u64>(), told: any::<u64>(), installed: any::<u64>(), copies: any::<u64>() } }
fn f429(x: sim::sync::storm::Figures) -> impl Auto + Clone + Copy + Debug + Default + Display + serde::ser::Serialize + std::ops::AddAssign { x }
fn f430(x: sim::sync::storm::Storm) -> impl Display + Unpin + sim::scenario::Experiment<Figures = sim::sync::storm::Figures> { x }
fn f431() { use netbelt::sim::trace::{Flight, Keep, Loss, Moment, Trace, What}; }
fn f432() -> sim::trace::Flight { sim::trace::Flight { id: any::<u64>(), from: any::<usize>(), to: any::<usize>(), label: any::<sim::observe::Label>() } }
fn f433(x: sim::trace::Flight) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
fn f434(x: sim::trace::Keep) { match x { sim::trace::Keep::Nothing { .. } | sim::trace::Keep::Hash { .. } | sim::trace::Keep::Moments { .. } => {} } }
fn f435() -> [sim::trace::Keep; 3] { [sim::trace::Keep::Nothing, sim::trace::Keep::Hash, sim::trace::Keep::Moments] }
fn f436(x: sim::trace::Keep) { x as isize; }
fn f437(x: sim::trace::Keep) -> impl Auto + Clone + Copy + Debug + Default + Eq + PartialEq { x }
fn f438(x: sim::trace::Loss) { match x { sim::trace::Loss::Cut { .. } | sim::trace::Loss::Chance { .. } | sim::trace::Loss::Down { .. } | sim::trace::Loss::Dropped { .. } => {} } }
fn f439() -> [sim::trace::Loss; 4] { [sim::trace::Loss::Cut, sim::trace::Loss::Chance, sim::trace::Loss::Down, sim::trace::Loss::Dropped] }
fn f440(x: sim::trace::Loss) { x as isize; }
const fn f441(a: sim::trace::Loss) -> &'static str { sim::trace::Loss::as_str(a) }
fn f442(x: sim::trace::Loss) -> impl Auto + Clone + Copy + Debug + Eq + PartialEq { x }
fn f443() -> sim::trace::Moment { sim::trace::Moment { at: any::<Duration>(), step: any::<u64>(), what: any::<sim::trace::What>() } }
fn f444(x: sim::trace::Moment) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
const fn f445(a: sim::trace::Keep) -> sim::trace::Trace { sim::trace::Trace::new(a) }
const fn f446(a: &mut sim::trace::Trace) { sim::trace::Trace::next_step(a) }
fn f447(a: &mut sim::trace::Trace, b: protocol::Time, c: std::fmt::Arguments<'_>) { sim::trace::Trace::hash_in(a, b, c) }
fn f448(a: &mut sim::trace::Trace, b: protocol::Time, c: impl FnOnce() -> sim::trace::What) { sim::trace::Trace::moment(a, b, c) }
fn f449(a: &sim::trace::Trace) -> bool { sim::trace::Trace::keeps_anything(a) }
fn f450(a: &sim::trace::Trace) -> bool { sim::trace::Trace::keeps_moments(a) }
const fn f451(a: &sim::trace::Trace) -> u64 { sim::trace::Trace::hash(a) }
fn f452(a: &mut sim::trace::Trace) -> Vec<sim::trace::Moment> { sim::trace::Trace::take_moments(a) }
fn f453(x: sim::trace::Trace) -> impl Auto + Debug { x }
fn f454(x: sim::trace::What) { match x { sim::trace::What::Sent { .. } | sim::trace::What::Delivered { .. } | sim::trace::What::Lost { .. } | sim::trace::What::Changed { .. } | sim::trace::What::Persisted { .. } | sim::trace::What::Crashed { .. } | sim::trace::What::Wiped { .. } | sim::trace::What::Started { .. } | sim::trace::What::Paused { .. } | sim::trace::What::Cut { .. } | sim::trace::What::Joined { .. } | sim::trace::What::Healed { .. } | sim::trace::What::Line { .. } => {} } }
fn f455() -> [sim::trace::What; 13] { [sim::trace::What::Sent(any::<sim::trace::Flight>()), sim::trace::What::Delivered(any::<sim::trace::Flight>()), sim::trace::What::Lost(any::<sim::trace::Flight>(), any::<sim::trace::Loss>()), sim::trace::What::Changed { node: any::<usize>(), look: any::<sim::observe::Look>() }, sim::trace::What::Persisted { node: any::<usize>(), records: any::<usize>() }, sim::trace::What::Crashed { node: any::<usize>() }, sim::trace::What::Wiped { node: any::<usize>() }, sim::trace::What::Started { node: any::<usize>(), records: any::<usize>() }, sim::trace::What::Paused { node: any::<usize>(), lasts: any::<Duration>() }, sim::trace::What::Cut { from: any::<usize>(), to: any::<usize>() }, sim::trace::What::Joined { from: any::<usize>(), to: any::<usize>() }, sim::trace::What::Healed, sim::trace::What::Line { number: any::<usize>(), text: any::<String>() }] }
fn f456(x: sim::trace::What) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
fn f457() { use netbelt::sim::world::{Occurrence, Spawn, World}; }
fn f458<P: protocol::Protocol>(x: sim::world::Occurrence<P>) { match x { sim::world::Occurrence::Emitted { .. } | sim::world::Occurrence::Durable { .. } | sim::world::Occurrence::Crashed { .. } | sim::world::Occurrence::Restarted { .. } => {} } }
fn f459<P: protocol::Protocol>() -> [sim::world::Occurrence<P>; 4] { [sim::world::Occurrence::Emitted { node: any::<P::Peer>(), event: any::<P::Event>() }, sim::world::Occurrence::Durable { node: any::<P::Peer>(), records: any::<Vec<P::Record>>() }, sim::world::Occurrence::Crashed { node: any::<P::Peer>() }, sim::world::Occurrence::Restarted { node: any::<P::Peer>() }] }
fn f460<P: Debug + protocol::Protocol>(x: sim::world::Occurrence<P>) -> impl Debug where P::Peer: Debug, P::Event: Debug, P::Record: Debug { x }
fn f461<P: protocol::Protocol>(x: sim::world::Occurrence<P>) -> impl RefUnwindSafe where <P as protocol::Protocol>::Event: RefUnwindSafe, <P as protocol::Protocol>::Peer: RefUnwindSafe, <P as protocol::Protocol>::Record: RefUnwindSafe { x }
fn f462<P: protocol::Protocol>(x: sim::world::Occurrence<P>) -> impl Send where <P as protocol::Protocol>::Event: Send, <P as protocol::Protocol>::Peer: Send, <P as protocol::Protocol>::Record: Send { x }
fn f463<P: protocol::Protocol>(x: sim::world::Occurrence<P>) -> impl Sync where <P as protocol::Protocol>::Event: Sync, <P as protocol::Protocol>::Peer: Sync, <P as protocol::Protocol>::Record: Sync { x }
fn f464<P: protocol::Protocol>(x: sim::world::Occurrence<P>) -> impl Unpin where <P as protocol::Protocol>::Event: Unpin, <P as protocol::Protocol>::Peer: Unpin, <P as protocol::Protocol>::Record: Unpin { x }
fn f465<P: protocol::Protocol>(x: sim::world::Occurrence<P>) -> impl UnwindSafe where <P as protocol::Protocol>::Event: UnwindSafe, <P as protocol::Protocol>::Peer: UnwindSafe, <P as protocol::Protocol>::Record: UnwindSafe { x }
fn f466() { type Old<P> = sim::world::Spawn<P>; }
fn f467<P: sim::observe::Observable>(a: u64, b: Vec<P::Peer>, c: sim::world::Spawn<P>, d: sim::trace::Keep) -> sim::world::World<P> { <sim::world::World<P>>::new(a, b, c, d) }
const fn f468<P: sim::observe::Observable>(a: &sim::world::World<P>) -> protocol::Time { <sim::world::World<P>>::now(a) }
const fn f469<'s, P: sim::observe::Observable>(a: &'s mut sim::world::World<P>) -> &'s mut rand_chacha::ChaCha8Rng { <sim::world::World<P>>::rng(a) }
const fn f470<'s, P: sim::observe::Observable>(a: &'s sim::world::World<P>) -> &'s sim::trace::Trace { <sim::world::World<P>>::trace(a) }
const fn f471<'s, P: sim::observe::Observable>(a: &'s sim::world::World<P>) -> &'s sim::faults::Tally { <sim::world::World<P>>::tally(a) }
fn f472<P: sim::observe::Observable>(a: &mut sim::world::World<P>, b: sim::faults::Kind) { <sim::world::World<P>>::count(a, b) }
const fn f473<P: sim::observe::Observable>(a: &sim::world::World<P>) -> u64 { <sim::world::World<P>>::steps_this_second(a) }
fn f474<P: sim::observe::Observable>(a: &mut sim::world::World<P>) -> Vec<sim::trace::Moment> { <sim::world::World<P>>::take_moments(a) }
fn f475<'s, P: sim::observe::Observable>(a: &'s sim::world::World<P>) -> &'s [P::Peer] { <sim::world::World<P>>::peers(a) }
fn f476<'s, P: sim::observe::Observable>(a: &'s sim::world::World<P>, b: P::Peer) -> Option<&'s P> { <sim::world::World<P>>::machine(a, b) }
fn f477<'s, P: sim::observe::Observable>(a: &'s sim::world::World<P>, b: P::Peer) -> Option<&'s P> { <sim::world::World<P>>::settled_machine(a, b) }
fn f478<'s, P: sim::observe::Observable>(a: &'s sim::world::World<P>) -> impl Iterator<Item = &'s P> { <sim::world::World<P>>::machines(a) }
fn f479<P: sim::observe::Observable>(a: &mut sim::world::World<P>) -> Vec<sim::world::Occurrence<P>> { <sim::world::World<P>>::take_occurrences(a) }
fn f480<P: sim::observe::Observable>(a: &mut sim::world::World<P>, b: P::Peer, c: std::ops::RangeInclusive<Duration>) { <sim::world::World<P>>::set_disk(a, b, c) }
fn f481<P: sim::observe::Observable>(a: &mut sim::world::World<P>, b: sim::faults::Faults) { <sim::world::World<P>>::set_faults(a, b) }
fn f482<P: sim::observe::Observable>(a: &mut sim::world::World<P>) { <sim::world::World<P>>::heal(a) }
fn f483<P: sim::observe::Observable>(a: &mut sim::world::World<P>, b: P::Peer, c: P::Command) -> bool { <sim::world::World<P>>::request(a, b, c) }
fn f484<P: sim::observe::Observable>(a: &mut sim::world::World<P>, b: P::Peer) { <sim::world::World<P>>::crash(a, b) }
fn f485<P: sim::observe::Observable>(a: &mut sim::world::World<P>, b: P::Peer) { <sim::world::World<P>>::restart(a, b) }
fn f486<P: sim::observe::Observable>(a: &mut sim::world::World<P>, b: P::Peer) { <sim::world::World<P>>::wipe(a, b) }
fn f487<P: sim::observe::Observable>(a: &mut sim::world::World<P>, b: P::Peer) { <sim::world::World<P>>::add(a, b) }
fn f488<P: sim::observe::Observable>(a: &mut sim::world::World<P>, b: P::Peer) { <sim::world::World<P>>::retire(a, b) }
fn f489<P: sim::observe::Observable>(a: &mut sim::world::World<P>, b: P::Peer, c: P::Peer) { <sim::world::World<P>>::cut(a, b, c) }
fn f490<P: sim::observe::Observable>(a: &mut sim::world::World<P>, b: P::Peer, c: P::Peer) { <sim::world::World<P>>::join(a, b, c) }
fn f491<P: sim::observe::Observable>(a: &mut sim::world::World<P>, b: P::Peer, c: Duration) { <sim::world::World<P>>::pause(a, b, c) }
fn f492<P: sim::observe::Observable>(a: &sim::world::World<P>, b: P::Peer) -> bool { <sim::world::World<P>>::is_asleep(a, b) }
fn f493<P: sim::observe::Observable>(a: &mut sim::world::World<P>, b: protocol::Time) -> bool { <sim::world::World<P>>::advance(a, b) }
fn f494<P: sim::observe::Observable>(x: sim::world::World<P>) -> impl Unpin where <P as protocol::Protocol>::Event: Unpin, <P as protocol::Protocol>::Peer: Unpin, <P as protocol::Protocol>::Record: Unpin { x }
