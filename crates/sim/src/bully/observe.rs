//! Describes Bully machines and messages for traces.

use std::time::Duration;

use netbelt_protocols::bully::{Body, Bully, Id, Message};
use netbelt_protocols::one_way::Pinging;
use netbelt_wire::trace::facts::{Label, Look, facts};
use serde_json::json;

use crate::observe::{Observable, encoded_bytes};

/// The message types that a script can name. The messages of the original bully algorithm keep their textbook names.
pub(super) const MESSAGE_TYPES: &[&str] =
    &["election", "answer", "willing", "claim", "promise", "coordinator", "following", "alive", "released", "ping"];

impl Observable for Bully {
    fn looks(&self, number: impl Fn(Id) -> usize) -> Vec<Look> {
        let role = [
            ("state", json!(self.role().as_str())),
            ("term", json!(self.term().0)),
            ("leader", json!(self.leader().map(number))),
        ];
        vec![Look::new("role", facts(role))]
    }

    fn message_bytes(message: &Message) -> usize {
        encoded_bytes(message)
    }

    fn pulse_interval(&self) -> Duration {
        self.config().heartbeat
    }

    fn label(message: &Message) -> Label {
        let kind = match message.body {
            _ if Self::ping_in(message).is_some() => "ping",
            Body::Election => "election",
            Body::Answer => "answer",
            Body::Willing => "willing",
            Body::Claim { .. } => "claim",
            Body::Promise { .. } => "promise",
            Body::Coordinator { .. } => "coordinator",
            Body::Following { .. } => "following",
            Body::Alive => "alive",
            Body::Released { .. } => "released",
        };
        Label::new(kind, facts([("term", json!(message.term.0))]))
    }
}
