//! Locations as people write them, and both stores.

mod directory;
mod s3;

use std::io;
use std::sync::mpsc;

use crate::{Location, Store, wait};

fn put(store: &dyn Store, path: &str) -> io::Result<()> {
    wait(store.put(path.into(), "content".into()))
}

fn list(store: &dyn Store, folder: &str, after: Option<&str>) -> io::Result<Vec<String>> {
    let (found, all) = mpsc::channel();
    let visit = move |path: &str, bytes| found.send(format!("{path} {bytes}")).unwrap();
    wait(store.list(folder.into(), after.map(String::from), Box::new(visit)))?;
    let mut all: Vec<_> = all.try_iter().collect();
    all.sort();
    Ok(all)
}

#[track_caller]
fn assert_every_request_fails(store: &dyn Store, expected: &str) {
    for error in [
        put(store, "c/log/1").unwrap_err(),
        list(store, "c", None).unwrap_err(),
        wait(store.get("c/log/1".into())).unwrap_err(),
        wait(store.delete(vec!["c/log/1".into()])).unwrap_err(),
        wait(store.folders()).unwrap_err(),
    ] {
        assert!(error.to_string().contains(expected), "{error}");
    }
}

#[test]
fn a_location_is_shown_in_one_way() {
    let relative = std::env::current_dir().unwrap().join("14:05");
    for (text, shown) in [
        ("/mnt//my backup/./é/", "/mnt/my backup/é"),
        ("14:05", relative.to_str().unwrap()),
        ("s3://bucket/", "s3://bucket"),
        ("s3://bucket/a b/c@d/", "s3://bucket/a b/c@d"),
        (
            "s3://b?region=auto&endpoint=http%3A%2F%2F[::1]:9/",
            "s3://b?endpoint=http://[::1]:9&region=auto",
        ),
    ] {
        let location: Location = text.parse().unwrap();
        assert_eq!(location.to_string(), shown);
        assert_eq!(shown.parse(), Ok(location));
    }
}

#[test]
fn a_wrong_location_is_refused_and_not_shown() {
    for (text, expected) in [
        ("", "expected a directory"),
        ("gs://bucket", "expected a directory"),
        ("s3:/bucket", "expected a directory"),
        ("https://id:hunter2@localhost", "expected a directory"),
        ("~/backup", "not expanded"),
        ("s3://", "bucket's name"),
        ("s3://localhost:9/bucket", "?endpoint="),
        ("s3://id:hunter2/x@bucket", "keys do not belong"),
        ("s3://b/a/../c", "the prefix"),
        ("s3://b?secret=hunter2", "options are"),
        ("s3://b?endpoint=localhost:9", "an endpoint is"),
        ("s3://b?endpoint=http://localhost:99999", "an endpoint is"),
        (
            "s3://b?endpoint=http://id:hunter2@localhost:9",
            "without keys",
        ),
    ] {
        let error = text.parse::<Location>().unwrap_err();
        assert!(
            error.contains(expected) && !error.contains("hunter2"),
            "{text}: {error}"
        );
    }
}
