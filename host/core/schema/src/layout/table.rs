//! The keys of a table's rows and index entries.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use super::conditions::Wanted;
use super::links::{End, Link, Links};
use super::types::{Glance, Member, Node, Place, Types, split};
use crate::merge::types_containing;
use crate::value::{self, Codec, Tag, VALUE_STEPS, malformed, take_child, take_field};
use crate::{Condition, Dates, Index, Invalid, OnDelete, Schema, Table, Type, key};

/// The most items of an indexed list, and the most bytes of their entries. Fixed by the cluster version.
const ITEMS_MAX: usize = 10_000;
const ENTRIES_BYTES_MAX: usize = 1 << 20;
/// Begins a part of a plugin's key that is in the value encoding. No part in the key encoding begins so.
const BY_VALUE: u8 = 0xfe;
/// Steps of turning one byte into lowercase. Fixed by the cluster version.
const FOLD_STEPS: usize = 8;

/// The layouts of all tables of a schema.
#[derive(Debug, Default)]
pub struct Layouts(Vec<Layout>, Links);

/// Where a table has its rows and index entries.
#[derive(Debug)]
pub struct Layout {
    id: u32,
    pub(super) schema: Arc<Schema>,
    number: usize,
    pub(super) types: Arc<Types>,
    row: usize,
    has_defaults: bool,
    has_floats: bool,
    /// Whether its rows may be nested as deeply as values can be.
    is_deep: bool,
    /// Whether deleting one of its rows can delete or change others.
    pub has_cascades: bool,
    /// The fields of a row.
    columns: Vec<Part>,
    /// The primary key, and then the indexes as in the schema.
    pub orders: Vec<Order>,
}

/// An order of rows: the primary key, or an index.
#[derive(Debug)]
pub struct Order {
    /// What its state keys begin with.
    pub prefix: Vec<u8>,
    /// `None` for the primary key.
    pub index: Option<Index>,
    pub(super) parts: Vec<Part>,
    /// Which of the parts is a list.
    pub(super) list: Option<usize>,
    /// The last of the parts that is secret.
    pub(super) last_secret: Option<usize>,
    /// Stands for table and fields in cursors, whatever the encoding is.
    pub(super) id: u32,
    /// For how many leading fields it keeps totals, if it keeps any.
    pub depth: Option<usize>,
    /// The fields that it sums.
    pub(super) sums: Vec<usize>,
    /// What the fields of a row must have for it to be in a partial index.
    conditions: Vec<(usize, Wanted)>,
    /// Steps of testing a row against all conditions: about one for each instruction.
    pub condition_steps: usize,
    /// Steps for each byte of an entry or a query's key that ignoring case adds.
    pub fold_steps: usize,
    /// Its [`Schema::index_text`], unless it is the primary key or a plain index. Messages name it.
    pub refined: Option<String>,
}

/// A field of a row or of an order.
#[derive(Clone, Copy, Debug)]
pub(super) struct Part {
    pub(super) field: usize,
    /// For the list of an order, the type of its items.
    pub(super) ty: usize,
    is_optional: bool,
    pub(super) ignores_case: bool,
    tag: Tag,
    glance: Glance,
}

/// Where the fields of one row are. It keeps its memory for the next row.
#[derive(Debug, Default)]
pub struct Fields(Vec<Place>);

impl Fields {
    /// The value of a field, by its position in the table's record.
    #[inline]
    pub fn get<'r>(&self, row: &'r [u8], field: usize) -> Option<&'r [u8]> {
        self.0[field].map(|(start, end)| &row[start as usize..end as usize])
    }

    fn reset(&mut self, count: usize) -> &mut [Place] {
        self.0.clear();
        self.0.resize(count, None);
        &mut self.0
    }
}

impl Layouts {
    /// The schema must be one that [`Schema::new`] has accepted.
    pub fn new(schema: &Arc<Schema>) -> Self {
        let mut types = Types::new(schema);
        let rows: Vec<_> = schema
            .tables
            .iter()
            .map(|table| types.add(schema, &table.row))
            .collect();
        let types = Arc::new(types);
        let references = schema.tables.iter().flat_map(|it| &it.references);
        let cascading = references.filter(|it| it.on_delete != OnDelete::Refuse);
        let cascading: BTreeSet<_> = cascading.map(|it| &it.table).collect();
        let is_float = |ty: &Type| matches!(ty, Type::F32 | Type::F64);
        let with_floats = types_containing(&schema.types, is_float);
        let has_floats = |ty: &Type| match ty {
            Type::Ref(name) => with_floats.contains(name.as_str()),
            _ => is_float(ty),
        };
        let deep = deep_types(schema);
        let mut all = Vec::new();
        for (number, (table, row)) in schema.tables.iter().zip(rows).enumerate() {
            let mut layout = Layout {
                id: value::hash(&table.name),
                schema: Arc::clone(schema),
                number,
                types: Arc::clone(&types),
                row,
                has_defaults: schema.has_defaults(table),
                has_floats: table.row.descendants().any(has_floats),
                is_deep: refers_to(&table.row, &deep),
                has_cascades: cascading.contains(&table.name),
                columns: Vec::new(),
                orders: Vec::new(),
            };
            let columns = layout.members().iter().enumerate().map(|(field, member)| {
                let (ty, is_optional) = types.without_option(member.ty);
                Part {
                    field,
                    ty,
                    is_optional,
                    ignores_case: false,
                    tag: member.tag,
                    glance: Glance::of(&types.nodes[ty]),
                }
            });
            layout.columns = columns.collect();
            let indexes = std::iter::once(None).chain(table.indexes.iter().map(Some));
            layout.orders = indexes.map(|index| layout.order(index)).collect();
            all.push(layout);
        }
        all.sort_by_key(|layout| layout.id);
        Self(all, Links::new(schema))
    }

    /// All tables.
    pub fn all(&self) -> &[Layout] {
        &self.0
    }

    /// All references.
    #[inline]
    pub fn links(&self) -> &[Link] {
        &self.1.all
    }

    /// The references of which a state key is at one end, each with the key after its prefix.
    pub fn links_at<'a, 'k>(
        &'a self,
        state_key: &'k [u8],
    ) -> impl Iterator<Item = (&'a Link, End, &'k [u8])> {
        self.1.at(state_key)
    }

    /// The table that refers, and the one that is referred to.
    pub fn ends(&self, link: &Link) -> [&Layout; 2] {
        link.tables
            .map(|id| self.by_id(id).expect("the link is of these layouts"))
    }

    /// The table whose name has this hash.
    #[inline]
    pub fn by_id(&self, id: u32) -> Option<&Layout> {
        let found = self.0.binary_search_by_key(&id, |layout| layout.id);
        found.ok().map(|at| &self.0[at])
    }

    /// The table with this name.
    pub fn named(&self, name: &str) -> Option<&Layout> {
        self.0.iter().find(|layout| layout.table().name == name)
    }

    /// Whether any table has references or totals.
    pub fn has_relations(&self) -> bool {
        let mut orders = self.0.iter().flat_map(|layout| &layout.orders);
        !self.links().is_empty() || orders.any(|order| order.depth.is_some())
    }

    /// The table and the order of a row or an index entry.
    pub fn of_key(&self, state_key: &[u8]) -> Option<(&Layout, &Order)> {
        self.0.iter().find_map(|layout| {
            let mut orders = layout.orders.iter();
            Some((
                layout,
                orders.find(|order| state_key.starts_with(&order.prefix))?,
            ))
        })
    }
}

impl Order {
    /// Whether a row has an entry for each item of a list.
    pub fn has_list(&self) -> bool {
        self.list.is_some()
    }

    /// Whether an entry can have an absent value for this one of its parts.
    pub(super) fn can_be_absent(&self, part: usize) -> bool {
        self.list != Some(part) && self.parts.get(part).is_some_and(|it| it.is_optional)
    }

    /// Whether two rows have the same values in its fields, and in those of its conditions.
    pub fn is_same(&self, one: (&[u8], &Fields), other: (&[u8], &Fields)) -> bool {
        let is_same = |field| one.1.get(one.0, field) == other.1.get(other.0, field);
        self.parts.iter().all(|part| is_same(part.field))
            && self.conditions.iter().all(|(field, _)| is_same(*field))
    }

    /// What the state keys with these leading fields begin with. The fields are in the key encoding.
    pub fn key_of(&self, mut fields: &[u8]) -> Vec<u8> {
        let mut out = self.prefix.clone();
        for part in &self.parts {
            let (start, bytes) = (out.len(), key::part_bytes(fields).unwrap_or(0));
            out.extend_from_slice(fields.split_off(..bytes).unwrap_or_default());
            if part.ignores_case {
                key::fold(&mut out, start);
            }
        }
        self.normalize(&mut out[self.prefix.len()..]);
        out
    }

    /// Brings parts in the key encoding into the encoding of this index.
    #[inline]
    pub(super) fn normalize(&self, parts: &mut [u8]) {
        if self.index.as_ref().is_some_and(|index| index.encoding > 0) {
            key::normalize(parts);
        }
    }
}

impl Layout {
    fn order(&self, index: Option<&Index>) -> Order {
        let table = self.table();
        let names = index.map_or(&table.key, |index| &index.fields);
        let (mut parts, mut list) = (Vec::new(), None);
        let position = |name: &String| self.members().iter().position(|it| it.name == *name);
        for field in names.iter().filter_map(position) {
            let mut part = self.columns[field];
            if let Node::List(item) = self.types.nodes[part.ty] {
                (part.ty, list) = (item, Some(parts.len()));
            }
            let name = &self.members()[field].name;
            part.ignores_case = index.is_some_and(|index| index.ignore_case.contains(name));
            parts.push(part);
        }
        let prepare = |Condition { field, is }: &Condition| {
            let field = position(field)?;
            let ty = &self.types.nodes[self.columns[field].ty];
            Some((field, Wanted::new(is, ty)))
        };
        let conditions = index.iter().flat_map(|index| &index.conditions);
        let conditions: Vec<_> = conditions.filter_map(prepare).collect();
        let refinements = index.map(Index::refinements).unwrap_or_default();
        let kind = index.map_or("key", |index| if index.unique { "unique" } else { "index" });
        let totals = index.and_then(|index| index.totals.as_ref());
        let fields = self.schema.row_fields(table);
        Order {
            last_secret: (parts.iter()).rposition(|it: &Part| fields[it.field].secret),
            depth: totals
                .zip(index)
                .map(|(totals, index)| totals.depth_in(index)),
            sums: totals
                .iter()
                .flat_map(|it| &it.sums)
                .filter_map(position)
                .collect(),
            prefix: index.map_or_else(|| table.prefix(), |index| table.index_prefix(index).into()),
            index: index.cloned(),
            condition_steps: conditions.iter().map(|it| it.1.steps()).sum(),
            conditions,
            fold_steps: FOLD_STEPS * usize::from(parts.iter().any(|part| part.ignores_case)),
            refined: (index.filter(|index| !index.is_plain()))
                .map(|index| self.schema.index_text(table, index)),
            parts,
            list,
            id: value::hash(&format!(
                "{}({}) {kind}{refinements}",
                table.name,
                names.join(",")
            )) ^ index.map_or(0, |index| index.basis),
        }
    }

    pub(super) fn members(&self) -> &[Member<usize>] {
        match &self.types.nodes[self.row] {
            Node::Record(fields) => fields,
            _ => &[],
        }
    }

    /// The name of the field that is this part of an order.
    pub(super) fn name_of(&self, order: &Order, part: usize) -> &str {
        let part = order.parts.get(part);
        part.map_or("", |part| &self.members()[part.field].name)
    }

    /// A field of a valid row that has NaN at any depth.
    #[inline]
    pub fn field_with_nan(&self, row: &[u8]) -> Option<&str> {
        // These are the two bytes with the exponent of NaN. Few other rows have them, so few are taken apart.
        let is_suspect = |pair: &[u8]| pair[0] >= 0xf0 && pair[1] & 0x7f == 0x7f;
        if !self.has_floats || !row.windows(2).any(is_suspect) {
            return None;
        }
        let mut found = None;
        let _ = (self.schema).map_scalars(self.table(), row, |field, ty, bytes| {
            if matches!(ty, Type::F32 | Type::F64) && value::float(bytes).is_ok_and(f64::is_nan) {
                found = Some(field.name.as_str());
            }
            None
        });
        found
    }

    /// Refuses a row of an admin that a strict plugin could not store itself. It may lack fields.
    pub fn refuse_nan(&self, row: &[u8]) -> Result<(), Invalid> {
        let problem = "is NaN, which the plugin does not store; give a number";
        match self.field_with_nan(row).filter(|_| self.schema.is_strict()) {
            Some(field) => Err(Invalid::new(problem).within(field)),
            None => Ok(()),
        }
    }

    /// Whether a reply of this size can have a valid row in a page. Each value counts there, and the page nests the row deeper.
    #[inline]
    pub fn can_reply(&self, row: &[u8], reply_bytes_max: usize) -> bool {
        let is_usual = !self.is_deep && row.len() < reply_bytes_max / 128;
        is_usual || (self.schema).fits_page(&self.table().row, row, reply_bytes_max)
    }

    /// Estimates the size of a row in a reply. Only in a large row do the values count, each with about the steps of its check.
    #[inline]
    pub fn reply_bytes(&self, row: &[u8]) -> usize {
        let steps = (row.len() > 4 << 10).then(|| self.check_any(row, &mut Fields::default()));
        row.len() + steps.and_then(Result::ok).unwrap_or(0)
    }

    /// Appends the primary key that a positive number of the sequence would be. False unless the key is one integer.
    pub fn push_id(&self, id: i64, out: &mut Vec<u8>) -> bool {
        let [part] = &self.orders[0].parts[..] else {
            return false;
        };
        let mut bytes = Vec::new();
        value::push_integer(id.into(), &mut bytes);
        matches!(&self.types.nodes[part.ty], Node::Integer(ty) if ty.integers().is_some())
            && self.push_value(part, &bytes, out).is_ok()
    }

    /// Its declaration.
    pub fn table(&self) -> &Table {
        &self.schema.tables[self.number]
    }

    /// What the state keys of its rows begin with.
    #[inline]
    pub fn prefix(&self) -> &[u8] {
        &self.orders[0].prefix
    }

    /// The value of a field, by its position in the table's record, or its default if the row lacks it.
    #[inline]
    pub fn value<'a>(
        &'a self,
        (row, fields): (&'a [u8], &Fields),
        field: usize,
    ) -> Option<&'a [u8]> {
        fields
            .get(row, field)
            .or_else(|| self.members()[field].default.as_deref())
    }

    /// As [`Schema::with_defaults`], and free for a table without defaults.
    pub fn with_defaults<'r>(&self, row: &'r [u8]) -> Cow<'r, [u8]> {
        if self.has_defaults {
            return self.schema.with_defaults(self.table(), row);
        }
        row.into()
    }

    /// Adds to the [projected](project) row at `start` the defaults of the wanted fields that it lacks. Returns the steps that
    /// this took: about one for each instruction.
    pub fn complete(&self, tags: &[u8], out: &mut Vec<u8>, start: usize) -> Result<usize, Invalid> {
        if !self.has_defaults {
            return Ok(0);
        }
        let (mut fields, end) = (Fields::default(), out.len());
        self.split(&out[start..], &mut fields)?;
        for (member, place) in self.members().iter().zip(fields.0) {
            if let (Some(default), None) = (&member.default, place)
                && tags.as_chunks().0.contains(&member.tag)
            {
                out.extend(member.tag);
                value::push_child(out, |out| {
                    out.extend_from_slice(default);
                    Ok(())
                })?;
            }
        }
        Ok(self.columns.len() * tags.len() + out.len() - end)
    }

    /// Finds the fields of a row.
    pub fn split(&self, row: &[u8], fields: &mut Fields) -> Result<(), Invalid> {
        let members = self.members();
        split(members, row, fields.reset(members.len()), || Ok(()))
    }

    /// As [`Self::split`], and checks that [`Schema::value_json`] can read the row. Returns the steps that this took.
    #[inline]
    pub fn check(&self, row: &[u8], fields: &mut Fields) -> Result<usize, Invalid> {
        if fields.0.len() < self.columns.len() {
            fields.reset(self.columns.len());
        }
        match self.check_usual(row, &mut fields.0) {
            Some(steps) => Ok(steps),
            None => self.check_any(row, fields),
        }
    }

    pub(super) fn check_any(&self, row: &[u8], fields: &mut Fields) -> Result<usize, Invalid> {
        let mut codec = Codec::for_bytes(&self.schema, Dates::default(), row.len());
        let (steps, places) = (codec.steps_left, fields.reset(self.columns.len()));
        self.types
            .check_record(&mut codec, self.members(), row, places, 0)?;
        codec.spend(VALUE_STEPS)?;
        Ok(steps - codec.steps_left)
    }

    /// Accepts in one pass a valid row that has its fields in the declared order. It takes the same steps as for any record.
    fn check_usual(&self, row: &[u8], places: &mut [Place]) -> Option<usize> {
        let (mut rest, count) = (row, self.columns.len());
        let mut steps = VALUE_STEPS * (count + 1);
        for (column, place) in self.columns.iter().zip(places) {
            let Some(after) = rest.strip_prefix(&column.tag) else {
                *place = column.is_optional.then_some(None)?;
                continue;
            };
            let value;
            (value, rest) = value::split_child(after)?;
            let end = row.len() - rest.len();
            *place = Some(((end - value.len()) as u32, end as u32));
            steps += count;
            if column.glance.accepts(value) {
                steps += VALUE_STEPS;
            } else {
                steps += self.check_field(column, value, row.len(), steps)?;
            }
        }
        (rest.is_empty() && steps <= value::steps_for_bytes(row.len())).then_some(steps)
    }

    /// The steps to check a valid field of a row that has taken `spent` so far. Out of line, to keep the loop over fields small.
    #[inline(never)]
    fn check_field(
        &self,
        column: &Part,
        value: &[u8],
        row_bytes: usize,
        spent: usize,
    ) -> Option<usize> {
        let mut codec = Codec::new(&self.schema, Dates::default());
        let steps = value::steps_for_bytes(row_bytes).checked_sub(spent)?;
        codec.steps_left = steps;
        self.types.check(&mut codec, column.ty, value, 1).ok()?;
        Some(steps - codec.steps_left)
    }

    /// The name and the size of a row's largest field, or of the largest in one order.
    pub fn largest_field(&self, row: &[u8], order: Option<&Order>) -> Option<(&str, usize)> {
        let mut fields = Fields::default();
        self.split(row, &mut fields).ok()?;
        let counts =
            |field| order.is_none_or(|order| order.parts.iter().any(|it| it.field == field));
        (self.members().iter().enumerate())
            .filter(|(field, _)| counts(*field))
            .filter_map(|(field, it)| Some((&*it.name, fields.get(row, field)?.len())))
            .max_by_key(|(_, bytes)| *bytes)
    }

    /// A primary key for a message: `42`, `row-a/7`.
    pub fn key_text(&self, primary_key: &[u8]) -> String {
        let words = self
            .schema
            .key_words(self.table(), primary_key, Dates::default());
        words.map_or_else(
            || primary_key.escape_ascii().to_string(),
            |words| words.join("/"),
        )
    }

    /// Appends the primary key of a row.
    #[inline]
    pub fn push_primary_key(
        &self,
        row: (&[u8], &Fields),
        out: &mut Vec<u8>,
    ) -> Result<(), Invalid> {
        self.push_fields(&self.orders[0].parts, row, out).map(drop)
    }

    /// Appends the primary key that a plugin has given as in `wit/tables.wit`.
    #[inline]
    pub fn push_given_key(&self, mut given: &[u8], out: &mut Vec<u8>) -> Result<(), Invalid> {
        if given.first() != Some(&BY_VALUE) {
            out.extend_from_slice(given);
            return Ok(());
        }
        let order = &self.orders[0];
        for part in &order.parts {
            self.push_given(order, part, &mut given, out)?;
        }
        given.is_empty().then_some(()).ok_or_else(malformed)
    }

    /// Takes one part off the front of what a plugin has given, and appends it in the key encoding.
    pub(super) fn push_given(
        &self,
        order: &Order,
        part: &Part,
        given: &mut &[u8],
        out: &mut Vec<u8>,
    ) -> Result<(), Invalid> {
        let start = out.len();
        if let Some(rest) = given.strip_prefix(&[BY_VALUE]) {
            *given = rest;
            self.push_value(part, take_child(given)?, out)?;
        } else {
            let bytes = match &self.types.nodes[part.ty] {
                Node::Integer(Type::Decimal(_)) | Node::Simple(Type::Uuid) => {
                    key::part_bytes(given)
                }
                _ => key::part_bytes_before_14(given),
            };
            let encoded = bytes.and_then(|bytes| given.split_off(..bytes));
            out.extend_from_slice(encoded.ok_or_else(malformed)?);
            if part.ignores_case {
                key::fold(out, start);
            }
        }
        order.normalize(&mut out[start..]);
        Ok(())
    }

    #[inline]
    fn push_value(&self, part: &Part, value: &[u8], out: &mut Vec<u8>) -> Result<(), Invalid> {
        if matches!(part.glance, Glance::Integer(_)) && part.glance.accepts(value) {
            key::push_natural(value, out);
            return Ok(());
        }
        if matches!(part.glance, Glance::Text) && !part.ignores_case {
            key::push_text(value, out);
            return Ok(());
        }
        self.push_any_value(part, value, out)
    }

    #[inline(never)]
    fn push_any_value(&self, part: &Part, value: &[u8], out: &mut Vec<u8>) -> Result<(), Invalid> {
        let pushed = self.push_key(part, value, out);
        pushed.map_err(|error| error.within(&self.members()[part.field].name))
    }

    /// Appends a value as the keys of an order have it.
    pub(super) fn push_key(
        &self,
        part: &Part,
        value: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<(), Invalid> {
        let start = out.len();
        self.types.push_key(part.ty, value, out)?;
        if part.ignores_case {
            key::fold(out, start);
        }
        Ok(())
    }

    /// Returns whether no field is absent.
    #[inline]
    fn push_fields(
        &self,
        parts: &[Part],
        (row, fields): (&[u8], &Fields),
        out: &mut Vec<u8>,
    ) -> Result<bool, Invalid> {
        let mut is_complete = true;
        for part in parts {
            match self.value((row, fields), part.field) {
                Some(value) => self.push_value(part, value, out)?,
                None if part.is_optional => {
                    out.push(key::NONE);
                    is_complete = false;
                }
                None => return Err(Invalid::missing(&self.members()[part.field].name)),
            }
        }
        Ok(is_complete)
    }

    /// Gives `visit` the key of each entry that a row has in an index, after what `out` has already, and whether no other
    /// row may have that key. An item that is twice in its list comes twice. The value of an entry is the primary key.
    /// A row that does not meet the conditions of a partial index has no entries.
    pub fn entries(
        &self,
        order: &Order,
        row: (&[u8], &Fields),
        primary_key: &[u8],
        out: &mut Vec<u8>,
        mut visit: impl FnMut(&[u8], bool),
    ) -> Result<(), Invalid> {
        let mut conditions = order.conditions.iter();
        if !conditions.all(|(field, wanted)| wanted.accepts(self.value(row, *field))) {
            return Ok(());
        }
        let outside = out.len();
        out.extend_from_slice(&order.prefix);
        let is_unique = order.index.as_ref().is_some_and(|index| index.unique);
        let mut finish = |out: &mut Vec<u8>, is_complete: bool| {
            order.normalize(&mut out[outside + order.prefix.len()..]);
            let is_exclusive = is_unique && is_complete;
            if !is_exclusive {
                out.extend_from_slice(primary_key);
            }
            visit(out, is_exclusive);
        };
        let (before, rest) = order
            .parts
            .split_at(order.list.unwrap_or(order.parts.len()));
        let is_complete = self.push_fields(before, row, out)?;
        let Some((list, after)) = rest.split_first() else {
            finish(out, is_complete);
            return Ok(());
        };
        let mut items = self.value(row, list.field).unwrap_or_default();
        let (shared, mut count, mut bytes) = (out.len(), 0, 0);
        while !items.is_empty() {
            out.truncate(shared);
            self.push_value(list, take_child(&mut items)?, out)?;
            let is_complete = self.push_fields(after, row, out)? && is_complete;
            count += 1;
            bytes += out.len() - outside + primary_key.len();
            if count > ITEMS_MAX || bytes > ENTRIES_BYTES_MAX {
                let problem = format!(
                    "has more than {ITEMS_MAX} items, or needs more than {ENTRIES_BYTES_MAX} bytes of index entries"
                );
                return Err(Invalid::new(problem).within(&self.members()[list.field].name));
            }
            finish(out, is_complete);
        }
        Ok(())
    }

    /// The state keys of a row's [entries](Self::entries) in an index, sorted and each once.
    pub fn index_keys(
        &self,
        order: &Order,
        primary_key: &[u8],
        row: &[u8],
    ) -> Result<Vec<Vec<u8>>, Invalid> {
        let (mut fields, mut keys) = (Fields::default(), Vec::new());
        self.split(row, &mut fields)?;
        let collect = |key: &[u8], _| keys.push(key.to_vec());
        self.entries(
            order,
            (row, &fields),
            primary_key,
            &mut Vec::with_capacity(64),
            collect,
        )?;
        keys.sort_unstable();
        keys.dedup();
        Ok(keys)
    }
}

/// The named types that are recursive, or have a long chain of others inside.
fn deep_types(schema: &Schema) -> BTreeSet<&str> {
    let mut deep: BTreeSet<_> = schema.types.keys().map(String::as_str).collect();
    for _ in 0..8 {
        let outer = schema.types.iter().filter(|(_, ty)| refers_to(ty, &deep));
        deep = outer.map(|(name, _)| name.as_str()).collect();
    }
    deep
}

fn refers_to(ty: &Type, names: &BTreeSet<&str>) -> bool {
    (ty.descendants()).any(|it| matches!(it, Type::Ref(name) if names.contains(name.as_str())))
}

/// Appends those fields of a row that have one of these tags. Returns how many fields it has looked at.
pub fn project(mut row: &[u8], tags: &[u8], out: &mut Vec<u8>) -> Result<usize, Invalid> {
    let mut count = 0;
    while !row.is_empty() {
        let field = row;
        let (tag, _) = take_field(&mut row)?;
        if tags.as_chunks().0.contains(&tag) {
            out.extend_from_slice(&field[..field.len() - row.len()]);
        }
        count += 1;
    }
    Ok(count)
}
