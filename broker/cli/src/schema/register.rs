//! `chronik schema register` and `check`, which send a file to the registry.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use chronik_base::io::printable::escape;
use chronik_base::io::text::decode_text;
use chronik_client::schema_registry::{
    RegistryClient, RegistryError, SchemaText, Verdict, Version, unless,
};
use chronik_schema::{Format, MAX_SCHEMA_BYTES, Reference, code};
use clap::{Args, ValueEnum};
use serde_json::{Value, json};

use crate::args::ZERO_BYTE;
use crate::output::Output;
use crate::registry_access::{Selector, parse};
use crate::{Failure, exit};

/// Leaves room for UTF-16 and CRLF. The registry has the exact limit.
const MAX_FILE_BYTES: usize = 4 * MAX_SCHEMA_BYTES;

#[derive(Debug, Args)]
pub(super) struct FileArgs {
    /// File with the schema; - is standard input
    file: PathBuf,
    /// Type of the schema (default: by the file's extension, .avsc, .proto or .json)
    #[arg(long = "type", value_name = "TYPE", value_enum, ignore_case = true)]
    format: Option<SchemaType>,
    /// A schema that this one uses, by default in its latest version. NAME is the full name of an Avro
    /// type, the path of a Protobuf import, or the URI in a $ref (can be repeated)
    #[arg(long = "reference", value_name = "NAME=SUBJECT[:VERSION]", value_parser = parse_reference)]
    references: Vec<(String, Selector)>,
    /// Let the registry sort all in the schema whose order has no meaning
    #[arg(long)]
    normalize: bool,
}

/// The values of `--type`.
#[derive(Debug, Clone, Copy, ValueEnum)]
enum SchemaType {
    Avro,
    Protobuf,
    /// JSON Schema
    Json,
}

fn parse_reference(text: &str) -> Result<(String, Selector), &'static str> {
    match text.split_once('=') {
        Some((name, target)) if !name.is_empty() => Ok((name.to_owned(), target.parse()?)),
        _ => Err("must be NAME=SUBJECT or NAME=SUBJECT:VERSION"),
    }
}

impl FileArgs {
    fn invalid(&self, why: impl std::fmt::Display) -> Failure {
        Failure::Usage(format!("{}: {why}", self.file.display()))
    }

    /// Names the file if the registry can't parse it.
    fn explain(&self, why: RegistryError) -> Failure {
        if why.is(code::INVALID_SCHEMA) || why.is(code::TOO_LARGE) {
            self.invalid(why)
        } else {
            why.into()
        }
    }

    fn format(&self, text: &str) -> Result<Format, Failure> {
        let extension = self
            .file
            .extension()
            .unwrap_or_default()
            .to_ascii_lowercase();
        match (self.format, extension.to_str()) {
            (None, Some("json")) if is_avro(text) => {
                Err(self
                    .invalid("this looks like Avro, not JSON Schema; say which it is with --type"))
            }
            (Some(SchemaType::Avro), _) | (None, Some("avsc")) => Ok(Format::Avro),
            (Some(SchemaType::Protobuf), _) | (None, Some("proto")) => Ok(Format::Protobuf),
            (Some(SchemaType::Json), _) | (None, Some("json")) => Ok(Format::Json),
            (None, _) => Err(self
                .invalid("its extension is not .avsc, .proto or .json; give its type with --type")),
        }
    }

    async fn load(&self, registry: &RegistryClient) -> Result<SchemaText, Failure> {
        let text = read(&self.file).map_err(|why| self.invalid(why))?;
        let format = self.format(&text)?.name().to_owned();
        let mut references = Vec::new();
        for (name, Selector { subject, version }) in &self.references {
            let target = registry
                .version(subject, version.unwrap_or_default(), false)
                .await;
            let target =
                target.map_err(|why| Failure::Failed(format!("--reference {name}: {why}")))?;
            references.push(Reference {
                name: name.clone(),
                subject: subject.clone(),
                version: target.version,
            });
        }
        Ok(SchemaText {
            format,
            text,
            references,
            metadata: None,
            rule_set: Value::Null,
        })
    }

    /// The registry has taken the schema for valid, so nothing here fails the command.
    async fn warn(&self, registry: &RegistryClient, schema: &SchemaText) {
        let file = self.file.display();
        match warnings(registry, schema).await {
            Ok(all) => {
                for warning in all {
                    exit::note(&format!("{file} may be misread: {warning}"));
                }
            }
            Err(why) => exit::note(&format!("can't tell whether {file} may be misread: {why}")),
        }
    }
}

/// Only Protobuf has any. Another registry may take a schema that can't be parsed here, which then has none.
async fn warnings(
    registry: &RegistryClient,
    schema: &SchemaText,
) -> Result<Vec<String>, RegistryError> {
    if schema.format != Format::Protobuf.name() {
        return Ok(Vec::new());
    }
    Ok(parse(registry, schema)
        .await?
        .map_or_default(|it| it.warnings()))
}

/// Whether the user or the registry's mode allows no registration at all.
fn is_forbidden(why: &RegistryError) -> bool {
    [403, code::FORBIDDEN, code::NOT_PERMITTED]
        .into_iter()
        .any(|it| why.is(it))
}

/// Avro schemas are often saved as `.json`.
fn is_avro(text: &str) -> bool {
    let document = serde_json::from_str::<Value>(text);
    document.is_ok_and(|it| matches!(it["type"].as_str(), Some("record" | "enum" | "fixed")))
}

/// A file in a code page, if no string has such bytes. The parser drops comments, and refuses the bytes
/// anywhere else.
fn with_foreign_comments(bytes: &[u8]) -> Option<String> {
    let text = String::from_utf8_lossy(bytes);
    let is_in_string = |line: &str| {
        let mut places = line
            .match_indices(char::REPLACEMENT_CHARACTER)
            .map(|(at, _)| &line[..at]);
        places.any(|before| {
            before.matches('"').count() % 2 == 1 || before.contains("\\\"") || before.contains('\'')
        })
    };
    let has_comments = text.contains("//") || text.contains("/*");
    (has_comments && !text.contains('\0') && !text.lines().any(is_in_string))
        .then(|| text.into_owned())
}

/// The same text, on whichever system the file was saved.
fn read(path: &Path) -> io::Result<String> {
    let file: Box<dyn io::Read> = if path == Path::new("-") {
        Box::new(io::stdin())
    } else {
        Box::new(File::open(path)?)
    };
    let mut bytes = Vec::new();
    if file
        .take(MAX_FILE_BYTES as u64 + 1)
        .read_to_end(&mut bytes)?
        > MAX_FILE_BYTES
    {
        return Err(io::Error::other(format!(
            "it has more than {} MiB",
            MAX_FILE_BYTES >> 20
        )));
    }
    let text = decode_text(&bytes).or_else(|why| with_foreign_comments(&bytes).ok_or(why))?;
    if text.contains('\0') {
        return Err(io::Error::other(format!("it {ZERO_BYTE}")));
    }
    if text.trim().is_empty() {
        return Err(io::Error::other("it is empty"));
    }
    Ok(text.replace("\r\n", "\n"))
}

pub(super) async fn register(
    registry: &RegistryClient,
    subject: &str,
    file: &FileArgs,
    stdout: Output,
) -> Result<(), Failure> {
    let schema = file.load(registry).await?;
    let registered = async {
        // A lookup also finds a version that is only similar, so it can't replace the registration.
        let known = registry.look_up(subject, &schema, file.normalize).await?;
        let id = match (
            registry.register(subject, &schema, file.normalize).await,
            &known,
        ) {
            (Err(why), Some(known)) if is_forbidden(&why) => {
                // A correction of a version that may be misread is another schema.
                let (old, new) = (
                    warnings(registry, &known.schema).await,
                    warnings(registry, &schema).await,
                );
                if matches!((old, new), (Ok(old), Ok(new)) if !old.is_empty() && new.is_empty()) {
                    return Err(why);
                }
                return Ok(("unchanged", known.id, Some(known.version)));
            }
            (id, _) => id?,
        };
        // A node of another registry may not know the new version yet.
        let stored = registry.look_up(subject, &schema, file.normalize).await?;
        let version = stored.filter(|it| it.id == id).map(|it| it.version);
        let is_known = known.is_some_and(|it| (it.id, Some(it.version)) == (id, version));
        Ok((
            if is_known { "unchanged" } else { "registered" },
            id,
            version,
        ))
    };
    let (outcome, id, version) = registered.await.map_err(|why| file.explain(why))?;
    file.warn(registry, &schema).await;
    let result = json!({"outcome": outcome, "subject": subject, "version": version, "id": id});
    stdout.print(&result, |_| {
        let name = Selector {
            subject: escape(subject).into_owned(),
            version: version.map(Version::Number),
        };
        format!("{outcome} schema {name}: id {id}\n")
    })
}

pub(super) async fn check(
    registry: &RegistryClient,
    selector: &Selector,
    file: &FileArgs,
    stdout: Output,
) -> Result<(), Failure> {
    let (schema, subject) = (file.load(registry).await?, &selector.subject);
    let verdict = registry
        .check(subject, selector.version, &schema, file.normalize)
        .await;
    // The first version of a subject is always compatible, which other registries say with an error.
    let if_first: &[u32] = if selector.version.is_none() {
        &[code::NO_SUBJECT]
    } else {
        &[]
    };
    let verdict = unless(if_first, verdict).map_err(|why| file.explain(why))?;
    let Verdict {
        is_compatible,
        messages,
    } = verdict.unwrap_or(Verdict {
        is_compatible: true,
        messages: Vec::new(),
    });
    file.warn(registry, &schema).await;
    if is_compatible && registry.versions(subject, false).await?.is_empty() {
        exit::note(&format!(
            "subject {subject} has no versions, so any schema is compatible"
        ));
    }
    let verdict = format!(
        "{} is {}compatible with {selector}",
        file.file.display(),
        if is_compatible { "" } else { "not " }
    );
    let result = json!({"subject": subject, "compatible": is_compatible, "reasons": messages});
    let printed = stdout.print(&result, |_| {
        let lines = if is_compatible {
            std::slice::from_ref(&verdict)
        } else {
            &messages
        };
        lines
            .iter()
            .map(|it| escape(it).into_owned() + "\n")
            .collect::<String>()
    });
    match printed {
        // A reader that closes the output must not turn the verdict into a success.
        Ok(()) | Err(Failure::BrokenPipe) if !is_compatible => Err(Failure::Failed(verdict)),
        other => other,
    }
}
