//! A sequence as one line of text, for other workers and for the next campaign. The line has no types, so it outlives a change of
//! the plugin.

use std::collections::BTreeMap;
use std::time::Duration;

use hostd_schema::{Schema, Type};
use serde_json::{Value, from_value, json};

use super::boundaries::leap;
use super::input::{Input, Name};
use super::model::Model;
use super::step::{Act, Call, Caller, Ending, Response, Step, Word};
use super::world::digest;

/// Its steps, each as JSON that ends with a tab. So a sequence's text begins with that of a shorter one which it continues.
pub(super) fn encode(steps: &[Step]) -> String {
    let positions: BTreeMap<_, _> = steps.iter().map(|it| it.id).zip(1u64..).collect();
    let origin = |(id, kind, number): &(u64, Name, usize)| {
        positions.get(id).map(|at| json!([at, **kind, number]))
    };
    let mut text = String::new();
    for Step { mut act, .. } in steps.iter().cloned() {
        let links = act.leaves().into_iter().map(|leaf| {
            let (source, field) = leaf.link.as_ref()?;
            Some(json!([origin(source)?, **field]))
        });
        let links: Vec<_> = links.collect();
        let mut json = match &act {
            Act::Call(call) => {
                let words = call.words.iter().map(|word| match word {
                    Word::Value(name, input) => json!({"name": **name, "value": input.json()}),
                    Word::Fixed(bytes) => json!(bytes),
                });
                let caller = (call.caller.as_ref()).map(|it| json!([it.name, it.claims, it.login]));
                let words: Vec<_> = words.collect();
                json!({"call": *call.command, "by": caller, "http": call.is_http, "words": words})
            }
            Act::End(request, Ending::Response(it)) => {
                json!({"end": origin(request), "response": [it.status, it.headers, it.body.json(), it.is_guess]})
            }
            Act::End(request, ending) => {
                json!({"end": origin(request), "timeout": *ending == Ending::Timeout})
            }
            Act::Advance(duration) => json!({"advance": duration}),
            Act::Outage(duration) => json!({"outage": duration}),
            Act::Retry(endpoint) => json!({"retry": endpoint}),
            Act::Line(line) => json!({"line": line.to_string()}),
            Act::Upgrade | Act::Restart => json!({"upgrade": act == Act::Upgrade}),
        };
        json["links"] = links.into();
        text.extend([json.to_string(), "\t".into()]);
    }
    text
}

/// The lines for the next campaign, shortest first, without those that another continues. Each begins with its checksum.
pub(super) fn seal(mut texts: Vec<String>) -> Vec<String> {
    texts.sort_unstable_by(|a, b| b.cmp(a));
    texts.dedup_by(|shorter, longer| longer.starts_with(&**shorter));
    texts.sort_by_key(String::len);
    let line = |text: &String| format!("{:016x} {text}", digest(text));
    texts.iter().map(line).collect()
}

/// The text of such a line, unless it is damaged.
pub(super) fn unseal(line: &str) -> Option<&str> {
    let (sum, text) = line.split_once(' ')?;
    (u64::from_str_radix(sum, 16) == Ok(digest(text))).then_some(text)
}

/// The steps that this version of the plugin and its scripts still have, with ids after `last_id`.
pub(super) fn decode(schema: &Schema, model: &Model, text: &str, last_id: &mut u64) -> Vec<Step> {
    let first = *last_id;
    let origin = |json: &Value| {
        let (at, kind, number): (u64, String, usize) = from_value(json.clone()).ok()?;
        Some((first.checked_add(at)?, Name::from(kind), number))
    };
    let step = |text: &str| {
        *last_id += 1;
        let json: Value = serde_json::from_str(text).ok()?;
        let duration = |name| from_value::<Duration>(json.get(name)?.clone()).ok();
        let mut act = if json["call"].is_string() {
            Act::Call(call(schema, &json)?)
        } else if let Some(request) = origin(&json["end"]) {
            let ending = match json["timeout"].as_bool() {
                Some(true) => Ending::Timeout,
                Some(false) => Ending::Unreachable,
                None => Ending::Response(response(schema, model, &request.1, &json)?),
            };
            Act::End(request, ending)
        } else if let Some(line) = json["line"].as_str() {
            let mut all = model.scripts.iter().flatten().map(|it| &it.act);
            all.find(|it| matches!(it, Act::Line(own) if own.to_string() == line))?
                .clone()
        } else {
            (duration("advance").map(Act::Advance))
                .or_else(|| Some(leap(schema, duration("outage")?)))
                .or_else(|| Some(Act::Retry(json["retry"].as_str()?.into())))
                .or_else(|| (json["upgrade"] == true).then_some(Act::Upgrade))?
        };
        for (leaf, link) in act.leaves().into_iter().zip(json["links"].as_array()?) {
            leaf.link = origin(&link[0]).zip(link[1].as_str().map(Name::from));
        }
        // A sender of webhooks does not send what the scripts no longer show.
        if let Act::Call(call @ Call { caller: None, .. }) = &act
            && let Some(examples) = model.calls.get(&call.command)
        {
            let own = slots(act.clone().inputs());
            examples
                .iter()
                .find(|it| slots((*it).clone().inputs()) == own)?;
        }
        Some(Step { id: *last_id, act })
    };
    text.split_terminator('\t').filter_map(step).collect()
}

fn call(schema: &Schema, json: &Value) -> Option<Call> {
    let command = schema.command(json["call"].as_str()?)?;
    let word = |word: &Value| {
        let Some(name) = word["name"].as_str() else {
            return from_value(word.clone()).ok().map(Word::Fixed);
        };
        let argument = command.arguments.iter().find(|it| it.name == name)?;
        let input = Input::of_json(schema, name, &argument.ty, word["value"].clone());
        Some(Word::Value(name.into(), input))
    };
    let caller: Option<_> = from_value(json["by"].clone()).ok()?;
    (caller.is_some() || command.signature().is_some()).then_some(Call {
        command: command.name.as_str().into(),
        caller: caller.map(|(name, claims, login)| Caller {
            name,
            claims,
            login,
        }),
        is_http: json["http"] == true,
        words: (json["words"].as_array()?.iter().map(word)).collect::<Option<_>>()?,
    })
}

fn response(schema: &Schema, model: &Model, kind: &str, json: &Value) -> Option<Response> {
    let (status, headers, body, was_guess): (_, _, _, bool) =
        from_value(json["response"].clone()).ok()?;
    let mut body = Input::of_json(schema, "response", &Type::Any, body);
    let own = slots(vec![&mut body]);
    let is_shown =
        model.responses.get(kind).into_iter().flatten().any(|it| {
            !it.is_guess && it.status == status && slots(vec![&mut it.body.clone()]) == own
        });
    Some(Response {
        status,
        headers,
        body,
        is_guess: was_guess || !is_shown,
    })
}

/// The paths and types of the values in some inputs.
fn slots(inputs: Vec<&mut Input>) -> BTreeMap<Name, Type> {
    let mut leaves = Vec::new();
    for input in inputs {
        input.add_leaves(&mut leaves);
    }
    let slots = leaves.iter().map(|it| (it.slot.clone(), (*it.ty).clone()));
    slots.collect()
}
