//! Avro. What is valid, the canonical text and the verdicts are those of Apache Avro's Java library, which
//! `tests/schema/run` checks. But a default that does not fit its type does not count for a verdict, and a
//! logical type that changes the meaning of values does.

mod compare;
mod decode;
mod default;
mod encode;
mod logical;
mod meanings;
mod parse;
mod print;

use std::collections::HashSet;

use indexmap::{IndexMap, IndexSet};

use self::logical::Logical;
use crate::json::{Json, Members};

/// An index of [`Avro::types`].
type Id = usize;

#[derive(Debug, Default)]
pub(crate) struct Avro {
    types: Vec<Type>,
    root: Id,
    /// The top-level types of the references. The canonical text only names them.
    referenced: HashSet<Id>,
}

#[derive(Debug, Default)]
struct Type {
    kind: Kind,
    /// Records, enums and fixed types have one.
    named: Option<Named>,
    /// The attributes that Avro doesn't reserve.
    properties: Members,
    logical: Option<Logical>,
}

#[derive(Debug, Default)]
enum Kind {
    #[default]
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Array(Id),
    Map(Id),
    Union(Vec<Id>),
    Record {
        fields: IndexMap<String, Field>,
        is_error: bool,
    },
    Enum {
        symbols: IndexSet<String>,
        default: Option<String>,
    },
    Fixed(usize),
}

#[derive(Debug)]
struct Named {
    name: Name,
    doc: Option<String>,
    aliases: IndexSet<Name>,
}

/// A name with its namespace.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
struct Name(String);

#[derive(Debug)]
struct Field {
    id: Id,
    doc: Option<String>,
    default: Option<Json>,
    /// `None` stands for ascending.
    order: Option<&'static str>,
    aliases: IndexSet<String>,
    properties: Members,
}

impl Name {
    fn namespace(&self) -> &str {
        self.0.rsplit_once('.').map_or("", |(space, _)| space)
    }

    fn simple(&self) -> &str {
        self.0.rsplit_once('.').map_or(&self.0, |(_, name)| name)
    }
}

impl Kind {
    fn primitive(name: &str) -> Option<Self> {
        Some(match name {
            "null" => Self::Null,
            "boolean" => Self::Boolean,
            "int" => Self::Int,
            "long" => Self::Long,
            "float" => Self::Float,
            "double" => Self::Double,
            "bytes" => Self::Bytes,
            "string" => Self::String,
            _ => return None,
        })
    }

    fn name(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Boolean => "boolean",
            Self::Int => "int",
            Self::Long => "long",
            Self::Float => "float",
            Self::Double => "double",
            Self::Bytes => "bytes",
            Self::String => "string",
            Self::Array(_) => "array",
            Self::Map(_) => "map",
            Self::Union(_) => "union",
            Self::Record { .. } => "record",
            Self::Enum { .. } => "enum",
            Self::Fixed(_) => "fixed",
        }
    }
}

impl Type {
    /// The name that tells it from the other branches of a union.
    fn name(&self) -> &str {
        let named = self.named.as_ref();
        named.map_or(self.kind.name(), |named| &named.name.0)
    }
}

impl Avro {
    pub(crate) fn name(&self) -> &str {
        self.types[self.root].name()
    }

    pub(crate) fn has_references(&self) -> bool {
        !self.referenced.is_empty()
    }

    /// Whether a union has at most one branch besides null, so that its values need no name of a type.
    fn is_optional(&self, branches: &[Id]) -> bool {
        let is_null = |&id: &Id| matches!(self.types[id].kind, Kind::Null);
        branches.len() < 2 || (branches.len() == 2 && branches.iter().any(is_null))
    }
}
