//! Whether every value that a writer's JSON schema allows is valid for a reader's.
//!
//! Each keyword of the reader must follow from those of the writer. If that can't be shown, the schemas
//! count as incompatible.
//!
//! There is one exception: an object may match several branches of a `oneOf` of the reader, which then refuses
//! it. That is so only if `pairs` finds a branch of its own for each of the writer's `oneOf`, or for the
//! writer's one type of object.

mod by_type;
mod lenient;
mod pairs;

use std::collections::{HashMap, HashSet};

use indexmap::IndexSet;

use super::conjunction::{Conjunction, Key};
use super::sameness::Sameness;
use super::validate::Validator;
use super::{Id, JsonSchema, Node, ROOT, Types};
use crate::compatibility::Reasons;
use crate::error::{Result, attempt};
use crate::json::Json;
use crate::limits::Budget;

impl JsonSchema {
    pub(crate) fn compare(&self, writer: &Self) -> Result<Reasons> {
        self.compare_by_policy(writer, false)
    }

    /// The reasons that there are only if logical types count. Which schemas of the two sides describe the same
    /// values is known only to the whole comparison.
    pub(crate) fn changes_of_meaning(&self, writer: &Self) -> Result<Reasons> {
        let has_meanings = |it: &Self| it.nodes.iter().any(|node| node.meaning.is_some());
        if !has_meanings(self) || !has_meanings(writer) {
            return Ok(Reasons::default());
        }
        let mut reasons = self.compare_by_policy(writer, true)?;
        if !reasons.is_empty() {
            let others = self.compare(writer)?;
            reasons.0.retain(|it| !others.0.contains(it));
        }
        Ok(reasons)
    }

    fn compare_by_policy(&self, writer: &Self, heeds_meanings: bool) -> Result<Reasons> {
        let compare = |is_lenient| self.compare_as(writer, is_lenient, heeds_meanings);
        let reasons = compare(self.is_lenient)?;
        // The lenient policy has fewer ways to pair branches, but must allow all that the strict one does.
        if self.is_lenient && !reasons.is_empty() && compare(false)?.is_empty() {
            return Ok(Reasons::default());
        }
        Ok(reasons)
    }

    fn compare_as(&self, writer: &Self, is_lenient: bool, heeds_meanings: bool) -> Result<Reasons> {
        let mut comparison = Comparison {
            reader: self,
            is_lenient,
            heeds_meanings,
            validator: Validator::new(),
            sameness: Sameness::new(self, writer, heeds_meanings),
            assumed: IndexSet::new(),
            failed: HashMap::new(),
            unpaired: HashSet::new(),
        };
        let written = Conjunction::new(writer, vec![ROOT], comparison.budget())?;
        comparison.covers(ROOT, &written, 0)
    }
}

struct Comparison<'a> {
    reader: &'a JsonSchema,
    is_lenient: bool,
    heeds_meanings: bool,
    validator: Validator<'a>,
    sameness: Sameness<'a>,
    /// The pairs that are compatible if those are that are still being compared.
    assumed: IndexSet<(Id, Key)>,
    failed: HashMap<(Id, Key), Reasons>,
    /// The branches of the writer for which a `oneOf` of the reader had none left.
    unpaired: HashSet<Key>,
}

impl<'a> Comparison<'a> {
    fn budget(&mut self) -> &mut Budget {
        &mut self.validator.budget
    }

    fn is_same(&mut self, read: Id, written: Id) -> Result<bool> {
        self.sameness
            .holds(read, written, &mut self.validator.budget)
    }

    fn is_among(&mut self, read: Id, written: impl Iterator<Item = Id>) -> Result<bool> {
        for id in written {
            if self.is_same(read, id)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether it is certain that no written value matches a schema of the reader.
    fn never_matches(&mut self, id: Id, written: &Conjunction<'a>, depth: usize) -> Result<bool> {
        let read = Conjunction::new(self.reader, vec![id], self.budget())?;
        Ok(read.is_disjoint(written, &mut self.validator, depth)?
            || self.is_among(id, written.excluded())?)
    }

    fn covers(&mut self, id: Id, written: &Conjunction<'a>, depth: usize) -> Result<Reasons> {
        // The frames of one level are large.
        let depth = depth + 2;
        self.budget().visit(depth)?;
        self.budget().spend(16 + 8 * written.size())?;
        let pair = (id, written.key.clone());
        if let Some(reasons) = self.failed.get(&pair) {
            return Ok(reasons.clone());
        }
        let earlier = self.assumed.len();
        if written.key.types == Types::NONE
            || !self.assumed.insert(pair.clone())
            || self.is_among(id, written.key.parts.iter().copied())?
        {
            return Ok(Reasons::default());
        }
        let reasons = match written.candidates() {
            Some(values) => self.values(id, values, written, depth)?,
            None => self.whole_or_cases(id, written, depth)?,
        };
        if !reasons.is_empty() {
            self.assumed.truncate(earlier);
            self.failed.insert(pair, reasons.first());
        }
        Ok(reasons)
    }

    /// Compares a part of the values, and adds its reasons under a name.
    fn part(
        &mut self,
        name: &str,
        id: Id,
        written: &Conjunction<'a>,
        reasons: &mut Reasons,
        depth: usize,
    ) -> Result<()> {
        let inner = self.covers(id, written, depth)?;
        reasons.nest(name, inner, self.budget())
    }

    fn values(
        &mut self,
        id: Id,
        values: impl Iterator<Item = &'a Json>,
        written: &Conjunction<'a>,
        depth: usize,
    ) -> Result<Reasons> {
        let mut reasons = Reasons::default();
        for value in values {
            if let Err(error) = attempt(self.validator.validate(self.reader, id, value, depth))?
                && written.allows(value, &mut self.validator, depth)?
            {
                let cause = format!("the reader refuses a value of the writer: {}", error.cause);
                reasons.add(&error.path, cause);
            }
        }
        Ok(reasons)
    }

    fn whole_or_cases(
        &mut self,
        id: Id,
        written: &Conjunction<'a>,
        depth: usize,
    ) -> Result<Reasons> {
        let read = &self.reader.nodes[id];
        let reasons = self.keywords(read, written, depth)?;
        if reasons.is_empty() {
            return Ok(reasons);
        }
        let mut cases = written.cases(self.budget())?;
        let types = written.key.types;
        let has_alternatives = !read.any_of.is_empty() || !read.one_of.is_empty();
        if cases.is_empty() && has_alternatives && types.each().count() > 1 {
            cases.extend(types.each().map(|single| written.of_types(single)));
        }
        // The others may fail only because this one has kept the branches from being paired.
        cases.sort_by_cached_key(|case| !self.unpaired.contains(&case.key));
        for case in &cases {
            let reasons = self.covers(id, case, depth)?;
            if !reasons.is_empty() {
                return Ok(reasons);
            }
        }
        Ok(if cases.is_empty() {
            reasons
        } else {
            Reasons::default()
        })
    }

    fn keywords(
        &mut self,
        read: &'a Node,
        written: &Conjunction<'a>,
        depth: usize,
    ) -> Result<Reasons> {
        if let Some(reasons) = type_or_values(read, written.key.types) {
            return Ok(reasons);
        }
        let mut reasons = self.by_type(read, written, depth)?;
        if self.heeds_meanings
            && let Some(cause) = written.nodes().find_map(|node| read.conflict(node))
        {
            reasons.add("", cause);
        }
        for &id in &read.all_of {
            self.part("", id, written, &mut reasons, depth)?;
        }
        self.conditions(read, written, &mut reasons, depth)?;
        self.alternatives(&read.any_of, false, written, &mut reasons, depth)?;
        self.alternatives(&read.one_of, true, written, &mut reasons, depth)?;
        Ok(reasons)
    }

    /// `not`, `if`, and the schemas that depend on a property.
    fn conditions(
        &mut self,
        read: &Node,
        written: &Conjunction<'a>,
        reasons: &mut Reasons,
        depth: usize,
    ) -> Result<()> {
        if let Some(id) = read.not
            && !self.never_matches(id, written, depth)?
        {
            reasons.add("", undecided("not"));
        }
        for (name, &id) in &read.dependent_schemas {
            if written.property(name, &mut self.validator)?.key.types != Types::NONE {
                let theirs = written
                    .nodes()
                    .filter_map(|n| n.dependent_schemas.get(name));
                let values = written.and(theirs.copied().collect(), self.budget())?;
                self.part("", id, &values.of_types(Types::OBJECT), reasons, depth)?;
            }
        }
        let Some(condition) = read.condition else {
            return Ok(());
        };
        let (mut then, mut otherwise) = (Vec::new(), Vec::new());
        for node in written.nodes() {
            if self.is_among(condition, node.condition.into_iter())? {
                then.extend(node.condition.into_iter().chain(node.then));
                otherwise.extend(node.otherwise);
            }
        }
        for (id, theirs) in [(read.then, then), (read.otherwise, otherwise)] {
            if let Some(id) = id {
                let values = written.and(theirs, self.budget())?;
                self.part("", id, &values, reasons, depth)?;
            }
        }
        Ok(())
    }

    /// One branch must allow all the values. In `oneOf`, no other may allow any, unless the branches are
    /// paired with the writer's.
    fn alternatives(
        &mut self,
        branches: &'a [Id],
        is_exclusive: bool,
        written: &Conjunction<'a>,
        reasons: &mut Reasons,
        depth: usize,
    ) -> Result<()> {
        if branches.is_empty()
            || self.has_same_branches(branches, is_exclusive, written)?
            || (is_exclusive && self.has_pairs(branches, written, depth)?)
        {
            return Ok(());
        }
        let mut possible = Vec::new();
        for &id in branches {
            possible.extend((!self.never_matches(id, written, depth)?).then_some(id));
        }
        let mut closest = None;
        for &id in &possible {
            let inner = self.covers(id, written, depth)?;
            if inner.is_empty() {
                if is_exclusive && possible.len() > 1 {
                    let cause =
                        "a value of the writer may match several schemas of the reader's `oneOf`";
                    reasons.add("", cause);
                }
                return Ok(());
            }
            closest.get_or_insert(inner);
        }
        let closest = self.tagged(branches, written, depth)?.or(closest);
        let none = || {
            let types = written.key.types;
            Reasons::of(format!(
                "none of the reader's alternatives allows the writer's {types}"
            ))
        };
        reasons.nest("", closest.unwrap_or_else(none), self.budget())
    }

    /// The reasons of the branch that has the tag of the values, and so is the one that is meant for them.
    fn tagged(
        &mut self,
        branches: &[Id],
        written: &Conjunction<'a>,
        depth: usize,
    ) -> Result<Option<Reasons>> {
        for &id in branches {
            let read = Conjunction::new(self.reader, vec![id], self.budget())?;
            if read.shares_tag(written, &mut self.validator, depth)? {
                let reasons = self.covers(id, written, depth)?;
                return Ok((!reasons.is_empty()).then_some(reasons));
            }
        }
        Ok(None)
    }

    fn has_same_branches(
        &mut self,
        branches: &[Id],
        is_exclusive: bool,
        written: &Conjunction<'a>,
    ) -> Result<bool> {
        for node in written.nodes() {
            let theirs = if is_exclusive {
                &node.one_of
            } else {
                &node.any_of
            };
            let mut is_same = theirs.len() == branches.len();
            for (&read, &written) in branches.iter().zip(theirs) {
                is_same = is_same && self.is_same(read, written)?;
            }
            if is_same {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// The reasons that make a look at the other keywords useless.
fn type_or_values(read: &Node, written: Types) -> Option<Reasons> {
    let lacking = written.without(read.types);
    let cause = if let Some(keyword) = &read.unsupported {
        undecided(keyword)
    } else if let Some(keywords) = &read.unevaluated {
        undecided(match keywords.properties {
            Some(_) => "unevaluatedProperties",
            None => "unevaluatedItems",
        })
    } else if read.types == Types::NONE {
        "only the writer allows a value here".to_owned()
    } else if lacking != Types::NONE {
        format!(
            "the reader allows only {}, and the writer allows {lacking}",
            read.types
        )
    } else {
        read.values
            .as_ref()
            .map(|_| only_reader("one of a list of values"))?
    };
    Some(Reasons::of(cause))
}

fn only_reader(need: &str) -> String {
    format!("only the reader requires {need}")
}

fn undecided(keyword: &str) -> String {
    format!("the effect of the reader's `{keyword}` on the writer's values can't be judged")
}
