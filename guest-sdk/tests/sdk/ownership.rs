//! What `#[may_see]` and `#[may_change]` put into the schema, and how the host runs them.

use hostd_sdk::bindings::Guest as _;
use hostd_sdk::prelude::*;
use hostd_sdk::{Change, Value as _};
use serde_json::json;

#[derive(Record)]
#[table(name = "notes")]
struct Note {
    #[key]
    id: u64,
    likes: u32,
}

struct Notes;

#[plugin(name = "notes", tables = [Note], groups = [Rules])]
impl Notes {
    #[may_see(public_fields = ["likes"])]
    fn sees(_: &View, note: Note) -> Result<bool> {
        ensure!(note.id > 0);
        Ok(note.id == 1)
    }
}

struct Rules;

#[commands]
impl Rules {
    /// Allows only the change whose likes before and after are the digits of the id, with 9 for no row. The hundreds count
    /// the letters of the changed fields.
    #[may_change(shared_fields = ["likes"], except = ["reset"])]
    fn changes(_: &View, note: Note, change: Change<Note>) -> bool {
        let [before, after] = [change.before, change.after].map(|it| it.map_or(9, |it| it.likes));
        let letters = change.fields.concat().len() as u64;
        note.id == 100 * letters + u64::from(10 * before + after)
    }
}

struct Plain;

#[plugin(name = "plain")]
impl Plain {}

fn row(id: u64, likes: u32) -> Vec<u8> {
    Note { id, likes }.to_bytes()
}

#[track_caller]
fn assert_reply(command: &str, words: Vec<Vec<u8>>, expected: i64) {
    let reply = Notes::query(command.into(), words);
    let expected = hostd_sdk::__private::finish(expected);
    assert_eq!(format!("{reply:?}"), format!("{expected:?}"));
}

#[test]
fn the_schema_lists_the_checks_of_all_groups() {
    let schema: serde_json::Value = serde_json::from_str(&Notes::schema()).unwrap();
    let expected = json!([
        {"table": "notes", "action": "see", "fields": ["likes"], "except": []},
        {"table": "notes", "action": "change", "fields": ["likes"], "except": ["reset"]},
    ]);
    assert_eq!(schema["ownership"], expected);
    assert!(!Plain::schema().contains("ownership"));
}

#[test]
fn false_and_a_rejection_mean_no() {
    for (id, expected) in [(1, 1), (2, 0), (0, 0)] {
        assert_reply("may-see:notes", vec![row(id, 0)], expected);
    }
    assert!(Notes::query("may-see:other".into(), vec![row(1, 0)]).is_err());
    assert!(Notes::apply("may-see:notes".into(), vec![row(1, 0)]).is_err());
}

#[test]
fn a_change_has_the_rows_and_the_changed_fields() {
    let present = |likes| [vec![1], row(0, likes)].concat();
    for (id, before, after, expected) in [
        (12, present(1), present(2), 1),
        (21, present(1), present(2), 0),
        (92, Vec::new(), present(2), 1),
        (19, present(1), Vec::new(), 1),
    ] {
        let words = vec![row(id, 0), before, after];
        assert_reply("may-change:notes", words, expected);
    }
    let mut words = vec![row(712, 0), present(1), present(2)];
    words.extend([b"id".to_vec(), b"likes".to_vec()]);
    assert_reply("may-change:notes", words, 1);
}
