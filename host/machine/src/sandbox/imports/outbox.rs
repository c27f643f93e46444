//! The import `wit/outbox.wit`. Requests are rows of the state, so a rejected command sends none.

use hostd_protocol::outbox::{self, Header, HttpResponse};
use wasmtime::component::{ComponentType, Linker, Lower};

use crate::sandbox::host::HostState;

pub(in crate::sandbox) const INTERFACE: &str = "hostd:plugin/outbox@0.1.0";

#[derive(ComponentType, Lower)]
#[component(record)]
pub(in crate::sandbox) struct Response {
    status: u16,
    headers: Vec<Header>,
    body: Vec<u8>,
    truncated: bool,
}

#[derive(ComponentType, Lower)]
#[component(record)]
pub(in crate::sandbox) struct Undelivered {
    code: &'static str,
    message: String,
}

impl Response {
    /// The size of what a plugin is given.
    pub(in crate::sandbox) fn bytes(&self) -> usize {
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

pub(super) fn add(_linker: &mut Linker<HostState>) -> wasmtime::Result<()> {
    Ok(())
}
