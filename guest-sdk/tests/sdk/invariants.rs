//! What `#[invariant]` puts into the schema, and how the host runs one.

use hostd_sdk::Value as _;
use hostd_sdk::bindings::Guest as _;
use hostd_sdk::prelude::*;
use serde_json::json;

#[derive(Record)]
#[table(name = "accounts")]
struct Account {
    #[key]
    id: u64,
    balance: i64,
}

struct Bank;

#[plugin(name = "bank", tables = [Account], groups = [Rules])]
impl Bank {
    /// No account is overdrawn.
    ///
    /// Nor is there an account 0.
    #[invariant]
    fn solvent(_: &View, account: Account) -> Result<()> {
        let Account { id, balance } = account;
        ensure!(balance >= 0, "{id} has {balance}");
        ensure!(id > 0);
        Ok(())
    }
}

struct Rules;

#[commands]
impl Rules {
    #[invariant]
    fn always_true(_: &View) {}
}

struct Plain;

#[plugin(name = "plain")]
impl Plain {}

#[test]
fn the_schema_lists_the_invariants_of_all_groups() {
    let schema: serde_json::Value = serde_json::from_str(&Bank::schema()).unwrap();
    let expected = json!([
        {"name": "solvent", "summary": "No account is overdrawn.", "table": "accounts"},
        {"name": "always-true", "summary": ""},
    ]);
    assert_eq!(schema["invariants"], expected);
    assert_eq!(schema["commands"], json!([]));
    assert!(!Plain::schema().contains("invariants"));
}

#[test]
fn an_invariant_gets_its_row_and_fails_with_a_message() {
    let check = |id, balance| {
        let row = Account { id, balance }.to_bytes();
        Bank::query("invariant:solvent".into(), vec![row])
    };
    assert!(check(7, 0).is_ok());
    let broken = check(7, -1).unwrap_err();
    assert_eq!((broken.code(), broken.message()), ("broken", "7 has -1"));
    assert_eq!(check(0, 0).unwrap_err().message(), "`id > 0` is false");
}

#[test]
fn only_a_read_with_the_prefix_runs_an_invariant() {
    let packed = || b"\x15\0\0\0invariant:always-true".to_vec();
    assert!(Bank::call_packed(false, packed()).is_ok());
    assert!(Bank::call_packed(true, packed()).is_err());
    assert!(Bank::query("always-true".into(), Vec::new()).is_err());
    assert!(Bank::query("invariant:other".into(), Vec::new()).is_err());
}

#[test]
#[should_panic(expected = "the same name")]
fn two_groups_cannot_share_a_name() {
    use hostd_sdk::__private::{__sdk::all_invariants, Commands as _};
    all_invariants(&[Rules::INVARIANTS, &[], Bank::INVARIANTS, Rules::INVARIANTS]);
}
