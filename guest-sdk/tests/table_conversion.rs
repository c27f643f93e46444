//! Gives the rows of a table to a plugin that renames it and changes its primary key. No host is needed.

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
    #[migrate_key(table = "users")]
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
    let expected = "the table 'users' has a row '7' that is not of the type";
    assert!(refusal.message.starts_with(expected), "{refusal:?}");
}
