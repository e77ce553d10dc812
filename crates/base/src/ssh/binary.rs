//! The copy of this program that `--bring` installs on a host.

use std::process::Command;
use std::{fs, io};

use netbelt_wire::hex;
use sha2::{Digest, Sha256};

/// This program's executable, for copying to the hosts.
#[derive(Debug)]
pub struct Binary {
    pub(super) bytes: Vec<u8>,
    /// Destination path on a host. The remote shell expands its `~`.
    pub(super) path: String,
    /// The output of `uname -sm` on this machine.
    system: String,
}

impl Binary {
    /// `name` is the name of the tool, with which the name of the copy starts.
    pub fn own(name: &str) -> io::Result<Self> {
        let bytes = fs::read(netbelt_os::machine::own_executable()?)?;
        let mut path = format!("~/.cache/netbelt/{name}-{}-", env!("CARGO_PKG_VERSION"));
        hex::push(&Sha256::digest(&bytes)[..8], &mut path);
        let system = String::from_utf8_lossy(&Command::new("uname").arg("-sm").output()?.stdout).trim().to_owned();
        Ok(Self { bytes, path, system })
    }

    /// Returns a command, valid in any login shell, that installs the executable from stdin. The command writes a temporary file and
    /// renames it, so an incomplete copy is never run.
    pub(super) fn install_command(&self) -> String {
        let Self { path, system, .. } = self;
        let size = self.bytes.len();
        format!(
            "sh -c 's=$(uname -sm); [ \"$s\" = \"{system}\" ] || {{ echo \"it runs $s, but this program is for {system}\" >&2; exit 1; }}; \
             t={path}.$$; mkdir -p ~/.cache/netbelt && cat >\"$t\" && [ $(wc -c <\"$t\") -eq {size} ] && chmod 755 \"$t\" && \
             mv \"$t\" {path} || {{ rm -f \"$t\"; exit 1; }}'"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_with_another_system_gets_no_copy() {
        let home = tempfile::tempdir().unwrap();
        let binary = Binary { bytes: Vec::new(), path: "~/copy".to_owned(), system: "Darwin ppc".to_owned() };
        let output =
            Command::new("sh").args(["-c", &binary.install_command()]).env("HOME", home.path()).output().unwrap();
        assert!(String::from_utf8_lossy(&output.stderr).ends_with("but this program is for Darwin ppc\n"));
        assert!(!output.status.success() && fs::read_dir(home.path()).unwrap().count() == 0);
    }
}
