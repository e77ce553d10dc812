//! Tests that this build opens everything that earlier builds have stored. `tests/data/make.sh` describes the samples.

mod bully;
mod cluster;
mod conversion;
mod dht;
mod etcd;
mod pool;
mod raft;
mod recordings;
mod replica;
mod service;
mod sync;

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

use crate::common::run;

fn sample_path(sample: &str, name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data").join(sample).join(name)
}

fn sample_text(sample: &str, name: &str) -> String {
    fs::read_to_string(sample_path(sample, name)).unwrap()
}

fn json_lines(text: &str) -> Vec<Value> {
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn unpack(sample: &str, to: &Path) {
    let mut tar = Command::new("tar");
    tar.args(["--no-same-owner", "-xzpf"]).arg(sample_path(sample, "data.tar.gz")).current_dir(to);
    run(tar).expect(0);
}

/// Copies files of a sample, with the mode that the tools give to secrets.
fn copy(sample: &str, names: &[&str], to: &Path) {
    for name in names {
        fs::copy(sample_path(sample, name), to.join(name)).unwrap();
        fs::set_permissions(to.join(name), fs::Permissions::from_mode(0o600)).unwrap();
    }
}

/// Replaces a port or a path in an unpacked file.
fn edit(file: &Path, from: &str, to: &str) {
    let text = fs::read_to_string(file).unwrap();
    assert!(text.contains(from), "{text}");
    fs::write(file, text.replace(from, to)).unwrap();
}

fn in_dir(mut command: Command, dir: &Path, arguments: &[&str]) -> Command {
    command.args(arguments).current_dir(dir).env("XDG_DATA_HOME", dir).env("XDG_STATE_HOME", dir);
    command
}
