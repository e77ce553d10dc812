//! The interface through which a driver sends messages.

use netbelt_protocols::protocol::{Audience, Protocol, Report};

/// Sends the messages of a protocol state machine. A transport never blocks: it drops any message that it cannot send.
pub trait Transport<P: Protocol> {
    /// Queues a message for a peer, or sends it immediately.
    fn put(&mut self, to: P::Peer, message: &P::Message);

    /// Sends the queued messages. The driver calls this after the last message of a batch.
    fn flush(&mut self);

    /// Sets the peers that may count this node's pulses as contact, and the report for them. A running driver repeats the call.
    #[doc(hidden)]
    fn confirm_audience(&mut self, _audience: Audience<P::Peer>, _report: Option<Report>) {}
}
