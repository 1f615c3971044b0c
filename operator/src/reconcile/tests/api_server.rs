//! An API server in memory. It stores objects, serves watches, and supports server-side apply. It
//! checks only the chart's permissions, versions, UIDs and the immutable fields of StatefulSets, and adds
//! only the default status of a `ChronikCluster`.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use axum::body::{Body, Bytes, to_bytes};
use axum::extract::{Query, Request, State};
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::{Json, Router};
use futures::stream;
use jiff::Timestamp;
use kube::Client;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::watch;

use super::merge::{merge, remove_former_fields};
use super::paths::Path;
use super::rbac;
use crate::crd::yaml;
use crate::names;

/// Generous, for busy machines.
const WAIT_TIMEOUT: Duration = Duration::from_mins(1);

/// The default of a `ChronikCluster`'s status in its schema.
static DEFAULT_STATUS: LazyLock<Value> = LazyLock::new(|| {
    let definition = serde_json::to_value(&yaml::definitions()[0]).expect("JSON");
    let schema = &definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
    schema["properties"]["status"]["default"].clone()
});

/// Clones share the same objects.
#[derive(Clone)]
pub(super) struct ApiServer {
    storage: Arc<Mutex<Storage>>,
    /// The newest resource version.
    version: watch::Sender<u64>,
}

#[derive(Default)]
struct Storage {
    objects: BTreeMap<Path, Value>,
    /// What each field manager has applied last.
    applied: HashMap<(Path, String), Value>,
    /// The events that watches deliver.
    events: Vec<WatchEvent>,
    /// The write requests in their order, such as `PATCH pods/a-0` or `DRY-RUN pods/`.
    writes: Vec<String>,
    /// The permissions that requests have needed.
    permissions: BTreeSet<String>,
    /// New objects that contain a text are refused, with this code and this message.
    admission: Option<(String, StatusCode, String)>,
    /// Objects whose changes are denied, as by an admission webhook.
    protected: Vec<Path>,
    /// Objects whose next read fails, as if the API server was overloaded.
    unavailable: Vec<Path>,
    /// Kinds that the operator has no permissions for, in the plural. Open watches go on.
    forbidden: Vec<String>,
    /// API groups with a version, such as `apps/v1`, that are not installed.
    missing: Vec<String>,
    /// Kinds whose watches deliver no events now, in the plural.
    delayed: Vec<String>,
}

struct WatchEvent {
    version: u64,
    plural: String,
    event: Value,
}

type Parameters = HashMap<String, String>;

impl ApiServer {
    pub(super) fn new() -> Self {
        Self {
            storage: Arc::default(),
            version: watch::Sender::new(1),
        }
    }

    pub(super) fn client(&self) -> Client {
        let router = Router::new().fallback(answer).with_state(self.clone());
        Client::new(router, "default")
    }

    pub(super) fn get(&self, plural: &str, name: &str) -> Option<Value> {
        let path = Path::of(plural, name);
        self.storage.lock().objects.get(&path).cloned()
    }

    pub(super) fn list(&self, plural: &str) -> Vec<Value> {
        let storage = self.storage.lock();
        let of = storage
            .objects
            .iter()
            .filter(|(path, _)| path.plural == plural);
        of.map(|(_, object)| object.clone()).collect()
    }

    pub(super) fn writes(&self) -> Vec<String> {
        self.storage.lock().writes.clone()
    }

    pub(super) fn needed_permissions(&self) -> BTreeSet<String> {
        self.storage.lock().permissions.clone()
    }

    /// Refuses to create objects that contain `text`, as an admission controller does.
    pub(super) fn refuse_new(&self, text: &str, code: StatusCode, message: &str) {
        self.storage.lock().admission = Some((text.to_owned(), code, message.to_owned()));
    }

    /// Stores an object in the namespace `default`.
    pub(super) fn put(&self, plural: &str, object: Value) {
        let name = object["metadata"]["name"].as_str().expect("a name");
        let path = Path::of(plural, name);
        self.store(&mut self.storage.lock(), &path, object);
    }

    pub(super) fn get_in(&self, namespace: &str, plural: &str, name: &str) -> Option<Value> {
        let path = Path::within(namespace, plural, name);
        self.storage.lock().objects.get(&path).cloned()
    }

    pub(super) fn put_in(&self, namespace: &str, plural: &str, object: Value) {
        let name = object["metadata"]["name"].as_str().expect("a name");
        let path = Path::within(namespace, plural, name);
        self.store(&mut self.storage.lock(), &path, object);
    }

    pub(super) fn delete_in(&self, namespace: &str, plural: &str, name: &str) {
        let path = Path::within(namespace, plural, name);
        self.remove(&mut self.storage.lock(), &path, false);
    }

    /// Serves all API versions but these, such as `apps/v1`.
    pub(super) fn serve_all_but(&self, versions: &[&str]) {
        self.storage.lock().missing = versions.iter().map(|it| format!("/apis/{it}/")).collect();
    }

    /// Applies an object in the namespace `default`, with the operator's field manager.
    pub(super) fn apply(&self, plural: &str, object: &Value) {
        let name = object["metadata"]["name"].as_str().expect("a name");
        let answer = self.patch(
            &Path::of(plural, name),
            names::MANAGER,
            PatchKind::Apply,
            object,
        );
        assert!(answer.status().is_success(), "{answer:?}");
    }

    /// Denies all later changes of an object.
    pub(super) fn protect(&self, plural: &str, name: &str) {
        self.storage.lock().protected.push(Path::of(plural, name));
    }

    /// Takes the operator's permissions for objects of a kind away.
    pub(super) fn forbid(&self, plural: &str) {
        self.storage.lock().forbidden.push(plural.to_owned());
    }

    /// Gives the permissions back that [`Self::forbid`] has taken away.
    pub(super) fn allow(&self, plural: &str) {
        self.storage.lock().forbidden.retain(|it| it != plural);
    }

    /// Fails the next read of an object, or with an empty name the next list.
    pub(super) fn fail_next_read(&self, plural: &str, name: &str) {
        self.storage.lock().unavailable.push(Path::of(plural, name));
    }

    /// Delivers no further events about objects of a kind.
    pub(super) fn delay_watches(&self, plural: &str) {
        self.storage.lock().delayed.push(plural.to_owned());
    }

    /// Deletes an object and all objects that it owns.
    pub(super) fn delete(&self, plural: &str, name: &str) {
        self.remove(&mut self.storage.lock(), &Path::of(plural, name), false);
    }

    /// Deletes an object, and keeps the objects that it owned.
    pub(super) fn delete_only(&self, plural: &str, name: &str) {
        self.remove(&mut self.storage.lock(), &Path::of(plural, name), true);
    }

    /// Waits until `check` returns something. `what` describes that in the error message.
    pub(super) async fn wait<T>(&self, what: &str, check: impl Fn(&Self) -> Option<T>) -> T {
        let mut version = self.version.subscribe();
        let waited = async {
            loop {
                if let Some(found) = check(self) {
                    return found;
                }
                version.changed().await.expect("the server lives");
            }
        };
        let Ok(found) = tokio::time::timeout(WAIT_TIMEOUT, waited).await else {
            panic!(
                "timed out after {WAIT_TIMEOUT:?} waiting until {what}. Writes: {:#?}",
                self.writes()
            )
        };
        found
    }

    /// Notes the permission that a request needs. Returns the answer if the operator lacks it.
    fn authorize(&self, verb: &str, url: &str, path: &Path) -> Option<Response> {
        let permission = rbac::needed(verb, url, path);
        let plural = &path.plural;
        let mut storage = self.storage.lock();
        let is_allowed = rbac::GRANTED.contains(&permission) && !storage.forbidden.contains(plural);
        if storage.permissions.insert(permission) {
            self.version.send_modify(|_| {});
        }
        let message =
            format!("{plural} is forbidden: User \"operator\" cannot {verb} resource \"{plural}\"");
        (!is_allowed).then(|| failure(StatusCode::FORBIDDEN, &message))
    }

    /// Admission comes before the check of the name, as in Kubernetes.
    fn create(&self, collection: &Path, object: Value, is_dry_run: bool) -> Response {
        let name = object["metadata"]["name"].as_str().unwrap_or_default();
        let path = Path::within(&collection.namespace, &collection.plural, name);
        let mut storage = self.storage.lock();
        if let Some((text, code, message)) = &storage.admission
            && path.plural != "events"
            && object.to_string().contains(text)
        {
            return failure(*code, message);
        }
        if !is_dry_run {
            return Json(self.store(&mut storage, &path, object)).into_response();
        }
        if !storage.objects.contains_key(&path) {
            return Json(object).into_response();
        }
        let status = json!({
            "kind": "Status", "status": "Failure", "code": 409, "reason": "AlreadyExists",
            "message": format!("{} \"{name}\" already exists", path.plural),
        });
        (StatusCode::CONFLICT, Json(status)).into_response()
    }

    fn store(&self, storage: &mut Storage, path: &Path, mut object: Value) -> Value {
        let version = *self.version.borrow() + 1;
        let before = storage.objects.get(path);
        let metadata = &mut object["metadata"];
        metadata["namespace"] = json!(path.namespace);
        metadata["resourceVersion"] = json!(version.to_string());
        let uid = before.map_or(json!(format!("uid-{version}")), |it| {
            it["metadata"]["uid"].clone()
        });
        if metadata["uid"].is_null() {
            metadata["uid"] = uid;
        }
        if metadata["creationTimestamp"].is_null() {
            let now = json!(Timestamp::now().to_string());
            metadata["creationTimestamp"] =
                before.map_or(now, |it| it["metadata"]["creationTimestamp"].clone());
        }
        let has_default = path.plural == "chronikclusters";
        if has_default && object["status"].is_null() {
            object["status"] = DEFAULT_STATUS.clone();
        }
        let changed = before.is_none_or(|before| before["spec"] != object["spec"]);
        if changed || object["metadata"]["generation"].is_null() {
            object["metadata"]["generation"] = json!(version);
        }
        let kind = if before.is_none() {
            "ADDED"
        } else {
            "MODIFIED"
        };
        storage.objects.insert(path.clone(), object.clone());
        self.publish(storage, path, kind, &object);
        object
    }

    fn publish(&self, storage: &mut Storage, path: &Path, kind: &str, object: &Value) {
        let version = *self.version.borrow() + 1;
        let event = json!({ "type": kind, "object": object });
        storage.events.push(WatchEvent {
            version,
            plural: path.plural.clone(),
            event,
        });
        self.version.send_replace(version);
    }

    /// Owned objects lose this owner. Those without another one are deleted, too, unless `orphan` is set.
    fn remove(&self, storage: &mut Storage, path: &Path, orphan: bool) {
        let Some(object) = storage.objects.remove(path) else {
            return;
        };
        storage.applied.retain(|(of, _), _| of != path);
        self.publish(storage, path, "DELETED", &object);
        let uid = &object["metadata"]["uid"];
        let owned = storage.objects.iter().filter(|(_, it)| {
            let owners = it["metadata"]["ownerReferences"].as_array();
            owners.is_some_and(|owners| owners.iter().any(|owner| owner["uid"] == *uid))
        });
        let owned: Vec<_> = owned.map(|(path, it)| (path.clone(), it.clone())).collect();
        for (path, mut dependent) in owned {
            let owners = dependent["metadata"]["ownerReferences"].as_array_mut();
            let owners = owners.expect("it has an owner");
            owners.retain(|owner| owner["uid"] != *uid);
            if orphan || !owners.is_empty() {
                self.store(storage, &path, dependent);
            } else {
                self.remove(storage, &path, false);
            }
        }
    }

    fn patch(&self, path: &Path, manager: &str, kind: PatchKind, patch: &Value) -> Response {
        let mut storage = self.storage.lock();
        if storage.protected.contains(path) {
            return failure(StatusCode::FORBIDDEN, "a webhook denied the request");
        }
        let Some(before) = storage.objects.get(path).cloned() else {
            if kind != PatchKind::Apply {
                return failure(StatusCode::NOT_FOUND, "not found");
            }
            let by = (path.clone(), manager.to_owned());
            storage.applied.insert(by, patch.clone());
            return Json(self.store(&mut storage, path, patch.clone())).into_response();
        };
        if is_conflict(&before, &patch["metadata"]) {
            return failure(StatusCode::CONFLICT, "the object has been modified");
        }
        let mut after = before.clone();
        if kind != PatchKind::Merge {
            let by = (path.clone(), manager.to_owned());
            if let Some(former) = storage.applied.insert(by, patch.clone()) {
                remove_former_fields(&mut after, &former, patch);
            }
        }
        merge(&mut after, patch);
        after["metadata"]["resourceVersion"] = before["metadata"]["resourceVersion"].clone();
        let immutable = ["selector", "volumeClaimTemplates"];
        if path.plural == "statefulsets"
            && immutable
                .iter()
                .any(|it| after["spec"][it] != before["spec"][it])
        {
            return failure(StatusCode::UNPROCESSABLE_ENTITY, "the field is immutable");
        }
        if after == before {
            return Json(before).into_response();
        }
        Json(self.store(&mut storage, path, after)).into_response()
    }

    /// Streams the events of a kind after a version.
    fn watch(&self, plural: String, from: u64, labels: Option<String>) -> Body {
        let state = (self.clone(), self.version.subscribe(), from);
        Body::from_stream(stream::unfold(
            state,
            move |(server, mut version, mut seen)| {
                let (plural, labels) = (plural.clone(), labels.clone());
                async move {
                    loop {
                        let found: String = {
                            let storage = server.storage.lock();
                            let is_delayed = storage.delayed.contains(&plural);
                            let newer = storage.events.iter();
                            let newer = newer.filter(|it| it.version > seen && !is_delayed);
                            let wanted = newer.filter(|it| {
                                it.plural == plural
                                    && has_labels(&it.event["object"], labels.as_deref())
                            });
                            let lines = wanted
                                .flat_map(|it| [it.event.to_string(), "\n".to_owned()])
                                .collect();
                            seen = *version.borrow_and_update();
                            lines
                        };
                        if !found.is_empty() {
                            return Some((
                                Ok::<_, std::io::Error>(Bytes::from(found)),
                                (server, version, seen),
                            ));
                        }
                        version.changed().await.ok()?;
                    }
                }
            },
        ))
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum PatchKind {
    Merge,
    /// Server-side apply, which creates the object if it does not exist.
    Apply,
    /// Server-side apply of the status, which never creates the object.
    ApplyStatus,
}

async fn answer(
    State(server): State<ApiServer>,
    Query(parameters): Query<Parameters>,
    request: Request,
) -> Response {
    let (head, body) = request.into_parts();
    let Some(path) = Path::parse(head.uri.path()) else {
        return failure(StatusCode::NOT_FOUND, "no such path");
    };
    let body = to_bytes(body, usize::MAX).await.expect("a body");
    let body: Value = serde_json::from_slice(&body).unwrap_or_default();
    let is_dry_run = parameters.contains_key("dryRun");
    if head.method != Method::GET {
        let method = if is_dry_run {
            "DRY-RUN"
        } else {
            head.method.as_str()
        };
        let write = format!("{method} {}/{}", path.plural, path.name);
        server.storage.lock().writes.push(write);
    }
    let content_type = head.headers.get("content-type");
    let is_apply = content_type.is_some_and(|it| it == "application/apply-patch+yaml");
    let is_status = head.uri.path().ends_with("/status");
    let is_new = is_apply && !is_status && !server.storage.lock().objects.contains_key(&path);
    let verb = rbac::verb(&head.method, &path, parameters.contains_key("watch"));
    for verb in [verb].into_iter().chain(is_new.then_some("create")) {
        if let Some(denial) = server.authorize(verb, head.uri.path(), &path) {
            return denial;
        }
    }
    let is_missing = |prefix: &String| head.uri.path().starts_with(prefix);
    if server.storage.lock().missing.iter().any(is_missing) {
        return (StatusCode::NOT_FOUND, "404 page not found").into_response();
    }
    if head.method == Method::GET {
        let unavailable = &mut server.storage.lock().unavailable;
        if let Some(next) = unavailable.iter().position(|it| *it == path) {
            unavailable.remove(next);
            return failure(StatusCode::SERVICE_UNAVAILABLE, "try again later");
        }
    }
    let labels = parameters.get("labelSelector").cloned();
    match head.method {
        Method::GET if parameters.contains_key("watch") => {
            let from = parameters.get("resourceVersion");
            let from = from.and_then(|from| from.parse().ok()).unwrap_or(0);
            server.watch(path.plural, from, labels).into_response()
        }
        Method::GET if path.name.is_empty() => {
            let version = server.version.borrow().to_string();
            let mut items = server.list(&path.plural);
            let fields = parameters.get("fieldSelector").map(String::as_str);
            items.retain(|item| has_labels(item, labels.as_deref()) && has_fields(item, fields));
            let list = json!({ "metadata": { "resourceVersion": version }, "items": items });
            Json(list).into_response()
        }
        Method::GET => match server.storage.lock().objects.get(&path) {
            Some(object) => Json(object.clone()).into_response(),
            None => failure(StatusCode::NOT_FOUND, "not found"),
        },
        Method::DELETE => {
            let mut storage = server.storage.lock();
            if storage.protected.contains(&path) {
                return failure(StatusCode::FORBIDDEN, "a webhook denied the request");
            }
            let found = storage.objects.get(&path);
            if found.is_none_or(|found| is_conflict(found, &body["preconditions"])) {
                return failure(StatusCode::CONFLICT, "the object has been modified");
            }
            let orphan = body["propagationPolicy"] == "Orphan";
            server.remove(&mut storage, &path, orphan);
            Json(json!({ "kind": "Status", "status": "Success" })).into_response()
        }
        Method::POST if head.uri.path().ends_with("/eviction") => {
            let mut storage = server.storage.lock();
            if storage.protected.contains(&path) {
                return failure(StatusCode::FORBIDDEN, "a webhook denied the request");
            }
            let preconditions = &body["deleteOptions"]["preconditions"];
            let found = storage.objects.get(&path);
            if found.is_none_or(|found| is_conflict(found, preconditions)) {
                return failure(StatusCode::CONFLICT, "the object has been modified");
            }
            server.remove(&mut storage, &path, false);
            Json(json!({ "kind": "Status", "status": "Success" })).into_response()
        }
        Method::POST => server.create(&path, body, is_dry_run),
        _ => {
            let manager = parameters.get("fieldManager").map_or("", String::as_str);
            let patch_kind = match (is_apply, is_status) {
                (false, _) => PatchKind::Merge,
                (true, false) => PatchKind::Apply,
                (true, true) => PatchKind::ApplyStatus,
            };
            server.patch(&path, manager, patch_kind, &body)
        }
    }
}

/// Whether an object has another UID or version than expected.
fn is_conflict(object: &Value, expected: &Value) -> bool {
    ["uid", "resourceVersion"]
        .iter()
        .any(|field| !expected[*field].is_null() && expected[*field] != object["metadata"][*field])
}

fn failure(code: StatusCode, message: &str) -> Response {
    let status = json!({
        "kind": "Status", "status": "Failure", "code": code.as_u16(), "message": message,
        "reason": code.canonical_reason().unwrap_or_default().replace(' ', ""),
    });
    (code, Json(status)).into_response()
}

/// `selector` is one label and its value.
fn has_labels(object: &Value, selector: Option<&str>) -> bool {
    selector.is_none_or(|selector| {
        let (label, value) = selector.split_once('=').expect("a label and its value");
        object["metadata"]["labels"][label] == value
    })
}

/// `selector` has fields with their values, such as `regarding.kind=Pod,reason=Failed`.
fn has_fields(object: &Value, selector: Option<&str>) -> bool {
    let mut fields = selector
        .into_iter()
        .flat_map(|selector| selector.split(','));
    fields.all(|field| {
        let (path, value) = field.split_once('=').expect("a field and its value");
        object.pointer(&format!("/{}", path.replace('.', "/"))) == Some(&json!(value))
    })
}
