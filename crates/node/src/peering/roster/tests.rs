//! Tests how two nodes compare their settings.

use super::*;

#[test]
fn only_differing_settings_are_reported() {
    let ours = Settings(vec![("nodes", "1,2,3".to_owned()), ("timeout", "1500ms".to_owned())]);
    assert!(ours.differences(&ours.to_string()).is_empty());
    assert_eq!(ours.differences("timeout=2s; nodes=1,2,3; more=1"), ["timeout is 2s there and 1500ms here"]);
    assert_eq!(ours.differences("").len(), 2);
    let changes =
        Settings(vec![("rule", "vote".to_owned()), ("timeout", "2s".to_owned()), (CHANGES, "yes".to_owned())]);
    assert!(changes.differences("rule=vote; timeout=1s").is_empty());
    assert_eq!(changes.differences("rule=lowest; timeout=1s"), ["rule is lowest there and vote here"]);
    let old = Settings(vec![("rule", "vote".to_owned()), ("timeout", "1s".to_owned())]);
    assert!(old.differences(&changes.to_string()).is_empty());
    let named = Settings(vec![("nodes", "3".to_owned()), (NAMES, "a,b,c".to_owned())]);
    assert!(named.differences("nodes=3").is_empty(), "it does not know all names yet");
    assert_eq!(named.differences("nodes=3; names=a,b,d"), ["names is a,b,d there and a,b,c here"]);
}
