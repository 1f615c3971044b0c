//! The sticky task assignor.

use proptest::collection::vec;

use super::*;
use crate::group::streams::assignor::{MemberSpec, TaskSpec, assign};

/// Subtopology 0 is stateful and 1 is not.
fn task_specs(stateful: usize, stateless: usize) -> Vec<TaskSpec> {
    let spec = |id, partition| TaskSpec {
        id: task(&format!("{id}_{partition}")),
        is_stateful: id == 0,
    };
    (0..stateful)
        .map(|it| spec(0, it))
        .chain((0..stateless).map(|it| spec(1, it)))
        .collect()
}

/// `processes` has one letter for each member. Members beyond `before` are new.
fn run(specs: &[TaskSpec], processes: &str, before: &[Tasks], standbys: usize) -> Vec<Tasks> {
    let (none, offsets) = (Tasks::new(), TaskOffsets::new());
    let member = |it| MemberSpec {
        process_id: &processes[it..=it],
        assigned: before.get(it).unwrap_or(&none),
        offsets: &offsets,
    };
    let members: Vec<_> = (0..processes.len()).map(member).collect();
    let after = assign(specs, &members, standbys);
    assert_exclusive(members.iter().map(|it| it.process_id).zip(&after));
    after
}

fn active(tasks: &Tasks) -> BTreeSet<&TaskId> {
    tasks
        .keys()
        .filter(|task| tasks[*task] == TaskRole::Active)
        .collect()
}

#[test]
fn tasks_are_spread_and_stay_with_their_state() {
    let parse = |text: &str| text.split('|').map(tasks).collect::<Vec<_>>();
    for (stateful, stateless, standbys, processes, before, after) in [
        (2, 2, 0, "ab", "", "0_0 1_0 | 0_1 1_1"),
        (2, 2, 0, "ab", "0_0 0_1 1_0 1_1", "0_0 1_0 | 0_1 1_1"),
        (2, 0, 0, "aabb", "", "0_0 | | 0_1 |"),
        (2, 0, 1, "aa", "", "0_0 | 0_1"),
        (1, 1, 1, "ab", "", "0_0 | 1_0 (0_0)"),
        (1, 0, 0, "abc", "| | (0_0)", "| | 0_0"),
        (1, 0, 1, "abc", "| 0_0 | (0_0)", "| 0_0 | (0_0)"),
        (1, 0, 0, "a", "0_7 9_0", "0_0"),
    ] {
        let specs = task_specs(stateful, stateless);
        assert_eq!(
            run(&specs, processes, &parse(before), standbys),
            parse(after),
            "{processes}: {before}"
        );
    }
}

#[test]
fn after_a_restart_a_task_goes_to_the_newest_state_on_disk() {
    let none = Tasks::new();
    let offsets = [5, 90, 7].map(|offset| TaskOffsets::from([(task("0_0"), offset)]));
    let members = [0, 1, 2].map(|it| MemberSpec {
        process_id: &"abc"[it..=it],
        assigned: &none,
        offsets: &offsets[it],
    });
    assert_eq!(
        assign(&task_specs(1, 0), &members, 1),
        ["", "0_0", "(0_0)"].map(tasks)
    );
}

proptest::proptest! {
    #[test]
    fn assignments_are_complete_and_balanced_with_the_fewest_moves(
        (stateful, stateless, standbys) in (0..12_usize, 0..8_usize, 0..3_usize),
        generations in vec("[a-d]{1,8}", 1..5),
    ) {
        let specs = task_specs(stateful, stateless);
        let mut before = Vec::new();
        for processes in generations {
            before.resize(processes.len(), Tasks::new());
            let after = run(&specs, &processes, &before, standbys);
            let copies = processes.chars().collect::<BTreeSet<_>>().len().min(1 + standbys);
            for spec in &specs {
                let holders = after.iter().filter(|it| it.contains_key(&spec.id)).count();
                assert_eq!(holders, if spec.is_stateful { copies } else { 1 });
                assert!(after.iter().any(|it| active(it).contains(&spec.id)));
            }
            let (quota, rest) = (specs.len() / after.len(), specs.len() % after.len());
            assert!(after.iter().all(|it| (quota..=quota + 1).contains(&active(it).len())));
            let had = || before.iter().map(|it| active(it).len());
            let may_keep = had().map(|count| count.min(quota)).sum::<usize>()
                + had().filter(|count| *count > quota).count().min(rest);
            let kept = before.iter().zip(&after).map(|(a, b)| (&active(a) & &active(b)).len());
            assert_eq!(kept.sum::<usize>(), may_keep);
            before = after;
        }
    }
}
