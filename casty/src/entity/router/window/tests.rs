//! Tests the window.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::actor::Access;

fn admit(window: &mut Window) -> Option<(NewRequest, Waker)> {
    window.admit(Instant::now(), &mut Vec::new())
}

fn request(entity: &str) -> NewRequest {
    NewRequest {
        lineage: Default::default(),
        entity_type: 1,
        shard: 0,
        entity: entity.into(),
        tag: 0,
        access: Access::Write,
        body: Vec::new().into(),
        reply: None,
        open: None,
        deadline: Instant::now(),
        timeout: std::time::Duration::ZERO,
        nested: false,
        is_suspect: false,
    }
}

#[test]
fn one_entity_may_use_an_eighth_of_the_window() {
    let mut window = Window::new(16);
    assert!(window.enter(&request("hot")) && window.enter(&request("hot")));
    assert!(!window.enter(&request("hot")));
    assert!(window.enter(&request("cold")));
}

#[test]
fn requests_that_wait_for_a_busy_entity_do_not_block_others() {
    let mut window = Window::new(8);
    assert!(window.enter(&request("hot")));
    let hot: Vec<_> = (0..100).map(|_| window.wait(request("hot"), Waker::noop().clone())).collect();
    assert!(admit(&mut window).is_none());
    for cold in 0..7 {
        assert!(window.enter(&request(&format!("cold-{cold}"))), "7/8 of the window are left for other entities");
    }
    assert!(hot.iter().all(|hot| !window.poll(*hot, Waker::noop())));
    window.leave(1, &"hot".into());
    assert_eq!(admit(&mut window).unwrap().0.entity.as_str(), "hot");
    assert!(window.poll(hot[0], Waker::noop()) && !window.poll(hot[1], Waker::noop()));
}

#[test]
fn nested_requests_have_a_reserve() {
    let mut window = Window::new(8);
    for entity in ["a", "b", "c", "d", "e", "f", "g", "h"] {
        assert!(window.enter(&request(entity)));
    }
    let nested = || NewRequest { nested: true, ..request("i") };
    assert!(!window.enter(&request("i")));
    assert!(window.enter(&nested()));
    assert!(!window.enter(&nested()), "the reserve is used up");
}

#[test]
fn waiting_requests_are_admitted_in_order() {
    let mut window = Window::new(8);
    for entity in 0..8 {
        assert!(window.enter(&request(&format!("{entity}"))));
    }
    let tickets: Vec<_> = ["a", "b", "c"].map(|e| window.wait(request(e), Waker::noop().clone())).into();
    assert!(window.cancel(tickets[1]).is_some() && window.cancel(tickets[1]).is_none());
    for entity in 0..3 {
        window.leave(1, &format!("{entity}").into());
    }
    assert_eq!(admit(&mut window).unwrap().0.entity.as_str(), "a");
    assert!(!window.enter(&request("d")), "a new request does not overtake waiting ones");
    assert_eq!(admit(&mut window).unwrap().0.entity.as_str(), "c");
    assert!(admit(&mut window).is_none());
}

#[test]
fn requests_to_one_entity_are_admitted_in_order_across_both_queues() {
    let mut window = Window::new(16);
    let numbered = |tag| NewRequest { tag, ..request("e") };
    assert!(window.enter(&numbered(0)) && window.enter(&numbered(1)));
    for tag in 2..8 {
        window.wait(numbered(tag), Waker::noop().clone());
    }
    let mut order = Vec::new();
    for _ in 0..6 {
        window.leave(1, &"e".into());
        order.extend(std::iter::from_fn(|| admit(&mut window)).map(|(request, _)| request.tag));
    }
    assert_eq!(order, [2, 3, 4, 5, 6, 7]);
}

#[test]
fn a_request_that_returns_to_the_queue_of_its_entity_is_not_overtaken() {
    let (mut window, others) = (Window::new(8), ["a", "b", "c", "d", "f", "g", "h", "i"]);
    assert!(others.iter().all(|other| window.enter(&request(other))));
    for (tag, entity) in (0..).zip(["e", "e", "x", "e"]) {
        window.wait(NewRequest { tag, ..request(entity) }, Waker::noop().clone());
    }
    let admitted_after = |entity: &str| {
        window.leave(1, &entity.into());
        admit(&mut window).map(|(request, _)| request.tag)
    };
    assert_eq!(["a", "b", "e", "e"].map(admitted_after), [0, 2, 1, 3].map(Some));
}

#[test]
fn the_requests_behind_one_that_is_withdrawn_overdue_or_refused_are_admitted() {
    let ends: [fn(&mut Window, u64); 3] = [
        |window, ticket| assert!(window.cancel(ticket).is_some()),
        |window, _| assert_eq!(window.overdue(Instant::now() + STEP).len(), 1),
        |window, _| window.too_much_work(Instant::now()),
    ];
    for end in ends {
        let mut window = Window::new(8);
        assert!(window.enter(&request("e")));
        let early = window.wait(request("e"), Waker::noop().clone());
        window.wait(NewRequest { tag: 1, deadline: Instant::now() + CALM, ..request("e") }, Waker::noop().clone());
        window.leave(1, &"e".into());
        end(&mut window, early);
        let admitted = window.admit(Instant::now() + STEP, &mut Vec::new());
        assert_eq!(admitted.map(|(request, _)| request.tag), Some(1));
    }
}

#[test]
fn an_entity_with_a_backlog_gets_its_share_back() {
    let mut window = Window::new(64);
    window.too_much_work(Instant::now());
    assert!(window.enter(&request("e")));
    (0..20).for_each(|_| _ = window.wait(request("e"), Waker::noop().clone()));
    (0..20).for_each(|_| window.grow(4));
    window.leave(1, &"e".into());
    assert_eq!(std::iter::from_fn(|| admit(&mut window)).count(), 8);
}

#[test]
fn each_request_is_admitted_in_the_order_of_its_entity_whatever_happens_to_the_others() {
    for seed in 0..300 {
        let (mut rng, mut window) = (StdRng::seed_from_u64(seed), Window::new(24));
        let (mut flying, mut last) = (Vec::<NewRequest>::new(), StableMap::default());
        for tag in 1.. {
            let (entity, had) = (format!("e{}", rng.random_range(0..12)), flying.len());
            let new = || NewRequest { tag, deadline: Instant::now() + 100 * CALM, ..request(&entity) };
            let mut taken = 0;
            match if tag < 400 { rng.random_range(0..12) } else { 0 } {
                0..4 if had > 0 => {
                    // Several answers can arrive before the next request is admitted.
                    taken = rng.random_range(1..=had.min(2));
                    for _ in 0..taken {
                        window.leave(1, &flying.swap_remove(rng.random_range(0..flying.len())).entity);
                    }
                }
                0..4 if tag >= 400 => break,
                4 => _ = window.cancel(rng.random_range(0..=window.next_ticket)),
                5 => window.limit = rng.random_range(NARROW..=24),
                _ if window.enter(&new()) => flying.push(new()),
                _ => _ = window.wait(new(), Waker::noop().clone()),
            }
            flying.extend(std::iter::from_fn(|| admit(&mut window)).map(|(request, _)| request));
            for request in &flying[had - taken..] {
                assert!(last.insert(request.key(), request.tag) < Some(request.tag), "seed {seed}");
            }
        }
        assert!(!window.is_busy(), "seed {seed}: a request waits although none is in flight");
    }
}

#[test]
fn places_are_freed() {
    let mut window = Window::new(8);
    assert!(window.enter(&request("a")));
    window.leave(1, &"a".into());
    assert!(!window.is_busy() && window.loads.is_empty());
}

#[test]
fn only_reports_of_too_much_work_narrow_the_window_and_it_grows_again() {
    let (mut window, mut now) = (Window::new(64), Instant::now());
    window.timed_out(now);
    assert_eq!(window.limit, 64, "handlers may wait for long");
    for entity in 0..40 {
        assert!(window.enter(&request(&format!("{entity}"))));
    }
    window.too_much_work(now);
    window.too_much_work(now);
    assert_eq!(window.limit, 20, "the window is halved once in each step");
    now += STEP;
    window.timed_out(now);
    assert_eq!(window.limit, 10);
    for _ in 0..10 {
        window.ended(Duration::ZERO, true);
    }
    assert_eq!(window.limit, 11);
    window.tick(now + CALM - STEP);
    assert_eq!(window.limit, 11);
    (0..20).for_each(|step| window.tick(now + CALM + step * STEP));
    assert_eq!(window.limit, 64);
}

#[test]
fn a_narrow_window_refuses_requests_that_would_be_too_late() {
    // In the last case, both requests fit into the window, and need no time to spare.
    for (in_flight, latency, late, in_time) in [(3, 100, 250, 350), (3, 600, 850, 950), (2, 100, 50, 150)] {
        let (mut window, now) = (Window::new(8), Instant::now());
        window.too_much_work(now);
        for entity in 0..in_flight {
            assert!(window.enter(&request(&entity.to_string())));
        }
        for _ in 0..100 {
            window.ended(Duration::from_millis(latency), false);
        }
        for (entity, left) in [("late", late), ("in time", in_time)] {
            let deadline = now + Duration::from_millis(left);
            let request = NewRequest { deadline, timeout: Duration::from_secs(1), ..request(entity) };
            window.wait(request, Waker::noop().clone());
        }
        let mut refused = Vec::new();
        assert_eq!(window.admit(now, &mut refused).unwrap().0.entity.as_str(), "in time");
        assert_eq!(refused.len(), 1);
    }
}
