//! Points `raft-ctl` to the node of this machine's systemd unit, if a command has failed at the default address.

use std::fs::{self, File};
use std::io::ErrorKind;

use netbelt_base::quote::quote;
use netbelt_cli::{Failure, Kind};
use netbelt_client::Error;

use crate::tools::default_nodes;

const SETTINGS: &str = "/etc/netbelt/raft-node.env";
const KEY: &str = "/etc/netbelt/belt.key";

/// Replaces the remedy of `failure` if the unit's address or key explains it.
pub(super) fn explain(failure: Failure) -> Failure {
    match fs::read_to_string(SETTINGS) {
        Ok(settings) => explain_with(failure, &settings),
        Err(_) => failure,
    }
}

fn explain_with(failure: Failure, settings: &str) -> Failure {
    let value = |name: &str| {
        let values = settings.lines().filter_map(|line| line.trim().strip_prefix(name)?.strip_prefix('='));
        values.map(|value| value.trim_matches(['"', '\''])).next_back()
    };
    let default = default_nodes::for_one_node().concat();
    let listen = value("LISTEN").map(str::to_owned).or_else(|| Some(format!("0.0.0.0:{}", value("PORT")?)));
    let addr = match listen.as_deref().and_then(|listen| listen.rsplit_once(':')) {
        Some(("0.0.0.0" | "[::]", port)) => format!("127.0.0.1:{port}"),
        Some((host, port)) => format!("{host}:{port}"),
        None => default.clone(),
    };
    let key = Some(value("NETBELT_KEY_FILE").unwrap_or(KEY)).filter(|key| !key.is_empty());
    let failure = if failure.kind == Kind::Unreachable && addr != default {
        Failure::of(failure.kind, failure.error)
    } else if key.is_some() && failure.error.downcast_ref().is_some_and(Error::is_key_mismatch) {
        failure
    } else {
        return failure;
    };
    let is_denied = |key| File::open(key).is_err_and(|error| error.kind() == ErrorKind::PermissionDenied);
    let sudo = if key.is_some_and(is_denied) { "sudo " } else { "" };
    let key = key.map_or_default(|key| format!(" --key-file {}", quote(key.as_bytes())));
    failure
        .remedy(format!(". For the unit raft-node, use {sudo}raft-ctl --nodes {}{key} status", quote(addr.as_bytes())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn remedy_has_the_address_and_key_of_the_unit() {
        let explained = |settings| {
            explain_with(Failure::new(Kind::Unreachable, "no answer").remedy(". Start it"), settings).to_string()
        };
        for (settings, options) in [
            ("NODE_ID=n1\nLISTEN=10.0.0.1:7001\nNETBELT_KEY_FILE=\n", "10.0.0.1:7001"),
            (
                "LISTEN=a:1\r\nLISTEN=\"0.0.0.0:7005\"\r\nNETBELT_KEY_FILE=/no key\r\n",
                "127.0.0.1:7005 --key-file '/no key'",
            ),
            ("#LISTEN=a:1\nLISTEN_METRICS=b:2\nPORT=3000\nNETBELT_KEY_FILE=/none", "127.0.0.1:3000 --key-file /none"),
        ] {
            assert_eq!(
                explained(settings),
                format!("no answer. For the unit raft-node, use raft-ctl --nodes {options} status")
            );
        }
        assert_eq!(explained("LISTEN=0.0.0.0:7001"), "no answer. Start it");
    }
}
