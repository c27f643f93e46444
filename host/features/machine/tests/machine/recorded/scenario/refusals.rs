//! Arguments that would lose something, raw writes to tables, and the clearing of kept rows.

use hostd_protocol::rows::bulk::{Action, LaterWrites};
use hostd_protocol::rows::write::{Expect, Purpose, Step};
use serde_json::json;

use super::Recorder;
use crate::plugins_live::stock::{begin, bulk, set_rate, swap};

pub(super) fn record(log: &mut Recorder) {
    log.install("stock");
    log.calls(
        r#"weigh 1e21 0.1; weigh 9007199254740993 0; weigh 0 16777217; pack {"weight":100000000000000000001};
           pack {"weight":1,"weight":2}; pack {"counts":[[1,1],["1",2]]}"#,
    );
    for rate in ["9007199254740992", "9007199254740993"] {
        log.one(set_rate(rate));
    }
    log.calls(
        "stock.item 1 1; raw-put \x06items\0\0\x15\x02; raw-delete \x08items\0\0; raw-put \x06other; raw-delete-from 7 9;
         raw-delete-from 0 1; raw-delete-from 0 99; stock.item 1 1",
    );
    let newest = |log: &Recorder| {
        let kept = log.rig.machine.views().latest().bulk().kept_rows();
        kept.last().unwrap().id
    };
    log.one(bulk(begin(), log.time));
    log.one(bulk(swap(newest(log)), log.time));
    let (id, later) = (newest(log), LaterWrites::Refuse);
    log.calls("stock.clear; stock.swap; stock@1.clear");
    log.one(bulk(Action::Revert { id, later }, log.time));
    log.calls("stock.swap");
    let import = Purpose::Import(Step {
        total: 1,
        ..Step::default()
    });
    let row = json!({"id": 2, "shelf": 1});
    log.write_rows(["stock", "items"], import, Expect::Any, [row]);
    log.calls("stock.clear");
    log.remove("stock", true);
}
