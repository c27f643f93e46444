//! Tests of sessions without a machine.

use hostd_protocol::RejectionCode::{
    self, InvalidArgument, ReplyForgotten, SessionExpired, SessionFull,
};
use hostd_protocol::{Limits, Once, Outcome, Rejection, Reply, TimeNs};
use hostd_store::{Layers, Revision};

use super::{Admission, Sessions};

const LIMITS: fn() -> Limits = || Limits {
    session_idle_ns_max: 1_000,
    sessions_max: 4,
    key_age_ns_max: 500,
    once_keys_max: 6,
    session_window: 3,
    session_reply_bytes_max: 250,
    ..Limits::default()
};

fn once(sequence: u64, acknowledged: u64) -> Once {
    Once::Session {
        session: 1,
        sequence,
        acknowledged,
    }
}

/// Runs a command that answers its sequence, as the machine would.
fn run(sessions: &mut Sessions, once: &Once, now: TimeNs) -> Outcome {
    match sessions.admit(once, None, "ann", now, &LIMITS()) {
        Ok(Admission::Replay(outcome)) => outcome,
        Ok(Admission::Run) => {
            let outcome = Ok(Reply::Integer(now as i64));
            sessions.record(once, None, "ann", &outcome, now, &LIMITS());
            outcome
        }
        Err(rejection) => Err(rejection),
    }
}

fn opened() -> Sessions {
    let mut sessions = Sessions::default();
    sessions.open(1, "ann", 1, &LIMITS());
    sessions
}

fn refusal(sessions: &mut Sessions, once: &Once, now: TimeNs) -> RejectionCode {
    run(sessions, once, now).unwrap_err().code
}

#[test]
fn a_retry_gets_the_first_outcome() {
    let mut sessions = opened();
    assert_eq!(run(&mut sessions, &once(1, 0), 10), Ok(Reply::Integer(10)));
    assert_eq!(run(&mut sessions, &once(2, 0), 11), Ok(Reply::Integer(11)));
    assert_eq!(run(&mut sessions, &once(1, 0), 12), Ok(Reply::Integer(10)));
}

#[test]
fn a_rejection_is_kept_for_retries_too() {
    let mut sessions = opened();
    let rejected = Err(Rejection::new(RejectionCode::Trapped, "once"));
    assert!(matches!(
        sessions.admit(&once(1, 0), None, "ann", 5, &LIMITS()),
        Ok(Admission::Run)
    ));
    sessions.record(&once(1, 0), None, "ann", &rejected, 5, &LIMITS());
    assert_eq!(run(&mut sessions, &once(1, 0), 6), rejected);
}

#[test]
fn acknowledged_commands_are_forgotten_and_never_run_again() {
    let mut sessions = opened();
    run(&mut sessions, &once(1, 0), 10).unwrap();
    run(&mut sessions, &once(2, 1), 11).unwrap();
    assert_eq!(refusal(&mut sessions, &once(1, 0), 12), ReplyForgotten);
    assert_eq!(sessions.kept_bytes, Reply::Integer(11).size_bytes());
}

#[test]
fn a_session_belongs_to_one_principal() {
    let mut sessions = opened();
    let stolen = sessions.admit(&once(1, 0), None, "bob", 5, &LIMITS());
    assert_eq!(
        stolen.err().map(|rejection| rejection.code),
        Some(SessionExpired)
    );
    sessions.close(1, "bob");
    run(&mut sessions, &once(1, 0), 6).unwrap();
}

#[test]
fn an_idle_session_expires_by_replicated_time() {
    let mut sessions = opened();
    run(&mut sessions, &once(1, 0), 500).unwrap();
    run(&mut sessions, &once(2, 0), 1_500).unwrap();
    assert_eq!(refusal(&mut sessions, &once(3, 0), 2_501), SessionExpired);
    assert_eq!(refusal(&mut sessions, &once(2, 0), 2_502), SessionExpired);
    assert!(sessions.kept.is_empty() && sessions.kept_bytes == 0);
}

#[test]
fn unacknowledged_commands_are_limited() {
    let mut sessions = opened();
    for sequence in 1..=3 {
        run(&mut sessions, &once(sequence, 0), 10 + sequence).unwrap();
    }
    assert_eq!(refusal(&mut sessions, &once(4, 0), 20), SessionFull);
    run(&mut sessions, &once(4, 1), 21).unwrap();
    assert_eq!(refusal(&mut sessions, &once(9, 1), 22), SessionFull);
}

#[test]
fn old_replies_are_forgotten_for_room_but_their_commands_never_run_again() {
    let mut sessions = opened();
    let large = Ok(Reply::Bytes(vec![0; 150]));
    for sequence in 1..=2 {
        assert!(matches!(
            sessions.admit(&once(sequence, 0), None, "ann", sequence, &LIMITS()),
            Ok(Admission::Run)
        ));
        sessions.record(&once(sequence, 0), None, "ann", &large, sequence, &LIMITS());
    }
    assert_eq!(refusal(&mut sessions, &once(1, 0), 5), ReplyForgotten);
    assert_eq!(run(&mut sessions, &once(2, 0), 6), large);
}

#[test]
fn a_key_works_like_a_session_of_one_command() {
    let mut sessions = Sessions::default();
    let key = Once::Key("k".into());
    assert_eq!(run(&mut sessions, &key, 10), Ok(Reply::Integer(10)));
    assert_eq!(run(&mut sessions, &key, 11), Ok(Reply::Integer(10)));
    assert!(matches!(
        sessions.admit(&key, None, "bob", 12, &LIMITS()),
        Ok(Admission::Run)
    ));
    assert_eq!(
        run(&mut sessions, &key, 511),
        Ok(Reply::Integer(511)),
        "expired by time"
    );
}

#[test]
fn no_key_is_forgotten_early() {
    let mut sessions = Sessions::default();
    let key = |number: u64| Once::Key(number.to_string());
    // One principal has half of the places.
    for number in 1..=3 {
        run(&mut sessions, &key(number), number).unwrap();
    }
    assert_eq!(refusal(&mut sessions, &key(4), 10), SessionFull);
    assert_eq!(run(&mut sessions, &key(1), 11), Ok(Reply::Integer(1)));
    let bob = |sessions: &mut Sessions, number, now| {
        let outcome = Ok(Reply::Ok);
        match sessions.admit(&key(number), None, "bob", now, &LIMITS()) {
            Ok(_) => {
                sessions.record(&key(number), None, "bob", &outcome, now, &LIMITS());
                outcome
            }
            Err(rejection) => Err(rejection),
        }
    };
    for number in 1..=3 {
        bob(&mut sessions, number, 20 + number).unwrap();
    }
    for number in 1..=9 {
        sessions.open(number, "ann", 30 + number, &LIMITS());
    }
    assert_eq!(run(&mut sessions, &key(2), 501), Ok(Reply::Integer(2)));
    // The first one is old enough to be forgotten, which makes room for one.
    run(&mut sessions, &key(4), 502).unwrap();
    assert_eq!(refusal(&mut sessions, &key(5), 502), SessionFull);
    // A third principal has no key yet, and finds no room either.
    let eve = sessions.admit(&key(1), None, "eve", 502, &LIMITS());
    assert!(matches!(eve, Err(full) if full.code == SessionFull));
    assert_eq!(sessions.keys.len(), 6);
    sessions.sweep(2_000, &LIMITS());
    assert!(sessions.keys.is_empty() && sessions.keys_of.is_empty());
    assert!(sessions.keys_by_age.is_empty() && sessions.kept_bytes == 0);
}

#[test]
fn keys_and_acknowledgements_are_checked() {
    let mut sessions = opened();
    let long = Once::Key("k".repeat(257));
    for once in [long, once(1, 1), once(1, 2)] {
        assert_eq!(refusal(&mut sessions, &once, 5), InvalidArgument);
    }
    run(&mut sessions, &Once::Key("k".repeat(256)), 6).unwrap();
}

#[test]
fn commands_acknowledged_before_a_checkpoint_have_no_row() {
    let store = hostd_store::Store::in_memory();
    let mut layers = Layers::new(store.base());
    let mut sessions = opened();
    for sequence in 1..=100 {
        run(&mut sessions, &once(sequence, sequence - 1), 10 + sequence).unwrap();
    }
    assert!(sessions.dirty_ran.is_empty());
    sessions.save(&mut layers, Revision::default()).unwrap();
    assert_eq!(layers.active.all().len(), 2);
    layers.freeze();
    run(&mut sessions, &once(101, 100), 200).unwrap();
    sessions.save(&mut layers, Revision::default()).unwrap();
    let changes = layers.active.all();
    let removed = changes.iter().filter(|(_, row)| row.is_none()).count();
    assert_eq!((changes.len(), removed), (3, 1));
    let loaded = Sessions::load(&layers).unwrap();
    assert_eq!(loaded.open[&1].ran.keys().collect::<Vec<_>>(), [&101]);
    assert_eq!(loaded.kept_bytes, sessions.kept_bytes);
}

#[test]
fn the_least_recently_used_session_is_removed() {
    let mut sessions = Sessions::default();
    for number in 1..=4 {
        sessions.open(number, "ann", number, &LIMITS());
    }
    run(&mut sessions, &once(1, 0), 10).unwrap();
    sessions.open(5, "ann", 11, &LIMITS());
    assert!(sessions.open.contains_key(&1) && !sessions.open.contains_key(&2));
    assert_eq!(sessions.open.len(), 4);
}

#[test]
fn the_principal_with_the_most_sessions_loses_one() {
    let mut sessions = Sessions::default();
    for (number, principal) in [(1, "bob"), (2, "ann"), (3, "ann"), (4, "ann"), (5, "ann")] {
        sessions.open(number, principal, number, &LIMITS());
    }
    assert!(sessions.open.into_keys().eq([1, 3, 4, 5]));
}

#[test]
fn commands_that_arrive_out_of_order_run_once() {
    let mut sessions = opened();
    for later in [0, 10] {
        for (sequence, now) in [(3, 10), (1, 11), (2, 12)] {
            let outcome = run(&mut sessions, &once(sequence, 0), now + later);
            assert_eq!(outcome, Ok(Reply::Integer(now as i64)));
        }
    }
    run(&mut sessions, &once(4, 2), 30).unwrap();
    assert!(sessions.open[&1].ran.keys().eq(&[3, 4]));
}

#[test]
fn the_same_outcomes_are_forgotten_whenever_they_are_indexed() {
    let limits = Limits {
        session_reply_bytes_max: 1_000,
        ..Limits::default()
    };
    let states = |is_eager: bool, restarts: bool| {
        let store = hostd_store::Store::in_memory();
        let mut layers = Layers::new(store.base());
        let mut sessions = Sessions::default();
        for number in 0..3 {
            sessions.open(number, "ann", number, &limits);
        }
        let mut states = Vec::new();
        for now in 30..300u64 {
            sessions.indexes_all |= is_eager;
            let once = match now % 11 {
                0 => Once::Key(now.to_string()),
                _ => Once::Session {
                    session: now % 3,
                    sequence: now,
                    acknowledged: now - 1 - now % 13,
                },
            };
            let admitted = sessions.admit(&once, None, "ann", now, &limits);
            assert!(matches!(admitted, Ok(Admission::Run)));
            let outcome = Ok(Reply::Bytes(vec![0; (now * 37 % 300) as usize]));
            sessions.record(&once, None, "ann", &outcome, now, &limits);
            states.push((sessions.kept_bytes, sessions.dirty_ran.clone()));
            if now.is_multiple_of(7) {
                sessions.save(&mut layers, Revision::default()).unwrap();
                if restarts {
                    sessions = Sessions::load(&layers).unwrap();
                }
            }
        }
        states
    };
    let eager = states(true, false);
    assert_eq!(states(false, false), eager);
    assert_eq!(states(false, true), eager);
}
