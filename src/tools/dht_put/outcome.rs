//! Summarises how the nodes responded to a request to store a value.

use serde_json::{Map, Value, json};

use crate::kademlia::{Refusal, Stored};
use crate::tools::counted;

/// Returns a JSON object that counts the nodes by their outcome of a put. The keys are `stored`, the error code of a rejection, `missing`
/// (the node confirmed the write but did not return the item) and `silent` (the node did not respond).
pub(super) fn outcomes(stored: &Stored) -> Value {
    let refused = stored.refused.iter().map(|(code, count)| (code.to_string(), *count));
    let all = [("stored".to_owned(), stored.copies)]
        .into_iter()
        .chain(refused)
        .chain([("missing".to_owned(), stored.missing), ("silent".to_owned(), stored.silent)]);
    Value::Object(all.filter(|(_, count)| *count > 0).map(|(what, count)| (what, json!(count))).collect::<Map<_, _>>())
}

/// Returns, as text, how many nodes had each outcome.
pub(super) fn text(stored: &Stored) -> String {
    let mut text = format!("stored on {}", counted(stored.copies as u64, "node"));
    for (code, count) in &stored.refused {
        text += &format!(", rejected by {count} ({code}: {})", reason(*code));
    }
    if stored.missing > 0 {
        text += &format!(", {} confirmed it but did not keep it", stored.missing);
    }
    if stored.silent > 0 {
        text += &format!(", {} did not answer", stored.silent);
    }
    text
}

/// Returns the meaning of an error code (BEPs 5 and 44).
const fn reason(code: i64) -> &'static str {
    match code {
        Refusal::SERVER => "the node is full or has a problem",
        Refusal::PROTOCOL => "invalid token or arguments",
        Refusal::UNKNOWN_METHOD => "does not store values",
        Refusal::TOO_BIG => "value too large",
        Refusal::BAD_SIGNATURE => "invalid signature",
        Refusal::SALT_TOO_BIG => "salt too large",
        Refusal::CAS_MISMATCH => "has another value",
        Refusal::SEQ_TOO_OLD => "has a newer value",
        _ => "unknown reason",
    }
}
