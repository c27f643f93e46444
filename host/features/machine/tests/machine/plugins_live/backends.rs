//! What a plugin with logins or new kinds of routes may declare. No SDK writes all of these declarations.

use hostd_protocol::Outcome;
use hostd_protocol::cluster_version::VERSION_LOGINS;
use wit_component::{StringEncoding, embed_component_metadata};

use super::cluster::Cluster;
use crate::common::{Log, Rig};

const LOGINS: &str = r#"(import "hostd:plugin/logins@0.1.0" "log-out" (func))"#;

/// Installs a plugin whose only command has a route with these further properties.
fn install(cluster_version: u32, imports: &str, databases: u32, properties: &str) -> Outcome {
    let words = |at: u32, words: &[usize]| {
        let bytes = words
            .iter()
            .flat_map(|word| u32::try_from(*word).unwrap().to_le_bytes());
        let text: Vec<_> = bytes.map(|byte| format!("\\{byte:02x}")).collect();
        format!(r#"(data (i32.const {at}) "{}")"#, text.concat())
    };
    let schema = format!(
        r#"{{"commands":[{{"name":"app","writes":true,"reply":"unit","route":{{"method":"POST","path":"/a"{properties}}}}}]}}"#
    );
    let data = [
        words(128, &[64, 3, 67, 5, 64, 3, 1, 0, 0, 0, 0, 0, 256, 1]),
        words(256, &[64, 3, 1, 0, 0, 64, 3]),
        words(384, &[1_024, schema.len()]),
    ]
    .concat();
    let text = format!(
        r#"{imports} (import "hostd:plugin/typed@0.1.0" "require" (func)) (import "hostd:plugin/triggers@0.1.0" "require" (func))
        (memory (export "memory") 1) (data (i32.const 64) "app1.0.0") (data (i32.const 1024) {schema:?}) {data}
        (func (export "cabi_realloc") (param i32 i32 i32 i32) (result i32) (i32.const 512))
        (func (export "describe") (result i32) (i32.const 128))
        (func (export "schema") (result i32) (i32.const 384))
        (func (export "database-count") (result i32) (i32.const {databases}))
        (func (export "watched") (export "waiting-commands") (export "take-result") (export "shared-buffer") (export "resets-memory")
            (result i32) (i32.const 0))
        (func (export "initialize") (param i32)) (func (export "encode-replies"))
        (func (export "call-packed") (param i32 i32 i32) (result i32) unreachable)
        (func (export "call-in-buffer") (param i32 i32) (result i32) unreachable)
        (func (export "apply") (export "query") (param i32 i32 i32 i32) (result i32) unreachable)
        (func (export "wake") (param i32 i32) (result i32) unreachable)
        (func (export "migrate") (param i32 i32 i32) (result i32) unreachable)
        (func (export "migrate-key") (param i32 i32 i32 i32 i32) (result i32) unreachable)
        (func (export "respond") (param i32 i32 i32 i32 i32 i32 i32 i32 i32 i32 i32) (result i32) unreachable)"#
    );
    let mut module = wat::parse_str(text).unwrap();
    let (resolve, world) = hostd_plugin_build::wit::for_exports(&module).unwrap();
    embed_component_metadata(&mut module, &resolve, world, StringEncoding::UTF8, false).unwrap();
    let log = Log::bootstrapped(Vec::new()).with_cluster_version(cluster_version);
    let mut rig = Rig::new();
    rig.follow(&log);
    let time = 1_000_000_000;
    Cluster { rig, log, time }.upgrade(&hostd_plugin_build::componentize(&module).unwrap())
}

#[test]
fn a_plugin_has_logins_or_several_databases() {
    install(VERSION_LOGINS, LOGINS, 1, "").unwrap();
    install(VERSION_LOGINS, "", 2, "").unwrap();
    let refused = install(VERSION_LOGINS, LOGINS, 2, "").unwrap_err();
    assert!(
        refused.message.contains("must have one database"),
        "{refused}"
    );
}

#[test]
fn an_older_cluster_refuses_each_new_property_of_a_route_as_an_unknown_one() {
    let older = |properties: &str| install(VERSION_LOGINS - 1, "", 1, properties);
    older("").unwrap();
    let unknown = older(r#","unknown":1"#).unwrap_err();
    for property in [
        r#""login_token":false"#,
        r#""login_token":true"#,
        r#""envelope":false"#,
        r#""statuses":[]"#,
        r#""rejections":[]"#,
        r#""style":[]"#,
        r#""style":["milliseconds"]"#,
    ] {
        assert_eq!(
            older(&format!(",{property}")),
            Err(unknown.clone()),
            "{property}"
        );
    }
}
