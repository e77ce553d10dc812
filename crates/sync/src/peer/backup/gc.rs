//! `gc` in a backup.
