//! Flags, variables and files in the forms that people write: which of them a node accepts, and why it refuses the
//! others.

use anyhow::{Result, ensure};
use cluster_tests::{Cluster, Launch, WAIT_TIMEOUT};

use crate::support::{Resp, copy_directory, ensure_says, reason, story};

/// Starts a node that must end with this exit code, and returns the reason it gave.
fn refused(cluster: &mut Cluster, launch: Launch, exit: i32) -> Result<String> {
    let id = launch.id;
    cluster.spawn(launch)?;
    let node = cluster.node(id)?;
    let code = node.wait_exit(WAIT_TIMEOUT)?;
    let log = node.log_since_start();
    ensure!(code == Some(exit), "it ended with {code:?}:\n{log}");
    ensure!(node.ready_line().is_none(), "it said that it was ready");
    let why = reason(&log).to_owned();
    ensure!(!why.is_empty(), "it gave no reason:\n{log}");
    Ok(why)
}

/// Checks that the cluster still serves, and has the same members.
fn ensure_undisturbed(cluster: &Cluster, voters: usize) -> Result<()> {
    cluster.hostctl().call(&["set", "k", "v"])?;
    ensure!(cluster.hostctl().call(&["get", "k"])? == "v");
    let rows = cluster.wait_voters(voters)?;
    ensure!(rows.len() == voters, "there are other members: {rows:?}");
    Ok(())
}

#[test]
fn a_bad_flag_is_refused_with_its_name() {
    story(0, |cluster| {
        for (flags, name) in [
            (&["--bootstrap-expect", "3"][..], "--bootstrap-expect"),
            (&["--join", "http://node1:11001"], "--join"),
            (&["--advertise", "node1:port"], "--advertise"),
            (&["--advertise", "0.0.0.0"], "--advertise"),
            (&["--advertise", "11001"], "--advertise"),
            (&["--join", "[::]:11001"], "--join"),
            (&["--watch-history", "much"], "--watch-history"),
            (&["--election-timeout", "2000"], "--election-timeout"),
            (&["--election-timeout", "500ms"], "--election-timeout"),
            // There is no data to recover and no other node to ask. So the node must not found a cluster.
            (&["--recover"], "--join"),
            (&["--config", "/nonexistent.toml"], "--config"),
        ] {
            let mut launch = cluster.launch(1)?;
            launch.flags = flags.iter().map(|&flag| flag.to_owned()).collect();
            let message = refused(cluster, launch, 2)?;
            ensure_says(&message, &[name])?;
        }
        Ok(())
    });
}

#[test]
fn a_member_with_an_address_that_cannot_be_dialled_warns_and_keeps_its_old_one() {
    story(1, |cluster| {
        let node = cluster.node(1)?;
        let mut launch = node.launch.clone();
        let address = launch.address();
        node.stop(WAIT_TIMEOUT)?;
        launch.flags = vec!["--advertise".into(), "0.0.0.0".into()];
        cluster.start(launch)?;
        let log = cluster.node(1)?.log_since_start();
        ensure_says(&log, &["--advertise: ", "cannot be dialled"])?;
        ensure_undisturbed(cluster, 1)?;
        let members = cluster.hostctl().json(&["member", "list"])?;
        ensure!(members[0]["address"] == address, "{members}");
        Ok(())
    });
}

#[test]
fn a_secret_that_looks_like_a_mistake_starts_no_cluster_and_stops_none() {
    const PATH: &str = "secrets/production/cluster-secret";
    story(0, |cluster| {
        let mut launch = cluster.launch(1)?;
        for flag in ["--auth", "--cluster-secret"] {
            let mut refused = launch.clone();
            refused.data = cluster.directory().join(flag);
            refused.flags = vec![flag.into(), PATH.into()];
            let node = cluster.spawn(refused)?;
            ensure!(node.wait_exit(WAIT_TIMEOUT)? == Some(2));
            let log = node.log_since_start();
            ensure!(
                log.contains("write @ before a path") && !log.contains(PATH),
                "{log}"
            );
        }
        cluster.start(launch.clone())?;
        cluster.node(1)?.stop(WAIT_TIMEOUT)?;
        launch.flags = vec!["--auth".into(), "${PASSWORD}".into()];
        cluster.start(launch)?;
        ensure_says(
            &cluster.hostctl().ok(["status"])?,
            &["--auth: others can guess"],
        )
    });
}

/// Adds variables, as a unit file or a compose file would.
fn with_variables(launch: &mut Launch, variables: &[&str]) {
    launch.through = vec!["env".into()];
    let variables = variables.iter().map(|variable| (*variable).to_owned());
    launch.through.extend(variables);
}

#[test]
fn variables_are_accepted_in_all_common_forms() {
    story(0, |cluster| {
        let mut launch = cluster.launch(1)?;
        with_variables(
            &mut launch,
            &[
                "HOSTD_NO_SYNC=1",
                "HOSTD_OPEN_READS=yes",
                "HOSTD_REDIRECT=off",
                "HOSTD_RECOVER=",
                "HOSTD_JOIN=",
                "HOSTD_PLUGIN=",
                "HOSTD_ADVERTISE=",
                "HOSTD_TOKEN=",
                "HOSTD_REQUIRE=",
                "HOSTD_WATCH_HISTORY=64 MB",
                "HOSTD_LOG_LEVEL=INFO",
                "HOSTD_BOOTSTRAP_EXPECT=",
                "HOSTD_CONFIG=",
                "HOSTD_AUTH=open sesame\n",
            ],
        );
        cluster.start(launch)?;
        let log = cluster.node(1)?.log_since_start();
        ensure_says(&log, &["--no-sync: "])?;
        let mut client = Resp::to(cluster, 1)?;
        ensure!(client.ask(&["AUTH", "open sesame"])? == "+OK");
        Ok(())
    });
}

#[test]
fn a_variable_in_quotes_is_refused_with_what_to_do() {
    story(0, |cluster| {
        let mut launch = cluster.launch(1)?;
        with_variables(&mut launch, &["HOSTD_JOIN=\"node1:11001\""]);
        cluster.spawn(launch)?;
        let node = cluster.node(1)?;
        let code = node.wait_exit(WAIT_TIMEOUT)?;
        ensure!(code == Some(2), "it ended with {code:?}");
        ensure_says(
            &node.log_since_start(),
            &["HOSTD_JOIN", "without the quotes"],
        )
    });
}

#[test]
fn an_empty_variable_does_not_leave_a_node_unprotected() {
    story(0, |cluster| {
        for flag in ["auth", "policy"] {
            let mut launch = cluster.launch(1)?;
            let variable = format!("HOSTD_{}=", flag.to_uppercase());
            with_variables(&mut launch, &[&variable]);
            cluster.spawn(launch)?;
            let node = cluster.node(1)?;
            let code = node.wait_exit(WAIT_TIMEOUT)?;
            let log = node.log_since_start();
            ensure!(code == Some(2), "{variable} ended with {code:?}: {log}");
            ensure_says(&log, &[&format!("--{flag}")])?;
        }
        Ok(())
    });
}

#[test]
fn a_password_may_have_quotes() {
    story(0, |cluster| {
        let mut launch = cluster.launch(1)?;
        with_variables(&mut launch, &["HOSTD_AUTH='hush'"]);
        cluster.start(launch)?;
        let mut client = Resp::to(cluster, 1)?;
        ensure!(client.ask(&["AUTH", "'hush'"])? == "+OK");
        Ok(())
    });
}

#[test]
fn configuration_files_of_all_editors_are_read() {
    story(0, |cluster| {
        let text = "# Größe\nlog_level = \"debug\"\njoin = \"\"\nwatch-history = 1000000\n";
        let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        let utf16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let path = cluster.directory().join("hostd.toml");
        for saved in [text.as_bytes(), windows.as_bytes(), &utf16] {
            std::fs::write(&path, saved)?;
            let mut launch = cluster.launch(1)?;
            launch.flags = vec!["--config".into(), path.display().to_string()];
            cluster.start(launch)?;
            cluster.node(1)?.stop(WAIT_TIMEOUT)?;
        }
        Ok(())
    });
}

#[test]
fn an_address_in_use_is_named() {
    story(1, |cluster| {
        let mut launch = cluster.launch_joining(2)?;
        launch.listen = cluster.node(1)?.launch.listen;
        let address = launch.listen.to_string();
        let message = refused(cluster, launch, 1)?;
        ensure_says(&message, &[&address, "in use"])?;
        ensure_undisturbed(cluster, 1)
    });
}

#[test]
fn a_data_directory_in_use_is_named() {
    story(1, |cluster| {
        // Started alone, because the cluster has a node 1 already.
        let launch = cluster.launch(1)?;
        let output = tempfile::tempdir()?;
        let mut second =
            cluster_tests::Node::new(launch.clone(), &cluster.artifacts.hostd, output.path());
        second.spawn()?;
        let code = second.wait_exit(WAIT_TIMEOUT)?;
        let log = second.log_since_start();
        ensure!(code == Some(1), "it ended with {code:?}: {log}");
        ensure_says(&log, &[&launch.directory().display().to_string(), "in use"])?;
        ensure_undisturbed(cluster, 1)
    });
}

#[test]
fn a_certificate_of_another_authority_is_refused() {
    story(1, |cluster| {
        let mut launch = cluster.launch_joining(2)?;
        // With its own directory, the node makes its own authority.
        launch.data = cluster.directory().join("stranger");
        let message = refused(cluster, launch, 1)?;
        ensure_says(&message, &["certificate"])?;
        ensure_undisturbed(cluster, 1)
    });
}

#[test]
fn the_certificate_of_another_node_is_refused() {
    story(1, |cluster| {
        let mut launch = cluster.launch_joining(2)?;
        let pki = cluster.pki();
        launch.flags = [
            ("--ca", "ca.pem"),
            ("--cert", "node-1.pem"),
            ("--key", "node-1-key.pem"),
        ]
        .into_iter()
        .flat_map(|(flag, file)| [flag.to_owned(), pki.join(file).display().to_string()])
        .collect();
        let message = refused(cluster, launch, 1)?;
        ensure_says(&message, &["node 2"])?;
        ensure_undisturbed(cluster, 1)
    });
}

/// Starts a second node 2 on another machine. It must be refused with `why`, and the cluster must not change.
fn refuse_a_second_node_2(flags: &[&str], why: &'static str) {
    let flags: Vec<String> = flags.iter().map(|flag| (*flag).to_owned()).collect();
    story(3, move |cluster| {
        let mut launch = cluster.launch(2)?;
        launch.join = cluster.addresses();
        launch.data = cluster.directory().join("elsewhere");
        launch.flags = flags;
        copy_directory(&cluster.pki(), &launch.data.join("pki"))?;
        let output = tempfile::tempdir()?;
        let mut second = cluster_tests::Node::new(launch, &cluster.artifacts.hostd, output.path());
        second.spawn()?;
        let code = second.wait_exit(WAIT_TIMEOUT)?;
        let log = second.log_since_start();
        ensure!(code == Some(1), "it ended with {code:?}: {log}");
        ensure_says(reason(&log), &["number 2", why])?;
        ensure_undisturbed(cluster, 3)
    });
}

#[test]
fn a_node_id_in_use_is_refused() {
    refuse_a_second_node_2(&[], "--recover");
}

#[test]
fn a_running_node_is_not_replaced() {
    refuse_a_second_node_2(&["--recover"], "still answers");
}

#[test]
fn an_old_id_with_an_empty_directory_is_refused() {
    story(3, |cluster| {
        let forgetful = cluster.follower()?;
        let node = cluster.node(forgetful)?;
        node.kill()?;
        let launch = node.launch.clone();
        std::fs::remove_dir_all(launch.directory())?;
        let message = refused(cluster, launch, 1)?;
        ensure_says(&message, &[&format!("number {forgetful}"), "--recover"])?;
        // The node has made no promise meanwhile, and the others continue.
        cluster.hostctl().call(&["set", "k", "v"])?;
        let rows = cluster.status()?;
        let row = rows.iter().find(|row| row.id == forgetful);
        ensure!(row.is_some_and(|row| !row.reachable), "{rows:?}");
        Ok(())
    });
}

#[test]
fn the_data_of_another_cluster_is_refused() {
    story(2, |cluster| {
        // A second cluster with the same certificates.
        let output = tempfile::tempdir()?;
        let mut launch = cluster.launch(2)?;
        launch.data = cluster.directory().join("other");
        copy_directory(&cluster.pki(), &launch.data.join("pki"))?;
        let mut founder =
            cluster_tests::Node::new(launch.clone(), &cluster.artifacts.hostd, output.path());
        founder.spawn()?;
        founder.wait_ready(WAIT_TIMEOUT)?;
        founder.stop(WAIT_TIMEOUT)?;
        // The data of the second cluster is copied to this cluster's node 2.
        let node = cluster.node(2)?;
        node.stop(WAIT_TIMEOUT)?;
        let mine = node.launch.clone();
        std::fs::remove_dir_all(mine.directory())?;
        copy_directory(&launch.directory(), &mine.directory())?;
        let message = refused(cluster, mine, 1)?;
        ensure_says(&message, &["cluster"])?;
        Ok(())
    });
}
