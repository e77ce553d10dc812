//! Counts and times the calls of each method, and counts their bytes, without a lock or an allocation.

use std::fmt;
use std::sync::OnceLock;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use tokio::time::Instant;

use super::status::{Code, GRPC_STATUS};
use crate::reply::Reply;

/// The values of the label `grpc_code`, by the number of the code.
const CODES: [&str; 17] = [
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
];
/// The upper bounds of etcd's buckets, in seconds.
const BOUNDS: [f64; 12] = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, f64::INFINITY];

/// One entry for each method of the routes, which fill it.
pub(crate) static TABLE: OnceLock<Vec<Calls>> = OnceLock::new();

/// The bytes of the bodies of all requests and responses, in gRPC and in the gateway.
pub(crate) static RECEIVED: Traffic = Traffic(AtomicU64::new(0));
pub(crate) static SENT: Traffic = Traffic(AtomicU64::new(0));

pub(crate) struct Traffic(AtomicU64);

impl Traffic {
    /// Counts `bytes`, and returns them.
    pub(crate) fn count(&self, bytes: Bytes) -> Bytes {
        self.0.fetch_add(bytes.len() as u64, Relaxed);
        bytes
    }

    pub(crate) fn total(&self) -> ConstCounter {
        ConstCounter::new(self.0.load(Relaxed))
    }
}

/// The calls of one method.
#[derive(Default)]
pub(crate) struct Calls {
    path: &'static str,
    labels: [(&'static str, &'static str); 3],
    is_timed: bool,
    started: AtomicU64,
    handled: [AtomicU64; CODES.len()],
    buckets: [AtomicU64; BOUNDS.len()],
    micros: AtomicU64,
}

impl Calls {
    pub(crate) fn new(path: &'static str, is_unary: bool) -> Self {
        let (service, method) = path[1..].split_once('/').expect("a path has a service and a method");
        let kind = match service {
            _ if is_unary => "unary",
            "etcdserverpb.Watch" | "etcdserverpb.Lease" => "bidi_stream",
            _ => "server_stream",
        };
        let labels = [("grpc_method", method), ("grpc_service", service), ("grpc_type", kind)];
        // The wait for another client's lock must not raise the alert for slow calls.
        Self { path, labels, is_timed: is_unary && !matches!(method, "Lock" | "Campaign"), ..Self::default() }
    }

    pub(crate) fn start(&'static self, deadline: Option<Duration>) -> Meter {
        self.started.fetch_add(1, Relaxed);
        Meter { calls: self, start: Instant::now(), deadline, code: None }
    }
}

/// Records one call when it is dropped.
pub(crate) struct Meter {
    calls: &'static Calls,
    start: Instant,
    deadline: Option<Duration>,
    /// `None` if the client has left.
    code: Option<Code>,
}

/// Records the outcome of a call. An unknown method has no meter.
pub(crate) fn finish(mut meter: Option<Meter>, code: Code) {
    if let Some(meter) = &mut meter {
        meter.code = Some(code);
    }
}

impl Drop for Meter {
    fn drop(&mut self) {
        let calls = self.calls;
        let took = self.start.elapsed();
        let code = match (self.code, self.deadline) {
            (Some(code), _) => code,
            // A client cancels at its deadline, which started to run before the call arrived.
            (None, Some(deadline)) if took >= deadline - deadline / 10 => Code::DeadlineExceeded,
            (None, _) => Code::Cancelled,
        };
        calls.handled[code as usize].fetch_add(1, Relaxed);
        if calls.is_timed {
            let seconds = took.as_secs_f64();
            calls.buckets[BOUNDS.iter().take_while(|bound| seconds > **bound).count()].fetch_add(1, Relaxed);
            calls.micros.fetch_add(took.as_micros() as u64, Relaxed);
        }
    }
}

/// Counts a gRPC call that was rejected before it reached the routes.
pub(crate) fn count_refusal(path: &str, reply: &Reply) {
    let code = reply.headers().get(GRPC_STATUS).and_then(|code| code.to_str().ok()?.parse::<usize>().ok());
    if let Some((calls, code)) = TABLE.get().into_iter().flatten().find(|calls| calls.path == path).zip(code) {
        calls.started.fetch_add(1, Relaxed);
        calls.handled[code].fetch_add(1, Relaxed);
    }
}

/// Leaves out the errors and the histograms without a call, which would be most of the text.
pub(crate) fn encode(table: &[Calls], encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
    let mut family = encoder.encode_descriptor("grpc_server_started", "Calls received", None, MetricType::Counter)?;
    for calls in table {
        ConstCounter::new(calls.started.load(Relaxed)).encode(family.encode_family(&calls.labels)?)?;
    }
    let mut family = encoder.encode_descriptor("grpc_server_handled", "Calls ended", None, MetricType::Counter)?;
    for Calls { labels: [method, service, kind], started, handled, .. } in table {
        // `rate()` misses the first value of a series, so the errors of an outage start at 0.
        let is_expected = |code| matches!(code, "Unavailable" | "DeadlineExceeded") && started.load(Relaxed) > 0;
        let counts = CODES.into_iter().zip(handled.iter().map(|count| count.load(Relaxed)));
        for (code, count) in counts.filter(|(code, count)| *code == "OK" || *count > 0 || is_expected(*code)) {
            ConstCounter::new(count).encode(family.encode_family(&[
                ("grpc_code", code),
                *method,
                *service,
                *kind,
            ])?)?;
        }
    }
    let help = "Time to answer a unary call";
    let mut family = encoder.encode_descriptor("grpc_server_handling_seconds", help, None, MetricType::Histogram)?;
    for calls in table.iter().filter(|calls| calls.is_timed && calls.started.load(Relaxed) > 0) {
        let counts = calls.buckets.each_ref().map(|count| count.load(Relaxed));
        let buckets = Vec::from_iter(BOUNDS.into_iter().zip(counts));
        let sum = calls.micros.load(Relaxed) as f64 / 1e6;
        family.encode_family(&calls.labels)?.encode_histogram::<NoLabelSet>(
            sum,
            counts.iter().sum(),
            &buckets,
            None,
        )?;
    }
    Ok(())
}
