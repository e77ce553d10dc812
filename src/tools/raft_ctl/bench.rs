//! `raft-ctl bench`: measures the throughput and latency of writes and reads.

use std::cell::RefCell;
use std::rc::Rc;

use netbelt_base::escape::escaped;
use netbelt_cli::measure::{Measured, Period};
use netbelt_cli::{Failure, Kind, Output, measure};
use netbelt_client::Client;
use netbelt_node::raft::admin::bench::{Load, ResponseStats, Tally};
use netbelt_wire::defaults::MAX_VALUE_BYTES;
use serde_json::{Value, json};

use super::status;
use crate::tools::remedies::of_client;

#[derive(Clone, Debug, clap::Args)]
pub(super) struct Options {
    /// Number of clients; each waits for its answer before it sends the next request
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    clients: u32,
    /// Share of reads among the requests, from 0 to 1
    #[arg(long, default_value_t = 0.5, value_parser = share)]
    reads: f64,
    /// Size of the values in bytes
    #[arg(long, value_name = "BYTES", default_value_t = 256, value_parser = value_size)]
    value: usize,
    /// Number of keys
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..))]
    keys: u32,
    /// Start of the keys, which are not deleted afterwards
    #[arg(long, default_value = "bench/")]
    prefix: String,
    #[command(flatten)]
    period: Period,
    /// Nodes that receive the requests
    #[arg(long, value_enum, default_value_t = Target::Leader)]
    target: Target,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Target {
    Leader,
    All,
}

fn share(text: &str) -> Result<f64, String> {
    text.parse().ok().filter(|share| (0.0..=1.0).contains(share)).ok_or_else(|| "a number from 0 to 1".to_owned())
}

fn value_size(text: &str) -> Result<usize, String> {
    text.parse().ok().filter(|size| *size <= MAX_VALUE_BYTES).ok_or_else(|| format!("a number up to {MAX_VALUE_BYTES}"))
}

pub(super) async fn run(client: &Client, options: &Options, output: &Output) -> Result<(), Failure> {
    let Options { clients, reads, value, keys, ref prefix, period, target } = *options;
    let leader = if target == Target::Leader { Some(status::leader(client).await?.1) } else { None };
    let tally = Rc::new(RefCell::new(Tally::default()));
    let clients = Load { clients, reads, value_bytes: value, keys, prefix: prefix.clone(), leader }
        .start(client, &tally)
        .await
        .map_err(of_client)?;
    let start = || tally.borrow_mut().measure(true);
    let done = || tally.borrow().operations();
    let Measured { seconds, signal } = period.run("operations", output, start, done, None, |_| Ok(())).await?;
    tally.borrow_mut().measure(false);
    drop(clients);
    report(options, &tally.borrow(), seconds, signal, output)
}

fn report(options: &Options, tally: &Tally, seconds: f64, signal: Option<u8>, output: &Output) -> Result<(), Failure> {
    let rate = |count: u64| measure::per_second(count as f64, seconds).map(f64::round);
    let mut summary = json!({
        "event": "summary",
        "clients": options.clients,
        "value_bytes": options.value,
        "seconds": measure::rounded_seconds(seconds),
        "ops": tally.operations(),
        "ops_per_s": rate(tally.operations()),
        "writes": tally.writes.times.len(),
        "writes_per_s": rate(tally.writes.times.len()),
        "reads": tally.reads.times.len(),
        "reads_per_s": rate(tally.reads.times.len()),
        "errors": tally.errors,
        "interrupted": signal.is_some(),
    });
    let mut lines = vec![format!("{} clients, values of {} bytes, {seconds:.1} s", options.clients, options.value)];
    for (name, ResponseStats { times, longest_pause, .. }) in [("write", &tally.writes), ("read", &tally.reads)] {
        if times.is_empty() {
            continue;
        }
        measure::quantiles(&mut summary, &format!("{name}_"), times);
        summary[format!("{name}_pause_us")] = Value::from(longest_pause.as_micros() as u64);
        let rate = rate(times.len()).unwrap_or_default();
        let quantiles = measure::quantiles_text(times);
        let longest_pause = measure::time(longest_pause.as_nanos() as u64);
        lines.push(format!("{name:>6}s {rate:>9.0}/s  {quantiles}  pause {longest_pause}"));
    }
    let error = tally.first_error.as_deref().unwrap_or("no answer arrived");
    if tally.errors > 0 {
        summary["first_error"] = Value::from(error);
        lines.push(format!("{} errors, the first: {}", tally.errors, escaped(error)));
    }
    output.result(&summary, || lines.join("\n"))?;
    match signal {
        Some(signal) => Err(netbelt_cli::helpers::interrupted(signal)),
        None if tally.operations() == 0 => {
            let kind = if tally.is_rejected { Kind::Peer } else { Kind::NoLeader };
            Err(Failure::new(kind, format!("no request was answered: {error}")))
        }
        None => Ok(()),
    }
}
