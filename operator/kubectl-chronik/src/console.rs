//! `kubectl chronik console`: forwards a local port to the web console of a pod, and to that of
//! another pod when it stops.

use std::io::{self, BufRead, BufReader};
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::brokers;
use crate::kubectl::Kubectl;

/// The console's port in the pods.
pub(crate) const PORT: u16 = 9591;

/// How long the command looks for another pod, and how often.
const PATIENCE: Duration = Duration::from_mins(2);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Runs until it is interrupted, or no pod is left. With `port` 0, kubectl chooses one.
pub(crate) fn forward(kubectl: &Kubectl, cluster: &str, mut port: u16) -> Result<(), String> {
    let scheme = scheme(&kubectl.cluster(cluster)?, cluster)?;
    let mut last_ended: Option<Instant> = None;
    loop {
        let pods = brokers::pods(kubectl, cluster)?;
        let forwarded = match pods.iter().find(|pod| pod.is_ready && pod.has_console) {
            Some(pod) => forward_to(kubectl, &pod.name, port, |chosen| {
                port = chosen;
                if last_ended.is_none() {
                    println!("{scheme}://localhost:{port}");
                }
                eprintln!("Forwarding to pod {}. Press Ctrl-C to stop.", pod.name);
            }),
            None => Err(format!(
                "no ready pod has a console yet. It comes with a roll, once all nodes run a release \
                 after 0.2: see `kubectl chronik status {cluster}`"
            )),
        };
        match (forwarded, last_ended) {
            (Ok(()), _) => last_ended = Some(Instant::now()),
            (Err(_), Some(ended)) if ended.elapsed() < PATIENCE => {
                std::thread::sleep(RETRY_INTERVAL);
            }
            (Err(why), _) => return Err(why),
        }
    }
}

/// On its loopback address the console accepts plain HTTP, unless it needs client certificates.
fn scheme(resource: &Value, cluster: &str) -> Result<&'static str, String> {
    let spec = &resource["spec"];
    let mut listeners = spec["listeners"].as_array().into_iter().flatten();
    let Some(name) = spec["console"]["listener"].as_str() else {
        let first = listeners.find_map(|it| it["name"].as_str());
        let patch =
            serde_json::json!({ "spec": { "console": { "listener": first.unwrap_or("kafka") } } });
        return Err(format!(
            "the cluster {cluster} has no console. This turns it on, and restarts the nodes one after \
             the other:\n  kubectl patch chronikcluster {cluster} --type merge -p '{patch}'"
        ));
    };
    let needs_certificate =
        listeners.any(|it| it["name"] == name && it["authentication"]["type"] == "Tls");
    Ok(if needs_certificate { "https" } else { "http" })
}

/// Forwards until the connection to the pod is lost, and calls `on_listening` with the local port.
/// Fails if kubectl ends before it listens.
fn forward_to(
    kubectl: &Kubectl,
    pod: &str,
    port: u16,
    on_listening: impl FnOnce(u16),
) -> Result<(), String> {
    let ports = format!("{port}:{PORT}");
    let arguments = ["port-forward", "--address", "127.0.0.1", pod, &ports];
    let mut child = kubectl.spawn(&arguments)?;
    let mut output = BufReader::new(child.stdout.take().expect("it is piped"));
    let chosen = (&mut output)
        .lines()
        .map_while(Result::ok)
        .find_map(|line| {
            let rest = line.strip_prefix("Forwarding from 127.0.0.1:")?;
            rest.split_once(' ')?.0.parse().ok()
        });
    let has_listened = chosen.map(on_listening).is_some();
    // kubectl prints a line for each connection.
    let ended = io::copy(&mut output, &mut io::sink()).and_then(|_| child.wait());
    ended.map_err(|why| format!("kubectl port-forward: {why}"))?;
    has_listened.then_some(()).ok_or_else(|| {
        format!(
            "cannot forward port {port} to pod {pod}: if it is in use, choose another with --port"
        )
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    #[test]
    fn only_client_certificates_need_https() {
        for (login, expected) in [("Tls", "https"), ("ScramSha512", "http")] {
            let listener = json!({ "name": "a", "tls": true, "authentication": { "type": login } });
            let spec = json!({ "console": { "listener": "a" }, "listeners": [listener] });
            assert_eq!(super::scheme(&json!({ "spec": spec }), "c"), Ok(expected));
        }
    }
}
