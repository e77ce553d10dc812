//! The rights of a peer.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// The peer receives all changes, and its own changes are accepted.
    ReadWrite,
    /// The peer receives all changes, but its own changes are rejected.
    ReadOnly,
}
