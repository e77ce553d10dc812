//! `netsim play`: serves the page, and runs the simulator for it.

use std::path::PathBuf;

use crate::command::{Failure, Output, args, ready, signals};
use crate::sim::play::Player;
use crate::tools::belt_view::document::{assemble, content_security_policy};
use crate::tools::node::Listen;
use netbelt_node::http::page::serve_interactive;

const NAME: &str = "netsim";
const FILES: &[(&str, &str)] = &[
    ("page.css", include_str!("page.css")),
    ("engine.js", include_str!("engine.js")),
    ("ring.js", include_str!("ring.js")),
    ("panels.js", include_str!("panels.js")),
    ("page.js", include_str!("page.js")),
];

/// Play with Raft, the bully election and replica-node in a browser
///
/// The page has lessons, and lets you crash nodes, cut links and drop messages. It saves what you have played as a script for netsim.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
    netsim play                          # open http://127.0.0.1:7080\n  \
    netsim play --listen 127.0.0.1:0")]
pub(super) struct Options {
    /// Address of the page, on loopback [default: 127.0.0.1:7080]
    #[arg(long, value_name = "HOST:PORT", value_parser = args::address)]
    listen: Option<String>,
    /// Write the ready line to this file as JSON when the page is served
    #[arg(long, value_name = "FILE")]
    ready_file: Option<PathBuf>,
}

pub(super) async fn run(options: &Options, output: &Output) -> Result<(), Failure> {
    let stop = signals::stop_token()?;
    let (listen, ready_file) = (options.listen.as_deref(), options.ready_file.as_deref());
    let place = Listen { tool: NAME, listen, port: None, default_port: 7080, allows_other_machines: false, ready_file };
    let refuse = |addr| {
        Err(Failure::usage(format!(
            "other machines can reach {addr}. Listen on 127.0.0.1, or give them the HTML file of a release"
        )))
    };
    let (listener, addr) = place.start(refuse).await?;
    let page = assemble(include_str!("page.html"), FILES);
    let (policy, mut player) = (content_security_policy(&page), Player::default());
    serve_interactive(listener, page, policy, move |request| player.answer(request), stop.clone());
    ready::announce(output, NAME, None::<&str>, addr, ready_file)?;
    tracing::info!("open http://{addr} in a browser");
    stop.cancelled().await;
    Ok(())
}
