//! Draws a trace as a space-time diagram.
//!
//! - `line` parses one line of a trace, `reader` builds a `timeline` from the lines, and `columns` positions the steps of a script.
//! - `recording` converts the output of `belt-view --json` into the lines of a trace.
//! - `idle` removes heartbeats that change nothing, and `window` selects the part that is drawn.
//! - `picture` computes the layout, `svg` and `legend` draw it, and `colour` defines the light and dark themes.
//! - `page` builds an HTML page that steps through the diagram.
//! - `lookup` draws a DHT lookup by distance and time.

mod colour;
mod columns;
mod idle;
mod legend;
mod line;
mod lookup;
mod page;
mod picture;
mod reader;
mod recording;
mod svg;
mod timeline;
mod window;

pub use colour::Theme;
pub use idle::remove_heartbeats;
pub use lookup::{Hop, lookup};
pub use page::page;
pub use reader::{Trace, TraceError, read};
pub use svg::svg;
pub use timeline::{Axis, Timeline};
pub use window::window;
