//! The part of the overview about backups and the object store.

use maud::{Html, html};

use crate::components::{Level, ago, duration_figure, figure, notice, state, text, tile};
use crate::facts::{BackupState, Backups};
use crate::format::{self, Unit};
use crate::view::Context;

fn verdict(backups: &Backups) -> (Level, &'static str) {
    match backups.state {
        BackupState::Healthy => (Level::Good, "Backed up"),
        BackupState::Waiting => (Level::Info, "No backup yet"),
        BackupState::ReadOnly => (Level::Idle, "No backups"),
        BackupState::Behind => (Level::Warning, "Backups are behind"),
        BackupState::Failing => (Level::Bad, "Backups fail"),
    }
}

/// A few words for the line below the title.
pub(super) fn summary(cx: &Context<'_>, backups: Option<&Backups>) -> Html {
    let Some(it) = backups else {
        return state(Level::Idle, "No backups");
    };
    let (level, words) = verdict(it);
    let time = it.last_complete_ms.filter(|_| level == Level::Good);
    state(
        level,
        html! { span { (words) @if let Some(ms) = time { " " (ago(cx, ms)) } } },
    )
}

pub(super) fn section(cx: &Context<'_>, backups: Option<&Backups>) -> Html {
    let Some(it) = backups else {
        let setting = if cx.viewer.about.has_operator {
            "spec.objectStorage"
        } else {
            "chronik.remote.url"
        };
        let hint = html! { "The cluster has no object store, so it takes no backups. Set " code { (setting) } " to begin." };
        return notice(Level::Idle, hint);
    };
    let (level, words) = verdict(it);
    let age = it
        .last_complete_ms
        .map(|ms| cx.now_ms.saturating_sub(ms).max(0));
    let schedule = html! {
        @if it.state == BackupState::ReadOnly { "Restored read-only" } @else {
            "Every " (format::duration(it.interval_ms as i64))
            @if !it.has_all_topics { ", only tiered topics" }
        }
    };
    let amount = |label, unit, value: u64, note| {
        tile(label, figure(unit, Some(value as f64)), note, html! {})
    };
    html! {
        div.tiles {
            (tile("Age of the last complete backup", duration_figure(age), schedule, html! {}))
            (amount("Not uploaded", Unit::Bytes, it.pending_bytes, html! { "Only on the nodes' disks" }))
            (amount("In the object store", Unit::Bytes, it.remote_bytes, html! { span.mono { (text::text(&it.url)) } }))
            (amount("Tiered topics", Unit::Count, it.tiered_topics.into(), html! { "Older records only in the store" }))
        }
        @if it.state != BackupState::ReadOnly {
            p.muted {
                @if let Some(ms) = it.last_verified_ms {
                    "The newest backup that is known to restore began " (ago(cx, ms)) "."
                } @else { "No backup is known to restore." }
            }
        }
        @if !it.reason.is_empty() {
            (notice(level, html! { (words) ": " (text::text(&it.reason)) }))
        }
    }
}
