//! Tests the plugin `orset` in hostd's machine.

use hostd_testing::{RejectionCode, Reply, host};

mod model;

#[test]
fn scripts() {
    hostd_testing::scripts!("tests/scripts");
}

#[test]
fn values_that_do_not_fit_are_refused() {
    let mut host = host!();
    for number in 0..3 {
        let value = vec![number; 2 << 20];
        host.call_bytes("add", &[b"large", &value]).unwrap();
    }
    let value = vec![3; 2 << 20];
    let refused = host.call_bytes("add", &[b"large", &value]).unwrap_err();
    assert_eq!(refused.code, RejectionCode::InvalidArgument);
    // A value that replaces another one fits.
    let name = host.call_bytes("add", &[b"large", &value, b"CONTEXT", b"1"]);
    assert_eq!(name, Ok(Reply::Text("4".into())));
}

#[test]
fn all_accepted_values_can_be_read() {
    // Values that differ only at their ends need the most fuel to compare.
    for size in [1_500, 100_000] {
        let mut host = host!();
        // A checkpoint after each write would compress all values again.
        host.set_checkpoints(false);
        let mut count = 0;
        while count < 1_800u32 {
            let value = [&vec![b'x'; size][..], &count.to_be_bytes()].concat();
            if let Err(refused) = host.call_bytes("add", &[b"cart", &value]) {
                assert_eq!(refused.code, RejectionCode::InvalidArgument);
                break;
            }
            count += 1;
        }
        assert!((2..1_800).contains(&count), "{count} values of {size}");
        // After this write, the values are read from the disk.
        host.set_checkpoints(true);
        host.call("writer", &[]).unwrap();
        let shown = host.call("values", &["cart"]);
        assert!(shown.is_ok(), "{count} values of {size}: {shown:?}");
        assert!(host.call("lookup", &["cart"]).is_ok());
        let removed = host.call("remove", &["cart"]);
        assert_eq!(removed, Ok(Reply::Integer(count.into())));
    }
}
