//! `sync-peer pair`: makes two directories trust each other after their users have compared a short code.

use std::fs;
use std::io::{self, BufRead, IsTerminal};
use std::pin::pin;

use netbelt_base::{stdio, threads};
use netbelt_cli::signals::interruptible;
use netbelt_cli::{Failure, Kind, OrFail, Output};
use rustix::termios::{QueueSelector, tcflush};
use serde_json::json;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until, timeout};

use super::args::Pair;
use super::remedies::of_sync;
use super::synchronise::listen;
use crate::peer::Error;
use crate::peer::backup::origin::Origin;
use crate::peer::home::Home;
use crate::peer::noise::HandshakeError;
use crate::peer::pair::{HANDSHAKE_TIMEOUT, Hint, dial, find};
use crate::peer::pairing::PairingMessage;
use crate::peer::with::check_new;

const NO_MULTICAST: &str =
    ": try again. If the network drops multicast, pass --listen HOST:PORT here, and that address on the other machine";

/// Creates and prepares the directory if necessary. A failure undoes that, because the path may be a mistake or a bare mount point.
pub(super) async fn run(options: Pair, output: &Output) -> Result<(), Failure> {
    let dir = options.dir.clone();
    let is_missing = match Origin::open(&dir) {
        Err(Error::Missing(_)) => true,
        Err(Error::Unprepared { .. }) => false,
        origin => {
            return interruptible(pair(&origin.and_then(Origin::prepared).map_err(of_sync)?, options, output)).await;
        }
    };
    std::path::absolute(&dir)
        .and_then(|whole| check_new(&whole))
        .or_local(|| format!("cannot prepare {}", dir.display()))?;
    let home = Home::init(&dir, None, false).map_err(of_sync)?;
    tracing::info!("{} {}", if is_missing { "created" } else { "prepared" }, dir.display());
    let result = interruptible(pair(&home, options, output)).await;
    if result.is_err() && !home.is_running() && home.peers().is_ok_and(|peers| peers.is_empty()) {
        // The error of the pairing matters more than one of these.
        let _ = fs::remove_dir_all(dir.join(".sync"));
        let _ = is_missing.then(|| fs::remove_dir(&dir));
    }
    result
}

async fn pair(home: &Home, options: Pair, output: &Output) -> Result<(), Failure> {
    let late = |what: &str| {
        let why = format!("{what} in time, so no peer was added: try again, or raise --timeout");
        Failure::new(Kind::Deadline, why)
    };
    // A possible reason why no peer has been found, which the error shows after the time limit.
    let mut last_hint = None;
    let on_hint = |hint: Hint| {
        let remedy = ": change one name with sync-peer init DIR --folder NAME";
        let text = format!("{hint}{}", if matches!(hint, Hint::OtherFolder) { remedy } else { "" });
        if last_hint.replace(text.clone()).as_ref() != Some(&text) {
            tracing::warn!("{text}");
        }
    };
    let search = async {
        if let Some(addr) = &options.addr {
            return dial(home, addr, on_hint).await.map_err(|error| {
                let remedy = ". The program at this address must be sync-peer pair, and not sync-peer run";
                let remedy = if matches!(error, HandshakeError::Broken(_)) { remedy } else { "" };
                Failure::of(Kind::Peer, error).context(addr).remedy(remedy)
            });
        }
        let (listener, addr) = listen(&options.listen).await?;
        let port = addr.port();
        output.result(&json!({ "event": "waits", "addr": addr.to_string() }), || {
            format!("run sync-peer pair DIR on the other side (from another network: sync-peer pair DIR THIS-MACHINE:{port})")
        })?;
        find(home, listener, port, !options.no_discovery, on_hint).await.map_err(of_sync)
    };
    let found = timeout(options.timeout, search).await;
    let mut connection = found.map_err(|_| {
        let hint = last_hint.map_or(NO_MULTICAST.to_owned(), |hint| format!("; {hint}"));
        Failure::new(Kind::Deadline, "found no other sync-peer pair in time, so no peer was added").remedy(hint)
    })??;
    let broken = |error: io::Error| Failure::of(Kind::Closed, error).remedy(". No peer was added: try again");
    let code = timeout(HANDSHAKE_TIMEOUT, connection.agree_on_code()).await;
    let code = code.map_err(|_| late("the other side did not answer"))?.map_err(broken)?;
    if connection.peer == home.id() {
        let remedy = format!(": run sync-peer init --new-id {} on one side, and pair them again", home.root.display());
        let why = "both directories have the same key, because one is a copy of the other";
        return Err(Failure::new(Kind::No, why).remedy(remedy));
    }
    let until = Instant::now() + options.timeout;
    if io::stdin().is_terminal() {
        // Discard buffered input, so that a "yes" typed before the code is shown does not confirm the code.
        tcflush(io::stdin(), QueueSelector::IFlush).or_local(|| "cannot use the terminal")?;
    }
    output.result(
        &json!({ "event": "code", "code": format!("{:06}", code.0), "id": connection.peer.to_string() }),
        || format!("{code}\nDoes the other side show the same code? Type yes or no:"),
    )?;
    // Wait until both users have confirmed the code. A "no" from either user ends the wait at once.
    let mut answer = pin!(read_confirmation());
    let mut own = false;
    let mut theirs = false;
    while !own || !theirs {
        let (side, is_same) = tokio::select! {
            answered = &mut answer, if !own => {
                own = answered.or_local(|| "cannot read your answer").map_err(|failure| failure.remedy(". No peer was added"))?;
                connection.send(PairingMessage::Verdict(own)).await.map_err(broken)?;
                ("you", own)
            }
            received = connection.receive(), if !theirs => {
                theirs = received.map_err(broken)? == PairingMessage::Verdict(true);
                ("the other side", theirs)
            }
            () = sleep_until(until) => return Err(late(if own { "the other side did not answer" } else { "you did not answer" })),
        };
        if !is_same {
            let why =
                "answered that the codes differ: a third device may have connected, or may intercept the connection";
            let remedy = ". No peer was added; run sync-peer pair again on both sides at the same time";
            return Err(Failure::new(Kind::Peer, format!("{side} {why}")).remedy(remedy));
        }
    }
    home.trust(connection.peer, |peer| {
        peer.name = options.name.clone().or(peer.name.take());
        peer.addr = options.addr.clone().or(peer.addr.take());
    })
    .map_err(of_sync)?;
    let name = options.name.as_deref();
    output.result(&json!({ "event": "paired", "id": connection.peer.to_string(), "name": name }), || {
        format!("{} trusts {}", home.root.display(), name.map_or_else(|| connection.peer.to_string(), str::to_owned))
    })
}

/// Reads lines from stdin until the user types yes or no. Returns true for yes.
async fn read_confirmation() -> io::Result<bool> {
    let (sender, receiver) = oneshot::channel();
    let read = || {
        for line in stdio::stdin().lines() {
            match line?.trim().to_lowercase().as_str() {
                "y" | "yes" => return Ok(true),
                "n" | "no" => return Ok(false),
                _ => tracing::warn!("type yes if all digits are the same, or else no"),
            }
        }
        Err(io::Error::from(io::ErrorKind::UnexpectedEof))
    };
    threads::spawn("answer", move || drop(sender.send(read())))?; // the pairing may already have ended
    receiver.await.map_err(io::Error::other)?
}
