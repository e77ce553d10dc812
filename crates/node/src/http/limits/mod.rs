//! Limits memory: that of bodies (`memory`), of HTTP/2 streams (`share`), of the cluster's data (`quota`), and of a growing
//! history (`offers`).

pub(super) mod memory;
pub(crate) mod offers;
pub(crate) mod quota;
pub(super) mod share;
