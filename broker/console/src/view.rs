//! What a page is: a struct that is loaded, and then rendered as HTML or served as JSON.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use axum::http::StatusCode;
use chronik_base::io::clock::unix_ms;
use chronik_base::security::acl::AclOperation;
use chronik_base::security::authorizer::Resource;
use maud::Html;
use parking_lot::Mutex;
use serde::Serialize;
use serde_json::{Map, Value};

use crate::Viewer;
use crate::facts::{Gathered, MissingNode};
use crate::failure::Failure;
use crate::params::{Params, Url};

/// How long a page waits for Kafka requests that it can do without. The client would retry for 30 s.
const PART_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Format {
    Html,
    Json,
}

/// One request.
pub(crate) struct Context<'a> {
    pub viewer: &'a Viewer,
    /// With the parameters of the body.
    pub url: Url,
    pub format: Format,
    pub now_ms: i64,
    /// Why the action has failed whose form is shown again.
    pub failure: Option<Failure>,
    missing: Mutex<BTreeMap<i32, MissingNode>>,
}

impl<'a> Context<'a> {
    pub(crate) fn new(viewer: &'a Viewer, url: Url, format: Format) -> Self {
        Self {
            viewer,
            url,
            format,
            now_ms: unix_ms(SystemTime::now()),
            failure: None,
            missing: Mutex::default(),
        }
    }

    pub(crate) fn params(&self) -> &Params {
        self.url.params()
    }

    /// Takes the answers of the nodes. The page will name those that gave none.
    pub(crate) fn accept<T>(&self, gathered: Gathered<T>) -> T {
        let missing = gathered.missing.into_iter().map(|it| (it.node, it));
        self.missing.lock().extend(missing);
        gathered.value
    }

    pub(crate) fn missing(&self) -> Vec<MissingNode> {
        self.missing.lock().values().cloned().collect()
    }

    /// The nodes that are not fenced.
    pub(crate) async fn brokers(&self) -> Result<Vec<i32>, Failure> {
        let metadata = self.viewer.client.metadata(Some(&[])).await?;
        Ok(metadata.brokers.iter().map(|it| it.node_id).collect())
    }

    /// Why the person can't make a change that needs these permissions. This only disables buttons:
    /// the broker decides.
    pub(crate) fn obstacle(&self, needs: &[(AclOperation, Resource<'_>)]) -> Option<String> {
        if self.viewer.read_only {
            return Some("The console is read-only (console_read_only).".to_owned());
        }
        let mut refusals = needs
            .iter()
            .filter_map(|(it, on)| self.require(*it, *on).err());
        refusals.next().map(|it| it.message)
    }

    /// Fails with the name of the permission, if the ACLs don't give it.
    pub(crate) fn require(
        &self,
        operation: AclOperation,
        resource: Resource<'_>,
    ) -> Result<(), Failure> {
        if self.viewer.allows(operation, resource) {
            return Ok(());
        }
        let resource = match resource {
            Resource::Topic(name) => format!("topic {name}"),
            Resource::Group(name) => format!("group {name}"),
            Resource::TransactionalId(name) => format!("transactional id {name}"),
            Resource::Cluster => "the cluster".to_owned(),
        };
        Err(Failure::new(
            StatusCode::FORBIDDEN,
            format!("This needs {operation} on {resource}."),
        ))
    }
}

/// Ends a wait for the brokers after a time.
pub(crate) async fn within<T, E: Into<Failure>>(
    time: Duration,
    request: impl Future<Output = Result<T, E>>,
) -> Result<T, Failure> {
    let Ok(result) = tokio::time::timeout(time, request).await else {
        let seconds = time.as_secs();
        return Err(Failure::unavailable(format!(
            "The cluster did not answer within {seconds} s. A leader or a coordinator may be moving."
        )));
    };
    result.map_err(Into::into)
}

/// Waits briefly for something that a page can do without.
pub(crate) async fn promptly<T, E: Into<Failure>>(
    request: impl Future<Output = Result<T, E>>,
) -> Result<T, Failure> {
    within(PART_TIMEOUT, request).await
}

/// The content of a page, without its frame.
pub(crate) struct Page {
    pub title: String,
    pub body: Html,
    /// Whether the script loads it again every two seconds.
    pub refreshes: bool,
}

impl Page {
    pub(crate) fn live(title: impl Into<String>, body: Html) -> Self {
        Self {
            refreshes: true,
            ..Self::fixed(title, body)
        }
    }

    pub(crate) fn fixed(title: impl Into<String>, body: Html) -> Self {
        Self {
            title: title.into(),
            body,
            refreshes: false,
        }
    }
}

/// What GET returns. Loading changes nothing in the cluster.
pub(crate) trait View: Serialize + Sized {
    fn load(cx: &Context<'_>) -> impl Future<Output = Result<Self, Failure>> + Send;

    fn render(&self, cx: &Context<'_>) -> Page;
}

/// A change. Its view is its form, which shows the effect, and POST to the same path performs it.
pub(crate) trait Action: View {
    /// What the next page says.
    const DONE: &'static str;

    fn perform(cx: &Context<'_>) -> impl Future<Output = Result<Outcome, Failure>> + Send;
}

/// The result of an action.
pub(crate) struct Outcome {
    /// Where the browser goes.
    pub next: Url,
    /// What the API returns.
    pub fields: Map<String, Value>,
}

impl Outcome {
    pub(crate) fn with(mut self, name: &str, value: impl Into<Value>) -> Self {
        self.fields.insert(name.to_owned(), value.into());
        self
    }
}

impl From<Url> for Outcome {
    fn from(next: Url) -> Self {
        let fields = Map::new();
        Self { next, fields }
    }
}
