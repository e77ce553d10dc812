//! Reads and writes etcd's snapshot file: a bbolt database, followed by its SHA-256.
//!
//! `page` has the format of bbolt, which `database` reads and `builder` writes. `schema` has what etcd stores in it, and
//! `content` fills that for an `export`, and for a node's `own` backup. `users` converts the users and roles.

mod builder;
mod content;
mod database;
mod error;
mod export;
mod fuzzing;
mod own;
mod page;
mod schema;
mod snapshot;
mod users;

pub use error::{Excess, SnapshotError};
pub use export::{ExportError, export};
pub use fuzzing::check_etcd_snapshot;
pub use own::is_from_netbelt;
pub(crate) use own::lay_out;
pub use page::is_database;
pub use snapshot::{Keys, Snapshot};
