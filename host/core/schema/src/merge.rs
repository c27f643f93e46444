//! Makes one schema of what a plugin's `describe` and `schema` exports return.

use std::collections::{BTreeMap, BTreeSet};

use hostd_protocol::{Access, ArgumentKind, ArgumentType, CommandDescription, PluginDescription};

use crate::{Argument, Blocking, Command, Kind, Schema, Type};

/// The largest schema that a plugin may export.
pub const SCHEMA_BYTES_MAX: usize = 1 << 20;

/// What the kv plugin of hostd 0.1 and 0.2 would declare: these builds export no schema. Access rules find keys by it, so it
/// must not change within a cluster version.
const RELEASED_KV: &str = include_str!("released_kv.json");

impl Schema {
    /// Completes an exported schema from the description, and validates it. Its commands and their arguments are in the
    /// order of the description.
    ///
    /// Without an export it cannot fail: all arguments are unchecked, and all replies are `any`.
    pub fn new(description: &PluginDescription, exported: Option<&str>) -> Result<Schema, String> {
        let mut schema = exported.map(parse).transpose()?.unwrap_or_default();
        schema.declared = exported.is_some();
        schema.merge(description)?;
        let is_strict = exported.is_some_and(says_strict);
        for command in &mut schema.commands {
            command.strict = is_strict;
        }
        if schema.declared {
            schema.index_references();
            schema.choose_encodings(false);
            schema.mark_passwords();
            schema.validate()?;
            schema.mark_secret_arguments();
        } else if description.name == "kv" && description.summary.starts_with("Redis's ") {
            schema.declare_as_released_kv()?;
        }
        Ok(schema)
    }

    /// Whether the plugin's likely mistakes are errors, from cluster version 16 on. Only components
    /// of SDKs before 0.8, and those without an SDK, can lack that.
    pub fn is_strict(&self) -> bool {
        self.commands.first().is_some_and(|command| command.strict)
    }

    /// The schema of a plugin that imports `tables`.
    pub fn with_host_tables(mut self) -> Result<Schema, String> {
        let mut ids = BTreeMap::new();
        for table in &self.tables {
            if let Some(other) = ids.insert(crate::value::hash(&table.name), &table.name) {
                return Err(format!(
                    "the names of the tables `{other}` and `{}` have the same hash; rename one",
                    table.name
                ));
            }
        }
        self.choose_encodings(true);
        if self.declared {
            self.validate()?;
        }
        Ok(self)
    }

    /// Lets the commands that the export `waiting-commands` names block with `WAIT`, unless they declare otherwise.
    pub fn declare_blocking(&mut self, names: &[String]) {
        for command in &mut self.commands {
            if names.contains(&command.name) {
                command.blocks.get_or_insert_with(Blocking::default);
            }
        }
    }

    fn declare_as_released_kv(&mut self) -> Result<(), String> {
        let all: Vec<Command> =
            serde_json::from_str(RELEASED_KV).map_err(|error| error.to_string())?;
        for declared in all {
            let mut commands = self.commands.iter_mut();
            if let Some(command) = commands.find(|command| command.name == declared.name) {
                command.options = declared.options;
                command.keys = declared.keys;
                command.redis_reply = declared.redis_reply;
                command.blocks = declared.blocks;
                command.scan = declared.scan;
            }
        }
        Ok(())
    }

    fn merge(&mut self, description: &PluginDescription) -> Result<(), String> {
        agree("name", &mut self.name, description.name.clone())?;
        agree(
            "state_version",
            &mut self.state_version,
            description.state_version,
        )?;
        self.version.clone_from(&description.version);
        self.summary.clone_from(&description.summary);
        let mut exported = BTreeMap::new();
        for command in self.commands.drain(..) {
            if let Some(twin) = exported.insert(command.name.clone(), command) {
                return Err(format!("there are two commands `{}`", twin.name));
            }
        }
        for described in &description.commands {
            let mut command = exported.remove(&described.name).unwrap_or_default();
            command
                .merge(described)
                .map_err(|problem| format!("command `{}`: {problem}", described.name))?;
            self.commands.push(command);
        }
        match exported.keys().next() {
            Some(name) => Err(format!("command `{name}` is not in the description")),
            None => Ok(()),
        }
    }

    fn mark_secret_arguments(&mut self) {
        let secret_types = types_containing(&self.types, has_secret_field);
        for argument in self
            .commands
            .iter_mut()
            .flat_map(|command| &mut command.arguments)
        {
            argument.secret |= argument.ty.descendants().any(|ty| match ty {
                Type::Ref(name) => secret_types.contains(name.as_str()),
                _ => has_secret_field(ty),
            });
        }
        self.commands
            .iter_mut()
            .for_each(Command::mark_secret_query);
    }
}

fn parse(exported: &str) -> Result<Schema, String> {
    if exported.len() > SCHEMA_BYTES_MAX {
        return Err("the schema is larger than 1 MiB".into());
    }
    serde_json::from_str(exported).map_err(|error| format!("the schema is malformed: {error}"))
}

fn says_strict(exported: &str) -> bool {
    #[derive(serde::Deserialize)]
    struct Marks {
        #[serde(default, deserialize_with = "crate::document::is_true")]
        strict: bool,
    }
    serde_json::from_str::<Marks>(exported).is_ok_and(|it| it.strict)
}

/// Takes a property from the description. The schema may leave it out, but must not contradict it.
fn agree<T: Default + PartialEq>(
    property: &str,
    exported: &mut T,
    described: T,
) -> Result<(), String> {
    if *exported != T::default() && *exported != described {
        return Err(format!("`{property}` differs from the description"));
    }
    *exported = described;
    Ok(())
}

impl Command {
    fn merge(&mut self, described: &CommandDescription) -> Result<(), String> {
        agree(
            "writes",
            &mut self.writes,
            described.access == Access::Write,
        )?;
        self.name.clone_from(&described.name);
        self.summary.clone_from(&described.summary);
        self.details.clone_from(&described.details);
        self.examples.clone_from(&described.examples);
        let count = described.arguments.len();
        if self.arguments.is_empty() {
            self.arguments.resize_with(count, Argument::default);
        }
        if self.arguments.len() != count {
            let exported = self.arguments.len();
            return Err(format!(
                "the number of arguments is {exported}, but {count} in the description"
            ));
        }
        for (argument, described) in self.arguments.iter_mut().zip(&described.arguments) {
            argument
                .merge(described)
                .map_err(|problem| format!("argument `{}`: {problem}", described.name))?;
        }
        Ok(())
    }
}

impl Argument {
    fn merge(&mut self, described: &hostd_protocol::Argument) -> Result<(), String> {
        let kind = match &described.kind {
            ArgumentKind::Required => Kind::Required,
            ArgumentKind::Optional => Kind::Optional,
            ArgumentKind::Repeated => Kind::Repeated,
            ArgumentKind::Keyword(keyword) => Kind::Keyword(keyword.clone()),
            ArgumentKind::Flag(keyword) => Kind::Flag(keyword.clone()),
        };
        agree("name", &mut self.name, described.name.clone())?;
        agree("kind", &mut self.kind, kind)?;
        agree("key", &mut self.key, described.is_key)?;
        self.secret |= described.secret;
        if self.ty == Type::Any {
            self.unchecked = true;
            self.ty = match described.value {
                ArgumentType::Integer => Type::I64,
                ArgumentType::Double => Type::F64,
                ArgumentType::Text => Type::Text,
                ArgumentType::Bytes => Type::Bytes,
            };
        }
        if matches!(self.kind, Kind::Flag(_)) {
            // Replacing the type would hide from `needs_version_13` what hostd 0.3.0 cannot parse.
            if self.ty.descendants().any(|ty| {
                matches!(
                    ty,
                    Type::Timestamp
                        | Type::Date
                        | Type::Decimal(_)
                        | Type::Uuid
                        | Type::Password(_)
                )
            }) {
                return Err("a flag must be a `bool`".into());
            }
            self.ty = Type::Bool;
        }
        Ok(())
    }
}

fn has_secret_field(ty: &Type) -> bool {
    matches!(ty, Type::Record(fields) | Type::PackedRecord(fields) if fields.iter().any(|field| field.secret))
}

/// The named types that contain a wanted type, at any depth. Each reference is followed once, backwards.
pub(crate) fn types_containing(
    types: &BTreeMap<String, Type>,
    is_wanted: fn(&Type) -> bool,
) -> BTreeSet<&str> {
    let mut users: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    let mut pending = Vec::new();
    for (name, named) in types {
        for ty in named.descendants() {
            match ty {
                Type::Ref(used) => users.entry(used).or_default().push(name),
                _ if is_wanted(ty) => pending.push(name.as_str()),
                _ => {}
            }
        }
    }
    let mut found = BTreeSet::new();
    while let Some(name) = pending.pop() {
        found.insert(name);
        pending.extend(users.remove(name).unwrap_or_default());
    }
    found
}
