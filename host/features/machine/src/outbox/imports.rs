//! The import `wit/outbox.wit`, and the export `respond`. Requests are rows of the state, so a rejected command sends none.

use hostd_kernel::sandbox::errors::trapped;
use hostd_kernel::sandbox::host::{Interface, Store, charge};
use hostd_kernel::sandbox::{Finished, Handler, Instance, Task};
use hostd_protocol::cluster_version::VERSION_SHORT_KEYS;
use hostd_protocol::outbox::{self, Header, HttpRequest, HttpResponse, check_handler};
use hostd_protocol::{Rejection, RejectionCode, Revision};
use wasmtime::component::{ComponentType, Lift, Lower};

use crate::outbox::{Queue, rows};

/// Fuel for the rows of a request, and for each of its headers, beside that for its bytes. Fixed by the cluster version.
const REQUEST_FUEL: usize = 5_000;
const HEADER_FUEL: usize = 100;

/// The longest idempotency key that common payment services take. Fixed by the cluster version.
const KEY_CHARS_MAX: usize = 38;

#[derive(ComponentType, Lift)]
#[component(record)]
struct Request {
    endpoint: String,
    method: String,
    path: String,
    headers: Vec<Header>,
    body: Vec<u8>,
    #[component(name = "ordering-key")]
    ordering_key: Vec<u8>,
    handler: String,
    context: Vec<u8>,
}

impl Request {
    fn fuel(&self) -> usize {
        let texts = [&self.endpoint, &self.method, &self.path, &self.handler].map(String::len);
        let bytes = [&self.body, &self.ordering_key, &self.context].map(Vec::len);
        let headers = self.headers.iter();
        let headers = headers.map(|(name, value)| HEADER_FUEL + name.len() + value.len());
        REQUEST_FUEL + texts.into_iter().chain(bytes).chain(headers).sum::<usize>()
    }
}

#[derive(ComponentType, Lower)]
#[component(record)]
struct Response {
    status: u16,
    headers: Vec<Header>,
    body: Vec<u8>,
    truncated: bool,
}

#[derive(ComponentType, Lower)]
#[component(record)]
struct Undelivered {
    code: &'static str,
    message: String,
}

impl Response {
    /// The size of what a plugin is given.
    fn bytes(&self) -> usize {
        let headers = self.headers.iter();
        self.body.len()
            + headers
                .map(|(name, value)| name.len() + value.len())
                .sum::<usize>()
    }
}

impl From<HttpResponse> for Response {
    fn from(response: HttpResponse) -> Self {
        Self {
            status: response.status,
            headers: response.headers,
            body: response.body.into_vec(),
            truncated: response.truncated,
        }
    }
}

impl From<outbox::Undelivered> for Undelivered {
    fn from(undelivered: outbox::Undelivered) -> Self {
        Self {
            code: undelivered.code.as_str(),
            message: undelivered.message,
        }
    }
}

type RespondParameters = (String, Vec<u8>, Result<Response, Undelivered>);

/// The export `respond`.
pub(crate) const RESPOND: Handler =
    Handler::new::<RespondParameters>("respond", super::endpoints::has_requests);

/// Runs the handler of a request with its response.
pub(crate) fn respond(
    instance: &mut Instance,
    task: Box<Task>,
    request: &rows::Request,
    outcome: Result<HttpResponse, outbox::Undelivered>,
) -> Finished {
    let (handler, context) = (request.handler.clone(), request.context.to_vec());
    let outcome = outcome.map(Response::from).map_err(Undelivered::from);
    let bytes = handler.len() + context.len() + outcome.as_ref().map_or(0, Response::bytes);
    instance.handle::<RespondParameters>(
        task,
        "respond",
        (handler, context, outcome),
        bytes,
        || {
            let message = "this version of the plugin has no handlers for responses";
            Rejection::new(RejectionCode::NotFound, message)
        },
    )
}

pub(crate) fn add(interface: &mut Interface<'_>) -> wasmtime::Result<()> {
    interface.func_wrap("send", send)
}

fn send(mut store: Store<'_>, (mut asked,): (Request,)) -> wasmtime::Result<()> {
    charge(&mut store, asked.fuel())?;
    let (task, writes) = store.data_mut().scope.writable()?;
    if task.migrating {
        return Err(
            trapped("the plugin tried to send a request while its state is migrated").into(),
        );
    }
    for (name, _) in &mut asked.headers {
        name.make_ascii_lowercase();
    }
    let http = HttpRequest {
        method: asked.method,
        path: asked.path,
        headers: asked.headers,
        body: asked.body.into(),
        idempotency_key: String::new(),
    };
    http.check()?;
    check_handler(&asked.handler, &asked.context, &asked.ordering_key)?;
    let request = rows::Request {
        queued: 0,
        created: task.time.now(),
        plugin: task.plugin_name.to_string(),
        plugins_below: task.databases.next_number,
        database: task.databases.selected,
        handler: asked.handler,
        context: asked.context.into(),
        ordering_key: asked.ordering_key.into(),
        http,
        source: Some(task.attached().copied().unwrap_or_default()),
    };
    let Revision { index, position } = task.revision;
    let entry = task.generator.entry_fingerprint();
    let key = |id| {
        limited(
            format!("{index}-{position}-{id}-{entry:016x}"),
            task.cluster_version,
        )
    };
    let queue = Queue::new(&task.layers, writes, &asked.endpoint);
    Ok(queue.in_version(task.cluster_version).add(request, key)??)
}

/// An idempotency key, or 128 bits of its hash if it is too long. The log indexes of a restored cluster make it so at once.
fn limited(key: String, cluster_version: u32) -> String {
    if key.len() <= KEY_CHARS_MAX || cluster_version < VERSION_SHORT_KEYS {
        return key;
    }
    blake3::hash(key.as_bytes()).to_hex()[..32].to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_keys_are_hashed_from_version_13_on() {
        let length = |chars, version| limited("1".repeat(chars), version).len();
        assert_eq!(
            [length(38, 13), length(39, 13), length(39, 12)],
            [38, 32, 39]
        );
        assert_ne!(limited("1".repeat(39), 13), limited("1".repeat(40), 13));
    }
}
