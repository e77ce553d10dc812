//! Data directories of `bully-elect`.

use super::{json_lines, sample_text, unpack};
use crate::common::electors::Electors;

#[test]
fn bully_elect_continues_above_stored_term() {
    assert_electors_open("bully-elect");
    assert_electors_open("0.2.0/bully");
    assert_electors_open("0.3.0/bully");
}

fn assert_electors_open(sample: &str) {
    let before = json_lines(&sample_text(sample, "status.json"))[0]["term"].as_u64().unwrap();
    let electors = Electors::of(3, &["--quorum", "--moved"]);
    unpack(sample, electors.dir());
    let term = electors.started().wait_for(3);
    assert!(before > 1000 && term > before, "term {term} after {before}");
}
