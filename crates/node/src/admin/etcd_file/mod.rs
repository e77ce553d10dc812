//! Reads and writes etcd's snapshot file: a bbolt database, followed by its SHA-256.
//!
//! `page` has the format of bbolt, which `database` reads and `builder` writes. `schema` has what etcd stores in it.

mod builder;
mod database;
mod error;
mod export;
mod fuzzing;
mod page;
mod schema;
mod snapshot;

pub use error::{Excess, SnapshotError};
pub use export::{ExportError, export};
pub use fuzzing::check_etcd_snapshot;
pub use page::is_database;
pub use snapshot::{Keys, Snapshot};
