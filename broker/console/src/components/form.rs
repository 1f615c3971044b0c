//! Forms, their fields, and the buttons that open them.

use chronik_base::security::acl::AclOperation;
use chronik_base::security::authorizer::Resource;
use maud::{Html, html};

use super::frame::sheet_header;
use super::{Icon, Level, failure, notice, text};
use crate::failure::Failure;
use crate::params::Url;
use crate::view::{Context, Page};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Emphasis {
    Plain,
    Primary,
    Danger,
}

/// A button that opens a form. Without the permissions it is disabled, and names the missing one.
pub(crate) fn button(
    cx: &Context<'_>,
    label: &str,
    emphasis: Emphasis,
    url: &Url,
    needs: &[(AclOperation, Resource<'_>)],
) -> Html {
    let content = html! { @if emphasis == Emphasis::Primary { (Icon::Plus) } (label) };
    html! {
        @if let Some(why) = cx.obstacle(needs) {
            button.button type="button" aria-disabled="true" title=(text::escaped(&why)) { (content) }
        } @else {
            a.button.primary[emphasis == Emphasis::Primary].danger[emphasis == Emphasis::Danger]
                href=(url) data-sheet { (content) }
        }
    }
}

/// The form of an action. It is a page, which the script shows in a dialog.
pub(crate) struct Form<'a> {
    title: &'a str,
    /// What it is about is in the query, because browsers change control characters in fields.
    action: Url,
    back: Url,
    is_destructive: bool,
    /// Fields above the form that change what it shows.
    preview: Option<Html>,
    can_submit: bool,
}

impl<'a> Form<'a> {
    /// The title is also the label of the button. `subject` names the parameters that the form
    /// passes on.
    pub(crate) fn new(cx: &Context<'_>, title: &'a str, subject: &[&str], back: Url) -> Self {
        let given = subject
            .iter()
            .filter_map(|name| Some((name, cx.params().raw(name)?)));
        Self {
            title,
            action: given.fold(Url::new(cx.url.path()), |url, (name, value)| {
                url.with(name, value)
            }),
            back,
            is_destructive: false,
            preview: None,
            can_submit: true,
        }
    }

    pub(crate) fn destructive(mut self) -> Self {
        self.is_destructive = true;
        self
    }

    pub(crate) fn with_preview(mut self, fields: Html) -> Self {
        self.preview = Some(fields);
        self
    }

    pub(crate) fn enabled_if(mut self, can_submit: bool) -> Self {
        self.can_submit = can_submit;
        self
    }

    pub(crate) fn page(self, cx: &Context<'_>, fields: Html) -> Page {
        let body = html! {
            section.panel.sheet {
                (sheet_header(html! { (self.title) }))
                @if let Some(preview) = &self.preview {
                    form.body #preview action=(self.action.path()) data-filter {
                        (preview)
                        button.button.without-script { "Preview" }
                    }
                }
                form #action method="post" action=(self.action) autocomplete="off" {
                    div.body {
                        @if let Some(why) = &cx.failure { div #failure { (failure(why)) } }
                        (fields)
                    }
                    footer {
                        button.button.primary[!self.is_destructive].destructive[self.is_destructive]
                            disabled[!self.can_submit] { (self.title) }
                        a.button href=(self.back) data-close { "Cancel" }
                    }
                }
            }
        };
        Page::fixed(self.title, body)
    }
}

/// A field with its label. After an error it has what was typed.
pub(crate) struct Field<'a> {
    name: &'a str,
    label: &'a str,
    sent: Option<&'a str>,
    initial: &'a str,
    placeholder: Option<&'a str>,
    hint: Option<&'a str>,
    is_required: bool,
    is_invalid: bool,
}

impl<'a> Field<'a> {
    pub(crate) fn new(cx: &'a Context<'_>, name: &'a str, label: &'a str) -> Self {
        let invalid = cx.failure.as_ref().and_then(|it| it.field.as_deref());
        Self {
            name,
            label,
            sent: cx.params().raw(name),
            initial: "",
            placeholder: None,
            hint: None,
            is_required: false,
            is_invalid: invalid == Some(name),
        }
    }

    pub(crate) fn initial(mut self, value: &'a str) -> Self {
        self.initial = value;
        self
    }

    pub(crate) fn placeholder(mut self, text: &'a str) -> Self {
        self.placeholder = Some(text);
        self
    }

    pub(crate) fn hint(mut self, text: &'a str) -> Self {
        self.hint = Some(text);
        self
    }

    pub(crate) fn required(mut self) -> Self {
        self.is_required = true;
        self
    }

    fn value(&self) -> &str {
        self.sent.unwrap_or(self.initial)
    }

    fn id(&self) -> String {
        format!("field-{}", self.name)
    }

    fn hint_id(&self) -> Option<String> {
        self.hint.map(|_| format!("hint-{}", self.name))
    }

    fn invalid(&self) -> Option<&str> {
        self.is_invalid.then_some("true")
    }

    fn labelled(&self, control: Html) -> Html {
        html! {
            div.field data-key=(self.name) {
                label for=(self.id()) { (text::text(self.label)) }
                (control)
                @if let Some(hint) = self.hint { small id=[self.hint_id()] { (text::text(hint)) } }
            }
        }
    }

    pub(crate) fn input(self) -> Html {
        self.labelled(html! {
            input id=(self.id()) name=(self.name) value=(self.value()) placeholder=[self.placeholder]
                required[self.is_required] aria-invalid=[self.invalid()] aria-describedby=[self.hint_id()]
                spellcheck="false" autocapitalize="off";
        })
    }

    /// A password is never sent back.
    pub(crate) fn password(self) -> Html {
        self.labelled(html! {
            input id=(self.id()) name=(self.name) type="password" required autocomplete="new-password"
                aria-invalid=[self.invalid()] aria-describedby=[self.hint_id()];
        })
    }

    pub(crate) fn text_area(self, rows: u8) -> Html {
        // The parser drops the first line end of a text area.
        self.labelled(html! {
            textarea id=(self.id()) name=(self.name) rows=(rows) placeholder=[self.placeholder]
                aria-invalid=[self.invalid()] aria-describedby=[self.hint_id()] spellcheck="false" {
                    "\n" (self.value())
                }
        })
    }

    pub(crate) fn select(self, choices: &[(&str, &str)]) -> Html {
        self.labelled(html! {
            select id=(self.id()) name=(self.name) aria-describedby=[self.hint_id()] {
                (options(self.value(), choices))
            }
        })
    }
}

fn options(current: &str, choices: &[(&str, &str)]) -> Html {
    html! {
        @for (value, label) in choices { option value=(value) selected[*value == current] { (text::escaped(label)) } }
    }
}

/// A list to choose from in a toolbar, without a visible label.
pub(crate) fn select(cx: &Context<'_>, name: &str, label: &str, choices: &[(&str, &str)]) -> Html {
    html! { select name=(name) aria-label=(label) { (options(cx.params().text(name), choices)) } }
}

pub(crate) fn checkbox(cx: &Context<'_>, name: &str, label: &str) -> Html {
    html! { label.check { input type="checkbox" name=(name) value="true" checked[cx.params().flag(name)]; (label) } }
}

/// Passes parameters of the request on.
pub(crate) fn hidden(cx: &Context<'_>, names: &[&str]) -> Html {
    html! {
        @for name in names {
            @if let Some(value) = cx.params().get(name) { input type="hidden" name=(name) value=(value); }
        }
    }
}

/// Asks for the name of what is about to be deleted.
pub(crate) fn confirmation(cx: &Context<'_>, name: &str) -> Html {
    let label = format!("Type {name} to confirm");
    Field::new(cx, "confirm", &label).required().input()
}

/// A name with hidden characters is typed as it is shown.
pub(crate) fn check_confirmation(cx: &Context<'_>, name: &str) -> Result<(), Failure> {
    match cx.params().text("confirm") {
        typed if typed == name || typed == text::escaped(name) => Ok(()),
        _ => Err(Failure::invalid(
            "confirm",
            &format!("must repeat the name, {name}"),
        )),
    }
}

/// `kind` is the custom resource that may describe what the form changes.
pub(crate) fn operator_warning(cx: &Context<'_>, kind: &str) -> Html {
    html! {
        @if cx.viewer.about.has_operator {
            (notice(Level::Info, html! {
                "If a " code { (kind) } " describes this, the operator undoes your change. Edit that resource instead."
            }))
        }
    }
}
