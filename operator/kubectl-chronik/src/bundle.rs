//! The command `bundle`: collects diagnostic data of a cluster into an archive. The archive contains
//! neither Secrets nor records.

use std::fs::File;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::Value;

use crate::brokers;
use crate::kubectl::{Kubectl, selector};

/// The number of lines that are collected of each log.
const MAX_LOG_LINES: &str = "20000";
/// The kinds of objects that are collected. Secrets must not be among them.
const OBJECT_KINDS: &str = "statefulsets,pods,persistentvolumeclaims,services,ingresses,endpointslices,configmaps,poddisruptionbudgets,networkpolicies";

/// The labels of the operator's pods.
const OPERATOR_SELECTOR: &str = "app.kubernetes.io/name=chronik-operator";

/// Files in the archive, and the arguments of `chronik` whose output they contain.
const BROKER_COMMANDS: [(&str, &[&str]); 4] = [
    (
        "brokers/nodes.json",
        &["cluster", "nodes", "--output", "json"],
    ),
    (
        "brokers/voters.json",
        &["cluster", "voters", "--output", "json"],
    ),
    (
        "brokers/moves.json",
        &["cluster", "reassign", "list", "--output", "json"],
    ),
    ("brokers/status.txt", &["cluster", "status"]),
];

type Archive = tar::Builder<GzEncoder<File>>;

pub(crate) fn collect(
    kubectl: &Kubectl,
    cluster: &str,
    output: Option<PathBuf>,
    operator_namespace: Option<&str>,
) -> Result<(), String> {
    let resource = kubectl.cluster(cluster)?;
    let (path, file) = create_file(cluster, output)?;
    let failed = |why: std::io::Error| format!("{}: {why}", path.display());
    let mut archive = tar::Builder::new(GzEncoder::new(file, Compression::default()));

    // What could not be collected. It is listed in the archive, too.
    let mut missing = Vec::new();
    let mut add = |name: &str, content: Result<String, String>| -> Result<(), String> {
        match content {
            Ok(text) => append(&mut archive, cluster, name, &text).map_err(failed),
            Err(why) => {
                missing.push(format!("{name}: {why}"));
                Ok(())
            }
        }
    };
    add(
        "cluster.json",
        serde_json::to_string_pretty(&resource).map_err(|why| why.to_string()),
    )?;
    add("users.json", resources_of(kubectl, "chronikusers", cluster))?;
    add(
        "topics.json",
        resources_of(kubectl, "chroniktopics", cluster),
    )?;
    add(
        "mirrors.json",
        resources_of(kubectl, "chronikmirrors", cluster),
    )?;
    for (name, log) in operator_logs(kubectl, operator_namespace) {
        add(&name, log)?;
    }
    add(
        "objects.yaml",
        kubectl.stdout(&["get", OBJECT_KINDS, "-l", &selector(cluster), "-o", "yaml"]),
    )?;
    add(
        "pods.txt",
        kubectl.stdout(&["describe", "pods", "-l", &selector(cluster)]),
    )?;
    add(
        "events.txt",
        kubectl.stdout(&["get", "events", "--sort-by=.lastTimestamp", "-o", "wide"]),
    )?;
    add("kubernetes.txt", kubectl.stdout(&["version"]))?;
    let pods = brokers::pods(kubectl, cluster).unwrap_or_default();
    for pod in pods.iter().map(|pod| &pod.name) {
        add(
            &format!("logs/{pod}.log"),
            kubectl.stdout(&["logs", pod, "--all-containers", "--tail", MAX_LOG_LINES]),
        )?;
        // Fails if the container has never been restarted.
        if let Ok(log) = kubectl.stdout(&[
            "logs",
            pod,
            "-c",
            "chronik",
            "--previous",
            "--tail",
            MAX_LOG_LINES,
        ]) {
            add(&format!("logs/{pod}-former.log"), Ok(log))?;
        }
    }
    if let Some(pod) = pods.iter().find(|pod| pod.is_ready) {
        for (name, arguments) in BROKER_COMMANDS {
            add(
                name,
                kubectl.stdout(&brokers::chronik_in_pod(&pod.name, arguments)),
            )?;
        }
    }
    if !missing.is_empty() {
        append(&mut archive, cluster, "missing.txt", &missing.join("\n")).map_err(failed)?;
    }
    archive
        .into_inner()
        .and_then(GzEncoder::finish)
        .and_then(|file| file.sync_all())
        .map_err(failed)?;
    println!(
        "wrote {}: check its contents before you share it",
        path.display()
    );
    if !missing.is_empty() {
        println!("something could not be collected: see missing.txt in the archive");
    }
    Ok(())
}

/// The resources of a kind that name the cluster. Those of users only name the Secrets of passwords.
fn resources_of(kubectl: &Kubectl, plural: &str, cluster: &str) -> Result<String, String> {
    let list = kubectl.json(&["get", &format!("{plural}.chronik.io")])?;
    let items = list["items"].as_array().into_iter().flatten();
    let own: Vec<&Value> = items
        .filter(|it| it["spec"]["cluster"] == cluster)
        .collect();
    serde_json::to_string_pretty(&own).map_err(|why| why.to_string())
}

/// The files with the logs of the operator's pods, or why there are none.
fn operator_logs(
    kubectl: &Kubectl,
    namespace: Option<&str>,
) -> Vec<(String, Result<String, String>)> {
    let scope = namespace.map_or("--all-namespaces".to_owned(), |it| {
        format!("--namespace={it}")
    });
    let not_found = |why: &str| {
        let advice = format!("{why}; name the operator's namespace with --operator-namespace");
        vec![("operator".to_owned(), Err(advice))]
    };
    let list = match kubectl.json(&["get", "pods", &scope, "-l", OPERATOR_SELECTOR]) {
        Ok(list) => list,
        Err(why) => return not_found(&why),
    };
    let mut logs = Vec::new();
    for pod in list["items"].as_array().into_iter().flatten() {
        let [namespace, name] =
            ["namespace", "name"].map(|it| pod["metadata"][it].as_str().unwrap_or_default());
        let arguments = [
            "logs",
            name,
            "--namespace",
            namespace,
            "--tail",
            MAX_LOG_LINES,
        ];
        logs.push((format!("operator/{name}.log"), kubectl.stdout(&arguments)));
        // Fails if the container has never been restarted.
        if let Ok(log) = kubectl.stdout(&[&arguments[..], &["--previous"]].concat()) {
            logs.push((format!("operator/{name}-former.log"), Ok(log)));
        }
    }
    if logs.is_empty() {
        return not_found("the operator has no pods");
    }
    logs
}

/// Creates the file for the archive. Without `output` it has the first free name, so that earlier
/// archives stay.
fn create_file(cluster: &str, output: Option<PathBuf>) -> Result<(PathBuf, File), String> {
    let failed = |path: &Path, why| format!("{}: {why}", path.display());
    if let Some(path) = output {
        let file = File::create(&path).map_err(|why| failed(&path, why))?;
        return Ok((path, file));
    }
    let mut path = PathBuf::from(format!("{cluster}-bundle.tar.gz"));
    let mut number = 1;
    loop {
        match File::create_new(&path) {
            Ok(file) => return Ok((path, file)),
            Err(why) if why.kind() == ErrorKind::AlreadyExists => {
                number += 1;
                path = format!("{cluster}-bundle-{number}.tar.gz").into();
            }
            Err(why) => return Err(failed(&path, why)),
        }
    }
}

fn append(archive: &mut Archive, cluster: &str, name: &str, text: &str) -> std::io::Result<()> {
    let mut header = tar::Header::new_gnu();
    header.set_size(text.len() as u64);
    header.set_mode(0o644);
    header.set_mtime(u64::try_from(jiff::Timestamp::now().as_second()).unwrap_or(0));
    archive.append_data(
        &mut header,
        format!("{cluster}-bundle/{name}"),
        text.as_bytes(),
    )
}
