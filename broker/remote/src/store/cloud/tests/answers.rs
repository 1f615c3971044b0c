//! What the store makes of a server's answers, also of wrong ones.

use chronik_base::io::rng::Rng;
use chronik_base::testing::short_or_long;

use super::*;

fn s3() -> (Cloud, Store) {
    let cloud = Cloud::with_files(S3_KEYS);
    let store = cloud.open(S3, "keys", &[]).unwrap();
    (cloud, store)
}

fn error_xml(code: &str) -> String {
    format!(
        "<Error><Code>{code}</Code><Message>Text.\nmore</Message><Token>hunter2</Token></Error>"
    )
}

fn listing(keys: &[&str], token: &str) -> String {
    let object = |key| {
        format!(
            "<Contents><Key>{key}</Key><Size>1</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
        )
    };
    let objects: Vec<String> = keys.iter().map(object).collect();
    let token = format!("<NextContinuationToken>{token}</NextContinuationToken>");
    format!("<R>{}{token}</R>", objects.concat())
}

#[tokio::test]
async fn refusals_are_told_apart_and_a_put_is_sent_once() {
    use ErrorKind::{AlreadyExists, Denied, NotFound, Transient};
    let (cloud, store) = s3();
    for (status, code, of_put, of_get) in [
        (412, "PreconditionFailed", AlreadyExists, Denied),
        (409, "BlobAlreadyExists", AlreadyExists, Transient),
        (409, "ConditionalRequestConflict", Transient, Transient),
        (404, "NoSuchKey", Denied, NotFound),
        (404, "NoSuchBucket", Denied, Denied),
        (404, "", Denied, Denied),
        (403, "InvalidAccessKeyId", Denied, Denied),
        (400, "RequestTimeout", Transient, Transient),
        (400, "XAmzContentSHA256Mismatch", Denied, Denied),
        (429, "", Transient, Transient),
        (500, "InternalError", Transient, Transient),
        (501, "NotImplemented", Denied, Denied),
        (503, "SlowDown", Transient, Transient),
    ] {
        cloud.answer(status, &[], error_xml(code));
        cloud.answer(status, &[], error_xml(code));
        let put = store.put("a", chunks("a")).await;
        let kinds = (kind(put), kind(store.get("a", 1).await));
        assert_eq!(kinds, (of_put, of_get), "{status} {code}");
        assert_eq!(cloud.requests().len(), 2);
    }
}

#[tokio::test]
async fn a_redirect_is_not_followed_and_names_the_region() {
    let (cloud, store) = s3();
    let headers = [
        ("location", "http://127.0.0.1:9"),
        ("x-amz-bucket-region", "us-west-2"),
    ];
    cloud.answer(301, &headers, error_xml("PermanentRedirect"));
    assert_eq!(
        store.get("a", 1).await.unwrap_err().to_string(),
        "cannot get s3://bucket/prod/a: the store answered 301 Moved Permanently: PermanentRedirect: Text; \
         the bucket's region is us-west-2"
    );
    assert_eq!(cloud.requests().len(), 1);
}

#[tokio::test]
async fn other_bytes_than_were_asked_for_are_an_error() {
    let (cloud, store) = s3();
    for (status, range, body) in [
        (200, "", "the whole object"),
        (200, "", "ab"),
        (206, "bytes 0-1/9", "ab"),
        (206, "bytes 2-3/9", "c"),
        (206, "bytes 2-3/9", "cde"),
    ] {
        cloud.answer(status, &[("content-range", range)], body);
        store.get_range("a", 2..4).await.expect_err(body);
    }
    cloud.answer(206, &[("content-range", "bytes 2-3/9")], "cd");
    assert_eq!(store.get_range("a", 2..4).await.unwrap(), "cd");
    cloud.answer(200, &[], vec![b' '; 5 << 20]);
    assert_eq!(kind(store.list_page("", None).await), ErrorKind::Invalid);
}

#[tokio::test]
async fn a_listing_goes_on_after_pages_without_objects_of_its_own() {
    let (cloud, store) = s3();
    cloud.answer(200, &[], listing(&[], "1"));
    cloud.answer(200, &[], listing(&["prod/a/", "prod/a/b c", "x"], "2"));
    cloud.answer(200, &[], listing(&["prod/a/c"], "3"));
    cloud.answer(200, &[], listing(&["prod/a/c", "prod/a/d"], ""));
    assert_eq!(keys(&store, "a/", None).await, ["a/c", "a/d"]);
    let requests = cloud.requests();
    assert!(requests[2].line.contains("continuation-token=2"));
    assert!(requests[3].line.contains("start-after=prod%2Fa%2Fc"));
}

#[tokio::test]
async fn no_answer_causes_a_panic() {
    let azure_cloud = Cloud::with_files(&[("account-key", "aHVudGVyMg==")]);
    let azure = azure_cloud.open(AZURE, "keys", &[]).unwrap();
    let bodies = [
        listing(&["prod/a", "prod/ä/b"], "1"),
        error_xml("NoSuchKey"),
        r#"{"error": "a", "error_description": "ä"}"#.to_owned(),
        "<E><Blobs><Blob><Name>prod/a</Name><Properties></Properties></Blob></Blobs></E>"
            .to_owned(),
    ];
    let rng = Rng::seeded(1);
    let below = |bound: usize| rng.below(bound as u64) as usize;
    for (cloud, store) in [s3(), (azure_cloud, azure)] {
        for _ in 0..short_or_long(300, 100_000) {
            let mut body = bodies[below(bodies.len())].clone().into_bytes();
            for _ in 0..below(3) {
                let (at, from) = (below(body.len()), below(body.len()));
                body[at] = [body[from], rng.u64() as u8][below(2)];
            }
            body.truncate(below(body.len() * 3));
            let range = format!("bytes {}-{}/{}", below(4), below(300), below(300));
            let status = [200, 200, 202, 206, 304, 404, 503][below(7)];
            cloud.answer(status, &[("content-range", &range)], body);
            let result = match below(4) {
                0 => store.list_page("", None).await.map(drop),
                1 => store.get_range("a", 1..200).await.map(drop),
                2 => store.put("a", chunks("a")).await,
                _ => store.delete(&["a".to_owned()]).await,
            };
            let text = result.err().map_or_default(|it| it.to_string());
            assert!(text.len() < 2000 && !text.contains('\n'), "{text}");
            cloud.requests();
        }
    }
}

#[tokio::test]
async fn a_throttled_delete_repeats_only_the_keys_that_were_refused() {
    let (cloud, store) = s3();
    let store = Store {
        options: StoreOptions::default(),
        ..store
    };
    let keys: Vec<_> = (0..100).map(|number| format!("k{number}")).collect();
    // More attempts than a request has otherwise, of which each deletes something.
    for (deleted, refused) in [(90, 10), (6, 4), (2, 2), (1, 1)] {
        for _ in 0..refused {
            cloud.answer(503, &[], error_xml("SlowDown"));
        }
        for _ in 0..deleted {
            cloud.answer(204, &[], "");
        }
    }
    store.delete(&keys).await.unwrap();
    assert_eq!(cloud.requests().len(), 100 + 10 + 4 + 2 + 1);
}

/// S3 refuses a put without a checksum if the bucket has Object Lock and a default retention.
#[tokio::test]
async fn a_put_has_a_signed_checksum_and_names_the_kms_key() {
    let cloud = Cloud::with_files(S3_KEYS);
    let put = async |more: Pairs<'_>| {
        let store = cloud.open(&[S3, more].concat(), "keys", &[]).unwrap();
        cloud.put(&store).await.remove(0)
    };
    let endpoint = ("endpoint", "https://s3.example.org");
    for (more, name) in [
        (&[][..], "x-amz-checksum-crc64nvme"),
        (&[endpoint][..], "x-amz-checksum-sha256"),
    ] {
        let request = put(more).await;
        assert!(
            request.header("authorization").contains(name),
            "{request:?}"
        );
        assert_eq!(request.header("x-amz-server-side-encryption"), "");
    }
    let request = put(&[("checksum", "none"), ("kms.key", "alias/backups")]).await;
    assert!(!request.header("authorization").contains("checksum"));
    let headers = ["", "-aws-kms-key-id"].map(|it| format!("x-amz-server-side-encryption{it}"));
    assert_eq!(
        headers.map(|it| request.header(&it)),
        ["aws:kms", "alias/backups"]
    );
}
