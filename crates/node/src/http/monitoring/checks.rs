//! The responses of the store to `/health`, `/livez` and `/readyz`, with the fields, the parameters and the named checks of etcd.

use hyper::Uri;
use hyper::body::Bytes;
use netbelt_client::documents::HEALTHY;
use serde_json::json;

use super::monitor::health_status;
use crate::reply;
use crate::reply::Reply;

const ALARM: &str = "the alarm NOSPACE is raised. Clear it with etcdctl alarm disarm";

/// The faults of a node, with their reasons.
#[derive(Default)]
pub(crate) struct Faults {
    pub(crate) halted: Option<String>,
    pub(crate) unhealthy: Option<String>,
    /// Also set while the node catches up.
    pub(crate) unready: Option<String>,
    /// Set if even a stale read fails.
    pub(crate) unreadable: Option<String>,
    pub(crate) lost_log: Option<String>,
    pub(crate) lacks_leader: bool,
    pub(crate) has_alarm: bool,
    pub(crate) is_learner: bool,
}

impl Faults {
    /// Answers a path for which [`super::probe::is_check`] is true. Like etcd, it ignores unknown parameters.
    pub(crate) fn answer(&self, uri: &Uri) -> Reply {
        let (probe, only) = uri.path()[1..].split_once('/').unwrap_or((&uri.path()[1..], ""));
        let mut checks = match (probe, only) {
            ("health", _) => return self.health(uri),
            ("livez", _) => vec![("serializable_read", None)],
            // `/readyz` itself lacks this check, because a learner serves all requests.
            (_, "non_learner") => vec![(only, self.is_learner.then_some("this node is a learner"))],
            _ => vec![
                ("linearizable_read", self.unready.as_deref()),
                ("serializable_read", self.unreadable.as_deref()),
                ("data_corruption", self.lost_log.as_deref()),
            ],
        };
        checks.retain(|(name, _)| if only.is_empty() { !has(uri, "exclude", name) } else { *name == only });
        let fault = checks.iter().find_map(|(_, fault)| *fault);
        let is_verbose = parameters(uri).any(|(name, _)| name == "verbose");
        if only.is_empty() && !is_verbose {
            return reply::json(health_status(fault.is_none()), &json!({ "status": fault.unwrap_or(HEALTHY) }));
        }
        let lines = checks.iter().filter_map(|(name, fault)| match fault {
            Some(why) => Some(format!("[-]{name} failed: {why}\n")),
            None => is_verbose.then(|| format!("[+]{name} ok\n")),
        });
        let text: String = lines.chain(fault.is_none().then(|| "ok\n".to_owned())).collect();
        let mut reply = reply::of_type("text/plain; charset=utf-8", Bytes::from(text).into());
        *reply.status_mut() = health_status(fault.is_none());
        reply
    }

    fn health(&self, uri: &Uri) -> Reply {
        // Manifests for etcd use `serializable=true` for liveness, so it must not fail while the node loads or waits for its peers.
        let fault = if has(uri, "serializable", "true") { &self.halted } else { &self.unhealthy };
        let (status, reason) = match fault.as_deref() {
            fault if self.has_alarm && !has(uri, "exclude", "NOSPACE") => {
                (fault.unwrap_or(ALARM), "ALARM NOSPACE".into())
            }
            Some(why) if self.lacks_leader && self.halted.is_none() => (why, "RAFT NO LEADER".into()),
            Some(why) => (why, format!("RANGE ERROR:{why}")),
            None => (HEALTHY, String::new()),
        };
        let body = json!({ "health": reason.is_empty().to_string(), "reason": reason, "status": status });
        reply::json(health_status(reason.is_empty()), &body)
    }
}

fn parameters(uri: &Uri) -> impl Iterator<Item = (&str, &str)> {
    uri.query().unwrap_or_default().split('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")))
}

fn has(uri: &Uri, name: &str, value: &str) -> bool {
    parameters(uri).any(|parameter| parameter == (name, value))
}
