use futures::FutureExt;
use proptest::prelude::*;

use super::*;

/// Seven reads fit into its main part, and 17 short responses into the other.
const CAPACITY: usize = 8 * MAX_READ_BYTES;

fn read(memory: &ResponseMemory, bytes: usize) -> ResponseReservation {
    let mut reservation = memory.reservation();
    let reserved = reservation.reserve(bytes).now_or_never();
    assert_eq!(reserved, Some(bytes.min(MAX_READ_BYTES)));
    assert!(reservation.add_read(bytes));
    reservation.release_unused();
    reservation
}

/// Responses that hold the main memory.
fn fill_main(memory: &ResponseMemory) -> Vec<ResponseReservation> {
    (0..7).map(|_| read(memory, MAX_READ_BYTES)).collect()
}

fn fill_short(memory: &ResponseMemory) -> Vec<ResponseReservation> {
    let responses = (0..17).map(|_| read(memory, SHORT_RESPONSE_BYTES));
    responses.collect()
}

#[test]
fn memory_stays_reserved_until_the_response_is_dropped() {
    let memory = ResponseMemory::new(CAPACITY);
    let mut reservation = memory.reservation();
    let reserved = reservation.reserve(usize::MAX).now_or_never();
    assert_eq!(reserved, Some(MAX_READ_BYTES));
    assert!(reservation.add_read(100));
    reservation.release_unused();
    assert_eq!(memory.available(), CAPACITY - 100);
    drop(reservation);
    assert_eq!(memory.available(), CAPACITY);
}

#[tokio::test]
async fn half_of_the_memory_is_left_to_responses_without_records() {
    let memory = ResponseMemory::new(CAPACITY);
    let mut greedy = memory.reservation();
    while greedy.reserve(MAX_READ_BYTES).await == MAX_READ_BYTES {
        assert!(greedy.add_read(MAX_READ_BYTES));
    }
    assert_eq!(memory.available(), CAPACITY / 2);
    let _others = [(); 3].map(|()| read(&memory, MAX_READ_BYTES));
    assert_eq!(
        greedy.reserve(MAX_READ_BYTES).await,
        0,
        "a response with records does not wait"
    );
}

#[test]
fn a_short_response_passes_those_that_wait() {
    let memory = ResponseMemory::new(CAPACITY);
    let holders = fill_main(&memory);
    let mut short = memory.reservation();
    let reserved = short.reserve(MAX_READ_BYTES).now_or_never();
    assert_eq!(reserved, Some(SHORT_RESPONSE_BYTES));
    assert!(!holders[0].is_contended());

    let mut large = memory.reservation();
    let mut waiting = Box::pin(large.wait_for(MAX_READ_BYTES));
    assert!(waiting.as_mut().now_or_never().is_none());
    let passed = read(&memory, 100);
    assert!(holders[0].is_contended() && !passed.is_contended());
    drop(holders);
    assert!(waiting.now_or_never().is_some());
}

#[test]
fn a_batch_beyond_a_small_limit_of_the_client_may_be_short_too() {
    let memory = ResponseMemory::new(CAPACITY);
    let _holders = fill_main(&memory);
    let mut reservation = memory.reservation();
    assert_eq!(reservation.reserve(1).now_or_never(), Some(1));
    assert!(!reservation.add_read(100));
    assert!(reservation.wait_for(100).now_or_never().is_some());
    assert!(reservation.add_read(100));
}

#[test]
fn without_any_memory_responses_wait_in_line_for_either_kind() {
    let memory = ResponseMemory::new(CAPACITY);
    let (mut main, mut short) = (fill_main(&memory), fill_short(&memory));
    let [mut first, mut second, mut third] = [(); 3].map(|()| memory.reservation());
    let mut waiting =
        [&mut first, &mut second, &mut third].map(|it| Box::pin(it.reserve(MAX_READ_BYTES)));
    for wait in &mut waiting {
        assert!(wait.as_mut().now_or_never().is_none());
    }
    assert!(main[0].is_contended() && short[0].is_contended());
    let [first, second, mut third] = waiting;
    main.pop();
    assert_eq!(first.now_or_never(), Some(MAX_READ_BYTES));
    short.pop();
    assert!(third.as_mut().now_or_never().is_none());
    assert_eq!(second.now_or_never(), Some(SHORT_RESPONSE_BYTES));

    drop(third);
    assert!(
        !main[0].is_contended() && !short[0].is_contended(),
        "a cancelled wait frees its place"
    );
}

#[tokio::test]
async fn a_batch_larger_than_the_capacity_waits_until_all_main_memory_is_free() {
    let memory = ResponseMemory::new(CAPACITY);
    let holder = read(&memory, MAX_READ_BYTES);
    let mut large = memory.reservation();
    assert_eq!(large.reserve(MAX_READ_BYTES).await, MAX_READ_BYTES);
    assert!(!large.add_read(2 * CAPACITY));
    assert!(large.wait_for(2 * CAPACITY).now_or_never().is_none());
    drop(holder);
    large.wait_for(2 * CAPACITY).await;
    assert!(large.add_read(2 * CAPACITY));
    large.release_unused();
    assert_eq!(memory.available(), CAPACITY / SHORT_RESPONSE_DIVISOR);
    drop(large);
    assert_eq!(memory.available(), CAPACITY);
}

#[tokio::test]
async fn regions_take_no_memory_and_many_of_them_shorten_responses() {
    let memory = ResponseMemory::new(CAPACITY);
    let mut responses = Vec::new();
    for expected in [REGION_FACTOR * CAPACITY, MAX_READ_BYTES, MAX_READ_BYTES] {
        let mut response = memory.reservation();
        while let bytes @ 1.. = response.reserve(usize::MAX).await {
            response.add_region(bytes);
        }
        response.release_unused();
        assert_eq!(response.region_bytes, expected);
        responses.push(response);
    }
    assert_eq!(memory.available(), CAPACITY);

    let _holders = fill_main(&memory);
    let mut large = memory.reservation();
    let mut waiting = Box::pin(large.wait_for(MAX_READ_BYTES));
    assert!(waiting.as_mut().now_or_never().is_none());
    assert!(!responses[0].is_contended(), "closing it would not help");
    drop(responses);
    assert_eq!(memory.region_bytes(), 0);
}

proptest! {
    /// Each step reads into one of the responses, or sends it.
    #[test]
    fn the_records_in_memory_never_exceed_the_capacity(
        steps in prop::collection::vec((0..40_usize, 0..8_u8, 1..2 * MAX_READ_BYTES), 0..200),
    ) {
        let memory = ResponseMemory::new(CAPACITY);
        let mut responses: Vec<_> = (0..40).map(|_| memory.reservation()).collect();
        for (index, step, wanted) in steps {
            let response = &mut responses[index];
            let may_wait = !response.has_records();
            match (step, response.reserve(wanted).now_or_never()) {
                (_, None) => prop_assert!(may_wait && memory.available() < CAPACITY / 4),
                (0, _) => *response = memory.reservation(),
                (1, Some(bytes)) => response.add_region(bytes),
                (2, _) => response.release_unused(),
                (_, Some(bytes)) => {
                    prop_assert!(bytes <= wanted && (bytes > 0 || !may_wait));
                    prop_assert!(response.add_read(bytes));
                }
            }
            let used: usize = responses.iter().map(|it| it.used).sum();
            prop_assert!(used + memory.available() <= CAPACITY);
            let max_region_bytes = REGION_FACTOR * CAPACITY + responses.len() * MAX_READ_BYTES;
            prop_assert!(memory.region_bytes() <= max_region_bytes);
        }
        drop(responses);
        prop_assert_eq!((memory.available(), memory.region_bytes()), (CAPACITY, 0));
    }
}
