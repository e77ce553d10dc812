//! The parts of gRPC that the server needs to refuse a call: its `status`, and the `meter` that counts it.

pub(crate) mod meter;
pub(crate) mod status;
