//! Adds addresses with a lifetime to the network interfaces, and announces them. Only Linux has this.

#[cfg(target_os = "linux")]
mod announcement;
#[cfg(target_os = "linux")]
mod linux;
#[cfg(target_os = "macos")]
mod macos;
mod types;

#[cfg(target_os = "linux")]
pub use linux::Network;
#[cfg(target_os = "macos")]
pub use macos::Network;
pub use types::{Assignment, Interface, Subnet};
