//! From the keys and states of jobs to typed JSON.
//!
//! Only tools show the results, so no outcome of an entry depends on them.

use serde_json::Value;

use crate::decode::plain_text;
use crate::packed::{Position, unpacked_type};
use crate::value::take_child;
use crate::{Dates, Invalid, Job, Schema, Type};

impl Schema {
    /// The kind of jobs that are stored under this name.
    pub fn job_named(&self, name: &[u8]) -> Option<&Job> {
        self.jobs.iter().find(|job| job.name.as_bytes() == name)
    }

    /// The typed JSON of a job's key, and its parts as a caller would write them in arguments.
    pub fn job_key(
        &self,
        job: &Job,
        key: &[u8],
        dates: Dates,
    ) -> Result<(Value, Vec<Vec<u8>>), Invalid> {
        let value = self.unpack(&job.key, Position::Key, key)?;
        let (types, ty) = (self.unpacked_types(), unpacked_type(&job.key));
        let json = types.value_json(&ty, &value, dates)?;
        Ok((json, types.key_arguments(&ty, &value, dates)?))
    }

    /// The typed JSON of a job's state, without its secret fields.
    pub fn job_state(&self, job: &Job, state: &[u8], dates: Dates) -> Result<Value, Invalid> {
        let value = self.unpack(&job.state, Position::Value, state)?;
        (self.unpacked_types()).value_json(&unpacked_type(&job.state), &value, dates)
    }

    fn key_arguments(
        &self,
        ty: &Type,
        mut value: &[u8],
        dates: Dates,
    ) -> Result<Vec<Vec<u8>>, Invalid> {
        Ok(match self.resolve(ty) {
            Type::Unit => Vec::new(),
            Type::Text | Type::Bytes | Type::FixedBytes(_) => vec![value.to_vec()],
            Type::Tuple(parts) => {
                let part = |ty| self.key_arguments(ty, take_child(&mut value)?, dates);
                parts
                    .iter()
                    .map(part)
                    .collect::<Result<Vec<_>, _>>()?
                    .concat()
            }
            _ => vec![plain_text(self.value_json(ty, value, dates)?).into_bytes()],
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::value::tag;

    fn schema(key: &Value, state: &Value) -> Schema {
        let jobs = json!([{"name": "bill", "key": key, "state": state}]);
        serde_json::from_value(json!({ "jobs": jobs })).unwrap()
    }

    #[test]
    fn a_key_is_shown_by_its_type() {
        let ty = json!({"tuple": ["date", "text", "i16", "bool"]});
        let schema = schema(&ty, &json!("unit"));
        let key = |bytes: &[u8]| schema.job_key(&schema.jobs[0], bytes, Dates(0));
        let (json, parts) = key(b"\x80\0\x51\x53a\0\xffb\0\0\x7f\xfe\x01").unwrap();
        assert_eq!(json, json!(["2027-01-01", "a\0b", -2, true]));
        assert_eq!(parts, [&b"2027-01-01"[..], b"a\0b", b"-2", b"true"]);
        assert!(key(b"\x80\0\x51\x53a").is_err());
    }

    #[test]
    fn a_state_is_shown_without_its_secrets() {
        let card = json!({"record": [
            {"name": "last", "type": "u8"},
            {"name": "pin", "type": "text", "secret": true},
        ]});
        let ty = json!({"packed_record": [
            {"name": "cards", "type": {"list": card}},
            {"name": "token", "type": "text", "secret": true},
            {"name": "phase", "type": {"packed_enum": [{"name": "new"}, {"name": "at", "type": "i32"}]}},
            {"name": "rate", "type": {"option": "f32"}},
        ]});
        let schema = schema(&json!("unit"), &ty);
        let state = |bytes: &[u8]| schema.job_state(&schema.jobs[0], bytes, Dates(0));
        let card = [&tag("last")[..], &[1, 7], &tag("pin"), b"\x041234"].concat();
        let rest = b"\x02xy\x01\xff\xff\xff\xff\x01\0\0\0\x3f";
        let bytes = [&[1, card.len() as u8][..], &card, rest].concat();
        let expected = json!({"cards": [{"last": 7}], "phase": {"at": -1}, "rate": 0.5});
        assert_eq!(state(&bytes), Ok(expected));
        assert!(state(&bytes[..bytes.len() - 1]).is_err());
    }

    #[test]
    fn a_huge_list_of_nothing_is_refused() {
        let schema = schema(&json!("unit"), &json!({"list": "unit"}));
        let state = schema.job_state(&schema.jobs[0], b"\xff\xff\xff\xff\x0f", Dates(0));
        assert!(state.is_err());
    }
}
