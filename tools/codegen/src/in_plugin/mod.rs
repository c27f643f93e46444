//! `--in-plugin`: typed calls for use inside another plugin, on top of the SDK of its language.

pub(super) mod go;
pub(super) mod rust;
pub(super) mod typescript;

use hostd_schema::Schema;

use super::model::{Command, Model, Shape, Type};
use crate::GenerateError;

/// What a plugin can use of `schema`: the commands in `names`, or all if there is none. A plugin cannot watch.
pub(super) fn callable(schema: &Schema, names: &[String]) -> Result<Schema, GenerateError> {
    let is_handler = |name: &&String| schema.command(name).is_some_and(|it| !it.is_for_callers());
    if let Some(name) = names.iter().find(is_handler) {
        return Err(GenerateError::Handler(name.clone()));
    }
    let known = schema.commands.iter().filter(|it| it.is_for_callers());
    let known: Vec<_> = known.map(|c| c.name.as_str()).collect();
    if known.is_empty() {
        return Err(GenerateError::NoCommands);
    }
    if let Some(name) = names.iter().find(|name| !known.contains(&name.as_str())) {
        return Err(GenerateError::UnknownCommand(name.clone()));
    }
    let mut schema = schema.clone();
    schema.tables.clear();
    schema.topics.clear();
    let commands = &mut schema.commands;
    commands.retain(|command| names.is_empty() || names.contains(&command.name));
    Ok(schema)
}

/// As in `ticket.ticket`.
fn target(model: &Model, command: &Command) -> String {
    format!("{}.{}", model.name, command.name)
}

/// The command's help, and the codes of its rejections.
fn help(model: &Model, command: &Command) -> String {
    let calls = format!("{}\n\nCalls `{}`", command.help, target(model, command));
    match command.list_rejections(|at| format!("`{}`", model.rejections[at])) {
        Some(codes) => format!("{calls}, which may reject with {codes}."),
        None => format!("{calls}."),
    }
}

/// Knows the types that an SDK cannot declare, because it lacks one of their parts.
struct Untyped {
    lacks: fn(&Type) -> bool,
    definitions: Vec<bool>,
}

impl Untyped {
    fn new(model: &Model, lacks: fn(&Type) -> bool) -> Self {
        let mut untyped = Self {
            lacks,
            definitions: vec![false; model.definitions.len()],
        };
        // Definitions can refer to each other in a circle.
        let mut has_changed = true;
        while has_changed {
            has_changed = false;
            for (index, definition) in model.definitions.iter().enumerate().rev() {
                let is_untyped = match &definition.shape {
                    Shape::Record(fields) => fields.iter().any(|field| untyped.has(&field.ty)),
                    Shape::Union(all) => all.iter().flat_map(|v| &v.ty).any(|ty| untyped.has(ty)),
                    Shape::Names(_) => false,
                };
                has_changed |= is_untyped != untyped.definitions[index];
                untyped.definitions[index] = is_untyped;
            }
        }
        untyped
    }

    fn has(&self, ty: &Type) -> bool {
        (self.lacks)(ty)
            || match ty {
                Type::Option(item) | Type::List(item) | Type::Map(_, item) => self.has(item),
                Type::Tuple(items) => items.iter().any(|item| self.has(item)),
                Type::Named(index) => self.definitions[*index],
                _ => false,
            }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn shop() -> Schema {
        let schema = json!({
            "name": "shop",
            "commands": [
                { "name": "buy", "writes": true, "summary": "Buys.", "reply": { "ref": "Order" }, "arguments": [
                    { "name": "item-id", "type": "u64", "kind": "required" },
                    { "name": "gift", "type": "bool", "kind": { "flag": "GIFT" } },
                ] },
                { "name": "peek", "reply": { "ref": "Loose" } },
            ],
            "types": {
                "Order": { "record": [{ "name": "next", "type": { "option": { "ref": "Order" } } }] },
                "Loose": { "record": [{ "name": "value", "type": "any" }] },
            },
        });
        serde_json::from_value(schema).unwrap()
    }

    fn assert_has(source: fn(&Model) -> String, parts: &[&str]) {
        let source = source(&Model::of(&shop()).unwrap());
        for part in parts {
            assert!(source.contains(part), "{part} is not in:\n{source}");
        }
    }

    #[test]
    fn only_the_chosen_commands_and_their_types_remain() {
        let model = Model::of(&callable(&shop(), &["peek".into()]).unwrap()).unwrap();
        assert_eq!((model.commands.len(), model.definitions.len()), (1, 1));
        assert!(callable(&shop(), &["sell".into()]).is_err());
    }

    #[test]
    fn rust_has_a_function_for_each_command() {
        let parts = [
            "pub fn buy(ctx: &Context, item_id: u64, options: BuyOptions) -> Result<Order> {",
            ".with_value(\"gift\", options.gift)",
            "pub next: Option<Box<Order>>,",
            "pub fn peek(ctx: &View) -> Result<Reply> {",
        ];
        assert_has(rust::source, &parts);
    }

    #[test]
    fn go_declares_each_command() {
        let parts = [
            "var Buy = hostd.NewWriteCall[BuyArguments, Order](\"shop.buy\")",
            "ItemID uint64 `hostd:\"name=item_id\"`",
            "var Peek = hostd.NewReadCall[hostd.None, Loose](\"shop.peek\")",
        ];
        assert_has(go::source, &parts);
    }

    #[test]
    fn typescript_has_a_callee_or_an_untyped_function() {
        let parts = [
            "export const buy = sdk.callee.write(\"shop.buy\", {",
            "args: { itemId: t.u64, gift: t.flag(\"GIFT\") },",
            "next: t.lazy(() => Order).optional()",
            "export function peek(ctx: sdk.View): sdk.Reply {",
        ];
        assert_has(typescript::source, &parts);
    }

    #[test]
    fn typescript_needs_big_js_only_for_decimals() {
        let source = |schema: &Schema| typescript::source(&Model::of(schema).unwrap());
        let mut schema = shop();
        assert!(!source(&schema).contains("big.js"));
        schema.commands[0].reply = hostd_schema::Type::Decimal(2);
        for part in ["import $Big from \"big.js\";", "reply: t.decimal($Big, 2),"] {
            assert!(source(&schema).contains(part), "{part}");
        }
    }
}
