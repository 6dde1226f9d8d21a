//! The memory limits of the process's container, from cgroups v2 and v1.
//!
//! CPU limits need no handling here: `std::thread::available_parallelism` respects cgroup quotas.

use std::path::{Path, PathBuf};

use crate::platform;

/// The cgroup mount point.
const MOUNTED_AT: &str = "/sys/fs/cgroup";

/// The memory of a container, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ContainerMemory {
    pub limit: u64,
    /// Available memory, including reclaimable page cache.
    pub free: u64,
}

/// The memory of the enclosing cgroup with the least free memory; `None` if only the machine limits the process.
pub fn memory() -> Option<ContainerMemory> {
    let groups = std::fs::read_to_string("/proc/self/cgroup").ok()?;
    memory_of(Path::new(MOUNTED_AT), &groups, platform::total_memory()?)
}

/// The container's limit, or else the machine's memory; `None` if the system does not report it.
pub fn total_memory() -> Option<u64> {
    memory().map(|container| container.limit).or_else(platform::total_memory)
}

/// The resident memory of this process, excluding mapped files; `None` if the system does not report it.
pub fn resident_memory() -> Option<u64> {
    platform::private_memory()
}

/// Returns the number after `name`, in a text with one name and number per line.
pub fn number_behind(text: &str, name: &str) -> Option<u64> {
    let mut lines = text.lines().map(str::split_whitespace);
    lines.find_map(|mut words| (words.next() == Some(name)).then(|| words.next()?.parse().ok())?)
}

/// The file names of a cgroup version.
struct Version {
    limit: &'static str,
    used: &'static str,
    cached: &'static str,
}

const V2: Version = Version { limit: "memory.max", used: "memory.current", cached: "inactive_file" };
const V1: Version =
    Version { limit: "memory.limit_in_bytes", used: "memory.usage_in_bytes", cached: "total_inactive_file" };

fn memory_of(mount: &Path, groups: &str, total: u64) -> Option<ContainerMemory> {
    let limited = groups.lines().flat_map(|line| {
        // number:controllers:path; version 2 has the number 0 and no controllers.
        let mut parts = line.splitn(3, ':').skip(1);
        let (controllers, path) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
        let (root, version) = match controllers {
            "" => (mount.to_owned(), &V2),
            some if some.split(',').any(|name| name == "memory") => (mount.join("memory"), &V1),
            _ => return Vec::new(),
        };
        // A container may see its own cgroup as the root while the path is the host's. That path then does not exist.
        let own = root.join(path.trim_start_matches('/'));
        let up_to_the_root = own.ancestors().take_while(|folder| folder.starts_with(&root));
        up_to_the_root.filter_map(|folder| group_memory(folder, version)).collect::<Vec<_>>()
    });
    // Version 1 reports a huge number if there is no limit.
    limited.filter(|memory| memory.limit < total).min_by_key(|memory| memory.free)
}

fn group_memory(folder: &Path, version: &Version) -> Option<ContainerMemory> {
    let read = |name: &str| -> Option<String> {
        let path: PathBuf = folder.join(name);
        std::fs::read_to_string(path).ok()
    };
    // A cgroup without a limit reports "max".
    let limit: u64 = read(version.limit)?.trim().parse().ok()?;
    let used: u64 = read(version.used)?.trim().parse().ok()?;
    let cached = read("memory.stat").and_then(|text| number_behind(&text, version.cached)).unwrap_or(0);
    Some(ContainerMemory { limit, free: limit.saturating_sub(used).saturating_add(cached).min(limit) })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    const TOTAL: u64 = 1 << 40;

    fn group(mount: &Path, path: &str, files: &[(&str, &str)]) {
        let folder = mount.join(path);
        std::fs::create_dir_all(&folder).unwrap();
        for (name, text) in files {
            std::fs::write(folder.join(name), text).unwrap();
        }
    }

    #[test]
    fn the_tightest_group_above_the_process_counts() {
        let mount = tempfile::tempdir().unwrap();
        let mount = mount.path();
        let groups = "0::/pod/container\n";
        assert_eq!(memory_of(mount, groups, TOTAL), None);
        group(mount, "pod", &[("memory.max", "1000\n"), ("memory.current", "300\n")]);
        group(mount, "pod/container", &[("memory.max", "max\n"), ("memory.current", "300\n")]);
        assert_eq!(memory_of(mount, groups, TOTAL), Some(ContainerMemory { limit: 1000, free: 700 }));
        group(
            mount,
            "pod/container",
            &[("memory.max", "500\n"), ("memory.stat", "anon 1\ninactive_file 50\n")],
        );
        assert_eq!(memory_of(mount, groups, TOTAL), Some(ContainerMemory { limit: 500, free: 250 }));
        assert_eq!(memory_of(mount, groups, 500), None, "the machine has no more either");
    }

    #[test]
    fn groups_of_version_1_are_known_also_where_the_container_sees_its_own_as_the_root() {
        let mount = tempfile::tempdir().unwrap();
        let mount = mount.path();
        let groups = "9:cpu,cpuacct:/docker/ab\n4:memory:/docker/ab\n0::/\n";
        let of = |limit| [("memory.limit_in_bytes", limit), ("memory.usage_in_bytes", "100\n")];
        group(mount, "memory", &of("9223372036854771712\n"));
        assert_eq!(memory_of(mount, groups, TOTAL), None);
        group(mount, "memory", &of("400\n"));
        assert_eq!(memory_of(mount, groups, TOTAL), Some(ContainerMemory { limit: 400, free: 300 }));
    }
}
