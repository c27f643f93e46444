//! What a type replies is read back as that type, and released plugins' replies are understood.

use core::fmt::Debug;
use std::collections::BTreeMap;

use crate::ReplyMap;
use crate::plugin::finish;
use crate::prelude::*;
use crate::table::Page;

fn read<T: FromReply>(value: impl IntoReply) -> Result<T> {
    T::from_reply(Reply::take(&mut finish(value)?.into_iter()))
}

#[track_caller]
fn assert_read_back<T: FromReply + IntoReply + Clone + PartialEq + Debug>(value: &T) {
    assert_eq!(&read::<T>(value).unwrap(), value);
}

#[track_caller]
fn mismatch<T: FromReply + Debug>(value: impl IntoReply) -> String {
    let error = read::<T>(value).unwrap_err();
    assert_eq!(error.code(), "bad_reply");
    error.message().to_owned()
}

#[derive(Record, Clone, Debug, PartialEq)]
struct Id(u64);

#[derive(Record, Clone, Debug, PartialEq)]
enum Payment {
    Open,
    Cash(u8, bool),
    Card { last: [u8; 2] },
    Later(Box<Payment>),
}

#[derive(Record, Clone, Debug, PartialEq)]
struct Order<T> {
    id: Id,
    #[rename("paid_by")]
    payment: T,
    note: Option<String>,
}

#[derive(IntoReply, FromReply, Clone, Debug, PartialEq)]
struct Facts<T: IntoReply> {
    r#type: T,
    oldest: Option<Reply>,
}

#[derive(IntoReply, FromReply, Clone, Debug, PartialEq)]
enum Outcome {
    Name(String),
    Count(u32),
    SoldOut,
    Closed,
}

#[derive(IntoReply, FromReply, Clone, Debug, PartialEq)]
enum Stored {
    Done,
    Old(Option<i64>),
}

#[test]
fn plain_types_are_read_back() {
    assert_read_back(&(true, -1i8, u64::MAX, 1.5f32));
    assert_read_back(&(Time::MAX, Duration::from_millis(5_400_250), Key(vec![255])));
    assert_read_back(&vec![Some("é".to_owned()), None]);
    assert_read_back(&BTreeMap::from([(1, vec![vec![0u8]])]));
    assert_read_back(&ReplyMap(vec![(2, [1u8]), (1, [2])]));
    assert_read_back(&Reply::Array(vec![Reply::Ok, Reply::Map(vec![])]));
}

#[test]
fn derived_types_are_read_back() {
    let card = Payment::Later(Box::new(Payment::Card { last: [4, 2] }));
    let order = |payment| Order {
        id: Id(7),
        payment,
        note: None,
    };
    let rows = Vec::from([Payment::Open, Payment::Cash(9, true), card].map(order));
    assert_read_back(&Page { rows, next: None });
    assert_read_back(&Facts {
        r#type: vec![
            Outcome::Name("a".into()),
            Outcome::Count(1),
            Outcome::SoldOut,
            Outcome::Closed,
        ],
        oldest: Some(Reply::Ok),
    });
    assert_read_back(&vec![Stored::Done, Stored::Old(None), Stored::Old(Some(1))]);
}

#[test]
fn a_float_takes_only_integers_that_it_holds_exactly() {
    assert!(read::<f64>(1_i64 << 60).is_ok() && read::<f32>(1_i64 << 60).is_ok());
    assert!(read::<f64>((1_i64 << 53) + 1).is_err() && read::<f64>(i64::MAX).is_err());
    assert!(read::<f32>((1_i64 << 24) + 1).is_err());
}

#[test]
fn replies_of_released_plugins_are_understood() {
    assert_eq!(read::<i64>(b"-12").unwrap(), -12);
    assert_eq!(read::<String>(b"text").unwrap(), "text");
    assert_eq!(read::<Vec<u8>>("bytes").unwrap(), b"bytes");
    assert_eq!(read::<(f64, f64)>((b"1.5", 2)).unwrap(), (1.5, 2.0));
    assert_eq!(
        read::<Vec<Option<()>>>((7, None::<()>)).unwrap(),
        [Some(()), None]
    );
    let map = BTreeMap::from([("a".to_owned(), 1), ("b".to_owned(), 2)]);
    assert_eq!(
        read::<BTreeMap<String, i32>>((b"a", b"1", b"b", 2)).unwrap(),
        map
    );
    assert_eq!(
        read::<Vec<(String, i32)>>(&map).unwrap(),
        Vec::from_iter(map)
    );
}

#[test]
fn unknown_fields_are_skipped_and_optional_ones_may_be_missing() {
    let reply = ReplyMap(vec![("new", 1), ("paid_by", 2), ("id", 3)]);
    let order = read::<Order<i64>>(reply).unwrap();
    assert_eq!((order.id, order.payment, order.note), (Id(3), 2, None));
}

#[test]
fn a_mismatch_says_where_it_is_and_quotes_nothing() {
    assert_eq!(
        mismatch::<u8>(256),
        "expected an integer that fits u8, found an integer"
    );
    assert_eq!(mismatch::<bool>("secret"), "expected 0 or 1, found text");
    assert_eq!(mismatch::<(i64, i64)>(vec![1]), "expected 2 items, found 1");
    assert_eq!(
        mismatch::<BTreeMap<i64, i64>>(vec![1]),
        "expected a map, found an array"
    );
    assert!(mismatch::<String>([255u8]).contains("not UTF-8"));
    assert!(mismatch::<Outcome>(1.5).contains("Outcome"));
    assert!(mismatch::<Payment>("cash").ends_with("variants open, cash, card, later"));
    assert_eq!(
        mismatch::<Order<String>>(ReplyMap(vec![("id", 1)])),
        "field `paid_by`: expected text, found nil"
    );
}
