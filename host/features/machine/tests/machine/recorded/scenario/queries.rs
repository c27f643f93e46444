//! Declared queries, reads from an index alone, and the mistakes that fail the call of a strict plugin.

use super::Recorder;
use crate::passwords::sealed;

pub(super) fn record(log: &mut Recorder) {
    log.install("forum");
    log.calls(
        "forum.user 1 ada; forum.user 2 bob; forum.user 3 ADA; forum.follow 1 2; forum.follow 1 3;
         forum.post 10 2 50 true; forum.post 11 3 70 true; forum.post 12 2 70 true; forum.post 13 1 90 false;
         forum.post 14 9 1 true",
    );
    log.checkpoint();
    log.calls(
        "forum.feed 1 2; forum.feed-ids 1 9; forum.scored 2 0; forum.scored 2 0 70; forum.scores 2; forum.open;
         forum.leave 2; forum.feed 1 9",
    );
    // The next version is checked against the schema of the removed one.
    log.remove("forum", false);
    log.install("forum");
    log.calls("forum.scores 3");
    log.remove("forum", true);
    log.install("careless");
    for line in [
        "careless.sign-up ada first-secret",
        "careless.log-in ada wrong",
        r#"careless.peek false {"name":"ada","password":"first-secret"}"#,
        r#"careless.peek true {"name":"ada","password":"first-secret"}"#,
        "careless.join 1 ada",
        "careless.dissolve 1",
    ] {
        log.one(sealed(&log.rig, line));
    }
    log.remove("careless", true);
}
