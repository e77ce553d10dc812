//! Node names.

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::str::FromStr;

use thiserror::Error;

/// The name of a node: 1 to [`NodeId::MAX_LEN`] printable ASCII characters other than `=`, `,` and `/`.
///
/// The operator chooses the name, such as `n1` or a host name. It is stored inline, so that the type is `Copy`.
#[derive(Clone, Copy, Eq)]
pub struct NodeId {
    len: u8,
    name: [u8; Self::MAX_LEN],
}

impl NodeId {
    /// Maximum length in bytes, the same as for a DNS label.
    pub const MAX_LEN: usize = 63;

    #[inline]
    pub fn as_str(&self) -> &str {
        std::str::from_utf8(&self.name[..usize::from(self.len)]).expect("a node id is ASCII")
    }

    /// Returns the id `n1`, `n2`, ... of a simulated node.
    pub fn numbered(number: usize) -> Self {
        format!("n{number}").parse().expect("n and a number is a node id")
    }
}

#[derive(Debug, Error)]
#[error(
    "'{0}' cannot name a node: use 1 to {max} printable ASCII characters without spaces, '=', ',' or '/'",
    max = NodeId::MAX_LEN
)]
pub struct InvalidNodeId(String);

impl FromStr for NodeId {
    type Err = InvalidNodeId;

    fn from_str(text: &str) -> Result<Self, InvalidNodeId> {
        let fits = !text.is_empty() && text.len() <= Self::MAX_LEN;
        if !fits || !text.bytes().all(|b| b.is_ascii_graphic() && !b"=,/".contains(&b)) {
            return Err(InvalidNodeId(text.chars().take(80).collect::<String>().escape_debug().to_string()));
        }
        let mut name = [0; Self::MAX_LEN];
        name[..text.len()].copy_from_slice(text.as_bytes());
        Ok(Self { len: text.len() as u8, name })
    }
}

impl PartialEq for NodeId {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl PartialOrd for NodeId {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for NodeId {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        // Compare the first eight bytes as one integer. That takes one instruction, and most names differ there. Short names are padded
        // with zeros, which does not affect the order, because no name contains a zero byte.
        const HEAD: usize = size_of::<u64>();
        let head = |id: &Self| u64::from_be_bytes(*id.name.first_chunk().expect("a name has room for eight bytes"));
        let is_whole = self.name[HEAD - 1] == 0;
        match head(self).cmp(&head(other)) {
            Ordering::Equal if !is_whole => self.name[HEAD..].cmp(&other.name[HEAD..]),
            order @ (Ordering::Less | Ordering::Equal | Ordering::Greater) => order,
        }
    }
}

/// Hashes the name without its zero padding. This speeds up the model checker, which spends much of its time hashing node ids.
impl Hash for NodeId {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.name[..usize::from(self.len)].hash(hasher);
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl fmt::Debug for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::NodeId;

    #[test]
    fn node_ids_sort_like_their_names() {
        let names = ["a", "n1", "n10", "n2", "node-001", "node-0010", "node-0011", "node-002", "o"];
        for (i, one) in names.iter().enumerate() {
            for (j, other) in names.iter().enumerate() {
                let [a, b] = [one, other].map(|name| name.parse::<NodeId>().unwrap());
                assert_eq!(a.cmp(&b), i.cmp(&j), "{one} and {other}");
                assert_eq!(a == b, i == j, "{one} and {other}");
            }
        }
    }
}
