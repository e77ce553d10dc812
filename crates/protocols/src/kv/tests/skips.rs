//! Requests that skip versions.

use netbelt_wire::versions::MAX_SKIP;

use crate::kv::entry::Entry;
use crate::kv::{EncodedRequest, SessionRequest, State};

const NOW: u64 = 1_800_000_000_000_000;

#[test]
fn skip_never_lowers_version() {
    let mut state = State::default();
    for target in [NOW, 5] {
        let request = EncodedRequest::skip_to(target).into_bytes();
        assert_eq!(Entry::decode(request), Ok(Entry::Skip(target)));
        state.apply_entry(Entry::Skip(target), true);
        assert_eq!(state.store().version(), NOW);
    }
}

#[test]
fn skip_beyond_exact_numbers_is_rejected() {
    let request = EncodedRequest::skip_to(MAX_SKIP + 1);
    assert!(SessionRequest::decode(request.into_bytes()).is_err());
}
