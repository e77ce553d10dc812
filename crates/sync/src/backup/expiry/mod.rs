//! Decides which runs a backup keeps, and removes what only the others need.
//!
//! - `plan` decides, by the limits in `retention` and the times in `timeline`. `old_periods` adds the runs from before a conversion.
//! - `collector` finds the `items` of the store that no kept run needs, from the `departures` between their trees.
//! - `stock` records each decision before it removes anything. `reverted` is the list of foreign files, which expire too.
//! - `forgotten` selects the contents that `forget` erases.
//! - `notes`, `scratch` and `thinning` save work on later nights, and `warning` has the messages.

mod collector;
mod departures;
mod forgotten;
mod items;
mod notes;
mod old_periods;
mod plan;
mod retention;
mod reverted;
mod scratch;
mod stock;
#[cfg(test)]
mod tests;
mod thinning;
mod timeline;
mod warning;

pub(crate) use old_periods::Hold;
pub use retention::{Cleaned, Periods, Retention};
pub(crate) use stock::Stock;
pub(crate) use timeline::Occasion;
pub(crate) use warning::REMOVED_FOR_SPACE;
