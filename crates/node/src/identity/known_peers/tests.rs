//! Tests of how a node stores, accepts and rejects peers.

use std::{assert_matches, fs};

use super::*;
use crate::identity::boot_history::Boot;

const OWN_INCARNATION: RandomId = RandomId(1);

fn hello(cluster: Option<u64>, incarnation: u64) -> Hello {
    Hello {
        cluster: cluster.map(RandomId),
        incarnation: RandomId(incarnation),
        starts: starts(1, &[1]),
        proof: None,
        has_begun: true,
        knows: None,
    }
}

fn starts(number: u64, marks: &[u64]) -> BootHistory {
    let marks: Vec<_> = marks.iter().map(|mark| RandomId(*mark).to_string()).collect();
    format!("{number} {}", marks.join(",")).parse().unwrap()
}

fn try_open(dir: &Path) -> Result<KnownPeers, DataDirError> {
    KnownPeers::open(dir, "n1", OWN_INCARNATION, starts(1, &[1]))
}

fn open(dir: &Path) -> KnownPeers {
    try_open(dir).unwrap()
}

fn new_node() -> (tempfile::TempDir, KnownPeers) {
    let dir = tempfile::tempdir().unwrap();
    let known = open(dir.path());
    (dir, known)
}

const ANY: Option<&MemberAddr> = Some(&MemberAddr { addr: String::new(), incarnation: None });

#[test]
fn peer_is_rejected_if_its_data_directory_changes() {
    let dir = tempfile::tempdir().unwrap();
    open(dir.path()).meet("n2", &hello(None, 7), ANY).unwrap();
    let again = open(dir.path());
    again.meet("n2", &hello(None, 7), ANY).unwrap();
    let error = again.meet("n2", &hello(None, 8), ANY).unwrap_err();
    assert_matches!(error, PeerRejected::OtherIncarnation { .. });
    assert!(
        again.may_take_name("n2", RandomId(7))
            && !again.may_take_name("n2", RandomId(8))
            && again.may_take_name("n3", RandomId(8))
    );
    assert!(error.to_string().contains("docs/recovery.md, 'A lost data directory'"), "{error}");
}

#[test]
fn peer_is_rejected_if_it_runs_on_copied_directory() {
    let dir = tempfile::tempdir().unwrap();
    let of = |number, marks: &[u64]| Hello { starts: starts(number, marks), ..hello(Some(99), 7) };
    let known = open(dir.path());
    known.set_cluster(RandomId(99)).unwrap();
    known.meet("n2", &of(1, &[1]), ANY).unwrap();
    known.meet("n2", &of(4, &[4, 3, 2, 1]), ANY).expect("it was started where nobody met it");
    let known = open(dir.path());
    let copies = [of(1, &[1]), of(3, &[3, 2, 1]), of(4, &[14, 3, 2, 1]), of(5, &[15, 14, 3, 2, 1])];
    for copy in &copies {
        for member in [ANY, None] {
            let error = known.meet("n2", copy, member).unwrap_err();
            assert_matches!(error, PeerRejected::OtherPast { start: 4, .. }, "{error}");
            assert!(error.to_string().contains("Stop this copy"), "{error}");
        }
    }
    known.meet("n2", &of(4, &[4, 3, 2, 1]), ANY).unwrap();
    known.meet("n2", &of(5, &[5, 4, 3, 2, 1]), None).expect("this node's members may be older");
    assert!(known.meet("n2", &of(4, &[4, 3, 2, 1]), ANY).is_err());
    // Removing the member and adding it again lets it return with a new directory.
    known.set_members(&BTreeMap::from([("n1", true)])).unwrap();
    known.set_members(&BTreeMap::from([("n1", true), ("n2", false)])).unwrap();
    known.meet("n2", &hello(None, 8), ANY).unwrap();
}

#[test]
fn old_peers_file_is_upgraded_when_peer_connects() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("peers.json");
    fs::write(&file, r#"{"format":1,"cluster":null,"peers":{"n2":{"incarnation":"0000000000000007"}}}"#).unwrap();
    assert_matches!(open(dir.path()).meet("n2", &hello(None, 8), ANY), Err(PeerRejected::OtherIncarnation { .. }));
    open(dir.path()).meet("n2", &hello(None, 7), ANY).unwrap();
    assert!(fs::read_to_string(&file).unwrap().starts_with(r#"{"format":2,"#));
    let copy = Hello { starts: starts(1, &[2]), ..hello(None, 7) };
    assert_matches!(open(dir.path()).meet("n2", &copy, ANY), Err(PeerRejected::OtherPast { .. }));
}

#[test]
fn new_node_can_reuse_name_of_removed_node() {
    let (dir, known) = new_node();
    known.set_cluster(RandomId(99)).unwrap();
    known.meet("n2", &hello(Some(99), 7), ANY).unwrap();
    known.set_members(&BTreeMap::from([("n1", true), ("n3", true)])).unwrap();
    let known = open(dir.path());
    assert_matches!(known.meet("n2", &hello(Some(99), 7), None), Err(PeerRejected::Removed { .. }));
    known.set_members(&BTreeMap::from([("n1", true), ("n2", false), ("n3", true)])).unwrap();
    known.meet("n2", &hello(None, 8), ANY).expect("added again, with an empty directory");
    assert_matches!(known.meet("n2", &hello(Some(99), 7), ANY), Err(PeerRejected::OtherIncarnation { .. }));
}

/// A node must remember a peer even before the peer appears in its configuration. Otherwise it would not notice if the peer lost its data.
#[test]
fn peer_identity_is_stored_at_first_contact() {
    let (dir, known) = new_node();
    known.set_cluster(RandomId(99)).unwrap();
    known.meet("n2", &hello(Some(99), 7), None).unwrap();
    known.set_members(&BTreeMap::from([("n1", false), ("n3", true)])).unwrap();
    known.meet("n2", &hello(Some(99), 7), None).expect("an older configuration does not remove it");
    known.set_members(&BTreeMap::from([("n1", false), ("n2", true), ("n3", true)])).unwrap();
    let known = open(dir.path());
    assert_matches!(known.meet("n2", &hello(None, 8), ANY), Err(PeerRejected::OtherIncarnation { .. }));
    known.meet("n2", &hello(Some(99), 7), ANY).unwrap();
    known.set_members(&BTreeMap::from([("n1", true), ("n3", true)])).unwrap();
    assert_matches!(known.meet("n2", &hello(Some(99), 7), None), Err(PeerRejected::Removed { .. }));
}

#[test]
fn member_is_accepted_again_if_its_removal_is_rolled_back() {
    let (_dir, known) = new_node();
    known.meet("n2", &hello(None, 7), ANY).unwrap();
    known.set_members(&BTreeMap::from([("n1", true)])).unwrap();
    known.set_members(&BTreeMap::from([("n1", true), ("n2", true)])).unwrap();
    assert_matches!(known.meet("n2", &hello(None, 8), ANY), Err(PeerRejected::OtherIncarnation { .. }));
    known.meet("n2", &hello(None, 7), ANY).unwrap();
}

/// A member may be removed and added again with a new data directory while this node is down. This node sees only the final configuration.
#[test]
fn cluster_configuration_overrides_stored_peer_identity() {
    let (_dir, known) = new_node();
    known.meet("n2", &hello(None, 7), ANY).unwrap();
    let member = MemberAddr::of("127.0.0.1:1#0000000000000008");
    assert_eq!((member.addr.as_str(), member.incarnation), ("127.0.0.1:1", Some(RandomId(8))));
    assert_matches!(known.meet("n2", &hello(None, 7), Some(&member)), Err(PeerRejected::OtherIncarnation { .. }));
    known.meet("n2", &hello(None, 8), Some(&member)).unwrap();
    assert_matches!(known.meet("n2", &hello(None, 7), ANY), Err(PeerRejected::OtherIncarnation { .. }));
    for text in ["", "127.0.0.1:1", "a:1#b", "127.0.0.1:1#0000000000000008"] {
        assert_eq!(MemberAddr::of(text).to_string(), text);
    }
}

#[test]
fn unknown_node_is_accepted_only_with_matching_cluster_id() {
    let (dir, known) = new_node();
    assert_matches!(known.meet("n4", &hello(None, 7), None), Err(PeerRejected::NotAMember { .. }));
    assert_matches!(known.meet("n4", &hello(Some(99), 7), None), Err(PeerRejected::NotAMember { .. }));
    known.set_cluster(RandomId(99)).unwrap();
    assert_matches!(known.meet("n4", &hello(None, 7), None), Err(PeerRejected::NotAMember { .. }));
    assert_matches!(known.meet("n4", &hello(Some(98), 7), ANY), Err(PeerRejected::OtherCluster { .. }));
    known.meet("n4", &hello(Some(99), 7), None).unwrap();
    assert_matches!(known.set_cluster(RandomId(98)), Err(PeerRejected::OtherCluster { .. }));
    assert_eq!(open(dir.path()).hello("n5", None), hello(Some(99), OWN_INCARNATION.0));
}

#[test]
fn peer_is_rejected_if_its_identity_cannot_be_stored() {
    let (dir, known) = new_node();
    fs::create_dir(dir.path().join("peers.json.tmp")).unwrap(); // makes the write fail
    assert_matches!(known.meet("n2", &hello(None, 7), ANY), Err(PeerRejected::Forgetful { .. }));
    fs::remove_dir(dir.path().join("peers.json.tmp")).unwrap();
    known.meet("n2", &hello(None, 8), ANY).expect("nobody remembers the first");
}

#[test]
fn newer_or_damaged_peers_file_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("peers.json");
    fs::write(&file, r#"{"format":3,"whatever":"it holds"}"#).unwrap();
    assert_matches!(try_open(dir.path()), Err(DataDirError::Newer { path, format: 3, .. }) if path == file);
    for damaged in ["", "{", r#"{"format":1,"cluster":"12","peers":{}}"#] {
        fs::write(&file, damaged).unwrap();
        assert_matches!(try_open(dir.path()), Err(DataDirError::Damaged { .. }), "{damaged}");
    }
}

#[test]
fn node_reports_rejection_until_peer_accepts_it() {
    let (_dir, known) = new_node();
    assert_eq!(known.refusal(), None);
    known.refused_by("n2", Some("first"));
    known.refused_by("n2", Some("no"));
    assert_eq!(known.refusal().as_deref(), Some("refused by n2: no"));
    known.refused_by("n2", None);
    assert_eq!(known.refusal(), None);
}

/// Returns the identity message of a peer without data. `knows` is the data directory id that this peer has stored for n1.
fn new_node_hello(incarnation: u64, knows: Option<u64>) -> Hello {
    let knows = knows.map(|incarnation| Known { incarnation: RandomId(incarnation), start: Some(1) });
    Hello { has_begun: false, knows, ..hello(None, incarnation) }
}

fn waiting(dir: &Path, peers_have_no_data: bool) -> KnownPeers {
    let peers = BTreeSet::from(["n2".to_owned(), "n3".to_owned()]);
    let known = open(dir);
    if known.has_waited() { known } else { known.waiting_for(peers, peers_have_no_data) }
}

fn receive_hello(known: &KnownPeers, peer: &str, hello: &Hello) -> Result<(), PeerRejected> {
    let result = known.meet(peer, hello, ANY);
    known.record_hello(peer, hello);
    result
}

#[test]
fn new_node_starts_after_all_peers_confirm_its_identity() {
    let dir = tempfile::tempdir().unwrap();
    let known = waiting(dir.path(), false);
    receive_hello(&known, "n2", &new_node_hello(7, None)).unwrap();
    receive_hello(&known, "n3", &new_node_hello(8, Some(OWN_INCARNATION.0))).unwrap();
    assert!(known.is_new() && known.hello("n2", None).knows.is_some_and(|knows| knows.incarnation == RandomId(7)));
    assert!(known.refusal().is_some_and(|why| why.contains("waits for n2") && why.contains("docs/operation.md")));
    // A restart discards the peers' confirmations that the cluster is new, but keeps the ids of the peers' data directories.
    let known = waiting(dir.path(), false);
    receive_hello(&known, "n2", &new_node_hello(7, Some(OWN_INCARNATION.0))).unwrap();
    assert!(known.is_new());
    receive_hello(&known, "n3", &Hello { has_begun: true, ..new_node_hello(8, Some(OWN_INCARNATION.0)) }).unwrap();
    assert!(!known.is_new() && known.refusal().is_none());
    let known = waiting(dir.path(), false);
    assert!(!known.is_new(), "it has begun for ever");
    for (peer, incarnation) in [("n2", 17), ("n3", 18)] {
        let error = receive_hello(&known, peer, &new_node_hello(incarnation, None)).unwrap_err();
        assert_matches!(error, PeerRejected::Emptied { .. }, "{error}");
        let expected = format!(
            "{peer} has a new, empty data directory, and n1 has data. Keep the data directory of n1, and see docs/recovery.md, 'A \
             lost data directory'"
        );
        assert_eq!(error.to_string(), expected);
    }
    receive_hello(&known, "n2", &new_node_hello(7, None)).expect("it may have crashed before it had begun");
}

#[test]
fn new_cluster_does_not_start_if_any_node_has_data() {
    let dir = tempfile::tempdir().unwrap();
    let known = waiting(dir.path(), true);
    receive_hello(&known, "n2", &new_node_hello(7, Some(OWN_INCARNATION.0))).unwrap();
    receive_hello(&known, "n3", &Hello { knows: new_node_hello(8, Some(70)).knows, ..hello(Some(99), 8) }).unwrap();
    known.record_unreachable("n3");
    let why = known.refusal().unwrap();
    for text in ["n3 has data of cluster 0000000000000063", "Keep the data directory of n3", "docs/recovery.md"] {
        assert!(why.contains(text), "{why}");
    }
    assert!(known.is_new());
    // Second case: n4 has data but is not a listed peer (it may have joined later). Its data must still stop a new cluster from forming.
    let dir = tempfile::tempdir().unwrap();
    let known = waiting(dir.path(), true);
    drop(known.meet("n4", &hello(Some(99), 9), None).unwrap_err());
    known.record_hello("n4", &hello(Some(99), 9));
    for peer in ["n2", "n3"] {
        receive_hello(&known, peer, &new_node_hello(7, Some(OWN_INCARNATION.0))).unwrap();
    }
    assert!(known.is_new());
}

#[test]
fn peer_that_missed_cluster_start_can_join_later() {
    let dir = tempfile::tempdir().unwrap();
    let known = waiting(dir.path(), true);
    receive_hello(&known, "n2", &new_node_hello(7, Some(OWN_INCARNATION.0))).unwrap();
    assert!(known.is_new(), "n3 has not been asked");
    known.record_unreachable("n3");
    assert!(!known.is_new());
    let known = waiting(dir.path(), false);
    assert!(!known.is_new());
    receive_hello(&known, "n3", &new_node_hello(8, None)).expect("it is awaited");
    assert_matches!(receive_hello(&known, "n3", &new_node_hello(9, None)), Err(PeerRejected::Emptied { .. }));
    assert!(matches!(
        receive_hello(&waiting(dir.path(), false), "n3", &new_node_hello(9, None)),
        Err(PeerRejected::Emptied { .. })
    ));
}

/// A node sends the ids of only its last 256 starts. It may restart more than 256 times between two connections to a peer. Even then, the
/// peer must not mistake the node's data directory for an outdated copy.
#[test]
fn peer_is_accepted_after_hundreds_of_restarts() {
    let dir = tempfile::tempdir().unwrap();
    let mine = tempfile::tempdir().unwrap();
    let known = open(dir.path());
    let first = starts(1, &[1]);
    known.meet("n2", &Hello { starts: first, ..hello(None, 7) }, ANY).unwrap();
    let mut latest = None;
    for mark in 1..=600 {
        latest = Some(BootHistory::begin(mine.path(), RandomId(mark)).unwrap());
    }
    let n2 = KnownPeers::open(mine.path(), "n2", RandomId(7), latest.unwrap()).unwrap();
    let unasked = n2.hello("n1", None);
    assert_matches!(known.meet("n2", &unasked, ANY), Err(PeerRejected::OtherPast { start: 1, .. }));
    let boot_to_prove = n2.boot_to_prove(&known.hello("n2", None));
    assert_eq!(boot_to_prove, Some(1));
    let copy = Hello { proof: Some(Boot { number: 1, id: RandomId(5) }), ..unasked };
    assert!(known.meet("n2", &copy, ANY).is_err());
    known.meet("n2", &n2.hello("n1", boot_to_prove), ANY).unwrap();
    assert_eq!(n2.boot_to_prove(&known.hello("n2", None)), None, "the latest is known now");
}

#[test]
fn copied_directory_is_accepted_if_operator_allows_it() {
    let (dir, known) = new_node();
    let of = |number, marks: &[u64]| Hello { starts: starts(number, marks), ..hello(None, 7) };
    known.meet("n2", &of(2, &[2, 1]), ANY).unwrap();
    assert!(known.meet("n2", &of(2, &[12, 1]), ANY).is_err());
    assert!(known.vouch("n2").unwrap() && !known.vouch("n3").unwrap());
    let known = open(dir.path());
    assert!(known.meet("n2", &hello(None, 8), ANY).is_err(), "another directory is another matter");
    known.meet("n2", &of(2, &[12, 1]), ANY).unwrap();
    assert!(known.meet("n2", &of(2, &[2, 1]), ANY).is_err());
}

#[test]
fn old_boot_ids_are_kept_while_any_member_needs_them() {
    let dir = tempfile::tempdir().unwrap();
    let many: Vec<_> = (1..=1000).rev().collect();
    let mine = {
        let marks: Vec<_> = many.iter().map(|mark| format!("\"{}\"", RandomId(*mark))).collect();
        fs::write(
            dir.path().join("starts.json"),
            format!(r#"{{"format":1,"number":1000,"marks":[{}]}}"#, marks.join(",")),
        )
        .unwrap();
        BootHistory::begin(dir.path(), RandomId(1001)).unwrap()
    };
    let known = KnownPeers::open(dir.path(), "n1", OWN_INCARNATION, mine).unwrap();
    known.set_members(&BTreeMap::from([("n1", true), ("n2", true), ("n3", true)])).unwrap();
    let remembers = |incarnation, start| {
        let knows = Some(Known { incarnation: OWN_INCARNATION, start: Some(start) });
        Hello { knows, ..hello(None, incarnation) }
    };
    let oldest = |known: &KnownPeers| (1..).find(|number| known.hello("n2", Some(*number)).proof.is_some());
    known.meet("n2", &remembers(7, 1001), ANY).unwrap();
    assert_eq!(oldest(&known), Some(1), "n3 has not spoken");
    known.meet("n3", &remembers(8, 600), ANY).unwrap();
    assert_eq!(oldest(&known), Some(600));
}

#[test]
fn elector_accepts_empty_directory_only_from_listed_address() {
    let dir = tempfile::tempdir().unwrap();
    let known = open(dir.path()).with_membership(Membership::Fixed);
    let meet = |hello: &Hello| known.meet("n2", hello, Some(&MemberAddr::of("a:1")));
    let old = hello(None, 2);
    let empty = Hello { has_begun: false, ..hello(None, 3) };
    meet(&old).unwrap();
    known.record_voter("n2").unwrap();
    assert_matches!(meet(&empty), Err(PeerRejected::Emptied { .. }));
    known.record_dialled("n2", &empty);
    meet(&empty).unwrap();
    assert_matches!(meet(&old), Err(PeerRejected::OtherIncarnation { .. }));
    known.assume_voter("n2").unwrap();
    assert!(known.has_lost_votes("n2"));
    known.record_voter("n2").unwrap();
    assert!(!known.has_lost_votes("n2"));
}
