//! The simulator behind the page of `netsim play`: JSON in, JSON out.
//!
//! The whole state of the page is a script and a position in it. Each request carries both, and a click adds lines to the script. A
//! [`Player`] only caches, so the server can restart under an open page.
//!
//! - `protocols`: the words, logs and timers of each protocol. `story` turns events into sentences.
//! - `run` plays a script in small steps, and `tape` winds it to any position.
//! - `view` describes a position, `catalogue` lists the lessons, and `player` answers the requests.

mod catalogue;
mod player;
mod protocols;
mod run;
mod story;
mod tape;
#[cfg(test)]
mod tests;
mod view;

pub use player::Player;
