//! A cgroup with a memory limit, like that of a container. Needs root.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::NodeBuilder;

/// Tells apart the cgroups of tests that run at the same time.
static CREATED: AtomicUsize = AtomicUsize::new(0);

/// The names that differ between the two versions of cgroups.
struct Version {
    /// In `/proc/self/cgroup`.
    controllers: &'static str,
    root: &'static str,
    limit_file: &'static str,
    /// 0 in this file turns swapping off.
    swap_file: &'static str,
    events_file: &'static str,
}

const VERSIONS: [Version; 2] = [
    Version {
        controllers: "memory",
        root: "/sys/fs/cgroup/memory",
        limit_file: "memory.limit_in_bytes",
        swap_file: "memory.swappiness",
        events_file: "memory.oom_control",
    },
    Version {
        controllers: "",
        root: "/sys/fs/cgroup",
        limit_file: "memory.max",
        swap_file: "memory.swap.max",
        events_file: "memory.events",
    },
];

/// A cgroup without swap. Removed when dropped, so its node must be dropped before.
pub struct MemoryCgroup {
    path: PathBuf,
    version: &'static Version,
}

impl MemoryCgroup {
    /// Creates a cgroup with this limit. Where that is not allowed, reports that the test is
    /// skipped and returns `None`.
    pub fn new(mebibytes: u64) -> Option<Self> {
        let Some(cgroup) = VERSIONS.iter().find_map(Self::create) else {
            crate::skip("needs root and the memory controller to create a cgroup");
            return None;
        };
        let limit_file = cgroup.path.join(cgroup.version.limit_file);
        fs::write(limit_file, (mebibytes << 20).to_string()).expect("the limit can be set");
        let swap_file = cgroup.path.join(cgroup.version.swap_file);
        if swap_file.exists() {
            fs::write(swap_file, "0").expect("swapping can be turned off");
        }
        Some(cgroup)
    }

    /// The new cgroup is below that of this process, so that its limits still apply. Version 2 does
    /// not allow that, so there it is below the nearest one that hands on the memory controller.
    fn create(version: &'static Version) -> Option<Self> {
        let memberships = fs::read_to_string("/proc/self/cgroup").ok()?;
        let own = memberships.lines().find_map(|line| {
            let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
            (controllers == version.controllers).then_some(path.trim_start_matches('/'))
        })?;
        let can_be_parent = |cgroup: &PathBuf| match version.controllers {
            "" => fs::read_to_string(cgroup.join("cgroup.subtree_control"))
                .is_ok_and(|controllers| controllers.contains("memory")),
            _ => cgroup.join(version.limit_file).exists(),
        };
        let parent = Path::new(own)
            .ancestors()
            .map(|cgroup| Path::new(version.root).join(cgroup))
            .find(can_be_parent)?;
        let number = CREATED.fetch_add(1, Ordering::Relaxed);
        let path = parent.join(format!("chronik-test-{}-{number}", std::process::id()));
        fs::create_dir(&path).ok()?;
        Some(Self { path, version })
    }

    /// A node that runs in this cgroup.
    pub fn node(&self) -> NodeBuilder {
        self.node_with(&[])
    }

    /// The same with these environment variables, each as `NAME=VALUE`.
    pub fn node_with(&self, variables: &[&str]) -> NodeBuilder {
        let processes = self.path.join("cgroup.procs");
        let enter = r#"echo $$ > "$0" && exec "$@""#;
        let shell = ["sh", "-c", enter, &processes.to_string_lossy(), "env"];
        NodeBuilder::default().command_prefix(&[&shell, variables].concat())
    }

    /// Asserts that the kernel has killed no process for lack of memory.
    pub fn assert_nothing_was_killed(&self) {
        let events = fs::read_to_string(self.path.join(self.version.events_file))
            .expect("the cgroup exists");
        assert!(
            events.lines().any(|line| line == "oom_kill 0"),
            "the node was killed for lack of memory:\n{events}"
        );
    }
}

impl Drop for MemoryCgroup {
    fn drop(&mut self) {
        if let Err(why) = fs::remove_dir(&self.path) {
            eprintln!("{} was not removed: {why}", self.path.display());
        }
    }
}
