//! Reads how much memory this process may use, and how much it uses.

use std::fs;
use std::path::{Path, PathBuf};

use rustix::process::{Resource, getrlimit};

/// Address space that holds no data: the program, the stacks, and the reserves of the allocator for each thread.
const UNUSED_ADDRESSES: u64 = 256 << 20;

/// Returns the lowest of the limits of the machine, the control groups and the process.
pub(crate) fn limit() -> Option<u64> {
    let read = |path| fs::read_to_string(path).unwrap_or_default();
    let files = cgroup_files(&read("/proc/self/cgroup"), &read("/proc/self/mountinfo"));
    let cgroups = files.iter().filter_map(|file| fs::read_to_string(file).ok()?.trim().parse().ok());
    let addresses = getrlimit(Resource::As).current.map(|bytes| bytes.saturating_sub(UNUSED_ADDRESSES).max(bytes / 4));
    let others = [kibibytes(&read("/proc/meminfo"), "MemTotal:"), getrlimit(Resource::Data).current, addresses];
    others.into_iter().flatten().chain(cgroups).min()
}

pub(crate) fn resident() -> Option<u64> {
    kibibytes(&fs::read_to_string("/proc/self/status").ok()?, "VmRSS:")
}

/// Returns the bytes in the line `NAME NUMBER kB`.
fn kibibytes(text: &str, name: &str) -> Option<u64> {
    let number = text.lines().find_map(|line| line.strip_prefix(name))?.split_whitespace().next()?;
    number.parse::<u64>().ok()?.checked_mul(1024)
}

/// Returns the files with the memory limits of the process's control group and of its ancestors, in version 1 and 2.
fn cgroup_files(cgroups: &str, mounts: &str) -> Vec<PathBuf> {
    let has_memory = |list: &str| list.split(',').any(|name| name == "memory");
    let mut files = Vec::new();
    for (mount, filesystem) in mounts.lines().filter_map(|line| line.split_once(" - ")) {
        let (mount, filesystem): (Vec<_>, Vec<_>) = (mount.split(' ').collect(), filesystem.split(' ').collect());
        let ([_, _, _, root, point, ..], [kind, _, options]) = (&mount[..], &filesystem[..]) else { continue };
        let names: &[&str] = match *kind {
            "cgroup2" => &["memory.max", "memory.high"],
            "cgroup" if has_memory(options) => &["memory.limit_in_bytes"],
            _ => continue,
        };
        let is_own =
            |controllers: &str| if *kind == "cgroup2" { controllers.is_empty() } else { has_memory(controllers) };
        let groups = cgroups.lines().filter_map(|line| line.split_once(':')?.1.split_once(':'));
        for (_, group) in groups.filter(|(controllers, _)| is_own(controllers)) {
            // In a container, the mount can begin below the root of the hierarchy.
            let Ok(below) = Path::new(group).strip_prefix(root) else { continue };
            files.extend(
                below.ancestors().flat_map(|dir| names.iter().map(move |name| Path::new(point).join(dir).join(name))),
            );
        }
    }
    files
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files(cgroups: &str, mounts: &str) -> Vec<String> {
        cgroup_files(cgroups, mounts).iter().map(|file| file.display().to_string()).collect()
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
            ["/cg/memory/memory.limit_in_bytes"]
        );
    }
}
