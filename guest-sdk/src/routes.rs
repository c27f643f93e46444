//! The answer of a route. It must not know requests: hostd makes a command's arguments of them.

use crate::describe::CommandInfo;
use crate::encoded_reply::encoded_as_record;
use crate::outbox::ToJson;
use crate::schema::{Field, Type, Types, answers};
use crate::{IntoReply, Record, ReplyBuffer, Result, Value};

/// The header that sets or clears the cookie of a login.
const LOGIN: &str = "hostd-login";

/// The reply of a command with a `route` that chooses its status, headers and bytes. Other replies are sent as JSON.
///
/// ```no_run
/// use hostd_sdk::HttpResponse;
/// use hostd_sdk::prelude::*;
///
/// struct Photos;
///
/// #[plugin]
/// impl Photos {
///     /// Returns a photo, or 404.
///     #[read(route = "GET /photos/{id}")]
///     fn photo(view: &View, id: u64) -> Option<HttpResponse> {
///         let photo = view.map::<u64, Vec<u8>>("photos").get(&id)?;
///         Some(HttpResponse::bytes("image/png", photo).with_header("cache-control", "max-age=60"))
///     }
/// }
/// # fn main() {}
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Record)]
pub struct HttpResponse {
    /// The status code.
    pub status: u16,
    /// The names and values of headers.
    pub headers: Vec<(String, String)>,
    /// The body.
    pub body: Vec<u8>,
}

impl HttpResponse {
    /// A status without headers and body.
    pub fn status(status: u16) -> Self {
        Self {
            status,
            headers: Vec::new(),
            body: Vec::new(),
        }
    }

    /// 200 with a body of this content type.
    pub fn bytes(content_type: impl Into<String>, body: impl Into<Vec<u8>>) -> Self {
        Self {
            body: body.into(),
            ..Self::status(200).with_header("content-type", content_type)
        }
    }

    /// 200 with plain text.
    pub fn text(text: impl Into<String>) -> Self {
        Self::bytes("text/plain; charset=utf-8", text.into())
    }

    /// 200 with JSON. It needs the SDK's feature `serde`.
    ///
    /// # Panics
    /// If the value has no JSON form, such as a map with compound keys. That fails the command.
    #[track_caller]
    pub fn json(value: &(impl ToJson + ?Sized)) -> Self {
        let json = value.to_json_body();
        let json = json
            .expect("the body has a JSON form; use a Vec of pairs for a map with compound keys");
        Self::bytes("application/json", json)
    }

    /// 303, after which a browser asks for `location` with GET.
    pub fn redirect(location: impl Into<String>) -> Self {
        Self::status(303).with_header("location", location)
    }

    /// Replaces the status.
    #[must_use]
    pub fn with_status(self, status: u16) -> Self {
        Self { status, ..self }
    }

    /// Sets a header, in place of any with this name. To repeat one, push it to [`Self::headers`].
    #[must_use]
    pub fn with_header(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        set_header(&mut self.headers, name.into(), value.into());
        self
    }

    /// Puts the token of a login into the site's cookie. `None` clears the cookie.
    #[must_use]
    pub fn with_login(self, token: Option<&str>) -> Self {
        self.with_header(LOGIN, token.unwrap_or_default())
    }
}

fn set_header(headers: &mut Vec<(String, String)>, name: String, value: String) {
    headers.retain(|(other, _)| !other.eq_ignore_ascii_case(&name));
    headers.push((name, value));
}

/// The reply of a route that sets headers, or chooses one of its declared statuses. hostd sends the body as JSON.
///
/// A route that only needs another status declares `status = 201`, and returns its body as it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TypedResponse<T> {
    status: Option<u16>,
    headers: Vec<(String, String)>,
    body: T,
}

impl<T> TypedResponse<T> {
    /// A response with the route's first status. The body `()` is empty.
    pub fn new(body: T) -> Self {
        Self {
            status: None,
            headers: Vec::new(),
            body,
        }
    }

    /// Chooses another of the route's statuses, as in `status = [200, 201]`.
    #[must_use]
    pub fn with_status(mut self, status: u16) -> Self {
        self.status = Some(status);
        self
    }

    /// Sets a header, in place of any with this name.
    #[must_use]
    pub fn with_header(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        set_header(&mut self.headers, name.into(), value.into());
        self
    }

    /// Puts the token of a login into the site's cookie. `None` clears the cookie.
    #[must_use]
    pub fn with_login(self, token: Option<&str>) -> Self {
        self.with_header(LOGIN, token.unwrap_or_default())
    }
}

impl<T: IntoReply> IntoReply for TypedResponse<T> {
    encoded_as_record!(status, headers, body);

    fn into_reply(self, out: &mut ReplyBuffer) -> Result<()> {
        out.push_map(3);
        "status".into_reply(out)?;
        self.status.into_reply(out)?;
        "headers".into_reply(out)?;
        self.headers.into_reply(out)?;
        "body".into_reply(out)?;
        self.body.into_reply(out)
    }

    fn reply_type(types: &mut Types) -> Type {
        answers::envelope(types);
        // The headers can have a login's token.
        let headers = Field {
            secret: true,
            ..Field::new("headers", Vec::<(String, String)>::reply_type(types))
        };
        Type::Record(vec![
            Field::new("status", Option::<u16>::reply_type(types)),
            headers,
            Field::new("body", T::reply_type(types)),
        ])
    }
}

/// The types with which a schema begins. hostd knows [`HttpResponse`] by its name, so a plugin's own type must not take
/// that name first.
pub(crate) fn reserved_types(groups: &[&[CommandInfo]]) -> Types {
    let (mut replies, mut reserved) = (Types::new(), Types::new());
    for command in groups.iter().copied().flatten() {
        (command.reply)(&mut replies);
    }
    if replies.contains::<HttpResponse>() {
        HttpResponse::value_type(&mut reserved);
    }
    reserved
}
