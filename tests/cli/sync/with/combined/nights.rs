//! A nightly backup of a directory that changes during runs, with cut runs, changing homes and host names, and the previous release.

use std::time::SystemTime;

use super::oracle::{Run, differences};
use super::source::{PHOTOS, Source};
use super::*;
use crate::common::inside;

const BACK_UP: &str = "once work --with web:disk/backup --send-only --quiet --keep 90d";
const TWO_WAY: &str = "once work --with web:server --quiet";
const BACKUP: &str = "host/disk/backup";
const SERVER: &str = "host/server";
const CURRENT: &str = env!("CARGO_BIN_EXE_sync-peer");

/// The error describes a fault.
type Verdict<T = ()> = Result<T, String>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Quiet,
    /// Before the run, an edit keeps size and date, and the file or its folder moves.
    HiddenEdit,
    Busy,
    /// During the run, a folder moves while its edits wait for the link.
    MovedFolder,
    /// Like `MovedFolder`, on the two-way link.
    TwoWay,
    Cut,
    UnmountedDisk,
    PartialRestore,
}

/// Where the previous release runs. A backup needs the same release on both sides.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Previous {
    Nowhere,
    BothUntilUpgrade,
}

#[derive(Default)]
struct Totals {
    runs: usize,
    cut: usize,
    /// The backups during which the source changed.
    busy: usize,
    busy_with_0: usize,
    busy_two_way: usize,
    busy_two_way_with_0: usize,
}

/// What is known about the other side of a link.
#[derive(Default)]
struct Replica {
    /// The index of the source's state at the last run without changes.
    since: usize,
    /// The files of the last run that ended with 0.
    files: Tree,
}

struct Life<'a> {
    site: Site,
    rng: ChaCha8Rng,
    source: Source,
    caller: &'a Path,
    agent: &'a Path,
    home: usize,
    host_name: Option<String>,
    /// The option with which `unshare` allows a host name, if there is one.
    unshare: Option<&'static str>,
    /// A two-way link also gives the source a `.sync`, and so an id that outlives a home.
    server: Option<Replica>,
    backup: Replica,
    /// The inode and the birth time of each file in the backup, after the last run without changes.
    inodes: BTreeMap<String, (u64, Option<SystemTime>)>,
    /// The end of each judged run, with its files.
    kept: Vec<(String, Tree)>,
    /// True if the next run has a reason to warn.
    may_warn: bool,
    totals: &'a mut Totals,
}

fn require(what: &str, faults: &[String]) -> Verdict {
    if faults.is_empty() { Ok(()) } else { Err(format!("{what}:\n    {}", faults.join("\n    "))) }
}

fn require_code(line: &str, result: ProcessResult, codes: &[i32]) -> Verdict<ProcessResult> {
    let is_broken = ["panicked", "breaks the protocol"].iter().any(|text| result.stderr.contains(text));
    if is_broken || !result.code.is_some_and(|code| codes.contains(&code)) {
        let findings = if line.starts_with("verify") { result.stdout.as_str() } else { "" };
        return Err(format!("'{line}' exited with {:?}:\n{findings}{}", result.code, result.stderr));
    }
    Ok(result)
}

fn finish(mut process: Process) -> ProcessResult {
    ProcessResult { code: process.wait_for_exit().code(), stdout: process.out.text(), stderr: process.err.text() }
}

impl<'a> Life<'a> {
    fn new(seed: u64, unshare: Option<&'static str>, totals: &'a mut Totals) -> Self {
        let site = Site::new();
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        site.shell("mkdir host/disk");
        Self {
            source: Source::new(site.path("work"), ChaCha8Rng::seed_from_u64(rng.next_u64())),
            server: (below(&mut rng, 2) == 0).then(Replica::default),
            site,
            rng,
            caller: CURRENT.as_ref(),
            agent: CURRENT.as_ref(),
            home: 0,
            host_name: None,
            unshare,
            backup: Replica::default(),
            inodes: BTreeMap::new(),
            kept: Vec::new(),
            may_warn: true,
            totals,
        }
    }

    fn install(&mut self, caller: &'a Path, agent: &'a Path) {
        self.caller = caller;
        self.agent = agent;
        fs::remove_file(self.site.path("host/bin/sync-peer")).unwrap();
        symlink(agent, self.site.path("host/bin/sync-peer")).unwrap();
    }

    fn start(&self, program: &Path, line: &str) -> Process {
        let mut command = Command::new(program);
        let home = self.site.path(&format!("homes/{}", self.home));
        fs::create_dir_all(&home).unwrap();
        command.args(line.split_whitespace()).current_dir(&self.site.0);
        command.env("PATH", format!("{}:/usr/bin:/bin", self.site.0.path().display()));
        command.env("XDG_STATE_HOME", home.join("state")).env("HOME", home);
        Process::start(match self.unshare.zip(self.host_name.as_ref()) {
            Some((option, name)) => inside(with_host_name(option, name), &command),
            None => command,
        })
    }

    fn run(&self, line: &str, codes: &[i32]) -> Verdict<ProcessResult> {
        require_code(line, finish(self.start(self.caller, line)), codes)
    }

    /// Returns the restored files, and the warnings.
    fn restore(&self, options: &str) -> Verdict<(Tree, String)> {
        self.site.shell("rm -rf out");
        let result = self.run(&format!("restore out . --with web:disk/backup {options}"), &[0])?;
        Ok((tree(&self.site.path("out")), result.stderr))
    }

    /// Keeps the run that has just ended with 0, if `judge` finds no fault in its files.
    fn keep_run(&mut self, judge: impl Fn(&Self, &Tree) -> Vec<String>) -> Verdict {
        let end = now();
        let (files, _) = self.restore(&format!("--at {end}"))?;
        require("the run ended with 0, but after restore --at", &judge(self, &files))?;
        require("restore without --at differs from the last run", &differences(&self.restore("")?.0, &files))?;
        require_code("verify", finish(self.start(self.agent, &format!("verify {BACKUP}"))), &[0])?;
        self.backup.files.clone_from(&files);
        self.kept.push((end, files));
        Ok(())
    }

    fn back_up(&mut self) -> Verdict {
        self.totals.runs += 1;
        let warnings = self.run(BACK_UP, &[0]).map_err(|fault| format!("with the source at rest, {fault}"))?.stderr;
        if !std::mem::take(&mut self.may_warn) && !warnings.is_empty() {
            return Err(format!("an ordinary run warned:\n{warnings}"));
        }
        let expected = tree(&self.source.root);
        self.keep_run(|_, files| differences(files, &expected))?;
        self.check_inodes()?;
        self.backup.since = self.source.now();
        Ok(())
    }

    fn check_inodes(&mut self) -> Verdict {
        let states = &self.source.states[self.backup.since..];
        let mut copied = Vec::new();
        for (id, file) in &states.last().unwrap().files {
            let stat = self.site.path(BACKUP).join(&file.path).metadata();
            let stat = stat.map_err(|error| format!("{} in the backup: {error}", file.path))?;
            let inode = (stat.ino(), stat.created().ok());
            let is_new = self.inodes.insert(file.path.clone(), inode).is_some_and(|before| before != inode);
            if is_new && states.iter().all(|state| state.files.get(id) == Some(file)) {
                copied.push(file.path.clone());
            }
        }
        require("the backup has new copies of unchanged files", &copied)
    }

    fn synchronise(&mut self) -> Verdict {
        let files = tree(&self.source.root);
        self.run(TWO_WAY, &[0])?;
        require("two-way once ended with 0, but on the peer", &differences(&tree(&self.site.path(SERVER)), &files))?;
        require("two-way once changed the source", &differences(&tree(&self.source.root), &files))?;
        self.server = Some(Replica { since: self.source.now(), files });
        Ok(())
    }

    /// Changes the source during a slow run. Returns the state at its start, or `None` if the run ended with 1.
    fn run_busy(&mut self, step: Step) -> Verdict<Option<usize>> {
        let (line, copy) = if step == Step::TwoWay { (TWO_WAY, SERVER) } else { (BACK_UP, BACKUP) };
        let waiting = self.source.load_link();
        let hidden = self.source.pick();
        self.source.edit_hidden(hidden);
        // Each change waits until this many photos have arrived.
        let count = if step == Step::Busy { 8 } else { below(&mut self.rng, 3) };
        let mut plan = Vec::from_iter((0..count).map(|_| (below(&mut self.rng, PHOTOS + 1), Step::Busy)));
        // The folder moves after the other side has begun to wait for its files, and before it requests them.
        plan.extend((step != Step::Busy).then(|| (4 + below(&mut self.rng, 4), Step::MovedFolder)));
        plan.sort_by_key(|(photos, _)| *photos);
        plan.reverse();
        let mut hidden = (below(&mut self.rng, 2) == 0).then_some(hidden);
        let has_log = below(&mut self.rng, 8) > 0;

        let start = self.source.now();
        let copy = self.site.path(copy);
        self.source.phase = self.source.phase.replace("before", "during");
        let rate = if step == Step::Busy { "200KiB" } else { "100KiB" };
        let mut process = self.start(self.caller, &format!("{line} --rate {rate}"));
        let mut polls = 0;
        let mut is_busy = false;
        eventually("the end of a busy run", || {
            let has_exited = process.has_exited();
            // The remaining changes happen in any case, so that the timing does not change later days.
            let arrived = if has_exited { PHOTOS } else { self.source.photos_in(&copy) };
            let is_ready = has_exited || process.out.text().contains("ready") || arrived > 0;
            while let Some((_, change)) = plan.pop_if(|(photos, _)| is_ready && *photos <= arrived) {
                if let Some(id) = hidden.take() {
                    self.source.move_file(id);
                }
                if change == Step::Busy {
                    self.source.change_anything();
                } else {
                    self.source.move_folder_of(waiting);
                }
                is_busy |= !has_exited;
            }
            polls += 1;
            if has_log && polls % 5 == 0 {
                self.source.append_to_log();
            }
            if has_exited { Ok(()) } else { Err(process.err.text()) }
        });
        let has_succeeded = require_code(line, finish(process), &[0, 1])?.code == Some(0);
        let Totals { runs, busy, busy_with_0, busy_two_way, busy_two_way_with_0, .. } = &mut *self.totals;
        let (all, with_0) =
            if step == Step::TwoWay { (busy_two_way, busy_two_way_with_0) } else { (busy, busy_with_0) };
        *runs += usize::from(step != Step::TwoWay);
        *all += usize::from(is_busy);
        *with_0 += usize::from(is_busy && has_succeeded);
        Ok(has_succeeded.then_some(start))
    }

    fn judge(&self, copy: &Replica, start: usize, found: &Tree) -> Vec<String> {
        Run { states: &self.source.states[copy.since..], start: start - copy.since, previous: &copy.files }.judge(found)
    }

    fn back_up_busy(&mut self, step: Step) -> Verdict {
        match self.run_busy(step)? {
            Some(start) => self.keep_run(|life, files| life.judge(&life.backup, start, files)),
            None => self.back_up(),
        }
    }

    fn synchronise_busy(&mut self) -> Verdict {
        if let Some(start) = self.run_busy(Step::TwoWay)? {
            let faults = self.judge(self.server.as_ref().unwrap(), start, &tree(&self.site.path(SERVER)));
            require("two-way once ended with 0, but on the peer", &faults)?;
        }
        self.synchronise()
    }

    /// Ends a run while a new dump is on its way, and the old one is deleted.
    fn cut(&mut self) -> Verdict {
        let dump = self.source.replace_dump();
        let log = self.source.append_to_log();
        let backup = self.site.path(BACKUP);
        let way = below(&mut self.rng, 3);
        let mut process = self.start(self.caller, &format!("{BACK_UP} --rate 100KiB"));
        let has_exited = eventually("the first file of a run", || match process.has_exited() {
            false if !self.source.has_arrived(log, &backup) => Err(process.err.text()),
            has_exited => Ok(has_exited),
        });
        if has_exited {
            require_code(BACK_UP, finish(process), &[0])?;
            return self.back_up();
        }
        if way == 0 {
            self.site.shell("kill -KILL $(tail -n 1 sessions) || :");
        }
        process.signal(if way == 1 { "TERM" } else { "KILL" });
        process.wait_for_exit();
        eventually("the end of the agent", || {
            let status = finish(self.start(self.agent, &format!("status {BACKUP}"))).stdout;
            if status.contains("is not running") { Ok(()) } else { Err(status) }
        });
        self.may_warn = true; // a kill can tear the end of a log
        if self.source.has_arrived(&dump, &backup) {
            return self.back_up();
        }
        self.totals.runs += 1;
        self.totals.cut += 1;
        let (files, warnings) = self.restore("").map_err(|fault| format!("after a cut run, {fault}"))?;
        require(
            "after a cut run, restore differs from the last run that ended",
            &differences(&files, &self.backup.files),
        )?;
        if warnings.is_empty() { Err("restore did not mention the cut run".to_owned()) } else { Ok(()) }
    }

    /// Backs up from a home that no other run uses. The run may fail, but must not be silent about `trouble`.
    fn require_notice(&mut self, trouble: &str) -> Verdict {
        let home = std::mem::replace(&mut self.home, usize::MAX);
        self.totals.runs += 1;
        let result = self.run(BACK_UP, &[0, 1, 5, 6])?;
        self.site.shell(&format!("rm -r homes/{}", self.home));
        self.home = home;
        if result.stderr.is_empty() {
            return Err(format!("from a new home, a run with {trouble} was silent, and exited with {:?}", result.code));
        }
        Ok(())
    }

    fn unmount_disk(&mut self) -> Verdict {
        self.site.shell("mv host/disk unmounted; mkdir host/disk");
        self.require_notice("an unmounted disk")?;
        self.site.shell("rm -r host/disk; mv unmounted host/disk");
        self.back_up()
    }

    fn restore_a_part(&mut self) -> Verdict {
        let part = ["texts", "texts", "photos"][below(&mut self.rng, 3)];
        self.back_up()?;
        self.site.shell("mv work lost");
        self.run(&format!("restore work {part} --with web:disk/backup"), &[0])?;
        self.require_notice(&format!("a source of which only {part} is restored"))?;
        self.site.shell("rm -r work; mv lost work");
        // A run that only warns has removed the other files from the backup.
        self.inodes = BTreeMap::new();
        self.may_warn = true;
        self.back_up()
    }

    /// Sometimes moves to a new home, back to the first one with its stale cache, or to a new host name.
    fn move_house(&mut self, day: usize) {
        let home = below(&mut self.rng, 6);
        let host = below(&mut self.rng, 5);
        self.home = [day, day, 0].get(home).copied().unwrap_or(self.home);
        // A container has both.
        if host == 0 || home == 0 {
            self.host_name = Some(format!("host-{day}"));
        }
    }

    fn take(&mut self, step: Step) -> Verdict {
        for _ in 0..below(&mut self.rng, 5) {
            self.source.change_anything();
        }
        match step {
            Step::Quiet => self.back_up(),
            Step::HiddenEdit => {
                for move_it in [Source::move_file, Source::move_folder_of] {
                    let id = self.source.pick();
                    self.source.edit_hidden(id);
                    move_it(&mut self.source, id);
                }
                self.back_up()
            }
            Step::TwoWay => self.synchronise_busy(),
            Step::Busy | Step::MovedFolder => self.back_up_busy(step),
            Step::Cut => self.cut(),
            Step::UnmountedDisk => self.unmount_disk(),
            Step::PartialRestore => self.restore_a_part(),
        }
    }

    /// Returns the steps in random order, between two quiet days.
    fn draw_steps(&mut self) -> Vec<Step> {
        use Step::*;
        let mut steps = vec![Quiet, Quiet];
        let two_way = if self.server.is_some() { TwoWay } else { MovedFolder };
        for step in [Quiet, HiddenEdit, Busy, Busy, MovedFolder, two_way, Cut, Cut, UnmountedDisk, PartialRestore] {
            steps.insert(1 + below(&mut self.rng, steps.len() - 1), step);
        }
        steps
    }

    fn live(&mut self, seed: u64, previous: Previous, old: &'a Path) -> Verdict {
        let mut steps = self.draw_steps();
        let current = Path::new(CURRENT);
        let upgrade = (previous == Previous::BothUntilUpgrade).then(|| 2 + below(&mut self.rng, 4));
        upgrade.inspect(|day| steps.insert(*day, Step::Quiet));
        match previous {
            Previous::Nowhere => {}
            Previous::BothUntilUpgrade => self.install(old, old),
        }
        for (day, &step) in steps.iter().enumerate() {
            if upgrade == Some(day) {
                self.install(current, current);
            } else if day > 0 {
                self.move_house(day);
            }
            let host_name = self.host_name.as_deref().unwrap_or("the real host name");
            let link = if self.server.is_some() { ", with a two-way link" } else { "" };
            let place = format!("seed {seed}, day {day}, {step:?} (home {}, {host_name}{link})", self.home);
            eprintln!("{place}");
            self.source.phase = format!("day {day}, before the run");
            let since = if day == 0 { self.source.now() } else { self.backup.since };
            self.spend_day(step, day == 0, day + 1 == steps.len()).map_err(|fault| {
                format!(
                    "{place}: {}\n  after {:?}, and these changes:\n{}",
                    fault.trim_end(),
                    &steps[..day],
                    self.source.changes(since)
                )
            })?;
        }
        Ok(())
    }

    fn spend_day(&mut self, step: Step, is_first: bool, is_last: bool) -> Verdict {
        if self.server.is_some() && (is_first || is_last) {
            self.synchronise()?;
        }
        self.take(step)?;
        if is_last {
            for (end, files) in &self.kept {
                let found = self.restore(&format!("--at {end}"))?.0;
                require(&format!("the run that ended at {end} has changed"), &differences(&found, files))?;
            }
        }
        Ok(())
    }
}

/// Returns a command that runs its further arguments under the host name `name`.
fn with_host_name(option: &str, name: &str) -> Command {
    let mut command = Command::new("unshare");
    command.args([option, "sh", "-c", r#"hostname "$0" && exec "$@""#, name]);
    command
}

/// Runs all seeds, also after a fault, because the first fault ends a life and so hides the others.
fn live_all(previous: Previous) {
    let old = match std::env::var_os("NETBELT_PREVIOUS") {
        Some(directory) => Path::new(&directory).canonicalize().expect("NETBELT_PREVIOUS exists").join("sync-peer"),
        None if previous == Previous::Nowhere => PathBuf::new(),
        None => return skip("NETBELT_PREVIOUS"),
    };
    let works =
        |option: &&str| with_host_name(option, "probe").arg("true").output().is_ok_and(|it| it.status.success());
    let unshare = ["-u", "-ru"].into_iter().find(works);
    if unshare.is_none() {
        skip("root or user namespaces, to change the host name");
    }
    let mut totals = Totals::default();
    let mut faults = Vec::new();
    let live = |seed: &u64| faults.extend(Life::new(*seed, unshare, &mut totals).live(*seed, previous, &old).err());
    let seeds = Vec::from_iter(seeds(1).inspect(live));
    let Totals { runs, cut, busy, busy_with_0, busy_two_way, busy_two_way_with_0 } = totals;
    report(&format!(
        "{} seeds from {}, {} failed; {runs} runs, {cut} cut, {busy} busy ({busy_with_0} with 0); \
         {busy_two_way} busy two-way runs ({busy_two_way_with_0} with 0)",
        seeds.len(),
        seeds[0],
        faults.len()
    ));
    assert!(faults.is_empty(), "NETBELT_SEED repeats a seed.\n\n{}", faults.join("\n"));
    assert!(previous != Previous::Nowhere || 5 * busy_with_0 > busy, "hardly any busy run ended with 0");
}

#[test]
#[ignore = "slow"]
fn each_run_that_ends_with_0_restores() {
    live_all(Previous::Nowhere);
}

#[test]
#[ignore = "slow"]
fn previous_release_begins_a_backup_that_continues_without_a_new_copy() {
    live_all(Previous::BothUntilUpgrade);
}
