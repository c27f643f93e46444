//! `hostctl table export` to a real PostgreSQL.

use std::fs;
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use cluster_tests::{
    Artifacts, Cluster, HostctlOutput, Postgres, Process, Signal, Tool, WAIT_TIMEOUT, free_address,
    has, wait_for,
};
use serde_json::json;

use crate::support::{Resp, command, story_with};

fn story(plugin: &str, nodes: u64, tell: impl FnOnce(&mut Cluster, &mut Postgres) -> Result<()>) {
    if has(&[Tool::POSTGRESQL]) {
        story_with(&[plugin], nodes, |cluster| {
            tell(cluster, &mut Postgres::start()?)
        });
    }
}

fn export(cluster: &Cluster, url: &str, words: &[&str]) -> Result<HostctlOutput> {
    cluster
        .hostctl()
        .run([&["table", "export", "--to", url], words].concat())
}

struct Follower {
    process: Process,
    log: PathBuf,
}

impl Follower {
    fn start(name: &str, cluster: &Cluster, postgres: &Postgres, plugin: &str) -> Result<Self> {
        let words = [
            "table",
            "export",
            plugin,
            "--follow",
            "--to",
            &postgres.url(),
        ];
        Ok(Self {
            process: Process::start(
                name,
                &mut cluster.hostctl().command(words),
                cluster.directory(),
            )?,
            log: cluster.directory().join(format!("{name}.log")),
        })
    }

    fn said(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }

    fn loads(&self) -> usize {
        self.said().matches("REVISION").count()
    }

    fn wait(&mut self, what: &str, holds: impl Fn(&Self) -> bool) -> Result<()> {
        wait_for(what, WAIT_TIMEOUT, || {
            holds(self) || self.process.check_running().is_err()
        })
        .with_context(|| self.said())?;
        self.process.check_running()
    }

    fn says(&mut self, words: &str) -> Result<()> {
        self.wait(words, |it| it.said().contains(words))
    }

    fn brings(&mut self, postgres: &Postgres, query: &str, rows: &str) -> Result<()> {
        self.wait(query, |_| postgres.sql(query).is_ok_and(|it| it == rows))
            .with_context(|| format!("{:?} is not {rows}", postgres.sql(query)))
    }
}

/// Makes PostgreSQL refuse each commit after which a condition is false, so that no such state goes unseen.
fn require_at_commit(postgres: &Postgres, schema: &str, condition: &str) -> Result<String> {
    postgres.sql(&format!(
        "CREATE FUNCTION holds() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN ASSERT ({condition}); RETURN NULL; END';
         CREATE CONSTRAINT TRIGGER holds AFTER INSERT OR UPDATE ON {schema}._hostd_export INITIALLY DEFERRED
         FOR EACH ROW EXECUTE FUNCTION holds()"
    ))
}

#[test]
fn a_follower_continues_without_a_load_over_a_failover_and_all_restarts() {
    story("bank", 3, |cluster, postgres| {
        let hostctl = cluster.hostctl();
        hostctl.call(&["open", "ada", "100"])?;
        hostctl.call(&["open", "bob", "0"])?;
        let transfer = || hostctl.call(&["transfer", "ada", "bob", "1"]);
        let balances = "SELECT balance FROM bank.accounts ORDER BY name";
        let mut first = Follower::start("first", cluster, postgres, "bank")?;
        first.says("following bank")?;
        require_at_commit(
            postgres,
            "bank",
            "SELECT sum(balance) = 100 FROM bank.accounts",
        )?;

        let leader = cluster.wait_leader()?;
        cluster.node(leader)?.kill()?;
        transfer()?;
        first.brings(postgres, balances, "99\n1")?;

        postgres.stop()?;
        transfer()?;
        postgres.resume()?;
        first.brings(postgres, balances, "98\n2")?;

        let refused = export(cluster, &postgres.url(), &["bank", "accounts"])?;
        ensure!(refused.refused(1, "failed")?.contains("another export"));
        let mut second = Follower::start("second", cluster, postgres, "bank")?;
        second.says("another export")?;
        first.process.kill()?;
        transfer()?;
        second.brings(postgres, balances, "97\n3")?;
        ensure!(
            (first.loads(), second.loads()) == (1, 0),
            "{}\n{}",
            first.said(),
            second.said()
        );
        Ok(())
    });
}

#[test]
fn views_grants_and_indexes_outlast_a_migration_a_restore_and_an_upgrade() {
    story("orders", 1, |cluster, postgres| {
        let hostctl = cluster.hostctl();
        let upgrade = |name: &str| {
            let file = Artifacts::locate()?.plugin(name)?;
            hostctl.ok([
                "plugin",
                "upgrade",
                &file.to_string_lossy(),
                "--allow-breaking",
            ])
        };
        hostctl.call(&["place", "ada", "10"])?;
        let backup = cluster.directory().join("backup").display().to_string();
        hostctl.ok(["snapshot", "save", &backup])?;
        export(cluster, &postgres.url(), &["orders"])?.ok()?;
        postgres.sql(
            "CREATE VIEW everything AS SELECT * FROM orders.orders; CREATE VIEW sales AS SELECT customer, total FROM everything;
             CREATE ROLE grafana; GRANT SELECT ON sales, orders.orders TO grafana; CREATE INDEX mine ON orders.orders (total);
             ALTER TABLE orders.orders ADD remark text; UPDATE orders.orders SET remark = 'mine'",
        )?;
        let sales = "SET ROLE grafana; SELECT customer, pg_typeof(total) FROM sales ORDER BY 1";

        // The checkpoint at the node's stop has the last changes.
        hostctl.call(&["place", "bob", "20"])?;
        cluster.stop()?;
        cluster.restart(1)?;
        let mut follower = Follower::start("follower", cluster, postgres, "orders")?;
        follower.brings(postgres, sales, "ada|bigint\nbob|bigint")?;
        upgrade("orders-migrated")?;
        follower.brings(postgres, sales, "ada|text\nbob|text")?;
        follower.wait("one load", |it| it.loads() == 1)?;
        ensure!(!follower.said().contains("no longer has all changes"));
        ensure!(!follower.said().contains("orders.notes"));

        cluster.stop()?;
        fs::remove_dir_all(cluster.data().join("node-1"))?;
        cluster.node(1)?.launch.flags = vec!["--restore".into(), backup];
        cluster.restart(1)?;
        follower.brings(postgres, sales, "ada|bigint")?;

        // The upgrade leaves `notes` alone, so that table gets its row from the feed.
        follower.wait("two loads", |it| it.loads() >= 2)?;
        Signal::Stop.send(follower.process.pid())?;
        let said = follower.said().len();
        hostctl.call(&["note", "again"])?;
        upgrade("orders-next")?;
        Signal::Continue.send(follower.process.pid())?;
        hostctl.call(&["cancel", "1"])?;
        let kept = "SELECT status, note, remark, to_regclass('orders.mine'), has_table_privilege('grafana', tableoid, 'SELECT') FROM orders.orders";
        follower.brings(postgres, kept, "cancelled|cancelled|mine|orders.mine|t")?;
        ensure!(postgres.sql("SELECT text FROM orders.notes")? == "again");
        follower.wait("only one table is loaded", |it| {
            let since = it.said().split_off(said);
            since
                .rsplit_once("tables that differ")
                .is_some_and(|(_, rest)| {
                    rest.contains("orders.orders") && !rest.contains("orders.notes")
                })
        })?;

        postgres.sql("DROP TABLE orders.notes")?;
        follower.brings(postgres, "SELECT text FROM orders.notes", "again")?;
        ensure!(
            cluster
                .node(1)?
                .log_since_start()
                .contains("table export orders --follow")
        );
        Ok(())
    });
}

#[test]
fn deferred_foreign_keys_outlast_new_columns_types_and_keys() {
    story("orders", 1, |cluster, postgres| {
        let hostctl = cluster.hostctl();
        let write = || {
            hostctl.call(&["note", "a"])?;
            hostctl.call(&["place", "ada", "1"])
        };
        let once = || export(cluster, &postgres.url(), &["orders"]);
        write()?;
        once()?.ok()?;
        postgres.sql(
            "ALTER TABLE orders.orders ADD CONSTRAINT mine FOREIGN KEY (id) REFERENCES orders.notes INITIALLY DEFERRED;
             COMMENT ON CONSTRAINT mine ON orders.orders IS 'kept'",
        )?;
        let state = "SELECT (SELECT count(customer) FROM orders.orders), attnotnull, condeferred, obj_description(oid)
            FROM pg_constraint JOIN pg_attribute ON attrelid = conrelid WHERE conname = 'mine' AND attname = 'customer'";
        // Each gives a table the shape that an older version would have left.
        let older = [
            "orders DROP customer",
            "notes ALTER id TYPE numeric(9)",
            "orders ALTER id TYPE integer",
        ];
        for (rows, older) in (2..).zip(older) {
            postgres.sql(&format!("ALTER TABLE orders.{older}"))?;
            write()?;
            once()?.ok()?;
            assert_eq!(postgres.sql(state)?, format!("{rows}|t|t|kept"));
        }

        // A new key replaces all rows. The database computes a generated column again.
        postgres.sql(
            "ALTER TABLE orders.orders ALTER id TYPE integer, ADD remark text DEFAULT 'mine',
             ADD one integer GENERATED ALWAYS AS (1) STORED",
        )?;
        ensure!(
            once()?
                .refused(1, "failed")?
                .contains("\"remark\" would lose its values")
        );
        ensure!(postgres.sql("SELECT count(remark) FROM orders.orders")? == "4");
        postgres.sql("UPDATE orders.orders SET remark = NULL")?;
        once()?.ok()?;

        // Only `orders` is loaded. Its new row refers to a note that the feed brings afterwards.
        postgres.sql("ALTER TABLE orders.orders DROP customer; UPDATE orders._hostd_export SET shape = 'old' WHERE table_name = 'orders'")?;
        write()?;
        let mut follower = Follower::start("follower", cluster, postgres, "orders")?;
        follower.brings(postgres, state, "5|t|t|kept")?;
        ensure!(!follower.said().contains("orders.notes"));

        postgres.sql("ALTER TABLE orders.orders ADD CONSTRAINT unfit FOREIGN KEY (total) REFERENCES orders.notes INITIALLY DEFERRED")?;
        let file = Artifacts::locate()?.plugin("orders-migrated")?;
        hostctl.ok([
            "plugin",
            "upgrade",
            &file.to_string_lossy(),
            "--allow-breaking",
        ])?;
        wait_for("the refusal", WAIT_TIMEOUT, || {
            follower
                .said()
                .contains("unfit of orders.orders cannot be kept")
        })?;
        ensure!(postgres.sql("SELECT sum(total) FROM orders.orders")? == "5");
        Ok(())
    });
}

/// Variables, a URL, and either the server that gets the rows or a part of the refusal. `$A` and `$B` are the servers' ports.
const CONNECTIONS: &str = "\
    | postgres@127.0.0.1:$A/postgres?port=$B | B
    | postgres@127.0.0.1:$A?host=$HOME&port=$B&sslmode=require | B
    | ?user=postgres&host=127.0.0.1,127.0.0.1&port=$DOWN,$B&target_session_attrs=primary | B
    | reader:hush@127.0.0.1:$A,127.0.0.1:$B/postgres?target_session_attrs=read-write | B
    | localhost:$A/postgres?hostaddr=127.0.0.1&user=postgres&application_name=a@b | A
    | db.test:$A/postgres?hostaddr=127.0.0.1&user=postgres&sslmode=prefer | A
    PGHOST=127.0.0.1 PGPORT=$B PGUSER=postgres | | B
    PGPORT=$B | postgres@127.0.0.1:$A | A
    PGPORT=$A PGSERVICE=reports | | B
    | 127.0.0.1:$A?service=reports | A
    PGSERVICE=typo | postgres@127.0.0.1:$A | service typo
    | feed@127.0.0.1:$DOWN,127.0.0.1:$B/postgres | B
    PGPASSWORD=hushA | feed:@127.0.0.1:$A/postgres | A
    | feed:hushB@127.0.0.1:$A,127.0.0.1:$B/postgres | password authentication failed
    PGPASSFILE=$HOME/public | feed@127.0.0.1:$B/postgres | chmod 600
    PGCHANNELBINDING=require | postgres@127.0.0.1:$A | channel binding
    PGSSLMODE=require | postgres@127.0.0.1:$A?sslmode= | sslmode in the URL
    PGREQUIRESSL=1 | postgres@127.0.0.1:$A | PGREQUIRESSL
    | postgres@127.0.0.1:$A?port=$A,$B | one port
    | postgres@127.0.0.1:$A?schema=shop | schema in the URL
    | postgres@127.0.0.1:$A?password=a&hush=b | %26";

#[test]
fn rows_go_to_the_server_that_psql_chooses() {
    story("bank", 1, |cluster, first| {
        let (mut second, down) = (Postgres::start()?, free_address()?.port());
        let pgpass = format!("*:{}:*:feed:hushB\n*:*:*:*:wrong", second.port);
        let public = second.write("public", &pgpass)?;
        fs::set_permissions(&public, fs::Permissions::from_mode(0o644))?;
        let home = public.parent().context("no directory")?.to_string_lossy();
        second.write(".pgpass", &pgpass)?;
        let service = format!(
            "[reports]\n# B\nhost=127.0.0.1\nport={}\nuser=postgres\n[other]\ndbname=no\n",
            second.port
        );
        second.write(".pg_service.conf", &service)?;
        second.write(
            "pg_hba.conf",
            "local all all trust\nhost all postgres all trust\nhost all all all scram-sha-256\n",
        )?;
        second.sql(&format!(
            "ALTER SYSTEM SET unix_socket_directories = '{home}'"
        ))?;
        second.stop()?;
        second.resume()?;
        let servers = [("A", &*first), ("B", &second)];
        let mut cases = CONNECTIONS
            .replace("$DOWN", &down.to_string())
            .replace("$HOME", &home);
        for (name, server) in servers {
            cases = cases.replace(&format!("${name}"), &server.port.to_string());
            server.sql(&format!(
                "CREATE USER feed SUPERUSER PASSWORD 'hush{name}'; CREATE USER reader SUPERUSER PASSWORD 'hush'"
            ))?;
        }
        first.sql("ALTER USER reader SET default_transaction_read_only = on")?;
        for case in cases.lines() {
            let parts: Vec<_> = case.split('|').map(str::trim).collect();
            let url = format!("postgres://{}", parts[1]);
            let run = |command: &mut Command| {
                let variables = parts[0].split(' ').filter_map(|it| it.split_once('='));
                command
                    .env_clear()
                    .env("HOME", &*home)
                    .envs(variables)
                    .output()
            };
            let psql = run(Command::new(first.psql().get_program()).args([
                "-Xwc",
                "CREATE TABLE seen ()",
                &url,
            ]))?;
            let ours = run(&mut cluster
                .hostctl()
                .command(["table", "export", "bank", "--to", &url]))?;
            let said = String::from_utf8_lossy(&ours.stderr);
            ensure!(
                psql.status.success() == ours.status.success(),
                "{case}: {psql:?} {said}"
            );
            match servers.iter().find(|(name, _)| *name == parts[2]) {
                Some((_, server)) => {
                    _ = server.sql("DROP TABLE seen, bank.accounts").context(url)?;
                }
                None => ensure!(
                    !ours.status.success() && said.contains(parts[2]) && !said.contains("hush"),
                    "{case}: {said}"
                ),
            }
        }
        Ok(())
    });
}

#[test]
fn time_limits_in_the_url_apply_and_those_of_the_role_are_lifted_with_a_note() {
    story("bank", 1, |cluster, postgres| {
        export(cluster, &postgres.url(), &["bank"])?.ok()?;
        postgres.sql(
            "ALTER USER postgres SET idle_session_timeout = '1h'; ALTER USER postgres SET lock_timeout = '2h';
             ALTER TABLE bank.accounts ADD limits text[] DEFAULT
             ARRAY[current_setting('idle_session_timeout'), current_setting('lock_timeout'), current_setting('statement_timeout')]",
        )?;
        cluster.hostctl().call(&["open", "ada", "1"])?;
        let url = postgres.url() + "?options=-cstatement_timeout%3D3h";
        let told = export(cluster, &url, &["bank"])?;
        assert_eq!(
            postgres.sql("SELECT limits FROM bank.accounts")?,
            "{0,2h,3h}"
        );
        ensure!(told.stderr.contains("idle_session_timeout off"), "{told:?}");
        Ok(())
    });
}

#[test]
fn a_load_that_outlasts_the_changes_of_the_node_catches_up() {
    story("bank", 1, |cluster, postgres| {
        cluster.stop()?;
        cluster.node(1)?.launch.flags = vec!["--watch-history=1MiB".into()];
        cluster.restart(1)?;
        let mut resp = Resp::to(cluster, 1)?;
        // The keys of three rounds are more than the node keeps.
        let mut write_round = |round: u32| {
            for number in 0..100 {
                resp.send(command(&["open", &format!("{round}-{number:x<900}"), "1"]))?;
            }
            resp.answers(100)
        };
        export(cluster, &postgres.url(), &["bank"])?.ok()?;
        (0..4).try_for_each(|round| write_round(round).map(drop))?;

        let mut blocker = postgres.psql().stdin(Stdio::piped()).spawn()?;
        let mut input = blocker.stdin.take().context("no input")?;
        writeln!(input, "BEGIN; LOCK bank.accounts IN SHARE MODE;")?;
        let locks = "SELECT count(*) FROM pg_locks WHERE relation = 'bank.accounts'::regclass";
        let held = format!("{locks} AND mode = 'ShareLock'");
        wait_for("the lock", WAIT_TIMEOUT, || {
            postgres.sql(&held).is_ok_and(|it| it == "1")
        })?;
        let mut follower = Follower::start("follower", cluster, postgres, "bank")?;
        follower.says("no longer has all changes")?;
        follower.brings(postgres, &format!("{locks} AND NOT granted"), "1")?;
        for round in 1..=4 {
            write_round(3 + round)?;
            follower.wait("the backlog grows", |it| {
                backlog_bytes(&it.process) > u64::from(round) * 90_000
            })?;
        }
        let count = "SELECT count(*) FROM bank.accounts";
        ensure!(postgres.sql(count)? == "0");
        drop(input);
        blocker.wait()?;
        follower.brings(postgres, count, "800")?;
        follower.wait("one load", |it| it.loads() == 1)?;
        ensure!(follower.said().matches("loading all rows").count() == 1);
        Ok(())
    });
}

/// The size of the open files that have no name.
fn backlog_bytes(process: &Process) -> u64 {
    use std::os::unix::fs::MetadataExt as _;
    let files = fs::read_dir(format!("/proc/{}/fd", process.pid()))
        .into_iter()
        .flatten()
        .flatten();
    let files = files.filter_map(|file| fs::metadata(file.path()).ok());
    files
        .filter(|file| file.nlink() == 0)
        .map(|file| file.len())
        .sum()
}

#[test]
fn a_load_and_the_feed_keep_every_value_and_only_whole_calls_are_seen() {
    story("extremes", 1, |cluster, postgres| {
        let hostctl = cluster.hostctl();
        let mut follower = Follower::start("follower", cluster, postgres, "extremes")?;
        follower.says("following")?;
        let text = "a\0\u{ffff}\\u0000\t\r\n\\.";
        let twin =
            json!({"select": text, "at": "1969-12-31T23:59:59.999999998Z", "xmin": "Infinity"});
        let rows = json!([
            {"select": "", "at": "0001-01-01T00:00:00Z", "xmin": -0.0, "photo": ""},
            twin,
            {"select": text, "at": "1969-12-31T23:59:59.999999999Z", "at_ns": u64::MAX.to_string(), "xmin": 5e-324,
             "day": "9999-12-31", "took": "5000000h1s1001ns", "photo": "AP8=", "login": {"user": text, "token": "hush"}},
        ]);
        for row in rows.as_array().context("no rows")? {
            hostctl.call(&["keep", &row.to_string()])?;
        }
        let query = |schema: &str| {
            format!(
                r#"SELECT to_json("select"), at, at_ns_, at_ns, xmin_, day, took, took_ns, photo, login FROM {schema}."order" ORDER BY 2, 3"#
            )
        };
        let text = json!("a\u{ffff}0\u{ffff}1\\u0000\t\r\n\\.");
        let expected = format!(
            "\"\"|0001-01-01 00:00:00+00|0||-0||||\\x|\n\
             {text}|1969-12-31 23:59:59.999999+00|998||Infinity|||||\n\
             {text}|1969-12-31 23:59:59.999999+00|999|18446744073709551615|5e-324|9999-12-31|5000000:00:01.000001|1|\\x00ff|{{\"user\": {text}}}"
        );
        follower.brings(postgres, &query("extremes"), &expected)?;
        follower.says("cannot hold NUL")?;
        export(
            cluster,
            &postgres.url(),
            &["extremes", "--schema=copy", "--secrets"],
        )?
        .ok()?;
        ensure!(postgres.sql(&query("copy"))?.contains("hush"));
        export(cluster, &postgres.url(), &["extremes", "--schema=copy"])?.ok()?;
        ensure!(postgres.sql(&query("copy"))? == expected);
        hostctl.call(&["forget", &twin.to_string()])?;
        follower.brings(
            postgres,
            "SELECT at_ns_ FROM extremes.order ORDER BY 1",
            "0\n999",
        )?;

        // Each call adds a large row and counts it in another. The first page has the last count, but not all rows.
        let counted = "SELECT count(login) = coalesce(max(at_ns), 0) FROM extremes.order WHERE extract(year FROM at) = 2000";
        require_at_commit(postgres, "extremes", counted)?;
        Signal::Stop.send(follower.process.pid())?;
        let (mut resp, at) = (Resp::to(cluster, 1)?, "2000-01-01T00:00:00Z");
        for count in 1..=12 {
            let login = json!({"user": "", "token": "x".repeat(500_000)});
            let rows = json!([{"select": "count", "at": at, "at_ns": count}, {"select": count.to_string(), "at": at, "login": login}]);
            let reply = resp.ask(&["keep", &rows[0].to_string(), &rows[1].to_string()])?;
            ensure!(reply.contains("OK"), "{reply}");
        }
        Signal::Continue.send(follower.process.pid())?;
        follower.brings(postgres, "SELECT count(*) FROM extremes.order", "15")
    });
}

#[test]
fn an_export_checks_the_server_keeps_secrets_and_leaves_other_tables_alone() {
    story("orders", 1, |cluster, postgres| {
        cluster.hostctl().call(&["place", "ada", "10"])?;
        postgres.sql(
            "CREATE ROLE feed LOGIN PASSWORD 'hush:1'; CREATE SCHEMA orders AUTHORIZATION feed",
        )?;
        let port = postgres.port;
        let url = |login: &str, rest: &str| {
            format!("postgres://{login}@127.0.0.1:{port}/postgres?{rest}")
        };
        let refused = |url: &str, why: &str| {
            let told = export(cluster, url, &["orders"])?;
            ensure!(
                told.code != Some(0) && told.stderr.contains(why) && !told.stderr.contains("hush"),
                "{told:?}"
            );
            Ok(())
        };
        refused(&url("feed:hush", ""), "password authentication failed")?;
        refused(&url("feed:hush@127.0.0.1:hush", ""), "%40")?;
        refused(&url("postgres", "sslmode=require"), "does not support TLS")?;
        let remote = format!("postgres://feed:hush@db.test:{port}/postgres?hostaddr=127.0.0.1");
        refused(&remote, "sslmode=prefer")?;

        let identity = rcgen::generate_simple_self_signed(["localhost".to_owned()])?;
        let root = postgres.write("server.crt", &identity.cert.pem())?;
        postgres.write("server.key", &identity.signing_key.serialize_pem())?;
        postgres.sql("ALTER SYSTEM SET ssl = on")?;
        postgres.stop()?;
        postgres.resume()?;
        let verified = |mode: &str| {
            url(
                "feed",
                &format!("sslmode={mode}&sslrootcert={}", root.display()),
            )
        };
        refused(&url("postgres", "sslmode=verify-ca"), "UnknownIssuer")?;
        refused(&remote, "UnknownIssuer")?;
        refused(&verified("verify-full"), "not valid for name")?;
        let pgpass = postgres.write("pgpass", "*:*:*:other:no\n127.0.0.1:*:*:feed:hush\\:1")?;
        for (url, variable, value) in [
            (verified("verify-ca"), "PGPASSWORD", "hush:1"),
            (
                url("feed", "sslmode=require"),
                "PGPASSFILE",
                &*pgpass.to_string_lossy(),
            ),
        ] {
            let mut command =
                cluster
                    .hostctl()
                    .command(["table", "export", "orders", "--secrets", "--to", &url]);
            let output = command
                .env_remove("PGPASSWORD")
                .env(variable, value)
                .output()?;
            ensure!(output.status.success(), "{output:?}");
        }

        // Without --secrets their values go, and so does their column once no view uses it.
        let file = postgres
            .write("password", "hush:1\n")?
            .display()
            .to_string();
        let by_name = verified("verify-full").replace("127.0.0.1", "localhost");
        let again = || export(cluster, &by_name, &["orders", "--password-file", &file])?.ok();
        let cards = "SELECT count(card) FROM orders.orders";
        ensure!(postgres.sql(cards)? == "1");
        postgres.sql(&format!("CREATE VIEW cards AS {cards}"))?;
        again()?;
        ensure!(postgres.sql(cards)? == "0");
        postgres.sql("DROP VIEW cards")?;
        again()?;
        ensure!(postgres.sql(cards).is_err());

        postgres.sql("DROP TABLE orders.notes; CREATE TABLE orders.notes AS SELECT 7 AS id")?;
        refused(
            &postgres.url(),
            "orders.notes that no export of orders has made",
        )?;
        ensure!(postgres.sql("TABLE orders.notes")? == "7");
        Ok(())
    });
}

#[test]
fn decimals_uuids_ordered_enums_and_defaults_mean_the_same_in_postgresql() {
    story("sales", 1, |cluster, postgres| {
        let hostctl = cluster.hostctl();
        hostctl.call(&["customer", "1", "gold"])?;
        hostctl.call(&["order", "127", "1", "99999999999999999999999990.01", "0"])?;
        let mut follower = Follower::start("follower", cluster, postgres, "sales")?;
        follower.says("following sales")?;
        hostctl.call(&["customer", "2", "silver"])?;
        hostctl.call(&["token", "2", "0a000000-0000-4000-8000-0000000000ff"])?;
        let file = cluster.directory().join("orders.csv").display().to_string();
        fs::write(&file, "customer;total\n1;0,1\n2;-0,2\n")?;
        let import = ["table", "import", "sales", "orders", &file, "--new-ids"];
        for further in [&["--dry-run"][..], &[], &["--resume"], &["--again"]] {
            hostctl.ok([&import, further].concat())?;
        }
        let query = "SELECT tier, max(o.id), sum(total * 2) FROM sales.orders o JOIN sales.customers c ON c.id = customer
                     WHERE tier > 'silver' OR token = '0A000000-0000-4000-8000-0000000000FF' GROUP BY 1 ORDER BY 1";
        let rows = "silver|131|-0.80\ngold|130|199999999999999999999999980.42";
        follower.brings(postgres, query, rows)?;
        let own = hostctl.command(["sql", query, "-o", "csv"]).output()?;
        let own = String::from_utf8(own.stdout)?.replace(',', "|");
        ensure!(own.trim_end().ends_with(rows), "{own}");

        // Such a view would stop the export if the enum's column got its type anew.
        postgres.sql("CREATE MATERIALIZED VIEW tiers AS SELECT tier FROM sales.customers")?;
        let next = Artifacts::locate()?.plugin("sales-next")?;
        hostctl.ok(["plugin", "upgrade", &next.to_string_lossy()])?;
        follower.brings(postgres, "SELECT sum(credit) FROM sales.customers", "10.00")
    });
}
