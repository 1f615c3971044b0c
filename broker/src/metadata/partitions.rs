//! The partitions of one topic.
//!
//! They are kept in a persistent tree. A change of one partition copies a few nodes of the tree, and
//! a comparison skips the nodes that both trees share. So both grow only with the logarithm of the
//! topic's size.

use std::ops::Index;
use std::sync::Arc;

use imbl::OrdMap;
use imbl::ordmap::{DiffItem, Values};
use imbl::shared_ptr::DefaultSharedPtr;

use super::topology::PartitionRegistration;

/// The registrations of a topic's partitions, by index.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Partitions(OrdMap<usize, Arc<PartitionRegistration>>);

impl Partitions {
    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn first(&self) -> Option<&Arc<PartitionRegistration>> {
        self.get(0)
    }

    pub fn get(&self, index: usize) -> Option<&Arc<PartitionRegistration>> {
        self.0.get(&index)
    }

    pub fn iter(&self) -> <&Self as IntoIterator>::IntoIter {
        self.0.values()
    }

    /// Replaces the registration of a partition that exists.
    pub(super) fn replace(&mut self, index: usize, registration: PartitionRegistration) {
        let before = self.0.insert(index, Arc::new(registration));
        assert!(before.is_some(), "partition {index} exists");
    }

    /// The partitions that are new or differ from those of an `earlier` state of the same topic.
    pub(super) fn changed_since<'a>(
        &'a self,
        earlier: &'a Self,
    ) -> impl Iterator<Item = (usize, &'a Arc<PartitionRegistration>)> {
        earlier.0.diff(&self.0).filter_map(|item| match item {
            DiffItem::Add(index, registration)
            | DiffItem::Update {
                new: (index, registration),
                ..
            } => Some((*index, registration)),
            // A topic never loses a partition.
            DiffItem::Remove(..) => None,
        })
    }
}

impl Index<usize> for Partitions {
    type Output = Arc<PartitionRegistration>;

    fn index(&self, index: usize) -> &Self::Output {
        &self.0[&index]
    }
}

impl<'a> IntoIterator for &'a Partitions {
    type Item = &'a Arc<PartitionRegistration>;
    type IntoIter = Values<'a, usize, Arc<PartitionRegistration>, DefaultSharedPtr>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl Extend<Arc<PartitionRegistration>> for Partitions {
    fn extend<I: IntoIterator<Item = Arc<PartitionRegistration>>>(&mut self, added: I) {
        let first = self.len();
        self.0.extend((first..).zip(added));
    }
}

impl FromIterator<Arc<PartitionRegistration>> for Partitions {
    fn from_iter<I: IntoIterator<Item = Arc<PartitionRegistration>>>(registrations: I) -> Self {
        let mut partitions = Self::default();
        partitions.extend(registrations);
        partitions
    }
}
