//! The simulated network for scripts. It keeps each sent message in flight until the script delivers or drops that message.

use std::collections::BTreeSet;
use std::time::Duration;

use netbelt_wire::time::Time;
use netbelt_wire::trace::event::{Flight, Loss, What};
use netbelt_wire::trace::facts::Label;
use netbelt_wire::trace::json;

use super::words::Link;
use crate::observe::Observable;
use crate::trace::Trace;

/// Holds a script's trace and the time for new trace entries. That time changes only when the script advances all nodes' clocks at once.
#[derive(Clone)]
pub(super) struct Recorder {
    pub(super) trace: Trace,
    pub(super) now: Time,
}

impl Recorder {
    /// Records an event. The hash leaves out lines and steps, so two scripts that cause the same events have the same hash.
    pub(super) fn record(&mut self, what: impl FnOnce() -> What) {
        if !self.trace.keeps_anything() {
            return;
        }
        let what = what();
        match &what {
            What::Line { .. } => {}
            // Nearly all events are messages, for which the general form is too slow.
            What::Sent(Flight { from, to, label, .. }) => {
                let facts = serde_json::to_string(&label.facts).expect("facts are JSON");
                self.trace.hash_in(self.now, format_args!("send {from} {to} {} {facts}", label.kind));
            }
            What::Delivered(flight) => self.trace.hash_in(self.now, format_args!("deliver {}", flight.id)),
            other => {
                let (event, facts) = json::event(other);
                self.trace.hash_in(self.now, format_args!("{event} {facts}"));
            }
        }
        self.trace.moment(self.now, || what);
    }
}

#[derive(Clone)]
pub(super) struct Sent<P: Observable> {
    pub(super) id: u64,
    pub(super) at: Time,
    /// Time that the command `delay` has added to the latency.
    pub(super) delay: Duration,
    pub(super) link: Link,
    pub(super) message: Cargo<P::Message>,
}

#[derive(Clone)]
pub(super) enum Cargo<M> {
    Machine(M),
    /// A message between the applications of two nodes.
    Application(Label),
}

#[derive(Clone)]
pub(super) struct Network<P: Observable> {
    /// Messages in the order in which they were sent.
    in_flight: Vec<Sent<P>>,
    cuts: BTreeSet<Link>,
    last_message_id: u64,
}

impl<P: Observable> Network<P> {
    pub(super) const fn new() -> Self {
        Self { in_flight: Vec::new(), cuts: BTreeSet::new(), last_message_id: 0 }
    }

    pub(super) fn send(&mut self, link: Link, message: Cargo<P::Message>, recorder: &mut Recorder) {
        self.last_message_id += 1;
        let sent = Sent { id: self.last_message_id, at: recorder.now, delay: Duration::ZERO, link, message };
        recorder.record(|| What::Sent(sent.flight()));
        if self.is_cut(link) {
            recorder.record(|| What::Lost(sent.flight(), Loss::Cut));
        } else {
            self.in_flight.push(sent);
        }
    }

    pub(super) fn is_cut(&self, link: Link) -> bool {
        self.cuts.contains(&link)
    }

    pub(super) const fn cuts(&self) -> &BTreeSet<Link> {
        &self.cuts
    }

    /// Returns the messages in flight, oldest first.
    pub(super) fn in_flight(&self) -> &[Sent<P>] {
        &self.in_flight
    }

    pub(super) fn find(&mut self, id: u64) -> Option<&mut Sent<P>> {
        self.in_flight.iter_mut().find(|sent| sent.id == id)
    }

    /// Removes and returns the oldest message that matches `filter`. If `link` is given, considers only messages on that link.
    pub(super) fn take(&mut self, link: Option<Link>, filter: impl Fn(&Sent<P>) -> bool) -> Option<Sent<P>> {
        let mut sent = self.in_flight.iter();
        let place = sent.position(|sent| link.is_none_or(|link| sent.link == link) && filter(sent))?;
        Some(self.in_flight.remove(place))
    }

    /// Drops up to `max` matching messages and returns their number.
    pub(super) fn drop_messages(
        &mut self,
        link: Option<Link>,
        filter: impl Fn(&Sent<P>) -> bool,
        max: usize,
        recorder: &mut Recorder,
    ) -> usize {
        let lost = std::iter::from_fn(|| self.take(link, &filter)).take(max);
        lost.map(|sent| recorder.record(|| What::Lost(sent.flight(), Loss::Dropped))).count()
    }

    /// Appends a copy of the oldest message on `link` to the queue. Returns the number of copies made: 0 or 1.
    pub(super) fn duplicate(&mut self, link: Link, recorder: &mut Recorder) -> usize {
        let Some(oldest) = self.in_flight.iter().find(|sent| sent.link == link) else { return 0 };
        self.send(link, oldest.message.clone(), recorder);
        1
    }

    /// Reverses the order of the messages on `link` and returns their number.
    pub(super) fn reorder(&mut self, link: Link) -> usize {
        let places: Vec<_> =
            self.in_flight.iter().enumerate().filter(|(_, sent)| sent.link == link).map(|(place, _)| place).collect();
        for (&a, &b) in places.iter().zip(places.iter().rev()).take(places.len() / 2) {
            self.in_flight.swap(a, b);
        }
        places.len()
    }

    pub(super) fn cut(&mut self, links: impl IntoIterator<Item = Link>, recorder: &mut Recorder) {
        for link in links {
            if self.cuts.insert(link) {
                recorder.record(|| What::Cut { from: link.from, to: link.to });
            }
        }
    }

    pub(super) fn join(&mut self, links: impl IntoIterator<Item = Link>, recorder: &mut Recorder) {
        for link in links {
            if self.cuts.remove(&link) {
                recorder.record(|| What::Joined { from: link.from, to: link.to });
            }
        }
    }
}

impl<P: Observable> Sent<P> {
    pub(super) fn flight(&self) -> Flight {
        let label = match &self.message {
            Cargo::Machine(message) => P::label(message),
            Cargo::Application(label) => label.clone(),
        };
        Flight { id: self.id, from: self.link.from, to: self.link.to, label }
    }
}
