//! The typed results, for responses that a healthy node does not give.

use std::{assert_matches, fs};

use serde_json::json;

use super::mock::{Act, Mock};
use crate::{BackupError, Condition, Current, KeyError, KeyFileError, Keyring, Lifetime};

#[tokio::test]
async fn failed_condition_reports_absence_only_if_the_node_does() {
    let mock = Mock::start();
    let client = mock.client();
    client.put("a", "").await.unwrap();
    for (body, expected) in [
        (json!({ "value_base64": "/w==", "version": 7 }), Current::Present { value: vec![0xff].into(), version: 7 }),
        (json!({ "value": null, "version": null }), Current::Absent),
        (json!({ "value": null, "version": 7, "omitted": true }), Current::Unreported),
        (json!({ "value": null, "version": null, "earlier": true }), Current::Unreported),
        (json!("the page of a proxy"), Current::Unreported),
    ] {
        mock.script([Act::Reply(412, body.to_string().into())]);
        let result = client.compare_and_put("a", "", Condition::Version(1), Lifetime::Unlimited).await;
        assert_eq!(result.unwrap(), Err(expected));
    }
}

#[tokio::test]
async fn invalid_backup_leaves_the_earlier_file() {
    let mock = Mock::start();
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("backup");
    fs::write(&path, backup(1)).unwrap();
    for body in [&b""[..], b"netbelt\x1a\x01", b"<html>", &[b"netbelt\x1a\x01", &[0; 50][..]].concat()] {
        mock.script([Act::Reply(200, body.to_vec())]);
        let error = mock.client().save_backup(&path).await.unwrap_err();
        assert_matches!(error, BackupError::Interrupted(_), "{error}");
    }
    assert_matches!(mock.client().save_backup(dir.path()).await, Err(BackupError::Write(..)));
    assert_eq!((fs::read(&path).unwrap(), fs::read_dir(&dir).unwrap().count()), (backup(1), 1));
}

#[tokio::test]
async fn interrupted_backup_is_resumed_only_by_its_own_transfer() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("backup");
    let response = |header: &str, length: usize, body: &[u8]| {
        Act::Raw([format!("HTTP/1.1 200 X\r\n{header}content-length: {length}\r\n\r\n").as_bytes(), body].concat())
    };
    let first = backup(1);
    let start = |header| response(header, first.len(), &first[..40]);
    let rest = |header| response(header, first.len() - 40, &first[40..]);
    let own = "netbelt-transfer: a\r\n";
    for (script, keys) in [
        (vec![start(own), Act::Close, Act::Reply(503, Vec::new()), rest(own)], 1),
        (vec![start(own), rest("netbelt-transfer: b\r\n")], 2),
        (vec![start(own), Act::Reply(410, Vec::new())], 2),
        (vec![start("")], 2),
    ] {
        let mock = Mock::start();
        let resumes = script.len() - 1;
        mock.script(script.into_iter().chain([Act::Reply(200, backup(2))]));
        mock.client().save_backup(&path).await.unwrap();
        assert_eq!(fs::read(&path).unwrap(), backup(keys));
        assert_eq!(mock.heads("GET /snapshot?resume=a&offset=40 ").len(), resumes);
    }
}

/// Returns a backup with valid checksums, whose only chunk announces `keys`.
fn backup(keys: u64) -> Vec<u8> {
    let step = |crc: u32, _| (crc >> 1) ^ ((crc & 1) * 0x82f6_3b78);
    let crc =
        |bytes: &[u8]| (!bytes.iter().fold(!0, |crc, byte| (0..8).fold(crc ^ u32::from(*byte), step))).to_be_bytes();
    let header = [&b"netbelt\x1a\x01"[..], &[0; 17]].concat();
    let chunk = [&[0; 22][..], &keys.to_be_bytes()].concat();
    let count = 1_u64.to_be_bytes();
    let total = crc(&[&crc(&chunk)[..], &count].concat());
    [&header[..], &crc(&header), &[0, 0, 0, 30], &crc(&chunk), &chunk, &[0; 4], &count, &total].concat()
}

#[tokio::test]
async fn backup_replaces_no_other_file_and_no_keys_with_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("backup");
    for (earlier, keys, expected) in [
        (b"a secret key".to_vec(), 1, "other"),
        (backup(1), 0, "keys"),
        (backup(0)[..70].to_vec(), 0, "keys"),
        (backup(0), 0, "saved"),
        (Vec::new(), 0, "saved"),
        (backup(2), 1, "saved"),
    ] {
        let mock = Mock::start();
        mock.script([Act::Reply(200, backup(keys))]);
        fs::write(&path, &earlier).unwrap();
        let (outcome, content) = match mock.client().save_backup(&path).await {
            Ok(_) => ("saved", backup(keys)),
            Err(BackupError::OtherFile(_)) => ("other", earlier),
            Err(BackupError::WouldLoseKeys(_)) => ("keys", earlier),
            Err(error) => panic!("{error}"),
        };
        assert_eq!((outcome, fs::read(&path).unwrap(), fs::read_dir(&dir).unwrap().count()), (expected, content, 1));
    }
}

#[test]
fn keyring_needs_a_key() {
    assert_matches!(Keyring::from_files([""; 0]), Err(KeyFileError::Keyring(KeyError::Empty)));
    assert_matches!(Keyring::from_text(""), Err(KeyError::Empty));
}
