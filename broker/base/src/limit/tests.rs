use std::net::Ipv4Addr;

use proptest::prelude::*;

use super::clients::{HALF_LIFE, MAX_CLIENTS};
use super::*;
use crate::security::principal::Principal;

const MAX: u64 = 1600;

fn client(id: &str, address: u32) -> Client {
    Client {
        principal: Principal::user("app"),
        address: Ipv4Addr::from_bits(address).into(),
        id: id.into(),
    }
}

fn limit() -> (Arc<Limit>, Charge) {
    let limit = Limit::new(LimitKind::GroupBytes);
    limit.set_max(MAX);
    let charge = Charge::new(&limit);
    (limit, charge)
}

/// Adds 1 if that is admitted.
fn add(charge: &mut Charge, client: &Client, growth: Growth, now: Duration) -> bool {
    let limit = Arc::clone(charge.limit().expect("it has one"));
    let is_admitted = limit.admit(client, growth, now).is_ok();
    if is_admitted {
        charge.replace(0, 1);
        limit.record(client, 1, now);
    }
    is_admitted
}

#[test]
fn a_client_that_goes_on_trying_never_gets_the_reserve_and_others_do() {
    let (limit, mut charge) = limit();
    for second in 0..100_000 {
        let careless = client(&format!("producer-{second}"), 1);
        let now = Duration::from_secs(second);
        add(&mut charge, &careless, Growth::New, now);
    }
    assert_eq!((limit.used(), limit.refusals()), (MAX, 100_000 - MAX));
    let now = Duration::from_secs(100_000);
    for other in [client("producer-1", 2), client("billing", 1)] {
        assert!(add(&mut charge, &other, Growth::New, now));
    }
    let careless = client("producer-1", 1);
    assert!(!add(&mut charge, &careless, Growth::Part, now));
    assert!(add(&mut charge, &careless, Growth::Change, now));
    assert!(add(
        &mut charge,
        &careless,
        Growth::New,
        now + 3 * HALF_LIFE
    ));
}

#[test]
fn existing_groups_work_above_the_limit_and_the_refusal_names_it() {
    let (limit, mut charge) = limit();
    charge.set(3 * MAX);
    let admit = |growth| limit.admit(&client("app", 1), growth, Duration::ZERO);
    assert_eq!(
        (admit(Growth::Part), admit(Growth::Change)),
        (Ok(()), Ok(()))
    );
    let message = admit(Growth::New).expect_err("it is full").to_string();
    assert!(
        message.contains("chronik.group.memory.bytes is 1600"),
        "{message}"
    );
    drop(charge);
    assert_eq!((limit.used(), admit(Growth::New)), (0, Ok(())));
}

#[test]
fn many_small_clients_do_not_displace_a_large_one() {
    let mut recent = RecentGrowth::default();
    recent.add(&client("large", 0), 1000, Duration::ZERO);
    for address in 1..10_000 {
        recent.add(&client("small", address), 1, Duration::ZERO);
        assert!(recent.len() <= MAX_CLIENTS);
    }
    assert_eq!(recent.largest(), 1000);
}

proptest! {
    #[test]
    fn no_mix_of_clients_exceeds_the_ceilings(
        steps in prop::collection::vec((0..40_u32, 0..3_usize, 1..400_u32, 0..600_u64), 0..60),
    ) {
        let (limit, mut charge) = limit();
        let mut now = Duration::ZERO;
        for (address, growth, count, seconds) in steps {
            let growth = [Growth::New, Growth::Part, Growth::Change][growth];
            let client = client("app", address);
            now += Duration::from_secs(seconds);
            for _ in 0..count {
                let before = limit.used();
                let is_admitted = add(&mut charge, &client, growth, now);
                let ceiling = if growth == Growth::New { MAX * 5 / 4 } else { 4 * MAX };
                prop_assert!(is_admitted || before >= MAX);
                prop_assert!(!is_admitted || before < ceiling);
            }
        }
    }
}
