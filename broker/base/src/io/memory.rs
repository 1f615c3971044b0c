//! How much memory this process can use before the kernel ends it.

use std::path::Path;

/// The size of the machine's memory, or the lowest limit of the process's cgroups if that is less.
/// `u64::MAX` on systems other than Linux, where no limit is known.
pub fn memory_limit_bytes() -> u64 {
    let machine_bytes = machine_bytes();
    // A file that can't be read belongs to a cgroup version or a controller that is not in use.
    let limit = cgroup_limit(|path| std::fs::read_to_string(path).ok());
    limit.map_or(machine_bytes, |limit| limit.min(machine_bytes))
}

#[cfg(target_os = "linux")]
fn machine_bytes() -> u64 {
    let machine = rustix::system::sysinfo();
    machine.totalram as u64 * u64::from(machine.mem_unit)
}

#[cfg(not(target_os = "linux"))]
fn machine_bytes() -> u64 {
    u64::MAX
}

/// A cgroup is also limited by those above it. In a container only some of them are visible, and
/// its own may be the root.
fn cgroup_limit(read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let memberships = read(Path::new("/proc/self/cgroup"))?;
    let limit_of = |membership: &str| -> Option<u64> {
        let (controllers, cgroup) = membership.split_once(':')?.1.split_once(':')?;
        let (root, file) = match controllers {
            "" => ("/sys/fs/cgroup", "memory.max"),
            "memory" => ("/sys/fs/cgroup/memory", "memory.limit_in_bytes"),
            _ => return None,
        };
        let cgroups = Path::new(cgroup.trim_start_matches('/')).ancestors();
        cgroups
            .filter_map(|cgroup| read(&Path::new(root).join(cgroup).join(file)))
            .filter_map(|limit| limit.trim().parse::<u64>().ok())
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
        assert!(memory_limit_bytes() > 0);
    }
}
