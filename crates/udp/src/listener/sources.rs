//! Counts packets and bytes per source address.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;

use netbelt_base::address::canonical;
use netbelt_base::helpers::counted;
use serde::Serialize;

/// Maximum number of sources for which a listener keeps separate statistics.
const UDP_SOURCES: usize = 10_000;
/// Number of sources listed in the final report of a listener, busiest first.
const UDP_SOURCES_SHOWN: usize = 100;

/// Traffic per source. Only the first `UDP_SOURCES` sources get their own entry, and all others share one counter. A flood from forged
/// addresses therefore needs no extra memory.
#[derive(Debug, Default)]
pub struct Sources {
    known: BTreeMap<SocketAddr, Amount>,
    others: Amount,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
struct Amount {
    packets: u64,
    bytes: u64,
}

impl Amount {
    fn add(&mut self, more: Self) {
        self.packets += more.packets;
        self.bytes += more.bytes;
    }
}

impl Sources {
    pub(super) fn record(&mut self, from: SocketAddr, bytes: usize) {
        let has_room = self.known.len() < UDP_SOURCES;
        let amount = match self.known.get_mut(&from) {
            Some(amount) => amount,
            None if has_room => self.known.entry(from).or_default(),
            None => &mut self.others,
        };
        amount.add(Amount { packets: 1, bytes: bytes as u64 });
    }

    /// Returns a table of the busiest sources, with one total for all other sources.
    pub fn table(&self) -> Table {
        let mut all: Vec<_> = self.known.iter().collect();
        all.sort_by_key(|(_, amount)| std::cmp::Reverse(amount.packets));
        let (shown, rest) = all.split_at(all.len().min(UDP_SOURCES_SHOWN));
        let mut others = self.others;
        for (_, amount) in rest {
            others.add(**amount);
        }
        let sources =
            shown.iter().map(|(from, amount)| Source { from: canonical(**from).to_string(), amount: **amount });
        Table { sources: sources.collect(), others: Some(others).filter(|others| others.packets > 0) }
    }
}

/// The table of sources in the summary.
#[derive(Debug, Serialize)]
pub struct Table {
    sources: Vec<Source>,
    #[serde(rename = "other_sources", skip_serializing_if = "Option::is_none")]
    others: Option<Amount>,
}

#[derive(Debug, Serialize)]
struct Source {
    from: String,
    #[serde(flatten)]
    amount: Amount,
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let width = self.sources.iter().map(|source| source.from.len()).max().unwrap_or_default();
        let rows = self.sources.iter().map(|source| (source.from.as_str(), source.amount));
        for (from, Amount { packets, bytes }) in rows.chain(self.others.map(|others| ("all others", others))) {
            writeln!(f, "{from:width$}  {}, {}", counted(packets, "packet"), counted(bytes, "byte"))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn source_table_lists_busiest_sender_first() {
        let mut sources = Sources::default();
        let addr = |number: usize| SocketAddr::from(([127, 0, (number >> 8) as u8, number as u8], 5));
        let all = UDP_SOURCES + 10;
        for number in 0..all {
            sources.record(addr(number), 2);
        }
        sources.record(addr(7), 3);
        assert_eq!(sources.known.len(), UDP_SOURCES);
        let table = sources.table();
        assert_eq!((table.sources[0].from.as_str(), table.sources[0].amount.bytes), ("127.0.0.7:5", 5));
        let others = table.others.unwrap();
        assert_eq!(table.sources.len() as u64 + 1 + others.packets, all as u64 + 1);
        assert_eq!(others.bytes, 2 * others.packets);
        assert_eq!(table.to_string().lines().count(), UDP_SOURCES_SHOWN + 1);
    }
}
