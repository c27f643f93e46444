//! Where a schema may have passwords, and what it should have declared as one.

use std::collections::BTreeSet;

use super::{Password, order_of, split_by};
use crate::route::{Source, is_same_name};
use crate::secrets::visit_fields_of;
use crate::{Argument, Command, Field, Schema, Type};

type Checked = Result<(), String>;

/// The highest least length. NIST SP 800-63B wants passwords of 64 characters to be accepted.
const MIN_MAX: u32 = 64;

impl Schema {
    /// The types that a value can have in it, each with the fields of the nearest record around it.
    pub(crate) fn reached<'a>(
        &'a self,
        root: &'a Type,
        enters_records: bool,
    ) -> Vec<(&'a Type, &'a [Field])> {
        let (mut all, mut visited) = (vec![(root, &[][..])], BTreeSet::new());
        let mut next = 0;
        while let Some(&(ty, beside)) = all.get(next) {
            next += 1;
            match ty {
                Type::Record(fields) | Type::PackedRecord(fields) => {
                    if enters_records && visited.insert((std::ptr::from_ref(ty), fields.as_ptr())) {
                        all.extend(fields.iter().map(|it| (&it.ty, &fields[..])));
                    }
                }
                Type::Ref(name) => {
                    let is_new =
                        |it: &&Type| visited.insert((std::ptr::from_ref(*it), beside.as_ptr()));
                    all.extend(self.types.get(name).filter(is_new).map(|it| (it, beside)));
                }
                _ => all.extend(ty.children().into_iter().map(|it| (it, beside))),
            }
        }
        all
    }

    pub(crate) fn passwords_in<'a>(
        &'a self,
        ty: &'a Type,
        enters_records: bool,
    ) -> impl Iterator<Item = (&'a Password, &'a [Field])> {
        let all = self.reached(ty, enters_records).into_iter();
        all.filter_map(|(ty, beside)| match ty {
            Type::Password(password) => Some((&**password, beside)),
            _ => None,
        })
    }

    /// Whether a value of this type can have a password of any kind.
    pub(crate) fn contains_password(&self, ty: &Type) -> bool {
        self.passwords_in(ty, true).next().is_some()
    }

    /// Whether a value of this type can have a hash that is not in a field of its own.
    pub(crate) fn is_hash(&self, ty: &Type) -> bool {
        self.passwords_in(ty, false)
            .any(|it| *it.0 == Password::Hash)
    }

    /// Makes the arguments and fields with passwords secret.
    pub(crate) fn mark_passwords(&mut self) {
        if !self.has_passwords() {
            return;
        }
        let before = self.clone();
        let mut mark = |field: &mut Field| {
            field.secret |= before.passwords_in(&field.ty, false).next().is_some();
        };
        for argument in self.commands.iter_mut().flat_map(|it| &mut it.arguments) {
            argument.secret |= before.contains_password(&argument.ty);
            visit_fields_of(&mut argument.ty, &mut mark);
        }
        let types = (self.types.values_mut().chain(self.stored.values_mut()))
            .chain(self.tables.iter_mut().map(|it| &mut it.row))
            .chain(self.jobs.iter_mut().map(|it| &mut it.state))
            .chain(self.handlers.iter_mut().map(|it| &mut it.context))
            .chain(self.conversions.iter_mut().map(|it| &mut it.old));
        types.for_each(|ty| visit_fields_of(ty, &mut mark));
    }

    pub(crate) fn validate_passwords(&self) -> Checked {
        if !self.has_passwords() {
            return Ok(());
        }
        for command in &self.commands {
            let checked = self.validate_passwords_of(command);
            checked.map_err(|problem| format!("command `{}`: {problem}", command.name))?;
        }
        let mut shown = (self.topics.iter().map(|it| &it.payload))
            .chain(self.jobs.iter().map(|it| &it.key))
            .chain(&self.timer);
        if shown.any(|ty| self.contains_password(ty)) {
            return Err(
                "topics, and the keys of jobs and timers, cannot contain a password or its hash"
                    .into(),
            );
        }
        let mut stored = (self.tables.iter().map(|it| &it.row))
            .chain(self.jobs.iter().map(|it| &it.state))
            .chain(self.handlers.iter().map(|it| &it.context))
            .chain(self.stored.values());
        if stored.any(|ty| {
            self.is_hash(ty)
                || self
                    .passwords_in(ty, true)
                    .any(|it| *it.0 != Password::Hash)
        }) {
            return Err("a new password and an attempt are only for arguments; store a password's hash, as a field of a record".into());
        }
        for table in &self.tables {
            let tested = table.indexes.iter().flat_map(|it| &it.conditions);
            let tested = tested.filter(|it| matches!(it.is, crate::Test::Equal(_)));
            let sorted = table.indexes.iter().flat_map(|it| &it.fields);
            let mut fields = sorted
                .chain(tested.map(|it| &it.field))
                .filter_map(|it| self.field(table, it));
            if fields.any(|it| self.is_hash(&it.ty)) {
                return Err(format!(
                    "table `{}`: a password's hash cannot be in an index",
                    table.name
                ));
            }
        }
        self.all_types().try_for_each(|ty| match ty {
            Type::Map(key, _) if self.contains_password(key) => {
                Err("the key of a map cannot contain a password".into())
            }
            Type::Record(all)
                if all
                    .iter()
                    .any(|it| it.default.is_some() && self.contains_password(&it.ty)) =>
            {
                Err("a field with a password cannot have a default; make it optional".into())
            }
            _ => Ok(()),
        })
    }

    fn validate_passwords_of(&self, command: &Command) -> Checked {
        let rejections = command.route.iter().flat_map(|it| &it.rejections);
        let mut answers = rejections.flat_map(|it| &it.body).chain([&command.reply]);
        if answers.any(|ty| self.contains_password(ty)) {
            return Err("callers would get the password's hash in its reply; reply with a type without that field".into());
        }
        let source = |argument| command.route.as_ref().map(|it| it.source(argument));
        for argument in &command.arguments {
            for (password, beside) in self.passwords_in(&argument.ty, true) {
                let checked = match source(argument) {
                    _ if !command.writes => Err("only a write can take a password"),
                    _ if command.blocks.is_some() => {
                        Err("a blocking command cannot take a password")
                    }
                    _ if command.signature().is_some() => {
                        Err("a signed route cannot take a password")
                    }
                    _ if argument.key || argument.unchecked => {
                        Err("a password cannot be a key, or unchecked")
                    }
                    Some(source) if source != Source::Body => Err(
                        "browsers and proxies keep URLs and headers; move the password into `body`",
                    ),
                    _ if command
                        .arguments
                        .iter()
                        .any(|it| source(it) == Some(Source::RawQuery)) =>
                    {
                        Err("`raw-query` would be logged with a password in it; remove it")
                    }
                    _ => Ok(()),
                };
                (checked.map_err(String::from))
                    .and_then(|()| self.validate_argument(password, beside, &command.arguments))
                    .map_err(|problem| format!("argument `{}`: {problem}", argument.name))?;
            }
        }
        Ok(())
    }

    fn validate_argument(
        &self,
        password: &Password,
        beside: &[Field],
        arguments: &[Argument],
    ) -> Checked {
        let (name, by) = match password {
            Password::Hash => {
                return Err(
                    "no client may hand in a hash; take a new password, which hostd hashes".into(),
                );
            }
            Password::New {
                min: 1..=MIN_MAX, ..
            } => return Ok(()),
            Password::New { .. } => {
                return Err(format!(
                    "the least length of a password must be from 1 to {MIN_MAX}"
                ));
            }
            Password::Attempt { table, by } => (table, by),
        };
        let table = self.table(name).filter(|it| self.hash_field(it).is_some());
        let table = table.ok_or_else(|| {
            format!(
                "the attempt needs a table `{name}` with exactly one field for a password's hash"
            )
        })?;
        if order_of(table, by).is_none() {
            let given: Vec<_> = by.iter().map(|it| split_by(it).0).collect();
            let unique = table
                .indexes
                .iter()
                .filter(|it| it.unique)
                .map(|it| &it.fields);
            let choices: Vec<_> = [&table.key]
                .into_iter()
                .chain(unique)
                .map(|it| format!("{it:?}"))
                .collect();
            return Err(format!(
                "`by` has {given:?}, but must list the fields of the primary key or of a unique index of `{name}`: {}",
                choices.join(" or ")
            ));
        }
        let is_name = |ty: &Type| {
            let plain = self.without_option(ty).0;
            self.password(ty).is_none()
                && (matches!(plain, Type::Text | Type::Uuid) || plain.integers().is_some())
        };
        for (field, given) in by.iter().map(|it| split_by(it)) {
            let argument = || {
                Some(
                    &arguments
                        .iter()
                        .find(|it| is_same_name(&it.name, given))?
                        .ty,
                )
            };
            let ty = beside.iter().find(|it| it.name == given).map(|it| &it.ty);
            if !ty.or_else(argument).is_some_and(is_name)
                || !self.field(table, field).is_some_and(|it| is_name(&it.ty))
            {
                return Err(format!(
                    "the attempt finds its row by `{given}`, which must be text, an integer or a UUID, beside it or as an argument"
                ));
            }
        }
        Ok(())
    }

    /// One sentence for each write with plain text whose name says that it is a password.
    pub fn password_warnings(&self) -> impl Iterator<Item = String> {
        let is_plain = |(name, ty): &(&String, &Type)| {
            says_password(name)
                && !self
                    .not_passwords
                    .iter()
                    .any(|it| crate::leaks::spelling(it) == crate::leaks::spelling(name))
                && self.password(ty).is_none()
                && self
                    .reached(ty, false)
                    .iter()
                    .any(|it| matches!(it.0, Type::Text | Type::Bytes))
        };
        self.commands.iter().filter(|it| it.writes).filter_map(move |command| {
            let reached = command.arguments.iter().flat_map(|it| self.reached(&it.ty, true));
            let fields = reached.flat_map(|(ty, _)| match ty {
                Type::Record(fields) => &fields[..],
                _ => &[],
            });
            let arguments = command.arguments.iter().map(|it| (&it.name, &it.ty));
            let (name, _) = arguments.chain(fields.map(|it| (&it.name, &it.ty))).find(is_plain)?;
            Some(format!(
                "`{name}` of `{}` stays readable in the log and in backups, also if it is secret; if it is a user's password, \
                 give it the type of a new password or of an attempt (docs/reference/plugins/passwords.md). Otherwise list its name in the \
                 plugin's option `not_passwords` (Go: `NotPasswords`, TypeScript: `notPasswords`)",
                command.name
            ))
        })
    }
}

/// True for `new_password` and `password2`, and false for `password_reset_token`.
fn says_password(name: &str) -> bool {
    let mut letters = name.to_ascii_lowercase();
    letters.retain(|it| it.is_ascii_lowercase());
    let endings = ["confirmation", "confirm", "again", "repeat"];
    let stem = endings
        .iter()
        .find_map(|it| letters.strip_suffix(it))
        .unwrap_or(&letters);
    let stem = stem.strip_suffix('s').unwrap_or(stem);
    ["password", "passwd", "passphrase", "pwd"]
        .iter()
        .any(|it| stem.ends_with(it))
}
