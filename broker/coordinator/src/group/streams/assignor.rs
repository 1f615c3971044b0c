//! The sticky task assignor. In the order of priority:
//!
//! 1. Each task is active on one member, and no process has a task twice.
//! 2. The numbers of active tasks of two members differ by one at most.
//! 3. A task goes where its state is, because restoring state takes long.
//! 4. The other tasks go to the members and processes that have the least to do.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use crate::group::records::streams::{TaskId, TaskRole, Tasks};

pub const ASSIGNOR_NAME: &str = "sticky";

/// For each task, the sum of the offsets of its changelog partitions.
pub type TaskOffsets = BTreeMap<TaskId, i64>;

pub(super) struct TaskSpec {
    pub id: TaskId,
    /// Only tasks with state have standby tasks.
    pub is_stateful: bool,
}

pub(super) struct MemberSpec<'a> {
    pub process_id: &'a str,
    pub assigned: &'a Tasks,
    /// The state that the member has on its disk, also of tasks that it does not run.
    pub offsets: &'a TaskOffsets,
}

/// Returns the tasks of each member, in the order of `members`. `tasks` is sorted by id.
pub(super) fn assign(
    tasks: &[TaskSpec],
    members: &[MemberSpec<'_>],
    standbys: usize,
) -> Vec<Tasks> {
    if members.is_empty() {
        return Vec::new();
    }
    let with_state = members_with_state(members);
    let candidates = |task: &TaskId| with_state.get(task).into_iter().flatten().copied();
    // In this order, a member that has too many tasks gives up some of each subtopology.
    let mut interleaved: Vec<&TaskSpec> = tasks.iter().collect();
    interleaved.sort_by_key(|task| task.id.partition);
    let mut placement = Placement::new(members);

    placement.start_role(TaskRole::Active, 1, tasks.len());
    for TaskSpec { id, .. } in &interleaved {
        let is_owner =
            |member: &usize| members[*member].assigned.get(id) == Some(&TaskRole::Active);
        placement.offer(id, candidates(id).filter(is_owner));
    }
    for task in &interleaved {
        placement.offer(&task.id, candidates(&task.id));
    }
    for task in tasks {
        placement.complete(&task.id);
    }

    let standbys = standbys.min(placement.processes.len() - 1);
    interleaved.retain(|task| task.is_stateful);
    placement.start_role(
        TaskRole::Standby,
        1 + standbys,
        tasks.len() + standbys * interleaved.len(),
    );
    // The last tasks are the ones that moved. Their former owners have the newest state.
    for task in interleaved.iter().rev() {
        placement.offer(&task.id, candidates(&task.id));
    }
    for task in tasks.iter().filter(|task| task.is_stateful) {
        placement.complete(&task.id);
    }
    placement.tasks
}

/// For each task, the members that have state of it. The newest state comes first.
fn members_with_state<'a>(members: &[MemberSpec<'a>]) -> BTreeMap<&'a TaskId, Vec<usize>> {
    let mut holders: BTreeMap<_, Vec<usize>> = BTreeMap::new();
    for (position, member) in members.iter().enumerate() {
        for task in member.assigned.keys().chain(member.offsets.keys()) {
            holders.entry(task).or_default().push(position);
        }
    }
    for (task, holders) in &mut holders {
        holders.dedup();
        holders.sort_by_key(|position| {
            let member = &members[*position];
            let is_active = member
                .assigned
                .get(*task)
                .map(|role| *role == TaskRole::Active);
            Reverse((is_active, member.offsets.get(*task)))
        });
    }
    holders
}

#[derive(Default)]
struct Process {
    /// The number of tasks and the position of each member.
    members: BTreeSet<(usize, usize)>,
    tasks: usize,
}

/// Orders processes by their claim to the next task.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Load {
    tasks_of_idlest_member: usize,
    tasks_per_thousand_members: usize,
    idlest_member: usize,
}

impl Process {
    fn load(&self) -> Load {
        let &(tasks_of_idlest_member, idlest_member) = self
            .members
            .first()
            .expect("a process is known by its members");
        Load {
            tasks_of_idlest_member,
            tasks_per_thousand_members: self.tasks * 1000 / self.members.len(),
            idlest_member,
        }
    }
}

/// An assignment in the making. Members are known by their positions.
struct Placement<'a> {
    members: &'a [MemberSpec<'a>],
    tasks: Vec<Tasks>,
    processes: BTreeMap<&'a str, Process>,
    loads: BTreeSet<Load>,
    /// The processes that have each task.
    holders: BTreeMap<&'a TaskId, Vec<&'a str>>,
    /// The role in which tasks are being placed.
    role: TaskRole,
    /// How many processes should have each task.
    copies: usize,
    /// The even share of tasks of a member, rounded down.
    quota: usize,
    /// How many more members may have one task above the quota.
    spare: usize,
}

impl<'a> Placement<'a> {
    fn new(members: &'a [MemberSpec<'a>]) -> Self {
        let mut processes: BTreeMap<&str, Process> = BTreeMap::new();
        for (position, member) in members.iter().enumerate() {
            processes
                .entry(member.process_id)
                .or_default()
                .members
                .insert((0, position));
        }
        Self {
            members,
            tasks: vec![Tasks::new(); members.len()],
            loads: processes.values().map(Process::load).collect(),
            processes,
            holders: BTreeMap::new(),
            role: TaskRole::Active,
            copies: 0,
            quota: 0,
            spare: 0,
        }
    }

    /// `copies` and `total` include the tasks that are placed already.
    fn start_role(&mut self, role: TaskRole, copies: usize, total: usize) {
        (self.role, self.copies) = (role, copies);
        self.quota = total / self.members.len();
        let above = self.tasks.iter().filter(|tasks| tasks.len() > self.quota);
        self.spare = (total % self.members.len()).saturating_sub(above.count());
    }

    fn holders(&self, task: &'a TaskId) -> &[&'a str] {
        self.holders.get(task).map_or(&[], Vec::as_slice)
    }

    fn lacks_copies(&self, task: &'a TaskId) -> bool {
        self.holders(task).len() < self.copies
    }

    fn is_on_process_of(&self, task: &'a TaskId, member: usize) -> bool {
        self.holders(task)
            .contains(&self.members[member].process_id)
    }

    /// Places missing copies of a task on the first candidates that have room.
    fn offer(&mut self, task: &'a TaskId, candidates: impl Iterator<Item = usize>) {
        for member in candidates {
            let has_room = self.tasks[member].len() < self.quota + self.spare.min(1);
            if has_room && self.lacks_copies(task) && !self.is_on_process_of(task, member) {
                self.place(task, member);
            }
        }
    }

    /// Places all missing copies of a task, on the members with the fewest tasks.
    fn complete(&mut self, task: &'a TaskId) {
        while self.lacks_copies(task) {
            let mut members = self.loads.iter().map(|load| load.idlest_member);
            let member = members.find(|member| !self.is_on_process_of(task, *member));
            self.place(
                task,
                member.expect("there are no more copies than processes"),
            );
        }
    }

    fn place(&mut self, task: &'a TaskId, member: usize) {
        let (process_id, count) = (self.members[member].process_id, self.tasks[member].len());
        if count == self.quota {
            self.spare = self.spare.saturating_sub(1);
        }
        self.tasks[member].insert(task.clone(), self.role);
        self.holders.entry(task).or_default().push(process_id);
        let process = self
            .processes
            .get_mut(process_id)
            .expect("each member has a process");
        self.loads.remove(&process.load());
        process.members.remove(&(count, member));
        process.members.insert((count + 1, member));
        process.tasks += 1;
        self.loads.insert(process.load());
    }
}
