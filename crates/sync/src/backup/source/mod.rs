//! The source's side of a run.
//!
//! A run has rounds. Each one lists the source (`walk`), finds what the backup lacks (`compare`), and sends it (`send`, `upload`). Later
//! rounds list only the directories that have changed meanwhile, and so follow the files that move (`doubts`). The `deletions` come last,
//! if the `guard` allows them. `disks` keeps the files of an unmounted disk.
//!
//! The `view` of the last walk is kept in the `cache`, with its files in `blocks` of `item`s, so that the next run reads only what has
//! changed. `admission` applies the ignore rules, and `inspect` serves a dry run.

mod admission;
mod blocks;
pub(crate) mod cache;
mod compare;
mod deletions;
mod disks;
mod doubts;
mod guard;
mod inspect;
mod item;
mod progress;
mod rounds;
mod send;
mod upload;
mod view;
mod walk;

pub(crate) use inspect::{Pair, Shape};
pub(crate) use progress::Step;
#[cfg(feature = "sim")]
pub(crate) use rounds::back_up;
pub(crate) use rounds::{Options, Outcome, Source};
