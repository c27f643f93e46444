//! Decimals in rows, keys and collections, where they are integers, and in arguments and replies, where they are text.

use core::fmt;
use core::str::FromStr;

use super::{Decimal, UNITS_MAX};
use crate::encoded_reply::Tally;
use crate::plugin::import_typed;
use crate::schema::{Type, Types};
use crate::table::KeyField;
use crate::table::key::write_wide;
use crate::textual::textual;
use crate::value::{decode_long, encode_long};
use crate::{IntoReply, Rejection, ReplyBuffer, Result, Value};

const EXPECTED: &str = "a decimal such as 12.5 that fits its scale and 28 digits";

impl<const SCALE: u8> Decimal<SCALE> {
    #[doc(hidden)]
    #[track_caller]
    pub const fn __literal(text: &str) -> Self {
        Self::from_text(text.as_bytes())
            .expect("expected a number such as 12.5 that fits the decimal's scale and 28 digits")
    }

    const fn from_text(text: &[u8]) -> Option<Self> {
        let (sign, mut rest) = match text {
            [b'-', rest @ ..] => (-1, rest),
            rest => (1, rest),
        };
        if matches!(rest, [] | [b'.', ..] | [.., b'.']) {
            return None;
        }
        let (mut units, mut has_point, mut missing) = (0i128, false, SCALE as u32);
        while let [byte, after @ ..] = rest {
            let is_surplus = has_point && missing == 0;
            match *byte {
                b'.' if !has_point => has_point = true,
                b'0' if is_surplus => {}
                b'0'..=b'9' if !is_surplus && units <= UNITS_MAX => {
                    units = units * 10 + (*byte - b'0') as i128;
                    missing -= has_point as u32;
                }
                _ => return None,
            }
            rest = after;
        }
        Self::from_units(sign * units.saturating_mul(10i128.pow(missing)))
    }
}

/// It never rounds. The error is `invalid_argument`.
impl<const SCALE: u8> FromStr for Decimal<SCALE> {
    type Err = Rejection;

    fn from_str(text: &str) -> Result<Self> {
        Self::from_text(text.as_bytes())
            .ok_or_else(|| Rejection::invalid_argument(format!("expected {EXPECTED}")))
    }
}

/// With exactly `SCALE` digits after the point, whatever the format's precision.
impl<const SCALE: u8> fmt::Display for Decimal<SCALE> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scale = usize::from(SCALE);
        let mut digits = format!("{:01$}", self.0.unsigned_abs(), scale + 1);
        if scale > 0 {
            digits.insert(digits.len() - scale, '.');
        }
        f.pad_integral(self.0 >= 0, "", &digits)
    }
}

impl<const SCALE: u8> fmt::Debug for Decimal<SCALE> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl<const SCALE: u8> Value for Decimal<SCALE> {
    fn value_type(_: &mut Types) -> Type {
        import_typed();
        Type::Decimal(SCALE)
    }

    fn encode(&self, out: &mut Vec<u8>) {
        encode_long(self.0, out);
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        Self::from_units(decode_long(bytes)?)
    }

    fn __tally(&self, tally: &mut Tally) {
        tally.item(size_of::<Self>());
    }

    fn reply(self, out: &mut ReplyBuffer) -> Result<()> {
        self.into_reply(out)
    }
}

impl<const SCALE: u8> KeyField for Decimal<SCALE> {
    const IS_HOSTS_ENCODING: bool = true;

    fn write_key(&self, out: &mut Vec<u8>) {
        write_wide(self.0, out);
    }
}

textual!([const SCALE: u8] Decimal<SCALE>, i128, Self::units, Self::from_units, Self::from_text, EXPECTED);
