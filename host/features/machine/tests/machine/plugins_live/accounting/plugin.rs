//! Makes versions of a plugin `app` with any schema and conversions. They are written in WebAssembly's text format, so one
//! compiles in milliseconds. The names of tables have one letter.

use std::fmt::Write as _;

use hostd_schema::ROW_TAG;
use serde_json::{Value, json};
use wit_component::{StringEncoding, embed_component_metadata};

/// What a conversion does with each row.
#[derive(Clone, Debug, Default)]
pub(crate) struct Rule {
    pub(crate) from: char,
    pub(crate) into: char,
    pub(crate) join: Option<char>,
    /// The old and the new name of the fields that it copies.
    pub(crate) fields: Vec<(&'static str, &'static str)>,
    pub(crate) skips_odd_ids: bool,
    /// Code whose result, an `i64`, becomes the field `token`.
    pub(crate) token: Option<&'static str>,
}

/// A version that migrates from the state version before its own, if it has rules or writes.
#[derive(Clone, Debug, Default)]
#[expect(clippy::struct_field_names, reason = "the name in a description")]
pub(crate) struct Version {
    pub(crate) number: usize,
    pub(crate) state_version: u32,
    pub(crate) tables: Vec<Value>,
    pub(crate) conversions: Vec<Value>,
    pub(crate) converts_only_listed: bool,
    /// All but `never` hold. `plugin.wat` says what each reads.
    pub(crate) invariants: Vec<Value>,
    pub(crate) rules: Vec<Rule>,
    /// What a migration as a whole writes.
    pub(crate) writes: Vec<[Vec<u8>; 2]>,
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
        self.bytes(
            parts
                .concat()
                .into_iter()
                .flat_map(u32::to_le_bytes)
                .collect::<Vec<_>>(),
        )[0]
    }
}

fn tag(name: &str) -> u32 {
    let step = |hash: u32, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    name.bytes().fold(0x811c_9dc5, step) & 0xff_ffff
}

impl Version {
    pub(crate) fn component(&self) -> Vec<u8> {
        self.component_with("")
    }

    /// Its component, with further imports of the newest world.
    pub(crate) fn component_with(&self, imports: &str) -> Vec<u8> {
        let text = [
            imports,
            include_str!("plugin.wat"),
            &self.constants(),
            &self.conversion_code(),
        ]
        .concat();
        let mut module = wat::parse_str(text).unwrap();
        let (resolve, world) = hostd_plugin_build::wit::for_exports(&module).unwrap();
        embed_component_metadata(&mut module, &resolve, world, StringEncoding::UTF8, false)
            .unwrap();
        hostd_plugin_build::componentize(&module).unwrap()
    }

    /// The records of `wit/types.wit` in the canonical ABI, and the migration as a whole.
    fn constants(&self) -> String {
        let data = &mut Data(vec![0; 256]);
        let [name, write, key, value] =
            ["app", "write", "key", "value"].map(|text| data.bytes(text));
        let version = data.bytes(format!("{}.0.0", self.number));
        let required_bytes = [0, 0, 0, 3];
        let arguments = data.words(&[&key, &required_bytes, &value, &required_bytes]);
        let command = data.words(&[&write, &[1, arguments, 2], &write, &[0; 4]]);
        let from = data.words(&[&[self.state_version - 1]]);
        let by_key = u32::from(!self.rules.is_empty());
        let migrates = by_key | u32::from(!self.writes.is_empty());
        let rest = [self.state_version, 0, 0, from, migrates, by_key, command, 1];
        let description = data.words(&[&name, &version, &name, &rest]);
        let mut conversions = self.conversions.clone();
        for conversion in conversions.iter_mut().filter(|it| it["from"].is_null()) {
            conversion["from"] = json!([self.state_version - 1]);
        }
        let mut schema = json!({"tables": self.tables, "conversions": conversions, "invariants": self.invariants});
        if self.converts_only_listed {
            schema["converts_only_listed"] = true.into();
        }
        let schema = data.bytes(schema.to_string());
        let schema = data.words(&[&schema]);
        let token = data.words(&[&[1, 0, 0, 0]]);
        let ok = data.words(&[&[0, token, 1]]);
        let mut writes = String::new();
        for pair in &self.writes {
            let parts = pair
                .each_ref()
                .map(|part| [&(part.len() as u32).to_le_bytes()[..], part].concat());
            write!(
                writes,
                "(call $write (i32.const {}))",
                data.bytes(parts.concat())[0]
            )
            .unwrap();
        }
        let mut escaped = String::new();
        for byte in &data.0 {
            write!(escaped, "\\{byte:02x}").unwrap();
        }
        format!(
            r#"(global $description i32 (i32.const {description})) (global $schema i32 (i32.const {schema}))
               (global $ok i32 (i32.const {ok})) (data (i32.const 0) "{escaped}")
               (func (export "migrate") (param i32 i32 i32) (result i32) {writes} (i32.const 0))"#
        )
    }

    fn conversion_code(&self) -> String {
        let (mut tags, mut rules) = (String::new(), String::new());
        for (number, rule) in (0u32..).zip(&self.rules) {
            let copied = rule
                .fields
                .iter()
                .chain([&("id", "id")])
                .map(|(old, new)| (tag(old), tag(new)));
            for (old, new) in copied.chain(rule.join.map(|table| (tag(&table.to_string()), 1))) {
                let old = old << 8 | number;
                write!(tags, "(if (i32.eq (local.get 0) (i32.const {old})) (then (return (i32.const {new}))))").unwrap();
            }
            let head = 8 << 24 | tag("token");
            let token = rule
                .token
                .map(|code| format!("(call $append-field (i32.const {head}) {code})"));
            write!(
                rules,
                "(block $skip
                   (br_if $skip (i32.ne (i32.load16_u (local.get $key)) (i32.const {prefix})))
                   (local.set $found (i32.const 1))
                   (br_if $skip (i32.and (i32.load8_u offset=5 (local.get $key)) (i32.const {odd})))
                   (local.set $start (global.get $heap))
                   (call $append-fields (i32.const {number}) (local.get $value) (i32.add (local.get $value) (local.get $size)))
                   {token}
                   (call $emit (local.get $key) (local.get $key-size) (i32.const {into}) (local.get $start)))",
                prefix = u32::from(rule.from) << 8 | u32::from(ROW_TAG),
                odd = u32::from(rule.skips_odd_ids),
                token = token.unwrap_or_default(),
                into = u32::from(rule.into),
            )
            .unwrap();
        }
        format!(
            "(func $new-tag (param i32) (result i32) {tags} (i32.const 0))
             (func $convert (param $key i32) (param $key-size i32) (param $value i32) (param $size i32) (result i32)
               (local $found i32) (local $start i32) {rules} (local.get $found))"
        )
    }
}
