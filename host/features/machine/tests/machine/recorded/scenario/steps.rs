//! Each kind of step of a migration with a write beside it, a project that lacks steps, and the way back.

use books::{Change, Kind, Model, Project, Version, Write};
use hostd_protocol::migration::{MigrationChange, UpgradeOptions};

use super::Recorder;
use crate::plugins_live::accounting::migration;
use crate::plugins_live::cluster::{digest, upload};
use crate::plugins_live::steps::{call, losing, rollback};

fn activate(log: &mut Recorder, version: &Version, options: UpgradeOptions) -> bool {
    let component = version.component();
    log.batch(upload(&component));
    let change = MigrationChange::activate(digest(&component), true, options);
    log.one(migration(change)).is_ok()
}

pub(super) fn record(log: &mut Recorder) {
    let (mut model, mut versions) = (Model::default(), vec![Project::default().version(0)]);
    log.activate(&versions[0].component());
    let kinds = [
        Kind::ScaleForGood,
        Kind::Scale,
        Kind::Fix,
        Kind::RenameField,
        Kind::RenameTable,
        Kind::Fill,
        Kind::Seed,
        Kind::LookUp,
    ];
    for (id, kind) in kinds.into_iter().enumerate() {
        let write = |log: &mut Recorder, write| {
            assert!(log.one(call(model.arguments(&versions[id], write))).is_ok());
        };
        write(log, Write::Account(0, 4, 1));
        write(log, Write::Order(1, 4));
        let mut project = model.project.clone();
        project.0.push(Change { id, table: 0, kind });
        let next = project.version(id as u32 + 1);
        assert!(activate(log, &next, UpgradeOptions::default()));
        write(log, Write::Account(0, 4, 2));
        log.work();
        model.project = project;
        versions.push(next);
    }
    assert!(!activate(log, &versions[7], UpgradeOptions::default()));
    for version in versions[1..8].iter().rev() {
        assert!(activate(log, version, losing(rollback())));
        log.work();
    }
    assert!(!activate(log, &versions[0], rollback()));
    log.remove("books", true);
}
