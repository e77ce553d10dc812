//! Reads sizes of memory from `/proc` and the control groups.

use std::ffi::OsString;
use std::fs;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};

/// The mounts to try if `/proc` lists none.
const USUAL_MOUNTS: &[u8] =
    b"0 0 0 / /sys/fs/cgroup rw - cgroup2 none rw\n0 0 0 / /sys/fs/cgroup/memory rw - cgroup none memory\n";

pub(super) fn machine() -> Option<u64> {
    let listed = fs::read_to_string("/proc/meminfo").ok().and_then(|text| kibibytes(&text, "MemTotal:"));
    listed.filter(|bytes| *bytes > 0).or_else(|| nix::sys::sysinfo::sysinfo().ok().map(|info| info.ram_total()))
}

/// Returns the lowest limit of the control groups.
pub(super) fn group_limit() -> Option<u64> {
    // Names of groups and mount points need not be UTF-8.
    let read =
        |path, default: &[u8]| fs::read(path).ok().filter(|text| !text.is_empty()).unwrap_or_else(|| default.to_vec());
    let files =
        cgroup_files(&read("/proc/self/cgroup", b"0::/\n1:memory:/\n"), &read("/proc/self/mountinfo", USUAL_MOUNTS));
    files.iter().filter_map(|file| limit_in(&fs::read_to_string(file).ok()?)).min()
}

/// Returns the limit in a file of a control group. In version 1, `memory.stat` has the limit of the ancestors that a container cannot see.
fn limit_in(text: &str) -> Option<u64> {
    let inherited = text.lines().find_map(|line| line.strip_prefix("hierarchical_memory_limit "));
    inherited.unwrap_or(text).trim().parse().ok()
}

pub(super) fn status(name: &str) -> Option<u64> {
    kibibytes(&fs::read_to_string("/proc/self/status").ok()?, name)
}

/// Returns the bytes in the line `NAME NUMBER kB`.
fn kibibytes(text: &str, name: &str) -> Option<u64> {
    let number = text.lines().find_map(|line| line.strip_prefix(name))?.split_whitespace().next()?;
    number.parse::<u64>().ok()?.checked_mul(1024)
}

/// Returns the files with the memory limits of the process's control group and of its ancestors, in version 1 and 2.
fn cgroup_files(cgroups: &[u8], mounts: &[u8]) -> Vec<PathBuf> {
    let has_memory = |list: &[u8]| split(list, b',').any(|name| name == b"memory");
    let mut files = Vec::new();
    for mount in split(mounts, b'\n') {
        let fields: Vec<_> = split(mount, b' ').collect();
        let [_, _, _, root, point, .., b"-", kind, _, options] = fields[..] else { continue };
        let names = match kind {
            b"cgroup2" => ["memory.max", "memory.high"],
            b"cgroup" if has_memory(options) => ["memory.limit_in_bytes", "memory.stat"],
            _ => continue,
        };
        let root = unescape(root);
        let point = unescape(point);
        for line in split(cgroups, b'\n') {
            let [_, controllers, group] = line.splitn(3, |byte| *byte == b':').collect::<Vec<_>>()[..] else {
                continue;
            };
            let is_own = if kind == b"cgroup2" { controllers.is_empty() } else { has_memory(controllers) };
            let group = PathBuf::from(OsString::from_vec(group.to_vec()));
            // In a container, the mount can begin below the root of the hierarchy. If it begins above the root of a cgroup namespace, the
            // path to the group is unknown, but the mount's own limit applies.
            let below = group.strip_prefix(&root).ok().or_else(|| root.ends_with("..").then_some(Path::new("")));
            if is_own && let Some(below) = below {
                for dir in below.ancestors() {
                    files.extend(names.map(|name| point.join(dir).join(name)));
                }
            }
        }
    }
    files
}

fn split(text: &[u8], separator: u8) -> impl Iterator<Item = &[u8]> {
    text.split(move |byte| *byte == separator)
}

/// Decodes a path in `mountinfo`, which has a backslash and three octal digits for each space, tab, newline and backslash.
fn unescape(escaped: &[u8]) -> PathBuf {
    let mut parts = split(escaped, b'\\');
    let mut path = parts.next().unwrap_or_default().to_vec();
    for part in parts {
        let byte = part.get(..3).and_then(|digits| u8::from_str_radix(str::from_utf8(digits).ok()?, 8).ok());
        path.push(byte.unwrap_or(b'\\'));
        path.extend(if byte.is_some() { &part[3..] } else { part });
    }
    OsString::from_vec(path).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files(cgroups: &str, mounts: &str) -> Vec<String> {
        cgroup_files(cgroups.as_bytes(), mounts.as_bytes()).iter().map(|file| file.display().to_string()).collect()
    }

    #[test]
    fn limits_of_version_2_include_the_ancestors() {
        let mounts = "1 0 8:1 / / rw - ext4 /dev/sda1 rw\n9 1 0:9 / /cg rw shared:4 - cgroup2 cgroup2 rw,nsdelegate\n";
        let expected = ["/cg/a.slice/b/", "/cg/a.slice/", "/cg/"]
            .map(|dir| ["max", "high"].map(|name| format!("{dir}memory.{name}")));
        assert_eq!(files("0::/a.slice/b\n", mounts), expected.concat());
    }

    #[test]
    fn limit_of_version_1_is_found_in_a_container() {
        let mounts = "8 1 0:8 /docker/c1 /cg/cpu ro - cgroup cgroup rw,cpu\n9 1 0:9 /docker/c1 /cg/memory ro - cgroup cgroup rw,memory\n";
        assert_eq!(
            files("5:cpu:/docker/c1\n4:memory:/docker/c1\n0::/\n", mounts),
            ["/cg/memory/memory.limit_in_bytes", "/cg/memory/memory.stat"]
        );
    }

    #[test]
    fn limit_is_a_number_or_the_hierarchical_limit() {
        let texts =
            ["4096\n", "max\n", "cache 1\nhierarchical_memory_limit 8192\nhierarchical_memsw_limit 9\n", "cache 1\n"];
        assert_eq!(texts.map(limit_in), [Some(4096), None, Some(8192), None]);
    }

    #[test]
    fn paths_may_be_escaped_or_not_utf8() {
        let mounts =
            b"2 1 8:1 / /caf\xe9 rw - vfat /dev/sdb1 rw\n9 1 0:9 /a\\134x2db\xe9 /c\\040g rw - cgroup2 none rw\n";
        assert_eq!(
            cgroup_files(b"0::/a\\x2db\xe9\n", mounts),
            ["/c g/memory.max", "/c g/memory.high"].map(PathBuf::from)
        );
    }

    #[test]
    fn hybrid_hierarchy_and_mount_above_a_namespace_are_found() {
        let mounts = "8 1 0:8 /../.. /v2 rw - cgroup2 none rw\n9 1 0:9 / /v1 rw - cgroup none rw,memory\n";
        let expected = ["/v2/memory.max", "/v2/memory.high", "/v1/memory.limit_in_bytes", "/v1/memory.stat"];
        assert_eq!(files("4:memory:/\n0::/\n", mounts), expected);
        assert_eq!(cgroup_files(b"4:memory:/\n0::/\n", USUAL_MOUNTS).len(), 4);
    }
}
