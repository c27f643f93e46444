//! Drives a client in another language. Its *adapter* is a program that makes one client from its environment, reads
//! requests as JSON lines, runs them concurrently, and writes JSON lines with their `id`:
//!
//! | request | lines |
//! |---|---|
//! | `"do":"call"`, `command`, `args`, and perhaps `stale`, `key`, `timeout_ms` | `result`, or `error` with `code`, `plugin_code`, `message` and `unknown` |
//! | `"do":"watch"`, `plugin`, `prefix` or `topics`, and perhaps `present`, `from` | `type`, `key`, `value` and `revision` of each change |
//! | `"do":"live"`, `command`, `args`, and perhaps `stale` | `result` for each reply; `rejected` with `code` and `plugin_code` for each rejection, after which it goes on; `error`, as for a call, if it ends |
//! | `"do":"pages"`, `plugin`, `command`, `named` arguments, `rows` | `result` with `rows` and `has_more` for each live list. It passes cursors as `after`, and loads more while it has fewer than `rows` |
//! | `"do":"cancel"` | for a call, an `error` with the code `cancelled`. Later lines of a watch or live query are ignored |

use std::collections::HashMap;
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use crate::{WAIT_TIMEOUT, wait_for_value};

/// Where the lines of each request go. `None` once the adapter's output has ended.
type Routes = Arc<Mutex<Option<HashMap<u64, Sender<Value>>>>>;

/// A running adapter.
pub struct Adapter {
    process: Child,
    input: Mutex<Option<ChildStdin>>,
    routes: Routes,
}

/// A request under way.
pub struct Pending {
    request: Value,
    lines: Receiver<Value>,
}

impl Adapter {
    /// Starts the program.
    pub fn start(command: &mut Command) -> Result<Self> {
        let mut process = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let output = process.stdout.take().context("no output")?;
        let routes = Arc::new(Mutex::new(Some(HashMap::<u64, Sender<Value>>::new())));
        let shared = Arc::clone(&routes);
        std::thread::spawn(move || {
            let lines = BufReader::new(output).lines().map_while(Result::ok);
            for line in lines.map_while(|line| serde_json::from_str::<Value>(&line).ok()) {
                let routes = shared.lock().unwrap();
                if let Some(route) = line["id"].as_u64().and_then(|id| routes.as_ref()?.get(&id)) {
                    // The scenario does not read all lines of a watch.
                    let _ = route.send(line);
                }
            }
            shared.lock().unwrap().take();
        });
        let input = Mutex::new(process.stdin.take());
        Ok(Self {
            process,
            input,
            routes,
        })
    }

    /// Sends a request.
    pub fn begin(&self, mut request: Value) -> Result<Pending> {
        let (sender, lines) = channel();
        {
            let mut routes = self.routes.lock().unwrap();
            let routes = routes.as_mut().context("the adapter has ended")?;
            let id = routes.len() as u64 + 1;
            routes.insert(id, sender);
            request["id"] = id.into();
        }
        self.write(&request)?;
        Ok(Pending { request, lines })
    }

    /// Begins a call. It has as much time as a busy machine needs, unless `options` say otherwise.
    pub fn begin_call(&self, command: &str, args: Value, options: Value) -> Result<Pending> {
        let mut request = options;
        request["do"] = "call".into();
        request["command"] = command.into();
        request["args"] = args;
        if request["timeout_ms"].is_null() {
            request["timeout_ms"] = 60_000.into();
        }
        self.begin(request)
    }

    /// Makes a call, which must succeed.
    pub fn call(&self, command: &str, args: Value) -> Result<Value> {
        self.begin_call(command, args, json!({}))?.result()
    }

    /// Begins a live query.
    pub fn live(&self, command: &str, args: &Value) -> Result<Pending> {
        self.begin(json!({ "do": "live", "command": command, "args": args }))
    }

    /// Cancels a request.
    pub fn cancel(&self, pending: &Pending) -> Result<()> {
        self.write(&json!({ "id": pending.request["id"], "do": "cancel" }))
    }

    /// Ends the input, after which the client must close and let its program end.
    pub fn close(mut self) -> Result<()> {
        self.input.lock().unwrap().take();
        let ended = || self.process.try_wait().ok()?;
        let status = wait_for_value("the adapter's end", WAIT_TIMEOUT, ended)?;
        ensure!(status.success(), "the adapter ended with {status}");
        Ok(())
    }

    fn write(&self, request: &Value) -> Result<()> {
        let mut input = self.input.lock().unwrap();
        let input = input.as_mut().context("the input is closed")?;
        Ok(input.write_all(format!("{request}\n").as_bytes())?)
    }
}

impl Drop for Adapter {
    fn drop(&mut self) {
        // It may have ended; then there is nothing to end.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl Pending {
    /// Waits for the next line.
    pub fn next(&self) -> Result<Value> {
        let line = self.lines.recv_timeout(WAIT_TIMEOUT);
        line.with_context(|| format!("no answer to {}", self.request))
    }

    /// The result in the next line, which must not be an error.
    pub fn result(&self) -> Result<Value> {
        let mut line = self.next()?;
        let has_failed = line["error"].is_object() || line["rejected"].is_object();
        ensure!(!has_failed, "{} got {line}", self.request);
        Ok(line["result"].take())
    }

    /// The error in the next line.
    pub fn error(&self) -> Result<Value> {
        let mut line = self.next()?;
        ensure!(line["error"].is_object(), "{} got {line}", self.request);
        Ok(line["error"].take())
    }
}
