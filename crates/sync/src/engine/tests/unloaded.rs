//! Tests of events that are only on the disk, and of the checkpoint.

use std::time::Duration;

use super::{LONG, SHORT};
use crate::engine::read_log;
use crate::folder::FileSystem;
use crate::merge::RelPath;
use crate::sim::net::{Net, id, path};

fn create_and_delete(net: &mut Net, directory: &str) {
    for number in 0..50 {
        net.save(0, &format!("{directory}/{number}"), &format!("{directory} {number}"));
    }
    net.run(LONG);
    net.remove(0, directory);
    net.run(LONG);
}

fn with_history() -> Net {
    let mut net = Net::with_files(2, &[("kept", "text")], SHORT);
    create_and_delete(&mut net, "d");
    net
}

#[track_caller]
fn assert_matches_log(net: &mut Net) {
    let log = read_log(&net.peers[1].disk.editor(), true).unwrap();
    assert!(net.engine(1).history().tree().iter().eq(log.tree().iter()));
    let history = net.engine_mut(1).whole_history().unwrap();
    assert!(history.events().eq(log.events()));
    assert!(log.paths().iter().all(|path| history.tree().heads(path) == log.tree().heads(path)));
}

#[test]
fn old_events_stay_on_disk_after_restart() {
    let mut net = with_history();
    net.stop(1, true);
    net.start(1);
    assert_eq!(net.engine(1).history().count(), 103);
    assert!(net.engine(1).history().loaded() < 20);
    assert_matches_log(&mut net);
}

#[test]
fn new_file_replaces_unloaded_deletion() {
    let mut net = with_history();
    assert_eq!(net.engine(0).history().tree().heads(&path("d/17")), []);
    net.save(0, "d/17", "again");
    net.run(LONG);
    assert_matches_log(&mut net);
    assert_eq!(net.engine(1).history().tree().heads(&path("d/17")).len(), 1);
}

#[test]
fn unloaded_versions_can_be_restored_and_forgotten() {
    let mut net = with_history();
    net.restore_previous(0, "d/17");
    net.run(LONG);
    assert_eq!(net.agreed()["d/17"], "d 17");
    create_and_delete(&mut net, "e");
    net.engine_mut(0).forget(&path("d/18")).unwrap().unwrap();
    create_and_delete(&mut net, "f");
    net.stop(1, true);
    net.start(1);
    assert_eq!(net.engine(1).history().forgotten().len(), 1);
}

/// An earlier release continues the log, and leaves the checkpoint as it is.
#[test]
fn outdated_damaged_or_foreign_checkpoint_changes_nothing() {
    let mut net = with_history();
    let name = RelPath::private("checkpoint");
    let outdated = net.peers[1].disk.contents(&name);
    create_and_delete(&mut net, "d");
    let mut other = Net::with_files(2, &[("else", "text")], SHORT);
    create_and_delete(&mut other, "d");
    let mut damaged = outdated.clone();
    damaged[200] ^= 1;
    let unusable = [damaged, outdated[..100].to_vec(), Vec::new(), other.peers[1].disk.contents(&name)];
    for bytes in [outdated.clone()].into_iter().chain(unusable) {
        net.stop(1, true);
        let disk = net.peers[1].disk.editor();
        disk.remove_file(&name).unwrap();
        disk.write_at(&disk.create(&name).unwrap(), &bytes, 0).unwrap();
        net.start(1);
        assert_eq!(net.engine(1).history().is_whole(), bytes != outdated);
        assert_matches_log(&mut net);
        net.start_and_sync(1, LONG);
        assert!(net.engine(1).is_in_step(id(0)) && disk.contents(&name) != bytes);
    }
}

#[test]
fn old_events_stay_on_disk_after_kill_at_rest_and_after_a_query() {
    let mut net = with_history();
    net.stop(1, false);
    net.start(1);
    assert!(net.engine(1).history().loaded() < 20);
    net.run(LONG);
    assert_matches_log(&mut net);
    net.run(SHORT);
    assert!(net.engine(1).history().loaded() < 20);
}

#[test]
fn damaged_old_events_fail_only_the_request_for_them() {
    let mut net = with_history();
    net.peers[1].disk.damage(&RelPath::private("events-000001.jsonl.zst"));
    let error = net.engine_mut(1).forget(&path("d/1")).unwrap().unwrap_err();
    assert!(error.to_string().contains("events-000001"), "{error}");
    net.save(1, "kept", "edit");
    net.run(LONG);
    assert_eq!(net.agreed()["kept"], "edit");
}

#[test]
#[ignore = "slow"]
fn kill_or_full_disk_during_compaction_loses_no_event() {
    for (step, is_killed) in (0..30).flat_map(|step| [(step, true), (step, false)]) {
        let mut net = Net::with_files(2, &[("kept", "text")], LONG);
        for number in 0..20 {
            net.save(0, &format!("{number}"), "text");
        }
        assert!(net.run_until(LONG, |net| net.engine(1).compact_at.is_some()));
        if is_killed {
            net.peers[1].disk.stop_after(step);
        } else {
            net.peers[1].disk.set_space(300 * step);
        }
        net.run(SHORT);
        net.stop(1, false);
        net.peers[1].disk.heal();
        net.start(1);
        assert_eq!(net.engine(1).history().count(), 21, "{step} {is_killed}");
        assert_matches_log(&mut net);
    }
}

#[test]
#[ignore = "slow"]
fn further_work_postpones_compaction_for_a_limited_time() {
    let mut net = Net::new(2);
    for number in 0..2000 {
        net.save(0, &format!("d/{number}"), "");
    }
    assert!(net.run_until(LONG, |net| net.engine(1).files() == 2000 && net.engine(1).compact_at.is_some()));
    let compacted = (1..10).find(|number| {
        net.save(0, &format!("e{number}"), "");
        net.run(Duration::from_millis(450));
        net.engine(1).compact_at.is_none()
    });
    assert_eq!(compacted, Some(5));
}
