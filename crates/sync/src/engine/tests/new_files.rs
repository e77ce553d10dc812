//! Ignored content stays at home while it is under a path without a rule for a moment.

use std::time::Duration;

use super::{LONG, SHORT};
use crate::sim::net::{Net, path};

const fn ms(milliseconds: u64) -> Duration {
    Duration::from_millis(milliseconds)
}

fn net_with_ignored_file() -> Net {
    Net::with_files(2, &[(".syncignore", ".env\n"), (".env", "secret"), ("a", "1"), ("d/a", "1")], LONG)
}

/// Returns the paths of all events, so that not even a name or a hash goes unnoticed.
fn logged(net: &mut Net) -> String {
    let paths = net.engine_mut(1).whole_history().unwrap().paths();
    paths.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
}

/// Returns the time until the peer has the text at `at`.
fn delay(net: &mut Net, at: &str, text: &str) -> Duration {
    let began = net.now;
    assert!(net.run_until(3 * LONG, |net| net.tree(1).get(at).is_some_and(|there| there == text)), "{at}");
    net.now - began
}

#[test]
fn temporary_file_of_ignored_file_is_never_published() {
    let mut net = net_with_ignored_file();
    let before = logged(&mut net);
    let slow = ["sedAb3xYz", "XXa1b2c3", "d/tmp.Ab3xYz", "d/out.temp", ".env.new", "..env.Ab3xYz", ".env-2"];
    for (name, time) in slow.map(|name| (name, ms(2900))).into_iter().chain([(".env.tmp", LONG), ("next", ms(150))]) {
        // Together, the saves take longer than any file waits.
        for _ in 0..20 {
            net.save(0, name, "secret");
            net.run(time);
            net.rename(0, name, ".env");
            net.run(ms(1));
        }
        assert_eq!(logged(&mut net), before);
    }
}

#[test]
fn file_waits_only_if_it_may_be_temporary() {
    let mut net = net_with_ignored_file();
    for (at, most) in
        [("a", 0), ("d/new", 0), ("d/page.tmpl", 0), ("new", 200), (".env.example", 3000), ("d/a.tmp", 3000)]
    {
        net.save(0, at, "2");
        assert_eq!(delay(&mut net, at, "2"), ms(most), "{at}");
    }
}

#[test]
fn new_file_that_keeps_changing_is_sent() {
    for (at, seconds) in [("new", 2), ("state.tmp", 10), ("new/log", 1)] {
        let mut net = net_with_ignored_file();
        for round in 0..=10 * seconds {
            net.save(0, at, &round.to_string());
            net.run(ms(100));
        }
        assert!(net.tree(1).contains_key(at), "{at}");
    }
}

#[test]
fn copied_directory_waits_for_rules_that_come_last() {
    for is_one_large_file in [false, true] {
        let mut net = Net::new(2);
        net.run(SHORT);
        net.save(0, "p/.env", "secret");
        net.save(0, "p/src/0", "");
        for part in 0..10 {
            net.run(ms(400));
            net.engine_mut(0).hurry();
            if is_one_large_file {
                net.append_unclosed(0, &path("p/src/0"), &vec![1; 1100 << 10]).unwrap();
            } else {
                net.save(0, &format!("p/src/{part}.c"), "text");
            }
        }
        net.save(0, "p/.syncignore", ".env\n");
        net.run(LONG);
        assert!(logged(&mut net).starts_with("p p/.syncignore p/src p/src/0"), "{}", logged(&mut net));
    }
}

#[test]
fn directory_that_is_filled_forever_is_sent() {
    let mut net = Net::new(2);
    net.run(SHORT);
    for frame in 0..77 {
        net.save(0, &format!("frames/{frame}"), "text");
        net.run(ms(400));
    }
    assert!(net.tree(1).contains_key("frames/70"));
}

#[test]
fn first_scan_and_moved_directory_do_not_wait() {
    let mut net = Net::new(2);
    net.stop(0, true);
    net.save(0, "d/a", "1");
    net.run(ms(300));
    net.start_and_sync(0, Duration::ZERO);
    assert_eq!(delay(&mut net, "d/a", "1"), Duration::ZERO);
    net.save(0, ".syncignore", "outside\n");
    net.save(0, "outside/a", "2");
    net.run(SHORT);
    net.rename(0, "outside", "moved");
    assert_eq!(delay(&mut net, "moved/a", "2"), Duration::ZERO);
}

#[test]
fn copy_is_followed_without_a_watcher() {
    let mut net = Net::with_files(2, &[("a", "1")], SHORT);
    net.engine_mut(0).set_unwatched([crate::merge::RelPath::root()].into());
    let mut copy = |name: &str, text: &str| {
        let engine = net.peers[0].engine.take(); // no change is reported
        net.save(0, name, text);
        net.peers[0].engine = engine;
        if name == "new/.env" {
            net.engine_mut(0).scan_all();
        }
        net.run(ms(300));
    };
    copy("new/.env", "secret");
    for number in 0..10 {
        copy(&format!("new/d/{number}"), "text");
    }
    copy("new/.syncignore", ".env\n");
    net.run(LONG);
    assert!(net.tree(1).contains_key("new/d/9") && !logged(&mut net).contains(".env"));
}
