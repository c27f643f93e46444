//! The arguments of a nested call: from the one value that the calling plugin gives to those that a client would send.

use hostd_protocol::{ARGUMENTS_MAX, CommandDescription, Reply};
use serde_bytes::ByteBuf;

use crate::named::Named;
use crate::reply::Absent;
use crate::scalar::{inexact, parse_integer};
use crate::{ABSENT, Argument, Command, Dates, Invalid, Kind, Schema, Type, time};

impl Schema {
    /// The arguments that a value stands for: an array has them by position, and a map by name. Nil and ok stand for none,
    /// and any other value for one. They are not checked yet.
    pub fn nested_arguments(
        &self,
        command: &Command,
        description: &CommandDescription,
        value: &Reply,
        dates: Dates,
    ) -> Result<Vec<ByteBuf>, Invalid> {
        let items = match value {
            Reply::Nil | Reply::Ok => return Ok(Vec::new()),
            Reply::Map(pairs) => return self.by_name(command, pairs, dates),
            Reply::Array(items) => items,
            one => std::slice::from_ref(one),
        };
        check_count(items.len())?;
        let declared = &command.arguments;
        if declared.iter().all(|one| one.kind == Kind::Required) {
            let places = (0..items.len()).map(|index| declared.get(index));
            return self.by_position(places, items, dates);
        }
        // Only text can be a keyword.
        let texts: Vec<&[u8]> = items.iter().map(text_of).collect();
        let places = description.indexes(&texts);
        self.by_position(places.map(|index| declared.get(index?)), items, dates)
    }

    fn by_name(
        &self,
        command: &Command,
        pairs: &[(Reply, Reply)],
        dates: Dates,
    ) -> Result<Vec<ByteBuf>, Invalid> {
        if command
            .arguments
            .iter()
            .any(|one| one.kind == Kind::Repeated)
        {
            let lists = pairs.iter().filter_map(|(_, value)| value.items());
            check_count(lists.map(<[Reply]>::len).sum())?;
        }
        let named = pairs
            .iter()
            .map(|(name, value)| (str::from_utf8(text_of(name)).unwrap_or_default(), value));
        self.in_order(command, named, &|argument, value| {
            self.word_of(&argument.ty, value, dates)
        })
    }

    /// `places` has the argument that each item is a value of, unless it is a keyword or not declared.
    fn by_position<'a>(
        &self,
        places: impl Iterator<Item = Option<&'a Argument>>,
        items: &[Reply],
        dates: Dates,
    ) -> Result<Vec<ByteBuf>, Invalid> {
        let mut words: Vec<ByteBuf> = Vec::with_capacity(items.len());
        // The places of the nils since the last value.
        let mut skipped: Vec<Option<&Argument>> = Vec::new();
        for (index, (place, item)) in places.zip(items).enumerate() {
            let within = |error: Invalid| match place {
                Some(argument) => error.within(&argument.name),
                None => error.at(index),
            };
            match (place.map(|argument| &argument.kind), item) {
                (Some(Kind::Required), Reply::Nil) => {
                    return Err(within(Invalid::new("is missing")));
                }
                // The keyword is absent with its value.
                (Some(Kind::Keyword(_)), Reply::Nil) => drop(words.pop()),
                (_, Reply::Nil) => skipped.push(place),
                (kind, _) => {
                    if matches!(kind, Some(Kind::Optional | Kind::Repeated)) {
                        for earlier in &skipped {
                            words.push(self.marker(*earlier).map_err(within)?);
                        }
                    }
                    skipped.clear();
                    let ty = place.map_or(&Type::Any, |argument| &argument.ty);
                    words.push(self.word_of(ty, item, dates).map_err(within)?.into());
                }
            }
        }
        Ok(words)
    }

    /// What stands for an absent argument before one that is given. A plugin without a schema would take it for a value.
    fn marker(&self, absent: Option<&Argument>) -> Result<ByteBuf, Invalid> {
        if self.declared && absent.is_some_and(|argument| argument.kind == Kind::Optional) {
            return Ok(ByteBuf::from(ABSENT));
        }
        Err(Invalid::new("cannot follow an argument that is absent"))
    }

    /// One value as a client would send it for this type.
    fn word_of(&self, ty: &Type, value: &Reply, dates: Dates) -> Result<Vec<u8>, Invalid> {
        let ty = self.resolve(ty);
        if matches!(ty, Type::Time | Type::Duration)
            && let Some(nanos) = unsigned(value)
        {
            return Ok(match ty {
                Type::Time => date_word(nanos, dates),
                _ => time::show_duration(nanos).into(),
            });
        }
        Ok(match value {
            Reply::Nil | Reply::Ok => return Err(Invalid::must_be("a value")),
            Reply::Integer(number) => number.to_string().into(),
            Reply::Double(_) if matches!(ty, Type::Decimal(_)) => return Err(inexact()),
            Reply::Double(number) => number.to_string().into(),
            Reply::Text(text) => text.as_bytes().into(),
            Reply::Bytes(bytes) => bytes.clone(),
            Reply::Array(_) | Reply::Map(_) => {
                let ty = if self.is_compound(ty) { ty } else { &Type::Any };
                let json = self.typed_json(ty, value, dates, Absent::LeftOut);
                json.to_string().into()
            }
        })
    }
}

/// Checked before any item is converted: the digits of a double can take ten times the bytes that its fuel has paid for.
fn check_count(items: usize) -> Result<(), Invalid> {
    if items > ARGUMENTS_MAX {
        return Err(Invalid::new("a call has too many arguments"));
    }
    Ok(())
}

impl Named for Reply {
    fn is_absent(&self) -> bool {
        *self == Reply::Nil
    }

    fn items(&self) -> Option<&[Self]> {
        match self {
            Reply::Array(items) => Some(items),
            _ => None,
        }
    }

    fn is_set(&self) -> Result<bool, Invalid> {
        match self {
            Reply::Integer(number @ (0 | 1)) => Ok(*number == 1),
            _ => Err(Invalid::must_be("true or false")),
        }
    }
}

/// Empty unless it is text or bytes.
fn text_of(value: &Reply) -> &[u8] {
    match value {
        Reply::Text(text) => text.as_bytes(),
        Reply::Bytes(bytes) => bytes,
        _ => &[],
    }
}

/// A `u64`, which is text above the largest `i64`.
fn unsigned(value: &Reply) -> Option<u64> {
    match value {
        Reply::Integer(number) => (*number).try_into().ok(),
        Reply::Text(digits) => {
            let number = parse_integer(digits.as_bytes())?;
            number.try_into().ok().filter(|_| number > i64::MAX.into())
        }
        _ => None,
    }
}

/// The date of a time of the cluster's clock. Digits are the cheapest to parse, but end at the largest `i64`.
fn date_word(time_ns: u64, dates: Dates) -> Vec<u8> {
    match i64::try_from(time_ns.saturating_add_signed(dates.0)) {
        Ok(date_ns) => date_ns.to_string().into(),
        Err(_) => dates.show(time_ns).into(),
    }
}
