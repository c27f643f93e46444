use std::time::Duration;

use hostd_protocol::{ArgumentKind, CommandDescription};

use super::*;
use crate::redis::{ITEMS_MAX, ScanFallback, WaitQueue};

const STREAMS: &str =
    r#""options":{"values":{"BLOCK":1,"GROUP":2},"until":"STREAMS"},"keys":[{"rest":2}]"#;

fn command(members: &str) -> Command {
    let command: Command = serde_json::from_str(&format!("{{{members}}}")).unwrap();
    let printed = serde_json::to_string(&command).unwrap();
    assert_eq!(serde_json::from_str::<Command>(&printed).unwrap(), command);
    command
}

/// `take key [WAIT duration]`
fn take() -> CommandDescription {
    let wait = ArgumentKind::Keyword("WAIT".into());
    let arguments = [("key", ArgumentKind::Required), ("duration", wait)];
    CommandDescription {
        name: "take".into(),
        ..crate::tests::description(&arguments).commands.remove(0)
    }
}

/// `take` with these members in its schema, which are not validated.
fn spec(members: &str) -> CommandSpec {
    let schema = Schema {
        commands: vec![command(members)],
        ..Schema::default()
    };
    CommandSpec {
        takes_passwords: false,
        is_among_passwords: false,
        schema: Arc::new(schema),
        position: 0,
        description: take(),
    }
}

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

fn text<W: std::borrow::Borrow<[u8]>>(words: &[W]) -> String {
    String::from_utf8(words.join(&b' ')).unwrap()
}

/// The named keys, and `*` for any key.
fn keys(members: &str, line: &str) -> String {
    let words = words(line);
    let mut keys = spec(members).keys(&words);
    keys.named.extend(keys.any.then_some(b"*".as_slice()));
    text(&keys.named)
}

/// The timeout and the keys.
fn blocks(members: &str, line: &str) -> Option<(Option<Duration>, String)> {
    let (command, words) = (spec(members), words(line));
    let call = command.blocking(&words)?;
    Some((call.timeout, text(&call.keys)))
}

#[test]
fn keys_are_found_by_position_and_by_count() {
    for (specifications, line, expected) in [
        ("", "a WAIT 1s", "a"),
        (r#"{"at":-1},{"at":0}"#, "a b c", "c a"),
        (r#"{"range":{"last":-2}}"#, "a b 0", "a b"),
        (r#"{"range":{"first":1,"step":2}}"#, "x a 1 b 2", "a b"),
        (r#"{"at":0},{"numkeys":1}"#, "to 2 a b c", "to a b"),
        (r#"{"numkeys":0},"any""#, "1 a b", "a *"),
        (r#"{"numkeys":0}"#, "0 a", ""),
    ] {
        let members = format!(r#""keys":[{specifications}]"#);
        assert_eq!(keys(&members, line), expected, "{specifications}");
    }
}

#[test]
fn a_value_is_not_taken_for_a_keyword() {
    let sort = r#""options":{"from":1,"values":{"GET":1,"STORE":1}},
        "keys":[{"at":0},{"keyword":["STORE"]},{"patterns":["GET"]}]"#;
    assert_eq!(keys(sort, "store ALPHA"), "store");
    assert_eq!(keys(sort, "a STORE b GET store store c DESC"), "a c");
    assert_eq!(keys(sort, "a GET x_* GET # STORE b"), "a b *");
    assert_eq!(keys(sort, "a STORE b*"), "a b*");
    assert_eq!(keys(STREAMS, "GROUP streams c streams a b 0 0"), "a b");
}

#[test]
fn a_call_that_does_not_fit_may_reach_any_key() {
    for (specification, line) in [
        (r#"{"at":1}"#, "a"),
        (r#"{"at":-2147483648}"#, "a"),
        (r#"{"range":{"last":2147483647}}"#, "a"),
        (r#"{"range":{"first":2,"last":0}}"#, "a b c"),
        (r#"{"range":{"step":0}}"#, "a"),
        (r#"{"numkeys":0}"#, "2 a"),
        (r#"{"numkeys":0}"#, "-1 a"),
        (r#"{"numkeys":0}"#, "18446744073709551615 a"),
        (r#"{"numkeys":4294967295}"#, "1 a"),
        (r#"{"keyword":["STORE"]}"#, "STORE a"),
    ] {
        let members = format!(r#""keys":[{specification}]"#);
        assert_eq!(keys(&members, line), "*", "{specification}: {line}");
        assert_eq!(keys(&members, ""), "*", "{specification}");
    }
    for line in ["", "a 0", "GROUP g", "STREAMS a b 0"] {
        assert_eq!(keys(STREAMS, line), "*", "{line}");
    }
    assert_eq!(keys(r#""options":{},"keys":[{"rest":0}]"#, "a"), "*");
}

#[test]
fn long_declarations_are_not_followed() {
    let many = [r#"{"at":0}"#; 100].join(",");
    let found = keys(&format!(r#""keys":[{many}]"#), "a");
    assert_eq!(found, "a ".repeat(ITEMS_MAX) + "*");
    for call in [" ".into(), "{argument} ".repeat(100)] {
        let scan = ScanFallback {
            call,
            ..ScanFallback::default()
        };
        assert_eq!(scan.step(&["a"], b"0", 1), None);
    }
}

#[test]
fn a_shape_can_depend_on_the_number_of_arguments() {
    let shape = |members, line| spec(members).reply_shape(words(line).len());
    assert_eq!(shape("", "a"), ReplyShape::Plain);
    assert_eq!(shape(r#""redis_reply":"set""#, "a"), ReplyShape::Set);
    let pop = r#""redis_reply":{"if_arguments":2,"then":"set"}"#;
    assert_eq!(shape(pop, "a 1"), ReplyShape::Set);
    assert_eq!(shape(pop, "a"), ReplyShape::Plain);
    let pop = r#""redis_reply":{"if_arguments":1,"then":"doubles","else":"pairs"}"#;
    assert_eq!(shape(pop, "a 1"), ReplyShape::Pairs);
}

#[test]
fn a_step_has_the_argument_even_if_it_looks_like_a_placeholder() {
    let command = command(r#""scan":{"call":"sscan {argument} {cursor} COUNT {count}"}"#);
    let scan = command.scan.unwrap();
    let step = scan.step(&["{cursor}"], b"7", 10).unwrap();
    assert_eq!(text(&step), "sscan {cursor} 7 COUNT 10");
    assert_eq!(scan.step(&["a", "b"], b"0", 10), None);
}

#[test]
fn an_empty_declaration_blocks_on_the_keys_for_the_time_after_wait() {
    let waits = r#""blocks":{}"#;
    let expected = (Some(Duration::from_secs(30)), "a".into());
    assert_eq!(blocks(waits, "a wait 30s"), Some(expected));
    for line in ["", "a", "WAIT 1s", "a WAIT", "a WAIT 0s", "a WAIT soon"] {
        assert_eq!(blocks(waits, line), None, "{line}");
    }
    assert_eq!(blocks("", "a WAIT 30s"), None);
}

#[test]
fn a_timeout_of_zero_seconds_blocks_forever() {
    let pop = r#""keys":[{"range":{"last":-2}}],"blocks":{"timeout":{"seconds":-1}}"#;
    let after = |milliseconds| Some(Duration::from_millis(milliseconds));
    assert_eq!(blocks(pop, "b a b 1.5"), Some((after(1_500), "b a".into())));
    assert_eq!(blocks(pop, "a 1e-10"), Some((after(1), "a".into())));
    assert_eq!(blocks(pop, "a 0"), Some((None, "a".into())));
    for line in ["", "1", "a x", "a -1", "a nan", "a inf", "a 1e300"] {
        assert_eq!(blocks(pop, line), None, "{line}");
    }
}

#[test]
fn a_command_can_block_on_some_of_its_keys() {
    let moves =
        r#""keys":[{"range":{"last":1}}],"blocks":{"timeout":{"seconds":2},"keys":[{"at":0}]}"#;
    assert_eq!(blocks(moves, "a b 0"), Some((None, "a".into())));
}

#[test]
fn options_give_the_timeout_the_group_and_the_latest_ids() {
    let command = spec(&format!(
        r#"{STREAMS},"blocks":{{"timeout":{{"milliseconds":"BLOCK"}},"queue":{{"group":"GROUP"}},
        "latest":{{"id":"$","call":"last {{key}}"}}}}"#
    ));
    let line = words("GROUP block c BLOCK 1 BLOCK 20 STREAMS a $ a $ 0 $");
    let declared = command.declared().blocks.as_ref().unwrap();
    let expected = BlockedCall {
        declared,
        timeout: Some(Duration::from_millis(20)),
        keys: vec![b"a", b"$"],
        queue: WaitQueue::Group(b"block"),
        latest: vec![(11, b"a"), (13, b"a")],
    };
    assert_eq!(command.blocking(&line), Some(expected));
    for line in ["GROUP block c STREAMS a 0", "BLOCK 1 STREAMS a 0"] {
        assert_eq!(command.blocking(&words(line)), None, "{line}");
    }
    let latest = declared.latest.as_ref().unwrap();
    assert_eq!(text(&latest.lookup(b"a").unwrap()), "last a");
}

#[test]
fn calls_that_differ_only_in_their_timeout_share_a_queue() {
    let take = spec(r#""blocks":{}"#);
    for line in ["a WAIT 1s", "a wait 2h"] {
        let line = words(line);
        assert_eq!(
            take.blocking(&line).unwrap().queue,
            WaitQueue::Call(vec![b"a"])
        );
    }
}

#[test]
fn only_a_released_kv_gets_declarations_that_it_does_not_make() {
    let shape = |name: &str, summary: &str, exported| {
        let plugin = PluginDescription {
            name: name.into(),
            version: String::new(),
            summary: summary.into(),
            state_version: 1,
            reads_state_versions: Vec::new(),
            migrates_state_versions: Vec::new(),
            migrates_by_key: false,
            commands: vec![CommandDescription {
                name: "zadd".into(),
                ..take()
            }],
        };
        let schema = Arc::new(Schema::new(&plugin, exported).unwrap());
        CommandSpec::all_of(&plugin, &schema)[0].reply_shape(1)
    };
    assert_eq!(shape("kv", "Redis's keys", None), ReplyShape::Doubles);
    assert_eq!(shape("kv", "Redis's keys", Some("{}")), ReplyShape::Plain);
    assert_eq!(shape("kv", "My own", None), ReplyShape::Plain);
    assert_eq!(shape("scores", "Redis's keys", None), ReplyShape::Plain);
}
