//! Runs sync-peer in simulations with random edits and faults.

#![expect(clippy::print_stdout, reason = "figures for whoever runs it with --nocapture")]

use std::num::NonZeroUsize;
use std::ops::Range;
use std::thread::available_parallelism;

use netbelt_sim::faults::Kind;
use netbelt_sim::scenario::{Experiment, Plan};
use netbelt_sim::sweep::sweep;
use netbelt_sync::sim::backups;
use netbelt_sync::sim::storm::{Figures, Storm};

fn run_seeds(seeds: Range<u64>) -> Figures {
    let mut sum = Figures::default();
    // Backups have their own tests.
    let faults = Storm::faults().into_iter().filter(|kind| *kind != Kind::Own("backup")).collect();
    let plan = Plan { nodes: Storm::COUNT, faults: Some(faults), ..Plan::default() };
    let threads = available_parallelism().unwrap_or(NonZeroUsize::MIN);
    sweep::<Storm>(seeds, threads, &plan, false, |seed, result| {
        let report = result.unwrap_or_else(|e| panic!("{e} (netsim sync --seed {seed} --peers {})", plan.nodes));
        sum += report.figures;
        true
    })
    .expect("threads can be started");
    sum
}

/// These seeds find the known bugs that the slow test finds, which `scripts/checks/mutants.sh` checks.
#[test]
fn chosen_seeds_converge_without_loss_or_leak() {
    let saved = [0, 3, 4, 5, 11, 16, 27, 59, 66, 105, 184].map(|seed| run_seeds(seed..seed + 1).saved);
    assert!(saved.iter().sum::<u64>() > 20, "the runs must do something: {saved:?}");
}

/// Returns the number of runs that succeeded although their source changed.
fn run_nights(seeds: impl IntoIterator<Item = u64>) -> u64 {
    let runs = Kind::Own("runs");
    let plan =
        Plan { nodes: 2, faults: Some(vec![runs]), choices: [("steps", "1".to_owned())].into(), ..Plan::default() };
    let run = |seed| {
        Storm::run(seed, &plan)
            .unwrap_or_else(|e| panic!("{e} (netsim sync --seed {seed} --peers 2 --faults runs --steps 1)"))
    };
    seeds.into_iter().map(|seed| run(seed).faults.of(runs)).sum()
}

#[test]
fn chosen_seeds_keep_the_promises_of_once() {
    assert!(run_nights([1, 5, 36, 49, 213, 8_811_930, 17_990_902_762_297]) > 0, "the sources must change");
}

#[test]
fn seeds_of_fixed_faults_keep_the_promises_of_once() {
    let seeds = [
        17_990_688_475_009_491,
        17_990_688_475_009_973,
        17_990_697_428_026,
        17_990_730_585_722,
        17_990_902_762_188,
        17_990_902_765_234,
        17_990_917_760_441,
        17_990_917_760_662,
        17_990_922_761_193,
        17_990_922_766_680,
        17_990_924_924_468,
        17_990_924_925_785,
        17_994_173_980_138,
        17_990_737_805_013_207,
        1_799_070_765_507_074,
        1_799_070_765_511_434,
        1_799_070_765_519_690,
        1_799_070_765_520_991,
    ];
    assert!(run_nights(seeds) > 0, "the sources must change");
}

#[test]
#[ignore = "slow"]
fn every_seed_keeps_the_promises_of_once() {
    assert!(run_nights(0..200) > 300, "most runs must succeed");
}

#[test]
fn seeds_of_fixed_faults_converge_without_loss_or_leak() {
    for (seed, case) in [
        (17_988_760_731_246, "a source with a full disk corrects a directory"),
        (17_990_604_242_517, "a chunk list is lost below an unreadable directory"),
        (17_990_632_110_150, "a power failure empties a file that was set aside"),
        (17_990_634_942_994, "a file is deleted and ignored during a recovery"),
        (17_990_639_383_372, "a file moves during the search of a two-way run"),
        (17_990_681_852_290, "no file stays in place on a renumbered disk"),
        (17_990_691_818_920, "a user saves a file in place of an ignored directory of the peers"),
        (17_990_691_823_640, "a power failure hides the installation of a file that is then ignored"),
        (17_991_445_731_129, "a crash on a full disk follows the replacement of a file that has a conflict copy"),
        (17_990_691_827_707, "full disks cut the writes of two users to the same text"),
        (17_990_700_772_826, "an ignored file is deleted with its directory before a kill"),
        (17_990_707_665_266, "a user renames a file to another path that a killed peer was updating"),
        (17_990_744_893_980, "a restored mirror is killed after it has found a directory lost"),
        (17_990_927_892_692, "an install meets a directory whose name has just changed its case"),
        (17_994_220_840_267, "a user empties a file that could not be flushed before a power failure"),
    ] {
        println!("{case}");
        assert!(run_seeds(seed..seed + 1).saved > 0);
    }
}

#[test]
#[ignore = "slow"]
fn every_seed_converges_without_loss_or_leak() {
    let seeds = std::env::var("NETBELT_SEEDS").map_or(200, |text| text.parse().expect("NETBELT_SEEDS is a number"));
    let sum = run_seeds(0..seeds);
    println!("{seeds} seeds: {sum}");
    assert!(
        sum.saved > 10 * seeds && sum.between > seeds / 2 && sum.copies > seeds,
        "the runs must do something: {sum}"
    );
}

/// Runs the seeds on all processors. Prints each failure at once, and the story of a single seed.
fn run_backups(seeds: &[u64]) -> backups::Figures {
    let run_share = |share: &[u64]| {
        let mut results = Vec::new();
        for seed in share {
            let result = backups::run(*seed);
            if let Err(failure) = &result {
                if seeds.len() == 1 {
                    println!("{}", failure.story.join("\n"));
                }
                println!("{} (NETBELT_SEED={seed})", failure.what);
            }
            results.push(result.ok());
        }
        results
    };
    let threads = available_parallelism().map_or(1, NonZeroUsize::get);
    let results: Vec<_> = std::thread::scope(|scope| {
        let shares: Vec<_> =
            seeds.chunks(seeds.len().div_ceil(threads)).map(|share| scope.spawn(move || run_share(share))).collect();
        shares.into_iter().flat_map(|share| share.join().unwrap()).collect()
    });
    let mut sum = backups::Figures::default();
    for figures in results {
        sum += figures.expect("all seeds pass");
    }
    sum
}

/// These seeds find the known bugs `sync_backup_*`, which `scripts/checks/mutants.sh` checks.
#[test]
fn chosen_seeds_restore_every_kept_run() {
    assert!(run_backups(&[1, 20, 36]).disk_calls > 10_000, "the runs must do something");
}

#[test]
fn damage_to_the_cache_can_show_in_a_later_round() {
    assert!(run_backups(&[1570]).busy_runs > 0);
}

#[test]
fn unreadable_file_that_moves_after_the_last_walk_is_named() {
    assert!(run_backups(&[1921]).disk_calls > 1000);
}

#[test]
fn folder_that_escapes_two_walks_keeps_its_files() {
    assert!(run_backups(&[896]).busy_runs > 0);
}

#[test]
fn directory_that_failed_once_stays_doubtful_without_the_cache() {
    assert!(run_backups(&[922]).disk_calls > 1000);
}

/// `NETBELT_SEED` selects one seed, or the first of `NETBELT_SEEDS`.
#[test]
#[ignore = "slow"]
fn every_seed_restores_every_kept_run() {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().expect("the variable is a number"));
    let first = number("NETBELT_SEED");
    let count = number("NETBELT_SEEDS").unwrap_or(if first.is_some() { 1 } else { 2000 });
    let first = first.unwrap_or(0);
    let sum = run_backups(&Vec::from_iter(first..first + count));
    println!("{count} seeds: {sum:?}");
    let least = count / 10;
    assert!(
        sum.busy_runs >= least && sum.cut_batches >= least && sum.expired_runs >= least,
        "too little happens: {sum:?}"
    );
}
