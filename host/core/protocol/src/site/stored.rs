//! The encoding of a [`Site`]. It was released without rules, so these are an empty file with a hidden name, whose content type
//! has their JSON. A site without rules keeps its bytes and its digest.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};

use super::{Content, File, Rules, Site};

/// No deploy uploads a file with such a name.
const RULES: &str = "/.hostd-rules";

#[derive(Serialize, Deserialize)]
pub(super) struct Stored {
    api: String,
    files: BTreeMap<String, File>,
}

fn as_file(rules: &Rules) -> File {
    File {
        content_type: STANDARD.encode(serde_json::to_vec(rules).expect("rules are JSON")),
        is_immutable: false,
        plain: Content {
            bytes: 0,
            pieces: Vec::new(),
        },
        gzip: None,
        brotli: None,
    }
}

impl From<Site> for Stored {
    fn from(mut site: Site) -> Self {
        if site.rules != Rules::default() {
            site.files.insert(RULES.to_owned(), as_file(&site.rules));
        }
        Self {
            api: site.api,
            files: site.files,
        }
    }
}

impl From<Stored> for Site {
    /// Anything but valid rules that encode to the same bytes stays a file, as it is for an older hostd.
    fn from(Stored { api, mut files }: Stored) -> Self {
        let rules = files.get(RULES).and_then(|file| {
            let json = STANDARD.decode(&file.content_type).ok()?;
            let rules: Rules = serde_json::from_slice(&json).ok()?;
            let is_exact = rules != Rules::default() && as_file(&rules) == *file;
            (is_exact && rules.check(&api).is_ok()).then_some(rules)
        });
        if rules.is_some() {
            files.remove(RULES);
        }
        Self {
            api,
            files,
            rules: rules.unwrap_or_default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec;

    #[test]
    fn rules_keep_the_released_encoding() {
        let mut site = Site::new("/api");
        assert_eq!(codec::encode(&site), b"\x04/api\0");
        site.rules.fallback = Some(("/200.html".into(), 200));
        let bytes = codec::encode(&site);
        assert_eq!(postcard::from_bytes::<Site>(&bytes).unwrap(), site);
        let (_, files): (String, BTreeMap<String, File>) = postcard::from_bytes(&bytes).unwrap();
        assert!(files.contains_key(RULES));

        site.rules.headers = vec![("/*".into(), "x-a".into(), "1\r\nx-b: 2".into())];
        let unchecked: Site = postcard::from_bytes(&codec::encode(&site)).unwrap();
        assert_eq!(unchecked.rules, Rules::default());
    }
}
