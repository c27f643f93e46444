//! Keeps what plugins serve out of the node's origin, where the dashboard has an admin's login.

use hyper::header::{CONTENT_SECURITY_POLICY, HeaderMap, HeaderValue, REFERRER_POLICY, VARY};

use crate::refused::Refused;

/// Path of the routes of plugins; the name of the plugin follows.
pub(super) const APP: &str = "/app/";

/// A document has an origin of its own. It shows, but has no scripts, forms, frames or automatic navigation.
const POLICY: HeaderValue = HeaderValue::from_static(
    "sandbox allow-downloads; default-src 'none'; img-src * data:; media-src * data:; font-src * data:; \
     style-src * 'unsafe-inline'",
);

/// Adds the headers that every answer under [`APP`] has.
pub(super) fn confine(answer: &mut HeaderMap) {
    answer.insert(CONTENT_SECURITY_POLICY, POLICY);
    // The URL of an attachment is often all that protects it.
    answer.insert(REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
    // A route may let caches keep its answer. These headers decide whether a login counts, and whether a script is refused.
    answer.append(
        VARY,
        HeaderValue::from_static("Origin, Sec-Fetch-Site, Sec-Fetch-Dest"),
    );
}

/// Refuses to serve code to a page of the node's origin. A script runs under the policy of the page that loads it, and the
/// dashboard's `'self'` includes [`APP`]. It cannot name a path instead, because a proxy may hide the node's URL.
pub(super) fn refuse_scripts(request: &HeaderMap) -> Result<(), Refused> {
    let header = |name| request.get(name).map_or(&[][..], HeaderValue::as_bytes);
    let destination = header("sec-fetch-dest");
    let is_code = destination == b"script" || destination.ends_with(b"worker");
    if request.contains_key("service-worker")
        || (is_code && header("sec-fetch-site") == b"same-origin")
    {
        return Err(Refused::forbidden(
            "what a plugin serves cannot run as a script in this origin; deploy scripts with the pages of a site",
        ));
    }
    Ok(())
}
