//! Parses the `--peer` option.

use netbelt_cli::args;
use netbelt_wire::node_id::{InvalidNodeId, NodeId};

/// A node from the `--peer` option.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Peer {
    /// `None` if the ID must be requested from the peer.
    pub(crate) id: Option<NodeId>,
    pub(crate) addr: String,
}

/// Parses `ID=HOST:PORT`, `HOST:PORT` or `http://HOST:PORT`. Returns `None` for an empty item of the comma-separated list.
pub(crate) fn parse(text: &str) -> Result<Option<Peer>, String> {
    let text = text.trim();
    if text.is_empty() {
        return Ok(None);
    }
    match text.split_once('=') {
        Some((id, addr)) => {
            let id = id.trim().parse().map_err(|error: InvalidNodeId| error.to_string())?;
            Ok(Some(Peer { id: Some(id), addr: args::node_address(addr)? }))
        }
        None => Ok(Some(Peer { id: None, addr: args::node_address(text)? })),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peer_is_parsed_with_or_without_id() {
        let of = |text| parse(text).unwrap().map(|peer| (peer.id.map(|id| id.to_string()), peer.addr));
        let named = Some((Some("node-2".to_owned()), "host:4002".to_owned()));
        for text in ["node-2=host:4002", " node-2 = http://host:4002/"] {
            assert_eq!(of(text), named, "{text}");
        }
        for text in ["http://node2:4000", "node2:4000", " http://node2:4000/ "] {
            assert_eq!(of(text), Some((None, "node2:4000".to_owned())), "{text}");
        }
        assert_eq!(of(" "), None);
        for text in ["=host:1", "a b=host:1", "node-2=host", "http://host", "https://host:1"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
