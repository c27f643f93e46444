//! Compares the requests of two runs, and describes those that differ. Their numbers and idempotency keys do not count.
//!
//! Of a body, only the changed members are shown. Queries and the values of headers never are: credentials travel there.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::ops::Deref;

use hostd_machine::RequestRecord;
use hostd_protocol::Compared;
use hostd_protocol::WriteDifference;
use hostd_schema::Dates;
use percent_encoding::percent_decode;
use serde_json::Value;

use super::disclosure::{Disclosure, Members, flatten};
use super::effects::{difference, differing};
use super::writes::{around_difference, remove_nulls};
use crate::log::run::Run;

/// The most changed members that are shown of one request.
const MEMBERS_MAX: usize = 10;

/// Begins the paths of the members of a handler's context.
const CONTEXT: &str = "(context)";

/// A request with the context of its handler, if that can be shown.
type Made<'a> = (&'a RequestRecord, Option<Value>);

/// The first requests with another content.
pub(crate) fn differences(
    runs: [Option<&Run>; 2],
    dates: Dates,
    disclosure: &impl Deref<Target = Disclosure>,
) -> Vec<WriteDifference> {
    let lists = runs.map(|run| run.map_or_else(Vec::new, |run| made_by(run, dates)));
    let open = Disclosure::default();
    let differing = differing([&lists[0], &lists[1]], |one, other| {
        summary(one.0, &open) == summary(other.0, &open)
            && one.0.body == other.0.body
            && private_differences(one, other).is_empty()
    });
    let differences = differing.into_iter().map(|(position, present)| {
        let requests = [0, 1].map(|side| lists[side].get(position).filter(|_| present[side]));
        let texts = match requests {
            [Some(one), Some(other)] => contrasted([one, other], disclosure).map(Some),
            _ => requests.map(|request| request.map(|it| summary(it.0, disclosure))),
        };
        difference(Compared::Request(position + 1), &texts)
    });
    differences.collect()
}

fn made_by(run: &Run, dates: Dates) -> Vec<Made<'_>> {
    let context = |request: &RequestRecord| {
        let schema = run.plugins.schema(&request.plugin)?;
        let mut handlers = schema.handlers.iter();
        let ty = &handlers.find(|it| it.name == request.handler)?.context;
        let mut json = schema.value_json(ty, &request.context, dates).ok()?;
        remove_nulls(&mut json);
        (!schema.has_secret(ty)).then_some(json)
    };
    let requests = run.record.requests.iter();
    requests.map(|it| (it, context(it))).collect()
}

fn path_of(request: &RequestRecord) -> &str {
    request.path.split('?').next().unwrap_or_default()
}

/// A request without its query, the values of its headers and its body.
fn summary(request: &RequestRecord, disclosure: &Disclosure) -> String {
    let path = disclosure.parts(path_of(request), "/");
    let names: BTreeSet<&str> = request.headers.iter().map(|(name, _)| &**name).collect();
    let mut text = format!("{} {}{path}", request.method, request.endpoint);
    let _ = write!(text, " by {}, {} bytes", request.plugin, request.body.len());
    if !names.is_empty() {
        let _ = write!(text, ", headers {}", Vec::from_iter(names).join(" "));
    }
    if !request.handler.is_empty() {
        let _ = write!(text, ", then {}", request.handler);
    }
    text
}

/// Names the parts outside of the body that differ.
fn private_differences(one: &Made<'_>, other: &Made<'_>) -> Vec<&'static str> {
    let has_equal_context =
        one.0.context == other.0.context || (one.1.is_some() && one.1 == other.1);
    let (one, other) = (one.0, other.0);
    let [query, other_query] = [one, other].map(|it| it.path.split_once('?').map(|parts| parts.1));
    let [headers, other_headers] = [one, other].map(|it| BTreeSet::from_iter(&it.headers));
    let parts = [
        (path_of(one) != path_of(other), "another path"),
        (query != other_query, "another query"),
        (headers != other_headers, "other headers"),
        (!has_equal_context, "another context"),
        (
            one.ordering_key != other.ordering_key,
            "another ordering key",
        ),
    ];
    let differing = parts.into_iter().filter(|(differs, _)| *differs);
    differing.map(|(_, part)| part).collect()
}

/// Both requests with the values in which they differ.
fn contrasted(requests: [&Made<'_>; 2], disclosure: &Disclosure) -> [String; 2] {
    let mut texts = requests.map(|it| summary(it.0, disclosure));
    let members = requests.map(|it| {
        // The call's own secret can be the name of a member too.
        if disclosure.has_secret {
            return Members::new();
        }
        let mut members = members(it.0);
        if let Some(context) =
            it.1.clone()
                .filter(|_| requests.iter().all(|it| it.1.is_some()))
        {
            flatten(CONTEXT.into(), context, &mut members);
        }
        members
    });
    let paths: BTreeSet<_> = members.iter().flat_map(Members::keys).collect();
    let is_changed = |path: &&String| members[0].get(*path) != members[1].get(*path);
    let changed: Vec<_> = paths.into_iter().filter(is_changed).collect();
    for path in changed.iter().take(MEMBERS_MAX) {
        let values = [0, 1].map(|side| disclosure.shown(path, members[side].get(*path)));
        let parts = around_difference(values.each_ref().map(String::as_bytes));
        for (text, part) in texts.iter_mut().zip(parts) {
            let _ = write!(text, "; {path}: {}", String::from_utf8_lossy(&part));
        }
    }
    let mut others = private_differences(requests[0], requests[1]);
    if changed.len() > MEMBERS_MAX {
        others.push("more changed members");
    }
    if changed.iter().all(|it| it.starts_with(CONTEXT)) && requests[0].0.body != requests[1].0.body
    {
        others.push("another body");
    }
    for part in others {
        let _ = write!(texts[1], "; {part}");
    }
    texts
}

/// The members of a body that is JSON or a form. Any other text is one member.
fn members(request: &RequestRecord) -> Members {
    let mut members = Members::new();
    let is_form = request.headers.iter().any(|(name, value)| {
        name.eq_ignore_ascii_case("content-type")
            && String::from_utf8_lossy(value.as_ref()).contains("x-www-form-urlencoded")
    });
    let Ok(text) = str::from_utf8(&request.body) else {
        return members;
    };
    if is_form {
        let decoded = |part: &str| {
            let part = part.replace('+', " ");
            percent_decode(part.as_bytes())
                .decode_utf8_lossy()
                .into_owned()
        };
        let mut counts = BTreeMap::new();
        for pair in text.split('&').filter(|it| !it.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let path = match counts.entry(name).and_modify(|it| *it += 1).or_insert(0) {
                0 => decoded(name),
                repeats => format!("{}[{repeats}]", decoded(name)),
            };
            members.insert(path, decoded(value).into());
        }
    } else if let Ok(json @ (Value::Object(_) | Value::Array(_))) = serde_json::from_str(text) {
        flatten(String::new(), json, &mut members);
    } else if !text.is_empty() {
        members.insert("body".into(), text.into());
    }
    members
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::disclosure::has_secret_number;
    use super::*;

    /// What follows the summaries of two requests with these bodies.
    fn changes(content_type: &str, bodies: [&str; 2], disclosure: &Disclosure) -> [String; 2] {
        let requests = bodies.map(|body| RequestRecord {
            headers: vec![("Content-Type".into(), content_type.into())],
            body: body.into(),
            ..RequestRecord::default()
        });
        let texts = contrasted([&(&requests[0], None), &(&requests[1], None)], disclosure);
        texts.map(|text| text.split_once("; ").unwrap_or_default().1.to_owned())
    }

    #[test]
    fn changed_members_of_json_and_forms_are_shown() {
        let open = Disclosure::default();
        let json = [
            r#"{"to":"a","items":[{"price":5}]}"#,
            r#"{"items":[{"price":6}],"to":"a","cc":null}"#,
        ];
        assert_eq!(
            changes("application/json", json, &open),
            [
                "cc: (absent); items[0].price: 5",
                "cc: null; items[0].price: 6"
            ]
        );
        let form = ["to=a&tag=x&tag=b+c", "to=a&tag=x&tag=%C3%A4"];
        assert_eq!(
            changes("application/x-www-form-urlencoded", form, &open),
            [r#"tag[1]: "b c""#, r#"tag[1]: "ä""#]
        );
        let reordered = [r#"{"a":1,"b":2}"#, r#"{"b":2,"a":1}"#];
        assert_eq!(changes("", reordered, &open), ["", "another body"]);
    }

    #[test]
    fn members_that_may_be_secret_are_named_without_their_values() {
        let careful = Disclosure {
            has_secret: false,
            secret_names: ["cardpin".to_owned()].into(),
            hides_texts: true,
            hides_numbers: false,
            public: ["pro".to_owned()].into(),
        };
        let json = [
            r#"{"amount":1,"cardPin":1111,"plan":"pro"}"#,
            r#"{"amount":2,"cardPin":2222,"plan":"4242"}"#,
        ];
        assert_eq!(
            changes("", json, &careful),
            [
                r#"amount: 1; cardPin: (may be secret); plan: "pro""#,
                "amount: 2; cardPin: (may be secret); plan: (may be secret)"
            ]
        );
        for (ty, is_number) in [("text", false), ("u32", true)] {
            let field = json!({"name": "pin", "type": {"option": ty}, "secret": true});
            let schema = json!({"types": {"Card": {"record": [field]}}});
            let schema = serde_json::from_value(schema).unwrap();
            assert_eq!(has_secret_number(&schema), is_number);
        }
    }

    #[test]
    fn paths_and_contexts_are_shown_without_what_may_be_secret() {
        let careful = Disclosure {
            hides_texts: true,
            public: ["a b".to_owned()].into(),
            ..Disclosure::default()
        };
        let requests = ["4242", "1111"].map(|key| RequestRecord {
            path: format!("/hooks/{key}/a%20b"),
            ..RequestRecord::default()
        });
        let made = [0, 1].map(|side| {
            (
                &requests[side],
                Some(json!({"key": requests[side].path, "try": side})),
            )
        });
        assert_eq!(
            contrasted(made.each_ref(), &careful)[1],
            " /(may be secret)/a%20b by , 0 bytes; (context).key: (may be secret); (context).try: 1; another path"
        );
    }

    #[test]
    fn queries_and_headers_are_compared_but_not_shown() {
        let requests = ["4242", "1111"].map(|private| RequestRecord {
            path: format!("/charges?card={private}"),
            headers: vec![("x-card".into(), private.into())],
            ..RequestRecord::default()
        });
        let made = [&(&requests[0], None), &(&requests[1], None)];
        assert_eq!(
            contrasted(made, &Disclosure::default())[1],
            " /charges by , 0 bytes, headers x-card; another query; other headers"
        );
    }
}
