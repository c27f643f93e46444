//! A database moves in with `hostctl plugin new --from` and `hostctl table import`, and comes out again unchanged.

use anyhow::ensure;
use cluster_tests::{Hostctl, Postgres, Tool, has};
use serde_json::json;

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
            "padded",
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

#[test]
fn import_is_refused_if_count_gives_another_number_of_rows() {
    story_with(&["zoo"], 1, |cluster| {
        let (file, hostctl) = (cluster.directory().join("old.sqlite"), cluster.hostctl());
        let change = |sql| rusqlite::Connection::open(&file)?.execute_batch(sql);
        // `count(*)` reads the index. That lacks a row, and no longer says that it is partial.
        change(
            "PRAGMA synchronous = OFF; CREATE TABLE visits (day date, at datetime, booked datetime, stay bigint, earlier text);
             INSERT INTO visits SELECT column1, '2026-01-31 12:00Z', '2026-01-31 12:00Z', column2, '[]'
                 FROM (VALUES ('2026-01-30', 0), ('2026-01-31', 1500000));
             CREATE INDEX stays ON visits (stay) WHERE stay > 0;
             PRAGMA writable_schema = ON; UPDATE sqlite_schema SET sql = replace(sql, ' WHERE stay > 0', '')",
        )?;
        let path = file.display().to_string();
        let import = [
            "table",
            "import",
            "zoo",
            &path,
            "--read=visits.stay:duration=us",
        ];
        let said = hostctl.run(import)?;
        ensure!(
            said.code != Some(0)
                && said
                    .stderr
                    .contains("visits: 2 rows were read, but count(*) gives 1"),
            "{said:?}"
        );
        // Without `--replace`, this import also shows that the first has written nothing.
        change("REINDEX")?;
        hostctl.ok(import)?;
        let rows =
            hostctl.json(&["sql", "SELECT count(*) n, max(stay) stay FROM visits"])?["rows"].take();
        ensure!(rows == json!([{"n": 2, "stay": 1_500_000_000}]), "{rows}");
        Ok(())
    });
}

/// Everything that a client of a pooler could leave in its session.
const SESSION: &str = "SELECT pg_backend_pid(),
    (SELECT string_agg(name, ' ') FROM pg_settings WHERE source = 'session' AND name <> 'application_name'),
    (SELECT count(*) FROM pg_prepared_statements), (SELECT count(*) FROM pg_locks WHERE locktype = 'advisory')";

#[test]
fn databases_of_frameworks_move_in_through_a_pooler_without_a_trace() {
    if !has(&[Tool::POSTGRESQL, Tool::PGBOUNCER, Tool::GO]) {
        return;
    }
    story_with(&["kv"], 1, |cluster| {
        let (postgres, hostctl) = (Postgres::start()?, cluster.hostctl());
        postgres.sql(include_str!("moving_in_frameworks.sql"))?;
        let (_pooler, pools) = postgres.pooler()?;
        let url = format!("{pools}transaction");
        let session = postgres.sql_at(&url, SESSION)?;
        let path = |name| cluster.directory().join(name).display().to_string();
        let (project, plugin) = (path("shop"), path("shop.wasm"));
        let made = hostctl.ok([
            "plugin",
            "new",
            &project,
            "--standalone",
            "--lang=go",
            "--from",
            &url,
        ])?;
        let unwrapped = made.split_whitespace().collect::<Vec<_>>().join(" ");
        let mut rest = &*unwrapped;
        for part in [
            "lost data: columns that only child tables have are left out: chunks.first.note",
            "lost data: the values only point",
            "lost rule: unique indexes of single partitions and child tables are left out, so duplicates will be accepted: readings",
            "duplicates will be accepted: plan_late on shop_plan(product_id)",
            "so all are kept as text: shop_plan.credit (interval), shop_plan.period (interval)",
            "kept as text; round=N makes them decimals: Product.share",
            "users.avatar:pointer=follow",
        ] {
            rest = rest
                .split_once(part)
                .ok_or_else(|| anyhow::anyhow!("{part}\n{made}"))?
                .1;
        }
        hostctl.ok(["plugin", "build", &project, "--out", &plugin])?;
        hostctl.ok(["plugin", "install", &plugin])?;

        let said = hostctl.run(["table", "import", "shop", &url, "--timezone=UTC"])?;
        for option in [
            "--read 'users.avatar:pointer=follow'",
            "--read 'users.language:pointer=keep'",
        ] {
            ensure!(
                said.code != Some(0) && said.stderr.contains(option),
                "{said:?}"
            );
        }
        let import = [
            "table",
            "import",
            "shop",
            &url,
            "--read=users.avatar:pointer=follow",
            "--read=users.language:pointer=keep",
        ];
        dry_run_refuses_what_the_import_would(&hostctl, &import)?;
        let said =
            hostctl.ok([&import[..], &["--dry-run", "--without-children=readings"]].concat())?;
        ensure!(
            said.contains(
                "would have 1 row; readings in the database has 3, of which 2 are in child tables"
            ),
            "{said}"
        );
        let counts = hostctl.json(&import)?["tables"].take();
        ensure!(
            counts[1]["source"] == "late_events" && counts[1]["rows"] == 2,
            "{counts}"
        );
        ensure!(
            counts[2]
                == json!({"table": "readings", "rows": 3, "source": "readings", "source_rows": 3}),
            "{counts}"
        );
        let query = "SELECT price, deposit, trial, period, avatar, language FROM product JOIN shop_plan ON product_id = product.id, users
            ORDER BY price";
        let rows = hostctl.json(&["sql", query])?["rows"].take();
        let first = json!({
            "price": "9.990", "deposit": "5.00", "trial": 178_200_500_000_000_u64, "period": "1 mon",
            "avatar": "cG9ydHJhaXQ=", "language": "english",
        });
        ensure!(
            rows[0] == first && rows[1]["trial"] == 259_200_000_000_000_u64,
            "{rows}"
        );
        hostctl.ok([
            &import[..],
            &["--replace", "--dry-run", "--ignore=shop_plan"],
        ]
        .concat())?;
        postgres
            .sql(r#"DELETE FROM shop_plan WHERE id = 2; DELETE FROM "Product" WHERE id = 2"#)?;
        let said = hostctl.run(
            [
                &import[..],
                &["--replace", "--dry-run", "--ignore=shop_plan"],
            ]
            .concat(),
        )?;
        ensure!(
            said.code != Some(0) && said.stderr.contains("shop_plan/2 -> product/2"),
            "{said:?}"
        );

        for (table, fields, is_accepted) in [
            ("users", "2 email=b login=b state=it's::on rank=-1", true),
            ("users", "3 email=c login=b state=off rank=-1", true),
            ("users", "4 email=d login=b state=it's::on rank=-1", false),
            ("users", "5 email=ADA@example.org", false),
            ("product", "3 slug=oar status=DRAFT", true),
            ("product", "4 slug=oar status=LIVE", false),
            ("shop_plan", "2 is_archived=false", false),
        ] {
            let said = hostctl.run(
                ["table", "put", "shop", table]
                    .into_iter()
                    .chain(fields.split(' ')),
            )?;
            ensure!(
                if is_accepted {
                    said.code == Some(0)
                } else {
                    said.stderr.contains("duplicate")
                },
                "{fields}: {said:?}"
            );
        }
        // The collation `C` of this server knows only the case of ASCII.
        postgres.sql("INSERT INTO users (email) VALUES ('Ä'), ('ä')")?;
        let said = hostctl.run([&import[..], &["--replace"]].concat())?;
        ensure!(
            said.stderr
                .contains("by_email (lower(email)) is the same as in row 2"),
            "{said:?}"
        );

        let export =
            |pool| hostctl.run(["table", "export", "shop", "--to", &format!("{pools}{pool}")]);
        for pool in ["transaction", "statement"] {
            let said = export(pool)?;
            ensure!(
                said.code == Some(2) && said.stderr.contains("session mode"),
                "{said:?}"
            );
        }
        ensure!(postgres.sql("SELECT to_regnamespace('shop')")?.is_empty());
        // The same session shows that no command has ended within a transaction.
        assert_eq!(postgres.sql_at(&url, SESSION)?, session);
        export("session")?.ok().map(drop)
    });
}

/// The plugin `shop` must be empty.
fn dry_run_refuses_what_the_import_would(hostctl: &Hostctl, import: &[&str]) -> anyhow::Result<()> {
    let refuses = |more: &[&str], reason: &str| {
        let [dry, real] =
            [&["--dry-run"][..], &[]].map(|last| hostctl.run([import, more, last].concat()));
        let (dry, real) = (dry?, real?);
        ensure!(
            dry.code != Some(0) && dry.code == real.code && dry.stderr.contains(reason),
            "{dry:?}\n{real:?}"
        );
        Ok(())
    };
    refuses(&["--ignore=Product"], "shop_plan/1 -> product/1")?;
    hostctl.ok(["plugin", "limits", "--plugin=shop", "keys_max=5"])?;
    refuses(&[], "may have 5 keys")?;
    hostctl
        .ok(["plugin", "limits", "--plugin=shop", "keys_max=1000"])
        .map(drop)
}
