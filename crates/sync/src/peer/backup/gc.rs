//! `gc` for a backup.

use super::conversion;
use super::limits::Limits;
use crate::backup::catalog::{Head, Packs, Records, encoding};
pub use crate::backup::expiry::Cleaned;
use crate::backup::expiry::{Retention, Stock};
use crate::backup::target;
use crate::folder::store::{CHUNKS, FILES, contents_in, directories};
use crate::peer::add_rules::pinned;
use crate::peer::error::{Error, cannot};
use crate::peer::home::{Home, lock};

/// Removes the old versions that are beyond the `limits`, or beyond the stored ones where those are absent. Stores no limit. Also repairs
/// the catalog from its other copy.
pub fn clean(home: &Home, limits: Limits, is_dry: bool) -> Result<Cleaned, Error> {
    let retention = limits.retention(home)?;
    if is_dry {
        return preview(home, retention);
    }
    let _lock = lock(&home.base)?;
    if !home.stores_trees()?
        && let Some(source) = home.source()?
    {
        conversion::convert(home, &mut conversion::first_tree(home, &pinned(home)?)?, source)?;
    }
    let disk = home.disk()?;
    let failed = cannot("clean", &home.root);
    let (mut head, mut packs, mut records) = target::recover(&disk).map_err(&failed)?;
    conversion::clean_old_runs_by(home, retention, &[])?;

    let mut stock = Stock { disk: &disk, packs: &mut packs, records: &mut records, head: &head };
    let cleaned = stock.clean_thoroughly(retention);
    if !Head::faults(&disk).map_err(&failed)?.is_empty() {
        head.write(&disk).map_err(&failed)?;
    }
    cleaned.map_err(&failed)
}

fn preview(home: &Home, retention: Retention) -> Result<Cleaned, Error> {
    let disk = home.disk()?;
    let old = conversion::preview_old_runs(home, retention)?;
    if home.stores_trees()? {
        let mut records = Records::read(&disk).map_err(home.read_error())?;
        let head = Head::read(&disk).and_then(|head| head.ok_or_else(|| encoding::invalid("head")));
        let head = head.map_err(home.read_error())?;
        let mut packs = Packs::open(&disk).map_err(home.read_error())?;
        let stock = Stock { disk: &disk, packs: &mut packs, records: &mut records, head: &head };
        return stock.preview(retention, old).map_err(home.read_error());
    }
    // Directly after the conversion, only the listed items are needed.
    let mut cleaned = Cleaned::default();
    for kind in [CHUNKS, FILES] {
        for directory in directories(kind) {
            for (content, stat) in contents_in(&disk, &directory).map_err(home.read_error())? {
                if old.contains(kind, content) {
                    cleaned.left += stat.size;
                } else {
                    cleaned.contents += 1;
                    cleaned.bytes += stat.size;
                }
            }
        }
    }
    Ok(cleaned)
}
