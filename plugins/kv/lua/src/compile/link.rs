//! Does those look-ups of compiled code in advance whose results are always the same.

use std::rc::Rc;

use super::{Op, Operand, Prototype};
use crate::slots::Slots;
use crate::table::{Table, array_place};
use crate::value::{TableId, Value};

impl Prototype {
    /// Replaces look-ups in this function and in those inside of it. Nobody can change the global variables any more.
    pub(crate) fn link(&mut self, tables: &Slots<Table>, globals: TableId) {
        for at in 0..self.code.len() {
            let linked = match self.code[at] {
                Op::GetGlobal { to, name } => {
                    let value = tables.at(globals.0).get(self.constants[usize::from(name)]);
                    let member = self.member(tables, value, to, at + 1);
                    let known = self.add_known(member.unwrap_or(value));
                    known.map(|known| Op::GetKnown {
                        to,
                        name,
                        known,
                        skip: member.is_some(),
                    })
                }
                Op::Get { to, table, key } => self.item_place(key).map(|place| Op::GetItem {
                    to,
                    table,
                    key,
                    place,
                }),
                _ => None,
            };
            self.code[at] = linked.unwrap_or(self.code[at]);
        }
        for function in &mut self.functions {
            let function = Rc::get_mut(function).expect("it has not run yet");
            function.link(tables, globals);
        }
    }

    /// What the instruction at a place gets, if it replaces a library in a register by one of its members.
    fn member(
        &self,
        tables: &Slots<Table>,
        value: Value,
        register: u8,
        at: usize,
    ) -> Option<Value> {
        let (Value::Table(id), Op::Get { to, table, key }) = (value, *self.code.get(at)?) else {
            return None;
        };
        let library = tables.at(id.0);
        let member = library.get(self.constants[key.place().err()?]);
        (library.readonly && [to, table] == [register; 2] && !member.is_nil()).then_some(member)
    }

    /// Adds a constant, unless it is `nil` or there are too many.
    fn add_known(&mut self, value: Value) -> Option<u16> {
        let place = u16::try_from(self.constants.len()).ok()?;
        (!value.is_nil()).then(|| self.constants.push(value))?;
        Some(place)
    }

    fn item_place(&self, key: Operand) -> Option<u16> {
        u16::try_from(array_place(self.constants[key.place().err()?])).ok()
    }
}
