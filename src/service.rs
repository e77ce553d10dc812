//! Your own state machine as a durable service, replicated with Raft.
//!
//! Implement [`StateMachine`], derive serde's traits for its types, and start a [`Service`] in each process. Any node accepts any request.
//! A command returns when a majority has it on disk. Queries are linearizable.
//!
//! ```
//! use netbelt::service::{Config, Service, StateMachine};
//!
//! #[derive(Default)]
//! struct Sum(i64);
//!
//! impl StateMachine for Sum {
//!     type Command = i64;
//!     type Output = i64;
//!     type Query = ();
//!     type Reply = i64;
//!     type Snapshot = i64;
//!
//!     fn apply(&mut self, amount: i64) -> i64 {
//!         self.0 = self.0.saturating_add(amount);
//!         self.0
//!     }
//!     fn query(&self, (): &()) -> i64 { self.0 }
//!     fn snapshot(&self) -> i64 { self.0 }
//!     fn restore(&mut self, sum: i64) { self.0 = sum }
//! }
//!
//! #[tokio::main(flavor = "current_thread")]
//! async fn main() -> anyhow::Result<()> {
//! #   let dir = tempfile::tempdir()?;
//! #   let data_dir = dir.path().join("n1.sum");
//!     // Without `peers`, the node is a cluster of its own.
//!     let service = Service::<Sum>::start(Config::new("sum", "n1".parse()?, "127.0.0.1:0", data_dir)).await?;
//!     assert_eq!(service.apply(&5).await?, 5);
//!     assert_eq!(service.query(&()).await?, 5);
//!     Ok(service.stop().await?)
//! }
//! ```
//!
//! # Clusters
//! | task | how |
//! |---|---|
//! | found a cluster | give all nodes the same [`Config::peers`]. At its first start, each node waits for all others. |
//! | add a node | set [`Config::join`], with an empty data directory |
//! | remove a node | [`Service::remove_member`], or `raft-ctl members remove`. Then stop it: its requests fail, but it keeps running. |
//! | use curl | `POST /command` and `POST /query`, with the JSON as the body. 400 and 503 had no effect; 504 may have had one. |
//! | monitor | `GET` of `/status`, `/health`, `/metrics`, `/members` or `/events`; `raft-ctl status`; `belt-view` |
//! | see the log | install a subscriber of `tracing` |
//! | test under faults | implement [`Workload`], and call [`simulate`] |
//!
//! # Limits
//! - A command with an unknown outcome is not retried. To retry safely, put an id into the command, and let `apply` remember it.
//! - The state is in memory. A snapshot converts it to JSON and back in one step, which must be shorter than the election timeout.
//! - A command, an output and a reply have at most 1 MiB of JSON.
//! - JSON has no NaN or infinity, and no maps whose keys are tuples or structs. While the state has one, nodes log an error and take no
//!   snapshot, so the log grows, and a node that needs a snapshot stays behind.
//! - There is no backup, and a copied data directory is refused. To move a node, add a new one and remove the old one.
//! - A node panics at a command that it cannot read. Upgrade all nodes before you send a new kind of command.

pub use netbelt_node::raft::service::*;
#[doc(inline)]
pub use netbelt_sim::raft::cluster::Figures;
#[doc(inline)]
pub use netbelt_sim::raft::service::{Failed, Workload, simulate};
