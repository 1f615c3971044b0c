//! Whether one Avro schema can read the records of another, by the specification's rules of resolution.

use std::collections::{HashMap, HashSet};

use indexmap::{IndexMap, IndexSet};

use super::{Avro, Field, Id, Kind, Type};
use crate::compatibility::Reasons;
use crate::error::Result;
use crate::limits::Budget;

impl Avro {
    pub(crate) fn compare(&self, writer: &Self) -> Result<Reasons> {
        Comparison::new(self, writer).run()
    }

    /// Like [`Self::compare`], but a default that does not fit counts if an accepted pair of a reader and a
    /// writer needs it too. Such pairs are stored, and no later version could pass a transitive level.
    pub(crate) fn compare_after(&self, writer: &Self, accepted: [&Self; 2]) -> Result<Reasons> {
        let mut earlier = Comparison::new(accepted[0], accepted[1]);
        earlier.run()?;
        let mut comparison = Comparison::new(self, writer);
        comparison.tolerated = earlier.unfit;
        comparison.run()
    }
}

/// The names of a record and of its field.
type FieldName<'a> = (&'a str, &'a str);

struct Comparison<'a> {
    reader: &'a Avro,
    writer: &'a Avro,
    /// The results for pairs of named types. A pair counts as compatible while it is being compared.
    known: HashMap<(Id, Id), Reasons>,
    /// The reader's fields whose defaults are needed, and do not fit their types.
    unfit: HashSet<FieldName<'a>>,
    /// The fields for which that is no reason.
    tolerated: HashSet<FieldName<'a>>,
    budget: Budget,
}

impl<'a> Comparison<'a> {
    fn new(reader: &'a Avro, writer: &'a Avro) -> Self {
        Self {
            reader,
            writer,
            known: HashMap::new(),
            unfit: HashSet::new(),
            tolerated: HashSet::new(),
            budget: Budget::new(),
        }
    }

    fn run(&mut self) -> Result<Reasons> {
        self.types(self.reader.root, self.writer.root, 0)
    }

    fn types(&mut self, reader: Id, writer: Id, depth: usize) -> Result<Reasons> {
        self.budget.visit(depth)?;
        let (read, written) = (&self.reader.types[reader], &self.writer.types[writer]);
        let mut reasons = Reasons::default();
        match (&read.kind, &written.kind) {
            (_, Kind::Union(branches)) => {
                for &branch in branches {
                    let inner = self.types(reader, branch, depth + 1)?;
                    reasons.nest("", inner, &mut self.budget)?;
                }
            }
            (Kind::Union(branches), _) => return self.any_branch(branches, writer, depth),
            (Kind::Array(reader), Kind::Array(writer)) | (Kind::Map(reader), Kind::Map(writer)) => {
                let inner = self.types(*reader, *writer, depth + 1)?;
                reasons.nest("[]", inner, &mut self.budget)?;
            }
            (a, b) if !is_promotable(a, b) => return Ok(mismatch(read, written)),
            _ if read.named.is_some() => return self.named(reader, writer, depth),
            _ => {}
        }
        Ok(reasons)
    }

    fn any_branch(&mut self, branches: &[Id], writer: Id, depth: usize) -> Result<Reasons> {
        self.budget.spend(branches.len())?;
        let written = &self.writer.types[writer];
        let mut closest = None;
        for &branch in branches {
            let read = &self.reader.types[branch];
            if is_promotable(&read.kind, &written.kind) && names_match(read, written) {
                let reasons = self.types(branch, writer, depth + 1)?;
                if reasons.is_empty() {
                    return Ok(reasons);
                }
                closest.get_or_insert(reasons);
            }
        }
        Ok(closest
            .unwrap_or_else(|| Reasons::of(format!("the reader's union lacks {}", written.name()))))
    }

    fn named(&mut self, reader: Id, writer: Id, depth: usize) -> Result<Reasons> {
        if let Some(reasons) = self.known.get(&(reader, writer)) {
            return Ok(reasons.clone());
        }
        self.known.insert((reader, writer), Reasons::default());
        let (read, written) = (&self.reader.types[reader], &self.writer.types[writer]);
        let mut reasons = Reasons::default();
        if !names_match(read, written) {
            let (new, old) = (read.name(), written.name());
            reasons.add("", format!("the reader's type {new} has no alias {old}"));
        }
        match (&read.kind, &written.kind) {
            (Kind::Record { fields: own, .. }, Kind::Record { fields, .. }) => {
                self.fields(read.name(), own, fields, &mut reasons, depth)?;
            }
            (
                Kind::Enum {
                    symbols: read,
                    default: None,
                },
                Kind::Enum { symbols, .. },
            ) => self.symbols(read, symbols, &mut reasons)?,
            (Kind::Fixed(read), Kind::Fixed(size)) if read != size => {
                let cause = format!("the reader's size is {read}, the writer's {size}");
                reasons.add("", cause);
            }
            _ => {}
        }
        self.known.insert((reader, writer), reasons.first());
        Ok(reasons)
    }

    fn fields(
        &mut self,
        record: &'a str,
        read: &'a IndexMap<String, Field>,
        written: &IndexMap<String, Field>,
        reasons: &mut Reasons,
        depth: usize,
    ) -> Result<()> {
        for (name, field) in read {
            self.budget.spend(1 + field.aliases.len())?;
            let names = [name].into_iter().chain(&field.aliases);
            let mut matches = names.filter_map(|name| written.get(name));
            match (matches.next(), matches.next()) {
                (Some(source), None) => {
                    let inner = self.types(field.id, source.id, depth + 1)?;
                    reasons.nest(name, inner, &mut self.budget)?;
                }
                (Some(_), Some(_)) => reasons.add(
                    name,
                    "more than one of the field's name and aliases is a field of the writer",
                ),
                (None, _) if field.default.is_none() => reasons.add(
                    name,
                    "the writer lacks the field, and the reader has no default for it",
                ),
                (None, _)
                    if self
                        .reader
                        .has_valid_default(field, &mut self.budget, depth)? => {}
                (None, _) => {
                    self.budget.spend_bytes(record.len() + name.len())?;
                    self.unfit.insert((record, name));
                    if !self.tolerated.contains(&(record, name.as_str())) {
                        let cause = "the writer lacks the field, and the reader's default does not fit its type";
                        reasons.add(name, cause);
                    }
                }
            }
        }
        Ok(())
    }

    fn symbols(
        &mut self,
        read: &IndexSet<String>,
        written: &IndexSet<String>,
        reasons: &mut Reasons,
    ) -> Result<()> {
        self.budget.spend(written.len())?;
        for symbol in written.difference(read) {
            let cause = format!("the reader's enum lacks {symbol}, and has no default");
            reasons.add("", cause);
        }
        Ok(())
    }
}

fn mismatch(read: &Type, written: &Type) -> Reasons {
    let describe = |of: &Type| match &of.named {
        Some(named) => format!("the {} {}", of.kind.name(), named.name.0),
        None => of.name().to_owned(),
    };
    let (read, written) = (describe(read), describe(written));
    Reasons::of(format!("the reader has {read}, the writer {written}"))
}

/// Whether the kinds are the same, or the writer's can be promoted to the reader's.
pub(super) fn is_promotable(read: &Kind, written: &Kind) -> bool {
    read.name() == written.name()
        || matches!(
            (read, written),
            (Kind::Long, Kind::Int)
                | (Kind::Float, Kind::Int | Kind::Long)
                | (Kind::Double, Kind::Int | Kind::Long | Kind::Float)
                | (Kind::Bytes, Kind::String)
                | (Kind::String, Kind::Bytes)
        )
}

/// The namespace matters only in an alias. As in Java, a type with a namespace can't be an alias of one
/// without.
pub(super) fn names_match(read: &Type, written: &Type) -> bool {
    let (Some(read), Some(written)) = (&read.named, &written.named) else {
        return true;
    };
    let can_be_alias = read.name.namespace().is_empty() || !written.name.namespace().is_empty();
    read.name.simple() == written.name.simple()
        || (can_be_alias && read.aliases.contains(&written.name))
}
