//! Whether a reader's JSON schema and a writer's have the same keywords all the way down.

use std::collections::HashMap;

use indexmap::IndexMap;

use super::{Id, JsonSchema};
use crate::error::Result;
use crate::limits::Budget;

pub(super) struct Sameness<'a> {
    reader: &'a JsonSchema,
    writer: &'a JsonSchema,
    heeds_meanings: bool,
    known: HashMap<(Id, Id), bool>,
}

impl<'a> Sameness<'a> {
    pub(super) fn new(
        reader: &'a JsonSchema,
        writer: &'a JsonSchema,
        heeds_meanings: bool,
    ) -> Self {
        Self {
            reader,
            writer,
            heeds_meanings,
            known: HashMap::new(),
        }
    }

    pub(super) fn holds(&mut self, reader: Id, writer: Id, budget: &mut Budget) -> Result<bool> {
        // Each pair that is reached, with the index of the one from which it was reached.
        let mut reached = IndexMap::from([((reader, writer), None)]);
        let mut next = 0;
        while let Some((&pair, _)) = reached.get_index(next) {
            let (read, written) = (&self.reader.nodes[pair.0], &self.writer.nodes[pair.1]);
            budget.spend(1 + read.shape.len().min(written.shape.len()) / 256)?;
            match self.known.get(&pair) {
                Some(true) => {}
                None if read.shape == written.shape
                    && !(self.heeds_meanings && read.conflict(written).is_some()) =>
                {
                    budget.spend(read.children.len())?;
                    for (&read, &written) in read.children.iter().zip(&written.children) {
                        reached.entry((read, written)).or_insert(Some(next));
                    }
                }
                _ => {
                    let mut index = Some(next);
                    while let Some((&pair, &parent)) = index.and_then(|i| reached.get_index(i)) {
                        self.known.insert(pair, false);
                        index = parent;
                    }
                    return Ok(false);
                }
            }
            next += 1;
        }
        self.known
            .extend(reached.into_keys().map(|pair| (pair, true)));
        Ok(true)
    }
}
