//! Unit tests that drive one replica with scripted inputs.

#![expect(clippy::wildcard_enum_match_arm, reason = "a test looks for one thing among many")]

mod copies;
mod leaders;
mod links;
mod majority;
mod memory;
mod node;
mod rollback;
mod rules;
mod scaling;
