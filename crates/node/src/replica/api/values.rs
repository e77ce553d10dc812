//! Converts stored keys and values for JSON output.

use std::borrow::Cow;

use serde_json::value::RawValue;

/// Returns `value` as raw JSON. A value that is not valid JSON is returned as a JSON string.
pub(super) fn json_of(value: &[u8]) -> Cow<'_, RawValue> {
    serde_json::from_slice(value).map_or_else(
        |_| {
            let text = String::from_utf8_lossy(value);
            Cow::Owned(serde_json::value::to_raw_value(&text).expect("a string is JSON"))
        },
        Cow::Borrowed,
    )
}

/// Converts a key to text, replacing invalid UTF-8.
pub(super) fn text(key: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(key)
}
