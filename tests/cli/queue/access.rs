//! Tests of permissions and credentials files.

use std::fs;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ed25519_dalek::{Signer, SigningKey};
use serde_json::{Value, json};

use super::pool;
use super::server::Nats;
use crate::common::run;

#[test]
fn missing_permission_is_named_and_exits_with_5() {
    let user = |name, permissions| format!("{{ user: {name}, password: x, permissions: {{ {permissions} }} }}");
    let users = [
        user("noapi", r#"publish: ["worker-pool.>"]"#),
        user("deaf", r#"subscribe: ["other"]"#),
        user("nopull", r#"publish: { deny: ["$JS.API.CONSUMER.MSG.NEXT.>"] }"#),
        user("nojobs", r#"publish: { deny: ["worker-pool.q.jobs.*"] }"#),
        user("sender", r#"publish: ["worker-pool.>", "$JS.API.STREAM.INFO.*", "$JS.API.STREAM.MSG.GET.*"]"#),
    ];
    let settings = format!("jetstream {{ store_dir: store }}\nauthorization {{ users: [{}] }}", users.join(","));
    let Some(nats) = Nats::with_settings(&settings) else { return };
    let run_as = |user: &str, subcommand: &str, arguments: &[&str]| {
        run(pool(&[&[subcommand, &format!("nats://{user}:x@{}/q", nats.address())], arguments].concat()))
    };
    for user in ["noapi", "deaf", "nojobs"] {
        run_as(user, "submit", &[":::", "a"]).expect(5).expect_stderr(&["Permissions Violation"]);
    }
    run_as("nopull", "work", &["true"]).expect(5).expect_stderr(&["CONSUMER.MSG.NEXT"]);
    run_as("nopull", "runs", &[]).expect(5).expect_stderr(&["CONSUMER.MSG.NEXT"]);
    run_as("sender", "submit", &[":::", "b"]).expect(0);
}

/// Encodes a key of NATS: Base32 of the prefix, the key, and their CRC-16/XMODEM.
fn encode(prefix: &[u8], key: &[u8]) -> String {
    let mut bytes = [prefix, key].concat();
    let step = |crc: u16, _| if crc & 0x8000 == 0 { crc << 1 } else { (crc << 1) ^ 0x1021 };
    let crc = bytes.iter().fold(0, |crc, byte| (0..8).fold(crc ^ (u16::from(*byte) << 8), step));
    bytes.extend(crc.to_le_bytes());
    let bit = |at: usize| usize::from(bytes.get(at / 8).is_some_and(|byte| byte & (0x80 >> (at % 8)) != 0));
    let digit = |at: usize| (at..at + 5).fold(0, |digit, at| digit * 2 + bit(at));
    (0..bytes.len() * 8).step_by(5).map(|at| char::from(b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567"[digit(at)])).collect()
}

/// Returns a key and its public name, which starts with the letter `role`.
fn identity(role: u8, seed: u8) -> (SigningKey, String) {
    let key = SigningKey::from_bytes(&[seed; 32]);
    let name = encode(&[(role - b'A') << 3], key.verifying_key().as_bytes());
    (key, name)
}

fn jwt((key, issuer): &(SigningKey, String), subject: &str, claims: &Value) -> String {
    let parts =
        [json!({ "typ": "JWT", "alg": "ed25519-nkey" }), json!({ "iss": issuer, "sub": subject, "nats": claims })];
    let signed = parts.map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
    format!("{signed}.{}", URL_SAFE_NO_PAD.encode(key.sign(signed.as_bytes()).to_bytes()))
}

#[test]
fn credentials_file_logs_in() {
    let operator = identity(b'O', 1);
    let system = identity(b'A', 2);
    let account = identity(b'A', 3);
    let user = identity(b'U', 4);
    let limits =
        json!({ "subs": -1, "data": -1, "payload": -1, "conn": -1, "disk_storage": -1, "streams": -1, "consumer": -1 });
    let settings = format!(
        "jetstream {{ store_dir: store }}\noperator: \"{}\"\nsystem_account: {2}\nresolver: MEMORY\nresolver_preload {{ {2}: \"{1}\", {3}: \"{4}\" }}",
        jwt(&operator, &operator.1, &json!({ "type": "operator", "version": 2 })),
        jwt(&operator, &system.1, &json!({ "type": "account", "version": 2 })),
        system.1,
        account.1,
        jwt(&operator, &account.1, &json!({ "type": "account", "version": 2, "limits": limits })),
    );
    let Some(nats) = Nats::with_settings(&settings) else { return };
    let token = jwt(&account, &user.1, &json!({ "type": "user", "version": 2, "subs": -1, "data": -1, "payload": -1 }));
    let block = |name, text| format!("-----BEGIN {name}-----\n{text}\n------END {name}------\n\n");
    for (file, seed) in [("right", 4), ("wrong", 5)] {
        let seed = encode(&[0x95, 0], &[seed; 32]); // the letters SU
        fs::write(nats.path(file), block("NATS USER JWT", token.clone()) + &block("USER NKEY SEED", seed)).unwrap();
    }
    nats.run("submit", &["--creds", "right", ":::", "a"]).expect(0);
    let _worker = nats.worker(&["--creds", "right", "echo"]);
    let mut results = nats.command("results", &["--follow"]);
    results.env("NATS_CREDS", "right");
    assert_eq!(run(results).expect(0).stdout, "a\n");
    for (file, code) in [("wrong", 5), ("settings", 2), ("missing", 6)] {
        nats.run("runs", &["--creds", file]).expect(code).expect_stderr(&["--creds"]);
    }
}
