//! The machine by hand and in small networks.

mod lasting;
mod lookups;
mod net;
mod networks;
mod rules;
