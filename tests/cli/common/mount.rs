//! Small file systems for tests. They need root.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

/// A mounted file system, which is unmounted on drop.
pub(crate) struct Mount(pub(crate) PathBuf);

impl Mount {
    pub(crate) fn tmpfs(path: &Path, size: &str) -> Option<Self> {
        fs::create_dir_all(path).unwrap();
        Self::run_mount(path, Command::new("mount").args(["-t", "tmpfs", "-o", &format!("size={size}"), "tmpfs"]))
    }

    /// Bind-mounts the directory `from` at `path`.
    pub(crate) fn bind(from: &Path, path: &Path) -> Option<Self> {
        Self::run_mount(path, Command::new("mount").arg("--bind").arg(from))
    }

    /// Covers a file or directory with a FUSE mount whose server has ended, so that `stat` fails with `ENOTCONN`.
    pub(crate) fn dead(path: &Path) -> Option<Self> {
        let kind = if path.is_dir() { "40000" } else { "100000" };
        let script = format!(r#"mount -i -t fuse -o fd=3,rootmode={kind},user_id=0,group_id=0 dead "$0" 3<>/dev/fuse"#);
        Self::run_mount(path, Command::new("sh").args(["-c", &script]))
    }

    /// Mounts an exFAT file system, which is case-insensitive.
    pub(crate) fn exfat(path: &Path) -> Option<Self> {
        Self::image(path, 32 << 20, &["mkfs.exfat"], "exfat-fuse")
    }

    /// Mounts an XFS file system, on which files can share blocks.
    pub(crate) fn xfs(path: &Path) -> Option<Self> {
        Self::image(path, 320 << 20, &["mkfs.xfs"], "xfs")
    }

    pub(crate) fn ext4(path: &Path) -> Option<Self> {
        Self::image(path, 256 << 20, &["mkfs.ext4", "-j"], "ext4")
    }

    /// Unmounts the image, and mounts it again, which replays its journal.
    ///
    /// It mounts a copy, because another test's mount namespace can keep the old file system, which Linux would then reuse.
    pub(crate) fn mount_again(&self) {
        let script =
            r#"umount "$0"; cp --sparse=always "$0.img" "$0.new"; mv "$0.new" "$0.img"; mount -o loop "$0.img" "$0""#;
        let mut command = Command::new("sh");
        command.args(["-ec", script]).arg(&self.0);
        super::run(command).expect(0);
    }

    /// Mounts an ext4 file system whose inodes have no room for a birth time. With a journal, it reuses their numbers at once.
    pub(crate) fn without_birth_times(path: &Path) -> Option<Self> {
        Self::image(path, 32 << 20, &["mkfs.ext4", "-j", "-I", "128"], "ext4")
    }

    /// Creates a file system in the image file `<path>.img` and mounts it at `path`.
    fn image(path: &Path, bytes: u64, mkfs: &[&str], kind: &str) -> Option<Self> {
        fs::create_dir_all(path).unwrap();
        let image = path.with_extension("img");
        File::create(&image).unwrap().set_len(bytes).unwrap();
        match Command::new(mkfs[0]).args(&mkfs[1..]).arg(&image).output() {
            Ok(output) if output.status.success() => {}
            Ok(_) | Err(_) => {
                crate::common::skip(mkfs[0]);
                return None;
            }
        }
        Self::run_mount(path, Command::new("mount").args(["-t", kind, "-o", "loop"]).arg(&image))
    }

    fn run_mount(path: &Path, mount: &mut Command) -> Option<Self> {
        match mount.arg(path).output() {
            Ok(output) if output.status.success() => Some(Self(path.to_owned())),
            Ok(_) if !rustix::process::geteuid().is_root() => {
                crate::common::skip("root");
                None
            }
            Ok(output) => {
                crate::common::skip(format!(
                    "permission to mount ({})",
                    String::from_utf8_lossy(&output.stderr).trim()
                ));
                None
            }
            Err(error) => {
                crate::common::skip(format!("{} ({error})", mount.get_program().display()));
                None
            }
        }
    }

    pub(crate) fn resize(&self, size: &str) {
        let status = Command::new("mount").args(["-o", &format!("remount,size={size}")]).arg(&self.0).status();
        assert!(status.expect("mount is there").success());
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(&self.0).status();
    }
}
