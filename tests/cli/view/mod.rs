//! Tests of `belt-view`, and of the events and status fields that it shows.

use std::net::SocketAddr;
use std::process::Command;

use crate::common::belt_view;

mod events;
mod fake;
mod margin;
mod page;
mod terminal;

fn view(addr: SocketAddr, flags: &[&str]) -> Command {
    let mut command = belt_view();
    command.arg(addr.to_string()).args(flags);
    command
}
