//! The schema that a plugin exports, and the arguments and replies that it describes.

use hostd_sdk::__private::Plugin;
use hostd_sdk::Value as _;
use hostd_sdk::bindings::Guest;
use hostd_sdk::bindings::hostd::plugin::types::Token;
use hostd_sdk::prelude::*;
use hostd_sdk::{Argument, ArgumentType, Blocking, OwnCommand, ReplyShape};

#[derive(Record)]
#[table(name = "orders", watchable)]
#[index(unique(by_ticket = ticket))]
struct Order {
    #[key]
    id: u64,
    ticket: Option<i64>,
}

/// Has the name of a type that the macros use.
#[derive(Debug, Record)]
enum Kind {
    Seat,
    Standing,
}

#[derive(IntoReply)]
enum Outcome {
    Sold,
    SoldOut,
}

#[derive(IntoReply)]
enum Remainder {
    Done,
    Left(u32),
}

#[derive(IntoReply)]
struct Tagged<'a, T: IntoReply> {
    /// Says "what".
    tag: &'a str,
    value: T,
}

#[derive(StateValue)]
enum Progress {
    Begun,
    At { row: u32 },
}

struct Odd;

impl Argument for Odd {
    const TYPE: ArgumentType = ArgumentType::Integer;

    fn parse(_: Vec<u8>) -> Result<Self, &'static str> {
        Ok(Self)
    }
}

struct Shop;

#[plugin(name = "shop", tables = [Order], topics = [sold: Order], state_version = 3)]
impl Shop {
    /// Buys.
    #[write(rejects = ["closed"])]
    fn buy(ctx: &Context, order: Order, _odd: Odd, #[flag("NX")] new: bool) -> Result<Outcome> {
        Self::check(new)?;
        ctx.topic(Self::SOLD).publish(&order);
        Ok(Outcome::Sold)
    }

    fn check(new: bool) -> Result<()> {
        new.then_some(())
            .ok_or_else(|| Rejection::new("old", "it is not new"))
    }

    /// Shows its arguments.
    #[read]
    fn show(
        seats: &[String],
        kind: Kind,
        paid: Option<bool>,
        #[keyword("AT")] at: Option<&[u32]>,
    ) -> impl IntoReply {
        format!("{seats:?} {kind:?} {paid:?} {at:?}")
    }

    /// Counts the items of lists.
    #[read]
    fn count(#[list] first: Vec<(u32, bool)>, rest: Vec<Vec<i64>>) -> usize {
        first.len() + rest.concat().len()
    }

    /// Borrows.
    #[read(waits)]
    fn tag(tag: &str) -> Option<Tagged<'_, u64>> {
        (!tag.is_empty()).then_some(Tagged { tag, value: 1 })
    }

    /// Replies variants.
    #[read(schema = r#"{ "keys":["any"] }"#)]
    fn variants() -> (Outcome, Remainder, Remainder) {
        (Outcome::SoldOut, Remainder::Done, Remainder::Left(2))
    }

    #[wake]
    fn wake(_ctx: &Context, _id: u64) {}

    #[step]
    fn purge(_ctx: &Context, _show: String, _progress: Progress) -> Option<Progress> {
        None
    }
}

struct Plain;

#[plugin(name = "plain", errors = "redis")]
impl Plain {
    /// Adds.
    #[write]
    fn sum(numbers: Vec<i32>) -> i32 {
        numbers.iter().sum()
    }
}

struct Listing;

#[plugin(name = "listing", errors = "redis")]
impl Listing {
    /// Adds.
    #[read]
    fn sum(#[list] numbers: Vec<i32>) -> i32 {
        numbers.iter().sum()
    }
}

fn query(command: &str, arguments: &[&[u8]]) -> Result<Vec<Token>> {
    let arguments = arguments.iter().map(|bytes| bytes.to_vec()).collect();
    <Shop as Guest>::query(command.into(), arguments)
}

#[test]
fn the_schema_has_commands_and_data() {
    let schema = <Shop as Guest>::schema();
    for part in [
        r#"{"name":"buy","arguments":[{"type":{"ref":"Order"}},{"type":"i64","unchecked":true},{"type":"bool"}],"#,
        r#""reply":{"ref":"Outcome"},"rejections":["closed","old","duplicate"]}"#,
        r#"[{"type":{"list":"text"}},{"type":{"ref":"Kind"}},{"type":"bool"},{"type":{"list":"u32"}}],"reply":"text""#,
        r#"[{"type":{"list":{"tuple":["u32","bool"]}}},{"type":{"list":"i64"}}],"reply":"u32""#,
        r#"{"type":"duration"}],"reply":{"option":{"ref":"TaggedU64"}},"rejections":[],"blocks":{}}"#,
        r#"{"tuple":[{"ref":"Outcome"},"any","any"]},"rejections":[],"keys":["any"]}"#,
        r#""tables":[{"name":"orders","row":{"ref":"Order"},"key":["id"],"#,
        r#""indexes":[{"name":"by_ticket","fields":["ticket"],"unique":true}],"watchable":true}]"#,
        r#""topics":[{"name":"sold","payload":{"ref":"Order"}}]"#,
        r#""jobs":[{"name":"purge","key":"text","state":{"ref":"Progress"}}],"timer":"u64""#,
        r#""Outcome":{"enum":[{"name":"sold"},{"name":"sold_out"}]}"#,
        r#""TaggedU64":{"record":[{"name":"tag","type":"text","summary":"Says \u0022what\u0022."},"#,
        r#"{"packed_enum":[{"name":"begun"},{"name":"at","type":{"packed_record":[{"name":"row","type":"u32"}]}}]}"#,
    ] {
        assert!(schema.contains(part), "{part} is not in {schema}");
    }
}

#[test]
fn with_redis_errors_the_host_checks_only_compound_arguments() {
    assert_eq!(
        <Plain as Guest>::schema(),
        r#"{"commands":[{"name":"sum","arguments":[{"type":"i32","unchecked":true}],"reply":"i32","rejections":[]}],"strict":true,"types":{}}"#
    );
    assert!(<Listing as Guest>::schema().contains(r#"[{"type":{"list":"i32"}}]"#));
}

#[test]
fn only_plugins_that_rely_on_their_schema_need_the_import() {
    let plugins = [Shop::INFO, Listing::INFO, Plain::INFO];
    assert_eq!(plugins.map(|info| info.needs_host()), [true, true, false]);
}

#[test]
fn compound_arguments_reach_the_method() {
    let (seats, at) = (vec!["a".to_owned()].to_bytes(), vec![7u32].to_bytes());
    let shown = query("show", &[&seats, b"standing", b"true", b"AT", &at]).unwrap();
    assert!(
        matches!(&shown[..], [Token::Text(text)] if text == r#"["a"] Standing Some(true) Some([7])"#)
    );
    let shown = query("show", &[b"", b"seat"]).unwrap();
    assert!(matches!(&shown[..], [Token::Text(text)] if text == "[] Seat None None"));
    let numbers = vec![1i64, 2].to_bytes();
    let count = query("count", &[b"", &numbers, &numbers]).unwrap();
    assert!(matches!(count[..], [Token::Integer(4)]));
    let json = query("show", &[br#"["a"]"#, b"seat"]);
    assert!(matches!(json, Err(Rejection::InvalidArgument(_))));
}

#[test]
fn variants_without_values_can_be_told_apart() {
    let tokens = query("variants", &[]).unwrap();
    assert!(matches!(
        &tokens[..],
        [Token::Array(3), Token::Text(name), Token::Ok, Token::Integer(2)] if name == "sold_out"
    ));
}

struct Queues;

/// Has commands that declare how they reply and block.
#[plugin(name = "queues", groups = [Readers])]
impl Queues {
    /// Pops.
    #[read(
        schema = r#"{"redis_reply": {"if_arguments": 1, "then": "doubles", "else": "scored_members"},
            "blocks": {"timeout": {"seconds": -1}}}"#
    )]
    fn pop() {}
}

struct Readers;

#[commands]
impl Readers {
    /// Counts.
    #[read]
    fn count() {}

    /// Follows.
    #[read(schema = r#"{
        "options": {"from": 1, "values": {"BLOCK": 1, "GROUP": 2}, "until": "STREAMS"},
        "redis_reply": "nullable_map",
        "blocks": {"timeout": {"milliseconds": "BLOCK"}}
    }"#)]
    fn follow() {}
}

#[test]
fn own_commands_tell_their_reply_shape_and_blocking() {
    let find = |name| OwnCommand::<Queues>::find(name).unwrap();
    let (pop, count, follow) = (find("pop"), find("count"), find("follow"));
    assert_eq!(pop.reply_shape(1), ReplyShape::Doubles);
    assert_eq!(pop.reply_shape(2), ReplyShape::ScoredMembers);
    assert_eq!(count.reply_shape(0), ReplyShape::Plain);
    assert_eq!(follow.reply_shape(3), ReplyShape::NullableMap);

    assert_eq!(pop.blocking(), Blocking::Always);
    assert_eq!(count.blocking(), Blocking::Never);
    assert_eq!(follow.blocking(), Blocking::WithOption("BLOCK"));
    let tag = OwnCommand::<Shop>::find("tag").unwrap();
    assert_eq!(tag.blocking(), Blocking::WithOption("WAIT"));

    let blocks = |call: &str| {
        let arguments: Vec<Vec<u8>> = call.split(' ').map(Vec::from).collect();
        follow.has_option(&arguments, "BLOCK")
    };
    assert!(blocks("a group streams b noack block 0 streams c"));
    assert!(!blocks("block group block block streams block"));
}
