//! What is around every page: the document, the sidebar and the dialogs.

use maud::{DOCTYPE, Html, html};

use super::{Icon, Level, logo, notice, text};
use crate::assets;
use crate::view::{Context, Page};

/// An entry of the sidebar.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Section {
    Overview,
    Topics,
    Records,
    Schemas,
    Groups,
    Replication,
    Mirrors,
    Clients,
    Transactions,
    Access,
}

pub(crate) const SECTIONS: [(Section, &str, &str, Icon); 10] = [
    (Section::Overview, "Overview", "/", Icon::Overview),
    (Section::Topics, "Topics", "/topics", Icon::Topics),
    (
        Section::Records,
        "Records",
        "/records/topics",
        Icon::Records,
    ),
    (Section::Schemas, "Schemas", "/schemas", Icon::Schemas),
    (Section::Groups, "Groups", "/groups", Icon::Groups),
    (
        Section::Replication,
        "Replication",
        "/replication",
        Icon::Replication,
    ),
    (Section::Mirrors, "Mirrors", "/mirrors", Icon::Mirrors),
    (Section::Clients, "Clients", "/clients", Icon::Clients),
    (
        Section::Transactions,
        "Transactions",
        "/transactions",
        Icon::Transactions,
    ),
    (Section::Access, "Access", "/users", Icon::Access),
];

const KEYS: [(&[&str], &str); 6] = [
    (&["Ctrl", "K"], "Jump to a topic, group, node or page"),
    (&["/"], "Filter the list, or search the records"),
    (&["j", "k"], "Move to the next or previous row"),
    (&["Enter"], "Open the row"),
    (&["Esc"], "Close a dialog or record, or leave a field"),
    (&["?"], "Show this list"),
];

fn document(title: &str, body: Html) -> Html {
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (text::escaped(title)) " · Chronik" }
                link rel="icon" href=(assets::ICON.url());
                link rel="stylesheet" href=(assets::STYLESHEET.url());
                script src=(assets::SCRIPT.url()) {}
            }
            body { (body) }
        }
    }
}

/// A page for someone who is not logged in.
pub(crate) fn alone(title: &str, body: Html) -> Html {
    document(
        title,
        html! { main.alone { p.brand { (logo()) "Chronik" } (body) } },
    )
}

/// `done` is the result of the action that led here.
pub(crate) fn render(
    cx: &Context<'_>,
    section: Option<Section>,
    page: &Page,
    done: Option<&str>,
) -> Html {
    let missing = cx.missing();
    let body = html! {
        a.skip href="#main" { "Skip to the content" }
        (sidebar(cx, section))
        main #main tabindex="-1" data-refresh[page.refreshes] {
            @if let Some(done) = done { div #done { (notice(Level::Good, html! { (done) })) } }
            @if !missing.is_empty() {
                div #missing {
                    (notice(Level::Warning, html! {
                        @for it in &missing {
                            p { "The figures of node " (it.node) " are missing: " (text::text(&it.reason)) "." }
                        }
                    }))
                }
            }
            (page.body)
        }
        dialog #dialog tabindex="-1" {}
        dialog #drawer tabindex="-1" {}
        div #cursor .cursor hidden aria-hidden="true" {}
        div #toast .toast role="status" {}
        template #keys { (keys()) }
    };
    document(&page.title, body)
}

fn sidebar(cx: &Context<'_>, current: Option<Section>) -> Html {
    let viewer = cx.viewer;
    let user = viewer.principal();
    let principals: Vec<_> = viewer
        .principals()
        .map(|it| text::escaped(it.as_str()))
        .collect();
    html! {
        header.sidebar {
            a.brand href="/" { (logo()) "Chronik" }
            a.button.jump href="/jump" data-sheet title="Jump to" {
                (Icon::Search) span { "Jump to" } kbd.needs-script { "Ctrl K" }
            }
            nav aria-label="Sections" {
                @for (section, label, path, icon) in SECTIONS {
                    a href=(path) aria-current=[(Some(section) == current).then_some("true")] { (icon) (label) }
                }
            }
            footer {
                p title=(principals.join(", ")) {
                    strong { (text::text(user.name())) }
                    @if viewer.read_only { span.tag { "read-only" } }
                }
                p.muted title={ "Cluster " (viewer.about.cluster_id) } {
                    "Node " (viewer.about.node) " · version " (viewer.about.version)
                }
                div.tools {
                    button.button.quiet.needs-script data-switch-theme title="Light or dark" { (Icon::Theme) }
                    button.button.quiet.needs-script.optional data-keys title="Keys" { (Icon::Keys) }
                    @if viewer.can_log_out {
                        form method="post" action="/logout" {
                            button.button.quiet title="Log out" { (Icon::LogOut) }
                        }
                    }
                }
            }
        }
    }
}

/// The title of a sheet, with the button that closes its dialog.
pub(crate) fn sheet_header(title: Html) -> Html {
    html! { header { h1 { (title) } button.button.quiet type="button" data-close title="Close" { (Icon::Close) } } }
}

fn keys() -> Html {
    html! {
        section.panel.sheet {
            (sheet_header(html! { "Keys" }))
            div.body {
                dl.facts {
                    @for (keys, effect) in KEYS {
                        dt { @for key in keys { kbd { (key) } " " } }
                        dd { (effect) }
                    }
                }
            }
        }
    }
}
