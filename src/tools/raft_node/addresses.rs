//! Determines and checks the addresses of a node: the listen address, the advertised address and the join address.

use std::net::SocketAddr;

use netbelt_base::address::LOOK_UP_TIMEOUT;
use netbelt_cli::helpers::resolve;
use netbelt_cli::{Failure, Kind, OrFail, Tool, origin};
use netbelt_node::net::advertise::ServerAddress;
use netbelt_node::runtime::reach::out_of_reach;
use netbelt_node::runtime::{Site, Threads};
use netbelt_udp::socket::own_addresses;
use netbelt_wire::defaults::CONNECT_TIMEOUT;
use tokio_util::sync::CancellationToken;

use super::args::Args;
use crate::tools::node::Listen;

impl Args {
    pub(super) async fn site(&self, stop: &CancellationToken) -> Result<Site, Failure> {
        let listen = Listen {
            tool: Self::NAME,
            listen: self.listen.as_deref(),
            port: self.port,
            default_port: 7001,
            allows_other_machines: self.security.allows_other_machines(),
            ready_file: self.ready_file.as_deref(),
        };
        let refuse_exposed = |addr| {
            self.cut.then(|| format!(
            "other machines can reach {addr}, and with --cut they could disconnect this node from its cluster. Listen on \
             127.0.0.1, or leave out --cut"
        ))
        };
        let site = listen.site((self.id, self.data_dir()), "PEER_IDS", stop, refuse_exposed).await?;
        let Self { moved, peers_have_no_data, busy_poll, .. } = *self;
        let threads = Threads::of_store(self.workers);
        Ok(Site { moved, peers_have_no_data, busy_poll, threads, may_cut: self.cut, ..site })
    }

    /// Returns the address that peers use to reach this node. `--advertise` has priority, and the default is the listen address `addr`. If
    /// `addr` is a wildcard address and `--peer` has an entry for this node, that entry is used instead of `addr`.
    pub(super) async fn server_address(&self, addr: SocketAddr) -> ServerAddress {
        if let Some(advertise) = &self.advertise {
            return ServerAddress::Said(advertise.clone());
        }
        if !addr.ip().is_unspecified() {
            return ServerAddress::Listening(addr);
        }
        let named = self.peers.iter().flatten().find(|peer| peer.id == self.id());
        if let Some(own) = named {
            return ServerAddress::Said(own.addr.clone());
        }
        // If a `--peer` entry has no ID, its host name serves as the ID. In such a cluster, this node's ID may be a host name too.
        // Advertise the ID as this node's host name if it resolves to this computer.
        if self.peers.iter().flatten().any(|peer| peer.is_bare) {
            let own = format!("{}:{}", self.id(), addr.port());
            let found = tokio::time::timeout(LOOK_UP_TIMEOUT, resolve(&own)).await;
            let found = found.ok().and_then(Result::ok).unwrap_or_default();
            let here = own_addresses().unwrap_or_default();
            if found.iter().any(|found| !found.ip().is_loopback() && here.contains(&found.ip())) {
                return ServerAddress::Said(own);
            }
        }
        ServerAddress::Listening(addr)
    }

    /// Checks the `--join` address. Fails if it is this node's own address, because the join would never finish. Also fails if the member
    /// at the `--join` address could not connect back to this node.
    pub(super) async fn check_join(&self, addr: SocketAddr, place: &ServerAddress) -> Result<(), Failure> {
        let Some(join) = &self.join else { return Ok(()) };
        let option = origin::name("--join", "JOIN");
        let found = tokio::time::timeout(CONNECT_TIMEOUT, resolve(join)).await;
        let found = found.ok().and_then(Result::ok).unwrap_or_default(); // not an error: the host name may become resolvable later
        let here = own_addresses().or_fail(Kind::Local)?;
        let is_own = |at: &SocketAddr| {
            let everywhere = addr.ip().is_unspecified() && (at.ip().is_loopback() || here.contains(&at.ip()));
            *at == addr || (at.port() == addr.port() && everywhere)
        };
        if *place == ServerAddress::Said(join.clone()) || found.iter().any(is_own) {
            return Err(Failure::usage(format!(
                "{option} {join} is the address of this node itself. Name a member of the cluster; the first node of a cluster starts \
                 without --join"
            )));
        }
        match out_of_reach(place, &found) {
            Some(why) => Err(Failure::of(Kind::Usage, why).context(format!("{option} {join}"))),
            None => Ok(()),
        }
    }
}
