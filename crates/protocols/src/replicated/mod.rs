//! An [`Application`] that is replicated with Raft. Each node is a state machine without I/O.
//!
//! A request first waits until a leader is known, or until its deadline. Any node then serves a read locally, using Raft's read index. If
//! the leader receives a write, it proposes the write. If a follower receives a write, it forwards the write to the leader.
//!
//! If the leader changes, the outcome of a write may be unknown. A write with a client session is then retried with the next leader,
//! because the session prevents a second execution. A write without a session is not, and fails with `OutcomeUnknown`.
//! If the application allows it, a follower tags its writes, and finds their outcome in its own log.
//!
//! The first leader that commits an entry assigns the cluster id. The table shows which modules cover each topic.
//!
//! | topic | modules |
//! |---|---|
//! | the replicated state, and a user's machine as such a state | [`application`](self), [`json`] |
//! | requests, responses and messages between nodes | [`message`](self), [`wire`](self) |
//! | the state of a node | [`node`](self), [`snapshots`](self), [`forwards`](self) |
//! | local requests and forwarded requests | [`requests`](self), [`forwarding`](self) |
//! | Raft events, applying entries | [`raft_events`](self) |
//! | local snapshots, snapshot installs, backups | [`own_snapshot`](self), [`install`](self), [`backups`](self) |
//! | recovery after a restart | [`recovery`](self) |
//! | the application's own writes and reports, prompt commits | [`duties`](self) |
//! | memory | [`limits`](self) |

use netbelt_wire::node_id::NodeId;
use netbelt_wire::time::Time;

use crate::protocol::{Audience, Effects, Input, Observation, Protocol, Report};
use crate::raft::{self, Raft};

mod application;
mod backups;
mod bugs;
mod duties;
mod forwarding;
mod forwards;
mod in_flight;
mod install;
pub mod json;
mod limits;
mod message;
mod node;
mod own_snapshot;
mod raft_events;
mod recovery;
mod requests;
mod snapshots;
#[cfg(test)]
mod tests;
mod wire;

pub use application::{Agenda, Application, Standing, Tag};
pub use message::{
    Administration, Answer, Ask, Command, Event, Forwarding, Message, OpenedView, RequestError, RequestId, Timer,
};
pub use node::{Counters, Replicated};
pub use recovery::{RecoverError, Replay};
pub use wire::PROTOCOL;

impl<A: Application> Protocol for Replicated<A> {
    type Peer = NodeId;
    type Message = Message<A::Reply>;
    type Command = Command<A>;
    type Timer = Timer;
    type Record = raft::Record;
    type Event = Event<A::Reply>;

    fn step(&mut self, now: Time, input: Input<Self>, out: &mut Effects<Self>) {
        if self.raft.contradiction().is_some() {
            return;
        }
        match input {
            Input::Started => {
                out.emit(Event::Changed { through: self.state.version() }); // Announce the version that was recovered from the snapshot.
                self.step_raft(now, Input::Started, out);
            }
            Input::Received { from, message: Message::Raft(message) } => {
                if self.validate_chunk(now, from, &message, out) {
                    self.step_raft(now, Input::Received { from, message }, out);
                }
            }
            Input::Received { from, message: Message::Administer { id, term, what } } => {
                self.on_administer(now, from, id, term, what, out);
            }
            Input::Received { from, message: Message::Forward { id, term, request } } => {
                self.on_forward(now, from, id, term, request, out);
            }
            Input::Received { from: _, message: Message::Forwarded { id, term, result } } => {
                self.on_forwarded(now, id, term, result, out);
            }
            Input::Elapsed(Timer::Raft(timer)) => self.step_raft(now, Input::Elapsed(timer), out),
            Input::Synced { took, more } => {
                if let Some(own) = &mut self.snapshots.own {
                    own.written.on_synced();
                }
                self.step_raft(now, Input::Synced { took, more }, out);
            }
            Input::Elapsed(Timer::Deadline) => {
                self.resume(now, out);
                self.on_deadline(now, out);
            }
            Input::Elapsed(Timer::Snapshot) => self.continue_snapshot(now, out),
            Input::Requested(command) => self.on_request(now, command, out),
        }
        self.do_duties(now, out);
        self.end_delays();
        self.check_backlog(now, out);
        self.drop_abandoned_snapshot();
        self.begin_snapshot_if_due(now, out);
    }

    fn record_bytes(record: &raft::Record) -> usize {
        Raft::record_bytes(record)
    }

    fn observe(&mut self, now: Time, observation: Observation<NodeId>, out: &mut Effects<Self>) {
        self.raft.observe(now, observation, &mut self.raft_effects);
        self.pass_on_effects(now, out);
        if let Observation::Connected(peer) = observation {
            self.resend_forwards(peer, out);
        }
        self.check_backlog(now, out);
    }

    fn audience(&self) -> Audience<NodeId> {
        self.raft.audience()
    }

    fn pulse_report(&self, now: Time) -> Option<Report> {
        self.raft.pulse_report(now)
    }

    fn is_urgent(message: &Self::Message) -> bool {
        matches!(message, Message::Raft(message) if Raft::is_urgent(message))
    }
}
