//! Limits memory: that of bodies (`memory`), of HTTP/2 streams (`share`), and of the cluster's data (`quota`).

pub(super) mod memory;
pub(crate) mod quota;
pub(super) mod share;
