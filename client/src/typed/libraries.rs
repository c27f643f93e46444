//! Decimals and UUIDs, as the types of their usual libraries. Both travel as text.

use super::{Decode, Encode, Input, Json, Mismatch};

macro_rules! as_text {
    ($type:ty, $parse:ident, $expected:literal) => {
        impl Encode for $type {
            fn to_json(&self) -> Json {
                self.to_string().into()
            }
        }

        impl Decode for $type {
            fn decode(input: Input) -> Result<Self, Mismatch> {
                let text = String::decode(input).ok();
                let value = text.and_then(|text| Self::$parse(&text).ok());
                value.ok_or_else(|| Mismatch::is_not($expected))
            }
        }
    };
}

// Its `FromStr` would round.
#[cfg(feature = "rust_decimal")]
as_text!(rust_decimal::Decimal, from_str_exact, "a decimal");
#[cfg(feature = "uuid")]
as_text!(uuid::Uuid, try_parse, "a UUID");
