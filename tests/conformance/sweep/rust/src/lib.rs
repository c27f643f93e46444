//! Has a table and three commands for each type of field: see `tests/conformance/tests/sdks/sweep.rs`.

#![forbid(unsafe_code)]

use std::collections::BTreeMap;
use std::hint::black_box;

use hostd_sdk::prelude::*;
use hostd_sdk::{Date, Decimal, Timestamp, Uuid};

#[derive(Record)]
enum Status {
    Open,
    Paid,
}

#[derive(Record)]
enum Payment {
    Cash,
    Voucher(String),
}

#[derive(Record)]
struct Person {
    name: String,
    age: Option<u32>,
}

struct Sweep;

// Without `self::`, macro hygiene would hide the variables of `#[plugin]` from the code that reads the argument.
macro_rules! sweep {
    ($($write:ident $read:ident $reply:ident $row:ident $type:ty;)*) => {
        $(#[derive(Record)]
        struct $row {
            #[key]
            id: u32,
            value: $type,
        })*

        #[plugin(tables = [$($row),*], limits = [fuel_per_command = 5_000_000_000])]
        impl Sweep {$(
            /// Writes this many rows, each with its own id.
            #[write]
            fn $write(ctx: &Context, count: u32, mut row: self::$row) -> Result<()> {
                (0..count).try_for_each(|id| {
                    row.id = id;
                    ctx.table::<$row>().put(&row)
                })
            }

            /// Decodes this many rows, and returns their number.
            #[read]
            fn $read(view: &View, count: u32) -> u32 {
                let rows = view.table::<$row>().all().limit(count);
                rows.map(black_box).fold(0, |found, _| found + 1)
            }

            /// Returns this many rows.
            #[read]
            fn $reply(view: &View, count: u32) -> Vec<$row> {
                view.table::<$row>().all().limit(count).collect()
            }
        )*}
    };
}

sweep! {
    write_bool read_bool reply_bool BoolRow bool;
    write_i32 read_i32 reply_i32 I32Row i32;
    write_u64 read_u64 reply_u64 U64Row u64;
    write_f32 read_f32 reply_f32 F32Row f32;
    write_f64 read_f64 reply_f64 F64Row f64;
    write_timestamp read_timestamp reply_timestamp TimestampRow Timestamp;
    write_date read_date reply_date DateRow Date;
    write_time read_time reply_time TimeRow Time;
    write_duration read_duration reply_duration DurationRow Duration;
    write_decimal read_decimal reply_decimal DecimalRow Decimal<2>;
    write_uuid read_uuid reply_uuid UuidRow Uuid;
    write_enum read_enum reply_enum EnumRow Status;
    write_union read_union reply_union UnionRow Payment;
    write_option read_option reply_option OptionRow Option<String>;
    write_list read_list reply_list ListRow Vec<String>;
    write_tuple read_tuple reply_tuple TupleRow (String, u32);
    write_map read_map reply_map MapRow BTreeMap<String, u32>;
    write_record read_record reply_record RecordRow Person;
    write_text read_text reply_text TextRow String;
    write_bytes read_bytes reply_bytes BytesRow Vec<u8>;
}
