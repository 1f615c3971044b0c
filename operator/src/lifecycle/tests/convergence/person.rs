//! A person who does what the status says, and nothing else. They know which machines are lost for good, and
//! find the fault in a template if the status sends them to a pod that has it.

use super::operator::claim_name;
use super::world::{Behaviour, World, machine_name, pod_name, pool_name};
use crate::lifecycle::Decision;
use crate::names;

/// What `kubectl chronik status` shows: the current step, and one problem.
pub(super) fn status(decision: &Decision) -> String {
    let step = decision.operation.iter().map(|it| it.step.as_str());
    let problem = decision.problems.first().map(|it| it.message.as_str());
    step.chain(problem).collect::<Vec<_>>().join(" | ")
}

/// The number that follows `words` in a text.
fn number_after(text: &str, words: &str) -> Option<i32> {
    let (_, rest) = text.split_once(words)?;
    rest.split(|it: char| !it.is_ascii_digit())
        .next()?
        .parse()
        .ok()
}

impl World {
    /// Takes one of the steps that the status names. Returns false if none is left to take.
    pub(super) fn follow(&mut self, status: &str) -> bool {
        let steps: [fn(&mut Self, &str) -> Option<()>; 10] = [
            Self::correct_template,
            Self::delete_node,
            Self::mark_volume,
            Self::renumber_pool,
            Self::delete_retained_claim,
            Self::undrain,
            Self::restore_replicas,
            Self::elect_uncleanly,
            Self::recover_quorum,
            Self::delete_pod,
        ];
        steps.iter().any(|step| step(self, status).is_some())
    }

    fn correct_template(&mut self, status: &str) -> Option<()> {
        let looks_at_logs = status.contains("the pods, and their logs");
        let first = self.pods.iter().find_map(|(id, pod)| {
            let name = pod_name(pod.pool, *id);
            let hints = [
                format!("`kubectl describe pod {name}`"),
                format!("`kubectl logs {name} "),
            ];
            let behaviour = pod.template.behaviour;
            let is_found = hints.iter().any(|it| status.contains(it))
                || (status.contains(&format!("Pod {name} "))
                    && status.contains("Correct the spec"))
                || (looks_at_logs && behaviour == Behaviour::Isolated);
            let in_spec = self.spec.get(&pod.pool);
            let is_current = in_spec.is_none_or(|it| it.template == pod.template);
            (is_found && is_current && behaviour != Behaviour::Works).then_some(pod.pool)
        })?;
        // A pool that was removed has to come back for that.
        let replicas = self
            .spec
            .get(&first)
            .unwrap_or(&self.stateful_sets[&first])
            .replicas;
        self.add_pool(first, replicas, Behaviour::Works);
        Some(())
    }

    fn delete_node(&mut self, status: &str) -> Option<()> {
        let is_advised = status.contains("delete its Node");
        let mut machines = self.machines.iter_mut().enumerate();
        let (_, machine) = machines.find(|(number, it)| {
            is_advised && it.never_returns && !it.deleted && status.contains(&machine_name(*number))
        })?;
        machine.deleted = true;
        Some(())
    }

    fn delete_pod(&mut self, status: &str) -> Option<()> {
        let (_, pod) = self.pods.iter_mut().find(|(id, pod)| {
            let advice = format!("`kubectl delete pod {}`", pod_name(pod.pool, **id));
            status.contains(&advice) && !pod.terminating
        })?;
        pod.terminating = true;
        Some(())
    }

    fn mark_volume(&mut self, status: &str) -> Option<()> {
        let (&id, _) = self.pods.iter().find(|(id, pod)| {
            let name = pod_name(pod.pool, **id);
            let advice = format!("annotate pod {name} with {}=true", names::REPLACE_VOLUME);
            status.contains(&advice) && !pod.marked && self.is_destroyed(&self.claims[id])
        })?;
        self.pods.get_mut(&id)?.marked = true;
        self.given_up.push(self.claims[&id].uid);
        Some(())
    }

    fn renumber_pool(&mut self, status: &str) -> Option<()> {
        let advice = |pool| {
            format!(
                "Replace pool {} with one that has another name",
                pool_name(pool)
            )
        };
        let first = *self.spec.keys().find(|it| status.contains(&advice(**it)))?;
        self.replace_pool(first, Behaviour::Works);
        Some(())
    }

    fn delete_retained_claim(&mut self, status: &str) -> Option<()> {
        let (&id, _) = self.claims.iter().find(|(id, claim)| {
            status.contains("delete the claim") && status.contains(&claim_name(claim.pool, **id))
        })?;
        assert!(!self.is_needed(id), "the volume of node {id} is needed");
        self.claims.remove(&id).map(drop)
    }

    fn undrain(&mut self, status: &str) -> Option<()> {
        let id = number_after(status, "`chronik cluster undrain ")?;
        self.brokers.member(id).draining = false;
        Some(())
    }

    fn restore_replicas(&mut self, status: &str) -> Option<()> {
        let id = number_after(status, "drain node ")?;
        let first = self.brokers.members[&id].pool;
        let former = self.stateful_sets[&first];
        let before = self.spec.clone();
        self.spec.entry(first).or_insert(former).replicas = former.replicas;
        if !self.is_spec_valid() {
            self.spec = before.clone();
        }
        (self.spec != before).then_some(())
    }

    fn elect_uncleanly(&mut self, status: &str) -> Option<()> {
        let is_advised = status.contains("chronik cluster elect --unclean");
        let mut partitions = self.brokers.partitions.iter().enumerate();
        let (index, leader) = partitions.find_map(|(index, it)| {
            let is_lost = it.complete.iter().all(|id| !self.has_metadata(*id));
            let leader = it.replicas.iter().find(|id| self.runs(**id))?;
            (is_advised && is_lost).then_some((index, *leader))
        })?;
        self.brokers.partitions[index].complete = [leader].into();
        Some(())
    }

    /// Only if it is true that most voters are lost.
    fn recover_quorum(&mut self, status: &str) -> Option<()> {
        let voters = self.brokers.voters();
        let left = voters.iter().filter(|id| self.has_metadata(**id)).count();
        let is_advised = status.contains("`chronik recover-quorum`") && left * 2 <= voters.len();
        let mut survivors = self.brokers.members.keys();
        let survivor = *survivors.find(|id| is_advised && self.can_survive(**id))?;
        for (id, member) in &mut self.brokers.members {
            (member.votes, member.wants_vote) = (*id == survivor, *id == survivor);
        }
        Some(())
    }
}
