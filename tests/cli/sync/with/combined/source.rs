//! A directory that a seed changes, with a record of each state that it has had.

use std::collections::BTreeSet;
use std::os::unix::fs::FileExt;

use super::*;

/// These files keep a slow link busy, and their arrival shows the progress of a run.
pub(super) const PHOTOS: usize = 10;
/// A file above 64 KiB waits for a request, and the receiver requests the smallest first.
const PHOTO_SIZE: usize = 70_000;
const REPORT_SIZE: usize = 80_000;
/// Exceeds what is in flight when the last photo arrives, so it cannot arrive by chance while a run ends.
const BOOK_SIZE: usize = 300_000;
const DUMP_SIZE: usize = 1_000_000;
const SHELVES: [&str; 2] = ["texts/inbox", "texts/archive"];
const LOG: &str = "logs/app.log";

/// Follows a file through its edits and moves.
pub(super) type Id = usize;

#[derive(Clone, PartialEq, Eq)]
pub(super) struct File {
    pub(super) path: String,
    /// The file's entry in a [`tree`].
    pub(super) entry: String,
}

#[derive(Clone, Default)]
pub(super) struct State {
    pub(super) files: BTreeMap<Id, File>,
    pub(super) directories: BTreeSet<String>,
    /// The change that led to this state. Empty for a line in the log.
    pub(super) change: String,
}

pub(super) struct Source {
    pub(super) root: PathBuf,
    pub(super) states: Vec<State>,
    /// Precedes the description of each change.
    pub(super) phase: String,
    rng: ChaCha8Rng,
    /// Makes each name and each content unique.
    serial: usize,
    /// The files that random changes have touched, the latest last.
    recent: Vec<Id>,
}

fn parent(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(parent, _)| parent)
}

impl Source {
    pub(super) fn new(root: PathBuf, rng: ChaCha8Rng) -> Self {
        let directories =
            BTreeSet::from(["texts", SHELVES[0], SHELVES[1], "photos", "dumps", "logs"].map(String::from));
        for directory in &directories {
            fs::create_dir_all(root.join(directory)).unwrap();
        }
        let states = vec![State { directories, ..State::default() }];
        let mut source = Self { root, states, phase: String::new(), rng, serial: 0, recent: vec![] };
        for _ in 0..7 {
            let folder = source.folder_name();
            fs::create_dir(source.root.join(&folder)).unwrap();
            source.next_state("").directories.insert(folder.clone());
            for _ in 0..6 {
                source.create_in(&folder);
            }
        }
        for number in 0..PHOTOS {
            source.create(&format!("photos/{number}"), 0);
        }
        source.create("dumps/dump-0", 0);
        source.create(LOG, 0);
        source
    }

    /// Returns the index of the present state.
    pub(super) fn now(&self) -> usize {
        self.states.len() - 1
    }

    /// Lists the changes after the state `since`, except those of the photos and the log.
    pub(super) fn changes(&self, since: usize) -> String {
        let changes = self.states[since + 1..]
            .iter()
            .filter(|state| !state.change.is_empty() && !state.change.contains("photos/"));
        changes.map(|state| format!("    {}\n", state.change)).collect()
    }

    pub(super) fn change_anything(&mut self) {
        let id = self.pick();
        let size = self.size();
        let folder = parent(&self.path(id)).to_owned();
        match below(&mut self.rng, 8) {
            0 => self.edit(id, size),
            1 => self.replace(id, size),
            2 => self.edit_hidden(id),
            3 | 4 => self.move_file(id),
            5 => self.move_folder_of(id),
            6 => {
                let new = self.create_in(&folder);
                self.recent.push(new);
            }
            _ => self.delete(id),
        }
    }

    /// Returns a file below `texts`, often one that was picked shortly before.
    pub(super) fn pick(&mut self) -> Id {
        let mut ids = self.ids(|path| path.starts_with("texts/"));
        let recent = Vec::from_iter(self.recent.iter().rev().filter(|id| ids.contains(id)).take(3).copied());
        if below(&mut self.rng, 2) == 0 && !recent.is_empty() {
            ids = recent;
        }
        let id = ids[below(&mut self.rng, ids.len())];
        self.recent.push(id);
        id
    }

    /// Edits the photos, and a folder whose files a receiver requests after them. Returns the largest file.
    pub(super) fn load_link(&mut self) -> Id {
        for id in self.ids(|path| path.starts_with("photos/")) {
            self.edit(id, PHOTO_SIZE);
        }
        let first = self.pick();
        let folder = parent(&self.path(first)).to_owned();
        let others = self.ids(|path| parent(path) == folder).into_iter().filter(|id| *id != first);
        for id in others.take(2) {
            self.edit(id, REPORT_SIZE);
        }
        self.edit(first, BOOK_SIZE);
        first
    }

    /// Returns the number of photos whose present version is in `copy`.
    pub(super) fn photos_in(&self, copy: &Path) -> usize {
        (0..PHOTOS).filter(|number| self.has_arrived(&format!("photos/{number}"), copy)).count()
    }

    /// In a backup, a file waits in `.sync/new` until its batch ends.
    pub(super) fn has_arrived(&self, path: &str, copy: &Path) -> bool {
        let has_it =
            |top: &Path| fs::read(top.join(path)).is_ok_and(|bytes| bytes == fs::read(self.root.join(path)).unwrap());
        has_it(&copy.join(".sync/new")) || has_it(copy)
    }

    /// Replaces the dump by a large one with another name, and returns that name.
    pub(super) fn replace_dump(&mut self) -> String {
        for id in self.ids(|path| path.starts_with("dumps/")) {
            self.delete(id);
        }
        let path = format!("dumps/dump-{}", self.next_serial());
        self.create(&path, DUMP_SIZE);
        path
    }

    /// Returns the path of the log. Draws no random number, because the count of calls depends on the timing.
    pub(super) fn append_to_log(&mut self) -> &'static str {
        fs::File::options().append(true).open(self.root.join(LOG)).unwrap().write_all(b"a line\n").unwrap();
        self.note_file(self.ids(|path| path == LOG)[0], LOG, "");
        LOG
    }

    /// Keeps the size and the date, as a tag editor does.
    pub(super) fn edit_hidden(&mut self, id: Id) {
        let path = self.path(id);
        let bytes = self.content(0);
        let file = fs::File::options().write(true).open(self.root.join(&path)).unwrap();
        let date = file.metadata().unwrap().modified().unwrap();
        file.write_all_at(&bytes, 0).unwrap();
        file.set_modified(date).unwrap();
        self.note_file(id, &path, &format!("edit {path}, keeping its size and date"));
    }

    pub(super) fn move_file(&mut self, id: Id) {
        let from = self.path(id);
        let others = self.ids(|path| path.starts_with("texts/"));
        let neighbour = [id, others[below(&mut self.rng, others.len())]][below(&mut self.rng, 2)];
        let to = format!("{}/file-{}", parent(&self.path(neighbour)), self.next_serial());
        fs::rename(self.root.join(&from), self.root.join(&to)).unwrap();
        self.note_file(id, &to, &format!("move {from} to {to}"));
    }

    /// Does nothing if the file is deleted.
    pub(super) fn move_folder_of(&mut self, id: Id) {
        let Some(file) = self.states[self.now()].files.get(&id) else { return };
        let from = parent(&file.path).to_owned();
        let to = self.folder_name();
        fs::rename(self.root.join(&from), self.root.join(&to)).unwrap();
        let state = self.next_state(&format!("move {from} to {to}"));
        for file in state.files.values_mut().filter(|file| parent(&file.path) == from) {
            file.path.replace_range(..from.len(), &to);
        }
        state.directories.remove(&from);
        state.directories.insert(to);
    }

    /// Never truncates, because a run could store the empty file.
    fn edit(&mut self, id: Id, size: usize) {
        let path = self.path(id);
        let bytes = self.content(size);
        fs::File::options().write(true).open(self.root.join(&path)).unwrap().write_all_at(&bytes, 0).unwrap();
        self.note_file(id, &path, &format!("write {} bytes to {path}", bytes.len()));
    }

    /// Saves a file as an editor does.
    fn replace(&mut self, id: Id, size: usize) {
        let path = self.path(id);
        self.put(&path, size);
        self.note_file(id, &path, &format!("replace {path}"));
    }

    fn create_in(&mut self, folder: &str) -> Id {
        let path = format!("{folder}/file-{}", self.next_serial());
        let size = self.size();
        self.create(&path, size)
    }

    fn create(&mut self, path: &str, size: usize) -> Id {
        let id = self.next_serial();
        self.put(path, size);
        self.note_file(id, path, &format!("create {path}"));
        id
    }

    fn delete(&mut self, id: Id) {
        let path = self.path(id);
        fs::remove_file(self.root.join(&path)).unwrap();
        self.next_state(&format!("delete {path}")).files.remove(&id);
    }

    /// Writes outside the directory first, so that no run sees a part of the content.
    fn put(&mut self, path: &str, size: usize) {
        let draft = self.root.with_extension("draft");
        fs::write(&draft, self.content(size)).unwrap();
        fs::rename(draft, self.root.join(path)).unwrap();
    }

    /// Returns a unique line of a fixed length, and random bytes up to `size`.
    fn content(&mut self, size: usize) -> Vec<u8> {
        let mut bytes = format!("version {:05}\n", self.next_serial()).into_bytes();
        let header = bytes.len();
        bytes.resize(size.max(header), 0);
        self.rng.fill_bytes(&mut bytes[header..]);
        bytes
    }

    fn size(&mut self) -> usize {
        [0, 0, 0, 0, 3_000, 100_000][below(&mut self.rng, 6)]
    }

    fn folder_name(&mut self) -> String {
        format!("{}/folder-{}", SHELVES[below(&mut self.rng, 2)], self.next_serial())
    }

    fn next_serial(&mut self) -> usize {
        self.serial += 1;
        self.serial
    }

    fn path(&self, id: Id) -> String {
        self.states[self.now()].files[&id].path.clone()
    }

    fn ids(&self, has_path: impl Fn(&str) -> bool) -> Vec<Id> {
        self.states[self.now()].files.iter().filter(|(_, file)| has_path(&file.path)).map(|(id, _)| *id).collect()
    }

    fn note_file(&mut self, id: Id, path: &str, change: &str) {
        let (directory, name) = path.rsplit_once('/').unwrap();
        let entry = tree(&self.root.join(directory)).remove(name).unwrap();
        self.next_state(change).files.insert(id, File { path: path.to_owned(), entry });
    }

    fn next_state(&mut self, change: &str) -> &mut State {
        let change = if change.is_empty() { String::new() } else { format!("{}: {change}", self.phase) };
        self.states.push(State { change, ..self.states[self.now()].clone() });
        self.states.last_mut().unwrap()
    }
}
