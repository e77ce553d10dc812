//! Logs why a connection or a request was refused. Refused peers retry all the time, so repeated messages are limited.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use netbelt_os::lock::Mutex;
use netbelt_wire::node_id::NodeId;
use tokio::time::Instant;

/// Time for which the same message is not repeated.
const QUIET_TIME: Duration = Duration::from_secs(60);
/// Maximum number of different warnings per `QUIET_TIME`. Further refusals are logged at debug level.
const MAX_WARNINGS: usize = 200;
/// Maximum number of those warnings about one address, so that a single caller cannot hide the others.
const MAX_WARNINGS_PER_IP: usize = 20;

/// The recent warnings, with the address of the caller and the time at which each was logged.
static RECENT: Mutex<BTreeMap<String, (IpAddr, Instant)>> = Mutex::new(BTreeMap::new());

/// Logs the refusal of the caller at `ip`. `node` is the id under which the caller has introduced itself.
pub(crate) fn log(node: Option<NodeId>, ip: IpAddr, why: &str) {
    log_as(node.as_ref().map_or("a client", NodeId::as_str), ip, why);
}

pub(crate) fn log_as(caller: &str, ip: IpAddr, why: &str) {
    let message = format!("refused {caller} at {ip}: {why}");
    let mut recent = RECENT.lock();
    recent.retain(|_, (_, logged)| logged.elapsed() < QUIET_TIME);
    let about_ip = recent.values().filter(|(other, _)| *other == ip).count();
    if recent.len() >= MAX_WARNINGS || about_ip >= MAX_WARNINGS_PER_IP || recent.contains_key(&message) {
        return tracing::debug!("{message}");
    }
    tracing::warn!("{message}");
    recent.insert(message, (ip, Instant::now()));
}
