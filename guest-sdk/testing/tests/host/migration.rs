//! Migrations: from the plugin `poll` to `poll-typed`, and of the recipe `queue`.

use std::time::Duration;

use hostd_testing::{Host, Reply, component};

use crate::{fixture, integers};

#[test]
fn collections_are_converted_with_what_is_written_meanwhile() {
    let mut host = Host::new(&fixture("poll"));
    host.call("vote", &["0", "2500", "3"]).unwrap();
    host.call("vote", &["1", "1", "0"]).unwrap();
    host.call("note", &["a b"]).unwrap();
    host.begin_upgrade(&fixture("poll-typed")).unwrap();
    assert_eq!(host.migrate_some(), Ok(true));

    // The migration has passed the pages below 900, and not those from 2000 on.
    for first in [0, 2000] {
        let page = |offset: u32| (first + offset).to_string();
        host.call("vote", &[&page(2), "1", "-7"]).unwrap();
        host.call("vote", &[&page(3), "1", "0"]).unwrap();
        host.call("forget", &[&page(4)]).unwrap();
    }
    host.call("vote", &["1", "1", "9"]).unwrap();
    host.call("note", &["c d e"]).unwrap();
    host.restart();
    while host.migrate_some().unwrap() {}

    let mut votes = |page: u32| host.call("votes", &[&format!("page-{page}")]).unwrap();
    assert_eq!(votes(1), integers(&[9, 0]));
    for first in [0, 2000] {
        assert_eq!(votes(first), integers(&[3, 0]));
        assert_eq!(votes(first + 2), integers(&[0, 7]));
        assert_eq!(votes(first + 3), Reply::Nil);
        assert_eq!(votes(first + 4), Reply::Nil);
    }
    assert_eq!(host.call("pages", &[]), Ok(Reply::Integer(2496)));
    let notes = concat!(
        r#"Some(["c", "d", "e"]) [("a b", 3), ("c d e", 5)] 200 "#,
        r#"[("a b", true), ("c d e", true)] c d e"#
    );
    assert_eq!(host.call("notes", &[]), Ok(Reply::Text(notes.into())));
}

#[test]
fn a_value_of_another_type_fails_the_migration_and_the_old_version_continues() {
    let mut host = Host::new(&fixture("poll"));
    host.call("vote", &["0", "3", "5"]).unwrap();
    host.call("spoil", &["1"]).unwrap();
    let reason = host.upgrade(&fixture("poll-typed")).unwrap_err();
    let expected = "map/votes has an entry of another type";
    assert!(
        reason.contains(expected) && reason.contains("at map/votes/1"),
        "{reason}"
    );

    host.call("forget", &["1"]).unwrap();
    assert_eq!(host.upgrade(&fixture("poll-typed")), Ok(()));
    assert_eq!(host.call("pages", &[]), Ok(Reply::Integer(2)));
}

#[test]
fn the_recipe_queue_keeps_the_jobs_of_its_first_layout() {
    let mut host = Host::new(&fixture("queue-maps"));
    host.set_checkpoints(false);
    for number in 0..300 {
        host.call("put", &["mails", &number.to_string()]).unwrap();
    }
    for _ in 0..2 {
        host.call("take", &["mails", "1m"]).unwrap();
    }
    let recipe = component(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../plugins/recipes/queue"
    ));
    assert_eq!(host.upgrade(&recipe), Ok(()));
    assert_eq!(host.call("done", &["mails", "1"]), Ok(Reply::Ok));
    // The second job comes back to its place.
    assert_eq!(host.advance(Duration::from_mins(2)), 1);
    host.call("put", &["mails", "300"]).unwrap();
    for number in 1..=300 {
        let Ok(Reply::Map(taken)) = host.call("take", &["mails", "1m"]) else {
            panic!("job {number} is lost");
        };
        assert_eq!(taken[1].1, Reply::Bytes(number.to_string().into()));
    }
    assert_eq!(host.call("take", &["mails", "1m"]), Ok(Reply::Nil));
}

#[test]
fn a_script_tries_a_step_on_collections() {
    let scripts = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../tests/fixtures/poll-typed/tests/scripts"
    );
    hostd_testing::run_scripts(&fixture("poll-typed"), scripts);
}
