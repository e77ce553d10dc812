//! The options and the output that `dht-node`, `dht-put` and `dht-get` share.

use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use std::time::Duration;

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use netbelt_cli::{Common, Failure, OrFail, Output, args, signals};
use netbelt_node::dht::{self, Client, Config, Notice};
use netbelt_protocols::kademlia::{Event, Item};

use crate::tools::remedies::of_dht;
use crate::tools::user_dir;

mod trace;

/// The public bootstrap nodes of BitTorrent's Mainline DHT.
const MAINLINE: [&str; 4] =
    ["router.bittorrent.com:6881", "dht.transmissionbt.com:6881", "dht.libtorrent.org:25401", "relay.pkarr.org:6881"];

#[derive(Clone, Debug, clap::Args)]
pub(super) struct BootstrapOptions {
    /// Address of any node of the network; separate several with commas
    #[arg(long, env = "DHT_BOOTSTRAP", value_name = "HOST:PORT", value_delimiter = ',', value_parser = bootstrap)]
    bootstrap: Vec<Option<String>>,
    /// Join BitTorrent's public network, the Mainline DHT; netbelt has not been tested there
    #[arg(long)]
    pub(super) mainline: bool,
}

/// Parses one address of `--bootstrap`. Returns `None` for an empty list element.
fn bootstrap(text: &str) -> Result<Option<String>, String> {
    if text.trim().is_empty() { Ok(None) } else { args::address(text).map(Some) }
}

impl BootstrapOptions {
    /// Returns the `HOST:PORT` names of all bootstrap nodes.
    pub(super) fn names(&self) -> Vec<String> {
        let mut names: Vec<_> = self.bootstrap.iter().flatten().cloned().collect();
        if self.mainline {
            names.extend(MAINLINE.iter().map(|name| (*name).to_owned()));
        }
        names
    }
}

/// The network options that `dht-put` and `dht-get` share.
#[derive(Clone, Debug, clap::Args)]
pub(super) struct NetworkOptions {
    #[command(flatten)]
    pub(super) entrance: BootstrapOptions,
    /// Time limit of the command [default: 10s for each lookup and each write; a large value needs many of them]
    #[arg(long, value_name = "DURATION", value_parser = args::duration)]
    timeout: Option<Duration>,
    /// Send from this address and port [default: any free port]
    #[arg(long, value_name = "[HOST:]PORT", value_parser = source)]
    listen: Option<String>,
}

/// A bare port is not on loopback, from where a client could reach no other machine.
fn source(text: &str) -> Result<String, String> {
    args::port(text).map(|port| format!("0.0.0.0:{port}")).or_else(|_| args::address(text))
}

impl NetworkOptions {
    /// Fails if no bootstrap node is given. Call this before the command has any side effects.
    pub(super) fn check(&self) -> Result<(), Failure> {
        if self.entrance.names().is_empty() {
            return Err(Failure::usage(
                "no bootstrap node is given: add --bootstrap HOST:PORT, or set DHT_BOOTSTRAP=HOST:PORT. For a dht-node on this \
                 machine with its default port, add --bootstrap 127.0.0.1:6881",
            ));
        }
        Ok(())
    }

    /// Joins the network, and runs `work` until it ends or a signal arrives.
    pub(super) async fn with_client(
        &self,
        min_copies: Option<usize>,
        output: &Output,
        work: impl AsyncFnOnce(&Client) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let mut config = Config::new(self.entrance.names());
        config.listen = self.listen.clone();
        config.timeout = self.timeout;
        config.min_copies = min_copies;
        config.node_cache = data_directory().map(|directory| directory.join("dht-nodes.json"));
        let output = output.clone();
        let trace = move |notice: Notice<'_>| {
            if let Notice::Event(Event::Answered { hop, .. }) = notice {
                trace::print_hop(hop, &output);
            }
        };
        signals::interruptible(async {
            let client = Client::join_observed(config, trace).await.map_err(of_dht)?;
            let result = work(&client).await;
            if let Some(why) = client.leave().await {
                tracing::warn!(
                    "{why}. This command used nodes that earlier commands found through the same --bootstrap"
                );
            }
            result
        })
        .await
    }
}

/// Returns the path of the key file: `--key` if given, and otherwise `dht.key` in the user's data directory.
pub(super) fn key_path(key: Option<&Path>) -> Result<PathBuf, Failure> {
    let path = key.map(Path::to_owned).or_else(|| Some(data_directory()?.join("dht.key")));
    path.ok_or_else(|| Failure::local("no place for your key: this user has no home directory. Name a file with --key"))
}

/// Returns the user's data directory for netbelt.
fn data_directory() -> Option<PathBuf> {
    user_dir("XDG_DATA_HOME", ".local/share").map(|dir| dir.join("netbelt"))
}

/// Appends items to the file given with `--save`, if any.
pub(super) fn save(path: Option<&Path>, items: &[Item]) -> Result<(), Failure> {
    let Some(path) = path else { return Ok(()) };
    dht::append(path, items).or_local(|| format!("cannot write --save {}", path.display()))
}

/// Returns a callback that shows the chunks of a large value as a bar on a terminal. Dropping it clears the bar.
pub(super) fn progress(common: &Common) -> impl FnMut(usize, usize) {
    let is_live = std::io::stderr().is_terminal() && !common.json && !common.quiet;
    let mut bar = None;
    move |done, all| match &bar {
        None if is_live && all > 0 => {
            let style = ProgressStyle::with_template("[{bar:30}] {pos}/{len} chunks, {elapsed}");
            let style = style.expect("the template is valid").progress_chars("=> ");
            bar = Some(ProgressBar::new(all as u64).with_style(style).with_finish(ProgressFinish::AndClear));
        }
        None => {}
        Some(bar) => bar.set_position(done as u64),
    }
}
