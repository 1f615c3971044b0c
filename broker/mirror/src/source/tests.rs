use std::path::Path;

use chronik_client::ClientError;
use chronik_core::metadata::mirror::{MirrorPhase, MirrorSpec};

use super::*;

/// These tests never connect.
const SERVERS: &str = "bootstrap.servers=127.0.0.1:1\n";

fn mirror(name: &str, source_cluster_id: &str) -> Mirror {
    Mirror {
        name: name.into(),
        id: 1,
        source_cluster_id: source_cluster_id.into(),
        spec: MirrorSpec::default(),
        phase: MirrorPhase::Running,
        has_adopted: false,
        acls: Arc::default(),
        quotas: Arc::default(),
        promotion: None,
        acl_fences: Arc::default(),
    }
}

fn sources(directory: &Path) -> Arc<Sources> {
    let connector = PropertiesDirectory::new(Some(directory.to_owned()));
    Sources::new(Arc::new(connector), "own")
}

async fn error_of(sources: &Sources, mirror: &Mirror) -> String {
    let error = sources.of(mirror).await.err();
    error.expect("the source is refused").to_string()
}

#[tokio::test(start_paused = true)]
async fn mirror_rule_18_the_client_is_replaced_when_its_file_or_a_named_one_changes() {
    let directory = tempfile::tempdir().unwrap();
    let (file, authority) = (
        directory.path().join("old.properties"),
        directory.path().join("ca.pem"),
    );
    let text = format!("{SERVERS}ssl.ca.location={}\n", authority.display());
    std::fs::write(&file, &text).unwrap();
    let (sources, mirror) = (sources(directory.path()), mirror("old", "a"));
    let mut last = sources.of(&mirror).await.unwrap();
    let rotated = format!("{text}sasl.password=new");
    for (path, content, is_replaced) in [
        (&file, text.as_str(), false),
        (&file, rotated.as_str(), true),
        (&authority, "one", true),
        (&authority, "two", true),
        (&authority, "two", false),
    ] {
        std::fs::write(path, content).unwrap();
        tokio::time::advance(RECHECK_AFTER).await;
        let next = sources.of(&mirror).await.unwrap();
        assert_eq!(!Arc::ptr_eq(&last, &next), is_replaced, "{content}");
        last = next;
    }
}

#[tokio::test]
async fn mirror_rule_18_a_source_has_the_pinned_id_which_is_never_this_clusters() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("old.properties"), SERVERS).unwrap();
    let sources = sources(directory.path());
    for id in ["a", "b"] {
        let source = sources.of(&mirror("old", id)).await.unwrap();
        assert_eq!(source.cluster_id(), id);
    }
    let error = error_of(&sources, &mirror("old", "own")).await;
    assert!(error.contains("this cluster itself"), "{error}");
}

#[tokio::test]
async fn mirror_rule_18_wrong_settings_are_named_without_the_password() {
    let directory = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| std::fs::write(directory.path().join(name), text).unwrap();
    write("empty.properties", "sasl.password=secret");
    let login = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.password=secret";
    write("login.properties", &format!("{SERVERS}{login}"));
    let sources = sources(directory.path());
    for (name, expected) in [
        ("missing", "every node needs this file"),
        ("empty", "bootstrap.servers is missing"),
        ("login", "the username is missing"),
        ("../login", "is refused"),
    ] {
        let error = error_of(&sources, &mirror(name, "a")).await;
        assert!(
            error.contains(expected) && !error.contains("secret"),
            "{error}"
        );
    }
    let unset = Sources::new(Arc::new(PropertiesDirectory::new(None)), "own");
    let error = error_of(&unset, &mirror("old", "a")).await;
    assert!(error.starts_with("chronik.mirror.config.dir is not set"));
}

#[test]
fn the_text_of_a_source_is_one_short_line() {
    let message = format!("a\n\u{1b}[2J{}", "é".repeat(10_000));
    let error = SourceError::from(ClientError::refused("fetch", 42, Some(&message)));
    let text = error.to_string();
    assert!(text.starts_with(r"fetch: a\n\u{1b}[2Jé") && text.chars().count() < 700);
}
