//! The line `http METHOD PATH [NAME=VALUE]… [BODY]`.

use hostd_protocol::show;
use hostd_protocol::text::one_line;

use super::{Line, words};
use crate::{Host, HttpAnswer};

const USAGE: &str = "expected a method, a path, headers and a body, as in `http PUT /files/7 content-type=text/plain 'some text'`";

/// `line` is what follows `http`.
pub(super) fn request(host: &mut Host, mut line: &str) -> Line {
    let rest = &mut line;
    let (method, target) = (take_text(rest)?, take_text(rest)?);
    let mut headers = Vec::new();
    while let Some((name, after)) = rest.split_once('=').filter(|it| is_header_name(it.0)) {
        *rest = after;
        headers.push((name, take_text(rest)?));
    }
    let is_end = |rest: &str| rest.is_empty() || rest.starts_with('#') || rest.starts_with("//");
    let body = if is_end(rest) {
        Vec::new()
    } else {
        words::take(rest)?
    };
    if !is_end(rest) || !target.starts_with('/') {
        return Err(USAGE.into());
    }
    let headers: Vec<_> = headers
        .iter()
        .map(|(name, value)| (*name, value.as_str()))
        .collect();
    Ok(
        match host.http(&method.to_ascii_uppercase(), &target, &headers, body) {
            Ok(answer) => show_answer(&answer),
            Err(rejection) => show(&Err(rejection)),
        },
    )
}

fn take_text(rest: &mut &str) -> Line {
    Ok(String::from_utf8(words::take(rest)?)?)
}

fn is_header_name(name: &str) -> bool {
    !name.is_empty()
        && name
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "-_".contains(c))
}

fn show_answer(answer: &HttpAnswer) -> String {
    let mut lines = vec![answer.status.to_string()];
    let headers = answer.headers.iter();
    lines.extend(headers.map(|(name, value)| format!("{name}: {}", one_line(value))));
    let is_json = lines
        .iter()
        .any(|line| line.starts_with("content-type: application/json"));
    match str::from_utf8(&answer.body) {
        Ok("") => {}
        Ok(json) if is_json && one_line(json.trim()) == json => lines.push(json.to_owned()),
        Ok(text) => lines.push(format!("{text:?}")),
        Err(_) => lines.push(format!("\"{}\"", answer.body.escape_ascii())),
    }
    lines.join("\n")
}
