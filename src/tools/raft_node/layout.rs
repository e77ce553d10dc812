//! Finds the node's files below `--data-dir`, and says what to move away if there are several sets of data.

use std::path::{Path, PathBuf};

use netbelt_cli::{Failure, Kind};
use netbelt_node::identity::data_dir::{self, LayoutError};

use crate::tools::node::node_failure;

pub(super) fn locate(dir: &Path, is_etcd: bool) -> Result<PathBuf, Failure> {
    data_dir::locate(dir, is_etcd).map_err(failure)
}

fn failure(error: LayoutError) -> Failure {
    let remedy = match error {
        LayoutError::Access(error) => return node_failure(error.into()),
        LayoutError::Etcd(_) => {
            ". The two cannot be mixed in one cluster: start a separate one in other directories, from a snapshot of etcd with \
             netbelt etcdutl snapshot restore, or from the running etcd with raft-ctl import OLD_HOST:2379 --nodes NEW_HOST:2379"
                .to_owned()
        }
        LayoutError::BesideEtcd { ref of_etcd, .. } => {
            let paths: Vec<_> = of_etcd.iter().map(|path| path.display().to_string()).collect();
            format!(". To continue with raft-node's, which may lack writes to etcd, move {} away", paths.join(" and "))
        }
        LayoutError::TwoSets { ref dir, ref member, ref outer } => format!(
            ". To use the first, move {} out of {}; to use the second, move {} away",
            outer.join(", "),
            dir.display(),
            member.display()
        ),
        LayoutError::Nested { ref member, ref inner } => {
            format!(". Move {} away, or to use that data, put it in the place of {}", inner.display(), member.display())
        }
        LayoutError::Overlaid(ref dir) => {
            format!(
                ". Move everything in {0} away, and then copy or restore again, or replace a member of a cluster. If this is the only \
                 copy, and was started once before its last update, deleting {0}/log/*.owner opens it",
                dir.display()
            )
        }
    };
    Failure::of(Kind::Local, error).remedy(remedy)
}
