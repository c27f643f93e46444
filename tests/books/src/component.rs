//! Makes the component of a version. It is written in WebAssembly's text format, so it compiles in milliseconds.

use std::fmt::Write as _;

use hostd_schema::steps::FUNCTION_CALL;
use hostd_schema::{ROW_TAG, Schema, Type};
use serde_json::{Value, json};
use wit_component::{StringEncoding, embed_component_metadata};

/// A version of the plugin `books`.
#[derive(Clone, Debug, Default)]
pub struct Version {
    /// Tells it from the other versions.
    pub number: u32,
    /// As in a schema.
    pub tables: Vec<Value>,
    /// Its steps, with their names.
    pub steps: Vec<Value>,
    /// Their functions.
    pub functions: Vec<Function>,
    /// The table whose rows must not have 13 in their field `v`.
    pub unlucky: Option<String>,
    /// Turns of a loop in each conversion, of about 7 units of fuel each.
    pub burn: u32,
    /// Its schema version minus 1.
    pub raised: u32,
    /// The schema versions that it reads.
    pub reads: Vec<u32>,
    /// Those that it converts.
    pub migrates: Vec<u32>,
    /// How it converts them.
    pub conversions: Vec<Conversion>,
    /// As `other_conversions` in a schema.
    pub others: Vec<Value>,
}

/// A function of a step.
#[derive(Clone, Debug)]
pub struct Function {
    /// As in `migration_functions`.
    pub declaration: Value,
    /// The fields that it returns, each with code that gives an `i64`: see [`field`].
    pub fields: Vec<(String, String)>,
    /// Code that gives an `i64`. The function returns no row if that is 0.
    pub keeps: String,
}

/// A conversion of a table with the fields `id` and `v`. The names of such tables have one letter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Conversion {
    /// As in a schema.
    pub from: Vec<u32>,
    /// The old table and the new one.
    pub tables: [char; 2],
    /// It multiplies `v` by this.
    pub factor: i64,
}

fn hash(name: &str) -> u32 {
    let step = |hash: u32, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    name.bytes().fold(0x811c_9dc5, step)
}

fn tag(name: &str) -> u32 {
    hash(name) & 0xff_ffff
}

/// Code that gives an integer of a function's input, such as `v` or `parent.v`. An absent one is 0.
pub fn field(path: &str) -> String {
    let row = "(local.get $row) (local.get $end)";
    match path.split_once('.') {
        None => format!("(call $integer {row} (i32.const {}))", tag(path)),
        Some((outer, inner)) => {
            format!(
                "(call $integer (call $field {row} (i32.const {})) (i32.const {}))",
                tag(outer),
                tag(inner)
            )
        }
    }
}

/// The constants of a module.
struct Data(Vec<u8>);

impl Data {
    fn bytes(&mut self, bytes: impl AsRef<[u8]>) -> [u32; 2] {
        let at = self.0.len().next_multiple_of(8);
        self.0.resize(at, 0);
        self.0.extend(bytes.as_ref());
        [at, bytes.as_ref().len()].map(|number| number as u32)
    }

    fn words(&mut self, parts: &[&[u32]]) -> u32 {
        let bytes: Vec<_> = parts
            .concat()
            .into_iter()
            .flat_map(u32::to_le_bytes)
            .collect();
        self.bytes(bytes)[0]
    }
}

impl Version {
    /// Its component.
    pub fn component(&self) -> Vec<u8> {
        let text = [include_str!("plugin.wat"), &self.constants(), &self.code()].concat();
        let mut module = wat::parse_str(text).unwrap();
        let (resolve, world) = hostd_plugin_build::wit::for_exports(&module).unwrap();
        embed_component_metadata(&mut module, &resolve, world, StringEncoding::UTF8, false)
            .unwrap();
        let mut component = hostd_plugin_build::componentize(&module).unwrap();
        hostd_plugin_build::steps::embed(&self.steps.iter().collect::<Vec<_>>(), &mut component)
            .unwrap();
        component
    }

    /// The arguments of the command `write` that put a row.
    pub fn put(&self, table: &str, row: &Value) -> [Vec<u8>; 2] {
        let declared = self.tables.iter().find(|it| it["name"] == table).unwrap();
        let ty: Type = serde_json::from_value(declared["row"].clone()).unwrap();
        let row = Schema::default().encode_json(&ty, row, hostd_schema::Dates::default());
        [self.head(table, 0), row.unwrap()]
    }

    /// Those that delete a row.
    pub fn delete(&self, table: &str, id: u32) -> [Vec<u8>; 2] {
        let mut value = Vec::new();
        hostd_schema::push_integer(id.into(), &mut value);
        [
            self.head(table, 1),
            [vec![0xfe, value.len() as u8], value].concat(),
        ]
    }

    /// Those that reply with the next id of a table.
    pub fn next_id(&self, table: &str) -> [Vec<u8>; 2] {
        [self.head(table, 2), Vec::new()]
    }

    fn head(&self, table: &str, operation: u32) -> Vec<u8> {
        [self.number, hash(table), operation]
            .map(u32::to_le_bytes)
            .concat()
    }

    fn schema(&self) -> Value {
        let row = json!({"record": [{"name": "id", "type": "u32"}, {"name": "v", "type": "i64"}]});
        let conversions = self.conversions.iter();
        json!({
            "tables": self.tables,
            "conversions": conversions.map(|it| json!({"from": it.from, "table": it.tables[0], "into": it.tables[1], "old": row})).collect::<Value>(),
            "converts_only_listed": true,
            "other_conversions": self.others,
            "invariants": self.unlucky.iter().map(|it| json!({"name": "lucky", "table": it})).collect::<Value>(),
            "migration_functions": self.functions.iter().map(|it| it.declaration.clone()).collect::<Value>(),
        })
    }

    /// The records of `wit/types.wit` in the canonical ABI.
    fn constants(&self) -> String {
        let data = &mut Data(vec![0; 256]);
        let [name, write, head, bytes] =
            ["books", "write", "head", "bytes"].map(|it| data.bytes(it));
        let version = data.bytes(format!("{}.0.0", self.number));
        let required_bytes = [0, 0, 0, 3];
        let arguments = data.words(&[&head, &required_bytes, &bytes, &required_bytes]);
        let command = data.words(&[&write, &[1, arguments, 2], &write, &[0; 4]]);
        let [reads, migrates] =
            [&self.reads, &self.migrates].map(|it| [data.words(&[it]), it.len() as u32]);
        let rest = [u32::from(!self.migrates.is_empty()), command, 1];
        let description = data.words(&[
            &name,
            &version,
            &name,
            &[self.raised + 1],
            &reads,
            &migrates,
            &rest,
        ]);
        let schema = data.bytes(self.schema().to_string());
        let schema = data.words(&[&schema]);
        let token = data.words(&[&[1, 0, 0, 0]]);
        let ok = data.words(&[&[0, token, 1]]);
        let mut text = String::new();
        let globals = [
            ("description", description),
            ("schema", schema),
            ("ok", ok),
            ("number", self.number),
            ("burn", self.burn),
            ("v", tag("v")),
        ];
        for (name, value) in globals {
            write!(text, "(global ${name} i32 (i32.const {value}))").unwrap();
        }
        text.push_str("(data (i32.const 0) \"");
        for byte in &data.0 {
            write!(text, "\\{byte:02x}").unwrap();
        }
        text + "\")"
    }

    fn code(&self) -> String {
        let emit = |fields: &[(String, String)], key_size: &str, table: u32| {
            let pushes: Vec<_> = fields
                .iter()
                .map(|(name, code)| format!("(call $push (i32.const {}) {code})", tag(name)))
                .collect();
            format!(
                "(local.set $start (global.get $heap)) {} (call $emit (local.get $key) {key_size} (i32.const {table}) (local.get $start))",
                pushes.concat()
            )
        };
        let (mut functions, mut conversions) = (String::new(), String::new());
        for (number, function) in self.functions.iter().enumerate() {
            let (keeps, emit) = (&function.keeps, emit(&function.fields, "(i32.const 0)", 0));
            write!(
                functions,
                "(if (i32.eq (i32.load (local.get $key)) (i32.const {number})) (then (if (i64.ne {keeps} (i64.const 0)) (then {emit}))))"
            )
            .unwrap();
        }
        for Conversion {
            from,
            tables,
            factor,
        } in &self.conversions
        {
            let fields = [
                ("id".into(), field("id")),
                (
                    "v".into(),
                    format!("(i64.mul {} (i64.const {factor}))", field("v")),
                ),
            ];
            let versions = if from.is_empty() {
                u32::MAX
            } else {
                from.iter().map(|it| 1 << it).sum()
            };
            write!(
                conversions,
                "(if (i32.and (i32.eq (i32.load16_u (local.get $key)) (i32.const {})) (i32.shr_u (i32.const {versions}) (local.get $from))) (then {}))",
                u32::from(tables[0]) << 8 | u32::from(ROW_TAG),
                emit(&fields, "(local.get $size)", tables[1].into())
            )
            .unwrap();
        }
        format!(
            "(func $convert (param $from i32) (param $key i32) (param $size i32) (param $row i32) (param $end i32) (local $start i32)
               (if (i32.eq (local.get $from) (i32.const {FUNCTION_CALL})) (then {functions}) (else {conversions})))"
        )
    }
}
