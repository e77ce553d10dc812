//! Checks the majority calculations against etcd's vectors for simple and joint quorums.
//!
//! netbelt changes one member at a time, so it has no joint quorums. The tests still use the joint vectors: they compute the majority of
//! each of the two voter sets, and combine the results.

use std::collections::{BTreeMap, BTreeSet};

use netbelt_wire::quorum::{majority, reached_by_majority};

use super::transcript::{Case, read};
use super::{print_uncaptured, vectors};

#[test]
fn majority_calculations_match_etcd_test_vectors() {
    let Some(folder) = vectors("etcd-raft/quorum") else { return };
    let mut checked = 0;
    for file in ["majority_commit.txt", "majority_vote.txt", "joint_commit.txt", "joint_vote.txt"] {
        for case in read(&folder.join(file)) {
            let expected = case.output.last().unwrap_or_else(|| panic!("{}: no answer", case.location));
            let actual = match case.command.as_str() {
                "committed" => committed(&case),
                "vote" => vote(&case),
                other => panic!("{}: unknown command {other}", case.location),
            };
            assert_eq!(actual, expected.trim_start_matches("<empty majority quorum>"), "{}", case.location);
            checked += 1;
        }
    }
    print_uncaptured(&format!("{checked} quorums: all answers match"));
    assert!(checked > 100, "the files hold {checked} cases only");
}

/// Maps each voter to its value in the list option `key`. etcd lists the values in the order of the voters (options `cfg` and `cfgj`).
fn values_by_voter<'a>(case: &'a Case, key: &str) -> BTreeMap<&'a str, &'a str> {
    let voters = case.list("cfg").into_iter().chain(case.list("cfgj")).flatten().filter(|voter| *voter != "zero");
    let mut seen = BTreeSet::new();
    let each = voters.filter(|voter| seen.insert(*voter)).zip(case.list(key));
    each.filter_map(|(voter, value)| Some((voter, value?))).collect()
}

/// Returns the voter sets of a test case. A joint configuration has two sets, and either may be empty.
fn halves(case: &Case) -> Vec<Vec<&str>> {
    let half = |key| case.list(key).into_iter().flatten().filter(|voter| *voter != "zero").collect();
    if case.option("cfgj").is_some() { vec![half("cfg"), half("cfgj")] } else { vec![half("cfg")] }
}

fn committed(case: &Case) -> String {
    let indices = values_by_voter(case, "idx");
    let index = |voter: &&str| indices.get(voter).map_or(0, |index| index.parse::<u64>().expect("an index"));
    let reached = halves(case).into_iter().filter_map(|half| reached_by_majority(half.iter().map(index)));
    reached.min().map_or("∞".to_owned(), |index| index.to_string())
}

fn vote(case: &Case) -> String {
    let votes = values_by_voter(case, "votes");
    let results: Vec<_> = halves(case).iter().map(|half| vote_result(half, &votes)).collect();
    let result = if results.contains(&Some(false)) {
        "VoteLost"
    } else if results.contains(&None) {
        "VotePending"
    } else {
        "VoteWon"
    };
    result.to_owned()
}

/// Returns whether a majority of `voters` voted yes, or `None` if that is still undecided. Without any voters, the result is true.
fn vote_result(voters: &[&str], votes: &BTreeMap<&str, &str>) -> Option<bool> {
    let count = |vote| voters.iter().filter(|voter| votes.get(**voter).copied() == vote).count();
    let needed = if voters.is_empty() { 0 } else { majority(voters.len()) };
    if count(Some("y")) >= needed {
        Some(true)
    } else if count(Some("y")) + count(None) < needed {
        Some(false)
    } else {
        None
    }
}
