//! Parses the `--peer` option.

use netbelt_wire::node_id::{InvalidNodeId, NodeId};

use crate::tools::replica_node::peer;

/// A member from the `--peer` option.
#[derive(Clone, Debug)]
pub(super) struct Peer {
    pub(super) id: NodeId,
    pub(super) addr: String,
    /// True if the peer was given as `HOST:PORT`, without `ID=`. Its host name then serves as its ID.
    pub(super) is_bare: bool,
}

/// Parses `ID=HOST:PORT`, or `HOST:PORT` with the host as the ID. Returns `None` for an empty item of the comma-separated list.
pub(super) fn parse(text: &str) -> Result<Option<Peer>, String> {
    let Some(peer::Peer { id, addr }) = peer::parse(text)? else { return Ok(None) };
    let host = || {
        addr.rsplit_once(':')
            .map_or(&addr[..], |(host, _)| host)
            .parse()
            .map_err(|error: InvalidNodeId| error.to_string())
    };
    Ok(Some(Peer { id: id.map_or_else(host, Ok)?, is_bare: id.is_none(), addr }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peer_parser_accepts_spaces_and_urls() {
        let of = |text| parse(text).unwrap().map(|peer| (peer.id.to_string(), peer.addr, peer.is_bare));
        let named = Some(("n2".to_owned(), "host:7002".to_owned(), false));
        for text in ["n2=host:7002", " n2 = host:7002 ", "n2=http://host:7002", "n2=http://host:7002/"] {
            assert_eq!(of(text), named, "{text}");
        }
        let bare = Some(("node2".to_owned(), "node2:3000".to_owned(), true));
        for text in ["node2:3000", " node2:3000", "http://node2:3000"] {
            assert_eq!(of(text), bare, "{text}");
        }
        assert!(of(" ").is_none());
        assert!(parse("n2=host").unwrap_err().contains("HOST:PORT"));
    }
}
