//! The settings that a plugin declares: their types and defaults, how operators write their values, and whether another
//! version reads a stored value as it was meant.
//!
//! They are not part of [`Schema`], which every client may read: a default can be secret.

use std::collections::BTreeMap;
use std::sync::Arc;

use hostd_protocol::cluster_version::{VERSION_EXACT_ARGUMENTS, VERSION_STRICT};
use hostd_protocol::settings::SettingValue;
use serde::Deserialize;
use serde_json::Value;

use crate::merge::types_containing;
use crate::value::{Codec, from_hex};
use crate::{Dates, Invalid, Schema, Type};

/// Limit for an encoded value. A plugin pays for its bytes in each call that reads it.
const VALUE_BYTES_MAX: usize = 64 << 10;

/// The settings of one version of a plugin, in their declared order.
#[derive(Clone, Debug, Default)]
pub struct Settings(Vec<Setting>);

/// A declared setting.
#[derive(Clone, Debug)]
pub struct Setting {
    /// Its name.
    pub name: String,
    /// What it is for; may be empty.
    pub summary: String,
    /// Whether it is marked as secret, or its type has a secret field.
    pub secret: bool,
    /// Its type.
    pub ty: SettingType,
    /// In the value encoding.
    pub default: Vec<u8>,
}

/// The type of a setting, with the named types that it refers to.
#[derive(Clone, Debug)]
pub struct SettingType {
    root: Type,
    /// No field is secret here, so that values are compared as a whole.
    named: Arc<Schema>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Document {
    settings: Vec<Declaration>,
}

#[derive(Deserialize)]
struct Declaration {
    name: String,
    #[serde(rename = "type")]
    ty: Type,
    /// The value encoding in hexadecimal.
    default: String,
    #[serde(default)]
    summary: String,
    #[serde(default)]
    secret: bool,
}

impl Settings {
    /// Reads and validates those in a plugin's export `schema`, from which `schema` was made.
    pub fn new(exported: &str, schema: &Schema) -> Result<Self, String> {
        let Document { settings } = serde_json::from_str(exported)
            .map_err(|error| format!("the settings are malformed: {error}"))?;
        let declared: Vec<_> = settings.iter().map(|it| (&it.name, &it.ty)).collect();
        schema.validate_settings(&declared)?;
        let named = Arc::new(schema.revealing());
        let timed = types_containing(&schema.types, |ty| *ty == Type::Time);
        let is_time = |ty: &Type| match ty {
            Type::Ref(name) => timed.contains(name.as_str()),
            _ => *ty == Type::Time,
        };
        let checked = |declared: Declaration| {
            let refusal = |problem| format!("setting `{}`: {problem}", declared.name);
            if declared.ty.descendants().any(is_time) {
                return Err(refusal(
                    "the date of a time moves when the cluster's clock is corrected; use a timestamp",
                ));
            }
            let secret = declared.secret || schema.has_secret(&declared.ty);
            let ty = SettingType {
                root: declared.ty.clone(),
                named: Arc::clone(&named),
            };
            let default = from_hex(&declared.default)
                .filter(|bytes| bytes.len() <= VALUE_BYTES_MAX && ty.json(bytes).is_ok())
                .ok_or_else(|| refusal("its default must have its type, and at most 64 KiB"))?;
            Ok(Setting {
                name: declared.name,
                summary: declared.summary,
                secret,
                ty,
                default,
            })
        };
        let all: Result<_, String> = settings.into_iter().map(checked).collect();
        all.map(Self)
    }

    /// The setting with this name.
    pub fn get(&self, name: &str) -> Option<&Setting> {
        self.0.iter().find(|setting| setting.name == name)
    }

    /// All settings.
    pub fn all(&self) -> &[Setting] {
        &self.0
    }
}

impl Setting {
    /// Checks an operator's value, and returns its value encoding. The default has none to store.
    pub fn encode(
        &self,
        value: &SettingValue,
        cluster_version: u32,
    ) -> Result<Option<Vec<u8>>, Invalid> {
        let mut codec = Codec::new(&self.ty.named, Dates::default());
        codec.is_strict = cluster_version >= VERSION_EXACT_ARGUMENTS;
        codec.refuses_nan = cluster_version >= VERSION_STRICT && codec.schema.is_strict();
        let json = match value {
            SettingValue::Default => return Ok(None),
            SettingValue::Text(text) => self.ty.json_of_text(text, &codec),
            SettingValue::Json(text) => codec.parse(text.as_bytes()),
        };
        let encoded = json.and_then(|json| {
            let mut bytes = Vec::new();
            codec.encode(&self.ty.root, &json, 0, &mut bytes)?;
            if bytes.len() > VALUE_BYTES_MAX {
                return Err(Invalid::new("is larger than 64 KiB"));
            }
            Ok(Some(bytes))
        });
        encoded.map_err(|mut invalid| {
            if self.secret && !invalid.path.is_empty() {
                // The path can have a name that the operator has written, which is part of the value.
                invalid.path.clear();
                invalid.problem = format!("has a part that {}", invalid.problem);
            }
            invalid.within(&self.name)
        })
    }
}

impl SettingType {
    /// The form in which it is stored beside a value.
    pub fn to_stored(&self) -> Vec<u8> {
        let (mut types, mut pending) = (BTreeMap::new(), vec![&self.root]);
        while let Some(outer) = pending.pop() {
            for ty in outer.descendants() {
                if let Type::Ref(name) = ty
                    && let Some(named) = self.named.types.get(name)
                    && types.insert(name, named).is_none()
                {
                    pending.push(named);
                }
            }
        }
        serde_json::to_vec(&(&self.root, types)).expect("types are JSON")
    }

    /// Undoes [`Self::to_stored`].
    pub fn from_stored(bytes: &[u8]) -> Option<Self> {
        let (root, types) = serde_json::from_slice(bytes).ok()?;
        let named = Arc::new(Schema {
            types,
            ..Schema::default()
        });
        Some(Self { root, named })
    }

    /// The typed JSON of an encoded value, with its secret fields.
    pub fn json(&self, bytes: &[u8]) -> Result<Value, Invalid> {
        Codec::new(&self.named, Dates::default()).decode(&self.root, bytes, 0)
    }

    /// Whether bytes that were written as another type are the same value in this one.
    ///
    /// This judges the value and not the types, so a rollback from `u64` to `u32` works as long as the number fits.
    pub fn reads(&self, bytes: &[u8], written_as: &Self) -> bool {
        let meaning = |ty: &Self| {
            let mut codec = Codec::new(&ty.named, Dates::default());
            codec.has_json_numbers = true;
            codec.decode(&ty.root, bytes, 0).ok()
        };
        meaning(self).is_some_and(|value| Some(value) == meaning(written_as))
    }

    /// Its name for people, such as `list<text>` or `open|closed`.
    pub fn name(&self) -> String {
        self.name_of(&self.root)
    }

    fn name_of(&self, ty: &Type) -> String {
        let with = |name: &str| {
            let parts = ty.children().into_iter().map(|part| self.name_of(part));
            format!("{name}<{}>", parts.collect::<Vec<_>>().join(", "))
        };
        match (ty, self.named.resolve(ty)) {
            (_, resolved @ Type::Enum(variants)) if resolved.is_plain_enum() => {
                let names: Vec<_> = variants.iter().map(|it| it.name.as_str()).collect();
                names.join("|")
            }
            (Type::Ref(name), _) => name.clone(),
            (Type::Option(_), _) => with("option"),
            (Type::List(_), _) => with("list"),
            (Type::Tuple(_), _) => with("tuple"),
            (Type::Map(..), _) => with("map"),
            (Type::Record(_), _) => "record".into(),
            (Type::Enum(_), _) => "enum".into(),
            (Type::FixedBytes(length), _) => format!("bytes[{length}]"),
            _ => format!("{ty:?}").to_ascii_lowercase(),
        }
    }

    /// What people type is typed JSON without the quotes around a string.
    fn json_of_text(&self, text: &str, codec: &Codec<'_>) -> Result<Value, Invalid> {
        let (ty, is_optional) = self.named.without_option(&self.root);
        match ty {
            _ if is_optional && text == "null" => Ok(Value::Null),
            Type::Unit | Type::Bool | Type::F32 | Type::F64 => {
                Ok(codec.parse(text.as_bytes()).unwrap_or_else(|_| text.into()))
            }
            Type::Enum(_) if !text.starts_with('{') => Ok(text.into()),
            _ if self.named.is_compound(ty) => codec.parse(text.as_bytes()),
            _ => Ok(text.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn declare(ty: &Value, default: &str) -> Result<Setting, String> {
        let types = json!({"Card": {"record": [{"name": "pin", "type": "u16", "secret": true}]}});
        let settings = json!([{"name": "it", "type": ty, "default": default}]);
        let document = json!({"settings": settings, "types": types});
        let schema = serde_json::from_value(document.clone()).unwrap();
        Ok(Settings::new(&document.to_string(), &schema)?.0.remove(0))
    }

    fn of_type(ty: &Value) -> Setting {
        let mut setting = declare(&json!("text"), "").unwrap();
        setting.ty.root = serde_json::from_value(ty.clone()).unwrap();
        setting
    }

    fn encoded(setting: &Setting, text: &str) -> Result<Vec<u8>, String> {
        let bytes = setting.encode(&SettingValue::Text(text.into()), VERSION_EXACT_ARGUMENTS);
        bytes.map(Option::unwrap).map_err(|it| it.to_string())
    }

    #[test]
    fn a_typed_value_is_kept_exactly_or_refused() {
        let mode = json!({"enum": [{"name": "on"}, {"name": "true"}]});
        for (ty, text, expected) in [
            (json!("text"), "12", Ok(json!("12"))),
            (json!("text"), "null", Ok(json!("null"))),
            (json!({"option": "text"}), "null", Ok(json!(null))),
            (json!({"option": "u8"}), "0", Ok(json!(0))),
            (
                json!("u64"),
                "9007199254740993",
                Ok(json!("9007199254740993")),
            ),
            (json!("f64"), "0.1", Ok(json!(0.1))),
            (json!("duration"), "90s", Ok(json!("1m30s"))),
            (json!({"list": "u8"}), "[1, 2]", Ok(json!([1, 2]))),
            (mode.clone(), "true", Ok(json!("true"))),
            (mode, "off", Err("`it` must be one of on, true")),
            (
                json!("u8"),
                "19.99",
                Err("`it` must be an integer in range"),
            ),
            (
                json!("u8"),
                "256",
                Err("`it` must be an integer from 0 to 255"),
            ),
            (json!("bool"), "yes", Err("`it` must be true or false")),
            (json!("f64"), "1e999", Err("`it` must be a number")),
            (json!({"list": "u8"}), "1,2", Err("`it` must be valid JSON")),
            (json!({"list": "text"}), "[1]", Err("`it[0]` must be text")),
            (
                json!("text"),
                &"x".repeat(65_537),
                Err("`it` is larger than 64 KiB"),
            ),
        ] {
            let setting = of_type(&ty);
            let shown = encoded(&setting, text).map(|bytes| setting.ty.json(&bytes).unwrap());
            assert_eq!(shown, expected.map_err(str::to_owned), "{ty}");
        }
    }

    #[test]
    fn another_type_reads_a_value_only_if_it_means_the_same() {
        let field = |name: &str, ty: Value| json!({"name": name, "type": ty});
        let one = json!({"record": [field("a", json!("u8"))]});
        let two = json!({"record": [field("b", json!({"option": "u8"})), field("a", json!("u8"))]});
        for (old, text, new, reads) in [
            (json!("u32"), "7", json!("u64"), true),
            (json!("u64"), "7", json!("u8"), true),
            (json!("u64"), "300", json!("u8"), false),
            (json!("u32"), "7", json!("duration"), false),
            (json!("u32"), "65", json!("text"), false),
            (json!("u32"), "1", json!("bool"), false),
            (json!("u32"), "0", json!({"option": "u32"}), false),
            (json!("text"), "abcd", json!("bytes"), false),
            (json!("f64"), "0.123456789012", json!("f32"), false),
            (one.clone(), r#"{"a": 1}"#, two.clone(), true),
            (two.clone(), r#"{"a": 1}"#, one.clone(), true),
            (two, r#"{"a": 1, "b": 2}"#, one, false),
            (
                json!({"ref": "Card"}),
                r#"{"pin": 1}"#,
                json!({"record": []}),
                false,
            ),
        ] {
            let setting = of_type(&old);
            let bytes = encoded(&setting, text).unwrap();
            let stored = SettingType::from_stored(&setting.ty.to_stored()).unwrap();
            assert!(setting.ty.reads(&bytes, &stored), "{old}");
            assert_eq!(
                of_type(&new).ty.reads(&bytes, &stored),
                reads,
                "{old} {new}"
            );
        }
    }

    #[test]
    fn a_secret_field_makes_a_setting_secret_and_errors_quote_none_of_it() {
        let cards = declare(&json!({"list": {"ref": "Card"}}), "").unwrap();
        assert!(cards.secret);
        assert_eq!(cards.ty.name(), "list<Card>");
        let error = encoded(&cards, r#"[{"hunter2": 1}]"#).unwrap_err();
        assert_eq!(error, "`it` has a part that is not a known field");
    }

    #[test]
    fn wrong_declarations_are_refused() {
        for (ty, default, problem) in [
            (json!("u8"), "0001", "its default must have its type"),
            (json!("text"), "6", "its default must have its type"),
            (json!({"list": "time"}), "", "use a timestamp"),
            (json!("any"), "", "cannot contain `any`"),
            (json!({"ref": "Lost"}), "", "there is no type `Lost`"),
        ] {
            let error = declare(&ty, default).unwrap_err();
            assert!(error.contains(problem), "{error}");
        }
    }
}
