//! Keeps the floating addresses on their interfaces while this node leads, and watches the carriers.
//!
//! Each address has a lifetime that ends before the voters may elect another leader. So the kernel removes it in time even if this process
//! is killed or paused. The work has its own thread, because the kernel can block a request for long.

use std::io;
use std::net::IpAddr;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use netbelt_base::threads;
use netbelt_node::bully::api::ServiceState;
use netbelt_os::address::{Interface, Network};
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

use super::super::lease::Lease;
use super::super::report::Reporter;
use super::placement::{Floating, MAX_LIFETIME, Placement};
use crate::guard::protocol::Moment;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The interval while the lease is too old for a renewal. After a stall, the addresses have only a moment left.
const HURRIED_INTERVAL: Duration = Duration::from_millis(20);
/// Linux counts lifetimes in whole seconds.
const MIN_LIFETIME: Duration = Duration::from_secs(1);
/// Linux removes an address this late if another address has changed just before.
const KERNEL_DELAY: Duration = Duration::from_secs(1);
/// The time that a renewal may take.
const RENEWAL_TIME: Duration = Duration::from_millis(100);
/// The last renewal of a lease begins this long before it would be too late.
const WAKE_UP_TIME: Duration = Duration::from_millis(20);
/// A switch may drop the first announcements, so they are frequent for this long.
const ANNOUNCEMENT_BURST: Duration = Duration::from_secs(10);
const BURST_INTERVAL: Duration = Duration::from_secs(1);
const ANNOUNCEMENT_INTERVAL: Duration = Duration::from_secs(5);
/// An address that cannot be added for this long makes the node unhealthy. A follower cannot try it again, so that lasts.
const FAILURE_DELAY: Duration = Duration::from_secs(1);

/// Why this node cannot serve an address, if it cannot.
pub(crate) type LinkFault = Option<String>;

pub(crate) struct HolderContext {
    pub(crate) lease: watch::Receiver<Lease>,
    /// The addresses must be gone this long after the end of the lease.
    pub(crate) grace: Duration,
    pub(crate) service: watch::Sender<ServiceState>,
    pub(crate) link_fault: watch::Sender<LinkFault>,
    pub(crate) reporter: Reporter,
}

/// The handle of the thread, which removes the addresses and ends when this is dropped.
pub(crate) struct Holder(mpsc::Sender<Order>);

enum Order {
    Hold(oneshot::Sender<()>),
    Release(oneshot::Sender<bool>),
}

impl Holder {
    pub(crate) fn start(placement: Placement, context: HolderContext) -> io::Result<Self> {
        let Placement { network, addresses } = placement;
        let worker = Worker {
            network,
            addresses,
            context,
            tenure: None,
            failure: None,
            has_carriers: true,
            leftover_until: None,
        };
        let (orders, received) = mpsc::channel();
        threads::spawn("address", move || worker.run(&received))?;
        Ok(Self(orders))
    }

    /// Adds the addresses, and renews them as long as the lease allows.
    pub(crate) async fn hold(&self) {
        let (done, is_done) = oneshot::channel();
        let _ = self.0.send(Order::Hold(done)); // the thread outlives this handle
        let _ = is_done.await;
    }

    /// Removes the addresses. Returns false if one may remain until its lifetime ends.
    pub(crate) async fn release(&self) -> bool {
        let (done, is_done) = oneshot::channel();
        let _ = self.0.send(Order::Release(done)); // the thread outlives this handle
        is_done.await.unwrap_or(false)
    }
}

struct Worker {
    network: Network,
    addresses: Vec<Floating>,
    context: HolderContext,
    tenure: Option<Tenure>,
    /// Why an address cannot be added, and since when.
    failure: Option<(String, Instant)>,
    has_carriers: bool,
    /// After a failed removal: the time by which the kernel has removed the addresses.
    leftover_until: Option<Instant>,
}

/// The state from [`Order::Hold`] until [`Order::Release`].
struct Tenure {
    /// The time by which the addresses must be gone. It outlasts the leadership, so that they stay until the command has ended.
    deadline: Moment,
    /// The end of the latest lifetime.
    expires: Instant,
    burst_until: Instant,
    next_announcement: Instant,
}

impl Tenure {
    fn time_left(&self) -> Duration {
        self.deadline.instant().map_or(Duration::MAX, |deadline| deadline.saturating_duration_since(Instant::now()))
    }

    fn restart_announcements(&mut self) {
        self.next_announcement = Instant::now();
        self.burst_until = self.next_announcement + ANNOUNCEMENT_BURST;
    }
}

/// Returns the lifetime of an address that must be gone after `time_left`, or `None` if even the shortest one is too long.
fn lifetime(time_left: Duration) -> Option<Duration> {
    let longest = time_left.checked_sub(KERNEL_DELAY + RENEWAL_TIME).filter(|longest| *longest >= MIN_LIFETIME)?;
    Some(Duration::from_secs(longest.min(MAX_LIFETIME).as_secs()))
}

impl Worker {
    fn run(mut self, orders: &mpsc::Receiver<Order>) {
        self.poll();
        loop {
            match orders.recv_timeout(self.pause()) {
                Ok(Order::Hold(done)) => {
                    let now = Instant::now();
                    let tenure =
                        Tenure { deadline: Moment::now(), expires: now, burst_until: now, next_announcement: now };
                    self.tenure.get_or_insert(tenure);
                    self.poll();
                    let _ = done.send(()); // the node may be stopping
                }
                Ok(Order::Release(done)) => {
                    let _ = done.send(self.release()); // the node may be stopping
                }
                Err(RecvTimeoutError::Timeout) => self.poll(),
                Err(RecvTimeoutError::Disconnected) => {
                    self.release();
                    return;
                }
            }
        }
    }

    /// Ends before the last moment at which the lease allows a renewal, because the addresses then outlast the longest stall.
    fn pause(&self) -> Duration {
        let Some(tenure) = &self.tenure else { return POLL_INTERVAL };
        if lifetime(tenure.time_left()).is_none() {
            return HURRIED_INTERVAL;
        }
        let until_last_renewal =
            tenure.time_left().checked_sub(MIN_LIFETIME + KERNEL_DELAY + RENEWAL_TIME + WAKE_UP_TIME);
        let until_announcement = tenure.next_announcement.checked_duration_since(Instant::now());
        until_last_renewal.into_iter().chain(until_announcement).fold(POLL_INTERVAL, Duration::min)
    }

    fn poll(&mut self) {
        let (interfaces, carrier_fault) = self.find_interfaces();
        let has_regained_carriers = carrier_fault.is_none() && !self.has_carriers;
        self.has_carriers = carrier_fault.is_none();
        if has_regained_carriers {
            self.failure = None; // the interface may have been repaired
        }
        if let Some(mut tenure) = self.tenure.take() {
            let has_lapsed = Instant::now() >= tenure.expires;
            if has_lapsed || has_regained_carriers {
                tenure.restart_announcements();
            }
            if let Some(held) = self.renew(&mut tenure, &interfaces) {
                self.announce(&mut tenure, &interfaces, &held);
                self.publish(held);
            } else if Instant::now() >= tenure.expires {
                self.publish(Vec::new());
            }
            self.tenure = Some(tenure);
        }
        let lasting_failure = self.failure.as_ref().filter(|(_, since)| since.elapsed() >= FAILURE_DELAY);
        let fault = carrier_fault.or_else(|| lasting_failure.map(|(why, _)| why.clone()));
        self.context.link_fault.send_if_modified(|before| std::mem::replace(before, fault.clone()) != fault);
    }

    /// Returns the interface of each address.
    fn find_interfaces(&mut self) -> (Vec<Option<Interface>>, LinkFault) {
        let mut interfaces = Vec::new();
        let mut first_fault = None;
        for Floating { interface: name, .. } in &self.addresses {
            let interface = self.network.interface(name);
            let fault = match &interface {
                Ok(Some(interface)) if interface.has_carrier => None,
                Ok(Some(_)) => Some(format!("{name} has no carrier")),
                Ok(None) => Some(format!("{name} no longer exists")),
                Err(error) => Some(format!("{name} cannot be read: {error}")),
            };
            first_fault = first_fault.or(fault);
            interfaces.push(interface.ok().flatten());
        }
        (interfaces, first_fault)
    }

    /// Returns the addresses that the interfaces have now, or `None` if the lease is too old for a renewal.
    fn renew(&mut self, tenure: &mut Tenure, interfaces: &[Option<Interface>]) -> Option<Vec<IpAddr>> {
        let mut is_too_late = false;
        loop {
            if let Some((_, until)) = *self.context.lease.borrow() {
                tenure.deadline = until + self.context.grace;
            }
            let Some(lifetime) = lifetime(tenure.time_left()) else {
                if is_too_late {
                    self.remove();
                    tenure.expires = Instant::now();
                }
                return None;
            };
            let held = self.add(interfaces, lifetime);
            tenure.expires = Instant::now() + lifetime;
            // The lifetime begins in the kernel, so a pause of this process before the request has made it too long.
            is_too_late = tenure.time_left() < lifetime + KERNEL_DELAY;
            if !is_too_late {
                return Some(held);
            }
        }
    }

    fn add(&mut self, interfaces: &[Option<Interface>], lifetime: Duration) -> Vec<IpAddr> {
        let mut held = Vec::new();
        for (Floating { subnet, .. }, interface) in self.addresses.iter().zip(interfaces) {
            let Some(interface) = interface else { continue };
            match self.network.add(interface, *subnet, lifetime.as_secs() as u32) {
                Ok(()) => held.push(subnet.ip),
                Err(error) => {
                    let why = format!(
                        "{} cannot be added to {}: {error}. Fix that, and restart this node",
                        subnet.ip, interface.name
                    );
                    self.failure.get_or_insert((why, Instant::now()));
                }
            }
        }
        if held.len() == self.addresses.len() {
            self.failure = None;
        }
        held
    }

    fn announce(&self, tenure: &mut Tenure, interfaces: &[Option<Interface>], held: &[IpAddr]) {
        let now = Instant::now();
        if now < tenure.next_announcement {
            return;
        }
        tenure.next_announcement = now + if now < tenure.burst_until { BURST_INTERVAL } else { ANNOUNCEMENT_INTERVAL };
        for (Floating { subnet, .. }, interface) in self.addresses.iter().zip(interfaces) {
            if let Some(interface) = interface.as_ref().filter(|interface| interface.has_carrier)
                && held.contains(&subnet.ip)
                && let Err(error) = self.network.announce(interface, subnet.ip)
            {
                tracing::warn!("cannot announce {} on {}: {error}", subnet.ip, interface.name);
            }
        }
    }

    /// Returns true if the addresses are gone. After a failure, each call tries again until they have expired.
    fn release(&mut self) -> bool {
        if let Some(tenure) = self.tenure.take() {
            self.leftover_until = Some(tenure.expires.max(Instant::now()) + KERNEL_DELAY);
            self.failure.take_if(|(_, since)| since.elapsed() < FAILURE_DELAY);
        }
        if self.leftover_until.is_some_and(|until| Instant::now() >= until || self.remove()) {
            self.leftover_until = None;
        }
        self.publish(Vec::new());
        self.leftover_until.is_none()
    }

    /// Returns true if all addresses are gone.
    fn remove(&mut self) -> bool {
        let mut is_clean = true;
        for floating in &self.addresses {
            if let Err(error) = remove(&mut self.network, floating) {
                let ip = floating.subnet.ip;
                tracing::warn!("cannot remove {ip}, so the next leader waits until it expires: {error}");
                is_clean = false;
            }
        }
        is_clean
    }

    fn publish(&self, held: Vec<IpAddr>) {
        let before = self.context.service.borrow().addresses.clone().unwrap_or_default();
        if before == held {
            return;
        }
        for Floating { subnet, interface } in &self.addresses {
            let is_held = held.contains(&subnet.ip);
            if is_held != before.contains(&subnet.ip) {
                self.context.reporter.address(subnet.ip, interface, is_held);
            }
        }
        self.context.service.send_modify(|service| {
            service.awaits_addresses = held.len() < self.addresses.len();
            service.addresses = Some(held);
        });
    }
}

fn remove(network: &mut Network, floating: &Floating) -> io::Result<()> {
    let mut interface = network.interface(&floating.interface)?;
    // A renamed interface still has the address.
    if interface.is_none()
        && let Some(assignment) = network.assignments()?.iter().find(|assignment| assignment.subnet == floating.subnet)
    {
        interface = network.interface_at(assignment.interface)?;
    }
    interface.map_or(Ok(()), |interface| network.remove(&interface, floating.subnet))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lifetime_ends_before_the_deadline_even_if_the_kernel_is_late() {
        let seconds =
            [0, 2099, 2100, 3099, 3100, 4100, 60_000].map(|ms| Some(lifetime(Duration::from_millis(ms))?.as_secs()));
        assert_eq!(seconds, [None, None, Some(1), Some(1), Some(2), Some(3), Some(3)]);
    }
}
