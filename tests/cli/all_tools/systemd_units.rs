//! Tests of the systemd units, without a running systemd.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

fn read(path: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).unwrap()
}

fn tools() -> &'static Path {
    Path::new(env!("CARGO_BIN_EXE_raft-node")).parent().unwrap()
}

/// Returns the values of all lines `name=VALUE`.
fn values<'a>(unit: &'a str, name: &str) -> Vec<&'a str> {
    unit.lines().filter_map(|line| line.strip_prefix(name)?.strip_prefix('=')).collect()
}

#[track_caller]
fn assert_unset(path: &str, settings: &[(&str, &str)]) {
    let unit = read(path);
    for (name, victim) in settings {
        assert!(values(&unit, name).is_empty(), "{name} in {path} breaks {victim}");
    }
}

#[test]
fn bully_elect_unit_does_not_restrict_how_command_runs() {
    let settings = [
        ("MemoryDenyWriteExecute", "JIT compilers"),
        ("SystemCallArchitectures", "32-bit programs"),
        ("SystemCallFilter", "sandboxes and profilers"),
        ("RestrictNamespaces", "sandboxes"),
        ("ProtectKernelTunables", "sandboxes that mount /proc"),
        ("ProtectKernelLogs", "sandboxes that mount /proc"),
        ("ProtectHostname", "sandboxes that mount /proc"),
        ("LockPersonality", "setarch"),
        ("RestrictAddressFamilies", "CAN and vsock"),
        ("UMask", "the readers of the command's files"),
    ];
    assert_unset("systemd/bully-elect.service", &settings);
    assert_unset("systemd/bully-elect@.service", &settings);
}

#[test]
fn sync_peer_units_allow_every_directory_of_user() {
    let settings = [
        ("RestrictSUIDSGID", "setgid directories"),
        ("DynamicUser", "the owner of the files"),
        ("PrivateTmp", "directories in /var/tmp"),
        ("ProtectSystem", "directories in /etc and /usr/local"),
        ("ProtectHome", "directories in /home"),
    ];
    assert_unset("systemd/sync-peer@.service", &settings);
    assert_unset("systemd/user/sync-peer@.service", &settings);
}

#[test]
fn steps_of_guide_create_files_that_unit_reads() {
    let etc = tempfile::tempdir().unwrap();
    let moved = |text: &str| text.replace("/etc/", &format!("{}/", etc.path().display()));
    let guide = read("docs/production.md");
    let steps = guide.split_once("The store serves").unwrap().0.lines().filter_map(|line| line.strip_prefix("    "));
    let needs_machine = |step: &&str| ["apt ", "scp ", "systemctl "].iter().any(|program| step.contains(program));
    let steps: Vec<_> = steps.filter(|step| !needs_machine(step)).collect();
    let path = format!("{}:{}", tools().display(), std::env::var("PATH").unwrap());
    let output = Command::new("sh").args(["-ec", &moved(&steps.join("\n"))]).env("PATH", path).output().unwrap();
    assert!(output.status.success(), "{output:?}");

    let unit = moved(&read("systemd/raft-node.service"));
    let settings = fs::read_to_string(values(&unit, "EnvironmentFile")[0]).unwrap();
    assert_eq!(values(&settings, "NODE_ID"), ["n1"]);
    let key = fs::read_to_string(values(&unit, "LoadCredential")[0].split_once(':').unwrap().1).unwrap();
    assert!(key.contains("PRIVATE KEY"));
}

#[test]
fn systemd_accepts_every_line_of_units() {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("systemd");
    // A container may lack this directory. The manager of a user needs none, and reads the same settings, except for one.
    let as_user = !Path::new("/run/systemd").exists();
    for source in [source.join("user"), source] {
        let dir = tempfile::tempdir().unwrap();
        // systemd would split the checkout's path at a space.
        let bin = dir.path().join("bin");
        std::os::unix::fs::symlink(tools(), &bin).unwrap();
        let mut units: Vec<PathBuf> = Vec::new();
        for entry in fs::read_dir(source).unwrap().map(Result::unwrap).filter(|entry| entry.path().is_file()) {
            let text = fs::read_to_string(entry.path()).unwrap();
            let text = if as_user { text.replace("\nDynamicUser=yes", "") } else { text };
            let unit = dir.path().join(entry.file_name());
            fs::write(&unit, text.replace("ExecStart=/usr/local/bin", &format!("ExecStart={}", bin.display())))
                .unwrap();
            units.push(unit);
        }
        if !crate::common::has(&["systemd-analyze"]) || !crate::common::system::can_show_proc() {
            return;
        }
        let mut analyze = crate::common::system::with_proc(Command::new("systemd-analyze"));
        if as_user {
            analyze.arg("--user").env("XDG_RUNTIME_DIR", dir.path());
        }
        let output = analyze.args(["verify", "--man=no"]).args(&units).output().unwrap();
        // An unknown setting is only a warning, which names the file. Warnings about the units of this machine do not count.
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success() && !stderr.contains(dir.path().to_str().unwrap()), "{stderr}");
    }
}
