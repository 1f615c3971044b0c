//! Line icons on a grid of 16 by 16, and the logo.

use maud::{Html, Output, ToHtml, html};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Icon {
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
    Node,
    Search,
    Plus,
    Close,
    Check,
    Alert,
    Info,
    Lock,
    Theme,
    Keys,
    LogOut,
    Link,
    Download,
}

impl Icon {
    fn path(self) -> &'static str {
        match self {
            Self::Overview => "M1.5 8.5h3L6.5 3l3 10 2-4.5h3",
            Self::Topics => "M8 2 2 5l6 3 6-3zM2 8l6 3 6-3M2 11l6 3 6-3",
            Self::Records => {
                "M5.5 2.5C4 2.5 4 3.5 4 5s-.5 3-2 3c1.5 0 2 1.5 2 3s0 2.5 1.5 2.5M10.5 2.5C12 2.5 12 3.5 12 5s.5 3 2 3c-1.5 0-2 1.5-2 3s0 2.5-1.5 2.5"
            }
            Self::Schemas => "M2 2h5v3.5H2zM9 6.5h5v3H9zM9 11.5h5v3H9zM4.5 5.5V13H9M4.5 8H9",
            Self::Groups => {
                "M6 2.5a2.5 2.5 0 1 0 0 5 2.5 2.5 0 0 0 0-5M1.5 13.5C2 11 3.5 10 6 10s4 1 4.5 3.5M11 2.8a2.4 2.4 0 0 1 0 4.4M12.5 10.3c1.2.6 1.7 1.6 2 3.2"
            }
            Self::Replication => {
                "M7 5.5h5.5A1.5 1.5 0 0 1 14 7v5.5a1.5 1.5 0 0 1-1.5 1.5H7a1.5 1.5 0 0 1-1.5-1.5V7A1.5 1.5 0 0 1 7 5.5M10.5 3c0-.6-.5-1-1.5-1H3.5A1.5 1.5 0 0 0 2 3.5V9c0 1 .4 1.5 1 1.5"
            }
            Self::Mirrors => "M8 1.5v13M5.5 4.5 1.5 11.5h4zM10.5 4.5l4 7h-4z",
            Self::Clients => "M6 1.5v3M10 1.5v3M3.5 4.5h9V7a4.5 4.5 0 0 1-9 0zM8 11.5v3",
            Self::Transactions => "M2.5 5h11M11 2.5 13.5 5 11 7.5M13.5 11h-11M5 8.5 2.5 11 5 13.5",
            Self::Access => {
                "M8 1.5 2.5 3.5V8c0 3 2.2 5.3 5.5 6.5 3.3-1.2 5.5-3.5 5.5-6.5V3.5zM5.8 8l1.6 1.6 2.8-3"
            }
            Self::Node => "M2 2.5h12V7H2zM2 9h12v4.5H2zM4.5 4.75h.1M4.5 11.25h.1",
            Self::Search => "M7 2.5a4.5 4.5 0 1 0 0 9 4.5 4.5 0 0 0 0-9M10.5 10.5l3 3",
            Self::Plus => "M8 3v10M3 8h10",
            Self::Close => "M4 4l8 8M12 4l-8 8",
            Self::Check => "M3 8.5 6.5 12 13 4.5",
            Self::Alert => "M8 2 1.5 13.5h13zM8 6.5v3M8 11.5v.1",
            Self::Info => "M8 1.5a6.5 6.5 0 1 0 0 13 6.5 6.5 0 0 0 0-13M8 7.5V11M8 5v.1",
            Self::Lock => "M3 7h10v7H3zM5 7V5a3 3 0 0 1 6 0v2",
            Self::Theme => "M13.5 9.5a5.8 5.8 0 1 1-7-7 5.5 5.5 0 0 0 7 7",
            Self::Keys => "M1.5 4h13v8.5h-13zM4.5 6.8h.1M8 6.8h.1M11.5 6.8h.1M5 9.8h6",
            Self::LogOut => "M6 2.5H2.5v11H6M6.5 8H14M11 5l3 3-3 3",
            Self::Link => {
                "M6.5 9.5l3-3M7 4.5l1.2-1.2a3.2 3.2 0 0 1 4.5 4.5L11.5 9M9 11.5l-1.2 1.2a3.2 3.2 0 0 1-4.5-4.5L4.5 7"
            }
            Self::Download => "M8 2v8M5 7l3 3 3-3M2.5 11v2.5h11V11",
        }
    }
}

impl ToHtml for Icon {
    fn append_html_to(&self, output: &mut Output) {
        output.push(
            html! { svg.icon viewBox="0 0 16 16" aria-hidden="true" { path d=(self.path()) {} } },
        );
    }
}

/// The lines of a log, in the shape of a C.
pub(crate) fn logo() -> Html {
    html! {
        svg.logo viewBox="0 0 24 24" aria-hidden="true" {
            rect width="24" height="24" rx="6" {}
            path d="M10 7h7.5M6.5 12h5M10 17h7.5" {}
        }
    }
}
