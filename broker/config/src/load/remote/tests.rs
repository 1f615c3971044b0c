use super::*;
use crate::{load, load_store};

type Settings<'a> = &'a [(&'a str, &'a str)];

const S3: Settings<'static> = &[
    (URL, "s3://bucket/a/b/"),
    (REGION, "eu-west-1"),
    (CREDENTIALS, "keys"),
    (KEYS_DIR, "/keys"),
];

fn owned(settings: Settings<'_>) -> Vec<(String, String)> {
    let owned = |&(name, value): &(&str, &str)| (name.to_owned(), value.to_owned());
    settings.iter().map(owned).collect()
}

fn node(settings: Settings<'_>) -> Result<NodeConfig, String> {
    load(None, [], owned(settings)).map_err(|why| why.to_string())
}

fn s3_with(more: Settings<'_>) -> Result<NodeConfig, String> {
    node(&[S3, more].concat())
}

#[test]
fn a_url_turns_on_backups_with_their_defaults() {
    let config = node(S3).unwrap();
    let expected = RemoteConfig {
        store: StoreConfig {
            url: "s3://bucket/a/b".to_owned(),
            location: StoreLocation::Cloud(CloudConfig {
                service: CloudService::S3 {
                    region: "eu-west-1".to_owned(),
                    checksum: Some(S3Checksum::Crc64Nvme),
                    kms_key: None,
                },
                bucket: "bucket".to_owned(),
                prefix: "a/b/".to_owned(),
                endpoint: None,
                ca_file: None,
                proxy: None,
                credentials: CloudCredentials::Keys("/keys".into()),
            }),
            timeout: Duration::from_mins(1),
        },
        memory_bytes: None,
        object_bytes: 32 << 20,
        backup: BackupConfig {
            is_enabled: true,
            interval: Duration::from_mins(5),
            retention: Duration::from_hours(7 * 24),
            deletion_interval: Duration::from_hours(1),
            check_bytes: 4 << 30,
        },
        restore: None,
    };
    assert_eq!(config.remote, Some(expected));
    assert!(config.without_effect.is_empty() && config.warnings.is_empty());
}

#[test]
fn variables_set_the_store_and_the_restore() {
    let variables = owned(&[
        ("CHRONIK_REMOTE_URL", "file:///mnt/my backups/"),
        ("CHRONIK_RESTORE_BACKUP", "latest"),
        ("CHRONIK_RESTORE_READ_ONLY", "true"),
    ]);
    let remote = load(None, variables, []).unwrap().remote.unwrap();
    assert_eq!(
        remote.store.location,
        StoreLocation::Directory("/mnt/my backups".into())
    );
    let restore = RestoreConfig {
        backup: BackupChoice::Latest,
        mode: RestoreMode::ReadOnly,
    };
    assert_eq!(remote.restore, Some(restore));
}

#[test]
fn a_restore_takes_a_used_prefix_only_if_the_settings_say_so() {
    let mode = |more: Settings<'_>| {
        let config = s3_with(&[&[(RESTORE, "latest")], more].concat())?;
        Ok::<_, String>(config.remote.unwrap().restore.unwrap().mode)
    };
    assert_eq!(mode(&[]), Ok(RestoreMode::TakeOverIfUnused));
    assert_eq!(mode(&[(TAKE_OVER, "true")]), Ok(RestoreMode::TakeOver));
    assert_eq!(mode(&[(READ_ONLY, "false")]), Ok(RestoreMode::TakeOver));
    assert_eq!(
        mode(&[(READ_ONLY, "false"), (TAKE_OVER, "false")]),
        Ok(RestoreMode::TakeOverIfUnused)
    );
    let live = (RESTORE_URL, "s3://bucket/live");
    let source = s3_with(&[(URL, live.1)]).unwrap().remote.unwrap().store;
    assert_eq!(
        mode(&[live, (READ_ONLY, "false")]),
        Ok(RestoreMode::CopyFrom(Box::new(source)))
    );
    let refused: [(Settings<'_>, &str); 5] = [
        (&[live, (TAKE_OVER, "true")], "exclude each other"),
        (
            &[(READ_ONLY, "true"), (TAKE_OVER, "true")],
            "exclude each other",
        ),
        (&[(RESTORE_URL, "s3://bucket/a/b")], "is the same as"),
        (&[(RESTORE_URL, "gs://bucket/live")], "another cloud"),
        (&[live, (RESTORE, "")], "without chronik.restore.backup"),
    ];
    for (settings, expected) in refused {
        let error = mode(settings).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

/// Release 0.2 accepts Kafka's settings for tiered storage.
#[test]
fn settings_that_the_store_does_not_use_are_reported() {
    let system = ("remote.log.storage.system.enable", "true");
    let config = node(&[system, (REGION, "x"), (URL, "")]).unwrap();
    assert_eq!(config.remote, None);
    assert_eq!(config.without_effect, [REGION, system.0]);
    let config = s3_with(&[system, (CREDENTIALS, "instance"), (ACCOUNT, "a")]).unwrap();
    assert_eq!(config.without_effect, [ACCOUNT, KEYS_DIR]);
}

#[test]
fn invalid_settings_are_refused_by_name() {
    let cases: &[(Settings<'_>, &str)] = &[
        (&[(URL, "bucket/prefix")], "must be s3://"),
        (&[(URL, "https://host/b")], "in chronik.remote.endpoint"),
        (&[(URL, "file://backups")], "absolute path"),
        (&[(URL, "file:///")], "absolute path"),
        (&[(URL, "s3://")], "name of a bucket"),
        (&[(URL, "s3://host:9000/b")], "name of a bucket"),
        (&[(URL, "s3://b--use1-az4--x-s3")], "S3 Express"),
        (&[(URL, "s3://bucket/a//b")], "single slashes"),
        (&[(URL, "s3://bucket/../b")], "single slashes"),
        (&[(URL, "az://container")], "without chronik.remote.azure"),
        (&[(REGION, "")], "region or chronik.remote.endpoint"),
        (&[(REGION, "a.example/")], "letters, digits"),
        (&[(CREDENTIALS, "")], "without chronik.remote.credentials"),
        (&[(KEYS_DIR, "")], "without chronik.remote.keys.dir"),
        (
            &[(URL, "gs://bucket"), (CREDENTIALS, "web-identity")],
            "must be keys or instance",
        ),
        (&[(ENDPOINT, "minio:9000")], "must be https://"),
        (&[(ENDPOINT, "http://minio:99999")], "must be https://"),
        (&[(ENDPOINT, "http://1.2.3.456")], "must be https://"),
        (&[(ENDPOINT, "http://minio/bucket")], "can't have a path"),
        (&[("chronik.remote.memory.bytes", "256M")], "of bytes"),
        (&[("chronik.remote.object.bytes", "1")], "from 1024"),
        (&[("chronik.backup.interval.ms", "0")], "from 100"),
        (&[("chronik.backup.retention.ms", "-1")], "from 100"),
        (&[(URL, ""), (RESTORE, "a")], "without chronik.remote.url"),
        (
            &[("chronik.restore.read.only", "true")],
            "without chronik.restore.backup",
        ),
        (
            &[(URL, "file:///data/backups"), ("data_dir", "/data")],
            "in the data directory /data",
        ),
    ];
    for (settings, part) in cases {
        let refusal = s3_with(settings).expect_err(part);
        assert!(refusal.contains(part), "{refusal:?} lacks {part:?}");
    }
}

#[test]
fn a_key_in_the_wrong_place_is_not_quoted() {
    for setting in [
        (URL, "s3://id:hunter2@bucket"),
        (URL, "az://container?sig=hunter2"),
        (ENDPOINT, "https://id:hunter2@host"),
        (CREDENTIALS, "id:hunter2"),
    ] {
        let refusal = s3_with(&[setting]).unwrap_err();
        assert!(refusal.contains(setting.0), "{refusal}");
        assert!(!refusal.contains("hunter2"), "{refusal}");
    }
}

#[test]
fn an_endpoint_without_tls_on_another_machine_is_a_warning() {
    for (endpoint, warnings) in [
        ("http://minio:9000/", 1),
        ("https://minio:9000", 0),
        ("http://127.0.0.1:9000", 0),
        ("http://[::1]:9000", 0),
    ] {
        let config = s3_with(&[(ENDPOINT, endpoint), (REGION, "")]).unwrap();
        assert_eq!(config.warnings.len(), warnings, "{endpoint}");
    }
}

#[test]
fn the_memory_for_the_store_follows_that_of_the_node() {
    assert_eq!(node(&[]).unwrap().pool_sizes().remote_bytes, 0);
    for (node_mib, remote_mib) in [(128_u64, 16), (256, 32), (2048, 256), (1 << 20, 256)] {
        let memory = (node_mib << 20).to_string();
        let config = s3_with(&[("chronik.memory.bytes", &memory)]).unwrap();
        let sizes = config.pool_sizes();
        assert_eq!(sizes.remote_bytes, remote_mib << 20);
        assert!(node_mib < 256 || sizes.warnings.is_empty(), "{sizes:?}");
    }
    let greedy = s3_with(&[
        ("chronik.memory.bytes", "1073741824"),
        ("chronik.remote.memory.bytes", "1000000000"),
    ]);
    let sizes = greedy.unwrap().pool_sizes();
    assert_eq!(sizes.remote_bytes, 1_000_000_000);
    assert!(sizes.warnings[0].contains("chronik.remote.memory.bytes"));
}

#[test]
fn a_command_reads_the_store_from_a_nodes_file_whatever_else_is_in_it() {
    let dir = tempfile::tempdir().unwrap();
    let url = |file: Option<&std::path::Path>, flags| {
        let store = load_store(file, [], owned(flags)).map_err(|why| why.to_string());
        store.map(|store| store.map(|it| it.url))
    };
    for (name, text) in [
        ("a.yaml", "seeds: a:1\nchronik.remote.url: file:///a\n"),
        (
            "a.properties",
            "node.id=1\r\nchronik.remote.url=file:///a\r\n",
        ),
    ] {
        let file = dir.path().join(name);
        std::fs::write(&file, text).unwrap();
        assert_eq!(url(Some(&file), &[]), Ok(Some("file:///a".to_owned())));
        let replaced = url(Some(&file), &[(URL, "file:///b")]);
        assert_eq!(replaced, Ok(Some("file:///b".to_owned())));
    }
    assert_eq!(url(None, &[]), Ok(None));
    let mistyped = url(None, &[("remote.url", "file:///a")]).unwrap_err();
    assert!(mistyped.ends_with("did you mean chronik.remote.url?"));
}

#[test]
fn a_wrong_checksum_key_or_proxy_is_refused_without_its_password() {
    for (name, value) in [
        (CHECKSUM, "md5"),
        (KMS_KEY, "two words"),
        (PROXY, "https://proxy:3128"),
        (PROXY, "http://user:hunter2@proxy:3128"),
    ] {
        let refusal = s3_with(&[(name, value)]).unwrap_err();
        assert!(
            refusal.contains(name) && !refusal.contains("hunter2"),
            "{refusal}"
        );
    }
    let plaintext = s3_with(&[(ENDPOINT, "http://localhost"), (PROXY, "http://proxy")]);
    assert_eq!(plaintext.unwrap().without_effect, [PROXY]);
}
