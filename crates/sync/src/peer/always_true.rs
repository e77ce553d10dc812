//! A field that only the previous release reads.

use serde::{Serialize, Serializer};

/// Is written as `true`, because 0.8.0 requires that. Mark it `#[serde(skip_deserializing)]`, so that the next release can drop it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct AlwaysTrue;

impl Serialize for AlwaysTrue {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bool(true)
    }
}
