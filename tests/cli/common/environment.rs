//! Hides the settings of the user who runs the tests from their child processes.

use std::ffi::OsStr;
use std::process::Command;

/// The starts of the names of variables that change what netbelt, git or a shell does.
const REMOVED: &[&str] = &[
    "ADVERTISE",
    "BASH_ENV",
    "CDPATH",
    "CLICOLOR",
    "COLUMNS",
    "DATA_DIR",
    "DHT_BOOTSTRAP",
    "ETCD",
    "GIT_",
    "INSECURE",
    "JOIN",
    "LANGUAGE",
    "LISTEN",
    "MAX_DATA",
    "MAX_HISTORY",
    "NATS_",
    "NETBELT_BIN",
    "NETBELT_CERT_",
    "NETBELT_CREDENTIALS",
    "NETBELT_KEY_FILE",
    "NETBELT_PASSWORD",
    "NETBELT_TRUSTED_CA_FILE",
    "NETBELT_USER",
    "NODE_ID",
    "NOTIFY_SOCKET",
    "NO_COLOR",
    "PEER",
    "PORT",
    "PROMPT_COMMAND",
    "RAFT_",
    "REPLICA_",
    "RUST_LOG",
    "SERVER_NAMES",
];

const FIXED: &[(&str, &str)] = &[
    ("GIT_CONFIG_GLOBAL", "/dev/null"),
    ("GIT_CONFIG_NOSYSTEM", "1"),
    ("XDG_CONFIG_HOME", concat!(env!("CARGO_TARGET_TMPDIR"), "/config")), // git reads ignore rules there
    ("LC_ALL", "C"),
    ("no_proxy", "*"),
];

/// Leaves the variables alone that the test has set or removed.
pub(super) fn isolate(command: &mut Command) {
    let is_inherited = |command: &Command, name: &OsStr| command.get_envs().all(|(own, _)| own != name);
    for (name, value) in FIXED {
        if is_inherited(command, name.as_ref()) {
            command.env(name, value);
        }
    }
    for (name, _) in std::env::vars_os() {
        if REMOVED.iter().any(|start| name.to_string_lossy().starts_with(start)) && is_inherited(command, &name) {
            command.env_remove(name);
        }
    }
}
