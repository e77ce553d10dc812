//! A storm is a simulated run in which users make random changes while connections break, peers are killed or lose power, and disks fail.
//!
//! After the faults end, all peers must have the same files and become idle. Data that a user saved may be missing only if a user overwrote
//! or deleted it. No file may contain data that no user saved. At all times, no peer sends an ignored file, and "in sync" is true.

mod in_sync;
mod nights;
mod restarts;
mod rules;
mod sequels;
mod user;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use netbelt_sim::faults::{Kind, Tally};
use netbelt_sim::scenario::{Experiment, Plan, Report, Violation, catch_panic};
use netbelt_wire::trace::facts::facts;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use rustix::io::Errno;
use serde::Serialize;
use serde_json::json;

use crate::engine::{Engine, Notice};
use crate::folder::Kind as FileKind;
use crate::merge::{DeviceId, RelPath};
use crate::sim::disk::{Backup, Quirks, SimFile};
use crate::sim::net::{Net, Peer, path, text_of};

/// A power failure, which loses unsynced data.
const POWER: Kind = Kind::Own("power");
/// A disk runs out of space.
const FULL: Kind = Kind::Own("full");
/// Accesses to a path fail with an error.
const ERROR: Kind = Kind::Own("error");
/// A mounted file system disappears or returns.
const MOUNT: Kind = Kind::Own("mount");
/// The clock of a peer jumps to another time.
const CLOCK: Kind = Kind::Own("clock");
/// A directory is restored from a backup.
const RESTORE: Kind = Kind::Own("restore");
/// A user changes the ignore rules.
const RULES: Kind = Kind::Own("rules");
/// A program writes to a file, and keeps it open.
const OPEN: Kind = Kind::Own("open");
/// A machine restarts while its peer is at rest, and the user works before the peer starts.
const REBOOT: Kind = Kind::Own("reboot");
/// A directory is replaced by a copy whose files have new dates.
const COPY: Kind = Kind::Own("copy");
/// From then on, a flush of the whole file system does nothing.
const SYNCFS: Kind = Kind::Own("syncfs");
/// After the storm, all peers but the first become mirrors.
const MIRRORS: Kind = Kind::Own("mirrors");
/// After the storm, a folder is backed up for some nights.
const BACKUP: Kind = Kind::Own("backup");
/// After the storm, `once` sends a folder that changes meanwhile.
const RUNS: Kind = Kind::Own("runs");

const FAULTS: [Kind; 9] = [Kind::Partition, Kind::Crash, Kind::Pause, POWER, FULL, ERROR, MOUNT, CLOCK, RESTORE];
/// These have random numbers of their own, so that a run without them is the same whether or not they are drawn.
const HABITS: [Kind; 2] = [RULES, OPEN];
const RESTARTS: [Kind; 3] = [REBOOT, COPY, SYNCFS];

/// The paths that users change. Some of them collide on a disk that ignores case.
const NAMES: [&str; 10] = ["a", "b", "d", "d/a", "d/b", "d/e/a", "d/e", "A", "D/b", "ä"];
/// The mount point of a second file system on the first peer. The other peers' users never change files below it.
const MOUNTED: &str = "m";
const ON_MOUNTED: [&str; 2] = ["m/a", "m/b"];
/// The paths in `.sync` at which errors can be injected.
const PRIVATE: [&str; 4] = ["events.jsonl", "index", "tmp", "chunks"];

/// The size of large files in bytes, enough for several chunks.
const LARGE: usize = 200_000;
/// The time after the last fault within which the peers must converge. The engine retries failed operations after at most one minute.
const RECOVERY: Duration = Duration::from_secs(100);
/// How long the simulation keeps running after `RECOVERY`, to check that no peer still reports changes.
const QUIET_PERIOD: Duration = Duration::from_secs(20);
/// Maximum number of simulation steps that the peers may take to converge after the last fault.
const MAX_RECOVERY_STEPS: u64 = 50_000;
const DAY: i64 = 86_400_000_000_000;

#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Figures {
    /// Number of times that users saved a file.
    pub saved: u64,
    /// Number of saves that happened between two disk calls of a peer.
    pub between: u64,
    /// Number of local changes that peers published.
    pub told: u64,
    /// Number of remote changes that peers applied to their disks.
    pub installed: u64,
    pub copies: u64,
}

netbelt_sim::add_by_field!(Figures: saved, between, told, installed, copies);

impl fmt::Display for Figures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { saved, between, told, installed, copies } = self;
        write!(
            f,
            "{saved} texts saved, {between} of them while a peer used its disk, {told} changes sent, {installed} installed, \
             {copies} conflict copies"
        )
    }
}

/// A file that must stay on its peer until a user removes the rule with its name.
struct Secret {
    peer: usize,
    at: RelPath,
    text: String,
    /// True if only other peers had the rule when the file was saved.
    relies_on_peers: bool,
}

/// A file that a program has open: its path, its inode, and the handle.
type OpenFile = (RelPath, u64, SimFile);

/// The state of one randomised simulation: the peers, the random choices, and the data for the final checks.
pub struct Storm {
    net: Net,
    rng: ChaCha8Rng,
    /// Chooses how ignored files are saved.
    secrets_rng: ChaCha8Rng,
    /// The frequency of each kind of fault, relative to the actions of users.
    weights: Vec<(Kind, usize)>,
    tally: Tally,
    figures: Figures,
    /// File contents that must not be lost, because no user replaced or deleted them. The value names the original path and peer.
    must_survive: BTreeMap<String, String>,
    /// All contents that users have ever saved.
    all_saved: BTreeSet<String>,
    /// The short texts that users have saved at each path.
    earlier_texts: BTreeMap<RelPath, Vec<String>>,
    /// Time that checks have waited for a peer. It does not shorten the storm.
    waited: Duration,
    text_counter: u64,
    /// Random bytes from which the content of each large file is derived.
    large: Vec<u8>,
    /// The backup of each peer. The flag is true if the peer had not yet recovered from a power failure when the backup was made.
    backups: Vec<Option<(Backup, bool)>>,
    /// For each peer, the path and content of a file that its user is scheduled to save.
    scheduled_saves: Vec<Option<(RelPath, String)>>,
    secrets: Vec<Secret>,
    open_files: Vec<Option<OpenFile>>,
    is_mounted: bool,
    /// A device that used the same event sequence number twice. Such reuse fails the test, unless a backup was restored before it.
    forked_device: Option<DeviceId>,
    last_incarnation: u64,
}

impl fmt::Display for Storm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let weights: Vec<_> = self.weights.iter().map(|(kind, weight)| format!("{} {weight}", kind.as_str())).collect();
        write!(f, "of {} actions: {}", self.all_weights(), weights.join(", "))
    }
}

impl Experiment for Storm {
    type Figures = Figures;

    const PARTICIPANTS: &'static str = "peers";
    const COUNT: usize = 3;
    const MOST: usize = 9;
    const DONE: &'static str = "had the same files";

    fn faults() -> Vec<Kind> {
        [&FAULTS[..], &HABITS, &RESTARTS, &[MIRRORS, BACKUP, RUNS]].concat()
    }

    fn draws(seed: u64, plan: &Plan) -> String {
        Self::draw(seed, plan).to_string()
    }

    /// Runs one simulation. The option `steps` in `plan` limits the number of random actions.
    fn run(seed: u64, plan: &Plan) -> Result<Report<Figures>, Violation> {
        let mut storm = Self::draw(seed, plan);
        let most = plan.choice("steps").and_then(|steps| steps.parse().ok()).unwrap_or(u64::MAX);
        let began = storm.net.now;
        catch_panic(|| storm.run_and_check(began + plan.faults_for, most, plan.has(MIRRORS) && seed.is_multiple_of(3)))
            .and_then(|recovery| storm.run_nights(seed, plan).map(|()| recovery))
            .and_then(|recovery| storm.run_backups(seed, plan).map(|()| recovery))
            .map(|recovery| Report {
                faults: storm.tally.clone(),
                recovery,
                trace_hash: storm.net.trace.hash(),
                trace: storm.net.trace.take_moments(),
                virtual_time: storm.net.now - began,
                figures: storm.figures,
            })
            .map_err(|what| {
                storm.net.trace_states();
                Violation { what, trace: storm.net.trace.take_moments() }
            })
    }
}

impl Storm {
    fn draw(seed: u64, plan: &Plan) -> Self {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let mut other_rng = ChaCha8Rng::seed_from_u64(!seed);
        let mut third_rng = ChaCha8Rng::seed_from_u64(seed ^ 1 << 63);
        let weights = FAULTS
            .map(|kind| (kind, [0, 0, 1, 2][rng.next_u64() as usize % 4]))
            .into_iter()
            .chain(HABITS.map(|kind| (kind, [0, 0, 2, 4][other_rng.next_u64() as usize % 4])))
            .chain(RESTARTS.map(|kind| (kind, [0, 0, 0, 1][third_rng.next_u64() as usize % 4])))
            .filter(|(kind, _)| plan.has(*kind));
        let mut large = vec![0; LARGE];
        rng.fill_bytes(&mut large);
        let mut is_one_in = |many: u64| rng.next_u64().is_multiple_of(many);
        let mut quirks = || Quirks {
            folds_case: is_one_in(4),
            normalises: is_one_in(8),
            lacks_exchange: is_one_in(4),
            ..Quirks::default()
        };
        let disks = (0..plan.nodes).map(|_| quirks()).collect();
        Self {
            weights: weights.collect(),
            rng,
            secrets_rng: other_rng,
            net: Net::unloading(disks, plan.keep, true),
            tally: Tally::default(),
            figures: Figures::default(),
            must_survive: BTreeMap::new(),
            all_saved: BTreeSet::new(),
            earlier_texts: BTreeMap::new(),
            waited: Duration::ZERO,
            text_counter: 0,
            large,
            backups: (0..plan.nodes).map(|_| None).collect(),
            scheduled_saves: vec![None; plan.nodes],
            secrets: Vec::new(),
            open_files: vec![None; plan.nodes],
            is_mounted: false,
            forked_device: None,
            last_incarnation: 1 << 32,
        }
    }

    /// Returns the sum of the weights of all actions. User changes have weight 12, and starting or connecting a peer has weight 3. The rest
    /// are faults.
    fn all_weights(&self) -> usize {
        15 + self.weights.iter().map(|(_, weight)| weight).sum::<usize>()
    }

    fn random_below(&mut self, end: usize) -> usize {
        (self.rng.next_u64() % end as u64) as usize
    }

    fn one_of<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.random_below(all.len())]
    }

    /// Runs actions until `end` or `max_actions` is reached, ends the faults, and checks the result. Returns the recovery time.
    fn run_and_check(&mut self, end: Duration, max_actions: u64, has_mirrors: bool) -> Result<Duration, String> {
        if self.weights.iter().any(|(kind, weight)| *kind == MOUNT && *weight > 0) {
            let disk = self.net.peers[0].disk.editor();
            crate::folder::FileSystem::make_directory(&disk, &path(MOUNTED), 0o755).expect("the disk is empty");
            disk.set_mounted(&path(MOUNTED), true).expect("it is there");
            self.is_mounted = true;
        }
        let mut actions = 0;
        while self.net.now < end + self.waited && actions < max_actions {
            self.random_action();
            self.let_time_pass()?;
            actions += 1;
        }
        self.end_faults();
        let mut steps = self.net.steps;
        let recovery = self.recover(self.net.now);
        // The peers can become equal only without rules. Each round may bring rules that were still on their way.
        for _ in 0..4 {
            self.check_in_sync()?;
            if self.remove_all_rules() {
                steps = self.net.steps;
                self.recover(self.net.now);
            }
        }
        if self.net.steps > steps + MAX_RECOVERY_STEPS {
            return Err(format!(
                "liveness: recovery took {} steps, more than {MAX_RECOVERY_STEPS}",
                self.net.steps - steps
            ));
        }
        self.check()?;
        if has_mirrors {
            self.run_mirrors(actions.min(max_actions - actions))?;
        }
        Ok(recovery)
    }

    fn random_action(&mut self) {
        let peer = self.random_below(self.net.peers.len());
        let mut drawn = self.random_below(self.all_weights());
        for (kind, weight) in self.weights.clone() {
            if drawn < weight {
                if self.inject_fault(kind, peer) {
                    self.tally.count(kind);
                    self.net.trace_event(peer, "fault", || facts([("kind", json!(kind.as_str()))]));
                }
                return;
            }
            drawn -= weight;
        }
        match drawn {
            0 | 1 if self.net.peers[peer].engine.is_none() => self.net.start(peer),
            0..3 => {
                let other = self.random_below(self.net.peers.len());
                self.net.connect(peer, other);
            }
            _ => self.edit(peer),
        }
    }

    /// Injects a fault at a peer. Returns false if no fault was injected.
    fn inject_fault(&mut self, kind: Kind, peer: usize) -> bool {
        let is_up = self.net.peers[peer].engine.is_some();
        let disk = self.net.peers[peer].disk.peer();
        match kind {
            Kind::Partition => {
                let others: Vec<_> = self.net.links().filter(|(from, _)| *from == peer).map(|(_, to)| to).collect();
                if others.is_empty() {
                    return false;
                }
                let other = self.one_of(&others);
                self.net.cut(peer, other);
            }
            Kind::Crash if is_up => match self.random_below(5) {
                0 => self.net.stop(peer, true),
                1 => self.net.stop(peer, false),
                2 => self.crash_loop(peer),
                _ => disk.stop_after(1 + self.random_below(300) as u64),
            },
            Kind::Pause => {
                self.net.peers[peer].sleeps_until =
                    self.net.now + Duration::from_millis(self.random_below(5000) as u64);
            }
            POWER if !self.has_mounted(peer) => self.net.cut_power(peer, &mut self.rng),
            REBOOT => return self.reboot(peer),
            COPY => return self.copy_without_dates(peer),
            SYNCFS => return self.break_syncfs(peer),
            FULL => {
                let space = self.one_of(&[0, 100, 5000, 1 << 50, 1 << 50]);
                disk.set_space(space);
            }
            ERROR => {
                let at = if self.random_below(4) == 0 {
                    RelPath::private(self.one_of(&PRIVATE))
                } else {
                    path(self.one_of(&NAMES))
                };
                let error = self.one_of(&[Some(Errno::IO), Some(Errno::ACCESS), Some(Errno::STALE), None, None, None]);
                disk.set_error(at, error);
            }
            MOUNT => {
                let is_there = self.random_below(2) == 0;
                self.mount(is_there);
            }
            CLOCK => {
                let off = self.one_of(&[DAY, -DAY, DAY / 24, -DAY / 24, 0]);
                self.net.peers[peer].is_ahead = off + self.random_below(1_000_000_000) as i64;
            }
            RESTORE if !self.has_mounted(peer) => match self.backups[peer].take() {
                None => {
                    self.backups[peer] = Some((disk.backup(), self.net.peers[peer].lost_power));
                    return false;
                }
                Some((backup, lost_power)) => self.restore(peer, &backup, lost_power),
            },
            RULES => self.change_rules(peer),
            OPEN => self.write_open_file(peer),
            _ => return false,
        }
        true
    }

    /// Repeatedly kills a peer just after it has published a change, when its index may still be out of date. The user edits files between
    /// the kills.
    fn crash_loop(&mut self, peer: usize) {
        for _ in 0..2 + self.random_below(3) {
            self.collect_notices_and_saves(); // record the completed saves first, because the next edits may delete their files
            self.net.stop(peer, false);
            for _ in 0..self.random_below(4) {
                self.edit(peer);
            }
            self.net.start(peer);
            if self.random_below(2) == 0 {
                self.net.connect_all();
            }
            self.collect_notices_and_saves(); // drop old notices, so that `run_until` waits for a newly published change
            self.net.run_until(Duration::from_secs(3), |net| net.has_published(peer));
            for _ in 0..self.random_below(4) {
                self.net.step();
            }
        }
    }

    fn has_mounted(&self, peer: usize) -> bool {
        peer == 0 && self.is_mounted
    }

    fn mount(&mut self, is_there: bool) {
        let peer = &mut self.net.peers[0];
        if peer.disk.set_mounted(&path(MOUNTED), is_there).is_ok()
            && let Some(engine) = &mut peer.engine
        {
            engine.scan_all();
        }
    }

    /// Restores a peer's directory from a backup. Data that existed only on this disk may be lost, because the user chose to restore.
    fn restore(&mut self, peer: usize, backup: &Backup, had_lost_power: bool) {
        self.net.stop(peer, false);
        self.release_after_restore();
        let others: BTreeSet<_> = (0..self.net.peers.len())
            .filter(|other| *other != peer)
            .flat_map(|other| self.net.tree(other).into_values())
            .collect();
        let here: BTreeSet<_> = self.net.tree(peer).into_values().collect();
        // The restore may destroy any content on this disk, so remove such content from `must_survive`. Do so even if another disk has a
        // copy, because that copy may be obsolete.
        self.must_survive.retain(|text, _| others.contains(text) && !here.contains(text));
        // Flush all disks, so that a later power failure cannot destroy the only remaining copy of a file.
        for peer in &self.net.peers {
            peer.disk.settle();
        }
        let is_elsewhere = self.random_below(2) == 0;
        let lost_power = self.random_below(2) == 0;
        let one = &mut self.net.peers[peer];
        one.disk.restore(backup);
        one.lost_power |= lost_power || had_lost_power;
        if is_elsewhere {
            self.last_incarnation += 1;
            one.incarnation = self.last_incarnation;
        }
    }

    /// Advances the simulation, either by up to two seconds of virtual time or by only a few steps. A few steps may leave work unfinished.
    fn let_time_pass(&mut self) -> Result<(), String> {
        match self.random_below(6) {
            0 | 1 => {
                for _ in 0..self.random_below(8) {
                    self.net.step();
                }
            }
            longer => {
                self.net.run(Duration::from_millis([0, 10, 400, 2000][longer - 2]));
                self.check_in_sync()?;
            }
        }
        self.collect_notices_and_saves();
        Ok(())
    }

    fn collect_notices_and_saves(&mut self) {
        let mut replaced = Vec::new();
        for peer in 0..self.net.peers.len() {
            for notice in self.net.peers[peer].told.drain(..) {
                match notice {
                    Notice::Sent { .. } => self.figures.told += 1,
                    Notice::Received { .. } => self.figures.installed += 1,
                    Notice::Conflict { .. } => self.figures.copies += 1,
                    Notice::Forked { device } if self.tally.of(RESTORE) == 0 => self.forked_device = Some(device),
                    _ => {}
                }
            }
            let Some(was) = self.net.peers[peer].disk.saved_over() else { continue };
            let (at, text) = self.scheduled_saves[peer].take().expect("somebody has come");
            replaced.push(text_of(&was));
            self.figures.between += 1;
            let at = self.net.peers[peer].disk.spelled(&at);
            self.net.report_change(peer, "visit", &at, &text);
            self.record_save(peer, &at, text);
        }
        self.allow_loss(replaced); // must follow the loop, because one peer's save may overwrite content that a later iteration records
    }

    fn record_save(&mut self, peer: usize, at: &RelPath, text: String) {
        self.figures.saved += 1;
        self.all_saved.insert(text.clone());
        if text.starts_with("text ") {
            self.earlier_texts.entry(at.clone()).or_default().push(text.clone());
        }
        self.must_survive.insert(text, format!("{at} at peer {}", peer + 1));
    }

    /// Returns the contents of the files at and below a path. A user who overwrites or deletes the path discards these contents.
    fn texts(&self, peer: usize, at: &RelPath) -> Vec<String> {
        self.net.peers[peer].tree(at).into_values().map(|(text, _)| text).collect()
    }

    fn allow_loss(&mut self, texts: Vec<String>) {
        for text in texts {
            self.must_survive.remove(&text);
        }
    }

    fn new_text(&mut self) -> String {
        self.text_counter += 1;
        format!("text {}.", self.text_counter) // the final dot ensures that no text is a prefix of another text
    }

    /// Performs a random file operation as the user of `peer`. Ignores errors of the disk.
    fn edit(&mut self, peer: usize) {
        let names = if self.has_mounted(peer) && self.random_below(3) == 0 { &ON_MOUNTED[..] } else { &NAMES };
        let at = path(self.one_of(names));
        let new = path(self.one_of(names));
        let disk = self.net.peers[peer].disk.editor();
        let at = disk.spelled(&at);
        let other = disk.spelled(&new);
        let existing_kind = self.net.kind(peer, &at);
        let seen = self.texts(peer, &at);
        match self.random_below(16) {
            0 | 1 if existing_kind.is_some() => {
                let _ = self.net.remove_all(peer, &at);
                self.allow_loss(seen);
            }
            2 | 3 if existing_kind.is_some() && at != other => {
                let replaced = self.texts(peer, &other);
                if self.net.rename_over(peer, &at, &other).is_ok() {
                    self.allow_loss(replaced);
                }
            }
            // Where the file system ignores case, a user needs two steps to change the case of a name.
            2 | 3 if existing_kind.is_some() && new != other => {
                let _ = self.net.respell(peer, &at, &new);
            }
            4 if existing_kind.is_none() => {
                let target = self.new_text();
                if self.net.link(peer, &at, &target).is_ok() {
                    self.record_save(peer, &at, format!("-> {target}"));
                }
            }
            5 if existing_kind.is_some() => {
                let is_directory = existing_kind == Some(FileKind::Directory);
                let mode = if is_directory {
                    self.one_of(&[0o755, 0o700, 0o555])
                } else {
                    self.one_of(&[0o644, 0o600, 0o444, 0o755])
                };
                let _ = self.net.set_mode(peer, &at, mode);
            }
            6 | 7 if existing_kind == Some(FileKind::File) => {
                let text = self.new_text();
                let half = self.net.peers[peer].disk.contents(&at).len() as u64 / 2;
                let offset = self.one_of(&[0, half]);
                let _ = self.net.write_bytes(peer, &at, text.as_bytes(), offset);
                let text = text_of(&self.net.peers[peer].disk.contents(&at));
                if !seen.contains(&text) {
                    // A full disk can cut two writes to the same text, and the other user may have replaced it.
                    let repeated = self.all_saved.get(&text).cloned();
                    self.record_save(peer, &at, text);
                    self.allow_loss(seen.into_iter().chain(repeated).collect());
                }
            }
            8 | 9 if existing_kind == Some(FileKind::File) && self.scheduled_saves[peer].is_none() => {
                let text = self.new_text();
                let after = self.random_below(60) as u64;
                let is_in_place = self.random_below(2) == 0;
                self.net.peers[peer].disk.save_after(after, at.clone(), text.as_bytes().to_vec(), is_in_place);
                self.scheduled_saves[peer] = Some((at, text));
            }
            kind if existing_kind != Some(FileKind::Directory) => {
                let text = self.new_text();
                let mut bytes = text.into_bytes();
                if kind == 10 {
                    self.large[LARGE / 2..][..bytes.len()].copy_from_slice(&bytes);
                    bytes.clone_from(&self.large);
                }
                if self.net.save_bytes(peer, &at, &bytes).is_ok() {
                    self.allow_loss(seen);
                    self.record_save(peer, &at, text_of(&bytes));
                }
            }
            _ => {}
        }
    }

    /// Ends all faults, and starts and connects all peers.
    fn end_faults(&mut self) {
        for peer in 0..self.net.peers.len() {
            self.net.peers[peer].disk.heal();
            self.net.peers[peer].sleeps_until = Duration::ZERO;
        }
        self.collect_notices_and_saves();
        if self.is_mounted {
            self.mount(true);
        }
        for peer in 0..self.net.peers.len() {
            self.net.start(peer);
        }
        self.net.connect_all();
    }

    /// Runs the peers for the duration `RECOVERY`. Returns the time from the end of the faults to the last file change.
    fn recover(&mut self, healed: Duration) -> Duration {
        let mut last = Duration::ZERO;
        while self.net.now < healed + RECOVERY {
            self.collect_notices_and_saves();
            self.net.run(Duration::from_secs(1));
            if self.net.peers.iter().any(|peer| peer.told.iter().any(is_change)) {
                last = self.net.now - healed;
            }
            self.confirm_deletes();
        }
        last
    }

    /// Confirms each mass deletion for which an engine is waiting.
    fn confirm_deletes(&mut self) {
        for peer in 0..self.net.peers.len() {
            let engine = self.net.peers[peer].engine.as_ref();
            let Some(files) = engine.and_then(Engine::doubtful_deletes) else { continue };
            self.net.stop(peer, true);
            self.net.start(peer);
            if let Some(engine) = &mut self.net.peers[peer].engine {
                engine.allow_deletes(files);
            }
            for other in 0..self.net.peers.len() {
                self.net.connect(peer, other);
            }
        }
    }

    fn check(&mut self) -> Result<(), String> {
        if let Some(device) = self.forked_device {
            return Err(format!("identity: {device} used a sequence number twice, although no directory was restored"));
        }
        for peer in &mut self.net.peers {
            peer.told.clear();
        }
        self.net.run(QUIET_PERIOD);
        for (number, peer) in (1..).zip(&self.net.peers) {
            if let Some(notice) = peer.told.iter().find(|notice| is_change(notice)) {
                return Err(format!(
                    "liveness: {RECOVERY:?} after the last fault, peer {number} still reports changes: {notice:?}"
                ));
            }
        }
        let trees: Vec<_> = self.net.peers.iter().map(|peer| peer.tree(&RelPath::root())).collect();
        // A peer may legitimately wait forever for a file's data. This happens if a user deleted the only copy, and a power failure then
        // lost the record of that deletion.
        let waiting_paths =
            |peer: &Peer| peer.engine.iter().flat_map(Engine::waiting).map(ToString::to_string).collect();
        let waiting: Vec<BTreeSet<String>> = self.net.peers.iter().map(waiting_paths).collect();
        let has_been = |kind| self.tally.of(kind) > 0;
        // Peers never apply remote changes below the mount point `m`, so a path there may be missing. This is allowed only after a restore,
        // or if the path was ignored for a while, because no other peer changes such a path.
        let is_mounted = |path: &str| (has_been(RESTORE) || has_been(RULES)) && path.starts_with("m/");
        let may_wait = self.may_have_lost_contents();
        // A peer may lack a path if its disk cannot store the name. Either the disk ignores case and already has a colliding name, or the
        // disk would apply Unicode normalisation to a directory name in the path, or on a mirror to any name.
        let is_taken = |number: usize, at: &str| {
            let Peer { disk, engine, .. } = &self.net.peers[number - 1];
            let at = path(at);
            let is_directory = |at: &RelPath| {
                engine.iter().filter_map(|engine| engine.history().tree().at(at)).any(|node| node.entry.is_directory())
            };
            disk.is_taken(&at)
                || at
                    .ancestors()
                    .chain([at.clone()])
                    .any(|at| disk.changes_name(&at) && ((self.net.has_mirrors && number > 1) || is_directory(&at)))
        };
        for (number, path) in
            (1..).zip(&waiting).flat_map(|(number, paths)| paths.iter().map(move |path| (number, path)))
        {
            let is_installed =
                |(tree, waiting): (&BTreeMap<_, _>, &BTreeSet<_>)| tree.contains_key(path) && !waiting.contains(path);
            if is_mounted(path) || is_taken(number, path) {
                continue;
            }
            if !may_wait || trees.iter().zip(&waiting).any(is_installed) {
                return Err(format!(
                    "liveness: {RECOVERY:?} after the last fault, peer {number} still waits for {path}"
                ));
            }
        }
        let waiting: BTreeSet<_> = waiting.into_iter().flatten().collect();
        let is_taken_somewhere = |path: &str| (1..=self.net.peers.len()).any(|number| is_taken(number, path));
        let is_real = |path: &str| !waiting.contains(path) && !is_taken_somewhere(path);
        if let Some((error, _)) = self.net.troubles().iter().find(|(_, path)| is_real(path)) {
            return Err(format!("liveness: {RECOVERY:?} after the last fault, {error}"));
        }
        for (number, tree) in (1..).zip(&trees) {
            let can_differ = |path: &String| waiting.contains(path) || is_taken(number, path) || is_taken(1, path);
            let paths = tree.keys().chain(trees[0].keys()).filter(|path| !can_differ(path));
            for path in paths {
                let here = tree.get(path);
                let there = trees[0].get(path);
                if here != there {
                    return Err(format!("equality: {path} is {here:?} at peer {number}, and {there:?} at peer 1"));
                }
            }
        }
        let there: BTreeSet<_> = trees.iter().flat_map(BTreeMap::values).map(|(text, _)| text).collect();
        if let Some((text, place)) = self.must_survive.iter().find(|(text, _)| !there.contains(text)) {
            return Err(format!("durability: {text:?}, saved as {place}, is lost, although no user replaced it"));
        }
        let is_new = |text: &&&String| **text != "/" && !self.all_saved.contains(**text);
        if let Some(text) = there.iter().find(is_new) {
            return Err(format!("integrity: {text:?} exists, although no user saved it"));
        }
        Ok(())
    }
}

/// Returns true if the notice reports a published or installed change.
fn is_change(notice: &Notice) -> bool {
    matches!(notice, Notice::Sent { .. } | Notice::Received { .. })
}
