//! Runs kubectl with the caller's configuration.

use std::path::PathBuf;
use std::process::{Child, Command, Output, Stdio};

use serde_json::Value;

#[derive(Debug)]
pub(crate) struct Kubectl {
    /// Options that are added to every call.
    global_options: Vec<String>,
}

impl Kubectl {
    pub(crate) fn new(
        namespace: Option<String>,
        context: Option<String>,
        kubeconfig: Option<PathBuf>,
    ) -> Self {
        let kubeconfig = kubeconfig.map(|path| path.to_string_lossy().into_owned());
        let options = [
            ("--namespace", namespace),
            ("--context", context),
            ("--kubeconfig", kubeconfig),
        ];
        let global_options = options
            .into_iter()
            .filter_map(|(option, value)| Some([option.to_owned(), value?]))
            .flatten();
        Self {
            global_options: global_options.collect(),
        }
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new("kubectl");
        command.args(&self.global_options).args(arguments);
        command
    }

    fn output(&self, arguments: &[&str]) -> Result<Output, String> {
        self.command(arguments)
            .output()
            .map_err(|why| format!("cannot run kubectl: {why}"))
    }

    /// Returns what kubectl writes to its standard output.
    pub(crate) fn stdout(&self, arguments: &[&str]) -> Result<String, String> {
        let output = self.output(arguments)?;
        if output.status.success() {
            return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
        }
        Err(String::from_utf8_lossy(&output.stderr).trim().to_owned())
    }

    /// Returns the output of `kubectl … -o json`.
    pub(crate) fn json(&self, arguments: &[&str]) -> Result<Value, String> {
        let text = self.stdout(&[arguments, &["-o", "json"]].concat())?;
        serde_json::from_str(&text).map_err(|why| format!("kubectl {}: {why}", arguments.join(" ")))
    }

    /// Runs kubectl with the standard streams of this process.
    pub(crate) fn run(&self, arguments: &[&str]) -> Result<(), String> {
        let status = self
            .command(arguments)
            .status()
            .map_err(|why| format!("cannot run kubectl: {why}"))?;
        status
            .success()
            .then_some(())
            .ok_or_else(|| format!("kubectl {} failed", arguments.join(" ")))
    }

    /// Starts kubectl with a pipe as its standard output.
    pub(crate) fn spawn(&self, arguments: &[&str]) -> Result<Child, String> {
        let child = self.command(arguments).stdout(Stdio::piped()).spawn();
        child.map_err(|why| format!("cannot run kubectl: {why}"))
    }

    /// Returns the `ChronikCluster` resource with this name.
    pub(crate) fn cluster(&self, name: &str) -> Result<Value, String> {
        self.json(&["get", "chronikclusters.chronik.io", name])
    }
}

/// The label selector for the objects of a cluster.
pub(crate) fn selector(cluster: &str) -> String {
    format!("app.kubernetes.io/name=chronik,app.kubernetes.io/instance={cluster}")
}
