//! A query's result has nested records as they are stored, with their removed fields. Those must not reach another table.

use std::fs;

use anyhow::Result;
use cluster_tests::has;
use tempfile::TempDir;

use crate::{TYPESCRIPT, plugin, template};

const SOURCE: &str = r#"
import { plugin, query, read, t, table, write } from "@hostd/sdk";
const note = { note: t.text.optional() };
const User = t.record("User", { id: t.u32, address: t.record("Address", { city: t.text, ...OF_USERS }) });
const Copy = t.record("Copy", { id: t.u32, address: t.record("Copied", { city: t.text, ...OF_COPIES }) });
const users = table("users", User, { key: ["id"] });
const lists = table("lists", t.record("List", { id: t.u32, copies: t.list(Copy) }), { key: ["id"] });
const first = query({ row: ROW, sql: "select * from users where id = 1" });
const address = { city: "Bern", note: "removed" };
export default plugin({ tables: [users, lists], queries: { first }, commands: {
  seed: write({ run: (ctx) => void ctx.table(users).put({ id: 1, address }) }),
  copy: write({ run: (ctx) => void ctx.table(lists).put({ id: 1, copies: ctx.query(first) }) }),
  show: read({ reply: t.text, run: (view) => Object.values(view.table(lists).get(1)!.copies[0]!.address).join() }),
} });
"#;

const SCRIPT: &str = "from first.wasm\n> seed\nupgrade second.wasm\n> copy\nupgrade .\n> show\n---\nOK\nOK\n'Bern'\n";

#[test]
fn a_stored_result_has_no_removed_field() -> Result<()> {
    if !has(&[TYPESCRIPT.tool]) {
        return Ok(());
    }
    let place = TempDir::new()?;
    let project = template(&place, "typescript", &[])?;
    let write = |of_users, of_copies, row| {
        let source = SOURCE
            .replace("OF_USERS", of_users)
            .replace("OF_COPIES", of_copies);
        fs::write(
            project.join(TYPESCRIPT.source),
            format!("// @ts-nocheck{}", source.replace("ROW", row)),
        )
    };
    write("note", "{}", "User")?;
    plugin(&project, &["build", "--out", "first.wasm"])?;
    write("{}", "{}", "Copy")?;
    plugin(&project, &["build", "--out", "second.wasm"])?;
    write("{}", "note", "User")?;
    let scripts = project.join("tests/scripts");
    fs::remove_dir_all(&scripts)?;
    fs::create_dir(&scripts)?;
    fs::write(scripts.join("copy.script"), SCRIPT)?;
    plugin(&project, &["test"])
}
