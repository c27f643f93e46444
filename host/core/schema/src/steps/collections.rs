//! Lets steps treat jobs, counters, cells, maps, lists and plain keys as tables. Each *collection*
//! has a name such as `map/votes`, and its entries are rows with the fields `key` and `value`.
//!
//! It must not know: what a step does to a row.

use super::recorded::imported;
use super::run::OwnedPair;
use super::{Step, TableAction, TableChange};
use crate::packed::{Position, push_escaped, unpacked_type};
use crate::value::malformed;
use crate::{Field, Invalid, Pair, Schema, Table, Type, table_prefix};

/// The name of the collection that has all plain keys.
pub const PLAIN_KEYS: &str = "plain/keys";

/// The lowest first byte of a plain key.
pub const PLAIN_KEYS_FROM: u8 = 0x10;

/// The origin of the unpacked types, beside a version's own.
const UNPACKED: &str = "unpacked";

/// The field of a key whose type is unknown. It has the stored bytes.
const RAW_KEY: &str = "raw_key";

/// Length of the token before a job's state. It ties the job to its timer.
pub(super) const TOKEN_BYTES: usize = 16;

/// The kind of a collection. Except for plain keys, its number is the first byte of its keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Counter = 1,
    Cell = 2,
    Map = 3,
    List = 4,
    Job = 5,
    Plain,
}

impl Kind {
    /// The kind in a name such as `map/votes`. `None` for a table.
    pub(super) fn of(name: &str) -> Option<Self> {
        match name.split_once('/')? {
            ("counter", _) => Some(Self::Counter),
            ("cell", _) => Some(Self::Cell),
            ("map", _) => Some(Self::Map),
            ("list", _) => Some(Self::List),
            ("job", _) => Some(Self::Job),
            _ => (name == PLAIN_KEYS).then_some(Self::Plain),
        }
    }

    fn value_field(self) -> &'static str {
        if self == Self::Job { "state" } else { "value" }
    }
}

/// Whether a step's name for a table is that of a collection.
pub fn is_collection(name: &str) -> bool {
    Kind::of(name).is_some()
}

/// Whether a collection always exists with the same type, so that no step records it.
pub(super) fn is_implicit(name: &str) -> bool {
    matches!(Kind::of(name), Some(Kind::Counter | Kind::Plain))
}

/// The name that steps have for a collection that a schema lists, such as `Map votes`.
pub fn collection_name(listed: &str) -> Option<String> {
    let (kind, name) = listed.split_once(' ')?;
    Some(format!("{}/{name}", kind.to_ascii_lowercase())).filter(|it| is_collection(it))
}

/// What the stored keys of a table or a collection begin with. It is empty for the plain keys.
pub fn stored_prefix(name: &str) -> Vec<u8> {
    match Kind::of(name).zip(name.split_once('/')) {
        None => table_prefix(name),
        Some((Kind::Plain, _)) => Vec::new(),
        Some((kind, (_, own))) => {
            let mut prefix = vec![kind as u8];
            push_escaped(own.as_bytes(), &mut prefix);
            prefix
        }
    }
}

/// The rest of a stored key, if it belongs to the table or collection with this [`stored_prefix`].
pub(super) fn key_in<'k>(prefix: &[u8], key: &'k [u8]) -> Option<&'k [u8]> {
    let is_reserved = prefix.is_empty() && key.first().is_some_and(|it| *it < PLAIN_KEYS_FROM);
    key.strip_prefix(prefix).filter(|_| !is_reserved)
}

/// A collection, with its packed types.
#[derive(Clone, Debug)]
pub(super) struct Collection {
    pub(super) name: String,
    pub(super) kind: Kind,
    prefix: Vec<u8>,
    /// `Unit` if its rows have no such field.
    key: Type,
    value: Type,
    /// Whether no row can hold its key, or its value, except as bytes.
    has_raw_key: bool,
    has_raw_value: bool,
}

/// The collections of one version.
#[derive(Clone, Debug, Default)]
pub(super) struct Collections {
    /// Has only the named types.
    schema: Schema,
    all: Vec<Collection>,
}

impl Collection {
    fn new(name: &str, key: Type, value: Type) -> Option<Self> {
        Some(Self {
            name: name.to_owned(),
            kind: Kind::of(name)?,
            prefix: stored_prefix(name),
            key,
            value,
            has_raw_key: false,
            has_raw_value: false,
        })
    }

    fn implicit(name: &str) -> Option<Self> {
        match Kind::of(name)? {
            Kind::Counter => Self::new(name, Type::Unit, Type::I64),
            Kind::Plain => Self::new(name, Type::Any, Type::Bytes),
            _ => None,
        }
    }

    /// One of a schema's `stored`.
    fn declared(name: &str, ty: &Type) -> Option<Self> {
        match (Kind::of(name)?, ty) {
            (Kind::Cell | Kind::List, _) => Self::new(name, Type::Unit, ty.clone()),
            (Kind::Map, Type::Tuple(both)) if both.len() == 2 => {
                Self::new(name, both[0].clone(), both[1].clone())
            }
            _ => None,
        }
    }

    /// One with the types that a step has recorded.
    fn recorded(name: &str, fields: &[Field]) -> Option<Self> {
        let ty = |name: &str| Some(fields.iter().find(|it| it.name == name)?.ty.clone());
        let key = ty(RAW_KEY).map(|_| Type::Any).or_else(|| ty("key"));
        Self::new(
            name,
            key.unwrap_or(Type::Unit),
            ty(Kind::of(name)?.value_field())?,
        )
    }

    /// Whether a stored key is the one at which a list keeps its ends.
    pub(super) fn is_list_ends(&self, key: &[u8]) -> bool {
        self.kind == Kind::List && key_in(&self.prefix, key) == Some(&[])
    }

    /// The name and the packed type of the field for its key, and of that for its value.
    fn fields(&self) -> [(&'static str, &Type); 2] {
        let key = if self.has_raw_key {
            (RAW_KEY, &Type::Bytes)
        } else {
            ("key", &self.key)
        };
        let value = if self.has_raw_value {
            &Type::Bytes
        } else {
            &self.value
        };
        [key, (self.kind.value_field(), value)]
    }

    fn token_bytes(&self) -> usize {
        if self.kind == Kind::Job {
            TOKEN_BYTES
        } else {
            0
        }
    }

    /// Its key and value as one packed type.
    pub(super) fn packed_type(&self) -> Type {
        Type::Tuple(vec![self.key.clone(), self.value.clone()])
    }
}

impl Collections {
    /// Adds a table for each of a version's collections to its schema. If it does not declare one
    /// of `recorded`, that has the types that the steps have recorded.
    pub(super) fn add_to<'a>(
        schema: &mut Schema,
        recorded: impl IntoIterator<Item = (&'a str, &'a [Field])>,
    ) -> Self {
        let jobs = (schema.jobs.iter()).filter_map(|it| {
            Collection::new(
                &format!("job/{}", it.name),
                it.key.clone(),
                it.state.clone(),
            )
        });
        let stored = (schema.stored.iter())
            .filter_map(|(listed, ty)| Collection::declared(&collection_name(listed)?, ty));
        // A step that is tried alone runs between the recorded tables.
        let tried = (schema.tables.iter())
            .filter_map(|it| Collection::recorded(&it.name, schema.row_fields(it)));
        let recorded = recorded.into_iter().filter_map(|(name, fields)| {
            Collection::implicit(name).or_else(|| Collection::recorded(name, fields))
        });
        let mut own = Self::default();
        own.schema.types.clone_from(&schema.types);
        for mut collection in jobs.chain(stored).chain(tried).chain(recorded) {
            if own.get(&collection.name).is_none() {
                collection.has_raw_key = !own.schema.can_unpack(&collection.key);
                collection.has_raw_value = !own.schema.can_unpack(&collection.value);
                own.all.push(collection);
            }
        }
        schema.import(&own.schema.unpacked_types().types, UNPACKED);
        for collection in &own.all {
            if schema.table(&collection.name).is_none() {
                schema.tables.push(own.table(collection));
            }
        }
        own
    }

    /// Whether the fields of a collection's rows also tell how it is stored. They do not say whether a
    /// record is stored by position, or whether a text is a number of 128 bits.
    pub(super) fn has_exact_types(&self, name: &str) -> bool {
        let is_exact = |(_, ty): (_, &Type)| {
            unpacked_type(ty) == *ty && ty.descendants().all(|it| !matches!(it, Type::Ref(_)))
        };
        let declared = self
            .get(name)
            .filter(|it| matches!(it.kind, Kind::Cell | Kind::Map | Kind::List));
        declared.is_some_and(|it| it.fields().into_iter().all(is_exact))
    }

    pub(super) fn schema(&self) -> &Schema {
        &self.schema
    }

    pub(super) fn get(&self, name: &str) -> Option<&Collection> {
        self.all.iter().find(|it| it.name == name)
    }

    /// The collection that has a stored key.
    pub(super) fn at(&self, key: &[u8]) -> Option<&Collection> {
        self.all.iter().find(|it| key_in(&it.prefix, key).is_some())
    }

    fn table(&self, collection: &Collection) -> Table {
        let [key, mut value] = collection.fields().map(|(name, ty)| Field {
            name: name.to_owned(),
            ty: imported(&unpacked_type(ty), UNPACKED),
            ..Field::default()
        });
        value.secret = value.ty == Type::Bytes && self.schema.has_secret(&collection.value);
        let key = Some(key).filter(|it| it.ty != Type::Unit);
        Table {
            name: collection.name.clone(),
            key: key.iter().map(|it| it.name.clone()).collect(),
            row: Type::Record(key.into_iter().chain([value]).collect()),
            ..Table::default()
        }
    }

    /// The row of a stored pair.
    pub(super) fn unpack(
        &self,
        collection: &Collection,
        (key, value): Pair<'_>,
    ) -> Result<Vec<u8>, Invalid> {
        let [(key_name, key_type), (name, ty)] = collection.fields();
        let (schema, mut row) = (&self.schema, Vec::new());
        if *key_type != Type::Unit {
            let key = key_in(&collection.prefix, key).ok_or_else(malformed)?;
            let key = schema.unpack(key_type, position(key_name), key);
            schema.push_field(
                key_name,
                key_type,
                &key.map_err(|it| it.within(key_name))?,
                &mut row,
            );
        }
        let value = value
            .get(collection.token_bytes()..)
            .ok_or_else(malformed)?;
        let value = schema
            .unpack(ty, Position::Value, value)
            .map_err(|it| it.within(name))?;
        schema.push_field(name, ty, &value, &mut row);
        Ok(row)
    }

    /// The stored pair of a row. An item of a list gets the position of `source`, and a job its token.
    pub(super) fn pack(
        &self,
        collection: &Collection,
        row: &[u8],
        source: Pair<'_>,
    ) -> Result<OwnedPair, Invalid> {
        let pack = |(name, ty): (&str, &Type), position| {
            let value = self.schema.field_value(name, ty, row)?;
            (self.schema.pack(ty, position, &value)).map_err(|it| it.within(name))
        };
        let [key, value] = collection.fields();
        let rest = match collection.kind {
            Kind::List => source.0.last_chunk::<8>().ok_or_else(malformed)?.to_vec(),
            _ if *key.1 == Type::Unit => Vec::new(),
            _ => pack(key, position(key.0))?,
        };
        let key = [&collection.prefix[..], &rest].concat();
        if key_in(&collection.prefix, &key).is_none() {
            return Err(
                Invalid::new("begins with a byte below 0x10, which belongs to the SDK")
                    .within(RAW_KEY),
            );
        }
        let token = source
            .1
            .get(..collection.token_bytes())
            .ok_or_else(malformed)?;
        Ok((key, [token, &pack(value, Position::Value)?].concat()))
    }

    /// A stored pair as a table with its collection's name would have it. `None` if it is no entry
    /// of a collection.
    pub(super) fn as_row(&self, pair: Pair<'_>) -> Option<OwnedPair> {
        let collection = self.at(pair.0).filter(|it| !it.is_list_ends(pair.0))?;
        let key = [
            &table_prefix(&collection.name),
            key_in(&collection.prefix, pair.0)?,
        ]
        .concat();
        Some((key, self.unpack(collection, pair).ok()?))
    }

    /// The name of a stored key for a message, such as `map/votes/7`.
    pub(super) fn key_name(&self, key: &[u8]) -> Option<String> {
        let collection = self.at(key)?;
        let (rest, (name, ty)) = (key_in(&collection.prefix, key)?, collection.fields()[0]);
        let text = match self.schema.unpack(ty, Position::Key, rest) {
            _ if *ty == Type::Unit => return Some(collection.name.clone()),
            Ok(value) if name != RAW_KEY => {
                let json =
                    self.schema
                        .value_json(&unpacked_type(ty), &value, crate::Dates::default());
                crate::decode::plain_text(json.ok()?)
            }
            _ => rest.escape_ascii().to_string(),
        };
        Some(format!("{}/{text}", collection.name))
    }
}

/// A raw key is stored unchanged, as bytes are in a value.
fn position(key_field: &str) -> Position {
    if key_field == RAW_KEY {
        Position::Value
    } else {
        Position::Key
    }
}

impl Step {
    /// The names of all tables and collections that it changes or reads.
    pub(super) fn subjects(&self) -> impl Iterator<Item = &str> {
        self.tables.iter().flat_map(|it| {
            let own = [it.old_name(), &it.table].into_iter();
            own.chain(it.fill_from.as_deref())
        })
    }
}

/// The tables of the counters and plain keys among these names.
pub(super) fn implicit_tables<'a>(names: impl IntoIterator<Item = &'a str>) -> Vec<Table> {
    let mut schema = Schema::default();
    Collections::add_to(&mut schema, names.into_iter().map(|it| (it, &[][..])));
    schema.tables
}

/// Refuses what a step cannot do to a collection.
pub(super) fn validate(change: &TableChange) -> Result<(), &'static str> {
    let kind = Kind::of(&change.table);
    let is_renamed = change.renamed_from.is_some();
    let has_fields = !change.before.is_empty() || !change.after.is_empty();
    Err(match kind {
        None if change.table.contains('/') => {
            "a collection is named job/NAME, counter/NAME, cell/NAME, map/NAME, list/NAME or plain/keys"
        }
        _ if Kind::of(change.old_name()) != kind => {
            "a rename cannot change what kind it is; fill a new table or map from it instead"
        }
        _ if change.lookups.values().any(|it| is_collection(&it.table)) => {
            "only tables can be looked up"
        }
        None => return Ok(()),
        Some(Kind::Job) if is_renamed || change.action == TableAction::Erase => {
            "jobs keep their name and cannot be erased, because their timers refer to them"
        }
        Some(Kind::Job | Kind::List)
            if change.deletes_rows || change.drops.iter().any(|it| it == "key") =>
        {
            "a step cannot delete jobs or the items of a list, or change their keys"
        }
        _ if !change.seed.is_empty() || !change.lookups.is_empty() => {
            "only tables can have seed rows and look-ups"
        }
        Some(kind) if change.fill_from.is_some() && kind != Kind::Map => {
            "only tables and maps can be filled"
        }
        _ if is_implicit(&change.table) && has_fields => "its type cannot change",
        _ => return Ok(()),
    })
}
