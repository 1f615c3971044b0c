//! Answers the console's queries about this node. `Query::cluster_operation` says what each needs.

mod backups;
mod clients;
mod cluster;
mod mirrors;
mod partitions;

use chronik_base::security::authorizer::Resource;
use chronik_console::backend::Caller;
use chronik_console::facts::{
    Answer, Forbidden, GroupLag, MAX_QUERY_ITEMS, MAX_SUBJECTS, Query, Series, Span, Subject,
    TopicLag,
};

use super::NodeBackend;
use super::lags::{Lags, total};
use super::rights::Rights;

impl NodeBackend {
    pub(super) async fn answer(&self, caller: &Caller, query: &Query) -> Result<Answer, Forbidden> {
        let rights = &self.rights(caller);
        if let Some(needed) = query.cluster_operation()
            && !rights.allows(needed, Resource::Cluster)
        {
            return Err(Forbidden(needed));
        }
        Ok(match query {
            Query::Cluster => Answer::Cluster(self.cluster(rights)),
            Query::Node => Answer::Node(self.node_status()),
            Query::Topics(only) => Answer::Topics(self.topics(rights, only.as_deref())),
            Query::Partitions(selection) => Answer::Partitions(self.partitions(rights, selection)),
            Query::GroupLags(only) => {
                let lags = self.lags.current().await;
                Answer::GroupLags(visible_lags(&lags, rights, only.as_deref()))
            }
            Query::LagAges(positions) => Answer::LagAges(self.lag_ages(rights, positions).await),
            Query::History(subjects, span) => {
                let subjects = subjects.iter().take(MAX_SUBJECTS);
                Answer::History(subjects.map(|it| self.series(rights, it, *span)).collect())
            }
            Query::Events(limit) => {
                Answer::Events(self.timeline.newest(*limit, |it| rights.sees_topic(it)))
            }
            Query::Clients(topic) => Answer::Clients(self.clients(topic.as_deref())),
            Query::Refusals => Answer::Refusals(self.refusals()),
            Query::Backups => Answer::Backups(self.backups(rights).await),
            Query::Mirrors => Answer::Mirrors(self.mirrors().await),
        })
    }

    fn series(&self, rights: &Rights<'_>, subject: &Subject, span: Span) -> Option<Series> {
        match subject {
            Subject::Nodes => Some(self.traffic.lock().node_history.series(span)),
            Subject::Topic(topic) if rights.sees_topic(topic) => {
                self.traffic.lock().topic_histories.series(topic, span)
            }
            Subject::Group(group) if rights.sees_group(group) => {
                let sees_its_topics = match self.lags.last().get(group.as_str()) {
                    Some(lag) => lag.topics.iter().all(|it| rights.sees_topic(&it.topic)),
                    // Its coordinator has moved. Only the ACLs of all topics apply to the empty name.
                    None => rights.sees_topic(""),
                };
                self.lags.series(group, span).filter(|_| sees_its_topics)
            }
            Subject::Topic(_) | Subject::Group(_) => None,
        }
    }
}

fn visible_lags(lags: &Lags, rights: &Rights<'_>, only: Option<&[String]>) -> Vec<GroupLag> {
    let groups: Vec<&GroupLag> = match only {
        Some(names) => {
            let names = names.iter().take(MAX_QUERY_ITEMS);
            names.filter_map(|name| lags.get(name.as_str())).collect()
        }
        None => lags.values().collect(),
    };
    let visible = |group: &GroupLag| {
        let topics = group
            .topics
            .iter()
            .filter(|it| rights.sees_topic(&it.topic));
        let topics = topics.map(|it| TopicLag {
            topic: it.topic.clone(),
            lag: it.lag,
            partitions: only.map_or_default(|_| it.partitions.clone()),
        });
        let topics: Vec<_> = topics.collect();
        let is_complete = topics.len() == group.topics.len();
        GroupLag {
            group: group.group.clone(),
            members: group.members,
            lag: total(topics.iter().map(|it| it.lag)),
            consumed_rate: group.consumed_rate.filter(|_| is_complete),
            lag_rate: group.lag_rate.filter(|_| is_complete),
            topics,
            time_ms: group.time_ms,
        }
    };
    let groups = groups.into_iter().filter(|it| rights.sees_group(&it.group));
    groups.map(visible).collect()
}
