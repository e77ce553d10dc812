//! The typed results, for responses that a healthy node does not give.

use std::fs;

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
    let (mock, dir) = (Mock::start(), tempfile::tempdir().unwrap());
    let path = dir.path().join("backup");
    fs::write(&path, "earlier").unwrap();
    for body in [&b""[..], b"netbelt\x1a\x01", b"<html>", &[b"netbelt\x1a\x01", &[0; 50][..]].concat()] {
        mock.script([Act::Reply(200, body.to_vec())]);
        let error = mock.client().save_backup(&path).await.unwrap_err();
        assert!(matches!(error, BackupError::Interrupted(_)), "{error}");
    }
    assert!(matches!(mock.client().save_backup(dir.path()).await, Err(BackupError::Write(..))));
    assert_eq!((fs::read_to_string(&path).unwrap().as_str(), fs::read_dir(&dir).unwrap().count()), ("earlier", 1));
}

#[test]
fn keyring_needs_a_key() {
    assert!(matches!(Keyring::from_files([""; 0]), Err(KeyFileError::Keyring(KeyError::Empty))));
    assert!(matches!(Keyring::from_text(""), Err(KeyError::Empty)));
}
