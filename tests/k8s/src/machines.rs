//! Further machines of the Kubernetes cluster, which a test adds, breaks and removes.
//!
//! This needs the program `node` in the directory `CHRONIK_LAB`. It takes `add NAME ZONE`, and
//! `power-off`, `cut`, `heal` or `remove` with a name.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde_json::Value;

use crate::kube::kubectl;
use crate::tool::run;

const ZONE_LABEL: &str = "topology.kubernetes.io/zone";

/// The machines of a test. While they exist, no pod is scheduled on the cluster's first machine.
/// When this is dropped they are removed, unless the test has failed.
#[derive(Debug)]
pub struct Machines {
    program: String,
    /// The machine of the control plane, which never fails.
    pub first: String,
    /// The first machine's zone, and two more.
    pub zones: [String; 3],
    /// The zone of each machine.
    added: BTreeMap<String, String>,
    count: usize,
}

impl Machines {
    /// Adds `per_zone` machines to each of three zones. `None` if the cluster can get no more.
    pub fn add(per_zone: usize) -> Option<Self> {
        let program = PathBuf::from(std::env::var_os("CHRONIK_LAB")?).join("node");
        if !program.is_file() {
            return None;
        }
        let nodes = kubectl(&["get", "nodes", "-o", "json"], "").expect("kubectl get nodes");
        let nodes: Value = serde_json::from_str(&nodes).expect("kubectl writes JSON");
        let [first] = &nodes["items"].as_array().expect("a list")[..] else {
            panic!("the cluster must have one node; an earlier test may have left more");
        };
        let text = |value: &Value| value.as_str().expect("the node has it").to_owned();
        // Spread constraints also count the zone of a cordoned machine, so it is one of the three.
        let zone = text(&first["metadata"]["labels"][ZONE_LABEL]);
        let mut machines = Self {
            program: program.to_string_lossy().into_owned(),
            first: text(&first["metadata"]["name"]),
            zones: [zone, "zone-2".to_owned(), "zone-3".to_owned()],
            added: BTreeMap::new(),
            count: 0,
        };
        for zone in machines.zones.clone() {
            for _ in 0..per_zone {
                machines.add_to(&zone);
            }
        }
        kubectl(&["cordon", &machines.first], "").expect("kubectl cordon");
        Some(machines)
    }

    pub fn add_to(&mut self, zone: &str) {
        self.count += 1;
        let name = format!("machine-{}", self.count);
        self.node(&["add", &name, zone]);
        self.added.insert(name, zone.to_owned());
    }

    pub fn names(&self) -> Vec<String> {
        self.added.keys().cloned().collect()
    }

    pub fn zone_of(&self, name: &str) -> String {
        self.added[name].clone()
    }

    pub fn in_zone(&self, zone: &str) -> Vec<String> {
        let names = self.names().into_iter();
        names.filter(|name| self.added[name] == zone).collect()
    }

    /// Evicts the pods of a machine, as far as their disruption budgets allow.
    pub fn drain(&self, name: &str) {
        assert!(self.added.contains_key(name), "{name} is not ours");
        let options = [
            "--ignore-daemonsets",
            "--delete-emptydir-data",
            "--timeout=5m",
        ];
        kubectl(&[&["drain", name][..], &options].concat(), "").expect("kubectl drain");
    }

    /// Ends all processes of a machine. Its Node stays, and no packet tells its peers.
    pub fn power_off(&self, name: &str) {
        self.node(&["power-off", name]);
    }

    /// Drops all packets of a machine, which keeps running.
    pub fn cut(&self, name: &str) {
        self.node(&["cut", name]);
    }

    pub fn heal(&self, name: &str) {
        self.node(&["heal", name]);
    }

    /// What a cloud does with a machine that has ended: its disk is wiped, and its Node is deleted.
    pub fn remove(&mut self, name: &str) {
        self.node(&["remove", name]);
        self.added.remove(name);
    }

    fn node(&self, arguments: &[&str]) {
        run(&self.program, arguments, "").expect(&format!("node {}", arguments.join(" ")));
    }
}

impl Drop for Machines {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!(
                "{:?} are not removed, because the test has failed",
                self.names()
            );
            return;
        }
        kubectl(&["uncordon", &self.first], "").expect("kubectl uncordon");
        for name in self.names() {
            self.drain(&name);
            self.remove(&name);
        }
    }
}
