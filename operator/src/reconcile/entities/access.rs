//! Delivers the Secret of a `ChronikAccess`, and withdraws it. [`crate::user::connection`] has its content.
//!
//! Both namespaces must agree: one has the `ChronikAccess`, and the user in the other one allows that
//! namespace. The same goes for the label that lets mirrors use the Secret. The user and the Secrets are read
//! from the API server, because an outdated cache must neither deliver nor withdraw credentials.

use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Secret;
use kube::api::{DynamicObject, Patch, PatchParams};
use kube::runtime::events::EventType;
use kube::{Resource, ResourceExt};
use serde_json::{Value, json};

use super::access_sources::{api, read_connection, readable};
use super::outcome::{Outcome, Readiness};
use super::user_secrets::UserSecrets;
use crate::crd::{ChronikAccess, ChronikAccessSpec, ChronikUser, UserRef};
use crate::names::PASSWORD_SOURCE;
use crate::reconcile::common::context::Context;
use crate::reconcile::common::error::{ErrorContext, ReconcileError, is_conflict};
use crate::reconcile::common::events;
use crate::reconcile::common::reasons::FOREIGN_OBJECT;
use crate::reconcile::common::stores::Scope;
use crate::user::connection::{self, SECRET_TYPE, SOURCE};
use crate::user::secret::{self, Ownership};

/// How often a delivered Secret is checked. No watch reports changes of a person's Secrets, or of Secrets
/// in a namespace without clusters.
const CHECK_INTERVAL: Duration = Duration::from_mins(1);
/// The delay after any other outcome.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_secs(10);

const NOT_WATCHED: &str = "NamespaceNotWatched";
const NOT_ALLOWED: &str = "NotAllowed";

pub(in crate::reconcile) struct AccessReconciler {
    /// Its caches are not used, so it may be that of any scope.
    pub(in crate::reconcile) context: Arc<Context>,
    /// Where this operator manages clusters and users.
    pub(in crate::reconcile) scopes: Vec<Scope>,
}

/// The parts of a resource that decide about a withdrawal. They are read even if the rest can't be.
pub(super) fn request(object: &DynamicObject) -> ChronikAccess {
    let text = |field: &str| {
        object.data["spec"]["user"][field]
            .as_str()
            .map(str::to_owned)
    };
    let user = UserRef {
        name: text("name").unwrap_or_default(),
        namespace: text("namespace"),
    };
    ChronikAccess {
        metadata: object.metadata.clone(),
        spec: ChronikAccessSpec {
            user,
            listener: None,
            template: None,
        },
        status: None,
    }
}

impl AccessReconciler {
    /// Makes the Secret what it should be, and writes the status. Returns when to do that again.
    pub(in crate::reconcile) async fn reconcile(
        &self,
        object: &DynamicObject,
    ) -> Result<Duration, ReconcileError> {
        let (Ok(outcome) | Err(outcome)) = self.apply(object).await;
        if object.metadata.deletion_timestamp.is_some() {
            return Ok(RETRY_INTERVAL);
        }
        let status = &object.data["status"];
        let generation = object.metadata.generation;
        // Another operator may watch the user's namespace, and its status must stay.
        let is_answered = status["observedGeneration"].as_i64() == generation;
        if outcome.reason == NOT_WATCHED && is_answered {
            return Ok(CHECK_INTERVAL);
        }
        if let Some(patch) = outcome.status_patch(status, generation, Timestamp::now()) {
            self.report(object, &outcome, patch).await?;
        }
        Ok(match outcome.readiness {
            Readiness::Ready | Readiness::AtRisk => CHECK_INTERVAL,
            Readiness::Waiting | Readiness::Failed => RETRY_INTERVAL,
        })
    }

    async fn apply(&self, object: &DynamicObject) -> Result<Outcome, Outcome> {
        let request = request(object);
        let (namespace, name) = (object.namespace().unwrap_or_default(), object.name_any());
        let secrets = UserSecrets::new(&self.context, &namespace);
        let present = secrets.read_uncached(&name).await?;
        let ownership = present.as_ref().map(|it| secret::ownership(it, &request));
        let own = present.filter(|_| ownership == Some(Ownership::Own));
        let source = connection::source(&request);
        let is_of_user = |it: &Secret| it.annotations().get(SOURCE) == Some(&source);

        let consent = self.consenting_user(&request).await;
        let consent = consent.map(|user| user.and_then(|it| check_password_source(object, it)));
        let (mut obstacle, is_revoked) = match consent {
            Ok(Ok(user)) => match self.deliver(object, &user, own.as_ref(), ownership).await {
                Ok(outcome) => return Ok(outcome),
                Err(obstacle) => (obstacle, false),
            },
            Ok(Err(refusal)) => (refusal, true),
            Err(obstacle) => (obstacle, false),
        };
        // Nothing would follow the consent of a former user any more.
        match own {
            Some(own) if is_revoked || !is_of_user(&own) => {
                if !secrets.delete(own).await? {
                    let message =
                        "The Secret has changed while it was withdrawn. That is repeated.";
                    return Err(Outcome::failed("Withdrawing", message));
                }
                tracing::info!(
                    namespace,
                    secret = name,
                    "withdrew a Secret with credentials"
                );
            }
            Some(_) => return Err(obstacle),
            None => {}
        }
        // A resource that waits stays ready, which it must not without its Secret.
        if !object.data["status"]["binding"].is_null() {
            obstacle.readiness = Readiness::Failed;
        }
        Err(obstacle.with_fields(json!({ "binding": null, "listener": null })))
    }

    /// The user, or else why it does not give its credentials. The outer error says nothing about that.
    async fn consenting_user(
        &self,
        request: &ChronikAccess,
    ) -> Result<Result<DynamicObject, Outcome>, Outcome> {
        let (namespace, name) = (connection::user_namespace(request), &request.spec.user.name);
        let own_scope = Scope::Namespace(namespace.clone());
        if !self
            .scopes
            .iter()
            .any(|it| *it == Scope::All || *it == own_scope)
        {
            let message = format!(
                "The operator manages no users in the namespace {namespace}. Correct spec.user.namespace, or add it to the \
                 operator's watchNamespaces."
            );
            return Err(Outcome::failed(NOT_WATCHED, message));
        }
        let user = api::<ChronikUser>(&self.context, &namespace)
            .get_opt(name)
            .await;
        let user = user.attempt(|| format!("read the ChronikUser {name}"))?;
        let user = user.filter(|it| it.metadata.deletion_timestamp.is_none());
        let here = request.namespace().unwrap_or_default();
        if here == namespace {
            let message = format!("There is no ChronikUser {name} in this namespace.");
            return Ok(user.ok_or_else(|| Outcome::failed("UserNotFound", message)));
        }
        let allows = |user: &DynamicObject| {
            let allowed = user.data["spec"]["allowedNamespaces"].as_array();
            allowed.is_some_and(|all| all.iter().any(|it| *it == here))
        };
        // One message for both causes, so that it does not tell which users another namespace has.
        let message = format!(
            "The namespace {namespace} has no ChronikUser {name} that lists {here} in its spec.allowedNamespaces."
        );
        Ok(user
            .filter(allows)
            .ok_or_else(|| Outcome::failed(NOT_ALLOWED, message)))
    }

    async fn deliver(
        &self,
        object: &DynamicObject,
        user: &DynamicObject,
        own: Option<&Secret>,
        ownership: Option<Ownership>,
    ) -> Result<Outcome, Outcome> {
        // Kubernetes deletes or orphans the Secret now, which a write would undo.
        if object.metadata.deletion_timestamp.is_some() {
            let message = "The resource is being deleted.";
            return Err(Outcome::waiting("Deleting", message));
        }
        let access: ChronikAccess = readable(object)?;
        let (namespace, name) = (access.namespace().unwrap_or_default(), access.name_any());
        check_ownership(&name, ownership)?;
        let former = object.data["status"]["listener"].as_str();
        let connection = read_connection(&self.context, &access, user, former).await?;
        let current = own.map_or_default(secret::intact_entries);
        let listener = connection.listener.name.clone();
        let entries = connection.entries(&current).map_err(ReconcileError::from)?;
        if let Some(mut patch) = secret::patch(own.unwrap_or(&Secret::default()), &access, &entries)
        {
            if own.is_none() {
                patch["type"] = json!(SECRET_TYPE);
            }
            let secrets = UserSecrets::new(&self.context, &namespace);
            secrets.merge(&name, own.is_some(), patch).await?;
        }
        let fields = json!({ "binding": { "name": name }, "listener": listener });
        Ok(Outcome::ready("Delivered", "").with_fields(fields))
    }

    /// Writes the status, and publishes an event if a person has to act.
    async fn report(
        &self,
        object: &DynamicObject,
        outcome: &Outcome,
        status: Value,
    ) -> Result<(), ReconcileError> {
        let (namespace, name) = (object.namespace().unwrap_or_default(), object.name_any());
        let version = json!({ "resourceVersion": object.metadata.resource_version });
        let patch = Patch::Merge(json!({ "metadata": version, "status": status }));
        let api = api::<ChronikAccess>(&self.context, &namespace);
        match api
            .patch_status(&name, &PatchParams::default(), &patch)
            .await
        {
            // The watch delivers the new version of the resource.
            Err(why) if is_conflict(&why) => return Ok(()),
            written => written.attempt(|| format!("write the status of {name}"))?,
        };
        let was_reported = object.data["status"]["conditions"][0]["message"] == outcome.message;
        if outcome.readiness == Readiness::Failed && !was_reported {
            let (regarding, warning) = (request(object).object_ref(&()), EventType::Warning);
            events::publish(
                &self.context,
                &regarding,
                warning,
                outcome.reason,
                &outcome.message,
            )
            .await;
        }
        Ok(())
    }
}

/// The user, unless only the `ChronikAccess` wants mirrors to use the Secret. A mirror sends the credentials
/// wherever its author says, so that person could otherwise get those of any user without reading a Secret.
fn check_password_source(
    access: &DynamicObject,
    user: DynamicObject,
) -> Result<DynamicObject, Outcome> {
    let has_label = |resource: &DynamicObject| {
        resource.data["spec"]["template"]["secret"]["metadata"]["labels"][PASSWORD_SOURCE] == "true"
    };
    if has_label(&user) || !has_label(access) {
        return Ok(user);
    }
    let message = format!(
        "The ChronikUser {} does not allow the label {PASSWORD_SOURCE}. Add it to spec.template.secret.metadata.labels there, \
         or remove it here.",
        user.name_any()
    );
    Err(Outcome::failed(NOT_ALLOWED, message))
}

/// Fails if a Secret that is not the resource's own has its name.
fn check_ownership(name: &str, ownership: Option<Ownership>) -> Result<(), Outcome> {
    match ownership {
        None | Some(Ownership::Own) => Ok(()),
        Some(Ownership::Leaving) => Err(Outcome::waiting(
            "SecretDeleting",
            format!("An earlier Secret {name} is not deleted yet."),
        )),
        Some(Ownership::Foreign) => Err(Outcome::failed(
            FOREIGN_OBJECT,
            format!(
                "The Secret {name} exists, and the operator has not made it for this resource. Give the ChronikAccess another \
                 name."
            ),
        )),
    }
}
