//! `raft-ctl lease`.

use std::time::Duration;

use clap::Subcommand;
use humantime::format_duration;
use netbelt_base::escape::escaped_bytes;
use netbelt_cli::signals::interruptible;
use netbelt_cli::{Code, Failure, Kind, Output, args};
use netbelt_client::binary::with_bytes;
use netbelt_client::{Client, Lease, LeaseId};
use serde_json::{Value, json};

use super::failure::of_write;
use crate::tools::remedies::of_client;

#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
    lease=$(raft-ctl lease grant 10s)\n  \
    raft-ctl set web/a 10.0.0.5:80 --lease $lease\n  \
    raft-ctl lease keep-alive $lease &\n  \
    raft-ctl lease revoke $lease    # deletes web/a")]
pub(super) struct Options {
    #[command(subcommand)]
    action: Action,
}

#[derive(Clone, Copy, Debug, Subcommand)]
enum Action {
    /// Create a lease, and print its id
    Grant {
        /// The lease ends after this time, unless it is kept alive
        #[arg(value_parser = args::duration)]
        ttl: Duration,
    },
    /// Renew a lease until interrupted; exit 1 when it has ended
    ///
    /// After the first renewal, the command keeps trying while no node answers. An interruption does not revoke the lease.
    KeepAlive {
        /// Id of the lease
        id: LeaseId,
        /// Renew the lease once, and exit
        #[arg(long)]
        once: bool,
    },
    /// End a lease, and delete its keys; exit 1 if it has ended
    Revoke {
        /// Id of the lease
        id: LeaseId,
    },
    /// Print the remaining time and the keys of a lease; exit 1 if it has ended
    #[command(alias = "timetolive")]
    Show {
        /// Id of the lease
        id: LeaseId,
        /// Read the data of one node, which may be stale; works without a leader
        #[arg(long)]
        stale: bool,
    },
    /// Print all leases
    List {
        /// Read the data of one node, which may be stale; works without a leader
        #[arg(long)]
        stale: bool,
    },
}

impl Options {
    pub(super) const fn is_endless(&self) -> bool {
        matches!(self.action, Action::KeepAlive { once: false, .. })
    }
}

pub(super) async fn run(mut client: Client, options: &Options, output: &Output) -> Result<(), Failure> {
    client.stale = matches!(options.action, Action::Show { stale: true, .. } | Action::List { stale: true });
    let mut renewals = 0;
    let result = interruptible(act(&client, options.action, &mut renewals, output)).await;
    let interrupted = matches!(result, Err(Failure { kind: Kind::Interrupted { .. }, .. }));
    if let (Action::KeepAlive { id, once: false }, true) = (options.action, output.is_json() && interrupted) {
        output
            .line(&json!({ "event": "summary", "lease": id, "renewals": renewals, "interrupted": true }).to_string())?;
    }
    result
}

async fn act(client: &Client, action: Action, renewals: &mut u64, output: &Output) -> Result<(), Failure> {
    match action {
        Action::Grant { ttl } => {
            let lease = client.grant(ttl).await.map_err(of_write)?;
            output.result(&to_json(&lease), || lease.id.to_string())
        }
        Action::KeepAlive { id, once } => {
            let mut schedule = client.renewals(id);
            loop {
                let lease = schedule.next().await.map_err(of_client)?.ok_or_else(|| not_found(id))?;
                *renewals += 1;
                let mut json = to_json(&lease);
                json["event"] = "renewed".into();
                // One line confirms the start. A line for each renewal would only fill a service's log.
                if *renewals == 1 || output.is_json() {
                    output.result(&json, || format!("renewed {id} for {}", format_duration(lease.ttl)))?;
                }
                if once {
                    return Ok(());
                }
            }
        }
        Action::Revoke { id } => {
            client.revoke(id).await.map_err(of_write)?.ok_or_else(|| not_found(id))?;
            output.result(&json!({ "lease": id, "revoked": true }), || format!("revoked {id}"))
        }
        Action::Show { id, .. } => {
            let lease = client.lease(id).await.map_err(of_client)?.ok_or_else(|| not_found(id))?;
            let mut json = to_json(&lease);
            json["keys"] = lease.keys.iter().map(|key| with_bytes(json!({}), "key", key)).collect();
            let lines = std::iter::once(row(&lease)).chain(lease.keys.iter().map(|key| escaped_bytes(key)));
            output.result(&json, || lines.collect::<Vec<_>>().join("\n"))
        }
        Action::List { .. } => output.results(client.leases().await.map_err(of_client)?, to_json, row),
    }
}

fn to_json(lease: &Lease) -> Value {
    json!({ "lease": lease.id, "ttl_ms": lease.ttl.as_millis(), "remaining_ms": lease.remaining.as_millis() })
}

fn row(lease: &Lease) -> String {
    format!("{}\t{} left of {}", lease.id, format_duration(lease.remaining), format_duration(lease.ttl))
}

fn not_found(id: LeaseId) -> Failure {
    Failure::new(Kind::No, format!("lease not found: {id}")).code(Code::NoLease)
}
