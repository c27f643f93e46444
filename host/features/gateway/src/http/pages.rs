//! The files of a site: finds the one that a request means, and sends it in the form that the client takes.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::stream;
use hostd_protocol::site::{Content, File, PIECE_BYTES, RESERVED, SPLAT, Site, below, splat};
use hyper::StatusCode;
use hyper::header::{
    ACCEPT, ACCEPT_ENCODING, ACCEPT_RANGES, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_LENGTH,
    CONTENT_RANGE, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG, HeaderMap, HeaderName, HeaderValue,
    RANGE, REFERRER_POLICY, VARY,
};
use hyper::http::request::Parts;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use super::answer::tag;
use super::app::response::wanted;
use crate::Service;
use crate::context::Shared;
use crate::refused::Refused;

/// It restricts no scripts, styles or connections: a site that wants to can declare a policy of its own.
const POLICY: &str = "object-src 'none'; base-uri 'self'; frame-ancestors 'self'";

/// What a redirect keeps of the text that it takes from a request's path.
const UNRESERVED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'/')
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

/// What a path means.
pub(super) enum Found<'a> {
    File(Page<'a>),
    /// A folder with an `index.html`, whose relative links need a slash after the path.
    Folder,
    /// No file, and the site has this page to say so.
    Missing(Page<'a>),
    /// With the value of `Location`.
    Redirect(StatusCode, String),
}

/// The file that answers a request.
#[derive(Clone, Copy)]
pub(super) struct Page<'a> {
    name: &'a str,
    file: &'a File,
    /// Whether it stands in for a file that the site lacks.
    is_fallback: bool,
}

/// Only the list of files is searched, so no path can lead elsewhere.
pub(super) fn find<'a>(site: &'a Site, request: &Parts) -> Option<Found<'a>> {
    let path = percent_decode_str(request.uri.path()).decode_utf8().ok()?;
    let mut redirects = site.rules.redirects.iter();
    if let Some((rest, target, status)) = redirects
        .find_map(|(pattern, target, status)| Some((splat(pattern, &path)?, target, status)))
    {
        let location = location(target, rest, request.uri.query())?;
        return Some(Found::Redirect(
            StatusCode::from_u16(*status).ok()?,
            location,
        ));
    }
    let page = |name: &str, is_fallback| {
        let (name, file) = site.files.get_key_value(name)?;
        Some(Page {
            name,
            file,
            is_fallback,
        })
    };
    let with = |end: &str| page(&format!("{path}{end}"), false);
    let file = match with("") {
        None if path.ends_with('/') => with("index.html"),
        None if with("/index.html").is_some() => return Some(Found::Folder),
        None => with(".html"),
        file => file,
    };
    let mut of_programs = RESERVED
        .into_iter()
        .chain([&*site.api, "/assets", "/.well-known"]);
    if file.is_some()
        || of_programs.any(|it| below(&path, it).is_some())
        || !is_navigation(&path, &request.headers)
    {
        return file.map(Found::File);
    }
    match &site.rules.fallback {
        Some((name, 200)) => page(name, true).map(Found::File),
        Some((name, _)) => page(name, true).map(Found::Missing),
        None => (page("/404.html", true).map(Found::Missing))
            .or_else(|| page("/index.html", true).map(Found::File)),
    }
}

/// Where a redirect leads. `None` if `rest`, which the client chooses, would lead it to another host or out of the target's folder.
fn location(target: &str, rest: &str, query: Option<&str>) -> Option<String> {
    let url = target.replace(SPLAT, &utf8_percent_encode(rest, UNRESERVED).to_string());
    if url.starts_with("//") || rest.split('/').any(|it| it == "..") {
        return None;
    }
    let (start, fragment) = url.split_at(url.find('#').unwrap_or(url.len()));
    Some(match query.filter(|it| !it.is_empty()) {
        Some(query) if start.contains('?') => format!("{start}&{query}{fragment}"),
        Some(query) => format!("{start}?{query}{fragment}"),
        None => url,
    })
}

/// Adds the headers whose pattern matches the request's path or the file's name. They replace the defaults.
fn add_declared(headers: &mut HeaderMap, site: &Site, page: Page<'_>, request: &Parts) {
    let path = percent_decode_str(request.uri.path()).decode_utf8_lossy();
    for (pattern, name, value) in &site.rules.headers {
        if splat(pattern, &path)
            .or(splat(pattern, page.name))
            .is_some()
            && let (Ok(name), Ok(value)) =
                (HeaderName::try_from(name), HeaderValue::try_from(value))
        {
            if name == VARY {
                headers.append(name, value);
            } else if name != CACHE_CONTROL || !page.is_fallback {
                // A cache that kept the fallback would hide the file that a later deploy brings.
                headers.insert(name, value);
            }
        }
    }
}

/// Whether a client wants a page. A script that got one would fail with a puzzling error.
fn is_navigation(path: &str, headers: &HeaderMap) -> bool {
    let header = |name: &str| headers.get(name).and_then(|it| it.to_str().ok());
    if let Some(mode) = header("sec-fetch-mode").filter(|_| header("sec-fetch-dest").is_some()) {
        return mode == "navigate";
    }
    match header(ACCEPT.as_str()) {
        // curl, and the programs that make previews of links.
        None | Some("*/*") => !path
            .rsplit('/')
            .next()
            .is_some_and(|name| name.contains('.')),
        Some(types) => types.contains("text/html"),
    }
}

/// No piece is read before the client takes it, so an answer to HEAD or a 304 reads none.
pub(super) fn send<S: Service>(
    shared: &Arc<Shared<S>>,
    site: &Site,
    page: Page<'_>,
    request: &Parts,
) -> Response {
    let file = page.file;
    let forms = [("br", &file.brotli), ("gzip", &file.gzip)].into_iter();
    let mut forms = forms.filter_map(|(coding, content)| Some((coding, content.as_ref()?)));
    let compressed = forms.find(|(coding, _)| {
        !request.headers.contains_key(RANGE) && accepts(&request.headers, coding)
    });
    let content = compressed.map_or(&file.plain, |it| it.1);
    let tag = tag(&[
        file.content_type.as_bytes(),
        b"\n",
        content.pieces.as_flattened(),
    ]);
    let (Ok(tag), Ok(kind), Ok(length)) = (
        HeaderValue::try_from(tag),
        HeaderValue::try_from(&file.content_type),
        usize::try_from(content.bytes),
    ) else {
        return Refused::misunderstood().into_response();
    };
    let range = wanted(request, &tag, length);
    if range.as_ref().is_some_and(Range::is_empty) {
        return (
            StatusCode::RANGE_NOT_SATISFIABLE,
            [(CONTENT_RANGE, format!("bytes */{length}"))],
        )
            .into_response();
    }
    let control = if file.is_immutable {
        "public, max-age=31536000, immutable"
    } else {
        "no-cache"
    };
    let fixed = [
        (CACHE_CONTROL, control),
        (ACCEPT_RANGES, "bytes"),
        (VARY, "Accept-Encoding"),
        (CONTENT_SECURITY_POLICY, POLICY),
        (REFERRER_POLICY, "strict-origin-when-cross-origin"),
    ];
    let fixed = fixed
        .into_iter()
        .chain(compressed.map(|it| (CONTENT_ENCODING, it.0)));
    let mut headers: HeaderMap = fixed
        .map(|(name, value)| (name, HeaderValue::from_static(value)))
        .collect();
    if page.is_fallback {
        // By these, `is_navigation` decides who gets it.
        let names = HeaderValue::from_static("Accept, Sec-Fetch-Mode, Sec-Fetch-Dest");
        headers.append(VARY, names);
    }
    add_declared(&mut headers, site, page, request);
    let sent = range.clone().unwrap_or(0..length);
    headers.extend([
        (ETAG, tag),
        (CONTENT_TYPE, kind),
        (CONTENT_LENGTH, sent.len().into()),
    ]);
    let body = body(Arc::clone(shared), content, sent);
    match range {
        None => (headers, body).into_response(),
        Some(Range { start, end }) => {
            let part = [(CONTENT_RANGE, format!("bytes {start}-{}/{length}", end - 1))];
            (StatusCode::PARTIAL_CONTENT, headers, part, body).into_response()
        }
    }
}

/// Sends the whole page, with the status 404.
pub(super) fn send_missing<S: Service>(
    shared: &Arc<Shared<S>>,
    site: &Site,
    page: Page<'_>,
    request: &Parts,
) -> Response {
    let mut whole = request.clone();
    whole.headers.remove(RANGE);
    let mut response = (StatusCode::NOT_FOUND, send(shared, site, page, &whole)).into_response();
    response.headers_mut().remove(ETAG);
    response
}

/// Whether `Accept-Encoding` lists a coding, with a weight above zero (RFC 9110, section 12.5.3).
fn accepts(headers: &HeaderMap, coding: &str) -> bool {
    let lines = headers
        .get_all(ACCEPT_ENCODING)
        .iter()
        .filter_map(|it| it.to_str().ok());
    lines.flat_map(|line| line.split(',')).any(|one| {
        let (name, weight) = one.split_once(';').unwrap_or((one, "q=1"));
        name.trim().eq_ignore_ascii_case(coding) && weight.contains(|it| matches!(it, '1'..='9'))
    })
}

fn body<S: Service>(shared: Arc<Shared<S>>, content: &Content, range: Range<usize>) -> Body {
    let starts = (0..).step_by(PIECE_BYTES);
    let pieces = content.pieces.iter().copied().zip(starts);
    let pieces: Vec<_> = pieces
        .filter(|(_, start)| *start < range.end && start + PIECE_BYTES > range.start)
        .collect();
    Body::from_stream(stream::iter(pieces.into_iter().map(
        move |(digest, start)| {
            let part = range.start.saturating_sub(start)..PIECE_BYTES.min(range.end - start);
            let piece = shared
                .service
                .site_piece(&digest)
                .filter(|it| it.len() >= part.end);
            let piece = piece.ok_or_else(|| io::Error::other("a piece of the file is gone"))?;
            Ok::<_, io::Error>(Bytes::from_owner(piece).slice(part))
        },
    )))
}
