//! One node of three has a damaged file. No acknowledged record is lost or changed, no consumer gets
//! a wrong byte, and all replicas end in sync and identical, without a command.
//!
//! A seed decides the kind of file, the damage, the node and the moment. Each kind of file gets one
//! case by default, and `CHRONIK_LONG` runs 1,000 cases. Read errors need volumes, and have seeds of
//! their own: 2, or 140.
//!
//! The seed also gives a third of the cases an object store, and half a node with a wrong clock.
//!
//! - `CHRONIK_SEED`: only this case
//! - `CHRONIK_FIRST_SEED`, `CHRONIK_CASES`: other cases
//! - `CHRONIK_TARGET`: all cases damage this kind of file, such as `Journal`, or `Nothing`

mod case;
mod clocks;
mod files;
mod load;
mod replicas;
mod store;
mod supervised;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::time::Instant;

use chronik_base::testing::short_or_long;
use chronik_tests::volume::Volume;
use chronik_tests::{SeededRng, env_number};

use self::case::{Case, ClockOf, Moment, Role, Target, Topic};
use self::clocks::WrongClock;
use self::files::OlderCopies;
use self::load::Load;
use self::supervised::{NODES, Supervised};

/// A cluster that has passed a case is intact again, so it is used for more. The limit keeps its
/// files small.
const CASES_PER_CLUSTER: usize = 20;

#[test]
fn one_damaged_node_costs_nothing_with_one_in_sync_replica_required() {
    run_cases(1, false);
}

#[test]
fn one_damaged_node_costs_nothing_with_two_in_sync_replicas_required() {
    run_cases(2, false);
}

#[test]
fn a_bad_block_on_one_node_costs_nothing() {
    run_cases(2, true);
}

fn run_cases(min_insync: u64, has_bad_blocks: bool) {
    let seeds = if std::env::var_os("CHRONIK_SEED").is_some() {
        let seed = env_number("CHRONIK_SEED", 0);
        seed..seed + 1
    } else {
        let first = env_number("CHRONIK_FIRST_SEED", 0);
        let count = if has_bad_blocks {
            short_or_long(2, 140)
        } else {
            short_or_long(Target::ALL.len() as u64, 1000)
        };
        first..first + env_number("CHRONIK_CASES", count)
    };
    let (with_store, without): (Vec<_>, Vec<_>) = seeds
        .filter(|seed| has_bad_blocks || 1 + seed % 2 == min_insync)
        .partition(|&seed| Case::draw(seed, &mut SeededRng::new(seed)).has_store);
    let mut failures = Vec::new();
    for seeds in [&with_store, &without]
        .into_iter()
        .flat_map(|it| it.chunks(CASES_PER_CLUSTER))
    {
        let mut reusable = None;
        for &seed in seeds {
            let mut rng = SeededRng::new(seed);
            let case = Case::draw(seed, &mut rng);
            let case = if has_bad_blocks {
                case.with_bad_block()
            } else {
                Some(case)
            };
            let Some(case) = case else { continue };
            let cluster = reusable.take().or_else(|| {
                let count = if has_bad_blocks { NODES } else { 0 };
                let volumes = (0..count)
                    .map(|_| Volume::new("ext4"))
                    .collect::<Option<_>>()?;
                Some(Supervised::start(min_insync, case.has_store, volumes))
            });
            let Some(mut cluster) = cluster else { return };
            let started = Instant::now();
            match catch_unwind(AssertUnwindSafe(|| run(&mut cluster, case, &mut rng))) {
                Ok(()) => {
                    println!("{case:?} has passed in {:.1?}", started.elapsed());
                    // A bad block that nothing has written stays, and the next case would find it.
                    reusable = (!has_bad_blocks).then_some(cluster);
                }
                Err(panic) => {
                    cluster.print_logs();
                    let why = panic.downcast_ref::<String>().map_or("", String::as_str);
                    failures.push(format!("CHRONIK_SEED={seed} {case:?}: {why}"));
                }
            }
        }
    }
    assert!(failures.is_empty(), "\n{}", failures.join("\n"));
}

fn run(cluster: &mut Supervised, case: Case, rng: &mut SeededRng) {
    let mut load = Load::create(cluster, case);
    let mut clock = None;
    if let Some((ClockOf::FirstLeader, days)) = case.wrong_clock {
        let leader = load.leader(cluster, &load.topic_name(Topic::Plain));
        clock = WrongClock::set(cluster, leader, days);
    }
    let topic = load.topic_name(case.topic);
    load.write_history(cluster, rng);
    let copies = case
        .harm
        .needs_older_copy()
        .then(|| OlderCopies::take(cluster, case, &topic));
    load.write_history(cluster, rng);
    load.leave_transaction_open(cluster, rng);
    store::wait_until_tiered(cluster, &load);

    let victim = (0..files::ATTEMPTS).find_map(|_| halt_victim(cluster, &load, case, rng));
    let victim = victim.expect("a halted node has the target");
    let older = copies.as_ref().map(|copies| copies.of(victim));
    let disk = (
        cluster.nodes[victim].data_dir(),
        cluster.volumes.get(victim),
    );
    let segments = files::segments(&cluster.nodes[victim], &topic);
    let damage = files::damage(disk, older.as_deref(), case, &topic, rng);
    println!("seed {}: node {victim}: {damage}", case.seed);
    match case.wrong_clock {
        Some((ClockOf::Victim, days)) => clock = WrongClock::set(cluster, victim, days),
        Some((ClockOf::OtherNode, days)) => {
            clock = WrongClock::set(cluster, other_than(victim, rng), days);
        }
        Some((ClockOf::FirstLeader, _)) | None => {}
    }

    if cluster.nodes[victim].is_running() {
        let mut unseen = files::segments(&cluster.nodes[victim], &topic);
        unseen.retain(|path| !segments.contains(path));
        cluster.nodes[victim].signal("CONT");
        read_and_write(cluster, &mut load, rng);
        check_replicas(cluster, &load, &unseen);
        // Most files are only read at a start.
        if rng.below(2) == 0 {
            cluster.kill(&[victim]);
        } else {
            cluster.stop(&[victim]);
        }
    }
    load.check_records(cluster);
    load.end_open_transaction(cluster, rng);
    read_and_write(cluster, &mut load, rng);
    load.wait_until_in_sync(cluster);
    replicas::wait_until_serving(cluster);

    // Records look expired while a clock is ahead, and once one that was behind is right again.
    if let Some(behind) = clock.take_if(|it| it.is_behind()) {
        behind.correct(cluster);
    }
    wait_for_retention(cluster, &mut load);
    store::wait_until_tiered(cluster, &load);
    check_replicas(cluster, &load, &[]);
    load.check_group_offset(cluster);
    store::check_backup(cluster, &load);
    if let Some(ahead) = clock {
        ahead.correct(cluster);
    }
    load.delete_topics(cluster);
}

fn other_than(node: usize, rng: &mut SeededRng) -> usize {
    (node + 1 + rng.below(NODES - 1)) % NODES
}

/// Chooses the node to damage, and suspends or ends it. Returns `None` if the node has removed the
/// target just before that. The nodes then run again with the next wait.
fn halt_victim(
    cluster: &mut Supervised,
    load: &Load,
    case: Case,
    rng: &mut SeededRng,
) -> Option<usize> {
    load.wait_until_in_sync(cluster);
    let topic = load.topic_name(case.topic);
    let leader = load.leader(cluster, &topic);
    let victim = match case.role {
        Role::Leader => leader,
        Role::Follower => other_than(leader, rng),
        Role::Controller => cluster.nodes.raft_leader(&[0, 1, 2]),
    };
    files::wait_for_target(cluster, victim, case.target, &topic);
    // A leader is stopped last, so that it is the last one to lead and to be in sync.
    let first = victim + usize::from(case.role != Role::Follower);
    let order: Vec<usize> = (first..first + NODES).map(|id| id % NODES).collect();
    match case.moment {
        // A volume is not replaced under a process.
        Moment::Running if case.target == Target::DataDir => cluster.kill(&[victim]),
        Moment::Running => cluster.nodes[victim].signal("STOP"),
        Moment::StoppedTogether => cluster.stop(&order),
        Moment::StoppedInTurn => order.iter().for_each(|id| cluster.stop(&[*id])),
        Moment::Killed => cluster.kill(&order),
    }
    let node = &cluster.nodes[victim];
    if case.topic == Topic::Plain || files::has_target(node.data_dir(), case.target, &topic) {
        return Some(victim);
    }
    println!("seed {}: node {victim} lacks the target", case.seed);
    if node.is_running() {
        node.signal("CONT");
    }
    None
}

/// Reads first, so that consumers meet the damage before it is repaired.
fn read_and_write(cluster: &mut Supervised, load: &mut Load, rng: &mut SeededRng) {
    load.check_records(cluster);
    load.check_group_offset(cluster);
    load.write_a_little(cluster, rng);
}

/// Waits until each node has applied retention.
fn wait_for_retention(cluster: &mut Supervised, load: &mut Load) {
    let probe = load.write_probe(cluster);
    files::wait_until_first_segment_is_gone(cluster, &probe);
}

fn check_replicas(cluster: &mut Supervised, load: &Load, unseen: &[PathBuf]) {
    replicas::wait_until_identical(cluster, load, unseen);
    load.wait_until_in_sync(cluster);
    replicas::check_log_starts(cluster, load);
    load.check_records(cluster);
}
