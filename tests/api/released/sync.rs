// Generated: what a program could write against 2eeec434. See ../main.rs.
use crate::prelude::*;
fn f0() { use netbelt::folder::{COPIES, Change, Contents, Difference, Disk, FileHasher, FileSystem, Hasher, IgnoreRules, Inventory, Item, Kind, MAX_CHUNK, Manifest, Stat, Store, WHOLE, Watcher, content_of, copied, copy_of, is_absent}; }
const _: &str = folder::COPIES;
fn f2(x: folder::Change) { match x { folder::Change::Path { .. } | folder::Change::Closed { .. } | folder::Change::Tree { .. } | folder::Change::Old { .. } | folder::Change::Rules { .. } => {} } }
fn f3() -> [folder::Change; 5] { [folder::Change::Path(any::<merge::RelPath>()), folder::Change::Closed(any::<merge::RelPath>()), folder::Change::Tree(any::<merge::RelPath>()), folder::Change::Old(any::<merge::ContentId>()), folder::Change::Rules] }
fn f4(x: folder::Change) -> impl Auto + Clone + Debug + Eq + Ord + PartialEq + PartialOrd { x }
fn f5<'a, 'e, F: folder::FileSystem>(a: &'a F, b: impl Iterator<Item = (&'e merge::RelPath, &'e merge::Entry)>) -> std::io::Result<folder::Contents<'a, F>> { <folder::Contents<'a, F>>::new(a, b) }
fn f6<'a, F: folder::FileSystem>(a: &folder::Contents<'a, F>, b: merge::ContentId, c: u64) -> std::io::Result<bool> { <folder::Contents<'a, F>>::has(a, b, c) }
fn f7<'a, F: folder::FileSystem>(a: &folder::Contents<'a, F>, b: merge::ContentId, c: u64, d: impl FnMut(&[u8]) -> std::io::Result<()>) -> std::io::Result<bool> { <folder::Contents<'a, F>>::copy(a, b, c, d) }
fn f8<'a, F: folder::FileSystem>(a: &folder::Contents<'a, F>, b: u64, c: &merge::Entry) -> std::io::Result<Option<Vec<u8>>> { <folder::Contents<'a, F>>::read_up_to(a, b, c) }
fn f9<'a, F: folder::FileSystem>(x: folder::Contents<'a, F>) -> impl Unpin { x }
fn f10<'a, F: folder::FileSystem>(x: folder::Contents<'a, F>) -> impl UnwindSafe where F: RefUnwindSafe { x }
fn f11<'a, F: folder::FileSystem>(x: folder::Contents<'a, F>) -> impl Send where F: Sync { x }
fn f12() -> folder::Difference { folder::Difference { beginning: any::<u32>(), end: any::<u32>(), between: any::<folder::Manifest>() } }
fn f13(x: folder::Difference) -> impl Auto + Clone + Debug + Eq + PartialEq + wire::Wire { x }
fn f14(a: &Path) -> std::io::Result<folder::Disk> { folder::Disk::open(a) }
fn f15(x: folder::Disk) -> impl Auto + Debug + folder::FileSystem<File = std::fs::File> { x }
fn f16(a: u64, b: &folder::Manifest) -> folder::FileHasher { folder::FileHasher::new(a, b) }
fn f17<F: folder::FileSystem>(a: &mut folder::FileHasher, b: &F, c: &F::File, d: &mut [u8]) -> std::io::Result<bool> { folder::FileHasher::work::<F>(a, b, c, d) }
fn f18(a: folder::FileHasher) -> Option<folder::Manifest> { folder::FileHasher::finish(a) }
fn f19(x: folder::FileHasher) -> impl Auto + Debug { x }
fn f20() { struct User<Own, OwnFile>(Own, OwnFile); impl<Own, OwnFile> folder::FileSystem for User<Own, OwnFile> { type File = OwnFile; fn list(&self, _: &merge::RelPath) -> std::io::Result<Vec<(Box<[u8]>, folder::Stat)>> { any() } fn stat(&self, _: &merge::RelPath) -> std::io::Result<folder::Stat> { any() } fn has_spelling(&self, _: &merge::RelPath) -> std::io::Result<bool> { any() } fn read_link(&self, _: &merge::RelPath) -> std::io::Result<Box<[u8]>> { any() } fn open(&self, _: &merge::RelPath) -> std::io::Result<Self::File> { any() } fn create(&self, _: &merge::RelPath) -> std::io::Result<Self::File> { any() } fn open_to_write(&self, _: &merge::RelPath) -> std::io::Result<Self::File> { any() } fn stat_file(&self, _: &Self::File) -> std::io::Result<folder::Stat> { any() } fn read_at(&self, _: &Self::File, _: &mut [u8], _: u64) -> std::io::Result<usize> { any() } fn write_at(&self, _: &Self::File, _: &[u8], _: u64) -> std::io::Result<()> { any() } fn set_len(&self, _: &Self::File, _: u64) -> std::io::Result<()> { any() } fn next_data(&self, _: &Self::File, _: u64) -> std::io::Result<Option<std::ops::Range<u64>>> { any() } fn set_attributes(&self, _: &Self::File, _: u32, _: merge::WallTime) -> std::io::Result<()> { any() } fn set_mode(&self, _: &merge::RelPath, _: u32) -> std::io::Result<()> { any() } fn set_mtime(&self, _: &merge::RelPath, _: merge::WallTime) -> std::io::Result<()> { any() } fn sync(&self, _: &Self::File) -> std::io::Result<()> { any() } fn sync_directory(&self, _: &merge::RelPath) -> std::io::Result<()> { any() } fn sync_all(&self) -> std::io::Result<()> { any() } fn make_directory(&self, _: &merge::RelPath, _: u32) -> std::io::Result<()> { any() } fn make_symlink(&self, _: &merge::RelPath, _: &[u8]) -> std::io::Result<()> { any() } fn exchange(&self, _: &merge::RelPath, _: &merge::RelPath) -> std::io::Result<()> { any() } fn rename_new(&self, _: &merge::RelPath, _: &merge::RelPath) -> std::io::Result<()> { any() } fn rename_over(&self, _: &merge::RelPath, _: &merge::RelPath) -> std::io::Result<()> { any() } fn remove_file(&self, _: &merge::RelPath) -> std::io::Result<()> { any() } fn remove_directory(&self, _: &merge::RelPath) -> std::io::Result<()> { any() } fn space(&self) -> std::io::Result<u64> { any() } } }
fn f21() { struct User<Own, OwnFile>(Own, OwnFile); impl<Own, OwnFile> folder::FileSystem for User<Own, OwnFile> { type File = OwnFile; fn list(&self, _: &merge::RelPath) -> std::io::Result<Vec<(Box<[u8]>, folder::Stat)>> { any() } fn stat(&self, _: &merge::RelPath) -> std::io::Result<folder::Stat> { any() } fn find(&self, _: &merge::RelPath) -> std::io::Result<Option<folder::Stat>> { any() } fn has_spelling(&self, _: &merge::RelPath) -> std::io::Result<bool> { any() } fn forget_names(&self) { any() } fn read_link(&self, _: &merge::RelPath) -> std::io::Result<Box<[u8]>> { any() } fn open(&self, _: &merge::RelPath) -> std::io::Result<Self::File> { any() } fn create(&self, _: &merge::RelPath) -> std::io::Result<Self::File> { any() } fn open_to_write(&self, _: &merge::RelPath) -> std::io::Result<Self::File> { any() } fn stat_file(&self, _: &Self::File) -> std::io::Result<folder::Stat> { any() } fn read_at(&self, _: &Self::File, _: &mut [u8], _: u64) -> std::io::Result<usize> { any() } fn write_at(&self, _: &Self::File, _: &[u8], _: u64) -> std::io::Result<()> { any() } fn set_len(&self, _: &Self::File, _: u64) -> std::io::Result<()> { any() } fn has_writer(&self, _: &Self::File) -> bool { any() } fn have_writers(&self, _: &[Self::File]) -> Vec<bool> { any() } fn next_data(&self, _: &Self::File, _: u64) -> std::io::Result<Option<std::ops::Range<u64>>> { any() } fn copy(&self, _: &Self::File, _: std::ops::Range<u64>, _: &Self::File, _: u64) -> std::io::Result<()> { any() } fn share(&self, _: &Self::File, _: &Self::File) -> std::io::Result<()> { any() } fn set_attributes(&self, _: &Self::File, _: u32, _: merge::WallTime) -> std::io::Result<()> { any() } fn set_mode(&self, _: &merge::RelPath, _: u32) -> std::io::Result<()> { any() } fn set_mtime(&self, _: &merge::RelPath, _: merge::WallTime) -> std::io::Result<()> { any() } fn copy_unsynchronised(&self, _: &merge::RelPath, _: &merge::RelPath) { any() } fn begin_sync(&self, _: &Self::File) { any() } fn sync(&self, _: &Self::File) -> std::io::Result<()> { any() } fn sync_directory(&self, _: &merge::RelPath) -> std::io::Result<()> { any() } fn sync_all(&self) -> std::io::Result<()> { any() } fn make_directory(&self, _: &merge::RelPath, _: u32) -> std::io::Result<()> { any() } fn make_symlink(&self, _: &merge::RelPath, _: &[u8]) -> std::io::Result<()> { any() } fn exchange(&self, _: &merge::RelPath, _: &merge::RelPath) -> std::io::Result<()> { any() } fn rename_new(&self, _: &merge::RelPath, _: &merge::RelPath) -> std::io::Result<()> { any() } fn rename_over(&self, _: &merge::RelPath, _: &merge::RelPath) -> std::io::Result<()> { any() } fn remove_file(&self, _: &merge::RelPath) -> std::io::Result<()> { any() } fn remove_directory(&self, _: &merge::RelPath) -> std::io::Result<()> { any() } fn space(&self) -> std::io::Result<u64> { any() } fn write_into<T>(&self, _: &merge::RelPath, _: impl Fn() -> std::io::Result<T>) -> std::io::Result<T> { any() } } }
fn f22<Own: folder::FileSystem>(a: &Own, b: &merge::RelPath) -> std::io::Result<Vec<(Box<[u8]>, folder::Stat)>> { <Own as folder::FileSystem>::list(a, b) }
fn f23<Own: folder::FileSystem>(a: &Own, b: &merge::RelPath) -> std::io::Result<folder::Stat> { <Own as folder::FileSystem>::stat(a, b) }
fn f24<Own: folder::FileSystem>(a: &Own, b: &merge::RelPath) -> std::io::Result<Option<folder::Stat>> { <Own as folder::FileSystem>::find(a, b) }
fn f25<Own: folder::FileSystem>(a: &Own, b: &merge::RelPath) -> std::io::Result<bool> { <Own as folder::FileSystem>::has_spelling(a, b) }
fn f26<Own: folder::FileSystem>(a: &Own) { <Own as folder::FileSystem>::forget_names(a) }
fn f27<Own: folder::FileSystem>(a: &Own, b: &merge::RelPath) -> std::io::Result<Box<[u8]>> { <Own as folder::FileSystem>::read_link(a, b) }
fn f28<Own: folder::FileSystem>(a: &Own, b: &merge::RelPath) -> std::io::Result<Own::File> { <Own as folder::FileSystem>::open(a, b) }
fn f29<Own: folder::FileSystem>(a: &Own, b: &merge::RelPath) -> std::io::Result<Own::File> { <Own as folder::FileSystem>::create(a, b) }
fn f30<Own: folder::FileSystem>(a: &Own, b: &merge::RelPath) -> std::io::Result<Own::File> { <Own as folder::FileSystem>::open_to_write(a, b) }
fn f31<Own: folder::FileSystem>(a: &Own, b: &Own::File) -> std::io::Result<folder::Stat> { <Own as folder::FileSystem>::stat_file(a, b) }
fn f32<Own: folder::FileSystem>(a: &Own, b: &Own::File, c: &mut [u8], d: u64) -> std::io::Result<usize> { <Own as folder::FileSystem>::read_at(a, b, c, d) }
fn f33<Own: folder::FileSystem>(a: &Own, b: &Own::File, c: &[u8], d: u64) -> std::io::Result<()> { <Own as folder::FileSystem>::write_at(a, b, c, d) }
fn f34<Own: folder::FileSystem>(a: &Own, b: &Own::File, c: u64) -> std::io::Result<()> { <Own as folder::FileSystem>::set_len(a, b, c) }
fn f35<Own: folder::FileSystem>(a: &Own, b: &Own::File) -> bool { <Own as folder::FileSystem>::has_writer(a, b) }
fn f36<Own: folder::FileSystem>(a: &Own, b: &[Own::File]) -> Vec<bool> { <Own as folder::FileSystem>::have_writers(a, b) }
fn f37<Own: folder::FileSystem>(a: &Own, b: &Own::File, c: u64) -> std::io::Result<Option<std::ops::Range<u64>>> { <Own as folder::FileSystem>::next_data(a, b, c) }
fn f38<Own: folder::FileSystem>(a: &Own, b: &Own::File, c: std::ops::Range<u64>, d: &Own::File, e: u64) -> std::io::Result<()> { <Own as folder::FileSystem>::copy(a, b, c, d, e) }
fn f39<Own: folder::FileSystem>(a: &Own, b: &Own::File, c: &Own::File) -> std::io::Result<()> { <Own as folder::FileSystem>::share(a, b, c) }
fn f40<Own: folder::FileSystem>(a: &Own, b: &Own::File, c: u32, d: merge::WallTime) -> std::io::Result<()> { <Own as folder::FileSystem>::set_attributes(a, b, c, d) }
fn f41<Own: folder::FileSystem>(a: &Own, b: &merge::RelPath, c: u32) -> std::io::Result<()> { <Own as folder::FileSystem>::set_mode(a, b, c) }
fn f42<Own: folder::FileSystem>(a: &Own, b: &merge::RelPath, c: merge::WallTime) -> std::io::Result<()> { <Own as folder::FileSystem>::set_mtime(a, b, c) }
fn f43<Own: folder::FileSystem>(a: &Own, b: &merge::RelPath, c: &merge::RelPath) { <Own as folder::FileSystem>::copy_unsynchronised(a, b, c) }
fn f44<Own: folder::FileSystem>(a: &Own, b: &Own::File) { <Own as folder::FileSystem>::begin_sync(a, b) }
fn f45<Own: folder::FileSystem>(a: &Own, b: &Own::File) -> std::io::Result<()> { <Own as folder::FileSystem>::sync(a, b) }
fn f46<Own: folder::FileSystem>(a: &Own, b: &merge::RelPath) -> std::io::Result<()> { <Own as folder::FileSystem>::sync_directory(a, b) }
fn f47<Own: folder::FileSystem>(a: &Own) -> std::io::Result<()> { <Own as folder::FileSystem>::sync_all(a) }
fn f48<Own: folder::FileSystem>(a: &Own, b: &merge::RelPath, c: u32) -> std::io::Result<()> { <Own as folder::FileSystem>::make_directory(a, b, c) }
fn f49<Own: folder::FileSystem>(a: &Own, b: &merge::RelPath, c: &[u8]) -> std::io::Result<()> { <Own as folder::FileSystem>::make_symlink(a, b, c) }
fn f50<Own: folder::FileSystem>(a: &Own, b: &merge::RelPath, c: &merge::RelPath) -> std::io::Result<()> { <Own as folder::FileSystem>::exchange(a, b, c) }
fn f51<Own: folder::FileSystem>(a: &Own, b: &merge::RelPath, c: &merge::RelPath) -> std::io::Result<()> { <Own as folder::FileSystem>::rename_new(a, b, c) }
fn f52<Own: folder::FileSystem>(a: &Own, b: &merge::RelPath, c: &merge::RelPath) -> std::io::Result<()> { <Own as folder::FileSystem>::rename_over(a, b, c) }
fn f53<Own: folder::FileSystem>(a: &Own, b: &merge::RelPath) -> std::io::Result<()> { <Own as folder::FileSystem>::remove_file(a, b) }
fn f54<Own: folder::FileSystem>(a: &Own, b: &merge::RelPath) -> std::io::Result<()> { <Own as folder::FileSystem>::remove_directory(a, b) }
fn f55<Own: folder::FileSystem>(a: &Own) -> std::io::Result<u64> { <Own as folder::FileSystem>::space(a) }
fn f56<T, Own: folder::FileSystem>(a: &Own, b: &merge::RelPath, c: impl Fn() -> std::io::Result<T>) -> std::io::Result<T> { <Own as folder::FileSystem>::write_into::<T>(a, b, c) }
fn f57(a: u64) -> folder::Hasher { folder::Hasher::new(a) }
fn f58(a: &mut folder::Hasher, b: &[u8]) { folder::Hasher::update(a, b) }
fn f59(a: &mut folder::Hasher, b: u64) { folder::Hasher::zeros(a, b) }
fn f60(a: folder::Hasher) -> Option<folder::Manifest> { folder::Hasher::finish(a) }
fn f61(x: folder::Hasher) -> impl Auto + Debug { x }
fn f62<F: folder::FileSystem>(a: &F) -> std::io::Result<(folder::IgnoreRules, Vec<String>)> { folder::IgnoreRules::read::<F>(a) }
fn f63(a: &merge::RelPath) -> bool { folder::IgnoreRules::are_at(a) }
fn f64(a: &folder::IgnoreRules, b: &merge::RelPath, c: bool) -> bool { folder::IgnoreRules::is_ignored(a, b, c) }
fn f65<'s>(a: &'s folder::IgnoreRules, b: &merge::RelPath, c: bool) -> Option<(&'s str, &'s Path)> { folder::IgnoreRules::why(a, b, c) }
fn f66(x: folder::IgnoreRules) -> impl Auto + Clone + Debug { x }
fn f67<F: folder::FileSystem>(a: &mut folder::Inventory, b: &F) -> std::io::Result<bool> { folder::Inventory::work::<F>(a, b) }
fn f68(a: &folder::Inventory) -> u64 { folder::Inventory::bytes(a) }
fn f69<F: folder::FileSystem>(a: folder::Inventory, b: &F, c: &folder::Store, d: merge::WallTime, e: u64, f: &BTreeSet<merge::ContentId>, g: impl Fn(merge::ContentId) -> bool) -> std::io::Result<Vec<folder::Item>> { folder::Inventory::garbage::<F>(a, b, c, d, e, f, g) }
fn f70(x: folder::Inventory) -> impl Auto + Debug + Default { x }
fn f71(x: folder::Item) { let _: merge::WallTime = x.since; let _: u64 = x.bytes; }
fn f72(x: folder::Item) -> impl Auto + Clone + Debug + Eq + Ord + PartialEq + PartialOrd { x }
fn f73(x: folder::Kind) { match x { folder::Kind::File { .. } | folder::Kind::Directory { .. } | folder::Kind::Symlink { .. } | folder::Kind::Other { .. } => {} } }
fn f74() -> [folder::Kind; 4] { [folder::Kind::File, folder::Kind::Directory, folder::Kind::Symlink, folder::Kind::Other(any::<&'static str>())] }
fn f75(x: folder::Kind) -> impl Auto + Clone + Copy + Debug + Eq + PartialEq { x }
const _: u32 = folder::MAX_CHUNK;
fn f77() -> folder::Manifest { folder::Manifest { chunks: any::<Vec<(merge::ChunkId, u32)>>() } }
fn f78(a: &folder::Manifest) -> merge::ContentId { folder::Manifest::content(a) }
fn f79(a: &folder::Manifest) -> u64 { folder::Manifest::size(a) }
fn f80(a: &folder::Manifest) -> impl Iterator<Item = (merge::ChunkId, std::ops::Range<u64>)> { folder::Manifest::ranges(a) }
fn f81(a: &folder::Manifest) { send(folder::Manifest::ranges(a)); }
fn f82(a: &folder::Manifest, b: &folder::Manifest) -> folder::Difference { folder::Manifest::difference(a, b) }
fn f83(a: &folder::Manifest, b: &folder::Difference) -> Option<folder::Manifest> { folder::Manifest::patched(a, b) }
fn f84(x: folder::Manifest) -> impl Auto + Clone + Debug + Default + Eq + PartialEq + wire::Wire { x }
fn f85() -> folder::Stat { folder::Stat { kind: any::<folder::Kind>(), size: any::<u64>(), mode: any::<u32>(), mtime: any::<merge::WallTime>(), ctime: any::<merge::WallTime>(), inode: any::<u64>(), device: any::<u64>(), links: any::<u64>() } }
fn f86(x: folder::Stat) -> impl Auto + Clone + Copy + Debug + Eq + PartialEq { x }
fn f87<F: folder::FileSystem>(a: &F) -> std::io::Result<folder::Store> { folder::Store::open::<F>(a) }
fn f88<F: folder::FileSystem>(a: &F) -> std::io::Result<()> { folder::Store::make::<F>(a) }
fn f89<F: folder::FileSystem>(a: &folder::Store, b: &F, c: merge::ContentId) -> std::io::Result<Option<folder::Manifest>> { folder::Store::manifest::<F>(a, b, c) }
fn f90<F: folder::FileSystem>(a: &folder::Store, b: &F, c: &folder::Manifest) -> std::io::Result<()> { folder::Store::put_manifest::<F>(a, b, c) }
fn f91<F: folder::FileSystem>(a: &folder::Store, b: &F, c: merge::ChunkId) -> std::io::Result<Option<Vec<u8>>> { folder::Store::read_chunk::<F>(a, b, c) }
fn f92<F: folder::FileSystem>(a: &folder::Store, b: &F, c: merge::ContentId) -> std::io::Result<Option<Vec<u8>>> { folder::Store::read_content::<F>(a, b, c) }
fn f93<F: folder::FileSystem>(a: &folder::Store, b: &F, c: merge::ChunkId) -> std::io::Result<bool> { folder::Store::has_chunk::<F>(a, b, c) }
fn f94<F: folder::FileSystem>(a: &folder::Store, b: &F, c: merge::ContentId) -> std::io::Result<bool> { folder::Store::has_content::<F>(a, b, c) }
fn f95<F: folder::FileSystem>(a: &mut folder::Store, b: &F, c: &merge::RelPath, d: merge::ContentId, e: Option<merge::ContentId>, f: (u64, merge::WallTime)) -> std::io::Result<bool> { folder::Store::keep::<F>(a, b, c, d, e, f) }
fn f96<F: folder::FileSystem>(a: &folder::Store, b: &F, c: merge::ContentId) -> std::io::Result<bool> { folder::Store::renew::<F>(a, b, c) }
fn f97<F: folder::FileSystem>(a: &folder::Store, b: &F, c: &BTreeSet<(merge::ContentId, merge::WallTime)>) -> std::io::Result<BTreeSet<merge::ContentId>> { folder::Store::perhaps_written::<F>(a, b, c) }
fn f98(a: &folder::Store) -> bool { folder::Store::has_twins(a) }
fn f99<F: folder::FileSystem>(a: &mut folder::Store, b: &F) -> std::io::Result<(Vec<merge::ContentId>, bool)> { folder::Store::remove_twins::<F>(a, b) }
fn f100<F: folder::FileSystem>(a: &mut folder::Store, b: &F, c: merge::ContentId, d: &mut Vec<(folder::Manifest, folder::Stat)>) -> std::io::Result<()> { folder::Store::rename_written::<F>(a, b, c, d) }
fn f101<F: folder::FileSystem>(a: &mut folder::Store, b: &F, c: &BTreeSet<merge::ContentId>) -> std::io::Result<()> { folder::Store::forget::<F>(a, b, c) }
fn f102<F: folder::FileSystem>(a: &folder::Store, b: &F, c: &[folder::Item]) -> std::io::Result<Vec<bool>> { folder::Store::are_open::<F>(a, b, c) }
fn f103<F: folder::FileSystem>(a: &mut folder::Store, b: &F, c: &folder::Item) -> std::io::Result<()> { folder::Store::remove::<F>(a, b, c) }
fn f104(x: folder::Store) -> impl Auto + Debug + Default { x }
const _: u64 = folder::WHOLE;
fn f106(a: &folder::Disk, b: impl Fn(&merge::RelPath) -> bool) -> std::io::Result<folder::Watcher> { folder::Watcher::new(a, b) }
const fn f107(a: &folder::Watcher) -> bool { folder::Watcher::is_complete(a) }
fn f108(a: &mut folder::Watcher) -> Option<&'static str> { folder::Watcher::warning(a) }
fn f109(a: &folder::Watcher) -> std::io::Result<()> { folder::Watcher::wait(a) }
fn f110(a: &mut folder::Watcher, b: &folder::Disk, c: impl Fn(&merge::RelPath) -> bool) -> std::io::Result<BTreeSet<folder::Change>> { folder::Watcher::changes(a, b, c) }
fn f111(x: folder::Watcher) -> impl Auto + Debug + std::os::fd::AsFd { x }
fn f112(a: merge::ChunkId) -> merge::ContentId { folder::content_of(a) }
fn f113<F: folder::FileSystem>(a: &F) -> std::io::Result<BTreeSet<merge::ContentId>> { folder::copied::<F>(a) }
fn f114(a: merge::ContentId) -> merge::RelPath { folder::copy_of(a) }
fn f115(a: &std::io::Error) -> bool { folder::is_absent(a) }
fn f116() { use netbelt::merge::{Added, Author, BadBatch, BadLog, BadPath, Batch, Change, ChunkId, ContentId, DeviceId, Disk, Entry, Event, EventId, History, InvalidId, InvalidTime, Known, MAX_BATCH, MAX_NAME, MAX_PATH, MAX_REPLACES, Moment, Node, NotAdded, OnDisk, PRIVATE, RelPath, Rule, Step, Tree, WallTime, Why, batches, plan}; }
fn f117() -> merge::Added { merge::Added { new: any::<usize>(), forked: any::<bool>() } }
fn f118(x: merge::Added) -> impl Auto + Clone + Copy + Debug + Eq + PartialEq { x }
fn f119() -> merge::Author { merge::Author { device: any::<merge::DeviceId>(), incarnation: any::<u64>() } }
fn f120(x: merge::Author) -> impl Auto + Clone + Copy + Debug + Display + Eq + Hash + Ord + PartialEq + PartialOrd + for<'de> serde::de::Deserialize<'de> + serde::ser::Serialize + std::str::FromStr<Err = merge::InvalidId> { x }
fn f121() -> merge::BadBatch { merge::BadBatch { line: any::<usize>(), why: any::<String>() } }
fn f122(x: merge::BadBatch) -> impl Auto + Clone + Debug + Display + Eq + PartialEq + std::error::Error { x }
fn f123(x: merge::BadLog) { match x { merge::BadLog::Unfinished { .. } | merge::BadLog::Damaged { .. } => {} } }
fn f124() -> [merge::BadLog; 2] { [merge::BadLog::Unfinished { from: any::<usize>(), line: any::<usize>() }, merge::BadLog::Damaged { at: any::<usize>(), line: any::<usize>(), why: any::<String>() }] }
fn f125(x: merge::BadLog) -> impl Auto + Clone + Debug + Display + Eq + PartialEq + std::error::Error { x }
fn f126(x: merge::BadPath) { match x { merge::BadPath::EmptyName { .. } | merge::BadPath::Dots { .. } | merge::BadPath::ZeroByte { .. } | merge::BadPath::LongName { .. } | merge::BadPath::Long { .. } | merge::BadPath::Deep { .. } | merge::BadPath::Private { .. } => {} } }
fn f127() -> [merge::BadPath; 7] { [merge::BadPath::EmptyName, merge::BadPath::Dots, merge::BadPath::ZeroByte, merge::BadPath::LongName, merge::BadPath::Long, merge::BadPath::Deep, merge::BadPath::Private] }
fn f128(x: merge::BadPath) { x as isize; }
fn f129(x: merge::BadPath) -> impl Auto + Clone + Copy + Debug + Display + Eq + PartialEq + std::error::Error { x }
fn f130(x: merge::Batch) { let _: Vec<merge::Event> = x.events; }
fn f131(a: &ed25519_dalek::SigningKey, b: merge::Author, c: Option<(u64, merge::EventId)>, d: merge::WallTime, e: Vec<merge::Change>) -> (merge::Batch, Vec<u8>) { merge::Batch::write(a, b, c, d, e) }
fn f132(a: &[merge::Change]) -> usize { merge::Batch::fits(a) }
fn f133(a: &[u8]) -> Result<merge::Batch, merge::BadBatch> { merge::Batch::read(a) }
fn f134(a: &merge::Batch) -> Result<(), merge::BadBatch> { merge::Batch::verify(a) }
fn f135(x: merge::Batch) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
fn f136() -> merge::Change { merge::Change { path: any::<merge::RelPath>(), entry: any::<Option<merge::Entry>>(), replaces: any::<Vec<merge::EventId>>(), moved_from: any::<Option<merge::RelPath>>(), forgets: any::<bool>() } }
fn f137(x: merge::Change) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
fn f138() -> merge::ChunkId { merge::ChunkId(any::<[u8; 32]>()) }
fn f139(x: merge::ChunkId) -> impl Auto + Clone + Copy + Debug + Display + Eq + Hash + Ord + PartialEq + PartialOrd + std::str::FromStr<Err = merge::InvalidId> { x }
fn f140() -> merge::ContentId { merge::ContentId(any::<[u8; 32]>()) }
fn f141(x: merge::ContentId) -> impl Auto + Clone + Copy + Debug + Display + Eq + Hash + Ord + PartialEq + PartialOrd + for<'de> serde::de::Deserialize<'de> + serde::ser::Serialize + std::str::FromStr<Err = merge::InvalidId> { x }
fn f142() -> merge::DeviceId { merge::DeviceId(any::<[u8; 32]>()) }
fn f143(x: merge::DeviceId) -> impl Auto + Clone + Copy + Debug + Display + Eq + Hash + Ord + PartialEq + PartialOrd + std::str::FromStr<Err = merge::InvalidId> { x }
fn f144() { struct User<Own>(Own); impl<Own> merge::Disk for User<Own> { fn at(&self, _: &merge::RelPath) -> Option<&merge::OnDisk> { any() } fn below(&self, _: &merge::RelPath) -> Vec<merge::RelPath> { any() } } }
fn f145(x: &dyn merge::Disk) {}
fn f146<'s, Own: merge::Disk>(a: &'s Own, b: &merge::RelPath) -> Option<&'s merge::OnDisk> { <Own as merge::Disk>::at(a, b) }
fn f147<Own: merge::Disk>(a: &Own, b: &merge::RelPath) -> Vec<merge::RelPath> { <Own as merge::Disk>::below(a, b) }
fn f148(x: BTreeMap<merge::RelPath, merge::OnDisk>) -> impl merge::Disk { x }
fn f149(x: merge::Entry) { match x { merge::Entry::File { .. } | merge::Entry::Directory { .. } | merge::Entry::Symlink { .. } => {} } }
fn f150() -> [merge::Entry; 3] { [merge::Entry::File { content: any::<merge::ContentId>(), size: any::<u64>(), mode: any::<u32>(), mtime: any::<merge::WallTime>() }, merge::Entry::Directory { mode: any::<u32>() }, merge::Entry::Symlink { target: any::<Box<[u8]>>() }] }
const fn f151(a: &merge::Entry) -> bool { merge::Entry::is_directory(a) }
fn f152(a: &merge::Entry, b: &merge::Entry) -> bool { merge::Entry::is_alike(a, b) }
fn f153(x: merge::Entry) -> impl Auto + Clone + Debug + Eq + Hash + PartialEq { x }
fn f154() -> merge::Event { merge::Event { id: any::<merge::EventId>(), author: any::<merge::Author>(), seq: any::<u64>(), prev: any::<Option<merge::EventId>>(), time: any::<merge::WallTime>(), change: any::<merge::Change>() } }
fn f155(x: merge::Event) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
fn f156() -> merge::EventId { merge::EventId(any::<[u8; 32]>()) }
fn f157(x: merge::EventId) -> impl Auto + Clone + Copy + Debug + Display + Eq + Hash + Ord + PartialEq + PartialOrd + for<'de> serde::de::Deserialize<'de> + serde::ser::Serialize + std::str::FromStr<Err = merge::InvalidId> { x }
fn f158(a: &merge::History, b: merge::Moment) -> Option<merge::Tree> { merge::History::past(a, b) }
fn f159(a: &merge::History, b: &merge::RelPath) -> Option<merge::Moment> { merge::History::before_last_change(a, b) }
fn f160<'a>(a: &'a merge::History, b: &'a str) -> impl Iterator<Item = merge::EventId> + 'a { merge::History::beginning_with(a, b) }
fn f161<'a>(a: &'a merge::History, b: &'a str) { send(merge::History::beginning_with(a, b)); }
fn f162(a: &merge::History) -> merge::EventId { merge::History::digest(a) }
fn f163(a: &merge::History, b: &[(Option<merge::EventId>, merge::EventId)]) -> merge::EventId { merge::History::digest_with(a, b) }
fn f164(a: &merge::History) -> usize { merge::History::count(a) }
fn f165(a: &merge::History) -> impl Iterator<Item = merge::Event> { merge::History::events(a) }
fn f166(a: &merge::History) { send(merge::History::events(a)); }
fn f167(a: &merge::History, b: usize) -> impl Iterator<Item = merge::Event> { merge::History::events_from(a, b) }
fn f168(a: &merge::History, b: usize) { send(merge::History::events_from(a, b)); }
fn f169(a: &merge::History, b: &merge::RelPath) -> impl Iterator<Item = merge::Event> { merge::History::events_of(a, b) }
fn f170(a: &merge::History, b: &merge::RelPath) { send(merge::History::events_of(a, b)); }
fn f171(a: &merge::History) -> BTreeSet<merge::RelPath> { merge::History::paths(a) }
fn f172(a: &merge::History, b: merge::ContentId) -> bool { merge::History::has_content(a, b) }
fn f173(a: &merge::History, b: &merge::RelPath, c: &merge::Entry) -> Option<merge::EventId> { merge::History::find(a, b, c) }
fn f174(a: &merge::History, b: &merge::EventId) -> bool { merge::History::is_live(a, b) }
fn f175(a: &merge::History, b: &merge::EventId) -> bool { merge::History::counts(a, b) }
fn f176(a: &merge::History, b: &[merge::EventId]) -> BTreeSet<merge::EventId> { merge::History::seen_with(a, b) }
fn f177() -> merge::History { merge::History::new() }
fn f178(a: &mut merge::History, b: merge::Batch) -> Result<merge::Added, merge::NotAdded> { merge::History::add(a, b) }
fn f179(a: &mut merge::History, b: merge::Batch) -> Result<merge::Added, merge::NotAdded> { merge::History::add_more(a, b) }
fn f180(a: &mut merge::History) { merge::History::settle(a) }
fn f181(a: &merge::History, b: &merge::Batch) -> Result<(), merge::NotAdded> { merge::History::check(a, b) }
fn f182(a: &merge::History, b: &merge::EventId) -> Option<merge::Event> { merge::History::get(a, b) }
fn f183(a: &merge::History, b: merge::Author) -> Option<(u64, merge::EventId)> { merge::History::tip(a, b) }
fn f184(a: &merge::History) -> merge::Known { merge::History::known(a) }
fn f185(a: &merge::History, b: &merge::Known) -> Vec<usize> { merge::History::missing(a, b) }
fn f186(a: &merge::History, b: &merge::Known, c: merge::Author) -> bool { merge::History::lacks(a, b, c) }
fn f187<'a>(a: &'a merge::History, b: &'a BTreeSet<merge::RelPath>) -> BTreeMap<&'a merge::RelPath, Vec<merge::EventId>> { merge::History::past_of(a, b) }
fn f188(a: &merge::History) -> BTreeSet<merge::ContentId> { merge::History::forgotten(a) }
fn f189(a: &merge::History, b: &[merge::RelPath]) -> Vec<merge::RelPath> { merge::History::paths_with_forgotten_content(a, b) }
fn f190(a: &merge::History, b: &[merge::RelPath]) -> Vec<merge::RelPath> { merge::History::still_have(a, b) }
fn f191<'s>(a: &'s merge::History) -> &'s merge::Tree { merge::History::tree(a) }
fn f192(a: &mut merge::History) -> BTreeSet<merge::RelPath> { merge::History::take_changed(a) }
fn f193(x: merge::History) -> impl Auto + Clone + Debug + Default { x }
fn f194(x: merge::InvalidId) -> impl Auto + Clone + Debug + Display + Eq + PartialEq + std::error::Error { x }
fn f195() -> merge::InvalidTime { merge::InvalidTime }
fn f196(x: merge::InvalidTime) -> impl Auto + Clone + Copy + Debug + Display + Eq + PartialEq + std::error::Error { x }
fn f197(x: merge::Known) -> impl Auto + Clone + Debug + Default + Eq + PartialEq + wire::Wire { x }
const _: usize = merge::MAX_BATCH;
const _: usize = merge::MAX_NAME;
const _: usize = merge::MAX_PATH;
const _: usize = merge::MAX_REPLACES;
fn f202(x: merge::Moment) { match x { merge::Moment::At { .. } | merge::Moment::After { .. } | merge::Moment::Before { .. } => {} } }
fn f203() -> [merge::Moment; 3] { [merge::Moment::At(any::<merge::WallTime>()), merge::Moment::After(any::<merge::EventId>()), merge::Moment::Before(any::<merge::EventId>())] }
fn f204(x: merge::Moment) -> impl Auto + Clone + Copy + Debug + Eq + PartialEq { x }
fn f205() -> merge::Node { merge::Node { entry: any::<merge::Entry>(), copy_of: any::<Option<merge::RelPath>>() } }
fn f206(x: merge::Node) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
fn f207(x: merge::NotAdded) { match x { merge::NotAdded::Gap { .. } | merge::NotAdded::NotNext { .. } => {} } }
fn f208() -> [merge::NotAdded; 2] { [merge::NotAdded::Gap { event: any::<merge::EventId>(), missing: any::<merge::EventId>() }, merge::NotAdded::NotNext { event: any::<merge::EventId>() }] }
fn f209(x: merge::NotAdded) -> impl Auto + Clone + Copy + Debug + Display + Eq + PartialEq + std::error::Error { x }
fn f210() -> merge::OnDisk { merge::OnDisk { entry: any::<merge::Entry>(), base: any::<Vec<merge::EventId>>() } }
fn f211(x: merge::OnDisk) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
const _: &[u8] = merge::PRIVATE;
fn f213(a: impl Into<Bytes>) -> Result<merge::RelPath, merge::BadPath> { merge::RelPath::new(a) }
const fn f214() -> merge::RelPath { merge::RelPath::root() }
fn f215(a: &str) -> merge::RelPath { merge::RelPath::private(a) }
fn f216<'s>(a: &'s merge::RelPath) -> &'s [u8] { merge::RelPath::as_bytes(a) }
fn f217(a: &merge::RelPath) -> bool { merge::RelPath::is_root(a) }
fn f218(a: &merge::RelPath) -> bool { merge::RelPath::is_private(a) }
fn f219<'s>(a: &'s merge::RelPath) -> &'s [u8] { merge::RelPath::name(a) }
fn f220(a: &merge::RelPath) -> Option<merge::RelPath> { merge::RelPath::parent(a) }
fn f221(a: &merge::RelPath, b: &[u8]) -> Result<merge::RelPath, merge::BadPath> { merge::RelPath::join(a, b) }
fn f222(a: &merge::RelPath, b: &merge::RelPath) -> bool { merge::RelPath::is_below(a, b) }
fn f223(a: &merge::RelPath) -> impl Iterator<Item = merge::RelPath> { merge::RelPath::ancestors(a) }
fn f224(a: &merge::RelPath) { send(merge::RelPath::ancestors(a)); }
fn f225(x: merge::RelPath) -> impl Auto + Clone + Debug + Default + Display + Eq + Hash + Ord + PartialEq + PartialOrd { x }
fn f226(x: merge::Rule) { match x { merge::Rule::ExistsOverDelete { .. } | merge::Rule::DirectoryFirst { .. } | merge::Rule::Newer { .. } | merge::Rule::LargerId { .. } => {} } }
fn f227() -> [merge::Rule; 4] { [merge::Rule::ExistsOverDelete, merge::Rule::DirectoryFirst, merge::Rule::Newer, merge::Rule::LargerId] }
fn f228(x: merge::Rule) { x as isize; }
fn f229(x: merge::Rule) -> impl Auto + Clone + Copy + Debug + Eq + PartialEq { x }
fn f230(x: merge::Step) { match x { merge::Step::Know { .. } | merge::Step::Touch { .. } | merge::Step::Move { .. } | merge::Step::Install { .. } | merge::Step::Remove { .. } => {} } }
fn f231() -> [merge::Step; 5] { [merge::Step::Know { path: any::<merge::RelPath>(), heads: any::<Vec<merge::EventId>>() }, merge::Step::Touch { path: any::<merge::RelPath>(), entry: any::<merge::Entry>(), heads: any::<Vec<merge::EventId>>() }, merge::Step::Move { from: any::<merge::RelPath>(), to: any::<merge::RelPath>(), entry: any::<merge::Entry>(), instead_of: any::<Option<merge::Entry>>(), heads: any::<Vec<merge::EventId>>() }, merge::Step::Install { path: any::<merge::RelPath>(), entry: any::<merge::Entry>(), instead_of: any::<Option<merge::Entry>>(), heads: any::<Vec<merge::EventId>>() }, merge::Step::Remove { path: any::<merge::RelPath>(), was: any::<merge::Entry>() }] }
fn f232(x: merge::Step) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
fn f233(a: &merge::Tree, b: &merge::RelPath) -> merge::Why { merge::Tree::why(a, b) }
fn f234<'s>(a: &'s merge::Tree, b: &merge::RelPath) -> Option<&'s merge::Node> { merge::Tree::at(a, b) }
fn f235(a: &merge::Tree, b: &merge::RelPath) -> Vec<merge::EventId> { merge::Tree::heads(a, b) }
fn f236<'s>(a: &'s merge::Tree) -> impl Iterator<Item = (&'s merge::RelPath, &'s merge::Node)> { merge::Tree::iter(a) }
fn f237<'s>(a: &'s merge::Tree) { send(merge::Tree::iter(a)); }
fn f238<'s>(a: &'s merge::Tree, b: &merge::RelPath) -> impl Iterator<Item = (&'s merge::RelPath, &'s merge::Node)> { merge::Tree::below(a, b) }
fn f239<'s>(a: &'s merge::Tree, b: &merge::RelPath) { send(merge::Tree::below(a, b)); }
fn f240<'s>(a: &'s merge::Tree) -> impl Iterator<Item = (&'s merge::RelPath, &'s merge::RelPath)> { merge::Tree::conflicts(a) }
fn f241<'s>(a: &'s merge::Tree) { send(merge::Tree::conflicts(a)); }
fn f242(x: merge::Tree) -> impl Auto + Clone + Debug + Default { x }
fn f243() -> merge::WallTime { merge::WallTime(any::<i64>()) }
fn f244(x: merge::WallTime) -> impl Auto + Clone + Copy + Debug + Default + Display + Eq + Hash + Ord + PartialEq + PartialOrd + for<'de> serde::de::Deserialize<'de> + serde::ser::Serialize + std::str::FromStr<Err = merge::InvalidTime> { x }
fn f245(x: merge::Why) { match x { merge::Why::Unknown { .. } | merge::Why::Agreed { .. } | merge::Why::Won { .. } | merge::Why::HoldsSomething { .. } | merge::Why::Copy { .. } => {} } }
fn f246() -> [merge::Why; 5] { [merge::Why::Unknown, merge::Why::Agreed(any::<Vec<merge::EventId>>()), merge::Why::Won { winner: any::<merge::EventId>(), rule: any::<merge::Rule>(), others: any::<Vec<merge::EventId>>() }, merge::Why::HoldsSomething(any::<Vec<merge::EventId>>()), merge::Why::Copy { of: any::<merge::RelPath>(), events: any::<Vec<merge::EventId>>() }] }
fn f247(x: merge::Why) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
fn f248(a: &[u8]) -> impl Iterator<Item = Result<(std::ops::Range<usize>, merge::Batch), merge::BadLog>> { merge::batches(a) }
fn f249(a: &[u8]) { send(merge::batches(a)); }
fn f250(a: &merge::Tree, b: &impl merge::Disk, c: &BTreeSet<merge::RelPath>) -> Vec<merge::Step> { merge::plan(a, b, c) }
fn f251() { use netbelt_sync::{folder, merge, sim, sync}; }
fn f252() { use netbelt_sync::folder::{COPIES, Change, Contents, Difference, Disk, FileHasher, FileSystem, Hasher, IgnoreRules, Inventory, Item, Kind, MAX_CHUNK, Manifest, Stat, Store, WHOLE, Watcher, content_of, copied, copy_of, is_absent}; }
fn f253() { use netbelt_sync::merge::{Added, Author, BadBatch, BadLog, BadPath, Batch, Change, ChunkId, ContentId, DeviceId, Disk, Entry, Event, EventId, History, InvalidId, InvalidTime, Known, MAX_BATCH, MAX_NAME, MAX_PATH, MAX_REPLACES, Moment, Node, NotAdded, OnDisk, PRIVATE, RelPath, Rule, Step, Tree, WallTime, Why, batches, plan}; }
fn f254() { use netbelt_sync::sim::{disk, net, storm}; }
fn f255() { use netbelt_sync::sim::disk::{Backup, Quirks, SimDisk, SimFile}; }
fn f256() { use netbelt_sync::sim::net::{Net, Peer, id, path}; }
fn f257() { use netbelt_sync::sim::storm::{Figures, Storm}; }
fn f258() { use netbelt_sync::sync::{Access, Clock, Copies, Engine, Keep, Life, LogError, MAX_MESSAGE, Message, Notice, Trouble, Work, log_bytes, read_log}; }
fn f259() { use netbelt::sync::{Access, Clock, Copies, Engine, Keep, Life, LogError, MAX_MESSAGE, Message, Notice, Trouble, Work, log_bytes, read_log}; }
fn f260(x: sync::Access) { match x { sync::Access::ReadWrite { .. } | sync::Access::ReadOnly { .. } => {} } }
fn f261() -> [sync::Access; 2] { [sync::Access::ReadWrite, sync::Access::ReadOnly] }
fn f262(x: sync::Access) { x as isize; }
fn f263(x: sync::Access) -> impl Auto + Clone + Copy + Debug + Eq + PartialEq { x }
fn f264() -> sync::Clock { sync::Clock { now: any::<protocol::Time>(), wall: any::<merge::WallTime>() } }
fn f265(x: sync::Clock) -> impl Auto + Clone + Copy + Debug + Default { x }
fn f266(x: sync::Copies) { match x { sync::Copies::Existing { .. } | sync::Copies::Never { .. } | sync::Copies::Shared { .. } | sync::Copies::Always { .. } => {} } }
fn f267() -> [sync::Copies; 4] { [sync::Copies::Existing, sync::Copies::Never, sync::Copies::Shared, sync::Copies::Always] }
fn f268(x: sync::Copies) { x as isize; }
fn f269(x: sync::Copies) -> impl Auto + Clone + Copy + Debug + Default + Eq + PartialEq { x }
fn f270<F: folder::FileSystem>(a: &mut sync::Engine<F>, b: merge::DeviceId) -> std::io::Result<Option<sync::Message>> { <sync::Engine<F>>::next_message(a, b) }
fn f271<F: folder::FileSystem>(a: &mut sync::Engine<F>, b: merge::DeviceId) { <sync::Engine<F>>::join(a, b) }
fn f272<F: folder::FileSystem>(a: &mut sync::Engine<F>, b: merge::DeviceId) { <sync::Engine<F>>::leave(a, b) }
fn f273<F: folder::FileSystem>(a: &sync::Engine<F>, b: merge::DeviceId) -> bool { <sync::Engine<F>>::is_in_step(a, b) }
fn f274<F: folder::FileSystem>(a: &sync::Engine<F>, b: merge::DeviceId) -> bool { <sync::Engine<F>>::is_lacking(a, b) }
fn f275<F: folder::FileSystem>(a: &sync::Engine<F>, b: merge::DeviceId) -> bool { <sync::Engine<F>>::is_refused(a, b) }
fn f276<F: folder::FileSystem>(a: &sync::Engine<F>, b: merge::DeviceId) -> bool { <sync::Engine<F>>::is_read_only_for(a, b) }
fn f277<F: folder::FileSystem>(a: &mut sync::Engine<F>, b: merge::DeviceId, c: sync::Message) -> std::io::Result<Result<(), String>> { <sync::Engine<F>>::receive(a, b, c) }
fn f278<F: folder::FileSystem>(a: &mut sync::Engine<F>, b: sync::Keep, c: bool) { <sync::Engine<F>>::clean(a, b, c) }
fn f279<F: folder::FileSystem>(a: &mut sync::Engine<F>, b: &merge::RelPath) -> std::io::Result<std::io::Result<Vec<merge::RelPath>>> { <sync::Engine<F>>::forget(a, b) }
fn f280<F: folder::FileSystem>(a: &sync::Engine<F>, b: &[merge::RelPath]) -> bool { <sync::Engine<F>>::has_forgotten(a, b) }
fn f281<F: folder::FileSystem>(a: &mut sync::Engine<F>, b: merge::RelPath, c: merge::Entry) -> std::io::Result<()> { <sync::Engine<F>>::restore(a, b, c) }
fn f282<F: folder::FileSystem>(a: &mut sync::Engine<F>, b: &merge::RelPath) -> std::io::Result<Option<merge::Entry>> { <sync::Engine<F>>::find_damage(a, b) }
fn f283<F: folder::FileSystem>(a: &sync::Engine<F>, b: &merge::RelPath) -> Vec<(merge::RelPath, merge::Entry)> { <sync::Engine<F>>::held_back(a, b) }
fn f284<F: folder::FileSystem>(a: &mut sync::Engine<F>, b: merge::ContentId, c: u64) -> std::io::Result<()> { <sync::Engine<F>>::bring(a, b, c) }
fn f285<F: folder::FileSystem>(a: &mut sync::Engine<F>, b: merge::ContentId) { <sync::Engine<F>>::touch_old(a, b) }
fn f286<F: folder::FileSystem>(a: F, b: ed25519_dalek::SigningKey, c: sync::Life, d: sync::Clock) -> Result<sync::Engine<F>, sync::LogError> { <sync::Engine<F>>::open(a, b, c, d) }
fn f287<F: folder::FileSystem>(a: &mut sync::Engine<F>, b: BTreeMap<merge::DeviceId, sync::Access>) { <sync::Engine<F>>::allow(a, b) }
const fn f288<F: folder::FileSystem>(a: &mut sync::Engine<F>, b: sync::Keep) { <sync::Engine<F>>::keep_old_versions(a, b) }
const fn f289<F: folder::FileSystem>(a: &mut sync::Engine<F>, b: sync::Copies) { <sync::Engine<F>>::keep_copies(a, b) }
const fn f290<F: folder::FileSystem>(a: &mut sync::Engine<F>, b: usize) { <sync::Engine<F>>::allow_deletes(a, b) }
fn f291<F: folder::FileSystem>(a: &mut sync::Engine<F>, b: usize) { <sync::Engine<F>>::allow_missing(a, b) }
fn f292<F: folder::FileSystem>(a: &mut sync::Engine<F>, b: usize) { <sync::Engine<F>>::allow_held(a, b) }
fn f293<F: folder::FileSystem>(a: &mut sync::Engine<F>, b: sync::Clock) -> std::io::Result<sync::Work> { <sync::Engine<F>>::work(a, b) }
const fn f294<F: folder::FileSystem>(a: &mut sync::Engine<F>) { <sync::Engine<F>>::touch_rules(a) }
fn f295<F: folder::FileSystem>(a: &mut sync::Engine<F>, b: u64) { <sync::Engine<F>>::pack_log_from(a, b) }
fn f296<F: folder::FileSystem>(a: &sync::Engine<F>) -> bool { <sync::Engine<F>>::has_looked(a) }
fn f297<F: folder::FileSystem>(a: &sync::Engine<F>) -> bool { <sync::Engine<F>>::has_enough(a) }
fn f298<F: folder::FileSystem>(a: &sync::Engine<F>) -> bool { <sync::Engine<F>>::is_settled(a) }
fn f299<F: folder::FileSystem>(a: sync::Engine<F>) -> std::io::Result<()> { <sync::Engine<F>>::close(a) }
fn f300<F: folder::FileSystem>(a: &mut sync::Engine<F>) -> Option<sync::Notice> { <sync::Engine<F>>::next_notice(a) }
fn f301<F: folder::FileSystem>(a: &sync::Engine<F>) -> String { <sync::Engine<F>>::state(a) }
const fn f302<'s, F: folder::FileSystem>(a: &'s sync::Engine<F>) -> &'s merge::History { <sync::Engine<F>>::history(a) }
fn f303<'s, F: folder::FileSystem>(a: &'s sync::Engine<F>) -> impl Iterator<Item = (&'s merge::RelPath, &'s str)> { <sync::Engine<F>>::troubles(a) }
fn f304<'s, F: folder::FileSystem>(a: &'s sync::Engine<F>) -> impl Iterator<Item = &'s merge::RelPath> { <sync::Engine<F>>::waiting(a) }
fn f305<'s, F: folder::FileSystem>(a: &'s sync::Engine<F>) { send(<sync::Engine<F>>::waiting(a)); }
fn f306<F: folder::FileSystem>(a: &sync::Engine<F>) -> (usize, u64) { <sync::Engine<F>>::left(a) }
fn f307<F: folder::FileSystem>(a: &sync::Engine<F>) -> usize { <sync::Engine<F>>::files(a) }
fn f308<'s, F: folder::FileSystem>(a: &'s sync::Engine<F>) -> impl Iterator<Item = (&'s merge::RelPath, u64, u64)> { <sync::Engine<F>>::coming(a) }
fn f309<F: folder::FileSystem>(a: &sync::Engine<F>) -> Option<usize> { <sync::Engine<F>>::doubtful_deletes(a) }
fn f310<F: folder::FileSystem>(a: &mut sync::Engine<F>, b: merge::RelPath, c: bool) { <sync::Engine<F>>::touch(a, b, c) }
fn f311<F: folder::FileSystem>(a: &mut sync::Engine<F>) { <sync::Engine<F>>::scan_all(a) }
fn f312<F: folder::FileSystem>(a: &mut sync::Engine<F>, b: merge::RelPath) { <sync::Engine<F>>::scan(a, b) }
fn f313<F: folder::FileSystem>(a: &mut sync::Engine<F>, b: merge::RelPath, c: merge::WallTime) { <sync::Engine<F>>::touch_closed(a, b, c) }
fn f314<F: folder::FileSystem>(a: &mut sync::Engine<F>) { <sync::Engine<F>>::hurry(a) }
fn f315<F: folder::FileSystem>(x: sync::Engine<F>) -> impl RefUnwindSafe where <F as folder::FileSystem>::File: RefUnwindSafe, F: RefUnwindSafe { x }
fn f316<F: folder::FileSystem>(x: sync::Engine<F>) -> impl Send where <F as folder::FileSystem>::File: Send, F: Send { x }
fn f317<F: folder::FileSystem>(x: sync::Engine<F>) -> impl Sync where <F as folder::FileSystem>::File: Sync, F: Sync { x }
fn f318<F: folder::FileSystem>(x: sync::Engine<F>) -> impl Unpin where <F as folder::FileSystem>::File: Unpin, F: Unpin { x }
fn f319<F: folder::FileSystem>(x: sync::Engine<F>) -> impl UnwindSafe where <F as folder::FileSystem>::File: UnwindSafe + RefUnwindSafe, F: UnwindSafe { x }
fn f320() -> sync::Keep { sync::Keep { age: any::<Duration>(), bytes: any::<u64>() } }
fn f321(x: sync::Keep) -> impl Auto + Clone + Copy + Debug + Eq + PartialEq { x }
fn f322() -> sync::Life { sync::Life { incarnation: any::<u64>(), next: any::<u64>(), lost_power: any::<bool>() } }
fn f323(x: sync::Life) -> impl Auto + Clone + Copy + Debug { x }
fn f324(x: sync::LogError) { match x { sync::LogError::Disk { .. } | sync::LogError::Damaged { .. } => {} } }
fn f325() -> [sync::LogError; 2] { [sync::LogError::Disk(any::<std::io::Error>()), sync::LogError::Damaged { file: any::<merge::RelPath>(), why: any::<String>() }] }
fn f326(x: sync::LogError) -> impl Debug + Display + From<std::io::Error> + Send + Sync + Unpin + std::error::Error { x }
const _: usize = sync::MAX_MESSAGE;
fn f328(x: sync::Message) { match x { sync::Message::Known { .. } | sync::Message::Batch { .. } | sync::Message::Followed { .. } | sync::Message::GetContent { .. } | sync::Message::Content { .. } | sync::Message::GetManifest { .. } | sync::Message::Manifest { .. } | sync::Message::GetChunk { .. } | sync::Message::Chunk { .. } | sync::Message::Lacking { .. } | sync::Message::Settled { .. } => {} } }
fn f329() -> [sync::Message; 11] { [sync::Message::Known(any::<merge::Known>()), sync::Message::Batch { text: any::<Bytes>(), contents_follow: any::<bool>() }, sync::Message::Followed, sync::Message::GetContent(any::<merge::ContentId>()), sync::Message::Content(any::<Bytes>()), sync::Message::GetManifest { content: any::<merge::ContentId>(), like: any::<Option<merge::ContentId>>() }, sync::Message::Manifest { content: any::<merge::ContentId>(), like: any::<Option<merge::ContentId>>(), difference: any::<folder::Difference>() }, sync::Message::GetChunk { content: any::<merge::ContentId>(), offset: any::<u64>(), chunk: any::<merge::ChunkId>(), len: any::<u32>() }, sync::Message::Chunk(any::<Bytes>()), sync::Message::Lacking(any::<merge::ContentId>()), sync::Message::Settled(any::<merge::EventId>())] }
fn f330(a: &sync::Message) -> usize { sync::Message::size(a) }
fn f331(x: sync::Message) -> impl Auto + Clone + Debug + Eq + PartialEq + wire::Wire { x }
fn f332(x: sync::Notice) { match x { sync::Notice::Cut { .. } | sync::Notice::Sent { .. } | sync::Notice::Received { .. } | sync::Notice::Conflict { .. } | sync::Notice::Busy { .. } | sync::Notice::Skipped { .. } | sync::Notice::Doubtful { .. } | sync::Notice::ReadOnly { .. } | sync::Notice::Offence { .. } | sync::Notice::Refused { .. } | sync::Notice::BadRule { .. } | sync::Notice::Reborn { .. } | sync::Notice::Recovered { .. } | sync::Notice::Rescued { .. } | sync::Notice::Restored { .. } | sync::Notice::NotRestored { .. } | sync::Notice::Brought { .. } | sync::Notice::Cleaned { .. } | sync::Notice::Forgotten { .. } | sync::Notice::Forked { .. } | sync::Notice::Idle { .. } => {} } }
fn f333() -> [sync::Notice; 21] { [sync::Notice::Cut { bytes: any::<u64>() }, sync::Notice::Sent { path: any::<merge::RelPath>(), bytes: any::<Option<u64>>() }, sync::Notice::Received { path: any::<merge::RelPath>(), bytes: any::<Option<u64>>(), after: any::<Duration>() }, sync::Notice::Conflict { path: any::<merge::RelPath>(), copy: any::<merge::RelPath>() }, sync::Notice::Busy { path: any::<merge::RelPath>() }, sync::Notice::Skipped { path: any::<merge::RelPath>(), why: any::<String>() }, sync::Notice::Doubtful { files: any::<usize>(), of: any::<usize>() }, sync::Notice::ReadOnly { peer: any::<merge::DeviceId>() }, sync::Notice::Offence { peer: any::<merge::DeviceId>(), what: any::<String>() }, sync::Notice::Refused { device: any::<merge::DeviceId>() }, sync::Notice::BadRule { why: any::<String>() }, sync::Notice::Reborn { incarnation: any::<u64>() }, sync::Notice::Recovered, sync::Notice::Rescued { path: any::<merge::RelPath>() }, sync::Notice::Restored { path: any::<merge::RelPath>() }, sync::Notice::NotRestored { path: any::<merge::RelPath>(), why: any::<String>() }, sync::Notice::Brought { content: any::<merge::ContentId>(), is_here: any::<bool>() }, sync::Notice::Cleaned { contents: any::<usize>(), bytes: any::<u64>(), left: any::<u64>(), is_dry: any::<bool>() }, sync::Notice::Forgotten { contents: any::<usize>() }, sync::Notice::Forked { device: any::<merge::DeviceId>() }, sync::Notice::Idle { files: any::<usize>(), paths: any::<usize>() }] }
fn f334(x: sync::Notice) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
fn f335(x: sync::Trouble) { let _: String = x.why; }
fn f336(x: sync::Trouble) -> impl Auto + Clone + Debug + Eq + PartialEq { x }
fn f337(x: sync::Work) { match x { sync::Work::More { .. } | sync::Work::Until { .. } => {} } }
fn f338() -> [sync::Work; 2] { [sync::Work::More, sync::Work::Until(any::<Option<protocol::Time>>())] }
fn f339(x: sync::Work) -> impl Auto + Clone + Copy + Debug + Eq + PartialEq { x }
fn f340<F: folder::FileSystem>(a: &F) -> std::io::Result<u64> { sync::log_bytes::<F>(a) }
fn f341<F: folder::FileSystem>(a: &F, b: bool) -> Result<merge::History, sync::LogError> { sync::read_log::<F>(a, b) }
