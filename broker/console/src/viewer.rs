//! What a page gets: the person who looks at it, and the cluster as they may see it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use chronik_base::io::clock::unix_ms;
use chronik_base::security::Principal;
use chronik_base::security::acl::AclOperation;
use chronik_base::security::authorizer::Resource;
use chronik_client::NetworkClient;
use futures::future::join_all;
use tokio::sync::Semaphore;

use crate::backend::{About, Backend, Caller, QueryError, SchemaRegistry};
use crate::facts::{
    Answer, Backups, Client, Cluster, Damage, Event, Forbidden, Gathered, GroupLag, History,
    Mirror, MissingNode, NodeStatus, PartitionSelection, PartitionStatus, Position, Query, Refusal,
    Span, Subject, TopicStatus, merge_events, merge_refusals,
};

/// A node that is silent for this long is named as missing, and the rest is shown.
pub const NODE_TIMEOUT: Duration = Duration::from_secs(1);

/// The person behind one HTTP request. Each method that returns [`Gathered`] sends one query to each
/// node, all at once.
pub struct Viewer {
    pub about: About,
    /// Whether the console refuses changes to this person. Such requests never reach a page.
    pub read_only: bool,
    /// Whether the person has a session.
    pub can_log_out: bool,
    /// Its requests are the person's. Its connections end with the HTTP request.
    pub client: Arc<NetworkClient>,
    /// The steps of searches that may run on this node, for all viewers together.
    pub search_steps: Arc<Semaphore>,
    pub(crate) caller: Caller,
    pub(crate) backend: Arc<dyn Backend>,
}

/// Asks the nodes at once, and waits for each for [`NODE_TIMEOUT`].
pub async fn ask_each<T, E: ToString, F: Future<Output = Result<T, E>>>(
    nodes: impl IntoIterator<Item = i32>,
    ask: impl Fn(i32) -> F,
) -> Gathered<Vec<(i32, T)>> {
    let asked = nodes.into_iter().map(|node| {
        let answer = tokio::time::timeout(NODE_TIMEOUT, ask(node));
        async move { (node, answer.await) }
    });
    let (mut value, mut missing) = (Vec::new(), Vec::new());
    for (node, answer) in join_all(asked.collect::<Vec<_>>()).await {
        let silent = || format!("it did not answer within {} s", NODE_TIMEOUT.as_secs());
        match answer.map_or_else(|_| Err(silent()), |it| it.map_err(|why| why.to_string())) {
            Ok(answer) => value.push((node, answer)),
            Err(reason) => missing.push(MissingNode { node, reason }),
        }
    }
    Gathered { value, missing }
}

/// Returns a function that takes the content out of one kind of [`Answer`].
macro_rules! content_of {
    ($kind:ident) => {
        |answer| match answer {
            Answer::$kind(content) => Some(content),
            _ => None,
        }
    };
}

impl Viewer {
    pub fn principal(&self) -> &Principal {
        &self.caller.principal
    }

    /// The person's own principal, and then those of the groups.
    pub fn principals(&self) -> impl Iterator<Item = &Principal> {
        std::iter::once(self.principal()).chain(self.caller.groups.as_slice())
    }

    /// Whether the ACLs allow an operation, to disable buttons. It costs no request.
    pub fn allows(&self, operation: AclOperation, resource: Resource<'_>) -> bool {
        self.backend.allows(&self.caller, operation, resource)
    }

    /// `None` if there is none.
    pub(crate) fn schema_registry(&self) -> Option<SchemaRegistry> {
        self.backend.schema_registry(&self.caller)
    }

    /// The nodes, partition counts, reassignments and drains, from this node's metadata.
    pub async fn cluster(&self) -> Result<Cluster, Forbidden> {
        let answer = self
            .backend
            .ask(self.about.node, &self.caller, &Query::Cluster);
        match answer.await {
            Ok(Answer::Cluster(cluster)) => Ok(cluster),
            // This node has its metadata, so only the permission can be missing.
            _ => Err(Forbidden(AclOperation::Describe)),
        }
    }

    /// The damaged replicas; none for those who may not describe the cluster.
    pub async fn damage(&self) -> Vec<Damage> {
        self.cluster().await.map_or_default(|it| it.damage)
    }

    /// The state of the cluster's backups. `None` without an object store.
    pub async fn backups(&self) -> Result<Option<Backups>, Forbidden> {
        let answer = self
            .backend
            .ask(self.about.node, &self.caller, &Query::Backups);
        match answer.await {
            Ok(Answer::Backups(backups)) => Ok(backups),
            _ => Err(Forbidden(AclOperation::Describe)),
        }
    }

    /// The mirrors of other clusters, or why they can't be described now.
    pub async fn mirrors(&self) -> Result<Result<Vec<Mirror>, String>, Forbidden> {
        let answer = self
            .backend
            .ask(self.about.node, &self.caller, &Query::Mirrors);
        match answer.await {
            Ok(Answer::Mirrors(mirrors)) => Ok(mirrors),
            _ => Err(Forbidden(AclOperation::Alter)),
        }
    }

    /// What each node says about itself, by id.
    pub async fn nodes(&self) -> Result<Gathered<BTreeMap<i32, NodeStatus>>, Forbidden> {
        let answers = self.gather_checked(Query::Node, content_of!(Node)).await?;
        Ok(answers.map(BTreeMap::from_iter))
    }

    /// The rates and sizes of all topics, or of one, by name.
    pub async fn topics(&self, only: Option<&str>) -> Gathered<BTreeMap<String, TopicStatus>> {
        let query = Query::Topics(only.map(str::to_owned));
        self.gather(query, content_of!(Topics)).await.map(|nodes| {
            let mut topics: BTreeMap<_, TopicStatus> = BTreeMap::new();
            for (name, status) in flatten(nodes) {
                *topics.entry(name).or_default() += status;
            }
            topics
        })
    }

    /// The offsets of partitions and of their followers, by topic and index. A partition without a
    /// leader is missing.
    pub async fn partitions(
        &self,
        selection: PartitionSelection,
    ) -> Result<Gathered<BTreeMap<(String, i32), PartitionStatus>>, Forbidden> {
        let answers = self.gather_checked(Query::Partitions(selection), content_of!(Partitions));
        let keyed = |it: PartitionStatus| ((it.topic.clone(), it.partition), it);
        let answers = answers.await?.map(flatten);
        Ok(answers.map(|all| all.into_iter().map(keyed).collect()))
    }

    /// The lags of all groups, or those of the named ones with their partitions, by group id.
    pub async fn group_lags(
        &self,
        only: Option<&[String]>,
    ) -> Gathered<BTreeMap<String, GroupLag>> {
        let query = Query::GroupLags(only.map(<[_]>::to_vec));
        let answers = self.gather(query, content_of!(GroupLags)).await;
        answers.map(|nodes| {
            // While a coordinator moves, the newer measurement counts.
            let mut lags = flatten(nodes);
            lags.sort_by_key(|it| it.time_ms);
            lags.into_iter().map(|it| (it.group.clone(), it)).collect()
        })
    }

    /// The age of the first batch at each position in milliseconds, or 0 at the end of a partition.
    /// Unknown ones are missing. This may read the disk, so it is for visible rows only.
    pub async fn lag_ages(&self, positions: Vec<Position>) -> Gathered<BTreeMap<Position, u64>> {
        if positions.is_empty() {
            return Gathered::default();
        }
        let answers = self.gather(Query::LagAges(positions), content_of!(LagAges));
        answers.await.map(flatten).map(BTreeMap::from_iter)
    }

    /// The history of each subject, in their order. Only [`Subject::Nodes`] can be forbidden.
    pub async fn history(
        &self,
        subjects: &[Subject],
        span: Span,
    ) -> Result<Gathered<Vec<History>>, Forbidden> {
        let query = Query::History(subjects.to_vec(), span);
        let answers = self.gather_checked(query, content_of!(History)).await?;
        let now_ms = unix_ms(SystemTime::now());
        Ok(answers.map(|mut nodes| {
            let history = |(index, subject)| {
                let series = nodes.iter_mut().filter_map(|(node, all)| {
                    let series: &mut Option<_> = all.get_mut(index)?;
                    Some((*node, series.take()?))
                });
                History::new(subject, span, now_ms, &series.collect::<Vec<_>>())
            };
            subjects.iter().enumerate().map(history).collect()
        }))
    }

    /// The newest events, the newest first.
    pub async fn events(&self, limit: usize) -> Result<Gathered<Vec<Event>>, Forbidden> {
        let answers = self.gather_checked(Query::Events(limit), content_of!(Events));
        Ok(answers.await?.map(|it| merge_events(flatten(it), limit)))
    }

    /// All clients, or those that write or read one topic. Each node reports its busiest 5,000.
    pub async fn clients(&self, topic: Option<&str>) -> Result<Gathered<Vec<Client>>, Forbidden> {
        let query = Query::Clients(topic.map(str::to_owned));
        let answers = self.gather_checked(query, content_of!(Clients)).await?;
        Ok(answers.map(flatten))
    }

    /// The last 1,000 refusals of each node, the latest first.
    pub async fn refusals(&self) -> Result<Gathered<Vec<Refusal>>, Forbidden> {
        let answers = self.gather_checked(Query::Refusals, content_of!(Refusals));
        Ok(answers.await?.map(flatten).map(merge_refusals))
    }

    /// Each node checks the permission itself. This check only tells a denial from an outage.
    async fn gather_checked<T>(
        &self,
        query: Query,
        content: fn(Answer) -> Option<T>,
    ) -> Result<Gathered<Vec<(i32, T)>>, Forbidden> {
        match query.cluster_operation() {
            Some(needed) if !self.allows(needed, Resource::Cluster) => Err(Forbidden(needed)),
            _ => Ok(self.gather(query, content).await),
        }
    }

    async fn gather<T>(
        &self,
        query: Query,
        content: fn(Answer) -> Option<T>,
    ) -> Gathered<Vec<(i32, T)>> {
        let query = &query;
        ask_each(self.backend.nodes(), |node| async move {
            match self.backend.ask(node, &self.caller, query).await {
                Ok(answer) => content(answer).ok_or_else(|| "its answer is invalid".to_owned()),
                Err(QueryError::Forbidden(why)) => Err(why.to_string()),
                Err(QueryError::Unavailable(why)) => Err(why),
            }
        })
        .await
    }
}

fn flatten<T>(nodes: Vec<(i32, Vec<T>)>) -> Vec<T> {
    nodes.into_iter().flat_map(|(_, items)| items).collect()
}
