//! The rules that an exported schema must follow. The time they take is about linear in its size.

use std::collections::{BTreeMap, BTreeSet};
use std::ptr;

use hostd_protocol::Limits;

use crate::value::{DEPTH_MAX, tag};
use crate::{
    Argument, Command, Conversion, Field, Kind, Pieces, Route, Schema, Table, Type, Variant,
    decimal,
};

/// The longest name of a table, index, topic, field or variant.
const NAME_BYTES_MAX: usize = 128;
/// The most fields of a record, variants of an enum, tables, and topics. They are searched one by one.
const MEMBERS_MAX: usize = 1024;
/// The most bytes of all [stored parts](Schema::stored_parts), which the state keeps.
const STORED_BYTES_MAX: usize = 4 << 20;
/// The most fields of a key or an index, and the most indexes of a table.
const KEY_PARTS_MAX: usize = 64;
/// The most commands that a plugin may call. They are searched for each call.
const CALLS_MAX: usize = 256;
/// The most declarations of pieces. They are searched for each watched write.
const PIECES_MAX: usize = 64;
/// The most settings. They are searched each time that the plugin reads one.
const SETTINGS_MAX: usize = 256;

type Checked = Result<(), String>;

/// What a type is used for, which limits what it may contain.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Usage {
    /// hostd reads or writes its value encoding.
    Value,
    /// The same, and its fields can be nullable.
    Argument,
    /// hostd shows it as JSON.
    Shown,
    /// Only the plugin reads it.
    Opaque,
}

struct Validator<'a> {
    schema: &'a Schema,
    /// The named types that were checked for a usage.
    visited: BTreeSet<(Usage, &'a str)>,
    /// The indexes so far, with their tables.
    prefixes: BTreeMap<[u8; 5], (&'a str, &'a str)>,
}

impl Schema {
    pub(crate) fn validate(&self) -> Checked {
        let mut validator = Validator {
            schema: self,
            visited: BTreeSet::new(),
            prefixes: BTreeMap::new(),
        };
        for (name, ty) in &self.types {
            validator.well_formed(ty).map_err(at("type", name))?;
        }
        at_most(MEMBERS_MAX, "tables", self.tables.len())?;
        at_most(MEMBERS_MAX, "topics", self.topics.len())?;
        distinct("tables", self.tables.iter().map(|table| &table.name))?;
        distinct("topics", self.topics.iter().map(|topic| &topic.name))?;
        distinct("jobs", self.jobs.iter().map(|job| &job.name))?;
        for command in &self.commands {
            validator
                .command(command)
                .and_then(|()| command.validate_schedule())
                .map_err(at("command", &command.name))?;
        }
        self.validate_routes()?;
        for table in &self.tables {
            validator.table(table).map_err(at("table", &table.name))?;
        }
        for topic in &self.topics {
            lowercase_name(&topic.name, "_-.")
                .and_then(|()| validator.ty(&topic.payload, Usage::Value))
                .map_err(at("topic", &topic.name))?;
        }
        for job in &self.jobs {
            for ty in [&job.key, &job.state] {
                validator
                    .ty(ty, Usage::Opaque)
                    .map_err(at("job", &job.name))?;
            }
        }
        for (name, value) in &self.limits {
            if !Limits::info(name).is_some_and(|info| info.per_plugin) {
                return Err(
                    "`limits` may name only those that `hostctl plugin limits -p` shows".into(),
                );
            }
            Limits::default().set(name, *value)?;
        }
        at_most(PIECES_MAX, "pieces", self.pieces.len())?;
        self.pieces.iter().try_for_each(Pieces::validate)?;
        at_most(CALLS_MAX, "calls", self.calls.len())?;
        distinct("calls", self.calls.iter())?;
        for call in &self.calls {
            self.callee(call).map_err(at("call", call))?;
        }
        at_most(MEMBERS_MAX, "handlers", self.handlers.len())?;
        distinct("handlers", self.handlers.iter().map(|one| &one.name))?;
        for handler in &self.handlers {
            any_name(&handler.name)
                .and_then(|()| validator.ty(&handler.context, Usage::Value))
                .map_err(at("handler", &handler.name))?;
        }
        at_most(MEMBERS_MAX, "stored types", self.stored.len())?;
        for (name, ty) in &self.stored {
            validator
                .ty(ty, Usage::Opaque)
                .map_err(at("stored type", name))?;
        }
        if let Some(ty) = &self.timer {
            validator
                .ty(ty, Usage::Opaque)
                .map_err(|problem| format!("timer: {problem}"))?;
        }
        self.conversions
            .iter()
            .try_for_each(|conversion| validator.conversion(conversion))?;
        self.validate_passwords()?;
        self.validate_defaults(self.all_types())?;
        // Each part has a copy of the types that it shares with others.
        let mut bytes = 0;
        for part in self.stored_parts() {
            bytes += serde_json::to_vec(&part).map_or(0, |json| json.len());
            at_most(
                STORED_BYTES_MAX,
                "bytes in the types of all tables and jobs",
                bytes,
            )?;
        }
        Ok(())
    }

    /// Checks types that are to be rows, and may refer to its named types.
    pub(crate) fn validate_rows(&self, rows: &[Type]) -> Checked {
        let mut validator = Validator {
            schema: self,
            visited: BTreeSet::new(),
            prefixes: BTreeMap::new(),
        };
        for (name, ty) in &self.types {
            validator.well_formed(ty).map_err(at("type", name))?;
        }
        for row in rows {
            validator.ty(row, Usage::Value)?;
            if !matches!(self.resolve(row), Type::Record(_)) {
                return Err("rows must be records".into());
            }
        }
        self.validate_defaults(self.reachable(rows).into_iter())
    }

    /// Checks the names and types of settings, which may refer to its named types.
    pub(crate) fn validate_settings(&self, settings: &[(&String, &Type)]) -> Checked {
        let mut validator = Validator {
            schema: self,
            visited: BTreeSet::new(),
            prefixes: BTreeMap::new(),
        };
        at_most(SETTINGS_MAX, "settings", settings.len())?;
        distinct("settings", settings.iter().map(|it| it.0))?;
        for (name, ty) in settings {
            if self.contains_password(ty) {
                return Err(format!("setting `{name}`: it cannot contain a password"));
            }
            lowercase_name(name, "_-")
                .and_then(|()| validator.ty(ty, Usage::Value))
                .map_err(at("setting", name))?;
        }
        self.validate_defaults(settings.iter().flat_map(|it| it.1.descendants()))
    }

    /// Checks the name, the arguments and the row of each declared query. They may refer to its named types.
    pub fn validate_queries(&self, queries: &[(&str, &Type, &Type)]) -> Result<(), String> {
        let mut validator = Validator {
            schema: self,
            visited: BTreeSet::new(),
            prefixes: BTreeMap::new(),
        };
        for (name, arguments, row) in queries {
            any_name(name)
                .and_then(|()| validator.ty(arguments, Usage::Value))
                .and_then(|()| validator.ty(row, Usage::Shown))
                .map_err(at("query", name))?;
        }
        self.validate_defaults(
            queries
                .iter()
                .flat_map(|it| it.1.descendants().chain(it.2.descendants())),
        )
    }

    fn callee(&self, call: &str) -> Checked {
        let is_name = |name: &str| lowercase_name(name, "_-").is_ok();
        match call.split_once('.') {
            Some((plugin, _)) if plugin == self.name => {
                Err("a plugin cannot call itself; call the function instead".into())
            }
            Some((plugin, command)) if is_name(plugin) && is_name(command) => Ok(()),
            _ => Err("it must be `plugin.command`, in lowercase and without a database".into()),
        }
    }
}

impl<'a> Validator<'a> {
    fn command(&mut self, command: &'a Command) -> Checked {
        for argument in &command.arguments {
            self.argument(argument)
                .map_err(at("argument", &argument.name))?;
        }
        let is_allowed = command
            .arguments
            .split_last()
            .is_some_and(|(last, others)| {
                let is_plain = |other: &Argument| other.kind == Kind::Required && !other.optional;
                last.kind == Kind::Repeated && others.iter().all(is_plain)
            });
        if !is_allowed && command.arguments.iter().any(|argument| argument.optional) {
            return Err("`optional` is for a repeated argument after required ones".into());
        }
        for body in command.route.iter().flat_map(Route::rejection_bodies) {
            self.ty(body, Usage::Value)
                .map_err(|problem| format!("body of a rejection: {problem}"))?;
        }
        self.ty(&command.reply, Usage::Shown)
            .map_err(|problem| format!("reply: {problem}"))
    }

    fn argument(&mut self, argument: &'a Argument) -> Checked {
        if argument.unchecked {
            return self.ty(&argument.ty, Usage::Shown);
        }
        self.ty(&argument.ty, Usage::Argument)?;
        if self.schema.resolve(&argument.ty).is_scalar() {
            Ok(())
        } else if !self.schema.is_compound(&argument.ty) {
            Err("its type cannot be unit or an option; its kind says whether it is optional".into())
        } else if argument.key {
            Err("a key cannot have a compound type".into())
        } else {
            Ok(())
        }
    }

    fn table(&mut self, table: &'a Table) -> Checked {
        lowercase_name(&table.name, "_-")?;
        self.ty(&table.row, Usage::Value)?;
        if !matches!(self.schema.resolve(&table.row), Type::Record(_)) {
            return Err("its rows must be records".into());
        }
        let key = self.key_fields(table, &table.key, 0);
        for field in key.map_err(|problem| format!("primary key: {problem}"))? {
            let what = match self.schema.resolve(&field.ty) {
                Type::Option(_) => "optional",
                Type::F32 | Type::F64 => "a float",
                _ if field.secret => "secret",
                _ if field.default.is_some() => "given a default",
                _ => continue,
            };
            return Err(format!(
                "primary key: field `{}` cannot be {what}",
                field.name
            ));
        }
        self.schema.validate_relations(table)?;
        at_most(KEY_PARTS_MAX, "indexes", table.indexes.len())?;
        distinct("indexes", table.indexes.iter().map(|index| &index.name))?;
        for index in &table.indexes {
            any_name(&index.name)
                .and_then(|()| self.key_fields(table, &index.fields, 1))
                .and_then(|_| self.schema.validate_refinements(table, index))
                .map_err(at("index", &index.name))?;
            let prefix = table.index_prefix(index);
            if let Some((other_table, other)) =
                self.prefixes.insert(prefix, (&table.name, &index.name))
            {
                return Err(format!(
                    "index `{}` has the same prefix as index `{other}` of table `{other_table}`; \
                     remove one, or change its fields",
                    index.name
                ));
            }
        }
        Ok(())
    }

    fn key_fields(
        &self,
        table: &'a Table,
        names: &[String],
        lists_max: usize,
    ) -> Result<Vec<&'a Field>, String> {
        if names.is_empty() {
            return Err("it has no fields".into());
        }
        at_most(KEY_PARTS_MAX, "fields", names.len())?;
        distinct("fields", names.iter())?;
        let is_list = |field: &Field| {
            let item = self
                .schema
                .item_type(self.schema.without_option(&field.ty).0);
            item.is_some_and(Type::is_scalar)
        };
        let mut lists = 0;
        let field = |name: &String| match self.schema.field(table, name) {
            None => Err(format!("the row has no field `{name}`")),
            Some(field) if self.schema.without_option(&field.ty).0.is_scalar() => Ok(field),
            Some(field) if lists_max > 0 && is_list(field) => {
                lists += 1;
                let second = || format!("field `{name}` is its second list, and it may have one");
                (lists <= lists_max).then_some(field).ok_or_else(second)
            }
            Some(_) => Err(format!(
                "field `{name}` has a type that cannot be part of a key"
            )),
        };
        names.iter().map(field).collect()
    }

    fn conversion(&mut self, conversion: &'a Conversion) -> Checked {
        let joins = conversion.table.is_none() && conversion.job.is_none();
        let table = conversion
            .table
            .as_ref()
            .or(conversion.tables.first().filter(|_| joins));
        let (place, name, usage) = match (table, &conversion.job) {
            (None, None) if !conversion.drops.is_empty() => return Ok(()),
            (Some(table), None) => ("conversion of table", table, Usage::Value),
            (None, Some(job)) => ("conversion of job", job, Usage::Opaque),
            _ => return Err("a conversion must name either a table or a job".into()),
        };
        self.ty(&conversion.old, usage).map_err(at(place, name))
    }

    /// Checks a type, and whether the named types that it reaches suit its usage.
    fn ty(&mut self, root: &'a Type, usage: Usage) -> Checked {
        self.well_formed(root)?;
        let mut pending = vec![(None, root)];
        while let Some((name, outer)) = pending.pop() {
            let mut fields = BTreeSet::new();
            for ty in outer.descendants() {
                if let Type::Record(all) = ty {
                    fields.extend(all.iter().map(|field| ptr::from_ref(&field.ty)));
                }
                if let Type::Ref(name) = ty
                    && self.visited.insert((usage, name))
                {
                    pending.extend(self.schema.types.get(name).map(|named| (Some(name), named)));
                }
                let is_field = fields.contains(&ptr::from_ref(ty));
                self.suits(ty, usage, is_field)
                    .map_err(|problem| match name {
                        Some(name) => at("type", name)(problem),
                        None => problem,
                    })?;
            }
        }
        Ok(())
    }

    fn suits(&self, ty: &Type, usage: Usage, is_field: bool) -> Checked {
        let what = match (ty, usage) {
            (_, Usage::Opaque) => return Ok(()),
            (Type::Option(inner), _) if self.schema.without_option(inner).1 => {
                return match (is_field, usage) {
                    (false, _) => Err("an option cannot contain an option".into()),
                    (true, Usage::Value) => Err(
                        "only arguments and replies can have a nullable field; make it optional, which JSON shows as null"
                            .into(),
                    ),
                    (true, _) => Ok(()),
                };
            }
            (_, Usage::Shown) => return Ok(()),
            (Type::Any, _) => "`any`",
            (Type::U128 | Type::I128, _) => "128-bit integers",
            (Type::PackedRecord(_) | Type::PackedEnum(_), _) => "packed types",
            _ => return Ok(()),
        };
        Err(format!(
            "rows, payloads, contexts and checked arguments cannot contain {what}"
        ))
    }

    /// The rules for every type, whatever its usage.
    fn well_formed(&self, root: &'a Type) -> Checked {
        root.descendants().try_for_each(|ty| match ty {
            Type::Ref(_) => self.reference(ty),
            Type::Record(fields) => tags("fields", fields.iter().map(|field| &field.name)),
            Type::Enum(variants) => {
                tags("variants", variants.iter().map(|variant| &variant.name))?;
                ranks(variants)
            }
            Type::Decimal(scale) => at_most(
                decimal::DIGITS_MAX.into(),
                "digits after a decimal's point",
                (*scale).into(),
            ),
            Type::PackedRecord(fields) => {
                distinct("fields", fields.iter().map(|field| &field.name))
            }
            Type::PackedEnum(variants) => {
                distinct("variants", variants.iter().map(|variant| &variant.name))
            }
            _ => Ok(()),
        })
    }

    fn reference(&self, mut ty: &'a Type) -> Checked {
        for _ in 0..=DEPTH_MAX {
            ty = match ty {
                Type::Ref(name) => {
                    let named = self.schema.types.get(name);
                    named.ok_or_else(|| format!("there is no type `{name}`"))?
                }
                Type::Option(inner) => inner,
                _ => return Ok(()),
            };
        }
        Err(format!(
            "references form a cycle without a container, or a chain of more than {DEPTH_MAX}"
        ))
    }
}

/// Puts the place before a problem.
fn at(kind: &str, name: &str) -> impl Fn(String) -> String {
    move |problem| format!("{kind} `{name}`: {problem}")
}

fn at_most(most: usize, what: &str, count: usize) -> Checked {
    if count > most {
        return Err(format!("there are more than {most} {what}"));
    }
    Ok(())
}

fn distinct<'n>(what: &str, mut names: impl Iterator<Item = &'n String>) -> Checked {
    let mut seen = BTreeSet::new();
    match names.find(|name| !seen.insert(*name)) {
        Some(name) => Err(format!("there are two {what} `{name}`")),
        None => Ok(()),
    }
}

fn tags<'n>(what: &str, names: impl ExactSizeIterator<Item = &'n String> + Clone) -> Checked {
    at_most(MEMBERS_MAX, what, names.len())?;
    distinct(what, names.clone())?;
    let mut seen = BTreeMap::new();
    for name in names {
        any_name(name).map_err(|problem| format!("{what}: {problem}"))?;
        if let Some(other) = seen.insert(tag(name), name) {
            return Err(format!(
                "the {what} `{other}` and `{name}` have the same tag; rename one"
            ));
        }
    }
    Ok(())
}

fn ranks(variants: &[Variant]) -> Checked {
    let is_ranked =
        |(variant, rank): (&Variant, u32)| variant.rank == Some(rank) && variant.ty.is_none();
    if variants.iter().any(|it| it.rank.is_some()) && !variants.iter().zip(0..).all(is_ranked) {
        return Err(
            "the variants of an ordered enum must have the ranks 0, 1, 2 and so on, and no values"
                .into(),
        );
    }
    Ok(())
}

fn any_name(name: &str) -> Checked {
    if name.is_empty() || name.len() > NAME_BYTES_MAX {
        return Err(format!("a name must have 1 to {NAME_BYTES_MAX} bytes"));
    }
    Ok(())
}

fn lowercase_name(name: &str, signs: &str) -> Checked {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || signs.contains(c);
    if !name.chars().all(is_allowed) {
        return Err(format!(
            "its name may contain only lowercase letters, digits and any of `{signs}`"
        ));
    }
    any_name(name)
}
