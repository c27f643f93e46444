//! Sites switch with the version of their plugin, and their files stay only as long as something needs them.

use hostd_protocol::site::{Content, File, Site, SiteChange};
use hostd_protocol::{Command, Outcome, PluginChange};

use super::cluster::{Cluster, activate, change, digest, tally, tally_again, tally_keys};
use super::deploys::{App, with_tally};

const RULES: &str = "test write /; test admin";

const HOUR_NS: u64 = 3_600_000_000_000;

/// A site with the page `/index.html` and the immutable script `/NAME.js`, which both have the name as their content.
pub(crate) fn site(name: &str) -> Site {
    let file = |content_type: &str| File {
        content_type: content_type.into(),
        is_immutable: content_type != "text/html",
        plain: Content {
            bytes: name.len() as u64,
            pieces: vec![digest(name.as_bytes())],
        },
        gzip: None,
        brotli: None,
    };
    let mut site = Site::new("/api");
    site.files.insert("/index.html".into(), file("text/html"));
    site.files
        .insert(format!("/{name}.js"), file("text/javascript"));
    site
}

pub(crate) fn command(change: SiteChange) -> Command {
    let principal = (change != SiteChange::Sweep).then(|| "ci".into());
    Command::Site { principal, change }
}

pub(crate) fn upload(name: &str) -> Command {
    command(SiteChange::Upload(vec![name.as_bytes().to_vec().into()]))
}

/// Uploads the pages.
fn app(cluster: &mut Cluster, component: Vec<u8>, name: &str) -> App {
    cluster.one(upload(name)).unwrap();
    let mut app = App::new("shop", RULES).with(component, "");
    app.declared.plugins[0].site = Some(site(name));
    app
}

/// The content of the page, and the scripts that are served.
pub(super) fn served(cluster: &Cluster) -> String {
    let view = cluster.rig.machine.views().latest();
    let Some(site) = view
        .sites()
        .served(&view.sites().digests("tally").unwrap())
        .unwrap()
    else {
        return "nothing".into();
    };
    assert!(
        site.pieces()
            .all(|it| view.sites().piece(it).unwrap().is_some())
    );
    let page = view
        .sites()
        .piece(&site.files["/index.html"].plain.pieces[0]);
    let scripts: Vec<_> = site
        .files
        .keys()
        .filter_map(|it| it[1..].strip_suffix(".js"))
        .collect();
    format!(
        "{}: {}",
        str::from_utf8(&page.unwrap().unwrap()).unwrap(),
        scripts.join(" ")
    )
}

/// Lets time pass and sweeps if that is due. Returns the names whose pieces are stored.
pub(super) fn stored_after(cluster: &mut Cluster, hours: u64) -> String {
    cluster.time += hours * HOUR_NS;
    let due = cluster
        .rig
        .machine
        .views()
        .latest()
        .sites()
        .sweep_due()
        .unwrap();
    if due.is_some_and(|due| due <= cluster.time + 1_000_000) {
        cluster.one(command(SiteChange::Sweep)).unwrap();
    }
    let view = cluster.rig.machine.views().latest();
    let is_stored = |name: &&str| {
        view.sites()
            .piece(&digest(name.as_bytes()))
            .unwrap()
            .is_some()
    };
    ["a", "b", "c", "d"].into_iter().filter(is_stored).collect()
}

fn roll_back(cluster: &mut Cluster) -> Outcome {
    cluster.one(command(SiteChange::RollBack("tally".into())))
}

#[test]
fn pages_wait_for_a_migration_and_stay_if_it_ends_without_a_takeover() {
    let mut cluster = with_tally(RULES);
    app(&mut cluster, tally(), "a").deploy(&mut cluster);
    let run = app(&mut cluster, tally_keys(), "b").confirm(&mut cluster);
    assert!(!run.advance(&mut cluster).unwrap());
    assert_eq!(
        (stored_after(&mut cluster, 0), served(&cluster)),
        ("ab".into(), "a: a".into())
    );
    let (principal, plugin) = ("ci".into(), "tally".into());
    let change = hostd_protocol::migration::MigrationChange::Cancel { plugin };
    cluster
        .one(Command::Migration { principal, change })
        .unwrap();
    assert_eq!(
        (stored_after(&mut cluster, 2), served(&cluster)),
        ("a".into(), "a: a".into())
    );

    // Nobody finishes this deploy.
    let run = app(&mut cluster, tally_keys(), "c").confirm(&mut cluster);
    assert!(!run.advance(&mut cluster).unwrap());
    cluster.work();
    assert_eq!(served(&cluster), "c: a c");
    cluster.others_agree();
}

#[test]
fn a_version_comes_back_with_its_pages_unless_a_deploy_names_others() {
    let mut cluster = with_tally(&format!("{RULES}; admin admin"));
    let (first, second) = (tally(), tally_again("1.0.1"));
    let by_ci = |mut command: Command| {
        if let Command::Plugin { principal, .. } = &mut command {
            *principal = "ci".into();
        }
        command
    };
    app(&mut cluster, first.clone(), "a").deploy(&mut cluster);
    app(&mut cluster, second.clone(), "b").deploy(&mut cluster);
    roll_back(&mut cluster).unwrap_err();
    app(&mut cluster, second.clone(), "c").deploy(&mut cluster);
    roll_back(&mut cluster).unwrap();
    assert_eq!(served(&cluster), "b: a b c");
    assert_eq!(
        (stored_after(&mut cluster, 8 * 24), served(&cluster)),
        ("ab".into(), "b: b".into())
    );
    cluster.one(by_ci(activate(&first))).unwrap();
    assert_eq!(served(&cluster), "a: a b");
    app(&mut cluster, second, "a").deploy(&mut cluster);
    assert_eq!(served(&cluster), "a: a b");

    App::new("shop", RULES)
        .with(first.clone(), "")
        .deploy(&mut cluster);
    assert_eq!(served(&cluster), "nothing");
    app(&mut cluster, first, "d").deploy(&mut cluster);
    App::new("shop", RULES).deploy(&mut cluster);
    assert_eq!(served(&cluster), "nothing");
    let (plugin, purge) = ("tally".into(), true);
    cluster
        .one(by_ci(change(PluginChange::Remove { plugin, purge })))
        .unwrap();
    assert_eq!(stored_after(&mut cluster, 2), "");
    assert_eq!(
        cluster
            .rig
            .machine
            .views()
            .latest()
            .sites()
            .sweep_due()
            .unwrap(),
        None
    );
}

#[test]
fn an_abandoned_upload_is_deleted_and_its_deploy_is_refused() {
    let mut cluster = with_tally(RULES);
    let app = app(&mut cluster, tally(), "a");
    assert!(app.plan(&cluster).missing_pieces.is_empty());
    let run = app.confirm(&mut cluster);
    cluster.one(command(SiteChange::Sweep)).unwrap();
    assert_eq!(stored_after(&mut cluster, 0), "a");
    assert_eq!(stored_after(&mut cluster, 1), "");
    assert_eq!(app.plan(&cluster).missing_pieces, [digest(b"a")]);
    assert_eq!(run.refusal(&mut cluster), "changed");
}

#[test]
fn a_file_that_cannot_be_served_is_refused() {
    for path in [
        "a",
        "/a//b",
        "/../a",
        "/a\\b",
        "/a\n",
        "/api/a",
        "/api",
        "/readyz",
        "/v1/call/a",
    ] {
        let mut site = site("a");
        site.files.insert(path.into(), site.files["/a.js"].clone());
        site.check().unwrap_err();
    }
}

#[test]
fn the_pages_of_a_forgotten_version_are_deleted() {
    let mut cluster = with_tally(RULES);
    app(&mut cluster, tally(), "a").deploy(&mut cluster);
    app(&mut cluster, tally_again("1.0.1"), "b").deploy(&mut cluster);
    assert_eq!(stored_after(&mut cluster, 8 * 24), "ab");
    let (principal, plugin, digest) = ("ci".into(), "tally".into(), digest(&tally()));
    let change = PluginChange::Forget { plugin, digest };
    cluster.one(Command::Plugin { principal, change }).unwrap();
    assert_eq!(stored_after(&mut cluster, 0), "b");
}
