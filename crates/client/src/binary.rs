//! Keys and values in JSON: the field `NAME` holds UTF-8 text, and `NAME_base64` holds any other bytes.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use serde_json::Value;

/// Returns `object` with the field for `bytes`.
pub fn with_bytes(mut object: Value, name: &str, bytes: &[u8]) -> Value {
    match str::from_utf8(bytes) {
        Ok(text) => object[name] = text.into(),
        Err(_) => object[format!("{name}_base64")] = BASE64_STANDARD.encode(bytes).into(),
    }
    object
}

/// Returns the bytes of a field, or `None` if the field is missing or null.
pub fn optional_bytes(object: &Value, name: &str) -> Result<Option<Bytes>, String> {
    either(name, field(object, name)?, field(object, &format!("{name}_base64"))?)
}

/// Returns the bytes of the field `name`, which is given as `text` or as `base64`.
pub(super) fn either(name: &str, text: Option<String>, base64: Option<String>) -> Result<Option<Bytes>, String> {
    let decode = |text| BASE64_STANDARD.decode(text).map_err(|_| format!("the field {name} is invalid"));
    Ok(text.map(|text| Ok(text.into_bytes())).or_else(|| base64.map(decode)).transpose()?.map(Bytes::from))
}

pub(super) fn bytes(object: &Value, name: &str) -> Result<Bytes, String> {
    optional_bytes(object, name)?.ok_or_else(|| format!("the field {name} is missing"))
}

/// Returns any other field. A missing field counts as null.
pub(super) fn field<'a, T: serde::Deserialize<'a>>(object: &'a Value, name: &str) -> Result<T, String> {
    T::deserialize(&object[name]).map_err(|error| format!("the field {name} is invalid: {error}"))
}
