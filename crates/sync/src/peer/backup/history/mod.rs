//! `log`, `diff`, `blame`, `why`, `ls` and `checkout` in a backup, which compare successive runs.
//!
//! `past` answers the commands, and `steps` finds what each run has changed. The old log has the changes from before a conversion.

mod past;
mod steps;

pub use past::Past;
