//! Paths in JSON output. A path that is not UTF-8 is written both as readable text and in Base64, as in the event log.

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD as BASE64;
use netbelt_wire::hex;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::merge::RelPath;

/// A path in a message or a record.
#[derive(Clone, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(super) struct Name(pub(super) RelPath);

impl TryFrom<String> for Name {
    type Error = String;

    fn try_from(digits: String) -> Result<Self, String> {
        path_of(&digits).map(Self)
    }
}

impl From<Name> for String {
    fn from(name: Name) -> Self {
        hex::of(name.0.as_bytes())
    }
}

pub(super) fn path_of(hexadecimal: &str) -> Result<RelPath, String> {
    let bytes = hex::parse(hexadecimal.as_bytes())?;
    if bytes.is_empty() { Ok(RelPath::root()) } else { RelPath::new(bytes).map_err(|bad| bad.to_string()) }
}

/// Builds a JSON object with the fields `event` and `path`, followed by the fields of `rest`.
pub fn path_event(event: &str, path: &RelPath, rest: Value) -> Value {
    let mut object = json!({ "event": event });
    put_path(&mut object, "path", path);
    if let (Value::Object(object), Value::Object(rest)) = (&mut object, rest) {
        object.extend(rest);
    }
    object
}

/// Stores `path` in `object` under `key`. If the path is not UTF-8, also stores it in Base64 under `{key}_b64`.
pub fn put_path(object: &mut Value, key: &str, path: &RelPath) {
    match str::from_utf8(path.as_bytes()) {
        Ok(text) if !path.is_root() => object[key] = text.into(),
        Ok(_) => object[key] = path.to_string().into(),
        Err(_) => {
            object[key] = path.to_string().into();
            object[format!("{key}_b64")] = BASE64.encode(path.as_bytes()).into();
        }
    }
}

/// Returns the `path` field of a JSON object, formatted for display.
pub fn display_path(object: &Value) -> String {
    let text = object["path"].as_str().unwrap_or_default();
    match RelPath::new(text.to_owned()) {
        Ok(path) if object["path_b64"].is_null() => path.to_string(),
        _ => text.to_owned(), // the text is already formatted for display
    }
}

/// Formats a JSON object with the fields `path` and `why`.
pub fn path_and_reason(object: &Value) -> String {
    format!("{}: {}", display_path(object), object["why"].as_str().unwrap_or_default())
}
