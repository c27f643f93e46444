//! The types that keys and indexes can have, and how look-ups give their values to the host: as the tuples of FoundationDB.

use core::marker::PhantomData;
use core::time::Duration;

use crate::bytes::{append, is_plain};
use crate::clock::stored_nanos;
use crate::schema::{Type, Types, Variant};
use crate::value::decode_long;
use crate::value::parts::fnv;
use crate::{Key, Time, Value};

const NONE: u8 = 0x00;
const BYTES: u8 = 0x01;
const TEXT: u8 = 0x02;
/// Other integers add their number of bytes to this code, or subtract it if they are negative.
const ZERO: u8 = 0x14;
/// An integer of this many bytes or more has its length after the code, in one's complement if it is negative.
const LONG: u8 = 9;
const FLOAT: u8 = 0x21;
const FALSE: u8 = 0x26;
const TRUE: u8 = 0x27;
const UUID: u8 = 0x30;

/// A type that a field of an index can have: `bool`, numbers, text, bytes, UUIDs, timestamps, dates, [`Time`], `Duration`,
/// enums without values, and newtypes and `Option`s of these.
///
/// Text sorts by its bytes, an enum by the names of its variants unless it is `#[ordered]`, and `None` first.
///
/// hostd makes a row's keys of its stored values. A hand-written implementation must write what the stored type would, or
/// writes and look-ups panic. To sort in another way, such as without letter case, index a second field.
#[diagnostic::on_unimplemented(
    message = "rows cannot be sorted by `{Self}`",
    note = "keys and indexes take bool, numbers, text, bytes, UUIDs, timestamps, dates, times, durations, enums without values, and newtypes of these"
)]
pub trait KeyField: Value {
    /// Whether the SDK has implemented it, so that it needs no check.
    #[doc(hidden)]
    const IS_HOSTS_ENCODING: bool = false;

    /// Appends the encoding.
    fn write_key(&self, out: &mut Vec<u8>);

    /// Whether it is `None`, which any number of rows may have in a unique index.
    fn is_absent(&self) -> bool {
        false
    }
}

/// A type that a field with `#[key]` can have: a [`KeyField`] that is not optional and not a float.
#[diagnostic::on_unimplemented(
    message = "a field with #[key] cannot be `{Self}`",
    note = "primary keys take bool, integers, decimals, text, bytes, UUIDs, timestamps, dates, times, durations, enums without values, and newtypes of these"
)]
pub trait PrimaryKeyField: KeyField {}

/// A type whose `Vec` is a list that an index can have. Not `u8`: `Vec<u8>` is bytes.
pub trait ListItem {}

/// Ends the [`Fields`](super::Fields) of an index over a list of `T`, in the place of `()`.
#[derive(Debug)]
pub struct ListOf<T>(PhantomData<T>);

/// A [`KeyField`], or a `Vec` or an optional `Vec` of them.
#[diagnostic::on_unimplemented(
    message = "rows cannot be sorted by `{Self}`",
    note = "indexes take bool, numbers, text, bytes, UUIDs, timestamps, dates, times, durations, enums without values, newtypes of these, and one `Vec` of these"
)]
pub trait IndexField {
    /// What a query gives for this field.
    type Item: KeyField;
    /// [`ListOf`] its items if it is a list, and otherwise `Other`.
    type ListOr<Other>;

    /// The values by which the index has a row.
    fn indexed_values(&self) -> &[Self::Item];
}

#[diagnostic::do_not_recommend]
impl<T: KeyField> IndexField for T {
    type Item = T;
    type ListOr<Other> = Other;

    fn indexed_values(&self) -> &[T] {
        core::slice::from_ref(self)
    }
}

impl<T: KeyField + ListItem> IndexField for Vec<T> {
    type Item = T;
    type ListOr<Other> = ListOf<T>;

    fn indexed_values(&self) -> &[T] {
        self
    }
}

impl<T: KeyField + ListItem> IndexField for Option<Vec<T>> {
    type Item = T;
    type ListOr<Other> = ListOf<T>;

    fn indexed_values(&self) -> &[T] {
        self.as_deref().unwrap_or_default()
    }
}

/// Compiles only for a type that a primary key can have.
pub const fn require_primary<T: PrimaryKeyField>() {}

/// Panics if a hand-written [`KeyField`] disagrees with the host: look-ups would miss the row.
pub fn check_indexed<T: IndexField>(field: &T) {
    if T::Item::IS_HOSTS_ENCODING {
        return;
    }
    let mut types = Types::new();
    let ty = T::Item::value_type(&mut types);
    for value in field.indexed_values() {
        let (mut own, mut hosts) = (Vec::new(), Vec::new());
        value.write_key(&mut own);
        write_stored(&types, &ty, &value.to_bytes(), &mut hosts);
        assert!(
            own == hosts && value.is_absent() == (hosts == [NONE]),
            "the `KeyField` of {} differs from that of the value which it stores; store what is to be sorted in a field of its own",
            core::any::type_name::<T::Item>()
        );
    }
}

pub(super) fn write_checked<T: KeyField>(value: &T, out: &mut Vec<u8>) {
    check_indexed(value);
    value.write_key(out);
}

/// Appends the key that the host makes of a stored value.
fn write_stored(types: &Types, ty: &Type, value: &[u8], out: &mut Vec<u8>) -> Option<()> {
    let is_it = |variant: &Variant| fnv(variant.name.as_bytes()).to_le_bytes()[..3] == *value;
    match ty {
        Type::Ref(name) => {
            let named = types.named.iter().find(|named| named.name == *name)?;
            write_stored(types, &named.ty, value, out)?;
        }
        Type::Option(_) if value.is_empty() => out.push(NONE),
        Type::Option(inner) => write_stored(types, inner, &value[1..], out)?,
        Type::Enum(variants) => write_text(variants.iter().find(|one| is_it(one))?.name, out),
        Type::OrderedEnum(variants) => (variants.iter().position(is_it)? as u64).write_key(out),
        Type::Uuid => write_uuid(value, out),
        Type::Bool => bool::decode(value)?.write_key(out),
        Type::F32 | Type::F64 => f64::decode(value)?.write_key(out),
        Type::Text => write_escaped(TEXT, value, out),
        Type::Bytes | Type::FixedBytes(_) => write_bytes(value, out),
        _ => write_wide(decode_long(value)?, out),
    }
    Some(())
}

pub(super) fn write_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    write_escaped(BYTES, bytes, out);
}

pub(crate) fn write_uuid(bytes: &[u8], out: &mut Vec<u8>) {
    out.push(UUID);
    out.extend_from_slice(bytes);
}

/// Appends text, or the name of a variant.
pub fn write_text(text: &str, out: &mut Vec<u8>) {
    write_escaped(TEXT, text.as_bytes(), out);
}

fn write_escaped(code: u8, mut rest: &[u8], out: &mut Vec<u8>) {
    if is_plain(rest) {
        return append([code], rest, 1, out);
    }
    out.push(code);
    while let Some(zero) = rest.iter().position(|byte| *byte == 0) {
        out.extend_from_slice(&rest[..=zero]);
        out.push(0xff);
        rest = &rest[zero + 1..];
    }
    out.extend_from_slice(rest);
    out.push(0);
}

fn write_integer(is_negative: bool, magnitude: u64, out: &mut Vec<u8>) {
    let unused = magnitude.leading_zeros() / 8;
    let length = 8 - unused as u8;
    let (code, bits) = if is_negative {
        (ZERO - length, !magnitude)
    } else {
        (ZERO + length, magnitude)
    };
    // A copy of a fixed size needs no call.
    let mut part = [code; 9];
    part[1..].copy_from_slice(&bits.wrapping_shl(8 * unused).to_be_bytes());
    out.extend_from_slice(&part);
    out.truncate(out.len() - unused as usize);
}

/// Appends an integer of any size.
pub(crate) fn write_wide(number: i128, out: &mut Vec<u8>) {
    let magnitude = number.unsigned_abs();
    if let Ok(magnitude) = u64::try_from(magnitude) {
        return write_integer(number < 0, magnitude, out);
    }
    let length = 16 - (magnitude.leading_zeros() / 8) as u8;
    let (head, bits) = if number < 0 {
        ([ZERO - LONG, !length], !magnitude)
    } else {
        ([ZERO + LONG, length], magnitude)
    };
    out.extend_from_slice(&head);
    out.extend_from_slice(&bits.to_be_bytes()[usize::from(16 - length)..]);
}

macro_rules! primary {
    ($($type:ty),* => |$value:ident, $out:ident| $write:expr) => {$(
        impl KeyField for $type {
            const IS_HOSTS_ENCODING: bool = true;

            fn write_key(&self, $out: &mut Vec<u8>) {
                let $value = self;
                $write;
            }
        }

        impl PrimaryKeyField for $type {}
    )*};
}

primary!(bool => |value, out| out.push(if *value { TRUE } else { FALSE }));
primary!(u64 => |number, out| write_integer(false, *number, out));
primary!(i64 => |number, out| write_integer(*number < 0, number.unsigned_abs(), out));
primary!(u8, u16, u32, i8, i16, i32 => |number, out| i64::from(*number).write_key(out));
primary!(Time => |time, out| time.as_nanos().write_key(out));
primary!(Duration => |duration, out| stored_nanos(*duration).write_key(out));
primary!(String => |text, out| write_text(text, out));
primary!(Vec<u8>, Key => |bytes, out| write_bytes(bytes, out));

impl<const N: usize> KeyField for [u8; N] {
    const IS_HOSTS_ENCODING: bool = true;

    fn write_key(&self, out: &mut Vec<u8>) {
        write_bytes(self, out);
    }
}

impl<const N: usize> PrimaryKeyField for [u8; N] {}

impl KeyField for f64 {
    const IS_HOSTS_ENCODING: bool = true;

    fn write_key(&self, out: &mut Vec<u8>) {
        let flipped = if self.is_sign_negative() {
            u64::MAX
        } else {
            1 << 63
        };
        out.push(FLOAT);
        out.extend_from_slice(&(self.to_bits() ^ flipped).to_be_bytes());
    }
}

impl KeyField for f32 {
    const IS_HOSTS_ENCODING: bool = true;

    fn write_key(&self, out: &mut Vec<u8>) {
        f64::from(*self).write_key(out);
    }
}

impl<T: KeyField> KeyField for Option<T> {
    const IS_HOSTS_ENCODING: bool = T::IS_HOSTS_ENCODING;

    fn write_key(&self, out: &mut Vec<u8>) {
        match self {
            Some(value) => value.write_key(out),
            None => out.push(NONE),
        }
    }

    fn is_absent(&self) -> bool {
        self.as_ref().is_none_or(T::is_absent)
    }
}

macro_rules! list_items {
    ($($type:ty),*) => { $(impl ListItem for $type {})* };
}

list_items!(bool, u16, u32, u64, i8, i16, i32, i64, f32, f64);
list_items!(Time, Duration, String, Vec<u8>, Key);
impl<const N: usize> ListItem for [u8; N] {}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(field: &impl KeyField) -> Vec<u8> {
        let mut out = Vec::new();
        field.write_key(&mut out);
        out
    }

    fn assert_sorted(fields: &[impl KeyField]) {
        for pair in fields.windows(2) {
            // Also the last key that begins with the smaller field is smaller.
            let end = [key(&pair[0]), vec![0xff]].concat();
            assert!(end <= key(&pair[1]), "{end:?}");
        }
    }

    #[test]
    fn keys_sort_as_their_values() {
        assert_sorted(&[i64::MIN, -257, -256, -255, -1, 0, 1, 255, 256, i64::MAX]);
        assert_sorted(&[0, 1 << 63, u64::MAX]);
        assert_sorted(&[f64::NEG_INFINITY, -1.5, -0.0, 0.0, 1e-300, f64::INFINITY]);
        assert_sorted(&["", "\0", "a", "a\0", "a\0b", "ab"].map(String::from));
        assert_sorted(&[None, Some(false), Some(true)]);
    }

    #[derive(crate::Record)]
    enum Size {
        Small,
        Large,
    }

    /// Stores one value, and has the key of another.
    struct Handmade<T>(T, T);

    impl<T> crate::FromReply for Handmade<T> {
        fn from_reply(_: crate::Reply) -> crate::Result<Self> {
            unreachable!()
        }
    }

    impl<T: Value> Value for Handmade<T> {
        fn value_type(types: &mut Types) -> Type {
            T::value_type(types)
        }

        fn encode(&self, out: &mut Vec<u8>) {
            self.0.encode(out);
        }

        fn decode(_: &[u8]) -> Option<Self> {
            None
        }

        fn reply(self, _: &mut crate::ReplyBuffer) -> crate::Result<()> {
            Ok(())
        }
    }

    impl<T: KeyField> KeyField for Handmade<T> {
        fn write_key(&self, out: &mut Vec<u8>) {
            self.1.write_key(out);
        }
    }

    #[test]
    fn a_hand_written_key_that_agrees_with_the_host_passes() {
        check_indexed(&Handmade(u64::MAX, u64::MAX));
        check_indexed(&Handmade(-1.5f32, -1.5));
        check_indexed(&Handmade([0, 1], [0, 1]));
        check_indexed(&Handmade(Size::Large, Size::Large));
        check_indexed(&Some(Handmade("é".to_owned(), "é".into())));
        check_indexed(&None::<Handmade<bool>>);
    }

    #[test]
    #[should_panic(expected = "differs from that of the value")]
    fn a_look_up_with_any_other_hand_written_key_panics() {
        write_checked(
            &Some(Handmade("Ada".to_owned(), "ada".into())),
            &mut Vec::new(),
        );
    }
}
