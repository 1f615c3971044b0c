//! Creates, changes and deletes topics. A request is checked as a whole before anything changes.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use chronik_base::ids::{NodeId, PartitionIndex, TopicId};
use chronik_base::io::blocking;
use chronik_config::Settings;
use chronik_config::check::{ConfigOverrides, check_topic};
use chronik_config::topic_rules::{PolicyViolation, TopicRules};
use chronik_coordinator::name_pattern::NameMatcher;
use chronik_core::metadata::placement::{MAX_NEW_PARTITIONS, Replication, place_in};
use chronik_core::metadata::spread::Standing;
use chronik_core::metadata::topic_names::{
    CLUSTER_METADATA, check_collision, check_name, is_internal,
};
use chronik_core::metadata::{
    Command, ConfigResource, FullDisks, Image, Move, NewTopic, Refused, Topic,
};
use tonic::Status;

use super::partition_requests::MAX_MOVES_PER_COMMAND;
use super::proto::{
    ApplyTopicRequest, ApplyTopicResponse, DeleteTopicRequest, DeleteTopicResponse,
};
use super::refusal::{invalid, mirror_topic_refusal, policy_violation, refusal};
use super::replica_plan::{CandidateNode, plan_replicas};
use super::service::AdminService;

impl AdminService {
    pub(super) async fn create_or_change_topic(
        &self,
        request: ApplyTopicRequest,
    ) -> Result<ApplyTopicResponse, Status> {
        let (name, epoch) = (request.topic.clone(), request.operator_epoch);
        let attempt = format!("apply topic {name}");
        check_topic_name(&attempt, &name)?;
        let planner = TopicPlanner {
            image: self.latest_image(&attempt, epoch).await?,
            settings: Arc::clone(&self.options.settings),
            full_disks: self.options.metadata.full_disks(),
            attempt: attempt.clone(),
            request,
        };
        check_not_mirrored(&attempt, &planner.image, &name)?;
        check_not_kept(&attempt, &planner.settings, &planner.image, &name)?;
        let created = planner.image.topic(&name).is_none();
        let commands = blocking(move || planner.commands()).await?;
        let changed = !commands.is_empty();
        for command in commands {
            if matches!(command, Command::BeginReassignment(_)) {
                let outcomes = self.propose_each(&attempt, epoch, command).await?;
                let all: Result<(), Refused> = outcomes.into_iter().collect();
                all.map_err(|why| refusal(&attempt, why))?;
            } else {
                self.propose(&attempt, epoch, command).await?;
            }
        }
        let image = self.image();
        let topic = image
            .topic(&name)
            .ok_or_else(|| refusal(&attempt, Refused::UnknownTopic))?;
        let reassigning = topic
            .partitions
            .iter()
            .filter(|it| it.reassignment.is_some());
        Ok(ApplyTopicResponse {
            topic_id: URL_SAFE_NO_PAD.encode(topic.id.to_bytes()),
            partitions: topic.partitions.len() as u32,
            replication_factor: topic.replication_factor() as u32,
            reassigning: reassigning.count() as u32,
            created,
            changed,
        })
    }

    /// Checks and places a topic that is not in `image`.
    pub(super) async fn plan_new_topic(
        &self,
        attempt: &str,
        image: Arc<Image>,
        request: ApplyTopicRequest,
    ) -> Result<NewTopic, Status> {
        let planner = TopicPlanner {
            image,
            settings: Arc::clone(&self.options.settings),
            full_disks: self.options.metadata.full_disks(),
            attempt: attempt.to_owned(),
            request,
        };
        blocking(move || planner.new_topic()).await
    }

    pub(super) async fn delete_topic_if_present(
        &self,
        request: DeleteTopicRequest,
    ) -> Result<DeleteTopicResponse, Status> {
        let attempt = format!("delete topic {}", request.topic);
        check_topic_name(&attempt, &request.topic)?;
        let parse = |text: String| {
            parse_topic_id(&text)
                .ok_or_else(|| invalid(&attempt, format!("{text:?} is not a topic id")))
        };
        let id = request.topic_id.map(parse).transpose()?;
        let image = self.latest_image(&attempt, request.operator_epoch).await?;
        let topic = image.topic(&request.topic);
        let Some(topic) = topic.filter(|topic| id.is_none_or(|id| id == topic.id)) else {
            return Ok(DeleteTopicResponse { deleted: false });
        };
        check_not_mirrored(&attempt, &image, &request.topic)?;
        check_not_kept(&attempt, &self.options.settings, &image, &request.topic)?;
        if !self.options.settings.broker(&image).delete_topic_enable {
            return Err(Status::failed_precondition(format!(
                "{attempt}: delete.topic.enable is false"
            )));
        }
        let protection = self
            .options
            .settings
            .check_not_protected(&image, &topic.name);
        protection.map_err(|why| policy_violation(&attempt, &why))?;
        let command = Command::DeleteTopic(topic.id);
        match self
            .try_propose(&attempt, request.operator_epoch, command)
            .await?
        {
            Ok(_) => Ok(DeleteTopicResponse { deleted: true }),
            // Another request has deleted it in the meantime.
            Err(Refused::UnknownTopic) => Ok(DeleteTopicResponse { deleted: false }),
            Err(why) => Err(refusal(&attempt, why)),
        }
    }
}

pub(super) fn check_not_kept(
    attempt: &str,
    settings: &Settings,
    image: &Image,
    name: &str,
) -> Result<(), Status> {
    if settings.is_kept_by_registry(image, name) {
        return Err(invalid(
            attempt,
            "the schema registry is on, and manages this topic",
        ));
    }
    Ok(())
}

pub(super) fn check_topic_name(attempt: &str, name: &str) -> Result<(), Status> {
    if is_internal(name) || name == CLUSTER_METADATA {
        return Err(invalid(
            attempt,
            "it is an internal topic, which the brokers manage",
        ));
    }
    check_name(name).map_err(|why| invalid(attempt, why))
}

/// Mirroring rule 12: a mirror manages its topics until their promotion, and reserves the names of those
/// that it has yet to create.
pub(super) fn check_not_mirrored(attempt: &str, image: &Image, name: &str) -> Result<(), Status> {
    let mirror = if let Some(topic) = image.topic(name) {
        let record = image.mirror_topic(topic.id).filter(|it| !it.is_stopped());
        record.map(|record| &record.mirror)
    } else {
        let includes = |filter| NameMatcher::new(filter).is_ok_and(|it| it.matches(name));
        let mut active = image.mirrors().filter(|mirror| mirror.is_active());
        let mirror = active.find(|mirror| includes(&mirror.spec.topics));
        mirror.map(|mirror| &mirror.name)
    };
    mirror.map_or(Ok(()), |mirror| {
        Err(mirror_topic_refusal(format!(
            "{attempt}: mirror {mirror} includes topic {name}, so the request waits for promotion; see: chronik mirror describe {mirror}"
        )))
    })
}

fn parse_topic_id(text: &str) -> Option<TopicId> {
    TopicId::from_bytes(URL_SAFE_NO_PAD.decode(text).ok()?.try_into().ok()?)
}

/// Finds the commands that make a topic what a request describes.
struct TopicPlanner {
    request: ApplyTopicRequest,
    attempt: String,
    image: Arc<Image>,
    settings: Arc<Settings>,
    full_disks: Arc<FullDisks>,
}

impl TopicPlanner {
    fn commands(&self) -> Result<Vec<Command>, Status> {
        if self.request.partitions == Some(0) {
            return Err(invalid(&self.attempt, "a topic needs at least 1 partition"));
        }
        if self.request.replication_factor == Some(0) {
            return Err(invalid(
                &self.attempt,
                "a partition needs at least 1 replica",
            ));
        }
        let Some(topic) = self.image.topic(&self.request.topic) else {
            let has_default_replicas = self.request.replication_factor.is_none()
                && self.settings.layers(&self.image).has_default_replicas();
            let topic = self.new_topic()?;
            return Ok(vec![self.image.creation_of(topic, has_default_replicas)]);
        };
        let mut commands = Vec::from_iter(self.config_change(topic)?);
        commands.extend(self.new_partitions(topic)?);
        let moves = self.moves(topic)?;
        let chunks = moves.chunks(MAX_MOVES_PER_COMMAND);
        commands.extend(chunks.map(|moves| Command::BeginReassignment(moves.to_vec())));
        Ok(commands)
    }

    fn check_rules(
        &self,
        check: impl FnOnce(&TopicRules<'_>) -> Result<(), PolicyViolation>,
    ) -> Result<(), Status> {
        check(&self.settings.topic_rules(&self.image, &self.request.topic))
            .map_err(|why| policy_violation(&self.attempt, &why))
    }

    fn new_topic(&self) -> Result<NewTopic, Status> {
        let request = &self.request;
        check_collision(&self.image, &request.topic).map_err(|why| invalid(&self.attempt, why))?;
        let configs = self.wanted_configs(&ConfigOverrides::new())?;
        let defaults = self.settings.broker(&self.image);
        let or_default = |given: Option<u32>, default: i32| {
            given.map_or(default.max(0) as usize, |given| given as usize)
        };
        let factor = or_default(
            request.replication_factor,
            defaults.default_replication_factor,
        );
        let own = configs.iter().map(|(name, value)| (&**name, &**value));
        let topic = NewTopic {
            name: request.topic.clone(),
            id: TopicId::random(),
            assignment: self.place(
                or_default(request.partitions, defaults.num_partitions),
                Replication::of_new_topic(&self.image, own, factor),
            )?,
            configs: configs.into_iter().collect(),
        };
        self.check_rules(|rules| rules.check_new(&topic))?;
        Ok(topic)
    }

    /// The topic's settings after the request.
    fn wanted_configs(&self, current: &ConfigOverrides) -> Result<ConfigOverrides, Status> {
        let mut configs = current.clone();
        for name in &self.request.reset {
            if self.request.configs.contains_key(name) {
                let why = format!("the request both sets and resets {name}; do only one");
                return Err(invalid(&self.attempt, why));
            }
            configs.remove(name);
        }
        configs.extend(self.request.configs.clone());
        let layers = self.settings.layers(&self.image);
        check_topic(&layers, &self.request.topic, current, &configs)
            .map_err(|why| invalid(&self.attempt, why))?;
        Ok(configs)
    }

    fn config_change(&self, topic: &Topic) -> Result<Option<Command>, Status> {
        let resource = ConfigResource::Topic(Arc::clone(&topic.name));
        let current = super::configs::overrides(&self.image, &resource);
        let wanted = self.wanted_configs(&current)?;
        self.check_rules(|rules| rules.check_settings(&current, &wanted))?;
        let changes = super::configs::difference(&current, &wanted);
        Ok((!changes.is_empty()).then_some(Command::SetConfigs { resource, changes }))
    }

    fn new_partitions(&self, topic: &Topic) -> Result<Option<Command>, Status> {
        let existing = topic.partitions.len();
        let wanted = self.request.partitions.map_or(existing, |it| it as usize);
        if wanted < existing && !self.request.keep_surplus_partitions {
            let why = format!(
                "it has {existing} partitions, and partitions can't be removed; ask for {existing} or more"
            );
            return Err(invalid(&self.attempt, why));
        }
        if wanted <= existing {
            return Ok(None);
        }
        self.check_rules(|rules| rules.check_partitions(wanted))?;
        let replicas = self.request.replication_factor;
        let replicas = replicas.map_or_else(|| topic.replication_factor(), |it| it as usize);
        let replicas = Replication::of_topic(&self.image, &topic.name, replicas);
        Ok(Some(Command::CreatePartitions {
            topic: topic.id,
            existing: PartitionIndex::new(existing as i32),
            assignment: self.place(wanted - existing, replicas)?,
        }))
    }

    fn place(&self, partitions: usize, replicas: Replication) -> Result<Vec<Vec<NodeId>>, Status> {
        if partitions as i64 > MAX_NEW_PARTITIONS {
            let why = format!("a request can create at most {MAX_NEW_PARTITIONS} partitions");
            return Err(invalid(&self.attempt, why));
        }
        place_in(
            &self.image,
            &self.full_disks,
            partitions,
            replicas,
            rand::random::<u32>() as usize,
        )
        .map_err(|why| Status::failed_precondition(format!("{}: {why}", self.attempt)))
    }

    /// The moves of the partitions that have another number of replicas than the requested one.
    fn moves(&self, topic: &Topic) -> Result<Vec<Move>, Status> {
        let Some(wanted) = self.request.replication_factor.map(|it| it as usize) else {
            return Ok(vec![]);
        };
        if topic
            .partitions
            .iter()
            .all(|it| it.target().len() == wanted)
        {
            return Ok(vec![]);
        }
        let most = topic.partitions.iter().map(|it| it.target().len()).max();
        self.check_rules(|rules| rules.check_replicas(most.unwrap_or(0), wanted))?;
        // A node that restarts keeps its replicas.
        let candidates = self.image.nodes_for_replicas().map(|node| CandidateNode {
            node: node.id.get(),
            rack: node.rack.as_deref().map(str::to_owned),
            standing: Standing {
                is_away: node.fenced,
                is_avoided: self.full_disks.contains(&node.id),
            },
        });
        let current: Vec<Vec<i32>> = topic
            .partitions
            .iter()
            .map(|it| it.target().iter().map(|node| node.get()).collect())
            .collect();
        let planned = plan_replicas(&current, &candidates.collect::<Vec<_>>(), Some(wanted))
            .map_err(|why| Status::failed_precondition(format!("{}: {why}", self.attempt)))?;
        let moves = topic
            .indexed()
            .zip(planned)
            .filter(|((_, registration), _)| registration.target().len() != wanted)
            .map(|((partition, registration), target)| Move {
                partition,
                target: target.into_iter().map(NodeId::new).collect(),
                partition_epoch: Some(registration.partition_epoch),
            });
        Ok(moves.collect())
    }
}
