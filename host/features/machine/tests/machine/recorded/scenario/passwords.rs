//! Values that a node has made of passwords, and values that only look like them.

use hostd_protocol::rows::write::{Expect, Purpose, Step};
use serde_json::json;

use super::Recorder;
use crate::common::call;
use crate::passwords::sealed;

/// The hash of `old-secret`.
const BCRYPT: &str = "$2b$04$gkFSfj/u35wxUMrHPRMrUuxfPm4mzaPtES2SwmSugwWmgF126PjKa";

pub(super) fn record(log: &mut Recorder) {
    log.install("passwords");
    for hash in ["too_short", BCRYPT] {
        let import = Purpose::Import(Step {
            total: 1,
            ..Step::default()
        });
        let row = json!({"id": 2, "email": "bob", "password": hash});
        log.write_rows(["passwords", "users"], import, Expect::Any, [row]);
    }
    for line in [
        r#"passwords.sign-up {"id":1,"email":"ada","password":"first-secret"}"#,
        "passwords.log-in ada first-secret",
        "passwords.log-in ada wrong",
        "passwords.log-in bob old-secret",
        "passwords.log-in bob old-secret",
    ] {
        log.one(call(line));
        log.one(sealed(&log.rig, line));
    }
    log.remove("passwords", true);
    log.install("careless");
    for line in [
        "careless.sign-up ada first-secret",
        "careless.reset ada other-secret false",
        "careless.reset ada other-secret true",
    ] {
        log.one(sealed(&log.rig, line));
    }
    log.remove("careless", true);
}
