//! The simulator behind the page of `netsim play`: JSON in, JSON out.
//!
//! The whole state of the page is a script and a position in it. Each request carries both, and a click adds lines to the script. A
//! [`Player`] only caches, so the server can restart under an open page.
//!
//! - `playable` is the interface of a protocol, which `protocols` and `dht` implement.
//! - `story` and `words` turn events into sentences, `clients` follows the requests, and `timers` the election timers.
//! - `run` plays a script in small steps, and `tape` winds it to any position.
//! - `view` describes a position, `verdict` explains what went wrong in it, and `goal` decides a task.
//! - `catalogue` lists the lessons, `course` has the chapters, and `player` answers the requests.

mod catalogue;
mod clients;
mod course;
mod dht;
mod goal;
mod playable;
mod player;
mod protocols;
mod run;
mod story;
mod tape;
#[cfg(test)]
mod tests;
mod timers;
mod verdict;
mod view;
mod words;

pub use player::Player;
