//! `ETCD_ROOT_PASSWORD` and its `_FILE` form, which come from Bitnami's image.

use std::path::Path;

use netbelt_base::text;
use netbelt_cli::{Failure, OrFail};
use netbelt_node::raft::api::RootPassword;

use super::settings::Settings;

const VALUE: &str = "root-password";
const FILE: &str = "root-password-file";
const MAX_FILE_BYTES: usize = 4096;

/// As in Bitnami's image, the file wins.
pub(super) fn read(settings: &Settings) -> Result<Option<RootPassword>, Failure> {
    let (setting, password) = if let Some(path) = settings.given(FILE) {
        let bytes = text::read_file(Path::new(path), MAX_FILE_BYTES);
        let bytes = bytes.or_local(|| format!("{}: cannot read {path}", settings.source(FILE)))?;
        let text = String::from_utf8(bytes).map_err(|_| settings.invalid(FILE, format!("{path} is not UTF-8")))?;
        (FILE, text.trim_end_matches(['\r', '\n']).to_owned())
    } else if let Some(password) = settings.given(VALUE) {
        (VALUE, password.to_owned())
    } else {
        return Ok(None);
    };
    let refusal =
        || settings.invalid(setting, format!("the password must have 1 to {} bytes", RootPassword::MAX_BYTES));
    RootPassword::new(password).map(Some).ok_or_else(refusal)
}
