//! Gives the rows of a table to a plugin that renames it, and to one that splits it. No host is needed.

use hostd_sdk::Value as _;
use hostd_sdk::bindings::Guest;
use hostd_sdk::prelude::*;
use hostd_sdk::state::Change;

#[derive(Record)]
struct OldUser {
    name: String,
}

#[derive(Record)]
struct Member {
    #[key]
    login: String,
}

struct Second;

#[plugin(state_version = 2, migrates = [1], tables = [Member])]
impl Second {
    #[migrate_key(table = "users", drops = ["users"])]
    fn users(old: OldUser) -> Change<Member> {
        if old.name.is_empty() {
            return Change::Remove;
        }
        Change::Keep(Member { login: old.name })
    }

    #[migrate_key(job = b"greet")]
    fn greetings(old: OldUser) -> String {
        old.name
    }
}

struct Split;

#[derive(Record)]
struct Badge {
    #[key]
    text: String,
}

const MOTTO: &str = "motto";

#[plugin(state_version = 2, migrates = [1], tables = [Badge])]
impl Split {
    #[migrate_key(table = "users", join = ["bios"])]
    fn small(old: OldUser) -> Badge {
        Badge { text: old.name }
    }

    #[migrate_key(table = "users", drops = ["users.phone"])]
    fn large(old: OldUser) -> Badge {
        let text = old.name.to_uppercase();
        Badge { text }
    }

    #[migrate_key(cell = "motto")]
    fn motto(old: String) -> String {
        old
    }

    #[migrate_key(cell = MOTTO)]
    fn motto_again(old: String) -> String {
        old
    }

    #[migrate_key(drops = ["notes"])]
    fn others(_: u32, key: Vec<u8>, value: Vec<u8>) -> (Vec<u8>, Vec<u8>) {
        (key, value)
    }
}

const ROW: &[u8] = b"\x06users\0\0\x15\x07";

fn migrated(key: &[u8], value: &[u8]) -> Vec<(Vec<u8>, Vec<u8>)> {
    <Second as Guest>::migrate_key(1, key.to_vec(), value.to_vec()).unwrap()
}

#[test]
fn a_row_is_stored_under_its_new_key_or_removed() {
    let user = |name: &str| OldUser { name: name.into() }.to_bytes();
    let login = "ada".into();
    let new = (
        b"\x06member\0\0\x02ada\0".to_vec(),
        Member { login }.to_bytes(),
    );
    assert_eq!(migrated(ROW, &user("ada")), [new]);
    assert_eq!(migrated(ROW, &user("")), []);
}

#[test]
fn the_sequence_follows_its_table() {
    let sequence = |key: &[u8]| (key.to_vec(), b"n".to_vec());
    let other = b"\x08users2\0\0";
    assert_eq!(
        migrated(b"\x08users\0\0", b"n"),
        [sequence(b"\x08member\0\0")]
    );
    assert_eq!(migrated(other, b"n"), [sequence(other)]);
}

#[test]
fn a_row_of_another_type_fails_the_migration() {
    let outcome = <Second as Guest>::migrate_key(1, ROW.to_vec(), Vec::new());
    let Err(Rejection::Rejected(refusal)) = outcome else {
        panic!("{outcome:?}");
    };
    let expected = "the table 'users' has a row that is not of the type";
    assert!(refusal.message.starts_with(expected), "{refusal:?}");
}

#[test]
fn all_conversions_of_a_table_run_and_a_cell_has_only_one() {
    let keys = |key: &[u8], value| -> Result<Vec<Vec<u8>>> {
        let rows = <Split as Guest>::migrate_key(1, key.to_vec(), value)?;
        Ok(rows.into_iter().map(|row| row.0).collect())
    };
    let badges = keys(ROW, OldUser { name: "a".into() }.to_bytes()).unwrap();
    assert_eq!(badges, [b"\x06badge\0\0\x02a\0", b"\x06badge\0\0\x02A\0"]);
    assert_eq!(keys(b"\x08users\0\0", vec![1]).unwrap(), [b"\x08badge\0\0"]);
    let twice = format!("{:?}", keys(b"\x02motto\0\0", Vec::new()));
    assert!(twice.contains("convert the cell 'motto'"), "{twice}");
}

#[test]
fn the_schema_has_targets_joins_and_losses() {
    let schema = <Split as Guest>::schema();
    for part in [
        r#"{"from":[],"tables":["users","bios"],"into":"badge","old":"#,
        r#"{"from":[],"table":"users","into":"badge","drops":["users.phone"],"old":"#,
        r#"},{"drops":["notes"]}]"#,
    ] {
        assert!(schema.contains(part), "{part} is not in {schema}");
    }
}
