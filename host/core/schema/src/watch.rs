//! Gives the JSON of a watch's changes the types of their tables and topics.

use serde_json::{Map, Value};

use crate::Schema;

impl Schema {
    /// Improves a line of [`hostd_protocol::json::of_change`] or [`hostd_protocol::json::of_present`] about this plugin.
    ///
    /// A row of a watchable table gets `table` and `primary_key`, and `row` in the place of `value`. The `payload` of a
    /// typed topic becomes JSON. Any other line stays as it is, as does one that does not fit this schema.
    pub fn type_change(&self, line: &mut Value) {
        let Some(line) = line.as_object_mut() else {
            return;
        };
        if let Some(payload) = self.typed_payload(line) {
            line.insert("payload".into(), payload);
        } else if let Some(members) = self.typed_row(line) {
            line.remove("value");
            line.extend(members);
        }
    }

    fn typed_payload(&self, line: &Map<String, Value>) -> Option<Value> {
        self.topic_of(line.get("topic")?.as_str()?)?;
        serde_json::from_str(line.get("payload")?.as_str()?).ok()
    }

    fn typed_row(&self, line: &Map<String, Value>) -> Option<Map<String, Value>> {
        let (name, key) = line.get("key")?.as_str()?.split_once('/')?;
        let table = self.table(name).filter(|table| table.watchable)?;
        let mut members = Map::new();
        members.insert("table".into(), name.into());
        members.insert("primary_key".into(), self.key_json(table, key)?);
        if let Some(value) = line.get("value") {
            let row = serde_json::from_str(value.as_str()?).ok()?;
            members.insert("row".into(), Value::Object(row));
        }
        Some(members)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn typed(mut line: Value) -> Value {
        let row = json!({ "record": [{ "name": "id", "type": "u64" }] });
        let schema = json!({
            "tables": [
                { "name": "orders", "row": row, "key": ["id"], "watchable": true },
                { "name": "ledger", "row": row, "key": ["id"] },
            ],
            "topics": [{ "name": "sold", "payload": { "list": "u8" } }],
        });
        let schema: Schema = serde_json::from_value(schema).unwrap();
        schema.type_change(&mut line);
        line
    }

    #[test]
    fn a_row_has_its_table_and_its_primary_key() {
        let id = json!({ "id": "42" });
        assert_eq!(
            typed(json!({ "key": "orders/42", "value": id.to_string() })),
            json!({ "key": "orders/42", "table": "orders", "primary_key": id, "row": id })
        );
        assert_eq!(
            typed(json!({ "key": "orders/42" })),
            json!({ "key": "orders/42", "table": "orders", "primary_key": id })
        );
    }

    #[test]
    fn the_payload_of_a_typed_topic_is_json() {
        let line = typed(json!({ "topic": "sold/today", "payload": "[1]" }));
        assert_eq!(line["payload"], json!([1]));
    }

    #[test]
    fn other_lines_stay_as_they_are() {
        for line in [
            json!({ "key": "ledger/42", "value": "{}" }),
            json!({ "key": "orders", "value": "{}" }),
            json!({ "key": "orders/42", "value": "7" }),
            json!({ "key": "orders/42", "value": { "base64": "/w==" } }),
            json!({ "topic": "news", "payload": "[1]" }),
            json!({ "topic": "sold", "payload": "not JSON" }),
        ] {
            assert_eq!(typed(line.clone()), line);
        }
    }
}
