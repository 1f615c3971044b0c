//! How much memory this process can use before the kernel ends it.

use std::path::Path;

/// The size of the machine's memory, or the lowest limit of the process's cgroups if that is less.
/// `None` on systems other than Linux, where no limit is known.
pub fn memory_limit_bytes() -> Option<u64> {
    // A file that can't be read belongs to a cgroup version or a controller that is not in use.
    let limit = cgroup_limit(|path| std::fs::read_to_string(path).ok());
    #[cfg(target_os = "linux")]
    let limit = limit.into_iter().chain([machine_bytes()]).min();
    limit
}

#[cfg(target_os = "linux")]
fn machine_bytes() -> u64 {
    let machine = rustix::system::sysinfo();
    machine.totalram as u64 * u64::from(machine.mem_unit)
}

/// A file of a cgroup, and what precedes the limit in its line.
type LimitFile = (&'static str, &'static str);

/// Only `memory.stat` shows the limits of cgroups that are hidden from a container.
const VERSION_1_LIMITS: [LimitFile; 2] = [
    ("memory.limit_in_bytes", ""),
    ("memory.stat", "hierarchical_memory_limit "),
];
/// Above `memory.high` the kernel does not end a process, but slows it until it is of no use.
const VERSION_2_LIMITS: [LimitFile; 2] = [("memory.max", ""), ("memory.high", "")];

/// A cgroup is also limited by those above it. In a container only some of them are visible, and
/// its own may be the root.
fn cgroup_limit(read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let memberships = read(Path::new("/proc/self/cgroup"))?;
    let limit_in = |dir: &Path, (file, prefix): LimitFile| -> Option<u64> {
        let text = read(&dir.join(file))?;
        let value = text.lines().find_map(|line| line.strip_prefix(prefix))?;
        value.trim().parse().ok()
    };
    let limit_of = |membership: &str| -> Option<u64> {
        let (controllers, cgroup) = membership.split_once(':')?.1.split_once(':')?;
        let files = match controllers {
            "" => VERSION_2_LIMITS,
            _ if controllers.split(',').any(|it| it == "memory") => VERSION_1_LIMITS,
            _ => return None,
        };
        let root = Path::new("/sys/fs/cgroup").join(controllers);
        let cgroups = Path::new(cgroup.trim_start_matches('/')).ancestors();
        cgroups
            .flat_map(|cgroup| files.map(|file| limit_in(&root.join(cgroup), file)))
            .flatten()
            .min()
    };
    memberships.lines().filter_map(limit_of).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(memberships: &str, files: &[(&str, &str)]) -> Option<u64> {
        cgroup_limit(|path| {
            if path == Path::new("/proc/self/cgroup") {
                return Some(memberships.to_owned());
            }
            let name = path.strip_prefix("/sys/fs/cgroup").ok()?;
            let (_, text) = files.iter().find(|(file, _)| name == Path::new(file))?;
            Some(format!("{text}\n"))
        })
    }

    #[test]
    fn the_lowest_limit_of_the_cgroup_and_those_above_it_counts() {
        let version_2 = [("a/b/memory.max", "max"), ("a/memory.max", "512")];
        assert_eq!(limit("0::/a/b\n", &version_2), Some(512));
        assert_eq!(limit("0::/c\n", &version_2), None);
        assert_eq!(limit("0::/\n", &[("memory.max", "64")]), Some(64));
        let container = [("memory/memory.limit_in_bytes", "256")];
        let memberships = "5:cpu:/\n4:memory:/docker/1f\n0::/\n";
        assert_eq!(limit(memberships, &container), Some(256));
        assert_eq!(memory_limit_bytes() > Some(0), cfg!(target_os = "linux"));
    }

    #[test]
    fn a_limit_that_throttles_counts() {
        let files = [("a/memory.max", "512"), ("a/memory.high", "300")];
        assert_eq!(limit("0::/a\n", &files), Some(300));
    }

    #[test]
    fn version_1_shows_the_limit_of_a_hidden_parent() {
        let files = [
            ("memory/memory.limit_in_bytes", "9223372036854771712"),
            ("memory/memory.stat", "rss 5\nhierarchical_memory_limit 128"),
        ];
        assert_eq!(limit("4:memory:/pod/container\n", &files), Some(128));
    }

    #[test]
    fn the_memory_controller_may_share_its_hierarchy() {
        let files = [("cpu,memory/a/memory.limit_in_bytes", "64")];
        assert_eq!(limit("4:cpu,memory:/a\n", &files), Some(64));
    }
}
