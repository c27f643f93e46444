//! Calls, replies and rows pass through a plugin's shared buffer if they fit, and around it otherwise.

use hostd_protocol::{Outcome, RejectionCode, Reply, json::of_reply};
use serde_json::json;
use wit_component::{StringEncoding, embed_component_metadata};

use super::cluster::Cluster;
use crate::common::{Log, Rig, code, component};

#[test]
fn data_of_each_size_around_that_of_the_buffer_stay_whole() {
    let mut cluster = Cluster::new(vec![component("tests/fixtures/posts")]);
    for size in 1_950..2_110 {
        let (slug, label) = ("s".repeat(2_000), "l".repeat(size));
        let mut post = json!({"id": 1, "slug": slug, "score": 0.5, "labels": [label]});
        cluster.call(&format!("put {post}")).unwrap();
        cluster.call("renumber 1 2").unwrap();
        let duplicate = cluster.call(&format!("put {post}"));
        assert_eq!(
            code(&duplicate),
            &RejectionCode::Rejected("duplicate".into())
        );
        post["id"] = 2.into();
        assert_eq!(of_reply(&cluster.rig.query("get 2").unwrap()), post);
        cluster.call("delete 2").unwrap();
    }
}

/// Calls a plugin with one page of memory, and a buffer at `address`. Its `call-packed` replies ok. Its `call-in-buffer` leaves
/// zeros, of which nine are the reply nil, and returns `size`.
fn outcome(cluster_version: u32, (address, bytes): (u32, u32), size: u32) -> Outcome {
    let words = |at: u32, words: &[u32]| {
        let bytes = words.iter().flat_map(|word| word.to_le_bytes());
        let text: Vec<_> = bytes.map(|byte| format!("\\{byte:02x}")).collect();
        format!(r#"(data (i32.const {at}) "{}")"#, text.concat())
    };
    let data = [
        words(128, &[64, 3, 67, 5, 64, 3, 1, 0, 0, 0, 0, 0, 256, 1]),
        words(256, &[64, 3, 1, 0, 0, 64, 3]),
        words(384, &[72, 2, address, bytes, 0, 416, 1, 0, 1]),
    ]
    .concat();
    let text = format!(
        r#"(memory (export "memory") 1) (data (i32.const 64) "app1.0.0{{}}") {data}
        (func (export "cabi_realloc") (param i32 i32 i32 i32) (result i32) (i32.const 512))
        (func (export "describe") (result i32) (i32.const 128))
        (func (export "schema") (result i32) (i32.const 384))
        (func (export "shared-buffer") (result i32) (i32.const 392))
        (func (export "call-packed") (param i32 i32 i32) (result i32) (i32.const 400))
        (func (export "call-in-buffer") (param i32 i32) (result i32) (i32.const {size}))
        (func (export "watched") (export "waiting-commands") (export "take-result") (result i32) (i32.const 0))
        (func (export "database-count") (result i32) (i32.const 1))
        (func (export "apply") (export "query") (param i32 i32 i32 i32) (result i32) unreachable)
        (func (export "wake") (param i32 i32) (result i32) unreachable)
        (func (export "migrate") (param i32 i32 i32) (result i32) unreachable)
        (func (export "migrate-key") (param i32 i32 i32 i32 i32) (result i32) unreachable)
        (func (export "respond") (param i32 i32 i32 i32 i32 i32 i32 i32 i32 i32 i32) (result i32) unreachable)"#
    );
    let mut module = wat::parse_str(text).unwrap();
    let (resolve, world) = hostd_plugin_build::wit::for_exports(&module).unwrap();
    embed_component_metadata(&mut module, &resolve, world, StringEncoding::UTF8, false).unwrap();
    let plugin = hostd_plugin_build::componentize(&module).unwrap();
    let mut rig = Rig::new();
    rig.follow(&Log::bootstrapped(vec![plugin]).with_cluster_version(cluster_version));
    rig.call(1_000_000, "app")
}

/// The last 8 KiB of the memory.
const AT_END: (u32, u32) = (56 << 10, 8 << 10);

#[test]
fn a_buffer_is_used_from_cluster_version_13_on_if_it_is_large_enough() {
    assert_eq!(outcome(13, AT_END, 9), Ok(Reply::Nil));
    assert_eq!(outcome(12, AT_END, 9), Ok(Reply::Ok));
    assert_eq!(outcome(13, (AT_END.0, AT_END.1 - 1), 9), Ok(Reply::Ok));
}

#[test]
fn nothing_is_touched_outside_of_the_buffer_or_the_memory() {
    let beyond_memory = outcome(13, (AT_END.0 + 1, AT_END.1), 9);
    assert_eq!(code(&beyond_memory), &RejectionCode::Trapped);
    let beyond_buffer = outcome(13, AT_END, 4_097).unwrap_err();
    assert!(
        beyond_buffer
            .message
            .contains("outside of its shared buffer")
    );
}
