//! Checks the arguments of a call against their types, before the guest gets them.

use hostd_protocol::cluster_version::{
    VERSION_EXACT_ARGUMENTS, VERSION_FIELD_SPELLINGS, VERSION_STRICT, VERSION_TIMESTAMPS,
};
use hostd_protocol::{CommandDescription, Rejection, RejectionCode};
use serde_bytes::ByteBuf;

use crate::scalar::Scalar;
use crate::value::{Codec, UnknownFields};
use crate::{Argument, Command, Dates, Invalid, Kind, Schema, Type, scalar};

/// Stands in the place of an optional positional argument that is not given, so that a later one can be.
pub const ABSENT: &[u8] = b"\xffhostd:absent\xff";

/// How arguments are checked. The fields are those of [`Codec`].
#[derive(Clone, Copy)]
struct Rules {
    exact_at: Option<u64>,
    /// What a signed route does with unknown fields.
    if_signed: UnknownFields,
    is_strict: bool,
    refuses_nan: bool,
}

impl Schema {
    /// Checks the arguments of a call whose arity is right. Returns new arguments if the guest gets one of them in
    /// another form: JSON in the value encoding, or a time with an offset in UTC.
    ///
    /// Unknown and repeated keywords are left to the guest.
    pub fn check_arguments(
        &self,
        command: &Command,
        description: &CommandDescription,
        arguments: &[ByteBuf],
        dates: Dates,
    ) -> Result<Option<Vec<ByteBuf>>, Rejection> {
        self.check_arguments_at(command, description, arguments, dates, None)
    }

    /// As [`Schema::check_arguments`].
    ///
    /// `exact_at` is the time of the call. With it, a time or a duration is refused if the nearest one would have to stand
    /// for it. It is `None` for a read, and before cluster version 13.
    pub fn check_arguments_at(
        &self,
        command: &Command,
        description: &CommandDescription,
        arguments: &[ByteBuf],
        dates: Dates,
        exact_at: Option<u64>,
    ) -> Result<Option<Vec<ByteBuf>>, Rejection> {
        let rules = (exact_at, UnknownFields::MatchOrSkip);
        self.check_arguments_by(command, description, arguments, dates, rules)
    }

    /// As [`Schema::check_arguments_at`]. `rules` has `exact_at`, and what a signed route does with unknown fields.
    pub fn check_arguments_by(
        &self,
        command: &Command,
        description: &CommandDescription,
        arguments: &[ByteBuf],
        dates: Dates,
        rules: (Option<u64>, UnknownFields),
    ) -> Result<Option<Vec<ByteBuf>>, Rejection> {
        let rules = Rules {
            exact_at: rules.0,
            if_signed: rules.1,
            is_strict: true,
            refuses_nan: true,
        };
        self.check_all(command, description, arguments, dates, rules)
    }

    /// As [`Schema::check_arguments`], for a call at the time `now` in a cluster with this version.
    pub fn check_call(
        &self,
        command: &Command,
        description: &CommandDescription,
        arguments: &[ByteBuf],
        (now, dates): (u64, Dates),
        cluster_version: u32,
    ) -> Result<Option<Vec<ByteBuf>>, Rejection> {
        let rules = Rules {
            // A read stores nothing, and callers give bounds such as `-100y` to get everything.
            exact_at: (cluster_version >= VERSION_TIMESTAMPS && command.writes).then_some(now),
            if_signed: if cluster_version >= VERSION_FIELD_SPELLINGS {
                UnknownFields::MatchOrSkip
            } else {
                UnknownFields::Skip
            },
            is_strict: cluster_version >= VERSION_EXACT_ARGUMENTS,
            refuses_nan: cluster_version >= VERSION_STRICT,
        };
        self.check_all(command, description, arguments, dates, rules)
    }

    fn check_all(
        &self,
        command: &Command,
        description: &CommandDescription,
        arguments: &[ByteBuf],
        dates: Dates,
        rules: Rules,
    ) -> Result<Option<Vec<ByteBuf>>, Rejection> {
        let declared = &command.arguments;
        if declared.iter().all(|argument| argument.unchecked) {
            return Ok(None);
        }
        let is_required = |argument: &&Argument| argument.kind == Kind::Required;
        let (required, others) = declared.split_at(declared.iter().take_while(is_required).count());
        let checked = if others
            .iter()
            .all(|argument| argument.kind == Kind::Repeated)
        {
            let places = required.iter().chain(others.iter().cycle());
            let mut pairs = places.clone().zip(arguments);
            if pairs.all(|(argument, bytes)| scalar::is_plainly_valid(&argument.ty, bytes)) {
                return Ok(None);
            }
            self.check_each(command, places.map(Some), arguments, dates, rules)
        } else {
            let places = description
                .indexes(arguments)
                .map(|index| declared.get(index?));
            self.check_each(command, places, arguments, dates, rules)
        };
        checked.map_err(|invalid| {
            let message = format!("{invalid}; usage: {}", description.usage());
            Rejection::new(RejectionCode::InvalidArgument, message)
        })
    }

    fn check_each<'a>(
        &'a self,
        command: &Command,
        places: impl Iterator<Item = Option<&'a Argument>>,
        arguments: &[ByteBuf],
        dates: Dates,
        rules: Rules,
    ) -> Result<Option<Vec<ByteBuf>>, Invalid> {
        // All arguments share one limit on steps.
        let mut codec = Codec::new(self, dates);
        (codec.exact_at, codec.is_strict) = (rules.exact_at, rules.is_strict);
        // Typed clients of older plugins may store NaN on purpose. A route is for the public, whose JSON has no such number.
        codec.refuses_nan = rules.refuses_nan && (self.is_strict() || command.route.is_some());
        // The sender of a webhook has many more fields than a handler needs, and adds new ones at any time.
        if command.signature().is_some() {
            codec.unknown_fields = rules.if_signed;
        }
        let mut rewritten = None;
        for (position, (place, bytes)) in places.zip(arguments).enumerate() {
            let Some(argument) = place.filter(|argument| !argument.unchecked) else {
                continue;
            };
            if argument.kind == Kind::Optional && bytes.as_slice() == ABSENT {
                continue;
            }
            let checked = codec.check(argument, bytes);
            if let Some(new) = checked.map_err(|error| error.within(&argument.name))? {
                rewritten.get_or_insert_with(|| arguments.to_vec())[position] = new.into();
            }
        }
        Ok(rewritten)
    }
}

impl<'a> Codec<'a> {
    /// Returns what the guest gets instead, if anything.
    fn check(&mut self, argument: &'a Argument, bytes: &[u8]) -> Result<Option<Vec<u8>>, Invalid> {
        let ty = self.schema.resolve(&argument.ty);
        if !self.schema.is_compound(ty) {
            let rewritten = scalar::check_argument(ty, bytes)?;
            self.check_exact(ty, bytes)?;
            if self.is_strict {
                scalar::check_digits(ty, bytes)?;
            }
            return Ok(rewritten);
        }
        // A variant without a value is its plain name, also once the enum has got variants with values.
        let json = match (ty, scalar::parse(ty, bytes, self.dates)) {
            (Type::Enum(_), Ok(Scalar::Variant(name))) => name.into(),
            _ => self.parse(bytes)?,
        };
        let mut encoded = Vec::new();
        self.encode(ty, &json, 0, &mut encoded)?;
        Ok(Some(encoded))
    }
}
