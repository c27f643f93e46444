//! Scripts and tests set the settings of a plugin.

use hostd_testing::{Host, Reply, run_scripts};

use crate::fixture;

#[test]
fn settings_follow_their_scripts() {
    let fixtures = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/fixtures");
    run_scripts(
        &fixture("tariff"),
        format!("{fixtures}/tariff/tests/scripts"),
    );
}

#[test]
fn a_test_sets_a_setting() {
    let mut host = Host::new(&fixture("tariff"));
    host.set_settings(&[("fee", "7")]).unwrap();
    host.call("charge", &[]).unwrap();
    assert_eq!(host.call("total", &[]), Ok(Reply::Integer(7)));
}
