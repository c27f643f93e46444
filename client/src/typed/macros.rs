//! Conversions of records and enums, from the names that their members have in the schema.

/// Implements `Encode` and `Decode` for a struct: `record!(Order { id = "id", type_ = "type" })`.
#[doc(hidden)]
#[macro_export]
macro_rules! __record {
    ($record:ident { $($field:ident = $name:literal),* $(,)? }) => {
        impl $crate::typed::Encode for $record {
            fn to_json(&self) -> $crate::typed::Json {
                let fields = [$($crate::typed::Encode::to_field(&self.$field).map(|json| ($name.into(), json))),*];
                $crate::typed::Json::Object(fields.into_iter().filter_map(|field: Option<_>| field).collect())
            }
        }

        impl $crate::typed::Decode for $record {
            #[allow(unused, reason = "a record may have no fields")]
            fn decode(input: $crate::typed::Input) -> Result<Self, $crate::typed::Mismatch> {
                let mut fields = input.fields()?;
                Ok(Self { $($field: fields.take($name)?),* })
            }
        }
    };
}

/// Implements `Encode` and `Decode` for an enum: `variants!(Status { Open = "open", Paid(value) = "paid" } else Other)`.
/// The variant after `else` takes all other names. Without it, they are a mismatch.
#[doc(hidden)]
#[macro_export]
macro_rules! __variants {
    (@json $name:literal) => {
        $name.into()
    };
    (@json $name:literal $value:ident) => {
        [($name, $crate::typed::Encode::to_json($value))].into_iter().collect()
    };
    ($enum:ident { $($variant:ident $(($value:ident))? = $name:literal),* $(,)? } $(else $unknown:ident)?) => {
        impl $crate::typed::Encode for $enum {
            fn to_json(&self) -> $crate::typed::Json {
                match self {
                    $(Self::$variant $(($value))? => $crate::__variants!(@json $name $($value)?),)*
                    $(Self::$unknown(unknown) => $crate::typed::Encode::to_json(unknown),)?
                }
            }
        }

        impl $crate::typed::Decode for $enum {
            #[allow(unused, reason = "perhaps no variant has a value")]
            fn decode(input: $crate::typed::Input) -> Result<Self, $crate::typed::Mismatch> {
                let known: &[&str] = &[$($name),*];
                $(if !known.contains(&input.variant_name()?) {
                    return $crate::typed::Decode::decode(input).map(Self::$unknown);
                })?
                let (name, content) = input.variant()?;
                match name.as_str() {
                    $($name => {
                        $(let $value = $crate::typed::Decode::decode(content)?;)?
                        Ok(Self::$variant $(($value))?)
                    })*
                    other => Err($crate::typed::Mismatch::unknown_variant(other)),
                }
            }
        }
    };
}
