//! The quotas, and the form that sets or removes those of one user, client id or address.

use std::collections::BTreeMap;

use chronik_base::security::acl::AclOperation;
use chronik_base::security::authorizer::Resource;
use chronik_base::security::quota::{EntityName, EntityType, QuotaEntity, QuotaKey};
use chronik_client::admin;
use maud::{Html, html};
use serde::Serialize;

use super::topic_settings::plain_value;
use super::users::header;
use crate::components::form::{self, Emphasis, Field, Form};
use crate::components::table::{self, Column, unknown};
use crate::components::{Icon, empty, text};
use crate::failure::Failure;
use crate::format::Unit;
use crate::listing::{Listing, Words};
use crate::params::{Params, Url};
use crate::view::{Action, Context, Outcome, Page, View};

/// Stands for each user, client id or address that has no quota of its own, as in Kafka's tools.
const DEFAULT: &str = "<default>";
const ENTITY_TYPES: [(EntityType, &str); 3] = [
    (EntityType::User, "User"),
    (EntityType::ClientId, "Client id"),
    (EntityType::Ip, "Address"),
];
/// Each with its label and an example.
const LIMITS: [(QuotaKey, &str, &str); 5] = [
    (
        QuotaKey::ProducerByteRate,
        "Produce",
        "Per second, such as 10MiB",
    ),
    (
        QuotaKey::ConsumerByteRate,
        "Consume",
        "Per second, such as 10MiB",
    ),
    (
        QuotaKey::RequestPercentage,
        "Request time",
        "Percent of one thread",
    ),
    (
        QuotaKey::ControllerMutationRate,
        "Partition changes",
        "Per second",
    ),
    (
        QuotaKey::ConnectionCreationRate,
        "New connections",
        "Per second, for addresses",
    ),
];
const NEEDS: [(AclOperation, Resource<'_>); 1] = [(AclOperation::AlterConfigs, Resource::Cluster)];

#[derive(Serialize)]
struct Quota {
    /// The names by `user`, `client-id` or `ip`.
    entity: BTreeMap<&'static str, String>,
    limits: BTreeMap<&'static str, f64>,
}

impl Quota {
    fn new(entity: &QuotaEntity, limits: &BTreeMap<QuotaKey, f64>) -> Self {
        let parts = entity
            .parts()
            .map(|(kind, name)| (kind.name(), name.get().unwrap_or(DEFAULT).to_owned()));
        Self {
            entity: parts.collect(),
            limits: limits
                .iter()
                .map(|(key, limit)| (key.name(), *limit))
                .collect(),
        }
    }

    fn subject(&self) -> Html {
        html! {
            span.list {
                @for (kind, label) in ENTITY_TYPES {
                    @if let Some(name) = self.entity.get(kind.name()) {
                        span { span.muted { (label) " " } (text::name(name)) }
                    }
                }
            }
        }
    }

    fn limit(&self, key: QuotaKey) -> Html {
        let Some(limit) = self.limits.get(key.name()).copied() else {
            return unknown();
        };
        let shown = match key {
            QuotaKey::ProducerByteRate | QuotaKey::ConsumerByteRate => {
                Unit::BytesPerSecond.show(limit)
            }
            QuotaKey::RequestPercentage => format!("{limit} %"),
            QuotaKey::ControllerMutationRate | QuotaKey::ConnectionCreationRate => {
                Unit::PerSecond.show(limit)
            }
        };
        html! { span title=(limit) { (shown) } }
    }
}

fn entity(params: &Params) -> Result<QuotaEntity, Failure> {
    let name = |kind: EntityType| {
        params
            .get(kind.name())
            .map(|it| EntityName::from((it != DEFAULT).then_some(it)))
    };
    match ENTITY_TYPES.map(|(kind, _)| name(kind)) {
        [Some(user), None, None] => Ok(QuotaEntity::User(user)),
        [None, Some(client), None] => Ok(QuotaEntity::ClientId(client)),
        [Some(user), Some(client), None] => Ok(QuotaEntity::UserAndClientId(user, client)),
        [None, None, Some(ip)] => Ok(QuotaEntity::Ip(ip)),
        _ => Err(Failure::bad_request(
            "A quota is for a user, a client id, both, or an address alone.",
        )),
    }
}

#[derive(Serialize)]
pub(crate) struct Quotas {
    quotas: Listing<Quota>,
}

impl View for Quotas {
    async fn load(cx: &Context<'_>) -> Result<Self, Failure> {
        let (all, words) = (
            admin::list_quotas(&cx.viewer.client).await?,
            Words::new(cx.params()),
        );
        let rows = all
            .iter()
            .map(|(entity, limits)| Quota::new(entity, limits));
        let rows = rows
            .filter(|it| words.are_in(&it.entity.values().map(String::as_str).collect::<Vec<_>>()));
        Ok(Self {
            quotas: Listing::new(cx.params(), rows.collect())?,
        })
    }

    fn render(&self, cx: &Context<'_>) -> Page {
        let add = form::button(
            cx,
            "Set quota",
            Emphasis::Primary,
            &Url::new("/quota/set"),
            &NEEDS,
        );
        let mut columns = vec![Column::text("Applies to")];
        columns.extend(LIMITS.map(|(_, label, _)| Column::number(label)));
        columns.push(Column::actions());
        let row = |it: &Quota| {
            let url = (it.entity.iter()).fold(
                Url::new("/quota/set").with("existing", true),
                |url, (kind, name)| url.with(kind, name),
            );
            html! {
                tr data-key=(url) {
                    td { (it.subject()) }
                    @for (key, ..) in LIMITS { td.number { (it.limit(key)) } }
                    td { div.actions { (form::button(cx, "Edit", Emphasis::Plain, &url, &NEEDS)) } }
                }
            }
        };
        let explanation = "A quota limits what a user, a client id or an address may use of each \
                           node. Clients above it are slowed down.";
        let if_empty = empty(Icon::Access, "No quotas", explanation, add.clone());
        let body = html! {
            (header(cx, add))
            section.panel {
                (table::filter(cx, "Filter quotas", html! {}))
                (table::list(cx, "quota", &self.quotas, &columns, row, if_empty))
            }
        };
        Page::live("Quotas", body)
    }
}

#[derive(Serialize)]
pub(crate) struct Set {
    /// With the parameter `existing`.
    quota: Option<Quota>,
}

impl View for Set {
    async fn load(cx: &Context<'_>) -> Result<Self, Failure> {
        if !cx.params().flag("existing") {
            return Ok(Self { quota: None });
        }
        let entity = entity(cx.params())?;
        let limits = admin::list_quotas(&cx.viewer.client).await?.remove(&entity);
        Ok(Self {
            quota: Some(Quota::new(&entity, &limits.unwrap_or_default())),
        })
    }

    fn render(&self, cx: &Context<'_>) -> Page {
        let current = |key: QuotaKey| {
            self.quota
                .as_ref()?
                .limits
                .get(key.name())
                .map(f64::to_string)
        };
        let fields = html! {
            (form::operator_warning(cx, "ChronikUser"))
            @if let Some(quota) = &self.quota {
                p { (quota.subject()) }
                p.muted { "Each limit applies on each node. Empty a field to remove its limit." }
            } @else {
                p.muted {
                    "Name a user, a client id, both, or an address. " code { (DEFAULT) }
                        " stands for each one without a quota of its own."
                }
                div.fields { @for (kind, label) in ENTITY_TYPES { (Field::new(cx, kind.name(), label).input()) } }
            }
            div.fields {
                @for (key, label, hint) in LIMITS {
                    (Field::new(cx, key.name(), label)
                        .initial(&current(key).unwrap_or_default())
                        .placeholder("no limit")
                        .hint(hint)
                        .input())
                }
            }
        };
        let subject: &[&str] = if self.quota.is_some() {
            &["user", "client-id", "ip", "existing"]
        } else {
            &[]
        };
        Form::new(cx, "Set quota", subject, Url::new("/quotas")).page(cx, fields)
    }
}

impl Action for Set {
    const DONE: &'static str = "The quota was set.";

    /// An empty parameter removes a limit only with `existing`, because only that form shows the limits.
    async fn perform(cx: &Context<'_>) -> Result<Outcome, Failure> {
        let params = cx.params();
        let entity = entity(params)?;
        let mut changes = Vec::new();
        for (key, ..) in LIMITS {
            let name = key.name();
            let is_for_entity =
                (key == QuotaKey::ConnectionCreationRate) == matches!(entity, QuotaEntity::Ip(_));
            match params.raw(name).map(str::trim) {
                Some("") if params.flag("existing") && is_for_entity => changes.push((key, None)),
                None | Some("") => {}
                Some(limit) => {
                    let limit = plain_value(cx, name, name, limit)?.parse();
                    changes.push((
                        key,
                        Some(limit.map_err(|_| Failure::invalid(name, "must be a number"))?),
                    ));
                }
            }
        }
        if changes.is_empty() {
            return Err(Failure::bad_request("Give at least one limit."));
        }
        admin::alter_quotas(&cx.viewer.client, &entity, &changes, false).await?;
        Ok(Url::new("/quotas").into())
    }
}
