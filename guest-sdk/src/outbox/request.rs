//! Builds a request, and adds it to the outbox.

use core::fmt::{self, Display, Write as _};
use core::marker::PhantomData;

use super::{AsContext, Handler, ToJson};
use crate::bindings::hostd::plugin::outbox;
use crate::{Context, plugin};

impl Context {
    /// An endpoint that an operator has added for this plugin, to [send requests](crate::outbox) to it.
    pub fn endpoint<'ctx>(&'ctx self, name: &'ctx str) -> Endpoint<'ctx> {
        Endpoint {
            name,
            context: PhantomData,
        }
    }
}

/// A service in the outside world, from [`Context::endpoint`].
///
/// Each method begins a request. Its `path` is appended to the endpoint's URL as it is: it is empty, or begins with `/` or
/// `?`. Add text that comes from clients with [`Request::segment`] and [`Request::query`].
#[derive(Clone, Copy, Debug)]
#[must_use = "an endpoint sends nothing by itself"]
pub struct Endpoint<'ctx> {
    name: &'ctx str,
    context: PhantomData<&'ctx Context>,
}

impl<'ctx> Endpoint<'ctx> {
    /// Begins a `GET` request.
    pub fn get(self, path: impl AsRef<str>) -> Request<'ctx> {
        self.request("GET", path.as_ref())
    }

    /// Begins a `HEAD` request.
    pub fn head(self, path: impl AsRef<str>) -> Request<'ctx> {
        self.request("HEAD", path.as_ref())
    }

    /// Begins a `POST` request.
    pub fn post(self, path: impl AsRef<str>) -> Request<'ctx> {
        self.request("POST", path.as_ref())
    }

    /// Begins a `PUT` request.
    pub fn put(self, path: impl AsRef<str>) -> Request<'ctx> {
        self.request("PUT", path.as_ref())
    }

    /// Begins a `PATCH` request.
    pub fn patch(self, path: impl AsRef<str>) -> Request<'ctx> {
        self.request("PATCH", path.as_ref())
    }

    /// Begins a `DELETE` request.
    pub fn delete(self, path: impl AsRef<str>) -> Request<'ctx> {
        self.request("DELETE", path.as_ref())
    }

    fn request(self, method: &'static str, path: &str) -> Request<'ctx> {
        let (path, query) = path.split_once('?').unwrap_or((path, ""));
        Request {
            endpoint: self,
            method,
            path: path.to_owned(),
            query: query.to_owned(),
            headers: Vec::new(),
            content_type: None,
            body: Vec::new(),
            ordering_key: Vec::new(),
        }
    }
}

/// A request in the making. [`then`](Self::then) or [`send`](Self::send) adds it to the outbox.
///
/// These two end the command, without any effect, if the endpoint does not exist or is not for this plugin, if its backlog
/// is full, or if the request is malformed or too large.
///
/// ```compile_fail
/// #![deny(unused_must_use)]
/// # use hostd_sdk::prelude::*;
/// fn ping(ctx: &Context) {
///     ctx.endpoint("monitor").post("/ping"); // it is never sent
/// }
/// ```
#[must_use = "a request is sent only by `.then(handler, &context)` or `.send()`"]
pub struct Request<'ctx> {
    endpoint: Endpoint<'ctx>,
    method: &'static str,
    path: String,
    /// Without the question mark.
    query: String,
    headers: Vec<(String, String)>,
    /// That of the body, unless a header names another.
    content_type: Option<&'static str>,
    body: Vec<u8>,
    ordering_key: Vec<u8>,
}

/// Leaves out path, headers and body, which may be secrets.
impl fmt::Debug for Request<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Request({} to {})", self.method, self.endpoint.name)
    }
}

impl Request<'_> {
    /// Appends `/` and one percent-encoded segment to the path, so that the text cannot lead anywhere else:
    /// `get("/users").segment(name).segment("orders")`.
    ///
    /// # Panics
    /// If the text is empty, `.` or `..`, which fails the command. No encoding makes a segment of these.
    pub fn segment(mut self, text: impl Display) -> Self {
        let text = text.to_string();
        assert!(
            !matches!(text.as_str(), "" | "." | ".."),
            "a segment of a path cannot be empty, '.' or '..'"
        );
        if !self.path.ends_with('/') {
            self.path.push('/');
        }
        percent_encode(&text, &mut self.path);
        self
    }

    /// Appends `name=value` to the query, percent-encoded.
    pub fn query(mut self, name: &str, value: impl Display) -> Self {
        append_pair(name, &value.to_string(), &mut self.query);
        self
    }

    /// Adds a header. It is stored in the cluster, so leave credentials to the endpoint's secret headers.
    pub fn header(mut self, name: &str, value: impl Display) -> Self {
        self.headers
            .push((name.to_ascii_lowercase(), value.to_string()));
        self
    }

    /// Sets the body. Name its type with the header `Content-Type`.
    pub fn body(self, bytes: impl Into<Vec<u8>>) -> Self {
        self.with_body(None, bytes.into())
    }

    /// Sets the body to plain text.
    pub fn text(self, text: impl Into<String>) -> Self {
        self.with_body(Some("text/plain; charset=utf-8"), text.into().into_bytes())
    }

    /// Sets the body to the fields of an HTML form, as `application/x-www-form-urlencoded`.
    pub fn form(self, fields: impl IntoIterator<Item = (impl AsRef<str>, impl Display)>) -> Self {
        let mut form = String::new();
        for (name, value) in fields {
            append_pair(name.as_ref(), &value.to_string(), &mut form);
        }
        self.with_body(Some("application/x-www-form-urlencoded"), form.into_bytes())
    }

    /// Sets the body to JSON. It needs the SDK's feature `serde`.
    ///
    /// # Panics
    /// If the value has no JSON form, such as a map with compound keys. That fails the command.
    pub fn json(self, value: &(impl ToJson + ?Sized)) -> Self {
        let json = value.to_json_body();
        let json = json
            .expect("the body has a JSON form; use a Vec of pairs for a map with compound keys");
        self.with_body(Some("application/json"), json)
    }

    fn with_body(mut self, content_type: Option<&'static str>, body: Vec<u8>) -> Self {
        (self.content_type, self.body) = (content_type, body);
        self
    }

    /// Sends it only when this plugin's earlier requests to the endpoint with the same key have ended. Other requests go in
    /// parallel, in any order. An empty key is the same as none.
    pub fn ordered_by(mut self, key: impl AsRef<[u8]>) -> Self {
        self.ordering_key = key.as_ref().to_vec();
        self
    }

    /// Adds it to the outbox. When it ends, `handler` gets `context` and the response. The context is not sent.
    pub fn then<C>(self, handler: Handler<C>, context: &(impl AsContext<C> + ?Sized)) {
        self.add(handler.name, &context.to_context());
    }

    /// Adds it to the outbox, without a handler. If it does not end with a status 2xx, hostd keeps it as a failed request,
    /// which an operator can send again.
    pub fn send(self) {
        self.add("", &[]);
    }

    fn add(mut self, handler: &str, context: &[u8]) {
        self.complete();
        plugin::import_typed();
        outbox::send(outbox::Request {
            endpoint: self.endpoint.name,
            method: self.method,
            path: &self.path,
            headers: &self.headers.iter().collect::<Vec<_>>(),
            body: &self.body,
            ordering_key: &self.ordering_key,
            handler,
            context,
        });
    }

    /// Moves the query into the path, and the body's type into the headers.
    fn complete(&mut self) {
        const CONTENT_TYPE: &str = "content-type";
        if !self.query.is_empty() {
            self.path.extend(["?", &self.query]);
        }
        if let Some(usual) = self.content_type
            && !self.headers.iter().any(|(name, _)| name == CONTENT_TYPE)
        {
            self.headers
                .push((CONTENT_TYPE.to_owned(), usual.to_owned()));
        }
    }
}

fn append_pair(name: &str, value: &str, out: &mut String) {
    if !out.is_empty() {
        out.push('&');
    }
    percent_encode(name, out);
    out.push('=');
    percent_encode(value, out);
}

/// Encodes all but the unreserved characters of RFC 3986, section 2.3.
fn percent_encode(text: &str, out: &mut String) {
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            out.push(char::from(byte));
        } else {
            // Writing to a string cannot fail.
            let _ = write!(out, "%{byte:02X}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn completed(
        build: fn(Endpoint<'_>) -> Request<'_>,
    ) -> (String, Vec<(String, String)>, String) {
        let ctx = Context::new();
        let mut request = build(ctx.endpoint("shop"));
        request.complete();
        (
            request.path,
            request.headers,
            String::from_utf8(request.body).unwrap(),
        )
    }

    #[test]
    fn text_of_clients_stays_in_its_segment_or_parameter() {
        let (path, ..) = completed(|shop| {
            let request = shop
                .get("/users/?v=1")
                .query("q", "a&b=c #")
                .segment("../é?%");
            request.segment(7)
        });
        assert_eq!(path, "/users/..%2F%C3%A9%3F%25/7?v=1&q=a%26b%3Dc%20%23");
    }

    #[test]
    #[should_panic(expected = "cannot be empty")]
    fn a_segment_cannot_name_the_parent() {
        completed(|shop| shop.delete("/users").segment(".."));
    }

    #[test]
    fn a_body_has_its_type_unless_a_header_names_another() {
        let typed = |ty: &str, body: &str| {
            (
                String::new(),
                vec![("content-type".into(), ty.into())],
                body.to_owned(),
            )
        };
        assert_eq!(
            completed(|shop| shop.post("").text("x").json(&[1, 2])),
            typed("application/json", "[1,2]")
        );
        assert_eq!(
            completed(|shop| shop.post("").form([("a b", "+"), ("c", "")])),
            typed("application/x-www-form-urlencoded", "a%20b=%2B&c=")
        );
        assert_eq!(
            completed(|shop| shop.post("").header("Content-Type", "text/csv").text("a,b")),
            typed("text/csv", "a,b")
        );
    }
}
