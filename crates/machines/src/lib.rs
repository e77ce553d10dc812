//! The released paths of `netbelt-protocols` and `netbelt-sim`. New programs use the crate `netbelt`.

#[doc(hidden)]
pub use {netbelt_protocols::*, netbelt_sim as sim};
