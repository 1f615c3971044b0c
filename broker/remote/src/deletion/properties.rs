//! Checks the plans of rule 14 against a model of a cluster, in which puts, commits and deletions are
//! late by any time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_base::ids::{LeaderEpoch, Offset, TopicId, TopicPartition};
use chronik_base::testing::short_or_long;
use chronik_core::metadata::testing::Cluster;
use chronik_core::metadata::topic_names::OFFSETS_TOPIC;
use chronik_core::metadata::{
    Command, Image, ManifestLocation, ObjectId, Outcome, RemoteChange, RemoteCommit, RemoteLog,
    Timeline,
};
use proptest::prelude::*;
use proptest::sample::Index;

use super::plan::{DeletionDecision, Plan};
use crate::keys;
use crate::proof::{Garbage, ObjectReason, References};

const TOPICS: [&str; 3] = [OFFSETS_TOPIC, "a", "b"];

type Key = (TopicPartition, ObjectId);

#[derive(Debug, Clone)]
enum Event {
    /// A leader writes objects, the last with a manifest that drops some of the earlier ones.
    Upload {
        topic: usize,
        objects: u64,
        dropped: u8,
    },
    /// The commit of an upload reaches Raft, which may refuse it.
    Commit(Index),
    /// An upload fails, and its objects arrive later.
    Fail(Index),
    LatePut(Index),
    Elect,
    /// The cluster gives up the objects of a topic (rule 16).
    Drop(usize),
    DeleteOrCreate(usize),
    /// The first step of a backup ends.
    TakeOffsets,
    Backup {
        is_complete: bool,
    },
    Expire(Index),
    ListTopics,
    /// A controller plans a round with the last backup, if that is newer than the listing of the topics.
    Plan,
    /// Some controller, maybe a long deposed one, lists and deletes by its plan.
    Sweep(Index),
}

fn events() -> impl Strategy<Value = Vec<Event>> {
    let topic = || 0..TOPICS.len();
    let event = prop_oneof![
        8 => (topic(), 1..4_u64, prop_oneof![Just(0), any::<u8>()])
            .prop_map(|(topic, objects, dropped)| Event::Upload { topic, objects, dropped }),
        8 => any::<Index>().prop_map(Event::Commit),
        1 => any::<Index>().prop_map(Event::Fail),
        1 => any::<Index>().prop_map(Event::LatePut),
        2 => Just(Event::Elect),
        1 => topic().prop_map(Event::Drop),
        1 => topic().prop_map(Event::DeleteOrCreate),
        2 => Just(Event::TakeOffsets),
        4 => any::<bool>().prop_map(|is_complete| Event::Backup { is_complete }),
        4 => any::<Index>().prop_map(Event::Expire),
        2 => Just(Event::ListTopics),
        3 => Just(Event::Plan),
        4 => any::<Index>().prop_map(Event::Sweep),
    ];
    prop::collection::vec(event, 20..150)
}

struct Upload {
    commit: RemoteCommit,
    objects: Vec<Key>,
}

struct Model {
    cluster: Cluster,
    bucket: BTreeSet<Key>,
    /// What each manifest names.
    manifests: BTreeMap<Key, BTreeSet<ObjectId>>,
    uploads: Vec<Upload>,
    late_puts: Vec<Key>,
    next_number: u64,
    /// The metadata after the first step of the running backup.
    offsets: Option<Arc<Image>>,
    /// Oldest first.
    kept: Vec<Image>,
    listed_topics: BTreeSet<TopicId>,
    /// The metadata at the end of the last backup, if that came after the listing.
    present: Option<Arc<Image>>,
    plans: Vec<(Plan, References)>,
}

fn take<T>(items: &mut Vec<T>, index: Index) -> Option<T> {
    (!items.is_empty()).then(|| items.remove(index.index(items.len())))
}

impl Model {
    fn new() -> Self {
        let mut cluster = Cluster::of(1);
        cluster.own_store();
        let mut model = Self {
            cluster,
            bucket: BTreeSet::new(),
            manifests: BTreeMap::new(),
            uploads: Vec::new(),
            late_puts: Vec::new(),
            next_number: 0,
            offsets: None,
            kept: Vec::new(),
            listed_topics: BTreeSet::new(),
            present: None,
            plans: Vec::new(),
        };
        for topic in 0..TOPICS.len() {
            model.apply(&Event::DeleteOrCreate(topic));
        }
        model
    }

    fn number(&mut self) -> u64 {
        self.next_number += 1;
        self.next_number
    }

    /// A change of a topic's partition by its present leader, with the present manifest.
    fn commit_of(
        &self,
        topic: usize,
        change: impl FnOnce(Option<ObjectId>) -> RemoteChange,
    ) -> Option<RemoteCommit> {
        let image = self.cluster.image();
        let (partition, registration) = image.topic(TOPICS[topic])?.indexed().next()?;
        let previous = image
            .remote_log(&partition)
            .and_then(RemoteLog::manifest_object);
        Some(RemoteCommit {
            partition,
            leader_epoch: registration.leader_epoch,
            change: change(previous),
        })
    }

    fn upload(&mut self, topic: usize, objects: u64, dropped: u8) {
        let mut previous = None;
        let Some(mut commit) = self.commit_of(topic, |it| {
            previous = it;
            RemoteChange::Recovered
        }) else {
            return;
        };
        let partition = commit.partition;
        let new: Vec<ObjectId> = (0..objects)
            .map(|_| ObjectId {
                timeline: Timeline::FIRST,
                leader_epoch: commit.leader_epoch,
                sequence: self.number(),
                slot: None,
            })
            .collect();
        let earlier = previous
            .iter()
            .flat_map(|id| &self.manifests[&(partition, *id)]);
        let earlier = earlier.filter(|id| dropped & (1 << (id.sequence % 8)) == 0);
        let named = earlier.chain(&new).copied().collect();
        let object = new[new.len() - 1];
        self.manifests.insert((partition, object), named);
        let manifest = Some(ManifestLocation {
            object,
            position: 0,
            len: 1,
        });
        let log = RemoteLog {
            manifest,
            ..RemoteLog::EMPTY
        };
        commit.change = RemoteChange::Upload { previous, log };
        let objects: Vec<Key> = new.into_iter().map(|id| (partition, id)).collect();
        self.bucket.extend(&objects);
        self.uploads.push(Upload { commit, objects });
    }

    fn commit(&mut self, commit: RemoteCommit) {
        let outcome = self.cluster.apply(Command::CommitRemoteLogs(vec![commit]));
        assert!(matches!(outcome, Outcome::Partitions(_)), "{outcome:?}");
    }

    fn apply(&mut self, event: &Event) {
        match *event {
            Event::Upload {
                topic,
                objects,
                dropped,
            } => self.upload(topic, objects, dropped),
            Event::Commit(index) => {
                if let Some(upload) = take(&mut self.uploads, index) {
                    self.commit(upload.commit);
                }
            }
            Event::Fail(index) => {
                for key in take(&mut self.uploads, index)
                    .into_iter()
                    .flat_map(|it| it.objects)
                {
                    self.bucket.remove(&key);
                    self.late_puts.push(key);
                }
            }
            Event::LatePut(index) => self.bucket.extend(take(&mut self.late_puts, index)),
            Event::Elect => {
                self.cluster.fence(0);
                self.cluster.unfence(0);
            }
            Event::Drop(topic) => {
                let log_start = Offset::FIRST;
                let drop = |previous| RemoteChange::Drop {
                    previous,
                    log_start,
                };
                if let Some(commit) = self.commit_of(topic, drop) {
                    self.commit(commit);
                }
            }
            Event::DeleteOrCreate(topic) => {
                if let Some(topic) = self.cluster.image().topic(TOPICS[topic]) {
                    self.cluster.done(Command::DeleteTopic(topic.id));
                } else {
                    let id = self.number().into();
                    self.cluster.create(TOPICS[topic], id, &[&[0]], 1);
                }
            }
            Event::TakeOffsets => {
                self.offsets.get_or_insert_with(|| self.cluster.image());
            }
            Event::Backup { is_complete } => {
                let image = self.cluster.image();
                let fresh = self.offsets.take().unwrap_or_else(|| image.clone());
                let offsets = if is_complete {
                    Some(&*fresh)
                } else {
                    self.kept.last()
                };
                self.kept.push(image.with_group_offsets_of(offsets));
                self.present = Some(image);
            }
            Event::Expire(index) => {
                let newest = self.kept.pop();
                take(&mut self.kept, index);
                self.kept.extend(newest);
            }
            Event::ListTopics => {
                self.listed_topics = self.bucket.iter().map(|(id, _)| id.topic).collect();
                self.present = None;
            }
            Event::Plan => {
                if let Some(present) = self.present.clone() {
                    let mut references = References::new(Timeline::FIRST, present.clone());
                    let mut plan = Plan::new(Timeline::FIRST, self.listed_topics.clone(), present);
                    for image in &self.kept {
                        plan.keep(image);
                        references.add(image);
                    }
                    self.plans.push((plan, references));
                }
            }
            Event::Sweep(index) => {
                if !self.plans.is_empty() {
                    self.sweep(index.index(self.plans.len()));
                }
            }
        }
    }

    fn sweep(&mut self, plan: usize) {
        let (plan, references) = &self.plans[plan];
        self.bucket.retain(|&(partition, id)| {
            let reason = match plan.decide(partition, id) {
                DeletionDecision::Keep => return true,
                DeletionDecision::DeleteWithTopic => ObjectReason::TopicDeleted(references),
                DeletionDecision::DeleteOrphan => ObjectReason::FailedUpload(references),
                DeletionDecision::DeleteUnlessNamedBy(at) => {
                    let named = &self.manifests[&(partition, at.object)];
                    if named.contains(&id) {
                        return true;
                    }
                    ObjectReason::Replaced {
                        references,
                        manifest: at.object,
                        named,
                    }
                }
            };
            let proven = Garbage::new(keys::log_object(partition, id), 0, reason);
            proven.expect("the check agrees with the plan");
            false
        });
    }

    /// The objects that the kept backups and the present metadata name.
    fn needed(&self) -> BTreeSet<Key> {
        let present = self.cluster.image();
        let logs = self
            .kept
            .iter()
            .chain([&*present])
            .flat_map(Image::remote_logs);
        let manifests =
            logs.filter_map(|(partition, log)| Some((partition, log.manifest_object()?)));
        let named =
            manifests.flat_map(|key| self.manifests[&key].iter().map(move |id| (key.0, *id)));
        named.collect()
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(short_or_long(200, 20_000)))]

    #[test]
    fn rule_14_nothing_that_is_needed_is_deleted_and_no_orphan_remains(events in events()) {
        let mut model = Model::new();
        for (step, event) in events.iter().enumerate() {
            model.apply(event);
            let needed = model.needed();
            let lost: Vec<_> = needed.difference(&model.bucket).collect();
            prop_assert!(lost.is_empty(), "step {}: {:?}", step, lost);
        }

        // The partitions go idle in a new epoch, all puts arrive, and the backups expire.
        model.apply(&Event::Elect);
        model.bucket.extend(std::mem::take(&mut model.late_puts));
        model.kept.clear();
        model.offsets = None;
        for event in [Event::ListTopics, Event::Backup { is_complete: true }, Event::Plan] {
            model.apply(&event);
        }
        model.sweep(model.plans.len() - 1);
        prop_assert_eq!(&model.bucket, &model.needed());
    }
}

#[test]
fn rule_21_the_objects_of_the_source_go_and_those_of_a_later_timeline_stay() {
    let model = Model::new();
    let partition = model.cluster.first_partition_of("a");
    let [source, own, later] = [1, 2, 3].map(|number| Timeline::new(number).expect("not 0"));
    let plan = Plan::new(own, BTreeSet::new(), model.cluster.image());
    let decide = |timeline| {
        let object = ObjectId {
            timeline,
            leader_epoch: LeaderEpoch::new(9),
            sequence: 0,
            slot: None,
        };
        plan.decide(partition, object)
    };
    assert_eq!(
        [source, own, later].map(decide),
        [
            DeletionDecision::DeleteOrphan,
            DeletionDecision::Keep,
            DeletionDecision::Keep
        ]
    );
}
