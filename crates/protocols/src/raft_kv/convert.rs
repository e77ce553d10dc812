//! Conversions between the released types and those of the store's node. A reply without a released form takes the form that it has
//! between nodes.

use bytes::{Bytes, BytesMut};

use super::types::{Answer, Ask, Event, Forwarding, Message, Query};
use crate::kv::KeyValue;
use crate::kv::request::{Read, Reply, Request};
use crate::kv::txn::Txn;
use crate::replicated as typed;
use crate::wire::{Wire, WireError};

pub(super) fn read(query: Query) -> Read {
    match query {
        Query::Get { key } => Read::Key(key),
        Query::List { prefix, after, limit } => Read::Page { prefix, after, limit },
        Query::Version => Read::Request(Request::Txn(Txn::default())),
    }
}

pub(super) fn ask(ask: Ask) -> typed::Ask<KeyValue> {
    match ask {
        Ask::Write(write) => typed::Ask::Write(write),
        Ask::Read(query) => typed::Ask::Read(read(query)),
        Ask::ReadStale(query) => typed::Ask::ReadStale(read(query)),
        Ask::Administer(what) => typed::Ask::Administer(what),
        Ask::Snapshot => typed::Ask::Snapshot,
        Ask::OpenView => typed::Ask::OpenView,
        Ask::OpenStaleView => typed::Ask::OpenStaleView,
        Ask::NextChunk(view) => typed::Ask::NextChunk(view),
        Ask::CloseView(view) => typed::Ask::CloseView(view),
    }
}

/// Converts the reply to a released request.
pub(super) fn answer(reply: Reply) -> Answer {
    match reply {
        Reply::Record(record) => Answer::Value(record.map(|record| record.current)),
        Reply::Page(page) => Answer::Page(page),
        Reply::Txn { version, .. } => Answer::Version(version),
        Reply::Outcome(outcome) => Answer::Written(outcome),
        Reply::Leases { .. }
        | Reply::Done { .. }
        | Reply::Restored { .. }
        | Reply::Rejected { .. }
        | Reply::Skipped => Answer::Written(reply.as_sent()),
    }
}

pub(super) fn event(event: typed::Event<Reply>, of_reply: impl FnOnce(Reply) -> Answer) -> Event {
    match event {
        typed::Event::Answered { id, answer } => {
            let answer = answer.map(|answer| match answer {
                typed::Answer::Reply(reply) => of_reply(reply),
                typed::Answer::Version(version) => Answer::Version(version),
                typed::Answer::Done => Answer::Done,
                typed::Answer::View(view) => Answer::View(view),
                typed::Answer::Chunk(chunk) => Answer::Chunk(chunk),
            });
            Event::Answered { id, answer }
        }
        typed::Event::MembersChanged(members) => Event::MembersChanged(members),
        typed::Event::SnapshotRefused { from, why } => Event::SnapshotRefused { from, why },
        typed::Event::Changed { through } => Event::Changed { through },
        typed::Event::RoleChanged { role, term, leader } => Event::RoleChanged { role, term, leader },
    }
}

#[doc(hidden)]
impl From<typed::Event<Reply>> for Event {
    fn from(typed: typed::Event<Reply>) -> Self {
        event(typed, answer)
    }
}

/// Restores the reply to a [staged](super::RaftKv::stage) request.
#[doc(hidden)]
impl From<Event> for typed::Event<Reply> {
    fn from(event: Event) -> Self {
        match event {
            Event::Answered { id, answer } => {
                let answer = answer.map(|answer| match answer {
                    Answer::Written(outcome) => typed::Answer::Reply(Reply::from_sent(outcome)),
                    Answer::Value(value) => typed::Answer::Reply(Reply::Record(value.map(Into::into))),
                    Answer::Version(version) => typed::Answer::Version(version),
                    Answer::Page(page) => typed::Answer::Reply(Reply::Page(page)),
                    Answer::Done => typed::Answer::Done,
                    Answer::View(view) => typed::Answer::View(view),
                    Answer::Chunk(chunk) => typed::Answer::Chunk(chunk),
                });
                Self::Answered { id, answer }
            }
            Event::MembersChanged(members) => Self::MembersChanged(members),
            Event::SnapshotRefused { from, why } => Self::SnapshotRefused { from, why },
            Event::Changed { through } => Self::Changed { through },
            Event::RoleChanged { role, term, leader } => Self::RoleChanged { role, term, leader },
        }
    }
}

#[doc(hidden)]
impl From<Message> for typed::Message<Reply> {
    fn from(message: Message) -> Self {
        match message {
            Message::Raft(message) => Self::Raft(message),
            Message::Forward { id, term, request } => Self::Forward { id, term, request },
            Message::Administer { id, term, what } => Self::Administer { id, term, what },
            Message::Forwarded { id, term, result } => {
                let result = match result {
                    Forwarding::Applied(outcome) => typed::Forwarding::Applied(Reply::from_sent(outcome)),
                    Forwarding::NotLeader => typed::Forwarding::NotLeader,
                    Forwarding::Overloaded => typed::Forwarding::Overloaded,
                    Forwarding::Done => typed::Forwarding::Done,
                    Forwarding::Refused(why) => typed::Forwarding::Refused(why),
                };
                Self::Forwarded { id, term, result }
            }
        }
    }
}

#[doc(hidden)]
impl From<typed::Message<Reply>> for Message {
    fn from(message: typed::Message<Reply>) -> Self {
        match message {
            typed::Message::Raft(message) => Self::Raft(message),
            typed::Message::Forward { id, term, request } => Self::Forward { id, term, request },
            typed::Message::Administer { id, term, what } => Self::Administer { id, term, what },
            typed::Message::Forwarded { id, term, result } => {
                let result = match result {
                    typed::Forwarding::Applied(reply) => Forwarding::Applied(reply.as_sent()),
                    typed::Forwarding::NotLeader => Forwarding::NotLeader,
                    typed::Forwarding::Overloaded => Forwarding::Overloaded,
                    typed::Forwarding::Done => Forwarding::Done,
                    typed::Forwarding::Refused(why) => Forwarding::Refused(why),
                };
                Self::Forwarded { id, term, result }
            }
        }
    }
}

impl Wire for Message {
    fn encode(&self, out: &mut BytesMut) {
        typed::Message::<Reply>::from(self.clone()).encode(out);
    }

    fn decode(bytes: Bytes) -> Result<Self, WireError> {
        typed::Message::<Reply>::decode(bytes).map(Self::from)
    }
}
