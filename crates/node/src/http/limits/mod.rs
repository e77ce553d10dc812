//! Limits memory: that of bodies (`memory`), of HTTP/2 streams (`share`), of the cluster's data (`quota`, `usage`, `fullness`), and of a growing
//! history (`offers`).

mod fullness;
pub(super) mod memory;
pub(crate) mod offers;
pub(crate) mod quota;
pub(super) mod share;
pub(crate) mod usage;
