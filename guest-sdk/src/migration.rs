//! The functions of named steps: the code files in `migrations/`, which `hostctl migration new` writes.

use crate::schema::{Type, Types};
use crate::{Rejection, Result, Value};

/// A result of a function: an empty key, and a row.
pub(crate) type Pair = (Vec<u8>, Vec<u8>);

/// The short name of a step, and the function `functions` of its file.
pub(crate) type Step = (&'static str, fn(&mut Migration));

/// Takes the functions of a step. Their results must depend only on their parameters.
///
/// `#[plugin]` finds each file `migrations/NUMBER_NAME.rs`, and calls its `pub(crate) fn functions(step: &mut Migration)`.
#[derive(Debug, Default)]
pub struct Migration {
    step: &'static str,
    /// Those that were declared so far, by all steps.
    functions: Vec<Function>,
    /// The position of the function to run, and its input.
    call: Option<(usize, Vec<u8>)>,
    outcome: Option<Result<Vec<Pair>>>,
}

/// What the schema says about a function.
#[derive(Debug)]
pub(crate) struct Function {
    pub(crate) step: &'static str,
    pub(crate) table: &'static str,
    pub(crate) direction: &'static str,
    pub(crate) input: fn(&mut Types) -> Type,
    pub(crate) output: fn(&mut Types) -> Type,
}

impl Migration {
    /// Converts each row of a table in a deploy. `None` deletes the row.
    pub fn up<I: Value, O: Value>(&mut self, table: &'static str, up: fn(I) -> Result<Option<O>>) {
        self.add(table, "up", up);
    }

    /// Converts each row back in a rollback. `None` deletes the row.
    pub fn down<I: Value, O: Value>(
        &mut self,
        table: &'static str,
        down: fn(I) -> Result<Option<O>>,
    ) {
        self.add(table, "down", down);
    }

    /// Makes any number of rows of a table from each row of the step's `fill_from`.
    pub fn fill<I: Value, O: Value>(&mut self, table: &'static str, fill: fn(I) -> Result<Vec<O>>) {
        self.add(table, "up", fill);
    }

    fn add<I: Value, R: IntoIterator<Item: Value>>(
        &mut self,
        table: &'static str,
        direction: &'static str,
        function: fn(I) -> Result<R>,
    ) {
        let step = self.step;
        if let Some((_, input)) = self.call.take_if(|call| call.0 == self.functions.len()) {
            let row = I::decode(&input).ok_or_else(|| {
                let message = format!("a row is not of the type that `{direction}` of the step {step} takes for '{table}'");
                Rejection::new("unreadable", message)
            });
            let encode = |rows: R| {
                rows.into_iter()
                    .map(|it| (Vec::new(), it.to_bytes()))
                    .collect()
            };
            self.outcome = Some(row.and_then(function).map(encode));
        }
        self.functions.push(Function {
            step,
            table,
            direction,
            input: I::value_type,
            output: R::Item::value_type,
        });
    }

    fn visit(steps: &[Step], call: Option<(usize, Vec<u8>)>) -> Self {
        let mut all = Self {
            call,
            ..Self::default()
        };
        for (name, functions) in steps {
            all.step = name;
            functions(&mut all);
        }
        all
    }
}

/// The functions of all steps, in the order of the schema.
pub(crate) fn functions(steps: &[Step]) -> Vec<Function> {
    Migration::visit(steps, None).functions
}

/// Runs the function at the position in `key`.
pub(crate) fn run(steps: &[Step], key: &[u8], input: Vec<u8>) -> Result<Vec<Pair>> {
    let position = key.try_into().ok().map(u32::from_le_bytes);
    let outcome = Migration::visit(steps, position.map(|at| (at as usize, input))).outcome;
    outcome.ok_or_else(unknown)?
}

pub(crate) fn unknown() -> Rejection {
    Rejection::new("no_migration", "the plugin has no such function of a step")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_function_is_called_by_its_position_among_all_steps() {
        let steps: [Step; 2] = [
            ("a", |step| step.up("t", |_: bool| Ok(None::<bool>))),
            ("b", |step| step.fill("t", |it: bool| Ok(vec![it, !it]))),
        ];
        let call = |at: u32, input| run(&steps, &at.to_le_bytes(), input);
        assert_eq!(call(0, true.to_bytes()).unwrap(), []);
        let rows = [true, false].map(|it| (Vec::new(), it.to_bytes()));
        assert_eq!(call(1, true.to_bytes()).unwrap(), rows);
        assert!(format!("{:?}", call(1, vec![7; 3])).contains("`up` of the step b"));
        assert!(call(2, true.to_bytes()).is_err());
    }
}
