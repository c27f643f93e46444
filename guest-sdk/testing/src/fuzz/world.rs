//! What a run has seen so far, as *entities*: rows, sent requests, and calls that have succeeded. Their fields are the values
//! that later steps are likely to get through with.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use hostd_machine::{Change, RequestRecord, Subject};
use hostd_protocol::outbox::RequestId;
use hostd_schema::{Dates, Schema};
use serde_json::Value;

use super::dictionary::Dictionary;
use super::input::{Name, Origin, text};

/// Limits for what one call contributes, since it may write thousands of large rows.
pub(super) const CHANGES_MAX: usize = 24;
const FIELDS_MAX: usize = 48;
const VALUE_BYTES_MAX: usize = 200;

/// The lengths of a word that may be a token.
const TOKEN_BYTES: std::ops::RangeInclusive<usize> = 16..=VALUE_BYTES_MAX;

pub(super) type Fields = Vec<(Name, String)>;

#[derive(Clone)]
pub(super) struct Entity {
    /// Its kind is `table NAME`, `call NAME`, `response HANDLER`, or `endpoint NAME` for a request without a handler.
    pub(super) origin: Origin,
    pub(super) fields: Fields,
    /// A bit for each step that has written it. Entities with a common bit belong together, as an order and its charge do.
    pub(super) steps: u128,
    /// A digest of what its state is like, without its exact values. 0 for a row that is deleted.
    pub(super) shape: u64,
    /// A digest of what wrote it last.
    pub(super) writer: u64,
}

#[derive(Clone, Default)]
pub(super) struct World {
    pub(super) entities: Vec<Entity>,
    /// Positions of entities.
    pub(super) kinds: BTreeMap<Name, Vec<usize>>,
    pub(super) requests: BTreeMap<RequestId, usize>,
    rows: BTreeMap<Vec<u8>, usize>,
    /// For each login, the id of the step that has made it.
    pub(super) logins: Vec<u64>,
    /// The end user who has inserted a row, by its key.
    pub(super) writers: Arc<BTreeMap<Vec<u8>, String>>,
    /// The id of the running step, and its bit.
    step: (u64, u128),
}

impl Entity {
    pub(super) fn kind(&self) -> &Name {
        &self.origin.1
    }

    pub(super) fn values<'a>(&'a self, field: &'a str) -> impl Iterator<Item = &'a str> {
        let fields = self.fields.iter().filter(move |it| *it.0 == *field);
        fields.map(|it| &*it.1)
    }
}

impl World {
    pub(super) fn begin_step(&mut self, id: u64, number: usize) {
        self.step = (id, 1 << number.min(127));
    }

    pub(super) fn find(&self, origin: &Origin) -> Option<usize> {
        let mut all = self.kinds.get(&origin.1)?.iter().copied();
        all.find(|it| self.entities[*it].origin == *origin)
    }

    pub(super) fn add(&mut self, kind: &str, fields: Fields) -> usize {
        let (kind, position) = (Name::from(kind), self.entities.len());
        let all = self.kinds.entry(kind.clone()).or_default();
        let is_of_step = |it: &&usize| self.entities[**it].origin.0 == self.step.0;
        let number = all.iter().rev().take_while(is_of_step).count();
        all.push(position);
        self.entities.push(Entity {
            origin: (self.step.0, kind, number),
            fields,
            steps: self.step.1,
            shape: 0,
            writer: 0,
        });
        position
    }

    /// Replaces the fields with these names.
    pub(super) fn update(&mut self, position: usize, fields: Fields) {
        let entity = &mut self.entities[position];
        entity
            .fields
            .retain(|old| fields.iter().all(|new| new.0 != old.0));
        entity.fields.extend(fields);
        entity.steps |= self.step.1;
    }

    /// Notes a written row. Returns digests of what is special about this change.
    pub(super) fn write(
        &mut self,
        (schema, dictionary): (&Schema, &Dictionary),
        change: &Change,
        writer: u64,
    ) -> Option<[u64; 3]> {
        let (table, _) = schema
            .table_of(&change.key)
            .filter(|_| change.subject == Subject::Key)?;
        let mut fields = Fields::new();
        if let Some(row) = &change.value {
            flatten(
                "",
                &schema.value_json(&table.row, row, Dates::default()).ok()?,
                &mut fields,
            );
        }
        let known = self.rows.get(&change.key).copied();
        let position =
            known.unwrap_or_else(|| self.add(&format!("table {}", table.name), Fields::new()));
        self.rows.insert(change.key.clone(), position);
        let entity = &mut self.entities[position];
        let (mut shape, mut moves) = (Vec::new(), Vec::new());
        for (name, value) in fields
            .iter()
            .filter(|it| !table.key.iter().any(|key| **key == *it.0))
        {
            let column = (entity.kind().clone(), name.clone());
            let is_free = dictionary.free_texts.contains(&column);
            shape.push((name, dictionary.class_of(if is_free { "" } else { value })));
            // Counters such as attempts matter by their values, which ids and amounts do not.
            let old = entity
                .values(name)
                .next()
                .and_then(|it| it.parse::<i128>().ok());
            let numbers = old.zip(value.parse::<i128>().ok());
            moves.extend(
                numbers
                    .filter(|(old, new)| old.checked_add(1) == Some(*new))
                    .map(|(_, new)| new.clamp(0, 5)),
            );
        }
        shape.sort_unstable();
        shape.dedup();
        let shape = change
            .value
            .as_ref()
            .map_or(0, |_| digest((&table.name, shape)));
        let special = [
            digest((writer, entity.shape, shape, moves)),
            digest((writer, entity.writer, shape)),
        ];
        (entity.shape, entity.writer) = (shape, writer);
        // What a row had before it was changed or deleted is what a late event refers to.
        self.update(position, fields);
        // Two rows in the same state, such as two open invoices, are a case of their own.
        let alike = self
            .entities
            .iter()
            .filter(|it| it.shape == shape && shape != 0);
        let [transition, succession] = special;
        Some([
            transition,
            succession,
            digest((shape, alike.take(3).count())),
        ])
    }

    /// Notes a request, and returns its position.
    pub(super) fn send(&mut self, schema: &Schema, request: &RequestRecord) -> usize {
        let mut fields = Fields::new();
        let handler = schema.handlers.iter().find(|it| it.name == request.handler);
        let context =
            handler.map(|it| schema.value_json(&it.context, &request.context, Dates::default()));
        if let Some(Ok(context)) = context {
            flatten("context", &context, &mut fields);
        }
        let (path, query) = request.path.split_once('?').unwrap_or((&request.path, ""));
        let mut form = "";
        match serde_json::from_slice(&request.body) {
            Ok(json) => flatten("sent", &json, &mut fields),
            Err(_) => form = str::from_utf8(&request.body).unwrap_or_default(),
        }
        let pairs = query
            .split('&')
            .chain(form.split('&'))
            .filter_map(|it| it.split_once('='));
        for (name, value) in pairs.chain(request.headers.iter().map(|it| (&*it.0, &*it.1))) {
            flatten(&format!("sent.{name}"), &value.into(), &mut fields);
        }
        for (number, segment) in path.split('/').enumerate().skip(2) {
            flatten(&format!("path{number}"), &segment.into(), &mut fields);
        }
        let kind = match &*request.handler {
            "" => format!("endpoint {}", request.endpoint),
            handler => format!("response {handler}"),
        };
        let position = self.add(&kind, fields);
        self.requests.insert(request.id, position);
        position
    }
}

/// Adds the scalars in some JSON, each with its path.
pub(super) fn flatten(path: &str, json: &Value, fields: &mut Fields) {
    match json {
        _ if fields.len() >= FIELDS_MAX => {}
        Value::Null => {}
        Value::Array(items) => items
            .iter()
            .take(4)
            .for_each(|it| flatten(path, it, fields)),
        Value::Object(members) => {
            for (name, member) in members {
                match path {
                    "" => flatten(name, member, fields),
                    _ => flatten(&format!("{path}.{name}"), member, fields),
                }
            }
        }
        Value::String(text) => {
            if (1..=VALUE_BYTES_MAX).contains(&text.len()) {
                fields.push((path.into(), text.clone()));
            }
            // Such as that of an invitation, in the link of a mail.
            let mut words =
                text.split(|c: char| !c.is_ascii_alphanumeric() && c != '-' && c != '_');
            let is_token = |it: &&str| {
                TOKEN_BYTES.contains(&it.len()) && it.contains(char::is_numeric) && it != text
            };
            fields.extend(
                words
                    .find(is_token)
                    .map(|it| (format!("{path}.token").into(), it.into())),
            );
        }
        scalar => fields.push((path.into(), text(scalar))),
    }
}

/// The same in every process.
pub(super) fn digest(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
