//! Resets the offsets of a group, and deletes a group.

use std::collections::BTreeSet;

use chronik_client::admin::{self, GroupOffsets, OffsetReset, ResetTarget};
use maud::{Html, html};
use serde::Serialize;

use super::plan::{self, Change};
use crate::components::form::{self, Field, Form};
use crate::components::{Level, group_url, notice, text};
use crate::failure::{Failure, Part};
use crate::format::count;
use crate::params::{Params, Url};
use crate::view::{Action, Context, Outcome, Page, View};

const TARGETS: [(&str, &str); 5] = [
    ("earliest", "The first record"),
    ("latest", "The end"),
    ("time", "A time"),
    ("offset", "An offset"),
    ("shift", "Shift by a number"),
];

/// A mistyped name must not create a group.
async fn existing_group(cx: &Context<'_>) -> Result<GroupOffsets, Failure> {
    let name = cx.params().name("group")?;
    let group = admin::group_offsets(&cx.viewer.client, name).await?;
    if !group.exists {
        return Err(chronik_client::ClientError::no_group(name).into());
    }
    Ok(group)
}

fn members_notice(members: u32) -> Html {
    html! {
        @if members > 0 {
            div #members {
                (notice(
                    Level::Warning,
                    html! { "The group has " (count(members, "member")) ". Stop its consumers first." },
                ))
            }
        }
    }
}

fn target(params: &Params) -> Result<ResetTarget, Failure> {
    Ok(
        match params.choice("to", &TARGETS.map(|(name, _)| (name, name)))? {
            "latest" => ResetTarget::Latest,
            "time" => ResetTarget::Time(params.time("at")?),
            "offset" => ResetTarget::Offset(params.required_number("at")?),
            "shift" => {
                let number = params.name("at")?.trim().parse();
                ResetTarget::Shift(
                    number.map_err(|_| {
                        Failure::invalid("at", "must be a whole number, such as -100")
                    })?,
                )
            }
            _ => ResetTarget::Earliest,
        },
    )
}

/// With `offsets` of a preview, or else with `to`, `at`, `topic` and `partition`.
async fn plan_reset(cx: &Context<'_>, group: &GroupOffsets) -> Result<Vec<OffsetReset>, Failure> {
    let (selection, target) = match plan::offsets(cx.params())? {
        Some(offsets) => (Vec::new(), ResetTarget::Offsets(offsets)),
        None => (plan::selection(cx.params())?, target(cx.params())?),
    };
    let plan = admin::plan_offset_reset(&cx.viewer.client, group, &selection, &target).await?;
    if plan.is_empty() {
        return Err(Failure::bad_request("The group has no offsets to reset."));
    }
    Ok(plan)
}

#[derive(Serialize)]
pub(crate) struct Reset {
    group: String,
    members: u32,
    topics: BTreeSet<String>,
    plan: Part<Vec<OffsetReset>>,
}

impl View for Reset {
    async fn load(cx: &Context<'_>) -> Result<Self, Failure> {
        let group = existing_group(cx).await?;
        Ok(Self {
            plan: Part::unless_forbidden(plan_reset(cx, &group).await)?,
            members: group.member_count as u32,
            topics: group.offsets.into_keys().map(|(topic, _)| topic).collect(),
            group: group.group,
        })
    }

    fn render(&self, cx: &Context<'_>) -> Page {
        let topics = self.topics.iter().map(|it| (&**it, &**it));
        let topics: Vec<_> = [("", "All its topics")].into_iter().chain(topics).collect();
        let preview = html! {
            (form::hidden(cx, &["group"]))
            div.fields {
                (Field::new(cx, "to", "Reset to").select(&TARGETS))
                (Field::new(cx, "at", "Time, offset or number").placeholder("2026-01-31 12:00, 15m, -100").input())
            }
            div.fields {
                (Field::new(cx, "topic", "Topic").select(&topics))
                (Field::new(cx, "partition", "Partition").placeholder("all").input())
            }
        };
        let effect = plan::effect(cx, &self.plan, |plan| {
            let changes = plan.iter().map(|it| Change {
                topic: &it.topic,
                partition: it.partition,
                from: it.from,
                to: it.to,
                note: it.note(),
            });
            plan::preview(
                cx,
                ["Offset", "New offset", "Change"],
                &changes.collect::<Vec<_>>(),
            )
        });
        Form::new(
            cx,
            "Reset offsets",
            &["group", "to", "at", "topic", "partition"],
            group_url("/group", &self.group),
        )
        .destructive()
        .with_preview(preview)
        .enabled_if(self.plan.get().is_some())
        .page(cx, html! { (members_notice(self.members)) (effect) })
    }
}

impl Action for Reset {
    const DONE: &'static str = "The offsets were reset.";

    async fn perform(cx: &Context<'_>) -> Result<Outcome, Failure> {
        cx.params()
            .allow_only(&["group", "topic", "partition", "to", "at", "offsets"])?;
        // The preview begins with the first record. A request must say so.
        if cx.params().get("offsets").is_none() {
            cx.params().name("to")?;
        }
        let group = existing_group(cx).await?;
        admin::reset_offsets(&cx.viewer.client, &group, &plan_reset(cx, &group).await?).await?;
        Ok(group_url("/group", &group.group).into())
    }
}

#[derive(Serialize)]
pub(crate) struct Delete {
    group: String,
    members: u32,
    partitions: u32,
}

impl View for Delete {
    async fn load(cx: &Context<'_>) -> Result<Self, Failure> {
        let group = existing_group(cx).await?;
        Ok(Self {
            members: group.member_count as u32,
            partitions: group.offsets.len() as u32,
            group: group.group,
        })
    }

    fn render(&self, cx: &Context<'_>) -> Page {
        let fields = html! {
            (members_notice(self.members))
            p {
                "This deletes " (text::name(&self.group)) " with its offsets in " (count(self.partitions, "partition"))
                ". A consumer that joins it later starts where its " code { "auto.offset.reset" } " says."
            }
            (form::confirmation(cx, &self.group))
        };
        Form::new(
            cx,
            "Delete group",
            &["group"],
            group_url("/group", &self.group),
        )
        .destructive()
        .page(cx, fields)
    }
}

impl Action for Delete {
    const DONE: &'static str = "The group was deleted.";

    async fn perform(cx: &Context<'_>) -> Result<Outcome, Failure> {
        let group = cx.params().name("group")?;
        form::check_confirmation(cx, group)?;
        admin::delete_group(&cx.viewer.client, group).await?;
        Ok(Url::new("/groups").into())
    }
}
