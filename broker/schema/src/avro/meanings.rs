//! Finds the values that a reader gets without an error, but with another meaning than they were written with.
//!
//! It follows the way that a value takes. That is narrower than what `compare` accepts, for which any branch
//! of a union will do.

use std::collections::HashSet;

use super::compare::{is_promotable, names_match};
use super::{Avro, Id, Kind, Type};
use crate::compatibility::Reasons;
use crate::error::Result;
use crate::json::Json;
use crate::limits::Budget;
use crate::meaning::{BIG_DECIMAL, Meaning, changed};

impl Avro {
    pub(crate) fn changes_of_meaning(&self, writer: &Self) -> Result<Reasons> {
        let mut resolution = Resolution {
            reader: self,
            writer,
            seen: HashSet::new(),
            budget: Budget::new(),
        };
        resolution.types(self.root, writer.root, 0)
    }
}

struct Resolution<'a> {
    reader: &'a Avro,
    writer: &'a Avro,
    /// The pairs of records that were compared. A change is reported at the first path to it.
    seen: HashSet<(Id, Id)>,
    budget: Budget,
}

impl Resolution<'_> {
    fn types(&mut self, reader: Id, writer: Id, depth: usize) -> Result<Reasons> {
        self.budget.visit(depth)?;
        let (read, written) = (&self.reader.types[reader], &self.writer.types[writer]);
        let mut parts = Vec::new();
        match (&read.kind, &written.kind) {
            (_, Kind::Union(branches)) => parts.extend(branches.iter().map(|&it| ("", reader, it))),
            (Kind::Union(branches), _) => {
                self.budget.spend(branches.len())?;
                parts.extend(self.branch(branches, written).map(|it| ("", it, writer)));
            }
            (Kind::Array(reader), Kind::Array(writer)) | (Kind::Map(reader), Kind::Map(writer)) => {
                parts.push(("[]", *reader, *writer));
            }
            (Kind::Record { fields: own, .. }, Kind::Record { fields, .. }) => {
                let is_new = self.seen.insert((reader, writer));
                for (name, field) in own.iter().take_while(|_| is_new) {
                    self.budget.spend(1 + field.aliases.len())?;
                    let mut names = [name].into_iter().chain(&field.aliases);
                    let source = names.find_map(|name| fields.get(name));
                    parts.extend(source.map(|source| (name.as_str(), field.id, source.id)));
                }
            }
            (a, b) if is_promotable(a, b) => {
                return Ok(conflict(read, written).map_or_default(Reasons::of));
            }
            _ => {}
        }
        let mut reasons = Reasons::default();
        for (name, reader, writer) in parts {
            let inner = self.types(reader, writer, depth + 1)?;
            reasons.nest(name, inner, &mut self.budget)?;
        }
        Ok(reasons)
    }

    /// The branch that gets the values: the one of their own type, or else the first that takes them.
    fn branch(&self, branches: &[Id], written: &Type) -> Option<Id> {
        let types = &self.reader.types;
        let takes = |&id: &Id| {
            is_promotable(&types[id].kind, &written.kind) && names_match(&types[id], written)
        };
        let candidates = branches.iter().copied().filter(takes);
        candidates.min_by_key(|&id| types[id].name() != written.name())
    }
}

/// If only one side has a unit of time, the number stays what it was. The bytes of a decimal are no text,
/// and no other bytes are a decimal.
fn conflict(read: &Type, written: &Type) -> Option<String> {
    match (meaning(read), meaning(written)) {
        (Some(new), Some(old)) => new.conflict(old),
        (Some(new), None) if new.is_decimal() => Some(changed(new, written.kind.name())),
        (None, Some(old)) if old.is_decimal() => Some(changed(read.kind.name(), old)),
        _ => None,
    }
}

fn meaning(of: &Type) -> Option<Meaning> {
    let text = |key: &str| of.properties.get(key)?.as_str();
    let connect = || {
        Meaning::of_connect(
            text("connect.name")?,
            of.properties.get("connect.parameters"),
        )
    };
    let logical = match (text("logicalType"), &of.kind) {
        // Unlike `of.logical`, this has no limit on the digits.
        (Some("decimal"), Kind::Bytes | Kind::Fixed(_)) => decimal(of),
        (Some("big-decimal"), Kind::Bytes) => Some(BIG_DECIMAL),
        _ => of.logical.map(|it| Meaning::Other(it.name())),
    };
    logical.or_else(connect)
}

/// The specification says to ignore an invalid one.
fn decimal(of: &Type) -> Option<Meaning> {
    let precision: i64 = of.properties.get("precision")?.as_integer()?;
    let scale = of
        .properties
        .get("scale")
        .map_or(Some(0), Json::as_integer)?;
    (precision > 0 && (0..=precision).contains(&scale)).then_some(Meaning::Decimal {
        scale,
        precision: Some(precision),
    })
}
