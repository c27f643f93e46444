//! The guards of secrets, passwords and accounts. They also hold for a component that is not
//! strict, which a cluster's state or log can contain.

use hostd_machine::{Budget, Query, QueryTime};
use hostd_protocol::cluster_version::VERSION_GUARDS;
use hostd_protocol::rows::bulk::{Action as BulkAction, BulkChange, Staged, Stepped};
use hostd_protocol::rows::write::{Action, Edit};
use hostd_protocol::{Command, Outcome, RejectionCode};
use hostd_schema::Severity;

use super::cluster::Cluster;
use super::logins::{allow, token, works};
use crate::common::{Log, Rig, call, component, engine};
use crate::passwords::sealed;

/// A component with each occurrence of a text replaced by another of the same length.
fn patched(mut bytes: Vec<u8>, from: &str, to: &str) -> Vec<u8> {
    while let Some(at) = bytes
        .windows(from.len())
        .position(|it| it == from.as_bytes())
    {
        bytes[at..at + from.len()].copy_from_slice(to.as_bytes());
    }
    bytes
}

/// hostd ignores a property of the schema that it does not know.
pub(super) fn not_strict(component: Vec<u8>) -> Vec<u8> {
    patched(component, "strict", "Strict")
}

fn lenient() -> Vec<u8> {
    let careless = not_strict(component("tests/fixtures/careless"));
    patched(careless, "secret_reply", "Secret_reply")
}

fn cluster(component: Vec<u8>, cluster_version: u32) -> Cluster {
    let (log, mut rig) = (
        Log::bootstrapped(vec![component]).with_cluster_version(cluster_version),
        Rig::new(),
    );
    rig.follow(&log);
    let time = 2_000_000;
    let mut cluster = Cluster { rig, log, time };
    cluster
        .one(allow(&[
            "test admin",
            "admin admin",
            "default call careless.*",
        ]))
        .unwrap();
    cluster
}

fn run(cluster: &mut Cluster, line: &str) -> Outcome {
    cluster.one(sealed(&cluster.rig, line))
}

fn as_visitor(cluster: &mut Cluster, line: &str) -> Outcome {
    let mut command = call(line);
    if let Command::Call { principal, .. } = &mut command {
        *principal = "default".into();
    }
    cluster.one(command)
}

#[test]
fn a_component_that_is_not_strict_gets_the_guards_of_passwords() {
    for version in [VERSION_GUARDS - 1, VERSION_GUARDS] {
        let mut cluster = cluster(lenient(), version);
        run(&mut cluster, "sign-up ada first-secret").unwrap();
        let overwrite =
            |old| format!(r#"overwrite {{"name":"ada","password":"{old}"}} after-{old}"#);
        run(&mut cluster, &overwrite("first-secret")).unwrap();
        for line in [&overwrite("guess"), "reset ada third-secret false", "warn"] {
            let code = run(&mut cluster, line).err().map(|it| it.code);
            assert_eq!(
                code,
                (version == VERSION_GUARDS).then_some(RejectionCode::Trapped),
                "{line}"
            );
        }
    }
}

#[test]
fn a_visitor_gets_neither_a_stored_secret_nor_the_key_of_another_row() {
    for version in [VERSION_GUARDS - 1, VERSION_GUARDS] {
        let mut cluster = cluster(lenient(), version);
        run(&mut cluster, "describe ada owl").unwrap();
        let taken = as_visitor(&mut cluster, "describe bob owl").unwrap_err();
        assert_eq!(
            taken.message.contains("ada"),
            version < VERSION_GUARDS,
            "{taken}"
        );
        assert!(
            run(&mut cluster, "describe bob owl")
                .unwrap_err()
                .message
                .contains("ada")
        );
        let view = cluster.rig.machine.views().latest();
        for (principal, is_shown) in [("test", true), ("default", version < VERSION_GUARDS)] {
            let (claims, plugin, arguments) = (None, None, &[b"ada".to_vec().into()]);
            let query = Query {
                principal,
                claims,
                plugin,
                command: "profile",
                arguments,
            };
            let answer = view.query_at(QueryTime::UpTo(cluster.time), query, Budget::Full);
            let shown = format!("{:?}", answer.unwrap().map(|it| it.0));
            assert_eq!(shown.contains("sk-4711"), is_shown, "{shown}");
        }
    }
}

#[test]
fn logins_end_when_an_admin_deletes_or_replaces_their_accounts() {
    let mut cluster = cluster(component("tests/fixtures/careless"), VERSION_GUARDS);
    let [ada, bob] = ["ada", "bob"]
        .map(|name| token(run(&mut cluster, &format!("sign-up {name} first-secret"))));
    let edit = Edit {
        action: Action::Delete,
        plugin: "careless".into(),
        table: "users".into(),
        key: vec!["ada".into()],
        ..Edit::default()
    };
    let write = cluster
        .rig
        .machine
        .views()
        .latest()
        .tables()
        .write_of(&edit)
        .unwrap()
        .into();
    cluster
        .one(Command::Rows {
            principal: "admin".into(),
            write,
        })
        .unwrap();
    assert_eq!(
        [&ada, &bob].map(|it| works(&cluster.rig, it)),
        [false, true]
    );

    let step = |cluster: &mut Cluster, action| {
        let (plugin, once) = ("careless".into(), cluster.time.to_string());
        let change = Box::new(BulkChange {
            action,
            plugin,
            once,
        });
        let reply = cluster.one(Command::Bulk {
            principal: "admin".into(),
            change,
        });
        Stepped::from_reply(&reply.unwrap()).unwrap().revision
    };
    for (table, stays) in [("profiles", true), ("users", false)] {
        let tables = vec![Staged {
            table: table.into(),
            sequence: None,
        }];
        let id = step(
            &mut cluster,
            BulkAction::Begin {
                tables,
                content: [0; 16],
                total: 0,
            },
        );
        step(&mut cluster, super::stock::swap(id));
        assert_eq!(works(&cluster.rig, &bob), stays, "{table}");
    }
    let eve = token(run(&mut cluster, "sign-up eve first-secret"));
    assert!(works(&cluster.rig, &eve));
}

#[test]
fn a_counter_with_a_value_cannot_be_renamed_unnoticed() {
    let mut cluster = Cluster::new(vec![component("plugins/ticket")]);
    let renamed = patched(component("plugins/ticket"), "Counter next", "Counter text");
    let renamed = engine().compile(&renamed).unwrap();
    let breaking = |cluster: &Cluster| -> Vec<_> {
        let report = cluster
            .rig
            .machine
            .views()
            .latest()
            .plugins()
            .check_upgrade(&renamed)
            .unwrap();
        report
            .of(Severity::Breaks)
            .map(|it| it.place.clone())
            .collect()
    };
    assert_eq!(breaking(&cluster), [""; 0]);
    cluster.call("ticket").unwrap();
    assert_eq!(breaking(&cluster), ["Counter next"]);
}
