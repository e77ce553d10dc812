//! Pulses show that a node runs, and measure round trips. They travel on the [urgent lane](super::lane), whose frames start with a tag:
//!
//! ```text
//! 0  contact (u8)  sent (u64)  echo (u64)  held (u64)  [bytes (u64)  delay (u64)]  [spare disk (u64)]    a pulse
//! 1  message
//! ```
//!
//! `bytes` and `delay` are a follower's report. Times are in microseconds, and the largest `delay` stands for none. Further bytes are ignored.
//!
//! As in NTP, `echo` is the latest `sent` of the receiver, and `held` the time since that pulse arrived. No clocks are compared.

use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use netbelt_protocols::protocol::Report;
use netbelt_wire::WireError;
use tokio::time::Instant;

const PULSE: u8 = 0;
const MESSAGE: u8 = 1;
/// Interval of the pulses that only measure the round trip.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Pulse {
    /// True if the receiver is in the sender's [`Audience`](netbelt_protocols::protocol::Audience).
    pub(super) is_contact: bool,
    sent: u64,
    /// Zero if no pulse has arrived.
    echo: u64,
    held: u64,
    pub(super) report: Option<Report>,
    /// The bytes that the sender's disk has for a longer history.
    pub(crate) spare_disk: Option<u64>,
}

/// The content of a frame on the urgent lane.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Urgent {
    Pulse(Pulse),
    Message(Bytes),
}

impl Urgent {
    pub(super) fn decode(mut bytes: Bytes) -> Result<Self, WireError> {
        match bytes.try_get_u8()? {
            PULSE => Ok(Self::Pulse(Pulse {
                is_contact: bytes.try_get_u8()? != 0,
                sent: bytes.try_get_u64()?,
                echo: bytes.try_get_u64()?,
                held: bytes.try_get_u64()?,
                report: (bytes.len() >= 16).then(|| Report {
                    bytes: bytes.get_u64(),
                    delay: Some(bytes.get_u64()).filter(|delay| *delay < u64::MAX).map(Duration::from_micros),
                }),
                spare_disk: bytes.try_get_u64().ok(),
            })),
            MESSAGE => Ok(Self::Message(bytes)),
            value => Err(WireError::Unknown { what: "urgent frame", value }),
        }
    }

    pub(super) fn begin_message(out: &mut BytesMut) {
        out.put_u8(MESSAGE);
    }
}

impl Pulse {
    pub(super) fn encode(&self, out: &mut BytesMut) {
        out.put_slice(&[PULSE, u8::from(self.is_contact)]);
        out.put_u64(self.sent);
        out.put_u64(self.echo);
        out.put_u64(self.held);
        if let Some(report) = self.report {
            out.put_u64(report.bytes);
            out.put_u64(report.delay.map_or(u64::MAX, micros));
        }
        if let Some(bytes) = self.spare_disk {
            out.put_u64(bytes);
        }
    }
}

/// The exchange of pulses with one peer.
#[derive(Debug)]
pub(super) struct Exchange {
    epoch: Instant,
    last_sent: Option<Instant>,
    /// The `sent` of the peer's latest pulse, and its arrival.
    to_echo: Option<(u64, Instant)>,
    /// The latest `echo` that gave a round trip. Repeated echoes would repeat its error.
    measured: u64,
}

impl Default for Exchange {
    fn default() -> Self {
        Self { epoch: Instant::now(), last_sent: None, to_echo: None, measured: 0 }
    }
}

impl Exchange {
    /// Returns the pulse to send, if one is due.
    pub(super) fn next(&mut self, now: Instant, is_contact: bool, report: Option<Report>) -> Option<Pulse> {
        if !is_contact && self.last_sent.is_some_and(|last| now - last < PROBE_INTERVAL) {
            return None;
        }
        self.last_sent = Some(now);
        let (echo, held) = self.to_echo.map_or((0, 0), |(sent, arrived)| (sent, micros(now - arrived)));
        Some(Pulse { is_contact, sent: self.clock(now), echo, held, report, spare_disk: None })
    }

    /// Returns the round trip, if the pulse measures one.
    pub(super) fn on_pulse(&mut self, now: Instant, pulse: Pulse) -> Option<Duration> {
        self.to_echo = Some((pulse.sent, now));
        // An echo for an earlier process of this node can have any value, but its `held` is then longer than this clock has run.
        let took = self.clock(now).checked_sub(pulse.echo)?.checked_sub(pulse.held)?;
        (pulse.echo > self.measured).then(|| {
            self.measured = pulse.echo;
            Duration::from_micros(took)
        })
    }

    fn clock(&self, now: Instant) -> u64 {
        micros(now - self.epoch) + 1
    }
}

fn micros(duration: Duration) -> u64 {
    duration.as_micros() as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    fn transmitted(pulse: Option<Pulse>) -> Pulse {
        let mut bytes = BytesMut::new();
        pulse.expect("a pulse is due").encode(&mut bytes);
        assert!((0..26).all(|length| Urgent::decode(Bytes::copy_from_slice(&bytes[..length])).is_err()));
        bytes.put_u8(7);
        let Ok(Urgent::Pulse(pulse)) = Urgent::decode(bytes.freeze()) else { panic!("not a pulse") };
        pulse
    }

    #[test]
    fn round_trip_excludes_time_at_peer_and_is_measured_once() {
        let mut near = Exchange::default();
        let mut far = Exchange::default();
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        assert_eq!(far.on_pulse(at(100), transmitted(near.next(at(0), true, None))), None);
        let took = near.on_pulse(at(430), transmitted(far.next(at(300), false, None)));
        assert_eq!(took, Some(Duration::from_millis(230)));
        assert_eq!(far.next(at(350), false, None), None);
        assert_eq!(near.on_pulse(at(480), transmitted(far.next(at(350), true, None))), None);
    }

    #[test]
    fn pulse_carries_its_report_and_the_spare_disk() {
        let with_delay = |delay| Some(Report { bytes: 7, delay });
        for report in [None, with_delay(None), with_delay(Some(Duration::from_millis(3)))] {
            for spare_disk in [None, Some(9)] {
                let pulse = Exchange::default().next(Instant::now(), true, report).unwrap();
                let pulse = transmitted(Some(Pulse { spare_disk, ..pulse }));
                assert_eq!((pulse.report, pulse.spare_disk), (report, spare_disk));
            }
        }
    }

    proptest::proptest! {
        #[test]
        fn any_frame_is_decoded_or_rejected(tag in 0..3_u8, rest in proptest::collection::vec(proptest::num::u8::ANY, 0..60)) {
            let decoded = Urgent::decode([&[tag], &rest[..]].concat().into());
            assert_eq!(decoded.is_ok(), tag == MESSAGE || (tag == PULSE && rest.len() >= 25));
            if let Ok(Urgent::Pulse(pulse)) = decoded {
                assert_eq!(Exchange::default().on_pulse(Instant::now(), pulse), None);
            }
        }
    }

    #[test]
    fn echo_for_earlier_process_is_no_round_trip() {
        let mut peer = Exchange::default();
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        peer.on_pulse(at(10), transmitted(Exchange::default().next(at(10), true, None)));
        let mut restarted = Exchange { epoch: at(20), ..Exchange::default() };
        assert_eq!(restarted.on_pulse(at(900), transmitted(peer.next(at(900), true, None))), None);
    }
}
