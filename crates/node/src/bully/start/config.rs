//! The configuration of a node of the bully election.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use netbelt_client::documents::CommandState;
use netbelt_protocols::bully::{self, Id, Term};
use tokio::sync::watch;

use crate::bully::api::ServiceState;

pub struct Config {
    pub machine: bully::Config,
    /// True if the user has set the timeout, which then does not follow the network.
    pub has_fixed_timeout: bool,
    pub peers: BTreeMap<Id, String>,
    /// The floating addresses.
    pub addresses: BTreeSet<IpAddr>,
    /// False if the node needs no data directory: it runs without a quorum, or is alone.
    pub stores_votes: bool,
    /// Lead only in terms above this one.
    pub first_term: Term,
    /// Delay and loss rate of outgoing messages, for experiments.
    pub faults: (Duration, f64),
    /// The state of the leader's command, for the status.
    pub command: watch::Receiver<Option<CommandState>>,
    pub service: watch::Receiver<ServiceState>,
}
