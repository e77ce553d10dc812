//! A two-way link, a mirror and two backups on one tree, under edits, kills and a full disk.

use super::*;
use crate::common::mount::Mount;

const TWO_WAY: &str = "work --with server --ignore *.o";
const MIRROR: &str = "once mirror --with work --receive-only --ignore *.raw --max-size 1";

struct Backup {
    /// The path on the host.
    path: &'static str,
    ignored: &'static str,
    /// Only the first run has these options.
    limits: &'static str,
    /// The end of each successful run, with the files of that time.
    copies: Vec<(String, Tree)>,
    has_warned: bool,
}

impl Backup {
    const fn new(path: &'static str, ignored: &'static str, limits: &'static str) -> Self {
        Self { path, ignored, limits, copies: Vec::new(), has_warned: false }
    }

    fn line(&self) -> String {
        let limits = if self.copies.is_empty() { self.limits } else { "" };
        format!("once work --with web:{} --send-only --ignore *{} {limits}", self.path, self.ignored)
    }
}

struct Days {
    site: Site,
    rng: ChaCha8Rng,
    /// The files of `work` if no one-way link existed.
    plain: BTreeMap<String, Vec<u8>>,
}

impl Days {
    fn below(&mut self, limit: usize) -> usize {
        below(&mut self.rng, limit)
    }

    fn name(&mut self, directory: &str) -> String {
        let kinds = if directory == "theirs" { 4 } else { 5 };
        format!("{directory}/{}.{}", self.below(2), ["txt", "raw", "iso", "log", "o"][self.below(kinds)])
    }

    /// Each side edits its own directory, so that no conflict arises.
    fn edit(&mut self, side: &str, directory: &str) {
        let root = self.site.path(side);
        let name = self.name(directory);
        fs::create_dir_all(root.join(directory)).unwrap();
        match (self.plain.remove(&name), self.below(4)) {
            (Some(_), 0) => fs::remove_file(root.join(name)).unwrap(),
            (Some(bytes), 1) => {
                let to = self.name(directory);
                fs::rename(root.join(name), root.join(&to)).unwrap();
                self.plain.insert(to, bytes);
            }
            (old, kind) => {
                let mut bytes = vec![0; [20, 20, 150_000][self.below(3)]];
                self.rng.fill_bytes(&mut bytes);
                if kind == 2 {
                    bytes.splice(..0, old.unwrap_or_default());
                }
                fs::write(root.join(&name), &bytes).unwrap();
                self.plain.insert(name, bytes);
            }
        }
    }

    fn work_without(&self, suffix: &str) -> Tree {
        let mut files = tree(&self.site.path("work"));
        files.retain(|path, _| !path.ends_with(".o") && !path.ends_with(suffix));
        files
    }

    fn check_two_way(&self) {
        let names = self.site.files("work");
        let names: Vec<_> = names.split(' ').filter(|name| *name != ".syncignore").collect();
        assert_eq!(names, Vec::from_iter(self.plain.keys()), "a one-way link has changed the two-way link");
        assert!(self.plain.iter().all(|(name, bytes)| fs::read(self.site.path("work").join(name)).unwrap() == *bytes));
        assert_eq!(tree(&self.site.path("server")), self.work_without(".o"));
    }

    /// Kills both ends of a run after one of its first events.
    fn kill(&mut self, backup: &mut Backup) {
        let mut source = self.site.start(&format!("{} --json", backup.line()));
        source.out.line_with(["ready", r#""peer""#, r#""scan""#][self.below(3)]);
        self.site.shell("kill -KILL $(tail -n 1 sessions) || :");
        source.kill();
        eventually("the end of the agent", || {
            let status = self.site.run(&format!("status host/{}", backup.path)).stdout;
            if status.contains("is not running") { Ok(()) } else { Err(status) }
        });
        backup.has_warned |= backup.limits.contains("--max-size"); // the kill may have swallowed the warning
    }

    fn back_up(&self, backup: &mut Backup, may_fail: bool) {
        let result = self.site.run(&backup.line());
        backup.has_warned |= result.stderr.contains("before the end of --keep");
        if !(may_fail && result.stderr.contains("some files could not")) {
            result.expect(0);
            backup.copies.push((now(), self.work_without(backup.ignored)));
        }
    }

    /// Restores the successful runs. Only a warning allows a run to expire, and never the last two or the last success.
    fn check_runs(&self, backup: &Backup) {
        let site = &self.site;
        let dir = format!("host/{}", backup.path);
        let runs: Vec<_> = site.runs(&dir, 0).into_iter().zip(site.runs(&dir, 1)).collect();
        let last_success = runs.iter().rposition(|(_, result)| result != "skipped");
        for (end, copy) in &backup.copies {
            let run = runs.iter().rposition(|(start, _)| start <= end).expect("a success has a record");
            if runs[run].1 == "expired" {
                assert!(backup.has_warned && run + 2 < runs.len() && Some(run) != last_success, "{dir}: {runs:?}");
                continue;
            }
            site.shell("rm -rf out");
            site.run(&format!("restore out . --with {dir} --at {end}")).expect(0);
            assert_eq!(tree(&site.path("out")), *copy, "{dir} at {end}");
        }
    }
}

fn combine(seed: u64, count: usize) {
    eprintln!("seed {seed}");
    let mut days = Days { site: Site::new(), rng: ChaCha8Rng::seed_from_u64(seed), plain: BTreeMap::new() };
    let Some(_disk) = Mount::tmpfs(&days.site.path("host/usb"), "12m") else { return };
    let mut backups = [Backup::new("nas", ".iso", "--keep 90d"), Backup::new("usb/work", ".log", "--max-size 200KB")];
    for day in 0..count {
        let mut running = (day % 3 == 2).then(|| days.site.start(&format!("run {TWO_WAY}")));
        for _ in 0..12 {
            days.edit("work", "ours");
        }
        for _ in 0..3 * day.min(1) {
            days.edit("server", "theirs");
        }
        days.site
            .run(&running.as_ref().map_or(format!("once {TWO_WAY}"), |_| "wait work --peer server".to_owned()))
            .expect(0);
        days.check_two_way();

        let is_full = [3, 5].contains(&day);
        days.site.shell(if is_full { "cat /dev/zero >host/usb/filler || :" } else { "rm -f host/usb/filler" });
        for backup in &mut backups {
            if day > 0 && days.below(2) == 0 {
                days.kill(backup);
            }
            days.back_up(backup, is_full && backup.path != "nas");
        }
        days.site.run(MIRROR).expect(0);
        assert_eq!(tree(&days.site.path("mirror")), days.work_without(".raw"));
        days.check_two_way();
        if let Some(running) = &mut running {
            running.signal("TERM");
            running.wait_for_exit();
        }
        if is_full {
            days.check_runs(&backups[1]);
        }
    }
    for backup in &backups {
        days.check_runs(backup);
        days.site.run(&format!("verify host/{}", backup.path)).expect(0);
    }
}

#[test]
#[ignore = "slow"]
fn each_kept_run_restores_and_no_link_affects_another() {
    let seeds = Vec::from_iter(seeds(2).inspect(|seed| combine(*seed, 7)));
    report(&format!("{} seeds from {}", seeds.len(), seeds[0]));
}
