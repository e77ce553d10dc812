//! Tests of what several tools share.

mod closed_stdout;
mod completion;
mod contract;
mod conventions;
mod demo;
mod disk_space;
mod examples;
mod grammar;
mod host_names;
mod install;
mod old_kernel;
mod old_peers;
mod orphans;
mod portable;
mod probes;
mod saved_files;
mod script_portability;
mod servers;
mod stdio;
mod stored_formats;
mod systemd_units;
pub(crate) mod tutorials;
mod unread_output;
mod usage;
mod volumes;
