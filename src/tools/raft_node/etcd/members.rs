//! Translates the flags that describe the cluster.

use std::collections::BTreeMap;

use netbelt_base::tcp;
use netbelt_cli::Failure;
use netbelt_wire::defaults::CONNECT_TIMEOUT;
use netbelt_wire::node_id::{InvalidNodeId, NodeId};
use tokio::task::JoinSet;

use super::settings::Settings;
use super::url::Url;

/// etcd takes this list as unset, whatever the node's name is.
pub(super) const DEFAULT_LIST: &str = "default=http://localhost:2380";

pub(super) struct Members {
    pub(super) id: NodeId,
    /// This node's address for its peers, unless it follows from the listener.
    pub(super) advertised: Option<String>,
    pub(super) others: BTreeMap<NodeId, String>,
    /// True in the state `existing`.
    pub(super) joins: bool,
    pub(super) has_https: bool,
}

impl Members {
    /// The list of a node that `has_members` in its directory may be stale.
    pub(super) fn read(settings: &Settings, has_members: bool) -> Result<Self, Failure> {
        let id: NodeId = settings.text("name").parse().map_err(|why| settings.invalid("name", why))?;
        let joins = match settings.text("initial-cluster-state") {
            "new" => false,
            "existing" => true,
            _ => return Err(settings.invalid("initial-cluster-state", "must be new or existing")),
        };
        // `etcdctl member add` prints the other unstarted members without a name. A founder must not skip one.
        let named = |item: &str| {
            if item.starts_with('=') && (joins || has_members) { Ok(None) } else { member(item).map(Some) }
        };
        let mut listed = match settings.text("initial-cluster") {
            DEFAULT_LIST => Vec::new(),
            _ => settings.list("initial-cluster", named)?.into_iter().flatten().collect(),
        };
        if !has_members && !listed.is_empty() && listed.iter().all(|(name, _)| *name != id) {
            return Err(
                settings.invalid("initial-cluster", format!("it lacks this node, {id}. Add it, or change --name"))
            );
        }
        let own = settings.list("initial-advertise-peer-urls", Url::parse)?.into_iter().map(|url| (id, url));
        let at = if has_members { 0 } else { listed.len() };
        listed.splice(at..at, own);
        let has_https = listed.iter().any(|(_, url)| url.is_https);
        listed.retain(|(name, url)| *name != id || !url.is_wildcard());
        let mut others = BTreeMap::new();
        for (name, url) in listed {
            others.entry(name).or_insert(url.addr);
        }
        Ok(Self { id, advertised: others.remove(&id), others, joins, has_https })
    }

    /// Returns the address of the member that answers first, or of any member if none does.
    pub(super) async fn contact(&self) -> Option<String> {
        let call = |addr: String| async move { tcp::connect(&addr, CONNECT_TIMEOUT).await.map(|_| addr) };
        let mut calls: JoinSet<_> = self.others.values().cloned().map(call).collect();
        while let Some(called) = calls.join_next().await {
            if let Ok(Ok(addr)) = called {
                return Some(addr);
            }
        }
        self.others.values().next().cloned()
    }
}

pub(super) fn member(text: &str) -> Result<(NodeId, Url), String> {
    let (name, url) = text.split_once('=').ok_or_else(|| format!("{text:?} must have the form NAME=URL"))?;
    Ok((name.parse().map_err(|why: InvalidNodeId| why.to_string())?, Url::parse(url)?))
}
