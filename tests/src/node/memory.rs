//! The memory of a node's process, as Linux reports it. On other systems every size is 0, so that a
//! test skips only its limit on memory.

use super::Node;

impl Node {
    /// Memory that is resident now.
    pub fn resident_bytes(&self) -> u64 {
        self.status_bytes("VmRSS:")
    }

    /// The most memory that was resident since the last start.
    pub fn peak_resident_bytes(&self) -> u64 {
        self.status_bytes("VmHWM:")
    }

    /// A field of `/proc/PID/status`, without its name.
    pub fn process_status(&self, field: &str) -> String {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.pid()))
            .expect("a running process has a status");
        let value = status.lines().find_map(|line| line.strip_prefix(field));
        value
            .unwrap_or_else(|| panic!("no field {field} in {status}"))
            .trim()
            .to_owned()
    }

    fn status_bytes(&self, field: &str) -> u64 {
        if !cfg!(target_os = "linux") {
            crate::skip("the limit on memory, because only Linux reports it in /proc");
            return 0;
        }
        let value = self.process_status(field);
        let kibibytes: Option<u64> = value.strip_suffix(" kB").and_then(|kib| kib.parse().ok());
        kibibytes.unwrap_or_else(|| panic!("{field} {value}")) * 1024
    }
}
