//! The paths that a backup leaves out, by rule.

use std::path::Path;

use crate::backup::{Omissions, OmittedCopies};
use crate::folder::{IgnoreRules, Reason};
use crate::merge::WallTime;
use crate::peer::clock::wall_time;
use crate::peer::error::Error;
use crate::peer::home::Home;
use crate::sync::Walk;

/// The result of one pass over a source or a backup.
#[derive(Clone)]
pub struct Census {
    pub(in crate::peer) began: WallTime,
    pub(in crate::peer) walk: Walk,
    pub(in crate::peer) omissions: Omissions,
    pub(in crate::peer) copies: OmittedCopies,
}

impl Census {
    pub(in crate::peer) fn of(home: &Home, pinned: &[String]) -> Result<Self, Error> {
        let (began, mut omissions) = (wall_time(), Omissions::default());
        let mut copies = OmittedCopies::default();
        let walk = Walk::of(&home.disk()?, pinned, |path, Reason { rule, file, is_lasting_copy }| {
            if is_lasting_copy {
                copies.add(path, rule);
            }
            let is_default =
                file == Path::new(".git") || file.ends_with(".sync/ignore") && IgnoreRules::is_default_of_backup(rule);
            if file == Path::new(".syncignore") && pinned.iter().any(|line| line == rule) {
                omissions.add(path, rule, "--ignore");
            } else if !is_default {
                omissions.add(path, rule, &file.to_string_lossy());
            }
        });
        omissions.hash_of_rules = walk.hash_of_rules();
        Ok(Self { began, walk, omissions, copies })
    }
}
