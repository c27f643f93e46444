//! Makes deliveries with `sign.mjs`, and sends them.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, Result};
use serde_json::json;

use crate::support::http::ask;
use crate::support::npm;

/// The libraries, until it is dropped.
pub(super) struct Sender {
    process: Child,
    pub(super) secret: &'static str,
    pub(super) id: &'static str,
}

/// A request to the plugin `web`.
#[derive(Clone, Debug)]
pub(super) struct Delivery {
    pub(super) path: String,
    pub(super) headers: BTreeMap<String, String>,
    pub(super) body: String,
}

impl Sender {
    pub(super) fn start(directory: &Path, secret: &'static str) -> Result<Self> {
        let process = Command::new("node")
            .arg("sign.mjs")
            .current_dir(npm::install("webhooks", "sign.mjs", directory)?)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        Ok(Self {
            process,
            secret,
            id: "msg_1",
        })
    }

    /// A delivery that was signed so many seconds ago.
    pub(super) fn sign(&mut self, style: &str, body: &str, age: i64) -> Result<Delivery> {
        let asked = json!({ "style": style, "secret": self.secret, "id": self.id, "body": body, "age": age });
        writeln!(self.process.stdin.as_mut().context("piped")?, "{asked}")?;
        let mut line = String::new();
        BufReader::new(self.process.stdout.as_mut().context("piped")?).read_line(&mut line)?;
        Ok(Delivery {
            path: format!("/app/web/hooks/{style}"),
            headers: serde_json::from_str(&line)?,
            body: body.into(),
        })
    }
}

impl Drop for Sender {
    fn drop(&mut self) {
        // This closes its input, with which it ends.
        drop(self.process.wait());
    }
}

impl Delivery {
    pub(super) fn with(&self, name: &str, value: &str) -> Self {
        let mut changed = self.clone();
        changed.headers.insert(name.into(), value.into());
        changed
    }

    /// The name and the value of the header with the signature.
    pub(super) fn signature(&self) -> (&String, &String) {
        let mut headers = self.headers.iter();
        headers
            .find(|it| it.0.contains("signature"))
            .expect("it is signed")
    }

    /// Sends it. The answer must have this status, and be this text in JSON or, if it is an error, contain it.
    #[track_caller]
    pub(super) fn gets(&self, node: &str, status: u16, text: &str) {
        let headers: Vec<_> = self.headers.iter().map(|it| (&**it.0, &**it.1)).collect();
        let answer =
            ask(node, "POST", &self.path, &headers, self.body.as_bytes()).expect("an answer");
        let (got, body) = (answer.status, answer.text());
        let fits = body == format!("\"{text}\"") || (status != 200 && body.contains(text));
        assert!(
            got == status && fits,
            "{} {headers:?}: {got} {body}",
            self.path
        );
    }
}
