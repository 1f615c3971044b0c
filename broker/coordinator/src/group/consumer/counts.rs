//! A set that counts how often each item was added.

use std::borrow::Borrow;
use std::collections::BTreeMap;

#[derive(Debug)]
pub(super) struct Counts<T>(BTreeMap<T, usize>);

impl<T> Default for Counts<T> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<T: Ord + Clone + 'static> Counts<T> {
    pub(super) fn add<'a>(&mut self, items: impl IntoIterator<Item = &'a T>) {
        for item in items {
            *self.0.entry(item.clone()).or_default() += 1;
        }
    }

    pub(super) fn remove<'a>(&mut self, items: impl IntoIterator<Item = &'a T>) {
        for item in items {
            let count = self
                .0
                .get_mut(item)
                .expect("only what was added is removed");
            *count -= 1;
            if *count == 0 {
                self.0.remove(item);
            }
        }
    }

    pub(super) fn count<Q: Ord + ?Sized>(&self, item: &Q) -> usize
    where
        T: Borrow<Q>,
    {
        self.0.get(item).copied().unwrap_or(0)
    }

    pub(super) fn contains<Q: Ord + ?Sized>(&self, item: &Q) -> bool
    where
        T: Borrow<Q>,
    {
        self.0.contains_key(item)
    }

    /// Each item once, in order.
    pub(super) fn iter(&self) -> impl Iterator<Item = &T> {
        self.0.keys()
    }
}
