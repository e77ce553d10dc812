//! The progress of an offline command.

/// Receives the name of the current step, and how much of that step is done, out of how much.
pub type Progress<'a> = &'a mut dyn FnMut(&'static str, u64, u64);
