//! The commands that messages name for a directory whose peers need `--with`.

use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use netbelt_base::quote::quote;

use super::args::Run;
use crate::merge::RelPath;
use crate::peer::backup::link::Link;
use crate::peer::home::{Home, Peer, Route};

/// Returns the `once` commands that reach the peers of `--with`, if there are any.
pub(super) fn once(run: &Run, home: &Home) -> Option<String> {
    let direction = if run.receive_only || home.is_mirror().ok()? { " --receive-only" } else { "" };
    commands(&format!("once {}", operand(&run.dir)), home, direction)
}

/// Returns the ways to get the versions of `path` from another directory. `at` selects them on a peer.
pub(super) fn restore(dir: &Path, home: &Home, path: &RelPath, at: Option<&str>) -> String {
    let path = if path.is_root() { ".".as_ref() } else { std::ffi::OsStr::from_bytes(path.as_bytes()) };
    let has_backup = !Link::of(dir).is_empty();
    let dir = operand(dir);
    let at = at.map_or_default(|at| format!(" --at {}", quote(at.as_bytes())));
    let from_peer = match commands(&format!("restore {dir} {}", operand(path.as_ref())), home, &at) {
        Some(commands) => format!("To fetch it from a peer, run {commands}"),
        None => format!("Start sync-peer run {dir}, and repeat this command when a peer is connected"),
    };
    if has_backup {
        return format!(
            "For a backup's version, add --with BACKUP and a time that sync-peer runs {dir} lists.\n{from_peer}"
        );
    }
    from_peer
}

/// Returns a command for each peer of `--with`, each on a line of its own.
fn commands(start: &str, home: &Home, end: &str) -> Option<String> {
    let routes = home.peers().ok()?.into_values().filter(|peer| !peer.backup).filter_map(route);
    let command = |Route { with, bring, remote_path }| {
        let program = remote_path.map_or_default(|path| format!(" --remote-path {}", quote(path.as_bytes())));
        let bring = if bring { " --bring" } else { "" };
        format!("\n  sync-peer {start} --with {}{bring}{program}{end}", quote(with.as_bytes()))
    };
    let all: Vec<_> = routes.map(command).collect();
    let choice = if all.len() > 1 { "one of these" } else { "this" };
    (!all.is_empty()).then(|| format!("{choice}:{}", all.concat()))
}

/// Only the caller of `--with` records a route, and 0.5.0 did not. The last place lacks the user for ssh, but is the best guess.
fn route(peer: Peer) -> Option<Route> {
    peer.route.or_else(|| {
        let place = peer.places.last()?;
        let local = place.strip_prefix(&format!("{}:", netbelt_os::machine::host_name()));
        Some(Route { with: local.unwrap_or(place).into(), bring: false, remote_path: None })
    })
}

/// Quotes a path for the shell, and keeps it from looking like an option.
pub(super) fn operand(path: &Path) -> String {
    let path = path.as_os_str().as_bytes();
    let prefix: &[u8] = if path.starts_with(b"-") { b"./" } else { b"" };
    quote(&[prefix, path].concat()).into_owned()
}
