//! Looks up host names, and remembers their last addresses for the time when the name server is slow or down.
//!
//! A name has at most one look-up in flight, on a thread of its own. The look-up outlives its callers, so a caller that gives up finds the
//! result at its next attempt.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use dns_lookup::{AddrInfoHints, LookupError, LookupErrorKind, SockType};
use netbelt_os::lock::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::threads;

/// Addresses of this age are used without a look-up.
const FRESH: Duration = Duration::from_secs(1);
/// If a look-up takes longer than this, its callers use the last addresses.
const PATIENCE: Duration = Duration::from_millis(250);
/// Maximum number of names. Beyond it, the names without a look-up in flight are forgotten.
const MAX_NAMES: usize = 1024;

pub(super) static SYSTEM: Names = Names::new();

pub(super) struct Names(Mutex<BTreeMap<String, watch::Sender<Name>>>);

#[derive(Default)]
struct Name {
    /// The last addresses, with port 0, and the time when they were found.
    found: Option<(Vec<SocketAddr>, Instant)>,
    /// The error of the last look-up.
    error: Option<Arc<io::Error>>,
    /// The start of the look-up in flight.
    in_flight: Option<Instant>,
}

pub(super) enum Miss {
    /// The name server has answered that the name has no address. The last addresses may belong to another host by now.
    Unknown(io::Error),
    /// No name server has answered, or the look-up has failed on this machine.
    Unanswered(io::Error),
}

impl Names {
    const fn new() -> Self {
        Self(Mutex::new(BTreeMap::new()))
    }

    /// Returns the addresses of `host`, with port 0. `ask` is the blocking look-up.
    pub(super) async fn addresses(
        &self,
        host: &str,
        ask: impl FnOnce(&str) -> Result<Vec<SocketAddr>, Miss> + Send + 'static,
    ) -> io::Result<Vec<SocketAddr>> {
        let mut name = self.refresh(host, ask)?;
        let deadline = {
            let name = name.borrow();
            name.found.as_ref().and(name.in_flight).map(|start| start + PATIENCE)
        };
        let ended = async { drop(name.wait_for(|name| name.in_flight.is_none()).await) };
        match deadline {
            Some(deadline) => drop(tokio::time::timeout_at(deadline, ended).await),
            None => ended.await,
        }
        let name = name.borrow();
        match (&name.found, &name.error) {
            (Some((addrs, _)), _) => Ok(addrs.clone()),
            (None, Some(error)) => Err(match error.raw_os_error() {
                Some(code) => io::Error::from_raw_os_error(code),
                None => io::Error::new(error.kind(), Arc::clone(error)),
            }),
            (None, None) => Err(io::Error::other("its thread has panicked")),
        }
    }

    /// Starts a look-up, unless one is in flight or the addresses are fresh.
    fn refresh(
        &self,
        host: &str,
        ask: impl FnOnce(&str) -> Result<Vec<SocketAddr>, Miss> + Send + 'static,
    ) -> io::Result<watch::Receiver<Name>> {
        let mut names = self.0.lock();
        if names.len() >= MAX_NAMES && !names.contains_key(host) {
            names.retain(|_, name| name.borrow().in_flight.is_some());
            if names.len() >= MAX_NAMES {
                return Err(io::Error::other(format!("{MAX_NAMES} other look-ups are in flight")));
            }
        }
        let name = names.entry(host.to_owned()).or_default();
        let is_due = name.send_if_modified(|name| {
            let is_due = name.in_flight.is_none() && name.found.as_ref().is_none_or(|(_, at)| at.elapsed() >= FRESH);
            name.in_flight = name.in_flight.or(is_due.then(Instant::now));
            is_due
        });
        if is_due {
            let host = host.to_owned();
            let shared = name.clone();
            let started = threads::spawn("look-up", move || {
                let result = ask(&host);
                shared.send_modify(|name| name.end_look_up(result));
            });
            if let Err(error) = started {
                name.send_modify(|name| name.end_look_up(Err(Miss::Unanswered(error))));
            }
        }
        Ok(name.subscribe())
    }
}

impl Name {
    fn end_look_up(&mut self, result: Result<Vec<SocketAddr>, Miss>) {
        self.in_flight = None;
        match result {
            Ok(addrs) => self.found = Some((addrs, Instant::now())),
            Err(Miss::Unknown(error)) => {
                self.found = None;
                self.error = Some(error.into());
            }
            Err(Miss::Unanswered(error)) => self.error = Some(error.into()),
        }
    }
}

/// Asks the system's resolver. The standard library cannot, because its error does not show whether the name server has answered.
pub(super) fn ask_system(host: &str) -> Result<Vec<SocketAddr>, Miss> {
    let classify = |error: LookupError| match error.kind() {
        LookupErrorKind::NoName | LookupErrorKind::NoData => Miss::Unknown(error.into()),
        _ => Miss::Unanswered(error.into()),
    };
    let hints = AddrInfoHints { socktype: SockType::Stream.into(), ..AddrInfoHints::default() };
    let found = dns_lookup::getaddrinfo(Some(host), None, Some(hints)).map_err(classify)?;
    Ok(found.flatten().map(|info| info.sockaddr).collect())
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    fn at(last: u8) -> Vec<SocketAddr> {
        vec![([10, 0, 0, last], 0).into()]
    }

    /// Returns names that have an outdated address for the host `a`.
    fn remembering(addrs: Vec<SocketAddr>) -> Names {
        let names = Names::new();
        let found = Some((addrs, Instant::now() - FRESH));
        names.0.lock().insert("a".to_owned(), watch::Sender::new(Name { found, ..Name::default() }));
        names
    }

    async fn wait_for_look_up(names: &Names) {
        let mut name = names.0.lock()["a"].subscribe();
        let ended = name.wait_for(|name| name.in_flight.is_none());
        tokio::time::timeout(Duration::from_secs(20), ended).await.unwrap().unwrap();
    }

    #[tokio::test]
    async fn slow_look_up_runs_once_and_serves_later_callers() {
        let names = Names::new();
        let (answer, answered) = mpsc::channel();
        let first = names.addresses("a", move |_| Ok(answered.recv().unwrap()));
        assert!(tokio::time::timeout(Duration::ZERO, first).await.is_err());
        let second = names.addresses("a", |_| Ok(at(2)));
        let (second, ()) = tokio::join!(biased; second, async { answer.send(at(1)).unwrap() });
        assert_eq!(second.unwrap(), at(1));
    }

    #[tokio::test]
    async fn last_address_serves_until_slow_look_up_replaces_it() {
        let names = remembering(at(1));
        let (answer, answered) = mpsc::channel();
        assert_eq!(names.addresses("a", move |_| Ok(answered.recv().unwrap())).await.unwrap(), at(1));
        answer.send(at(2)).unwrap();
        wait_for_look_up(&names).await;
        assert_eq!(names.addresses("a", |_| Ok(at(2))).await.unwrap(), at(2));
    }

    #[tokio::test]
    async fn last_address_survives_an_outage_but_not_the_removal_of_the_name() {
        let names = remembering(at(1));
        let outage = |_: &str| Err(Miss::Unanswered(io::Error::other("no answer")));
        for _ in 0..2 {
            assert_eq!(names.addresses("a", outage).await.unwrap(), at(1));
            wait_for_look_up(&names).await;
        }
        drop(names.addresses("a", |_| Err(Miss::Unknown(io::Error::other("unknown")))).await);
        wait_for_look_up(&names).await;
        assert_eq!(names.addresses("a", outage).await.unwrap_err().to_string(), "no answer");
    }
}
