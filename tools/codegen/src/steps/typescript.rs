//! A step in TypeScript: a module whose default export lists its functions.

use std::collections::BTreeMap;

use hostd_schema::Type;
use hostd_schema::steps::generate::{Function, Role, Source};

use super::{GAP, StepSource, describe, has_values, is_ordered, word};
use crate::text::{emit, list};
use crate::typescript::{KEYWORDS, quote};

const STEP: &str = "  ";

struct TypeScript<'a> {
    step: StepSource<'a>,
    names: BTreeMap<String, String>,
    /// The position of the type that is being defined.
    position: usize,
    has_decimals: bool,
    is_recursive: bool,
}

pub(super) fn source(step: StepSource<'_>) -> String {
    let mut typescript = TypeScript {
        step,
        names: step.type_names(&[
            KEYWORDS,
            "Big Type Map Number String Boolean BigInt Date Math Error Object Array JSON",
        ]),
        position: 0,
        has_decimals: false,
        is_recursive: false,
    };
    let mut body = String::new();
    for (name, ty) in &step.code.types {
        emit!(body, "\n{}", typescript.definition(name, ty));
        typescript.position += 1;
    }
    emit!(body, "\nexport default [");
    for function in &step.code.functions {
        typescript.function(&mut body, function);
    }
    let ty = if typescript.is_recursive {
        "type Type, "
    } else {
        ""
    };
    let big = if typescript.has_decimals {
        "import Big from \"big.js\";\n"
    } else {
        ""
    };
    format!(
        "{}\nimport {{ {ty}migration, t }} from \"@hostd/sdk\";\n{big}{body}];\n",
        step.head()
    )
}

impl TypeScript<'_> {
    fn definition(&mut self, name: &str, ty: &Type) -> String {
        let name = self.names[name].clone();
        let (maker, open, items, close): (_, _, Vec<_>, _) = match ty {
            Type::Record(fields) => {
                let fields = fields.iter().map(|field| {
                    let secret = if field.secret { ".secret()" } else { "" };
                    format!("{}: {}{secret}", key(&field.name), self.ty(&field.ty))
                });
                ("record", "{ ", fields.collect(), " });")
            }
            Type::Enum(variants) if has_values(variants) => {
                let variants = variants.iter().map(|variant| {
                    let ty = variant.ty.as_ref().map_or("null".into(), |it| self.ty(it));
                    format!("{}: {ty}", key(&variant.name))
                });
                ("union", "{ ", variants.collect(), " });")
            }
            Type::Enum(variants) => {
                let close = if is_ordered(variants) {
                    "], { ordered: true });"
                } else {
                    "]);"
                };
                (
                    "enum",
                    "[",
                    variants.iter().map(|it| quote(&it.name)).collect(),
                    close,
                )
            }
            _ => return format!("const {name} = {};", self.ty(ty)),
        };
        list(
            "",
            STEP,
            &format!("const {name} = t.{maker}(\"{name}\", {open}"),
            &items,
            close,
        )
    }

    fn ty(&mut self, ty: &Type) -> String {
        match ty {
            Type::FixedBytes(length) => format!("t.fixedBytes({length})"),
            Type::Password(_) => "t.passwordHash".into(),
            Type::Decimal(scale) => {
                self.has_decimals = true;
                format!("t.decimal(Big, {scale})")
            }
            Type::Option(inner) => format!("{}.optional()", self.ty(inner)),
            Type::List(inner) => format!("t.list({})", self.ty(inner)),
            Type::Map(key, value) => format!("t.map({}, {})", self.ty(key), self.ty(value)),
            Type::Tuple(parts) => {
                let parts: Vec<_> = parts.iter().map(|it| self.ty(it)).collect();
                format!("t.tuple({})", parts.join(", "))
            }
            Type::Ref(name) if self.step.precedes(name, self.position) => self.names[name].clone(),
            Type::Ref(name) => {
                self.is_recursive = true;
                format!("t.lazy((): Type => {})", self.names[name])
            }
            _ => format!("t.{}", word(ty)),
        }
    }

    fn function(&self, out: &mut String, function: &Function) {
        let (name, comment) = describe(function, "undefined");
        let [input, output] = self.step.fields(function);
        let (open, close) = if function.role == Role::Fill {
            ('[', ']')
        } else {
            ('(', ')')
        };
        let [from, to] = [&function.input, &function.output].map(|it| &self.names[it]);
        emit!(out, "  // {comment}");
        emit!(
            out,
            "  migration.{name}({}, {from}, {to}, (row) => {open}{{",
            quote(&function.table)
        );
        for (field, source) in output.iter().zip(&function.sources) {
            let value = match source {
                Source::Copy(at) | Source::Present(at) => match key(&input[*at].name) {
                    quoted if quoted.starts_with('"') => format!("row[{quoted}]"),
                    plain => format!("row.{plain}"),
                },
                Source::Absent => "undefined".into(),
                Source::Gap(reason) => {
                    emit!(out, "    // {}", reason.escape_debug());
                    GAP.into()
                }
            };
            emit!(out, "    {}: {value},", key(&field.name));
        }
        emit!(out, "  }}{close}),");
    }
}

fn key(name: &str) -> String {
    let is_plain = name.starts_with(|it: char| !it.is_ascii_digit())
        && name
            .chars()
            .all(|it| it.is_ascii_alphanumeric() || it == '_');
    if is_plain {
        name.to_owned()
    } else {
        quote(name)
    }
}
