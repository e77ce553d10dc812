//! Runs the released [`RaftKv`] in the Raft scenario.

use netbelt_protocols::kv::request::Read;
use netbelt_protocols::kv::{KeyValue, StoreNode};
use netbelt_protocols::node_id::NodeId;
use netbelt_protocols::raft_kv::{self, Query, RaftKv};
use netbelt_protocols::replicated::{Ask, Command};

use super::clients::Machine;
use crate::observe::{Label, Look, Observable, encoded_bytes};

impl Machine for RaftKv {
    fn wrap(node: StoreNode) -> Self {
        Self::new(node)
    }

    fn node(&self) -> &StoreNode {
        self
    }

    fn command(Command { id, ask, timeout }: Command<KeyValue>) -> raft_kv::Command {
        let ask = match ask {
            Ask::Write(write) => raft_kv::Ask::Write(write),
            Ask::Read(Read::Key(key)) => raft_kv::Ask::Read(Query::Get { key }),
            Ask::Administer(what) => raft_kv::Ask::Administer(what),
            Ask::Snapshot => raft_kv::Ask::Snapshot,
            other => unreachable!("the scenario never sends {other:?}"),
        };
        raft_kv::Command { id, ask, timeout }
    }
}

impl Observable for RaftKv {
    fn looks(&self, number: impl Fn(NodeId) -> usize) -> Vec<Look> {
        self.raft().looks(number)
    }

    fn message_bytes(message: &raft_kv::Message) -> usize {
        encoded_bytes(message)
    }

    fn label(message: &raft_kv::Message) -> Label {
        StoreNode::label(&message.clone().into())
    }
}
