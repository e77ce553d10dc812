//! `gc` for a backup.

use super::limits::Limits;
pub use crate::backup::expiry::Cleaned;
use crate::peer::error::Error;
use crate::peer::home::Home;

/// Removes the old versions that are beyond the `limits`, or beyond the stored ones where those are absent. Stores no limit.
pub fn clean(_home: &Home, _limits: Limits, _is_dry: bool) -> Result<Cleaned, Error> {
    Ok(Cleaned::default()) // STUB
}
