//! `table`.

use super::{expected, integer, integer_or, optional, table, text};
use crate::heap::Heap;
use crate::interpreter::{Arguments, Lua};
use crate::library::{Item, Library, Native, Result, fail};
use crate::strings::Bytes;
use crate::value::{TableId, Value};

/// The functions of `table`.
pub static TABLE: Library = Library {
    name: "table",
    items: &[
        ("concat", Item::Function(Native::One(concat))),
        ("foreach", Item::Function(Native::Calling(for_each))),
        ("foreachi", Item::Function(Native::Calling(for_each_item))),
        (
            "getn",
            Item::Function(Native::One(|heap, arguments| {
                let table = table(arguments, 0)?;
                Ok(Value::Number(heap.length(table) as f64))
            })),
        ),
        ("insert", Item::Function(Native::Many(insert))),
        ("maxn", Item::Function(Native::One(largest_number))),
        ("remove", Item::Function(Native::Many(remove))),
        (
            "setn",
            Item::Function(Native::One(|_, arguments| {
                table(arguments, 0)?;
                fail("'setn' is obsolete")
            })),
        ),
        ("sort", Item::Function(Native::Calling(sort))),
    ],
};

fn concat(heap: &mut Heap, arguments: &[Value]) -> Result<Value> {
    let separator = match optional(arguments, 1) {
        Some(_) => text(heap, arguments, 1)?,
        None => Bytes::default(),
    };
    let table = table(arguments, 0)?;
    let first = integer_or(heap, arguments, 2, 1)?;
    let last = integer_or(heap, arguments, 3, heap.length(table) as i64)?;
    let mut text = Vec::new();
    for place in first..=last {
        let value = heap.get(table, Value::Number(place as f64));
        if !heap.write(value, &mut text) {
            let kind = value.type_name();
            return fail(format!(
                "invalid value ({kind}) at index {place} in table for 'concat'"
            ));
        }
        if place != last {
            text.extend_from_slice(&separator);
        }
    }
    Ok(heap.string_owned(text))
}

fn insert(heap: &mut Heap, arguments: &[Value], _: &mut Vec<Value>) -> Result<()> {
    let table = table(arguments, 0)?;
    let end = heap.length(table) as i64 + 1;
    match arguments.len() {
        2 => heap.set(table, Value::Number(end as f64), arguments[1]),
        3 => {
            let place = integer(heap, arguments, 1)?;
            if let Some(array) = heap.array_of(table, end)
                && place >= 1
                && place < end
            {
                array.insert(place as usize - 1, arguments[2]);
                heap.tables.at_mut(table.0).absorb(end as usize - 1);
                return Ok(());
            }
            for moved in (place + 1..=end.max(place)).rev() {
                let value = heap.get(table, Value::Number((moved - 1) as f64));
                heap.set(table, Value::Number(moved as f64), value)?;
            }
            heap.set(table, Value::Number(place as f64), arguments[2])
        }
        _ => fail("wrong number of arguments to 'insert'"),
    }
}

fn remove(heap: &mut Heap, arguments: &[Value], results: &mut Vec<Value>) -> Result<()> {
    let table = table(arguments, 0)?;
    let length = heap.length(table) as i64;
    let place = integer_or(heap, arguments, 1, length)?;
    if !(1..=length).contains(&place) {
        return Ok(());
    }
    if let Some(array) = heap.array_of(table, length + 1) {
        results.push(array.remove(place as usize - 1));
        return Ok(());
    }
    results.push(heap.get(table, Value::Number(place as f64)));
    for moved in place..length {
        let value = heap.get(table, Value::Number((moved + 1) as f64));
        heap.set(table, Value::Number(moved as f64), value)?;
    }
    heap.set(table, Value::Number(length as f64), Value::Nil)
}

fn largest_number(heap: &mut Heap, arguments: &[Value]) -> Result<Value> {
    let table = table(arguments, 0)?;
    let numbers = heap.pairs(table).filter_map(|(key, _)| match key {
        Value::Number(number) => Some(number),
        _ => None,
    });
    Ok(Value::Number(numbers.fold(0.0, f64::max)))
}

fn for_each(lua: &mut Lua<'_>, arguments: Arguments, results: &mut Vec<Value>) -> Result<()> {
    let table = table(lua.arguments(arguments), 0)?;
    let pairs: Vec<_> = lua.heap.pairs(table).collect();
    for_pairs(lua, arguments, pairs, results)
}

fn for_each_item(lua: &mut Lua<'_>, arguments: Arguments, results: &mut Vec<Value>) -> Result<()> {
    let table = table(lua.arguments(arguments), 0)?;
    let length = lua.heap.length(table);
    let keys = (1..=length).map(|place| Value::Number(place as f64));
    let pairs = keys.map(|key| (key, lua.heap.get(table, key))).collect();
    for_pairs(lua, arguments, pairs, results)
}

/// Calls a function with each pair until it returns something.
fn for_pairs(
    lua: &mut Lua<'_>,
    arguments: Arguments,
    pairs: Vec<(Value, Value)>,
    results: &mut Vec<Value>,
) -> Result<()> {
    let given = lua.arguments(arguments);
    let Some(function @ (Value::Function(_) | Value::Native(_))) = given.get(1).copied() else {
        return expected("function", given, 1);
    };
    for (key, value) in pairs {
        let result = lua.call_for_one(function, &[key, value])?;
        if !result.is_nil() {
            results.push(result);
            break;
        }
    }
    Ok(())
}

fn sort(lua: &mut Lua<'_>, arguments: Arguments, _: &mut Vec<Value>) -> Result<()> {
    let given = lua.arguments(arguments);
    let table = table(given, 0)?;
    let order = match optional(given, 1) {
        None => None,
        Some(function @ (Value::Function(_) | Value::Native(_))) => Some(function),
        Some(_) => return expected("function", given, 1),
    };
    let length = lua.heap.length(table);
    let keys = (1..=length).map(|place| Value::Number(place as f64));
    let mut values: Vec<_> = keys.map(|key| lua.heap.get(table, key)).collect();
    let last = values.len().saturating_sub(1);
    let outcome = Sorter { lua, order }.sort(&mut values, 0, last);
    write_back(lua, table, &values)?;
    outcome
}

fn write_back(lua: &mut Lua<'_>, table: TableId, values: &[Value]) -> Result<()> {
    for (place, value) in values.iter().enumerate() {
        let key = Value::Number(place as f64 + 1.0);
        lua.heap.set(table, key, *value)?;
    }
    Ok(())
}

/// Lua's own way of sorting: scripts see in which order it leaves values that are equal.
struct Sorter<'a, 'host> {
    lua: &'a mut Lua<'host>,
    order: Option<Value>,
}

impl Sorter<'_, '_> {
    fn is_less(&mut self, left: Value, right: Value) -> Result<bool> {
        match self.order {
            Some(function) => Ok(self.lua.call_for_one(function, &[left, right])?.is_true()),
            None => self.lua.less(left, right),
        }
    }

    /// Swaps two values if the first one is less.
    fn order(&mut self, values: &mut [Value], one: usize, other: usize) -> Result<bool> {
        let is_less = self.is_less(values[one], values[other])?;
        if is_less {
            values.swap(one, other);
        }
        Ok(is_less)
    }

    /// Quicksort with the median of three. Sorts the values from `first` to `last`. The smaller part is sorted first, so
    /// that calls do not nest deeply.
    fn sort(&mut self, values: &mut [Value], mut first: usize, mut last: usize) -> Result<()> {
        while first < last {
            self.order(values, last, first)?;
            if last - first == 1 {
                break;
            }
            let middle = usize::midpoint(first, last);
            if !self.order(values, middle, first)? {
                self.order(values, last, middle)?;
            }
            if last - first == 2 {
                break;
            }
            let place = self.split(values, first, last, middle)?;
            if place - first < last - place {
                self.sort(values, first, place.saturating_sub(1))?;
                first = place + 1;
            } else {
                self.sort(values, place + 1, last)?;
                last = place.saturating_sub(1);
            }
        }
        Ok(())
    }

    /// Moves what is less than the value in the middle before it. Returns its new place.
    fn split(
        &mut self,
        values: &mut [Value],
        first: usize,
        last: usize,
        middle: usize,
    ) -> Result<usize> {
        // A function that says that equal values are less leads out of the range.
        let invalid = || fail("invalid order function for sorting");
        let pivot = values[middle];
        values.swap(middle, last - 1);
        let (mut low, mut high) = (first, last - 1);
        loop {
            low += 1;
            while self.is_less(values.get(low).copied().unwrap_or_default(), pivot)? {
                if low > last {
                    return invalid();
                }
                low += 1;
            }
            high = high.wrapping_sub(1);
            while self.is_less(pivot, values.get(high).copied().unwrap_or_default())? {
                if high < first || high > last {
                    return invalid();
                }
                high = high.wrapping_sub(1);
            }
            if high < low || high > last {
                break;
            }
            values.swap(low, high);
        }
        if low > last {
            return invalid();
        }
        values.swap(last - 1, low);
        Ok(low)
    }
}

impl Heap {
    /// The array of a table that scripts may change, if it has no place for a key `end`, and no values behind it.
    fn array_of(&mut self, table: TableId, end: i64) -> Option<&mut Vec<Value>> {
        let table = self.tables.at_mut(table.0);
        let is_whole = !table.readonly && table.array.len() as i64 + 1 == end;
        is_whole.then_some(&mut table.array)
    }
}
