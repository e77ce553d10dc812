//! The faults of `tcp-echo serve`.

use std::num::NonZeroU64;
use std::time::Duration;

use netbelt_cli::helpers::entropy;
use netbelt_cli::{Failure, args};

use crate::faulty::{self, Cutoff};
use crate::server::{Answers, Extras};

/// Options that inject faults, for testing clients.
#[derive(Clone, Copy, Debug, clap::Args)]
#[command(
    next_help_heading = "Faults for testing clients (with --frame raw, the data of one read counts as a message)"
)]
pub(super) struct Faults {
    /// Delay each reply by this time
    #[arg(long, value_name = "DURATION", value_parser = args::duration)]
    delay: Option<Duration>,
    /// Vary the delay by up to this time in either direction
    #[arg(long, value_name = "DURATION", value_parser = args::duration)]
    jitter: Option<Duration>,
    /// Limit each connection and direction to this much per second, such as 10Mbit or 1MiB
    #[arg(long, value_name = "RATE", value_parser = bandwidth)]
    bandwidth: Option<NonZeroU64>,
    /// Reset a connection when its replies exceed this size; with 0, the request arrives and its reply is lost
    #[arg(long, value_name = "SIZE", value_parser = args::size)]
    pub(super) reset_after: Option<usize>,
    /// Hold back replies beyond this size, until SIGUSR2 switches the faults off
    #[arg(long, value_name = "SIZE", value_parser = args::size, conflicts_with = "reset_after")]
    pub(super) stall_after: Option<usize>,
    /// Drop this share of the clients' messages, such as 1%; without --frame, that corrupts the stream
    #[arg(long, value_name = "PERCENT", value_parser = percent)]
    pub(super) drop: Option<f64>,
    /// Reset the connection (RST) at this share of the clients' messages
    #[arg(long, value_name = "PERCENT", value_parser = percent)]
    reset: Option<f64>,
    /// Seed for --jitter, --drop and --reset; the same seed chooses the same messages again [default: random]
    #[arg(long, value_name = "N")]
    seed: Option<u64>,
}

impl Faults {
    /// Returns the faults that [`Answers`] cannot hold.
    pub(super) fn extras(self) -> Extras {
        let cutoff =
            self.reset_after.or(self.stall_after).map(|after| Cutoff { after, resets: self.reset_after.is_some() });
        Extras { bandwidth: self.bandwidth, jitter: self.jitter, cutoff, ..Extras::default() }
    }

    /// Converts the options to the server's reply mode. Logs a randomly chosen seed, so that the faults can be reproduced.
    pub(super) fn answers(self) -> Result<Answers, Failure> {
        let Self { delay, jitter, bandwidth, reset_after, stall_after, drop, reset, seed } = self;
        let is_drawn = jitter.is_some() || drop.is_some() || reset.is_some();
        let seed = match seed {
            Some(_) if !is_drawn => {
                return Err(Failure::usage(
                    "--seed has no effect without --jitter, --drop or --reset: add one of them",
                ));
            }
            Some(seed) => seed,
            None if is_drawn => {
                let seed = entropy()? >> 32; // 32 bits are short enough to type
                tracing::info!("use --seed {seed} to repeat these faults");
                seed
            }
            None if delay.is_none() && bandwidth.is_none() && reset_after.or(stall_after).is_none() => {
                return Ok(Answers::Echo);
            }
            None => 0,
        };
        Ok(Answers::Faulty(faulty::Faults {
            delay: delay.unwrap_or_default(),
            drop: drop.unwrap_or_default(),
            reset: reset.unwrap_or_default(),
            seed,
        }))
    }
}

/// Parses a percentage such as `1%` into a fraction from 0 to 1. The `%` is required, because a bare number would be ambiguous.
fn percent(text: &str) -> Result<f64, String> {
    let number = text.strip_suffix('%').and_then(|number| number.trim().parse().ok());
    let part = number.filter(|number| (0.0..=100.0).contains(number)).map(|number: f64| number / 100.0);
    part.ok_or_else(|| "it must be a percentage from 0% to 100%, such as 1% or 0.5%".to_owned())
}

/// Parses bits or bytes per second, such as `10Mbit` or `1MiB/s`, into bytes per second.
fn bandwidth(text: &str) -> Result<NonZeroU64, String> {
    let amount = text.trim_suffix("/s");
    let bytes = match amount.strip_suffix("bit") {
        Some(bits) => args::size(bits).ok().map(|bits| bits / 8),
        None if amount.ends_with('b') => None, // could be either unit
        None => args::size(amount).ok(),
    };
    let bytes = bytes.ok_or("it must be a number with a unit such as kbit, Mbit, kB or MiB")?;
    NonZeroU64::new(bytes as u64).ok_or_else(|| "it must be at least one byte per second".to_owned())
}
