//! hostctl in shell scripts: bytes, pipes, signals and JSON. Its unit tests hold all commands to the rules for arguments.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::os::unix::process::ExitStatusExt as _;
use std::process::{Child, Command, ExitStatus};

use anyhow::{Context as _, Result, ensure};
use cluster_tests::{Artifacts, Cluster, Hostctl, Signal, WAIT_TIMEOUT, wait_for, wait_for_value};
use serde_json::Value;

use crate::support::{Resp, story_with};

/// Runs a script in the cluster's directory, where `$PLUGINS` has the plugins' files. Any command that fails ends it.
fn script(cluster: &Cluster, lines: &str) -> Result<String> {
    let artifacts = Artifacts::locate()?;
    let plugins = artifacts.plugin("orders")?;
    let output = Command::new("bash")
        .args(["-euxo", "pipefail", "-c", lines])
        .current_dir(cluster.directory())
        .env("PATH", artifacts.search_path())
        .env("HOSTCTL_SERVER", cluster.address(1)?)
        .env("HOSTCTL_PKI", cluster.pki())
        .env("PLUGINS", plugins.parent().context("a directory")?)
        .output()?;
    ensure!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(String::from_utf8(output.stdout)?)
}

#[test]
fn bytes_come_out_as_they_went_in() {
    story_with(&["kv", "secrets"], 1, |cluster| {
        let printed = script(
            cluster,
            r#"
            for bytes in '\377\376key' 'nul\0' '\377\n'; do
                printf "$bytes" >in
                hostctl call store /key --stdin <in >/dev/null
                hostctl call fetch /key | cmp - in
                hostctl call fetch /key --raw | cmp - in
            done
            for value in -hT4_w9Kq2 -secret --raw $'-----BEGIN KEY-----\nYQ==\n' ''; do
                hostctl call -- store /text "$value" >/dev/null
                hostctl call fetch /text --raw | cmp - <(printf %s "$value")
                hostctl call fetch /text | cmp - <(printf '%s\n' "$value")
            done
            hostctl call hset ship port Bergen >/dev/null
            hostctl call hgetall ship --typed
            hostctl call zadd scores -inf a -2.5 b
            "#,
        )?;
        ensure!(printed == "port: Bergen\n2\n", "{printed}");
        Ok(())
    });
}

#[test]
fn a_dash_is_standard_input_or_output_and_a_pipe_is_written_to() {
    story_with(&[], 1, |cluster| {
        script(
            cluster,
            r#"
            fails() { if "$@" 2>error; then return 1; fi; }
            cat "$PLUGINS/orders.wasm" | hostctl plugin check -
            cat "$PLUGINS/orders.wasm" | hostctl plugin install -
            hostctl plugin schema orders | hostctl plugin client - --lang python --out client
            hostctl call place ada 10
            echo 'alice call kv.@read /a' | hostctl policy allow --file -
            as_admin=(--ca "$HOSTCTL_PKI/ca.pem" --cert "$HOSTCTL_PKI/admin.pem" --key)
            cat "$HOSTCTL_PKI/admin-key.pem" | hostctl "${as_admin[@]}" - policy show >rules
            grep alice rules
            fails hostctl "${as_admin[@]}" - call note --stdin <"$HOSTCTL_PKI/admin-key.pem"
            grep 'named twice' error
            fails hostctl "${as_admin[@]}" "$(cat "$HOSTCTL_PKI/admin-key.pem")" status
            grep 'a private key, which is not shown' error
            fails hostctl pull /app - --once
            fails hostctl plugin remove orders.wasm
            fails hostctl call 'note hunter2'
            fails grep hunter2 <<<"$(cat error)"

            hostctl snapshot save - | tee piped | hostctl snapshot check -
            cat piped | hostctl snapshot restore - --data restored
            hostctl snapshot save /dev/stdout >redirected
            hostctl snapshot check redirected
            hostctl snapshot save /dev/null
            fails hostctl snapshot save /dev/full
            fails hostctl -o json snapshot save -
            mkfifo fifo
            timeout 100 hostctl snapshot check fifo &
            hostctl snapshot save fifo
            wait $!
            timeout 100 grep ada fifo &
            hostctl table export orders orders --to fifo
            wait $!
            test -p fifo && test ! -e ./-
            "#,
        )?;
        Ok(())
    });
}

fn wait(child: &mut Child) -> Result<ExitStatus> {
    let ended = wait_for_value("hostctl ends", WAIT_TIMEOUT, || child.try_wait().ok()?);
    let _ = child.kill();
    ended
}

#[test]
fn a_command_without_an_end_ends_when_its_reader_has_gone() {
    story_with(&["kv", "log"], 1, |cluster| {
        for line in [
            "watch",
            "follow jobs",
            "call get a --live",
            "plugin logs kv --follow",
            "call blpop a 0",
        ] {
            let mut child = cluster.hostctl().command(line.split(' ')).spawn()?;
            drop(child.stdout.take());
            ensure!(wait(&mut child).context(line)?.success(), "{line}");
        }
        // A write is made for its effect.
        let mut child = cluster
            .hostctl()
            .command(["call", "set", "a", "1"])
            .spawn()?;
        drop(child.stdout.take());
        ensure!(wait(&mut child)?.success() && cluster.hostctl().call(&["get", "a"])? == "1");
        Ok(())
    });
}

#[test]
fn a_signal_withdraws_a_blocking_call() {
    story_with(&["kv"], 1, |cluster| {
        let (hostctl, mut redis) = (cluster.hostctl(), Resp::to(cluster, 1)?);
        for (signal, number) in [(Signal::Int, 2), (Signal::Term, 15)] {
            let mut worker = hostctl.command(["call", "blpop", "jobs", "0"]).spawn()?;
            wait_for("it blocks", WAIT_TIMEOUT, || {
                redis
                    .ask(&["INFO", "clients"])
                    .is_ok_and(|it| it.contains("blocked_clients:1"))
            })?;
            signal.send(worker.id())?;
            ensure!(wait(&mut worker)?.signal() == Some(number));
            hostctl.call(&["rpush", "jobs", "next"])?;
            ensure!(hostctl.call(&["lpop", "jobs"])? == "next");
        }
        Ok(())
    });
}

/// A use of each command, in an order in which they succeed. `!` marks those that are refused here, and `…` those that do not end.
const USES: &str = "
    call place ada 10
    commands
    data orders orders
    sql SELECT/**/1
    table export orders orders --to rows.csv
    !table export orders orders --to -
    table import orders notes notes.csv
    table put orders notes 2 text=b
    table delete orders notes 2
    !table undo 1.0
    table truncate orders notes --yes
    table kept
    !table revert orders 1.0
    !table discard orders 1.0
    history orders orders 1
    status
    trace
    ready
    verify
    member list
    !member add 2 127.0.0.1:1 --timeout 200ms
    member promote 1
    !member demote 1
    !member remove 1
    !member transfer
    pki init --pki other
    pki issue alice
    pki rotate --pki other
    pki show
    pki revoke alice
    pki revoked
    policy allow bob call log.@read /a
    policy show
    policy revoke bob call log.@read /a
    user add carol
    user list
    user remove carol
    !user log-out orders ada
    plugin list
    plugin show orders
    plugin logs orders
    plugin profile orders --for 100ms
    !plugin audit orders
    !plugin blame orders none
    plugin schema orders
    plugin explain ticket.wasm
    plugin client orders --lang python --out client
    plugin install ticket.wasm
    plugin upgrade ticket-next.wasm
    !plugin cancel ticket
    plugin rollback ticket --allow-breaking
    !plugin forget ticket none
    plugin limits
    plugin settings orders
    plugin new votes
    plugin sdk votes
    !plugin build none
    !plugin test none
    plugin fuzz client --component ticket.wasm --seconds 1
    plugin check ticket.wasm
    plugin world wit
    !migration new first --dir none
    !migration adopt --dir none
    !migration status --plugin none
    !migration squash none --dir votes
    deploy app --yes
    !rollback app --yes
    bench ticket --count 10
    plugin remove ticket
    log show
    !log replay --data none
    !completion bash
    timer list
    timer retry orders --all
    timer drop orders --all
    !timer cancel orders none
    zones show
    zones update
    endpoint add mail http://127.0.0.1:1 --plugin orders
    endpoint list
    outbox list
    outbox pause
    outbox resume
    outbox retry mail --all
    outbox drop mail --all
    endpoint remove mail
    token create
    token list
    !token revoke none
    !backup status none
    !backup verify none
    !backup restore none --data none
    !backup clone none --data none
    snapshot now
    snapshot list
    snapshot save saved
    snapshot check saved
    snapshot restore saved --data restored
    store app /app
    pull /app mirror --once
    …watch --plugin secrets --present
    call log.append jobs a
    …follow jobs --from 0
    !follow jobs --exec cat
    !call fetch /app/app.toml --raw
    !import redis://127.0.0.1:1
";

/// All commands below this one, by its help.
fn commands(hostctl: &Hostctl, path: &str) -> Result<Vec<String>> {
    let help = hostctl.ok(path.split_whitespace().chain(["-h"]))?;
    let Some((_, list)) = help.split_once("\nCommands:\n") else {
        return Ok(vec![path.trim().to_owned()]);
    };
    let rows = list.lines().take_while(|line| !line.is_empty());
    let names = rows.filter_map(|row| row.strip_prefix("  ")?.split(' ').next());
    let names = names.filter(|name| !["", "help"].contains(name));
    let below = names.map(|name| commands(hostctl, &format!("{path} {name}")));
    Ok(below.collect::<Result<Vec<_>>>()?.concat())
}

#[test]
fn each_command_prints_json_or_refuses() {
    story_with(&["orders", "secrets", "log"], 1, |cluster| {
        let (hostctl, directory) = (cluster.hostctl(), cluster.directory());
        for name in ["ticket", "ticket-next"] {
            fs::copy(
                Artifacts::locate()?.plugin(name)?,
                directory.join(format!("{name}.wasm")),
            )?;
        }
        fs::write(directory.join("notes.csv"), "id,text\n1,a\n")?;
        fs::create_dir(directory.join("app"))?;
        fs::write(directory.join("app/app.toml"), "name = 'app'\n")?;
        let (mut unused, mut wrong) = (commands(&hostctl, "")?, Vec::new());
        ensure!(unused.len() > 90);
        for marked in USES.lines().map(str::trim).filter(|line| !line.is_empty()) {
            let line = marked.trim_start_matches(['!', '…']);
            unused.retain(|name| !format!("{line} ").starts_with(&format!("{name} ")));
            let mut command = hostctl.command(line.split(' ').chain(["-o", "json"]));
            let mut child = command.current_dir(directory).spawn()?;
            let mut printed = String::new();
            if marked.starts_with('…') {
                let out = child.stdout.take().context("its output")?;
                BufReader::new(out).read_line(&mut printed)?;
            }
            let output = child.wait_with_output()?;
            printed += &String::from_utf8_lossy(&output.stdout);
            let is_json = printed
                .lines()
                .all(|it| serde_json::from_str::<Value>(it).is_ok());
            // This plugin logs nothing, and no call fails.
            let may_be_silent = ["plugin logs orders", "trace"].contains(&line);
            let has_answered = output.status.success() && (!printed.is_empty() || may_be_silent);
            if !is_json || has_answered == marked.starts_with('!') {
                wrong.push(format!(
                    "{marked}: {printed}{}",
                    String::from_utf8_lossy(&output.stderr)
                ));
            }
        }
        ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
        ensure!(unused.is_empty(), "add these to USES: {unused:?}");
        Ok(())
    });
}
