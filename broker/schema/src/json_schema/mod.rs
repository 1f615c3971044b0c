//! JSON Schema, drafts 4 to 2020-12. A schema without `$schema` is of draft 7.

mod compare;
mod compile;
mod conjunction;
mod documents;
mod evaluated;
mod sameness;
mod validate;

use std::cmp::Ordering;
use std::fmt;

use indexmap::{IndexMap, IndexSet};

use crate::decimal::Decimal;
use crate::json::Json;
use crate::meaning::Meaning;

/// An index of [`JsonSchema::nodes`].
type Id = usize;
const ROOT: Id = 0;

#[derive(Debug)]
pub(crate) struct JsonSchema {
    nodes: Vec<Node>,
    /// See [`crate::Schema::lenient`].
    pub(crate) is_lenient: bool,
}

/// The keywords of one schema that restrict a value, in the same form for all drafts.
#[derive(Debug, Default)]
struct Node {
    /// The keywords as text, without their subschemas, which are `children`.
    shape: String,
    children: Vec<Id>,
    /// A keyword whose meaning is not implemented.
    unsupported: Option<Box<str>>,
    /// A logical type of Kafka Connect, whose converter names it in `title`. It restricts no value.
    meaning: Option<Meaning>,

    types: Types,
    /// `enum` and `const`, by [`Json::identity`].
    values: Option<IndexMap<String, Json>>,

    bounds: Vec<Bound>,
    multiple_of: Option<Decimal>,

    length: Count,
    pattern: Option<String>,
    format: Option<String>,

    prefix_items: Vec<Id>,
    items: Option<Id>,
    item_count: Count,
    has_unique_items: bool,
    contains: Option<Id>,
    contains_count: Count,

    properties: IndexMap<String, Id>,
    pattern_properties: IndexMap<String, Id>,
    additional_properties: Option<Id>,
    property_names: Option<Id>,
    property_count: Count,
    required: IndexSet<String>,
    /// If the first property is there, the second must be.
    dependent_required: IndexSet<(String, String)>,
    dependent_schemas: IndexMap<String, Id>,

    /// With the target of `$ref`.
    all_of: Vec<Id>,
    any_of: Vec<Id>,
    one_of: Vec<Id>,
    not: Option<Id>,
    condition: Option<Id>,
    then: Option<Id>,
    otherwise: Option<Id>,
    unevaluated: Option<Box<Unevaluated>>,
}

/// `unevaluatedProperties` and `unevaluatedItems`, where no simpler keyword means the same.
#[derive(Debug, Default)]
struct Unevaluated {
    properties: Option<Id>,
    items: Option<Id>,
    /// From 2020-12 on, an item that matches `contains` counts as evaluated.
    skips_contained: bool,
}

impl Node {
    fn item(&self, index: usize) -> Option<Id> {
        self.prefix_items.get(index).copied().or(self.items)
    }

    /// Why a reader with this schema would take the values of that one for something else.
    fn conflict(&self, written: &Self) -> Option<String> {
        self.meaning?.conflict(written.meaning?)
    }

    /// The subschemas that apply to the value itself, and not to a part of it.
    fn in_place(&self) -> impl Iterator<Item = Id> {
        let lists = [&self.all_of, &self.any_of, &self.one_of].into_iter();
        let lists = lists.flatten().chain(self.dependent_schemas.values());
        let single = [self.not, self.condition, self.then, self.otherwise];
        lists.copied().chain(single.into_iter().flatten())
    }
}

/// A set of JSON's types. Each number is either an integer or a fraction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Types(u8);

impl Types {
    const NONE: Self = Self(0);
    const NULL: Self = Self(1);
    const BOOLEAN: Self = Self(2);
    const STRING: Self = Self(4);
    const ARRAY: Self = Self(8);
    const OBJECT: Self = Self(16);
    const INTEGER: Self = Self(32);
    const FRACTION: Self = Self(64);
    const NUMBER: Self = Self(32 | 64);
    const ALL: Self = Self(127);

    const NAMED: [(&str, Self); 7] = [
        ("null", Self::NULL),
        ("boolean", Self::BOOLEAN),
        ("string", Self::STRING),
        ("array", Self::ARRAY),
        ("object", Self::OBJECT),
        ("number", Self::NUMBER),
        ("integer", Self::INTEGER),
    ];

    fn of(value: &Json) -> Self {
        match value {
            Json::Null => Self::NULL,
            Json::Bool(_) => Self::BOOLEAN,
            Json::String(_) => Self::STRING,
            Json::Array(_) => Self::ARRAY,
            Json::Object(_) => Self::OBJECT,
            Json::Number(_) if value.as_decimal().is_some_and(|n| n.is_integer()) => Self::INTEGER,
            Json::Number(_) => Self::FRACTION,
        }
    }

    fn and(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    fn meets(self, other: Self) -> bool {
        self.and(other) != Self::NONE
    }

    fn each(self) -> impl Iterator<Item = Self> {
        let singles = (0..7).map(|bit| Self(1 << bit));
        singles.filter(move |single| single.meets(self))
    }
}

impl Default for Types {
    fn default() -> Self {
        Self::ALL
    }
}

impl fmt::Display for Types {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let numbers = if self.meets(Self::FRACTION) {
            Self::INTEGER
        } else {
            Self::NUMBER
        };
        let named = Self::NAMED.into_iter();
        let named = named.filter(|&(_, types)| types != numbers && self.meets(types));
        let names: Vec<&str> = named.map(|(name, _)| name).collect();
        f.write_str(&names.join(" or "))
    }
}

/// A minimum or a maximum.
#[derive(Debug)]
struct Bound {
    limit: Decimal,
    /// Where the allowed numbers are, seen from the limit.
    side: Ordering,
    is_exclusive: bool,
}

impl Bound {
    fn allows(&self, number: &Decimal) -> bool {
        number.cmp(&self.limit) == self.side || (*number == self.limit && !self.is_exclusive)
    }

    fn implies(&self, other: &Self) -> bool {
        self.side == other.side
            && (other.allows(&self.limit) || (self.is_exclusive && self.limit == other.limit))
    }
}

impl fmt::Display for Bound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let relation = match (self.side, self.is_exclusive) {
            (Ordering::Less, true) => "less than",
            (Ordering::Less, false) => "at most",
            (_, true) => "more than",
            (_, false) => "at least",
        };
        write!(f, "{relation} {}", self.limit)
    }
}

/// The allowed numbers of characters, items or properties.
#[derive(Clone, Copy, Debug)]
struct Count {
    min: usize,
    max: usize,
}

impl Count {
    fn exactly(count: usize) -> Self {
        Self {
            min: count,
            max: count,
        }
    }

    /// The limit that some of `counts` break, such as "at most 3".
    fn broken_by(self, counts: Self) -> Option<String> {
        if counts.min < self.min {
            return Some(format!("at least {}", self.min));
        }
        (counts.max > self.max).then(|| format!("at most {}", self.max))
    }
}

impl Default for Count {
    fn default() -> Self {
        Self {
            min: 0,
            max: usize::MAX,
        }
    }
}
