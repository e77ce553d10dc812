//! The releases that work together with this one.

/// The oldest release that a cluster node or `sync-peer --with` accepts as a peer.
pub const OLDEST_PEER: &str = "0.8.0";

/// Returns true if `release` precedes [`OLDEST_PEER`], or is no release number.
pub fn is_too_old(release: &str) -> bool {
    let numbers = |text: &str| text.split(['.', '-', '+']).map_while(|part| part.parse().ok()).collect::<Vec<u32>>();
    numbers(release) < numbers(OLDEST_PEER)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn releases_compare_as_numbers() {
        for release in ["0.1.0", "0.7.0", "0.7.12", "", "unknown"] {
            assert!(is_too_old(release), "{release}");
        }
        for release in ["0.8.0", "0.10.0", "1.0.0", "0.9.0-rc1", env!("CARGO_PKG_VERSION")] {
            assert!(!is_too_old(release), "{release}");
        }
    }
}
