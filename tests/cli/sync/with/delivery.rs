//! The way from a source to its backup: the releases of both sides, the connection, and the states of the backup's directory.

use super::*;

const TARGETS: [&str; 2] = ["host/b", "web:b"];

fn site_with_file() -> Site {
    let site = Site::new();
    site.shell("mkdir docs; echo 1 >docs/a");
    site
}

/// Returns the inode and the ctime of `path`, and of each entry below it.
fn stamps(site: &Site, path: &str) -> Vec<(String, u64, i64, i64)> {
    let stamp = |path: &str| {
        let found = site.path(path).symlink_metadata().unwrap();
        (path.to_owned(), found.ino(), found.ctime(), found.ctime_nsec())
    };
    site.shell(&format!("find {path} | sort")).split(' ').map(stamp).collect()
}

#[test]
fn agent_of_the_previous_release_gets_no_run() {
    let site = site_with_file();
    let greeting = r#"{"sync_peer":1,"version":"0.8.0"}"#;
    site.set_ssh(&format!(
        "[ \"$1\" = -G ] && exit; cd host; bin/sync-peer agent | {{ read -r _; echo '{greeting}'; cat; }}"
    ));
    site.run("once docs --with web:b --send-only").expect(5).expect_stderr(&["is version 0.8.0", "add --bring"]);
    assert!(!site.path("host/b").exists());
}

#[test]
fn source_of_the_previous_release_is_refused_before_a_change() {
    let site = site_with_file();
    site.back_up("");
    let settings = r#"{"rate":null,"keep":{"secs":1,"nanos":0},"max_size":1,"keeps_copies":null,"yes_delete":null,"has_guard":true,
        "compresses":false,"is_once":true,"direction":"send_only","rules":[],"limits":{},"reports_progress":false}"#;
    let start = format!(
        r#"{{"folder":"docs","mode":448,"id":"{}","place":{{"name":"a","place":"a:/docs"}},"settings":{settings},"local_rules":[],
        "standby_rules":[],"identity":null}}"#,
        "1".repeat(64)
    );
    let at_rest = format!(r#"{{"query":"at_rest","settings":{settings}}}"#);
    let before = stamps(&site, "b");
    for (dir, order) in [("b", &*start), ("b", &at_rest), ("b", r#"{"query":"compare","rules":[]}"#), ("new", &start)] {
        let lines = format!("{:?}\n{}\n", dir.as_bytes(), order.replace('\n', ""));
        fs::write(site.path("lines"), lines).unwrap();
        let error = site.shell("cat lines | { host/bin/sync-peer agent 2>&1 || echo code $?; } | tail -n 2");
        assert!(error.contains("add --bring") && error.ends_with("code 6"), "{error}");
    }
    assert_eq!(stamps(&site, "b"), before);
    assert!(!site.path("new").exists());
}

#[test]
fn no_engine_runs_in_a_backup() {
    let site = site_with_file();
    site.back_up("");
    let before = stamps(&site, "b");
    for line in
        ["once b --no-discovery --peer 127.0.0.1:1", "once b --with other", "once mirror --with b --receive-only"]
    {
        let result = site.run(line);
        assert!(result.code != Some(0) && result.stderr.contains("backup"), "{result:?}");
        assert_eq!(stamps(&site, "b"), before, "{line}");
    }
}

#[test]
fn directory_with_another_peer_becomes_a_backup_only_without_it() {
    let site = site_with_file();
    site.once("docs", "b").expect(0);
    site.once("third/", "b").expect(0);
    let before = stamps(&site, "b");
    let message = site.run("once docs --with b --send-only").expect(5).stderr;
    assert_eq!(stamps(&site, "b"), before);
    let advice = message.split_once("Run sync-peer ").and_then(|(_, rest)| rest.split_once(" there"));
    let (untrust, _) = advice.unwrap_or_else(|| panic!("{message}"));
    site.run(untrust).expect(0);
    site.back_up("");
}

#[test]
fn runs_survive_a_new_id_and_damaged_settings() {
    for damage in [
        "host/bin/sync-peer init b --new-id",
        "echo x >b/.sync/folder.json; host/bin/sync-peer init b --new-id --folder docs",
        "echo x >b/.sync/folder.json",
        "rm b/.sync/folder.json",
        "echo x >b/.sync/key; printf '\\377' >b/.sync/peers.jsonl; echo x >b/.sync/limits.json",
    ] {
        let site = site_with_file();
        site.back_up("");
        site.shell(damage);
        site.run("restore out . --with b").expect(0);
        assert_eq!(site.shell("cat out/a; rm b/.sync/limits.json; echo 2 >docs/a"), "1");
        // The backup may have lost the record of its source.
        site.back_up("--prefer here");
        assert_eq!(site.runs("b", 1), ["complete"; 2], "{damage}");
        site.run("verify b").expect(0);
    }
}

#[test]
fn runs_survive_a_format_that_the_previous_release_has_reset() {
    let site = site_with_file();
    site.back_up("");
    site.shell(
        r#"sed 's/"format":2/"format":1/; s/,"source":"[0-9a-f]*"//' b/.sync/folder.json >f; mv f b/.sync/folder.json"#,
    );
    site.back_up("");
    assert_eq!(site.runs("b", 1), ["complete"; 2]);
}

#[test]
fn unchanged_night_rewrites_no_setting() {
    for target in TARGETS {
        let site = site_with_file();
        let night = || {
            site.run(&format!("once docs --with {target} --send-only --keep 9d --ignore x")).expect(0);
            stamps(&site, "host/b/.sync/*.json* host/b/.sync/key host/b/.sync/closed host/b/.sync/pinned* host/b/a")
        };
        assert_eq!(night(), night());
    }
}

#[test]
fn stopped_run_keeps_the_files_that_have_arrived() {
    for target in TARGETS {
        let site = Site::new();
        site.shell("mkdir docs; for n in $(seq 100); do head -c 10000 /dev/urandom >docs/$n; done");
        let line = ["once", "docs", "--with", target, "--send-only", "--rate", "100KiB"];
        let mut process = Process::start(site.command(&line));
        eventually("ten files", || {
            let arrived = site.shell("find host/b/.sync -type f -size 10000c 2>/dev/null | wc -l");
            if arrived.parse::<u32>().unwrap() >= 10 { Ok(()) } else { Err(arrived) }
        });
        process.signal("INT");
        process.wait_for_exit();
        let kept = site.files("host/b").split(' ').count();
        assert!((5..100).contains(&kept), "{target}: {kept}");
    }
}

#[test]
fn run_goes_on_after_its_agent_is_killed() {
    let site = Site::new();
    site.shell("mkdir docs; head -c 500000 /dev/urandom >docs/a");
    let mut process =
        Process::start(site.command(&["once", "docs", "--with", "web:b", "--send-only", "--rate", "1MiB"]));
    site.wait_for("host/b/.sync/peers.jsonl");
    signal(fs::read_to_string(site.path("sessions")).unwrap().trim().parse().unwrap(), "KILL");
    process.err.line_with("lost the connection to web:b");
    assert_eq!(process.wait_for_exit().code(), Some(0));
    site.shell("cmp docs/a host/b/a");
}

#[test]
fn compress_shrinks_what_ssh_carries() {
    let site = Site::new();
    site.shell("mkdir docs; yes text | head -c 1000000 >docs/a");
    site.set_ssh("[ \"$1\" = -G ] && exit; tee carried | host/bin/sync-peer agent");
    for (options, range) in [("--with web:plain", 1_000_000..1_100_000), ("--with web:small --compress", 0..100_000)] {
        site.run(&format!("once docs --send-only {options}")).expect(0);
        assert!(range.contains(&site.path("carried").metadata().unwrap().len()), "{options}");
    }
}
