//! The command lines of `udp-listen` and `udp-send`. [`netbelt_udp`] receives and sends the datagrams.

mod common;
pub mod udp_listen;
pub mod udp_send;
