//! raft-node under the name `etcd`: translates etcd's flags, variables and defaults into the configuration of a node.

use std::ffi::OsString;
use std::sync::Arc;
use std::time::Duration;

use clap::{ArgMatches, Command, FromArgMatches};
use netbelt_cli::{Common, Failure, Kind, Output, Tool, arguments, ready, signals};
use netbelt_node::http::access::port::Purpose;
use netbelt_node::net::advertise::ServerAddress;
use netbelt_node::net::setting_names::SettingNames;
use netbelt_node::raft::start;
use netbelt_node::raft::start::{Config, Notice};
use netbelt_node::runtime::{Site, Threads};
use netbelt_wire::defaults::{ELECTION_TIMEOUT, HEARTBEAT, SNAPSHOT_EVERY};
use netbelt_wire::node_id::NodeId;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use crate::tools::invocation::impl_parser;
use crate::tools::node::{self, new_site, node_failure};

mod config_file;
mod data_dir;
mod export;
mod flags;
mod members;
mod order;
mod ports;
mod root_password;
mod settings;
mod tls;
mod url;
pub(crate) mod utl;

pub(super) use flags::tip;
use members::Members;
use ports::Plan;
use settings::Settings;
pub(crate) use settings::{NAME, definition};
use url::Url;

/// The data directory records this name, so that raft-node's commands accept it.
const PROGRAM: &str = "raft-node";
/// raft-node's default.
const BUSY_POLL: Duration = Duration::from_micros(200);

const NAMES: SettingNames = SettingNames {
    peers: "--initial-cluster",
    join: "--initial-cluster-state=existing",
    join_member: "--initial-cluster-state=existing",
    advertise: "--initial-cluster",
    listen: "--listen-peer-urls",
    beyond_loopback: "",
    max_data: "--quota-backend-bytes",
    remove_member: Some("etcdctl member remove"),
    first_start: ". If they never had data, start the other nodes once with --peers-have-no-data",
    has_single_timeout: true,
    ..SettingNames::OPTIONS
};

pub(super) struct Invocation {
    /// The settings are read before the log starts, because they have its level. `run` reports their failure.
    settings: Result<Settings, Failure>,
    common: Common,
}

impl_parser!(Invocation);

impl Invocation {
    fn definition() -> Command {
        settings::definition_for(arguments())
    }

    fn read(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut common = Common::from_arg_matches(matches)?;
        let settings = Settings::read(matches).and_then(|settings| {
            match settings.text("log-level").to_ascii_lowercase().as_str() {
                "debug" => common.verbose = common.verbose.max(1),
                "info" | "warn" | "warning" => {}
                "error" | "panic" | "fatal" => common.quiet = true,
                _ => return Err(settings.invalid("log-level", "must be debug, info, warn or error")),
            }
            Ok(settings)
        });
        Ok(Self { settings, common })
    }
}

impl Tool for Invocation {
    const NAME: &'static str = NAME;

    fn complete(arguments: Vec<OsString>) -> Vec<OsString> {
        arguments.into_iter().map(settings::with_two_dashes).collect()
    }

    fn common(&self) -> &Common {
        &self.common
    }

    fn is_node(&self) -> bool {
        true
    }

    async fn run(self, output: &Output) -> Result<(), Failure> {
        let stop = signals::stop_token()?;
        let settings = self.settings?;
        let (site, config) = translate(&settings, &stop).await.map_err(|failure| settings.reword(failure))?;
        let first = |purpose| site.ports.iter().find(|port| port.purpose == purpose)?.listener.local_addr().ok();
        let id = site.id;
        let addr = first(Purpose::Clients).unwrap_or(site.addr);
        let metrics_addr = first(Purpose::Probes);
        let has_leader = Arc::new(Notify::new());
        let wakes = Arc::clone(&has_leader);
        let on_notice = move |notice| {
            if let Notice::Role { leader: Some(_), .. } = notice {
                wakes.notify_one();
            }
        };
        let node = start::start_store(site, config, Arc::new(on_notice)).await.map_err(node_failure)?;
        ready::announce_node(output, PROGRAM, id.as_str(), addr, metrics_addr, None)?;
        tokio::spawn(async move {
            has_leader.notified().await;
            tracing::info!("ready to serve client requests"); // scripts wait for etcd's words
        });
        node.await.map_err(node_failure)
    }
}

/// Checks all settings, and only then binds the ports.
async fn translate(settings: &Settings, stop: &CancellationToken) -> Result<(Site, Config), Failure> {
    settings.screen()?;
    let members = Members::read(settings, data_dir::has_members(&data_dir::path(settings)))?;
    let mut plan = Plan::read(settings, &members)?;
    let mut client_urls = settings.list("advertise-client-urls", Url::parse)?;
    let fixed_timing = fixed_timing(settings, members.id)?;
    let max_data = quota(settings)?;
    let max_history = settings.given("max-history").map(node::max_data).transpose();
    let max_history = max_history.map_err(|why| settings.invalid("max-history", why))?;
    let workers = settings.given("workers").map(node::workers).transpose();
    let workers = workers.map_err(|why| settings.invalid("workers", why))?;
    let moved = settings.switch("moved")?;
    let peers_have_no_data = settings.switch("peers-have-no-data")?;
    let root_password = root_password::read(settings)?;
    let data_dir = data_dir::choose(settings, &members)?;
    let join = if members.joins { members.contact().await } else { None };

    let mut site_addrs: Vec<_> =
        plan.urls(Purpose::Peers).chain(plan.urls(Purpose::Clients)).map(|url| url.addr.clone()).collect();
    site_addrs.extend(client_urls.iter().map(|url| url.addr.clone()).chain(members.advertised.clone()));
    let mut ports = plan.bind(root_password.is_some()).await?;
    let (addr, own) = ports.remove(0);
    let mut site = Site {
        ports: ports.into_iter().map(|(_, port)| port).collect(),
        given_addrs: site_addrs,
        moved,
        is_etcd: true,
        peers_have_no_data,
        busy_poll: BUSY_POLL,
        threads: Threads::of_store(workers),
        names: NAMES,
        ..new_site(PROGRAM, (members.id, data_dir), (own.listener, addr), stop)
    };
    plan.protect(&mut site)?;
    if client_urls.is_empty() {
        client_urls.extend(plan.urls(Purpose::Clients).cloned());
    }
    let config = Config {
        has_fixed_timeout: fixed_timing.is_some(),
        raft: fixed_timing.unwrap_or_else(|| start::timing(members.id, HEARTBEAT, ELECTION_TIMEOUT)),
        peers: members.others,
        join,
        place: members.advertised.map_or(ServerAddress::Listening(addr), ServerAddress::Said),
        client_addr: client_urls.first().map(|url| url.addr.clone()),
        client_urls: client_urls.iter().map(Url::to_string).collect(),
        snapshot_every: SNAPSHOT_EVERY,
        max_data,
        max_history,
        token: settings.given("initial-cluster-token").map(str::to_owned),
        root_password,
        trusts_common_names: settings.switch("client-cert-auth")?,
    };
    Ok((site, config))
}

/// Returns `None` if neither time is set.
fn fixed_timing(settings: &Settings, id: NodeId) -> Result<Option<netbelt_protocols::raft::Config>, Failure> {
    let flags = ["heartbeat-interval", "election-timeout"];
    let [heartbeat, timeout] = flags.map(|flag| match settings.text(flag).parse() {
        Ok(ms @ 1..=50_000) => Ok(Duration::from_millis(ms)),
        _ => Err(settings.invalid(flag, "must be 1 to 50000 milliseconds, without a unit")),
    });
    let timeout = timeout?;
    let timing = start::timing(id, heartbeat?, timeout..=2 * timeout);
    let remedy = ": raise --election-timeout or lower --heartbeat-interval";
    timing.validate().map_err(|error| Failure::of(Kind::Usage, error).remedy(remedy))?;
    Ok(flags.iter().any(|flag| settings.given(flag).is_some()).then_some(timing))
}

/// etcd's quota limits a file, so it can exceed the memory. Zero and less mean the default.
fn quota(settings: &Settings) -> Result<Option<u64>, Failure> {
    const FLAG: &str = "quota-backend-bytes";
    let Some(text) = settings.given(FLAG) else { return Ok(None) };
    let bytes: i64 = text.parse().map_err(|_| settings.invalid(FLAG, "must be a number of bytes, without a unit"))?;
    let bytes = bytes.max(0).cast_unsigned();
    let most = start::data_limit_of_memory();
    if bytes > most {
        tracing::warn!("lowering {} to at most {most}, because all data is in memory", settings.source(FLAG));
    }
    Ok((1..=most).contains(&bytes).then_some(bytes))
}
