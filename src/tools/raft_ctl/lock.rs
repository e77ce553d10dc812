//! `raft-ctl lock`: holds a lock, usually while a command runs.

use std::ffi::OsString;
use std::time::Duration;

use netbelt_base::escape::{escaped, escaped_bytes};
use netbelt_cli::signals::interruptible;
use netbelt_cli::{Code, Failure, Kind, OrFail, Output, args};
use netbelt_client::binary::with_bytes;
use netbelt_client::{Client, Contender, Lock, LockOptions};
use netbelt_protocols::kv::lock::MAX_NAME_BYTES;
use rustix::process::Signal;
use serde_json::json;

use super::holder::{self, Job, Reporter};
use crate::guard::once::{Children, Signals};
use crate::tools::guard::check_program;
use crate::tools::remedies::of_client;

#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
    raft-ctl lock backup -- ./backup.sh\n  \
    raft-ctl lock backup --no-wait -E 0 -- ./backup.sh    # skipped if locked\n  \
    raft-ctl lock db --value 10.0.0.7:5432 -- ./serve     # an election\n  \
    raft-ctl lock db --show --json | jq -r .holder.value\n\n\
    CMD gets $RAFT_LOCK_TOKEN, which grows with each holder, $RAFT_LOCK_KEY and $RAFT_LOCK_LEASE.\n\
    A transaction with the compare {\"key\":KEY,\"created\":TOKEN} succeeds only while the lock is held.\n\
    With --json, the stdout of CMD goes to stderr.\n\n\
    Exit codes: that of CMD, 1 not acquired in time (--show: free), 3 no node or no leader answers,\n\
    124 lock lost, or a child of CMD outlasted --linger")]
pub(super) struct Options {
    /// Name of the lock
    #[arg(value_parser = name)]
    name: String,
    /// How long the lock outlasts a holder that has died or is cut off. CMD survives an outage of about half this time
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = holder::ttl)]
    ttl: Duration,
    /// Give up after this time [default: never]
    #[arg(long, short, value_name = "DURATION", value_parser = args::duration_or_zero)]
    wait: Option<Duration>,
    /// Give up if the lock is held
    #[arg(long, short, conflicts_with = "wait")]
    no_wait: bool,
    /// Exit code after giving up
    #[arg(long, short = 'E', value_name = "CODE", default_value_t = 1)]
    conflict_exit_code: u8,
    /// Value that --show prints while this process holds the lock
    #[arg(long)]
    value: Option<String>,
    /// Time between SIGTERM and SIGKILL, at most a third of --ttl [default: a fifth of --ttl]
    #[arg(long, value_name = "DURATION", value_parser = args::duration_or_zero, requires = "command")]
    grace: Option<Duration>,
    /// Time that the children of CMD get to finish after its exit. Daemons, which have left its session, get none
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = args::duration_or_zero, requires = "command")]
    linger: Duration,
    /// Print the holder and the waiters
    #[arg(long, conflicts_with_all = ["ttl", "wait", "no_wait", "conflict_exit_code", "value", "grace", "linger", "command"])]
    show: bool,
    /// Command to run. It ends with all its children before the lease can expire [default: hold the lock until interrupted]
    #[arg(last = true, value_name = "CMD")]
    command: Vec<OsString>,
}

fn name(text: &str) -> Result<String, String> {
    match text.len() {
        1..=MAX_NAME_BYTES => Ok(text.to_owned()),
        len => Err(format!("a name has 1 to {MAX_NAME_BYTES} bytes, and this one has {len}")),
    }
}

pub(super) async fn run(client: &Client, options: &Options, quiet: bool, output: &Output) -> Result<(), Failure> {
    if options.show {
        return interruptible(show(client, &options.name, output)).await;
    }
    let mut signals = Signals::install().or_local(|| "cannot handle signals")?;
    if options.grace.is_some_and(|grace| grace > options.ttl / 3) {
        return Err(Failure::usage("--grace is more than a third of --ttl. Raise --ttl"));
    }
    if let Some(program) = options.command.first() {
        check_program(program)?;
    }
    let output = if options.command.is_empty() { output } else { &output.beside(quiet) };
    let reporter = Reporter::start(&options.name, output)?;
    let result = match acquire(client, options, &mut signals, &reporter).await {
        Ok(Some(lock)) => hold(lock, options, &mut signals, &reporter).await,
        Ok(None) if options.conflict_exit_code == 0 => {
            reporter.print("skipped", &[], "");
            Ok(())
        }
        Ok(None) => {
            let kind = if options.conflict_exit_code == 1 {
                Kind::No
            } else {
                Kind::Command { code: options.conflict_exit_code }
            };
            let why = format!("the lock {} is held (--show prints the holder)", escaped(&options.name));
            Err(Failure::new(kind, why).code(Code::Locked))
        }
        Err(failure) => Err(failure),
    };
    reporter.finish().await;
    result
}

async fn acquire(
    client: &Client,
    options: &Options,
    signals: &mut Signals,
    reporter: &Reporter<'_>,
) -> Result<Option<Lock>, Failure> {
    let mut settings = LockOptions::default();
    settings.ttl = options.ttl;
    settings.value = options.value.clone().unwrap_or_default().into();
    settings.wait = options.no_wait.then_some(Duration::ZERO).or(options.wait);
    let mut signal = None;
    let mut has_waited = false;
    let on_wait = |previous: &str| {
        if !std::mem::replace(&mut has_waited, true) {
            let text = format!("waiting for the lock {}, behind {}", escaped(&options.name), escaped(previous));
            reporter.print("waiting", &[("behind", previous.into())], &text);
        }
    };
    let stop = async { signal = Some(signals.next().await) };
    let lock = client.lock_unless(&options.name, &settings, stop, on_wait).await.map_err(of_client)?;
    signal.map_or(Ok(lock), |signal: Signal| {
        Err(Failure::new(Kind::Interrupted { signal: signal.as_raw() as u8 }, "interrupted"))
    })
}

/// Holds the lock until the command has ended, or else until a signal arrives, and then releases it.
async fn hold(lock: Lock, options: &Options, signals: &mut Signals, reporter: &Reporter<'_>) -> Result<(), Failure> {
    let is_alone = options.command.is_empty();
    let text = format!("holding the lock {}, token {}", escaped(&options.name), lock.token());
    reporter.print("acquired", &holder::fields(&lock), if is_alone { &text } else { "" });
    let code = if is_alone {
        tokio::select! {
            biased;
            () = lock.lost() => Ok(None),
            _ = signals.next() => Ok(Some(0)),
        }
    } else {
        let children = Children::EndAfter(options.linger);
        let job = Job { command: &options.command, ttl: options.ttl, grace: options.grace, children };
        holder::run_command(&lock, job, signals, reporter).await
    };
    holder::release(lock, code, if is_alone { "" } else { ". The command was terminated" }, reporter).await
}

async fn show(client: &Client, name: &str, output: &Output) -> Result<(), Failure> {
    let all = client.contenders(name).await.map_err(of_client)?;
    let Some((holder, waiters)) = all.split_first() else {
        return Err(Failure::not_found(format!("the lock {} is free", escaped(name))));
    };
    let json = |one: &Contender| {
        let json = json!({ "key": one.key, "token": one.token, "lease": one.lease });
        one.value.iter().fold(json, |json, value| with_bytes(json, "value", value))
    };
    let line = |role: &str, one: &Contender| {
        let value = escaped_bytes(one.value.as_deref().unwrap_or_default());
        format!("{role}\t{}\t{}\t{value}", one.token, escaped(&one.key)).trim_end_matches('\t').to_owned()
    };
    let queue =
        json!({ "lock": name, "holder": json(holder), "waiters": waiters.iter().map(json).collect::<Vec<_>>() });
    output.result(&queue, || {
        let lines: Vec<_> =
            [line("holder", holder)].into_iter().chain(waiters.iter().map(|one| line("waiter", one))).collect();
        lines.join("\n")
    })
}
