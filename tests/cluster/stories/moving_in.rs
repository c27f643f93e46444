//! A database moves in with `hostctl plugin new --from` and `hostctl table import`, and comes out again unchanged.

use anyhow::ensure;
use cluster_tests::{Postgres, Tool, has};

use crate::support::story_with;

#[test]
fn a_database_comes_out_as_it_went_in() {
    if !has(&[Tool::POSTGRESQL, Tool::GO]) {
        return;
    }
    story_with(&["kv"], 1, |cluster| {
        let (postgres, hostctl) = (Postgres::start()?, cluster.hostctl());
        postgres.sql(include_str!("moving_in.sql"))?;
        postgres.sql(
            "CREATE USER reader PASSWORD 'hunter2' IN ROLE pg_read_all_data;
             ALTER USER reader SET bytea_output = escape; ALTER USER reader SET timezone = 'Asia/Kolkata'",
        )?;
        let url = postgres.url().replace("postgres@", "reader:hunter2@");
        let path = |name| cluster.directory().join(name).display().to_string();
        let (project, plugin, file) = (path("club"), path("club.wasm"), path("club.sqlite"));
        let made = hostctl.ok([
            "plugin",
            "new",
            &project,
            "--standalone",
            "--lang",
            "go",
            "--from",
            &url,
        ])?;
        ensure!(
            made.contains("--timezone") && !made.contains("hunter2"),
            "{made}"
        );
        for gap in [
            "flag.area",
            "flag_place_seq",
            "flag_place_key",
            "flag_owner_fkey",
        ] {
            ensure!(made.contains(gap), "{made}");
        }
        hostctl.ok(["plugin", "build", &project, "--out", &plugin])?;
        hostctl.ok(["plugin", "install", &plugin])?;

        let import = |words: &[&str]| hostctl.run([&["table", "import", "club"], words].concat());
        let refuses = |words: &[&str], advice: &str| {
            let said = import(words)?;
            ensure!(
                said.code != Some(0)
                    && said.stderr.contains(advice)
                    && !said.stderr.contains("hunter2"),
                "{}",
                said.stderr
            );
            Ok(())
        };
        refuses(&[&url], "visit: row 2 (row_id '2'), column 3 (at)")?;
        refuses(&[&url], "visit: and 1 more")?;
        refuses(&["member", &url], "leave out TABLE")?;
        refuses(&["member", &url[1..]], "only a postgres://")?;
        refuses(&["member", "-", &url], "unexpected argument")?;
        refuses(&[&url[1..]], "no such file")?;
        postgres.sql("CREATE TABLE later (); ALTER TABLE visit RENAME paid TO price; ALTER TABLE visit ENABLE ROW LEVEL SECURITY")?;
        refuses(&[&url], "--ignore 'later'")?;
        let words = [
            &url,
            "--timezone=Europe/Berlin",
            "--ignore=later",
            "--rename=visit.price=paid",
        ];
        refuses(&words, "may read all rows")?;
        postgres.sql("ALTER USER reader BYPASSRLS")?;
        import(&words)?.ok()?;
        refuses(&words, "--replace")?;

        let is_unchanged = || {
            hostctl.ok(["table", "export", "club", "--to", &postgres.url()])?;
            let same = "id, type, full_name, größe, card, dues, sponsor, joined, seen, is_active, to_jsonb(tags), notes, boat, address";
            let old = postgres.sql(&format!(
                r#"SELECT {same}, "Full Name", "2nd_line_1", constructor FROM member ORDER BY id"#
            ))?;
            let new = postgres.sql(&format!(
                "SELECT {same}, full_name_2, n2nd_line_1, constructor_ FROM club.member ORDER BY id"
            ))?;
            ensure!(old == new, "{old}\n{new}");
            let rest = postgres.sql(
                "SELECT sum(paid), max(at), max(row_id), (SELECT sum(number) FROM club.berth),
                 (SELECT translate(grid::text, '\" ', '') FROM club.member WHERE id = 2) FROM club.visit",
            )?;
            ensure!(
                rest == "3000.30|2024-07-01 10:00:00+00|3|12|[[1.125,null],[3.000,4.000]]",
                "{rest}"
            );
            Ok(())
        };
        is_unchanged()?;
        let exported = hostctl.json(&["table", "export", "club", "--to", &file])?;
        ensure!(
            exported.to_string().contains(r#""sequence":"40""#),
            "{exported}"
        );
        import(&[&file, "--replace"])?.ok()?;
        is_unchanged()
    });
}
