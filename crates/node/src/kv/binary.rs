//! Bytes in JSON: a field `NAME` has UTF-8 text, and `NAME_base64` stands in its place for other bytes.

use base64::Engine;
use base64::display::Base64Display;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::ser::{Serialize, SerializeMap, Serializer};

use crate::reply::Refusal;

/// A name and its bytes, for a field with `#[serde(flatten)]`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Named<'a>(pub(crate) &'static str, pub(crate) &'a [u8]);

impl Serialize for Named<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self(name, bytes) = *self;
        let mut map = serializer.serialize_map(Some(1))?;
        match str::from_utf8(bytes) {
            Ok(text) => map.serialize_entry(name, text)?,
            Err(_) => map.serialize_entry(
                &format!("{name}_base64"),
                &format_args!("{}", Base64Display::new(bytes, &STANDARD)),
            )?,
        }
        map.end()
    }
}

/// Returns the bytes of the field `name`, which a request has given in at most one form.
pub(crate) fn optional(
    name: &str,
    text: Option<impl Into<Bytes>>,
    base64: Option<String>,
) -> Result<Option<Bytes>, Refusal> {
    match (text, base64) {
        (text, None) => Ok(text.map(Into::into)),
        (None, Some(base64)) => match STANDARD.decode(base64) {
            Ok(bytes) => Ok(Some(bytes.into())),
            Err(error) => Err(Refusal::bad_request(&format!("{name}_base64 is not base64: {error}"))),
        },
        (Some(_), Some(_)) => Err(Refusal::bad_request(&format!("give {name} or {name}_base64, not both"))),
    }
}

pub(crate) fn required(name: &str, text: Option<impl Into<Bytes>>, base64: Option<String>) -> Result<Bytes, Refusal> {
    optional(name, text, base64)?.ok_or_else(|| Refusal::bad_request(&format!("bad JSON: missing field `{name}`")))
}
