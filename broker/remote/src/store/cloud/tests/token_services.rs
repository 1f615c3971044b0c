//! Token services that are silent or fail for a while. The real transport takes each request to a mock on
//! 127.0.0.1, whatever its address is.

use std::collections::VecDeque;
use std::net::SocketAddr;

use chronik_base::io::rng::Rng;
use chronik_config::RestoreMode;
use futures::future::join_all;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;

use super::super::gate::Destination;
use super::super::token_service::TokenService;
use super::super::transport;
use super::credentials::{OAUTH_TOKEN, STS_TOKEN};
use super::*;
use crate::restore::{self, RestoreError, RestoreRequest};

#[derive(Debug)]
struct ToMock {
    mock: SocketAddr,
    transport: HttpClient,
}

#[async_trait]
impl HttpService for ToMock {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let url = format!("http://{}{}", self.mock, request.uri().path());
        *request.uri_mut() = url.parse().unwrap();
        self.transport.execute(request).await
    }
}

/// A store that makes one attempt for each request, and has a web identity's variables.
fn open(service: Pairs<'_>, credentials: &str, mock: SocketAddr) -> (Cloud, Store) {
    let cloud = Cloud::with_files(&[("token", "hunter2")]);
    let config = store_config(&[service, &[("credentials", credentials)]].concat());
    let StoreLocation::Cloud(location) = &config.location else {
        panic!("it is a cloud");
    };
    let token_file = cloud.path("token");
    let environment = Environment {
        variable: Box::new(move |name| match name {
            "AWS_ROLE_ARN" => Some("arn:aws:iam::1:role/r".to_owned()),
            "AWS_WEB_IDENTITY_TOKEN_FILE" => Some(token_file.clone()),
            _ => None,
        }),
        transport: Box::new(move |_, _, _| {
            let transport = transport::new("http://127.0.0.1", None, None)?;
            Ok(HttpClient::new(ToMock { mock, transport }))
        }),
        reload_interval: Duration::MAX,
    };
    let backend = CloudStore::open_in(&config.url, location, environment).unwrap();
    let options = StoreOptions {
        attempts: 1,
        timeout: Duration::from_secs(20),
        ..StoreOptions::default()
    };
    (cloud, Store::new(Arc::new(backend), options))
}

/// Gives these answers in order, and then reads requests without answering them.
async fn serve(answers: &[(u16, &str)]) -> SocketAddr {
    let response = |(status, body): &(u16, &str)| {
        let length = body.len();
        format!(
            "HTTP/1.1 {status} X\r\nContent-Length: {length}\r\nETag: 1\r\nConnection: close\r\n\r\n{body}"
        )
    };
    let mut responses: VecDeque<String> = answers.iter().map(response).collect();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        // They stay open, so that the client reads the response and not a reset.
        let mut streams = Vec::new();
        loop {
            let (socket, _) = listener.accept().await.unwrap();
            let (mut stream, mut head) = (BufReader::new(socket), String::new());
            while stream.read_line(&mut head).await.unwrap() > 2 {}
            if let Some(response) = responses.pop_front() {
                stream.write_all(response.as_bytes()).await.unwrap();
            }
            streams.push(stream);
        }
    });
    address
}

fn assert_names_the_hop_limit(error: &crate::store::StoreError) {
    let silence = "the token service http://169.254.169.254 did not answer within 3s";
    assert_eq!(error.kind, ErrorKind::Transient, "{error}");
    assert!(error.reason.starts_with(silence), "{error}");
    assert!(error.reason.contains("hop limit"), "{error}");
}

/// With a hop limit of 1, the connection succeeds, and the token never arrives.
#[tokio::test]
async fn all_requests_that_wait_for_a_silent_metadata_service_name_it_and_the_hop_limit() {
    let (_files, store) = open(S3, "instance", serve(&[]).await);
    for result in join_all((0..8).map(|_| store.get("a", 1))).await {
        assert_names_the_hop_limit(&result.unwrap_err());
    }
}

/// Linux drops the attempts to connect to a listener whose queue is full.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_connection_that_hangs_counts_as_silence() {
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let listener = socket.listen(0).unwrap();
    let mock = listener.local_addr().unwrap();
    let _fills_the_queue = tokio::net::TcpStream::connect(mock).await.unwrap();
    let (_files, store) = open(S3, "instance", mock);
    assert_names_the_hop_limit(&store.get("a", 1).await.unwrap_err());
}

/// Answers from memory, after five seconds.
#[derive(Debug)]
struct SlowService;

#[async_trait]
impl HttpService for SlowService {
    async fn call(&self, _: HttpRequest) -> Result<HttpResponse, HttpError> {
        tokio::time::sleep(Duration::from_secs(5)).await;
        Ok(HttpResponse::new(OAUTH_TOKEN.to_owned().into()))
    }
}

/// Azure's metadata service and the agent of EKS Pod Identity ask the cloud for the token.
#[tokio::test(start_paused = true)]
async fn a_service_on_the_machine_gets_time_to_ask_the_cloud() {
    for path in ["/metadata/identity/oauth2/token", "/v1/credentials"] {
        let service = TokenService::new(Destination {
            origin: "http://127.0.0.1".to_owned(),
            transport: HttpClient::new(SlowService),
        });
        let mut request = HttpRequest::new(object_store::client::HttpRequestBody::empty());
        *request.uri_mut() = format!("{}{path}", service.origin()).parse().unwrap();
        if let Err(failure) = service.send(request).await {
            panic!("{path}: {failure}");
        }
    }
}

fn sts_error(code: &str) -> String {
    format!("<ErrorResponse><Error><Code>{code}</Code></Error></ErrorResponse>")
}

#[tokio::test]
async fn a_put_outlasts_a_passing_failure_of_the_token_service() {
    let sts_errors = [
        "InvalidIdentityToken",
        "IDPCommunicationError",
        "Throttling",
    ]
    .map(sts_error);
    let of_azure = [404, 410, 429, 500].map(|it| (AZURE, "instance", (it, ""), OAUTH_TOKEN));
    let of_sts = (sts_errors.iter()).map(|it| (S3, "web-identity", (400, it.as_str()), STS_TOKEN));
    for (service, credentials, failure, token) in of_azure.into_iter().chain(of_sts) {
        let mock = serve(&[failure, (200, token), (200, "")]).await;
        let (_files, store) = open(service, credentials, mock);
        assert_eq!(store.put("a", chunks("x")).await, Ok(()), "{failure:?}");
    }
}

#[tokio::test]
async fn a_failure_that_lasts_says_what_to_check() {
    let invalid = sts_error("InvalidIdentityToken");
    let mock = serve(&[(400, invalid.as_str()); 3]).await;
    let (_files, store) = open(S3, "web-identity", mock);
    let error = store.get("a", 1).await.unwrap_err();
    assert_eq!(error.kind, ErrorKind::Transient, "{error}");
    assert!(
        error
            .reason
            .contains("if it lasts, check the OIDC provider")
    );

    // Only Azure's metadata service answers so while it is updated.
    let (_files, store) = open(S3, "instance", serve(&[(200, "t"), (404, "")]).await);
    let error = store.get("a", 1).await.unwrap_err();
    assert_eq!(error.kind, ErrorKind::Denied, "{error}");
    assert!(
        error.reason.ends_with("give the instance a role"),
        "{error}"
    );
}

#[tokio::test]
async fn a_restore_that_starts_waits_for_the_token_service() {
    let empty = (
        200,
        "<EnumerationResults><Blobs></Blobs></EnumerationResults>",
    );
    let answers = [&[(410, ""); 4][..], &[(200, OAUTH_TOKEN)], &[empty; 8]].concat();
    let (_files, store) = open(AZURE, "instance", serve(&answers).await);
    let request = RestoreRequest::of_latest(RestoreMode::ReadOnly);
    let result = restore::first_image(&store, &request, &Rng::seeded(1)).await;
    let has_read_the_store = RestoreError::NoBackups(store.name().to_owned());
    assert_eq!(result.err(), Some(has_read_the_store));
}
