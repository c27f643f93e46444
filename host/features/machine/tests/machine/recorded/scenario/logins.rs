//! Logins that are made, refused and ended, and cryptographic bytes.

use hostd_protocol::Command;
use hostd_protocol::logins::UserLogins;

use super::Recorder;

pub(super) fn record(log: &mut Recorder) {
    log.install("accounts");
    log.calls("enter 1 1; enter 2 3600; enter 2 3600; enter 3 3600; accounts.leave; hesitate; leave-all true");
    log.one(Command::EndLogins {
        principal: "admin".into(),
        logins: UserLogins {
            plugin: "accounts".into(),
            user: "2".into(),
        },
    });
    log.wake_after(2);
    log.checkpoint();
    log.remove("accounts", true);
    log.work();
    log.install("wasi");
    log.calls("wasi.draw; wasi.draw-bytes 100");
    log.remove("wasi", true);
}
