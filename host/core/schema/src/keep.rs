//! Completes a row that an operator writes with what stays of the stored one. It must not know where rows are stored.

use std::collections::{BTreeMap, BTreeSet};

use hostd_protocol::rows::write::Keep;

use crate::value::{self, DEPTH_MAX, Tag, push_child, tag, take_child, take_field};
use crate::{Field, Invalid, Schema, Table, Type};

impl Schema {
    /// A fingerprint of all that the meaning of a table's rows depends on. Fixed by the cluster version.
    pub fn row_type(&self, table: &Table) -> u64 {
        let mut words = table.key.clone();
        let (mut pending, mut visited) = (vec![&table.row], BTreeSet::new());
        while let Some(ty) = pending.pop() {
            pending.extend(ty.children());
            words.push(ty.children().len().to_string());
            words.extend(ty.is_ordered_enum().then(|| "ordered".into()));
            match ty {
                Type::Record(fields) => {
                    words.extend(fields.iter().map(|it| format!("field {}", it.name)));
                    let default =
                        |it: &Field| Some(format!("{}={}", it.name, it.default.as_ref()?));
                    words.extend(fields.iter().filter_map(default));
                }
                Type::Enum(variants) => words.extend(
                    variants
                        .iter()
                        .map(|it| format!("{} {}", it.ty.is_some(), it.name)),
                ),
                Type::Ref(name) => {
                    words.push(format!("ref {name}"));
                    pending.extend(self.types.get(name).filter(|_| visited.insert(name)));
                }
                Type::Option(_) => words.push("option".into()),
                Type::List(_) => words.push("list".into()),
                Type::Tuple(_) => words.push("tuple".into()),
                Type::Map(..) => words.push("map".into()),
                scalar => words.extend(serde_json::to_string(scalar)),
            }
        }
        u64::from(self.state_version) << 32 | u64::from(value::hash(&words.join("\n")))
    }

    /// The `new` row with what stays of the `old` one.
    pub fn keeping(
        &self,
        table: &Table,
        keep: &Keep,
        [old, new]: [&[u8]; 2],
    ) -> Result<Vec<u8>, Invalid> {
        let mut out = Vec::with_capacity(old.len().max(new.len()));
        let keeper = Keeper { schema: self, keep };
        // Items of lists are paired by what a reader sees of them. Without an old row, nothing stays.
        let old = if old.is_empty() {
            old.into()
        } else {
            self.with_defaults(table, old)
        };
        keeper.record(self.row_fields(table), [&old, new], 0, &mut out)?;
        Ok(out)
    }
}

/// Each method appends a new value, completed from an old one. Nothing stays of old bytes that are malformed, so that
/// such a row can be repaired.
struct Keeper<'a> {
    schema: &'a Schema,
    keep: &'a Keep,
}

impl Keeper<'_> {
    fn record(
        &self,
        fields: &[Field],
        [old, new]: [&[u8]; 2],
        depth: usize,
        out: &mut Vec<u8>,
    ) -> Result<(), Invalid> {
        let (mut old, mut new) = (by_tag(old).unwrap_or_default(), by_tag(new)?);
        for (field, number) in fields.iter().zip(0..) {
            let tag = tag(&field.name);
            let stays = || match depth {
                0 => self.keep.fields.contains(&number),
                _ => field.secret && self.keep.nested_secrets,
            };
            let values = match (old.remove(&tag), new.remove(&tag)) {
                (old, Some(new)) => [old.unwrap_or(new), new],
                (Some(old), None) if stays() => [old, old],
                _ => continue,
            };
            out.extend(tag);
            let ty = self.schema.without_option(&field.ty).0;
            self.child(ty, values, depth, out)
                .map_err(|error| error.within(&field.name))?;
        }
        old.append(&mut new);
        old.into_iter().try_for_each(|(tag, value)| {
            out.extend(tag);
            self.child(&Type::Bytes, [value; 2], depth, out)
        })
    }

    fn child(
        &self,
        ty: &Type,
        values: [&[u8]; 2],
        depth: usize,
        out: &mut Vec<u8>,
    ) -> Result<(), Invalid> {
        push_child(out, |out| self.value(ty, values, depth + 1, out))
    }

    fn value(
        &self,
        ty: &Type,
        [old, new]: [&[u8]; 2],
        depth: usize,
        out: &mut Vec<u8>,
    ) -> Result<(), Invalid> {
        let olds = || children(old).unwrap_or_default();
        match self.schema.resolve(ty) {
            _ if old == new || old.is_empty() || depth > DEPTH_MAX => out.extend(new),
            Type::Record(fields) => self.record(fields, [old, new], depth, out)?,
            Type::Option(inner) if !new.is_empty() => {
                out.push(new[0]);
                self.value(inner, [&old[1..], &new[1..]], depth + 1, out)?;
            }
            Type::Enum(variants) if old.get(..3) == new.get(..3) => {
                let (variant, value) = value::variant(variants, new)?;
                out.extend(&new[..3]);
                self.value(
                    variant.ty.as_ref().unwrap_or(&Type::Unit),
                    [&old[3..], value],
                    depth + 1,
                    out,
                )?;
            }
            Type::Tuple(types) => {
                let olds = olds();
                for (at, new) in children(new)?.into_iter().enumerate() {
                    let ty = types.get(at).ok_or_else(value::malformed)?;
                    self.child(ty, [olds.get(at).unwrap_or(&new), new], depth, out)?;
                }
            }
            Type::Map(_, ty) => {
                let mut olds: BTreeMap<_, _> = olds()
                    .as_chunks()
                    .0
                    .iter()
                    .map(|[key, value]| (*key, *value))
                    .collect();
                let mut added = Vec::new();
                for pair in children(new)?.chunks(2) {
                    let &[key, new] = pair else {
                        return Err(value::malformed());
                    };
                    self.child(&Type::Bytes, [key; 2], depth, out)?;
                    let old = olds.remove(key);
                    added.extend(old.is_none().then_some(new));
                    self.child(ty, [old.unwrap_or(new), new], depth, out)?;
                }
                let removed = olds.into_values().collect();
                let [removed, added] = [removed, added].map(|it| self.visible(ty, &it, depth));
                self.refuse_unclear(&removed, &added)?;
            }
            Type::List(item) if self.schema.is_compound(self.schema.without_option(item).0) => {
                self.list(item, &olds(), &children(new)?, depth, out)?;
            }
            _ => out.extend(new),
        }
        Ok(())
    }

    fn visible(&self, ty: &Type, items: &[&[u8]], depth: usize) -> Vec<Visible> {
        let visible = |item: &&[u8]| {
            let mut seen = Visible::default();
            let added = seen.add(self.schema, ty, item, depth);
            added.map(|()| seen).unwrap_or_default()
        };
        items.iter().map(visible).collect()
    }

    /// For items that cannot be paired: fails if a new one lacks a secret that an old one has.
    fn refuse_unclear<'v>(
        &self,
        old: impl IntoIterator<Item = &'v Visible>,
        new: impl IntoIterator<Item = &'v Visible>,
    ) -> Result<(), Invalid> {
        let stored: BTreeSet<_> = old.into_iter().flat_map(|it| &it.secrets).collect();
        let mut lacking = new.into_iter().flat_map(|it| &it.lacking);
        if self.keep.nested_secrets && lacking.any(|it| stored.contains(it)) {
            return Err(Invalid::new(
                "has changed so much that its stored secrets cannot be matched with its items; give the secrets too, or add, change or remove one distinct item at a time",
            ));
        }
        Ok(())
    }

    /// An item is recognised by what can be seen of it, wherever it has moved, or as the only one that has changed in its
    /// place. Otherwise a secret could pass to another item.
    fn list(
        &self,
        ty: &Type,
        old: &[&[u8]],
        new: &[&[u8]],
        depth: usize,
        out: &mut Vec<u8>,
    ) -> Result<(), Invalid> {
        let [before, after] = [old, new].map(|items| self.visible(ty, items, depth));
        let differing = before
            .iter()
            .zip(&after)
            .filter(|(old, new)| old.bytes != new.bytes);
        let mut sources = new.to_vec();
        if old.len() == new.len() && differing.count() <= 1 {
            sources.copy_from_slice(old);
        } else {
            let mut alike = BTreeMap::<_, [Vec<usize>; 2]>::new();
            for (side, items) in [&before, &after].into_iter().enumerate() {
                for (at, item) in items.iter().enumerate() {
                    alike.entry(&item.bytes).or_default()[side].push(at);
                }
            }
            let refuse_unclear = |from: &[usize], to: &[usize]| {
                self.refuse_unclear(
                    from.iter().map(|at| &before[*at]),
                    to.iter().map(|at| &after[*at]),
                )
            };
            let (mut left, mut changed) = (Vec::<usize>::new(), Vec::<usize>::new());
            for [from, to] in alike.values() {
                let are_equal = from.iter().all(|at| old[*at] == old[from[0]]);
                if from.len() < to.len() || (from.len() > to.len() && !are_equal) {
                    refuse_unclear(from, to)?;
                }
                for (from, to) in from.iter().zip(to) {
                    sources[*to] = old[*from];
                }
                left.extend(from.iter().skip(to.len()));
                changed.extend(to.iter().skip(from.len()));
            }
            match left[..] {
                [at] if left == changed => sources[at] = old[at],
                _ => refuse_unclear(&left, &changed)?,
            }
        }
        let mut pairs = sources.into_iter().zip(new).enumerate();
        pairs.try_for_each(|(at, (old, new))| {
            self.child(ty, [old, new], depth, out)
                .map_err(|error| error.at(at))
        })
    }
}

/// A value without its secret and unknown fields, in a form that depends on no order of fields or of a map's keys.
#[derive(Default)]
struct Visible {
    bytes: Vec<u8>,
    /// The secret fields that it has somewhere, and those that it lacks somewhere.
    secrets: Vec<Tag>,
    lacking: Vec<Tag>,
}

impl Visible {
    fn add(
        &mut self,
        schema: &Schema,
        ty: &Type,
        value: &[u8],
        depth: usize,
    ) -> Result<(), Invalid> {
        let mut inner = Vec::new();
        let own = match schema.resolve(ty) {
            _ if depth > DEPTH_MAX || value.is_empty() => value,
            Type::Record(fields) => {
                let stored = by_tag(value)?;
                for field in fields {
                    match stored.get(&tag(&field.name)) {
                        Some(_) if field.secret => self.secrets.push(tag(&field.name)),
                        None if field.secret => self.lacking.push(tag(&field.name)),
                        Some(value) => inner.extend([
                            (&Type::Text, field.name.as_bytes()),
                            (schema.without_option(&field.ty).0, *value),
                        ]),
                        None => {}
                    }
                }
                &[]
            }
            ty @ (Type::List(_) | Type::Tuple(_) | Type::Map(..)) => {
                let mut items = children(value)?;
                if matches!(ty, Type::Map(..)) {
                    items.as_chunks_mut::<2>().0.sort_unstable();
                }
                inner.extend(ty.children().into_iter().cycle().zip(items));
                &[]
            }
            Type::Option(ty) => {
                inner.push((ty, &value[1..]));
                &[]
            }
            Type::Enum(variants) => {
                let (variant, value) = value::variant(variants, value)?;
                inner.extend(variant.ty.as_ref().map(|ty| (ty, value)));
                variant.name.as_bytes()
            }
            _ => value,
        };
        self.bytes.extend(
            [own.len(), inner.len()]
                .map(|it| (it as u32).to_le_bytes())
                .as_flattened(),
        );
        self.bytes.extend(own);
        inner
            .into_iter()
            .try_for_each(|(ty, value)| self.add(schema, ty, value, depth + 1))
    }
}

fn by_tag(mut record: &[u8]) -> Result<BTreeMap<Tag, &[u8]>, Invalid> {
    std::iter::from_fn(|| (!record.is_empty()).then(|| take_field(&mut record))).collect()
}

fn children(mut bytes: &[u8]) -> Result<Vec<&[u8]>, Invalid> {
    std::iter::from_fn(|| (!bytes.is_empty()).then(|| take_child(&mut bytes))).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::Dates;

    fn schema(ty: &Value) -> Schema {
        let card = json!([{"name": "name", "type": "text"}, {"name": "pin", "type": {"option": "u32"}, "secret": true}]);
        let row = json!({"record": [{"name": "it", "type": ty}]});
        serde_json::from_value(
            json!({"tables": [{"name": "t", "row": row}], "types": {"Card": {"record": card}}}),
        )
        .unwrap()
    }

    fn kept(ty: &Value, values: [&Value; 2]) -> Result<Value, Invalid> {
        let (schema, dates) = (schema(ty), Dates::default());
        let table = &schema.tables[0];
        let [old, new] = values.map(|it| {
            schema
                .encode_json(&table.row, &json!({"it": it}), dates)
                .unwrap()
        });
        let keep = Keep {
            fields: Vec::new(),
            nested_secrets: true,
        };
        let row = schema.keeping(table, &keep, [&old, &new])?;
        Ok(schema.revealing().value_json(&table.row, &row, dates)?["it"].take())
    }

    #[test]
    fn a_secret_stays_with_its_item_of_a_list() {
        let old = json!([{"name": "a", "pin": 1}, {"name": "b", "pin": 2}]);
        let pins = |names: &str| {
            let new = names.chars().map(|name| json!({"name": name})).collect();
            let cards = kept(&json!({"list": {"ref": "Card"}}), [&old, &new]).ok()?;
            Some(
                cards
                    .as_array()?
                    .iter()
                    .map(|it| it["pin"].clone())
                    .collect::<Value>(),
            )
        };
        assert_eq!(pins("ba"), Some(json!([2, 1])));
        assert_eq!(pins("b"), Some(json!([2])));
        assert_eq!(pins("xab"), Some(json!([null, 1, 2])));
        assert_eq!(pins("ax"), Some(json!([1, 2])));
        assert_eq!([pins("xy"), pins("bx")], [None, None]);
    }

    #[test]
    fn a_secret_stays_in_maps_tuples_options_and_variants() {
        let ty = json!({"map": ["text", {"tuple": [{"option": {"enum": [{"name": "v", "type": {"ref": "Card"}}]}}]}]});
        let with = |card| json!({"k": [{"v": card}]});
        let (old, new) = (
            with(json!({"name": "a", "pin": 1})),
            with(json!({"name": "b"})),
        );
        assert_eq!(
            kept(&ty, [&old, &new]),
            Ok(with(json!({"name": "b", "pin": 1})))
        );
    }

    #[test]
    fn a_change_that_leaves_the_owner_of_a_secret_unclear_is_refused() {
        let (card, bare) = (
            |pin: u32| json!({"name": "a", "pin": pin}),
            json!({"name": "a"}),
        );
        let (map, old) = (
            json!({"map": ["text", {"ref": "Card"}]}),
            json!({"k": card(1)}),
        );
        assert!(kept(&map, [&old, &json!({"l": bare})]).is_err());
        assert!(kept(&map, [&old, &json!({"l": card(1)})]).is_ok());

        let (list, old) = (json!({"list": {"ref": "Card"}}), json!([card(1), card(2)]));
        assert!(kept(&list, [&old, &json!([bare])]).is_err());
        assert_eq!(kept(&list, [&old, &json!([card(2)])]), Ok(json!([card(2)])));
        assert_eq!(
            kept(&list, [&old, &json!([{"name": "x"}, bare])]),
            Ok(json!([{"name": "x", "pin": 1}, card(2)]))
        );

        let pairs = json!({"list": {"tuple": ["u8", {"ref": "Card"}, {"ref": "Card"}]}});
        let old = json!([[1, card(1), card(2)], [2, card(3), card(4)]]);
        let new = json!([[3, card(1), bare], [4, card(3), bare]]);
        assert!(kept(&pairs, [&old, &new]).is_err());
    }

    #[test]
    fn a_removed_field_stays() {
        let schema = schema(&json!("u8"));
        let row = |it| [&tag("it")[..], &[1, it], &tag("gone"), &[1, 9]].concat();
        let kept = schema.keeping(&schema.tables[0], &Keep::default(), [&row(1), &row(2)[..5]]);
        assert_eq!(kept, Ok(row(2)));
    }
}
