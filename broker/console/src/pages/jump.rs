//! Finds a topic, a group, a node or a page by a part of its name.

use futures::join;
use maud::html;
use serde::Serialize;

use super::groups::list_groups;
use crate::components::frame::SECTIONS;
use crate::components::table::search_field;
use crate::components::{Icon, group_url, nothing, text, topic_url};
use crate::failure::Failure;
use crate::listing::Words;
use crate::params::Url;
use crate::view::{Context, Page, View};

const LISTED: usize = 12;

#[derive(Serialize)]
pub(crate) struct Jump {
    results: Vec<Target>,
}

#[derive(Serialize)]
struct Target {
    kind: &'static str,
    name: String,
    url: String,
    #[serde(skip)]
    icon: Icon,
}

impl View for Jump {
    async fn load(cx: &Context<'_>) -> Result<Self, Failure> {
        let (words, typed) = (
            Words::new(cx.params()),
            cx.params().text("q").trim().to_lowercase(),
        );
        let mut results = Vec::new();
        let mut offer = |kind, icon, name: &str, url: Url| {
            if words.are_in(&[name]) {
                results.push(Target {
                    kind,
                    name: name.to_owned(),
                    url: url.to_string(),
                    icon,
                });
            }
        };
        for (_, label, path, icon) in SECTIONS {
            offer("page", icon, label, Url::new(path));
        }
        if !typed.is_empty() {
            let (topics, groups, nodes) =
                join!(cx.viewer.client.topics(), list_groups(cx), cx.brokers());
            for topic in topics? {
                offer(
                    "topic",
                    Icon::Topics,
                    &topic.name,
                    topic_url("/topic", &topic.name),
                );
            }
            for group in groups?.keys() {
                offer("group", Icon::Groups, group, group_url("/group", group));
            }
            for node in nodes? {
                offer(
                    "node",
                    Icon::Node,
                    &format!("Node {node}"),
                    Url::new("/replication").with("node", node),
                );
            }
            results.sort_by_cached_key(|it| {
                (!it.name.to_lowercase().starts_with(&typed), it.name.len())
            });
        }
        results.truncate(LISTED);
        Ok(Self { results })
    }

    fn render(&self, cx: &Context<'_>) -> Page {
        let body = html! {
            section.panel.sheet {
                h1.unseen { "Jump to" }
                form.toolbar action="/jump" data-filter role="search" {
                    (search_field(cx, "Topic, group, node or page", true))
                }
                ul.results {
                    @for it in &self.results {
                        li {
                            a href=(it.url) {
                                (it.icon)
                                @if matches!(it.kind, "topic" | "group") { (text::name(&it.name)) } @else { (it.name) }
                                small { (it.kind) }
                            }
                        }
                    }
                }
                @if self.results.is_empty() { (nothing("Nothing has such a name.")) }
            }
        };
        Page::fixed("Jump to", body)
    }
}
