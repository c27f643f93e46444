//! A plugin may reply in the value encoding once the host has called `encode-replies`.

use hostd_protocol::cluster_version::VERSION_ENCODED_REPLIES;
use hostd_protocol::{Outcome, RejectionCode, Reply};
use wit_component::{StringEncoding, embed_component_metadata};

use crate::common::{Log, Rig};

/// The same two tokens in the exchange area.
const IN_BUFFER: &str = r#"(data (i32.const 500) "\00\20\00\00\00\20\00\00")
    (data (i32.const 12288) "\01\00\00\00\00\00\00\00\00\05\02\00\00\00\00\00\00\00\01\01")
    (func (export "shared-buffer") (export "take-result") (result i32) (i32.const 500))
    (func (export "call-packed") (param i32 i32 i32) (result i32) unreachable)
    (func (export "call-in-buffer") (param i32 i32) (result i32) (i32.const 20))"#;

/// Calls a command that is declared with this reply, and always returns `ok` and the bytes of a list with the number 1.
fn call(cluster_version: u32, reply: &str, exports: &str) -> Outcome {
    let words = |at: u32, words: &[usize]| {
        let bytes = words.iter().flat_map(|word| (*word as u32).to_le_bytes());
        let text: Vec<_> = bytes.map(|byte| format!("\\{byte:02x}")).collect();
        format!(r#"(data (i32.const {at}) "{}")"#, text.concat())
    };
    let schema = format!(r#"{{"commands":[{{"name":"app","writes":true,"reply":{reply}}}]}}"#);
    let data = [
        words(128, &[64, 3, 67, 5, 64, 3, 1, 0, 0, 0, 0, 0, 256, 1]),
        words(256, &[64, 3, 1, 0, 0, 64, 3]),
        words(384, &[1_024, schema.len()]),
        words(400, &[0, 416, 2, 0, 1, 0, 0, 0, 5, 0, 448, 2, 0x0101]),
    ]
    .concat();
    let text = format!(
        r#"(import "hostd:plugin/typed@0.1.0" "require" (func))
        (memory (export "memory") 2) (data (i32.const 64) "app1.0.0") (data (i32.const 1024) {schema:?}) {data} {exports}
        (func (export "cabi_realloc") (param i32 i32 i32 i32) (result i32) (i32.const 70000))
        (func (export "describe") (result i32) (i32.const 128))
        (func (export "schema") (result i32) (i32.const 384))
        (func (export "resets-memory") (result i32) (i32.const 1))
        (func (export "apply") (export "query") (param i32 i32 i32 i32) (result i32) (i32.const 400))
        (func (export "watched") (result i32) (i32.const 0))
        (func (export "wake") (param i32 i32) (result i32) unreachable)
        (func (export "migrate") (param i32 i32 i32) (result i32) unreachable)
        (func (export "migrate-key") (param i32 i32 i32 i32 i32) (result i32) unreachable)"#
    );
    let mut module = wat::parse_str(&text).unwrap();
    let (resolve, world) = hostd_plugin_build::wit::for_exports(&module).unwrap();
    embed_component_metadata(&mut module, &resolve, world, StringEncoding::UTF8, false).unwrap();
    let component = hostd_plugin_build::componentize(&module).unwrap();
    let mut rig = Rig::new();
    rig.follow(&Log::bootstrapped(vec![component]).with_cluster_version(cluster_version));
    rig.call(1, "app")
}

#[test]
fn two_tokens_are_a_reply_only_after_the_host_has_allowed_that() {
    let (dates, newest) = (r#"{"list":"date"}"#, VERSION_ENCODED_REPLIES);
    let expected = Reply::Array(vec![Reply::Text("1970-01-02".into())]);
    for way in ["", IN_BUFFER] {
        let allowed = format!(r#"{way} (func (export "encode-replies"))"#);
        assert_eq!(call(newest, dates, &allowed), Ok(expected.clone()));
        for refused in [
            call(newest - 1, dates, &allowed),
            call(newest, dates, way),
            call(newest, r#""bool""#, &allowed),
        ] {
            let rejection = refused.unwrap_err();
            assert_eq!(rejection.code, RejectionCode::Trapped);
            assert_eq!(rejection.message, "the plugin's reply is malformed");
        }
    }
}
