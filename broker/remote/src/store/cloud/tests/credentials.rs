//! Each kind of credentials asks only its own token service, and nothing is guessed.

use chronik_base::io::net::tls::testing::are_installed;
use chronik_base::testing::skip;

use super::super::gate::{Destination, Gate};
use super::super::token_service::TokenService;
use super::*;

const S3_PUT: &str = "PUT https://bucket.s3.eu-west-1.amazonaws.com/prod/a/b";
const GCS_PUT: &str = "PUT https://storage.googleapis.com/bucket/prod%2Fa%2Fb";
const AZURE_PUT: &str = "PUT https://account.blob.core.windows.net/bucket/prod/a/b";
const AWS_TOKEN: &str = r#"{"AccessKeyId": "TEMPORARY", "SecretAccessKey": "s", "Token": "t",
    "Expiration": "2999-01-01T00:00:00Z"}"#;
pub(super) const OAUTH_TOKEN: &str =
    r#"{"access_token": "bearer", "expires_in": 3600, "expires_on": "32472144000"}"#;
pub(super) const STS_TOKEN: &str = "<R><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>TEMPORARY</AccessKeyId>\
    <SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken>\
    <Expiration>2999-01-01T00:00:00Z</Expiration></Credentials></AssumeRoleWithWebIdentityResult></R>";

/// Without their queries.
fn lines(requests: &[Recorded]) -> Vec<&str> {
    let lines = requests.iter().map(|it| it.line.split('?').next());
    lines.flatten().collect()
}

#[tokio::test]
async fn keys_sign_a_conditional_put_on_the_stores_own_threads() {
    let cloud = Cloud::with_files(&[
        ("access-key-id", "\u{feff}ID\r\n"),
        ("secret-access-key", "hunter2\n"),
        ("session-token", "token"),
    ]);
    let requests = cloud.put(&cloud.open(S3, "keys", &[]).unwrap()).await;
    assert_eq!(lines(&requests), [S3_PUT]);
    let put = &requests[0];
    assert!(put.header("authorization").contains("Credential=ID/"));
    assert_eq!(put.header("x-amz-security-token"), "token");
    assert_eq!(put.header("if-none-match"), "*");
    assert_eq!(put.thread, "store");
}

#[tokio::test]
async fn the_bucket_is_in_the_path_where_it_cannot_be_in_the_host_name() {
    let cloud = Cloud::with_files(S3_KEYS);
    for (settings, line) in [
        (
            [("url", "s3://a.bucket"), ("region", "cn-north-1")],
            "PUT https://s3.cn-north-1.amazonaws.com.cn/a.bucket/a/b",
        ),
        (
            [("url", "s3://bucket"), ("endpoint", "http://127.0.0.1:9/")],
            "PUT http://127.0.0.1:9/bucket/a/b",
        ),
    ] {
        let store = cloud.open(&settings, "keys", &[]).unwrap();
        assert_eq!(lines(&cloud.put(&store).await), [line]);
    }
}

#[tokio::test]
async fn changed_keys_are_used_unless_they_are_incomplete() {
    let cloud = Cloud::with_files(S3_KEYS);
    let store = cloud.open(S3, "keys", &[]).unwrap();
    for (content, used) in [("NEW", "NEW"), ("", "NEW"), ("a\nb", "NEW"), ("3", "3")] {
        std::fs::write(cloud.path("access-key-id"), content).unwrap();
        let put = &cloud.put(&store).await[0];
        let signature = put.header("authorization");
        assert!(signature.contains(&format!("={used}/")), "{signature}");
    }
}

#[tokio::test]
async fn missing_credentials_are_an_error_and_nothing_else_is_tried() {
    let others = [("AWS_ACCESS_KEY_ID", "a"), ("AWS_SECRET_ACCESS_KEY", "b")];
    let both = [
        ("account-key", "aHVudGVyMg=="),
        ("sas-token", "sig=hunter2"),
    ];
    let cases: &[(Pairs<'_>, &str, Pairs<'_>, &str)] = &[
        (S3, "keys", &[], "access-key-id is missing"),
        (S3, "keys", &S3_KEYS[..1], "secret-access-key is missing"),
        (S3, "keys", &[("access-key-id", "a hunter2")], "one line"),
        (S3, "web-identity", S3_KEYS, "AWS_WEB_IDENTITY_TOKEN_FILE"),
        (S3, "pod-identity", S3_KEYS, "CREDENTIALS_FULL_URI"),
        (GCS, "keys", &[], "service-account.json is missing"),
        (
            GCS,
            "keys",
            &[("service-account.json", "\"hunter2\"")],
            "not the key of a service account",
        ),
        (AZURE, "keys", &[], "or sas-token must be there"),
        (AZURE, "keys", &both, "not both"),
        (AZURE, "keys", &[("account-key", "hunter2!")], "base64"),
        (AZURE, "keys", &[("sas-token", "hunter2")], "signature"),
        (AZURE, "web-identity", &[], "AZURE_CLIENT_ID"),
    ];
    for (service, kind, files, part) in cases {
        let cloud = Cloud::with_files(files);
        let refusal = cloud.open(service, kind, &others).unwrap_err();
        assert!(refusal.contains(part), "{refusal:?} lacks {part:?}");
        assert!(!refusal.contains("hunter2"), "{refusal}");
        assert!(cloud.requests().is_empty());
    }
}

#[tokio::test]
async fn a_web_identity_is_exchanged_once_and_its_token_is_in_no_error() {
    let cloud = Cloud::with_files(&[("token", "hunter2")]);
    let token_file = cloud.path("token");
    let variables = [
        ("AWS_ROLE_ARN", "arn:aws:iam::1:role/r"),
        ("AWS_WEB_IDENTITY_TOKEN_FILE", &token_file),
    ];
    let store = cloud.open(S3, "web-identity", &variables).unwrap();
    cloud.answer(403, &[], "<Error><Code>AccessDenied</Code></Error>");
    let error = store.get("a", 1).await.unwrap_err();
    assert_eq!(
        error.reason,
        "the token service https://sts.eu-west-1.amazonaws.com answered 403 Forbidden: AccessDenied"
    );
    assert!(cloud.requests()[0].line.contains("Token=hunter2"));
    cloud.answer(200, &[], STS_TOKEN);
    let requests = cloud.put(&store).await;
    let exchange = "POST https://sts.eu-west-1.amazonaws.com/";
    assert_eq!(lines(&requests), [exchange, S3_PUT]);
    assert!(requests[1].header("authorization").contains("TEMPORARY"));
    assert_eq!(lines(&cloud.put(&store).await), [S3_PUT]);
}

#[tokio::test]
async fn a_pod_identity_asks_its_agent() {
    let cloud = Cloud::with_files(&[("token", "pod"), ("line", "pod\n")]);
    let open = |file| {
        let variables = [
            (
                "AWS_CONTAINER_CREDENTIALS_FULL_URI",
                "http://127.0.0.1:9/v1",
            ),
            ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", &cloud.path(file)),
        ];
        cloud.open(S3, "pod-identity", &variables)
    };
    assert!(open("line").unwrap_err().contains("without a line end"));
    cloud.answer(200, &[], AWS_TOKEN);
    let requests = cloud.put(&open("token").unwrap()).await;
    assert_eq!(lines(&requests), ["GET http://127.0.0.1:9/v1", S3_PUT]);
    assert_eq!(requests[0].header("authorization"), "pod");
}

#[tokio::test]
async fn an_instance_gets_its_token_from_the_recorder_once() {
    let cases: [(_, &[&str], _, _, _); 3] = [
        (
            S3,
            &["t", "role", AWS_TOKEN],
            "/latest/",
            S3_PUT,
            "TEMPORARY",
        ),
        (
            GCS,
            &[OAUTH_TOKEN],
            "/computeMetadata/",
            GCS_PUT,
            "Bearer bearer",
        ),
        (
            AZURE,
            &[OAUTH_TOKEN],
            "/metadata/identity/",
            AZURE_PUT,
            "Bearer bearer",
        ),
    ];
    for (service, answers, token_path, put_line, authorization) in cases {
        let cloud = Cloud::with_files(S3_KEYS);
        let store = cloud.open(service, "instance", &[]).unwrap();
        for answer in answers {
            cloud.answer(200, &[], *answer);
        }
        let mut requests = cloud.put(&store).await;
        let put = requests.pop().unwrap();
        assert!(put.header("authorization").contains(authorization));
        assert_eq!(requests.len(), answers.len());
        assert!(requests.iter().all(|it| it.line.contains(token_path)));
        assert_eq!(lines(&cloud.put(&store).await), [put_line]);
    }
}

#[tokio::test]
async fn a_service_account_signs_its_own_tokens() {
    if !are_installed(&["openssl"]) {
        return skip("needs openssl");
    }
    let mut openssl = std::process::Command::new("openssl");
    let key = openssl.args(["genpkey", "-algorithm", "RSA"]).output();
    let account = serde_json::json!({
        "private_key": String::from_utf8(key.unwrap().stdout).unwrap(),
        "private_key_id": "1",
        "client_email": "node@example.org",
        "gcs_base_url": "http://127.0.0.1:9",
    });
    let cloud = Cloud::with_files(&[("service-account.json", &account.to_string())]);
    let requests = cloud.put(&cloud.open(GCS, "keys", &[]).unwrap()).await;
    assert_eq!(lines(&requests), [GCS_PUT]);
    assert!(requests[0].header("authorization").starts_with("Bearer ey"));
    assert_eq!(requests[0].header("x-goog-if-generation-match"), "0");
}

#[tokio::test]
async fn azure_takes_a_key_a_signature_or_a_workload_identity() {
    let cloud = Cloud::with_files(&[("account-key", "aHVudGVyMg=="), ("token", "pod")]);
    let requests = cloud.put(&cloud.open(AZURE, "keys", &[]).unwrap()).await;
    assert_eq!(lines(&requests), [AZURE_PUT]);
    assert!(requests[0].header("authorization").starts_with("SharedKey"));
    assert_eq!(requests[0].header("if-none-match"), "*");

    let variables = [
        ("AZURE_CLIENT_ID", "client"),
        ("AZURE_TENANT_ID", "tenant"),
        ("AZURE_AUTHORITY_HOST", "https://127.0.0.1:9/"),
        ("AZURE_FEDERATED_TOKEN_FILE", &cloud.path("token")),
    ];
    let store = cloud.open(AZURE, "web-identity", &variables).unwrap();
    cloud.answer(200, &[], OAUTH_TOKEN);
    let exchange = "POST https://127.0.0.1:9/tenant/oauth2/v2.0/token";
    assert_eq!(lines(&cloud.put(&store).await), [exchange, AZURE_PUT]);

    let cloud = Cloud::with_files(&[("sas-token", "?sv=1&sig=hunter2")]);
    let store = cloud.open(AZURE, "keys", &[]).unwrap();
    assert!(cloud.put(&store).await[0].line.ends_with("sig=hunter2"));
    cloud.answer(403, &[], "");
    let error = store.get("a", 1).await.unwrap_err();
    assert!(!error.to_string().contains("hunter2"), "{error}");
}

#[tokio::test]
async fn the_gate_lets_no_request_pass_to_another_server() {
    let recorder = Recorder::default();
    let destination = |origin: &str| Destination {
        origin: origin.to_owned(),
        transport: HttpClient::new(recorder.clone()),
    };
    let gate = Gate {
        store: destination("https://127.0.0.1"),
        token_service: Some(TokenService::new(destination("http://127.0.0.1:9"))),
    };
    for (url, passes) in [
        ("https://127.0.0.1:443/a", true),
        ("http://127.0.0.1:9/a", true),
        ("http://127.0.0.1/a", false),
        ("https://127.0.0.1:9/a", false),
        ("https://127.0.0.1@127.0.0.2/a", false),
        ("/a", false),
    ] {
        let request = hyper::Request::get(url).body(Bytes::new().into());
        assert_eq!(gate.call(request.unwrap()).await.is_ok(), passes, "{url}");
        assert_eq!(recorder.requests.lock().pop().is_some(), passes, "{url}");
    }
}
