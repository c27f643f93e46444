//! A node and its archive give the same answers about the past.

use std::sync::Arc;

use hostd_archive::{Identities, MemoryStore, Name};
use hostd_backup::{ArchiveSource, Recovery, Replays};
use hostd_protocol::backup::Target;
use hostd_protocol::past::{
    Answer, Detail, HistoryQuery, LogExcerpt, LogQuery, Period, Question, RowChange, RowHistory,
    Secrets,
};
use hostd_protocol::{
    Call, CallError, Command, Consistency, LogLine, Logged, PluginChange, Revision, TableQuery,
    json::of_reply,
};
use hostd_replay::{ArchivedPast, NodePast};
use hostd_replica::{Backup, Formation, Replica};
use redb::backends::InMemoryBackend;
use tokio::task::block_in_place;

use crate::dry_run::{call, fixture};
use crate::support::cluster::{Cluster, address};
use crate::support::{Clocks, engine, equal_states, parts, soon, until};

struct Past {
    replica: Replica,
    replays: Replays,
    node: NodePast,
    source: ArchiveSource,
    archive: ArchivedPast,
}

fn open(source: &ArchiveSource, secrets: Option<Secrets>) -> ArchivedPast {
    let reader = block_in_place(|| source.open(Target::Latest)).unwrap();
    let recovery = Recovery::new(reader, &engine(), InMemoryBackend::new());
    ArchivedPast::new(recovery.unwrap(), secrets)
}

async fn activate(replica: &Replica, component: Vec<u8>, replace: bool) {
    let digest = *blake3::hash(&component).as_bytes();
    let upload = PluginChange::Upload {
        digest,
        total: component.len() as u64,
        offset: 0,
        bytes: component,
    };
    for change in [upload, PluginChange::Activate { digest, replace }] {
        let command = Command::Plugin {
            principal: "deployer".into(),
            change,
        };
        replica.write(command, soon()).await.unwrap().unwrap();
    }
    until("the end of the migration", async || {
        !replica.views().latest().has_work()
    })
    .await;
}

impl Past {
    async fn new(cluster: &Cluster, [first, second]: [Vec<u8>; 2]) -> Self {
        let (store, directory) = (Arc::new(MemoryStore::default()), cluster.root.path());
        let transport = Arc::new(cluster.hub.transport(1, &address(1)));
        let mut parts = parts(&Clocks::new(), engine(), directory, transport)
            .await
            .unwrap();
        parts.backup = Some(Backup::to(store.clone()));
        let mut config = cluster.config(1, directory);
        config.bootstrap.cluster = "5e".repeat(16);
        let replica = Replica::open_with(config, parts).await.unwrap();
        replica.form(Formation::Alone).await.unwrap();
        replica.bootstrapped().await;
        let run = async |script: &str| {
            for line in script.split("; ") {
                let words: Vec<_> = line.split(' ').collect();
                call(&replica, words[0], &words[1..]).await.unwrap();
            }
            equal_states(&[&replica]).await;
        };
        activate(&replica, first, false).await;
        run("place ada 5").await;
        run("place bob 6; remove-order 2").await;
        run("place-many 20; pay 1").await;
        activate(&replica, second, true).await;
        run("set-email 1 a@b; remove-order 1").await;
        run("note before").await;
        for _ in 0..60 {
            replica.write(Command::Work, soon()).await.unwrap().unwrap();
        }
        call(&replica, "note", &["last"]).await.unwrap();
        let source = ArchiveSource {
            store,
            identities: Identities::default(),
            timeline: None,
            progress: Arc::default(),
        };
        until("everything is archived", async || {
            let checkpoint = replica.own_status().checkpoint;
            block_in_place(|| source.open(Target::Latest)).is_ok_and(|it| {
                it.timeline().end() > replica.applied_index()
                    && it.timeline().is_reachable(checkpoint + 1)
            })
        })
        .await;
        Self {
            archive: open(&source, None),
            node: NodePast::default(),
            replays: Replays::new(&replica),
            replica,
            source,
        }
    }

    async fn ask_node(&self, question: Question) -> Result<Answer, CallError> {
        self.node.answer(&self.replays, "test", question).await
    }

    async fn ask(&mut self, question: Question) -> Result<Answer, CallError> {
        let archived = block_in_place(|| self.archive.answer("test", &question));
        let answer = self.ask_node(question).await;
        assert_eq!(answer, archived.map_err(CallError::from));
        answer
    }

    async fn history(&mut self, query: HistoryQuery) -> RowHistory {
        as_history(self.ask(Question::History(query)).await.unwrap())
    }

    async fn log(&mut self, query: LogQuery) -> LogExcerpt {
        as_log(self.ask(Question::Log(query)).await.unwrap())
    }
}

fn as_history(answer: Answer) -> RowHistory {
    let Answer::History(history) = answer else {
        panic!("{answer:?}")
    };
    history
}

fn as_log(answer: Answer) -> LogExcerpt {
    let Answer::Log(log) = answer else {
        panic!("{answer:?}")
    };
    log
}

fn order(id: &str) -> HistoryQuery {
    HistoryQuery {
        plugin: "orders".into(),
        table: "orders".into(),
        key: vec![id.into()],
        count: 100,
        ..HistoryQuery::default()
    }
}

fn name(line: &LogLine) -> &str {
    let (Logged::Call { command: name, .. } | Logged::Own { what: name, .. }) = &line.logged;
    name
}

fn revision(line: &LogLine) -> Revision {
    Revision {
        index: line.index,
        position: line.offset,
    }
}

fn writers(history: &RowHistory) -> Vec<&str> {
    history.versions.iter().map(|it| name(&it.line)).collect()
}

fn names(log: &LogExcerpt) -> Vec<&str> {
    log.commands.iter().map(|it| name(&it.lines[0])).collect()
}

fn words(change: &RowChange) -> String {
    let fields = change
        .fields
        .iter()
        .filter(|it| it.name != "created")
        .map(|it| {
            let [old, new] = [&it.old, &it.new].map(|it| it.as_deref().unwrap_or_default());
            format!("{}:{old}>{new}", it.name)
        });
    format!(
        "{} {}",
        change.kind.as_str(),
        fields.collect::<Vec<_>>().join(" ")
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_and_its_archive_tell_the_same_past() {
    let (cluster, versions) = (
        Cluster::on_threads(),
        ["orders", "orders-migrated"].map(without_secret_replies),
    );
    let mut past = Past::new(&cluster, versions).await;
    let paid = rows_have_all_their_versions(&mut past).await;
    the_log_is_filtered_and_lists_changed_rows(&mut past, &paid).await;
    costly_outcomes_are_computed_only_on_request(&past).await;
    moments_are_read_with_their_own_schema(&mut past, &paid).await;
    what_is_secret_now_is_hidden(&past, &paid).await;
    a_cursor_has_no_key_that_is_secret_now(&past, &paid).await;
    a_version_in_a_gap_has_no_writer(&past, &paid).await;
    calls_of_a_version_that_is_gone_keep_their_plugin(&past).await;
}

/// Returns the line of `pay 1`.
async fn rows_have_all_their_versions(past: &mut Past) -> LogLine {
    let all = past.history(order("1")).await;
    assert_eq!(
        writers(&all),
        ["place", "pay", "migration", "set-email", "remove-order"]
    );
    let changes = all
        .versions
        .iter()
        .map(|it| format!("{} {}", it.plugin_version, words(&it.change)));
    assert_eq!(
        changes.collect::<Vec<_>>(),
        [
            r#"1.0.0 inserted id:>"1" customer:>"ada" total:>5 status:>"open" card:>"#,
            r#"1.0.0 updated status:"open">"paid""#,
            r#"2.0.0 updated total:5>"5""#,
            r#"2.0.0 updated email:null>"a@b""#,
            r#"2.0.0 deleted id:"1"> customer:"ada"> email:"a@b"> total:"5"> status:"paid"> card:>"#,
        ]
    );
    assert!(all.reach.is_complete && all.initial.is_none() && !all.has_older);
    assert!(all.reach.notes[0].contains("--exhaustive"));
    let exhaustive = past
        .history(HistoryQuery {
            is_exhaustive: true,
            ..order("1")
        })
        .await;
    assert!(exhaustive.versions == all.versions && exhaustive.reach.notes.is_empty());

    let state =
        |at: usize| Some(revision(&all.versions[at].line)).zip(all.versions[at].row.clone());
    let newest = past
        .history(HistoryQuery {
            count: 1,
            ..order("1")
        })
        .await;
    assert_eq!(newest.versions, all.versions[4..]);
    assert_eq!((newest.initial, newest.has_older), (state(3), true));

    let paid = all.versions[1].line.clone();
    let date = paid.time.map(Target::Date);
    let period = Period {
        since: date,
        until: date,
    };
    let one = past
        .history(HistoryQuery {
            period,
            ..order("1")
        })
        .await;
    assert_eq!(
        (&one.versions[..], one.initial),
        (&all.versions[1..2], state(0))
    );

    // No checkpoint has this row.
    assert_eq!(
        writers(&past.history(order("2")).await),
        ["place", "remove-order"]
    );
    let no_table = HistoryQuery {
        table: "typo".into(),
        ..order("1")
    };
    for (query, code) in [(order("x"), "invalid_argument"), (no_table, "not_found")] {
        assert_eq!(
            past.ask(Question::History(query)).await.unwrap_err().code(),
            code
        );
    }
    paid
}

async fn the_log_is_filtered_and_lists_changed_rows(past: &mut Past, paid: &LogLine) {
    let all = || LogQuery {
        count: u64::MAX,
        detail: Detail::Rows,
        ..LogQuery::default()
    };
    let of = |command: &str| LogQuery {
        command: Some(command.into()),
        ..all()
    };
    let many = past
        .log(of("orders.PLACE-MANY"))
        .await
        .commands
        .remove(0)
        .rows
        .unwrap();
    let keys: Vec<_> = many
        .iter()
        .map(|it| it.key[0].parse::<u32>().unwrap())
        .collect();
    assert_eq!(keys, (3..23).collect::<Vec<_>>());
    let rest = past
        .log(LogQuery {
            skipped_rows: 18,
            ..of("place-many")
        })
        .await;
    assert_eq!(rest.commands[0].rows.as_deref(), Some(&many[18..]));
    let pay = past.log(of("pay")).await.commands.remove(0);
    assert_eq!(pay.lines[0], *paid);
    assert_eq!(
        words(&pay.rows.unwrap()[0]),
        r#"updated status:"open">"paid""#
    );

    let newest = || LogQuery {
        count: 3,
        is_newest: true,
        ..all()
    };
    let deployed = past
        .log(LogQuery {
            caller: Some("deployer".into()),
            ..newest()
        })
        .await;
    assert_eq!(names(&deployed), ["activate", "upload", "activate"]);
    let called = past
        .log(LogQuery {
            plugin: Some("orders".into()),
            ..newest()
        })
        .await;
    assert_eq!(names(&called), ["remove-order", "note", "note"]);
    assert!(past.log(of("work")).await.reach.notes[0].contains("a whole database of orders"));
}

async fn costly_outcomes_are_computed_only_on_request(past: &Past) {
    let query = LogQuery {
        count: 1,
        is_newest: true,
        command: Some("note".into()),
        ..LogQuery::default()
    };
    let cheap = as_log(past.ask_node(Question::Log(query)).await.unwrap());
    let line = &cheap.commands[0].lines[0];
    assert!(line.outcome.is_none() && cheap.reach.notes[0].contains("--outcomes"));
    let page = past
        .node
        .page(&past.replays, line.index, None, 1)
        .await
        .unwrap();
    assert_eq!(page.lines[0].logged, line.logged);
    assert!(matches!(page.lines[0].outcome, Some(Ok(_))));
}

/// A fixture as the SDK of 0.7 could build it: history shows its replies, without secret fields.
/// hostd ignores the properties of a schema that it does not know.
fn without_secret_replies(name: &str) -> Vec<u8> {
    let mut component = fixture(name);
    for at in 0..component.len() {
        if component[at..].starts_with(b"strict") || component[at..].starts_with(b"secret_reply") {
            component[at] = b'S';
        }
    }
    component
}

fn first_row(at: Target) -> Question {
    let (plugin, table) = ("orders".into(), "orders".into());
    Question::Rows(
        at,
        TableQuery {
            plugin,
            table,
            limit: 1,
            ..TableQuery::default()
        },
    )
}

fn first_order(at: Target, command: &str) -> Question {
    let call = Call {
        plugin: None,
        command: command.into(),
        arguments: vec![b"1".to_vec().into()],
        consistency: Consistency::default(),
        once: None,
        timeout_ms: 0,
    };
    Question::Call(at, call)
}

async fn moments_are_read_with_their_own_schema(past: &mut Past, paid: &LogLine) {
    let (at, date) = (revision(paid), paid.time.unwrap());
    for (target, status) in [
        (Target::After(at), "paid"),
        (Target::Before(at), "open"),
        (Target::Date(date), "paid"),
        (Target::Date(date - 1), "open"),
    ] {
        let Ok(Answer::Moment(moment)) = past.ask(Question::Moment(target)).await else {
            panic!("{target:?}")
        };
        assert_eq!(moment.commands[0].version, "1.0.0");
        let replayed = format!("{:?}", past.source.progress);
        let rows = past.ask(first_row(moment.target)).await;
        let reply = past.ask(first_order(moment.target, "order")).await;
        let (Ok(Answer::Rows(page)), Ok(Answer::Call(reply))) = (&rows, &reply) else {
            panic!("{rows:?} {reply:?}")
        };
        for row in [page.rows[0].parse().unwrap(), of_reply(reply)] {
            assert!(
                row["status"] == status && row["total"] == 5 && row["card"].is_null(),
                "{row}"
            );
        }
        assert_eq!(format!("{:?}", past.source.progress), replayed);
    }
    let refused = past.ask(first_order(Target::Latest, "pay")).await;
    assert_eq!(refused.unwrap_err().code(), "read_only");
}

async fn what_is_secret_now_is_hidden(past: &Past, paid: &LogLine) {
    let Ok(Answer::Secrets(mut secrets)) = past.ask_node(Question::Secrets).await else {
        panic!("no secrets")
    };
    // A version in which the customer is secret, and the card is not.
    let names = secrets.get_mut("orders").unwrap();
    for fields in names
        .fields
        .values_mut()
        .chain(names.arguments.get_mut("place"))
    {
        *fields = ["customer".into()].into();
    }
    let (mut archive, at) = (
        open(&past.source, Some(secrets)),
        Target::After(revision(paid)),
    );
    let placed = LogQuery {
        command: Some("place".into()),
        count: 1,
        detail: Detail::Rows,
        ..LogQuery::default()
    };
    for question in [
        Question::History(order("1")),
        Question::Log(placed),
        first_row(at),
        first_order(at, "order"),
    ] {
        let answer = block_in_place(|| archive.answer("test", &question)).unwrap();
        let text = format!("{answer:?}");
        assert!(text.contains("status"), "{text}");
        for secret in ["\"ada", "[97, 100, 97]", "\"4242"] {
            assert!(!text.contains(secret), "{text}");
        }
    }
}

async fn a_cursor_has_no_key_that_is_secret_now(past: &Past, paid: &LogLine) {
    let Ok(Answer::Secrets(mut secrets)) = past.ask_node(Question::Secrets).await else {
        panic!("no secrets")
    };
    for fields in secrets.get_mut("orders").unwrap().fields.values_mut() {
        fields.insert("id".into());
    }
    let mut archive = open(&past.source, Some(secrets));
    let mut page = |after| {
        let query = TableQuery {
            plugin: "orders".into(),
            table: "orders".into(),
            limit: 15,
            after,
            ..TableQuery::default()
        };
        let question = Question::Rows(Target::After(revision(paid)), query);
        let answer = block_in_place(|| archive.answer("test", &question));
        let Ok(Answer::Rows(page)) = answer else {
            panic!("{answer:?}")
        };
        page
    };
    let cursor = page(None).next.unwrap();
    assert_eq!(&cursor[4..], ".15");
    let rest = page(Some(cursor));
    assert_eq!((rest.rows.len(), rest.next), (6, None));
}

async fn calls_of_a_version_that_is_gone_keep_their_plugin(past: &Past) {
    let remove = Command::Plugin {
        principal: "deployer".into(),
        change: PluginChange::Remove {
            plugin: "orders".into(),
            purge: true,
        },
    };
    past.replica.write(remove, soon()).await.unwrap().unwrap();
    equal_states(&[&past.replica]).await;
    let query = LogQuery {
        count: 1,
        is_newest: true,
        command: Some("orders.note".into()),
        ..LogQuery::default()
    };
    let log = as_log(past.ask_node(Question::Log(query)).await.unwrap());
    let line = &log.commands[0].lines[0];
    let hidden = Logged::Call {
        principal: "test".into(),
        plugin: Some("orders".into()),
        command: "note".into(),
        arguments: vec![None],
    };
    assert_eq!((&line.logged, &line.outcome), (&hidden, &None));
    assert!(log.reach.notes.iter().any(|it| it.contains("are hidden")));
}

async fn a_version_in_a_gap_has_no_writer(past: &Past, paid: &LogLine) {
    let reader = block_in_place(|| past.source.open(Target::Latest)).unwrap();
    for segment in reader.timeline().segments_from(0) {
        let path = format!("{}/{}", reader.cluster(), Name::Log(segment));
        past.source.store.delete(vec![path]).await.unwrap();
    }
    let (mut archive, question) = (open(&past.source, None), Question::History(order("1")));
    let history = as_history(block_in_place(|| archive.answer("test", &question)).unwrap());
    let version = history
        .versions
        .iter()
        .find(|it| revision(&it.line) == revision(paid))
        .unwrap();
    assert_eq!(name(&version.line), "unknown");
    assert_eq!(words(&version.change), r#"updated status:"open">"paid""#);
    assert!(history.reach.notes[0].contains("are in a gap"));
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_of_one_entry_are_told_apart_and_pages_lose_none() {
    let cluster = Cluster::on_threads();
    let (replica, node) = (cluster.start(1).await, NodePast::default());
    let replays = Replays::new(&replica);
    replica.form(Formation::Alone).await.unwrap();
    replica.bootstrapped().await;
    activate(&replica, fixture("orders"), false).await;
    call(&replica, "place", &["ada", "5"]).await.unwrap();
    let log = async |query| {
        as_log(
            node.answer(&replays, "test", Question::Log(query))
                .await
                .unwrap(),
        )
    };
    let last = |count, detail| LogQuery {
        caller: Some("test".into()),
        count,
        detail,
        is_newest: true,
        ..LogQuery::default()
    };

    let emails = [b"a", b"b"].map(|email| Command::Call {
        principal: "test".into(),
        plugin: None,
        command: "set-email".into(),
        arguments: [b"1", email].map(|it| it.to_vec().into()).into(),
        once: None,
    });
    replica.propose(&emails, None, false, soon()).await;
    equal_states(&[&replica]).await;
    let second = log(last(1, Detail::Rows)).await.commands.remove(0);
    assert_eq!(words(&second.rows.unwrap()[0]), r#"updated email:"a">"b""#);
    let between = first_row(Target::Before(revision(&second.lines[0])));
    let between = node.answer(&replays, "test", between).await;
    assert!(matches!(between, Ok(Answer::Rows(page)) if page.rows[0].contains(r#""email":"a""#)));

    let close = |session| Command::CloseSession {
        principal: "test".into(),
        session,
    };
    let many: Vec<_> = (0..10_010).map(close).collect();
    replica.propose(&many, None, false, soon()).await;
    equal_states(&[&replica]).await;
    let first = log(last(10_005, Detail::Cheap)).await;
    let rest = log(*first.next.unwrap()).await;
    assert_eq!((rest.commands.len(), rest.next), (5, None));
    for (command, session) in first.commands.iter().chain(&rest.commands).zip(5..) {
        assert!(
            matches!(&command.lines[0].logged, Logged::Own { detail, .. } if *detail == session.to_string())
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_refuses_an_unconfirmed_replay_and_an_ambiguous_date() {
    let cluster = Cluster::on_threads();
    let versions = ["orders", "orders-migrated"].map(fixture);
    let past = Past::new(&cluster, versions).await;
    let reader = || block_in_place(|| past.source.open(Target::Latest)).unwrap();
    let digest_before = |engine: &hostd_machine::Engine, end| {
        let mut recovery = Recovery::new(reader(), engine, InMemoryBackend::new())?;
        let mut machine = block_in_place(|| recovery.machine_before(Revision::start_of(end)))?;
        machine.save()?;
        Ok::<_, hostd_backup::ArchiveError>(machine.durable().digest)
    };
    let other = engine().with_target_name("sparc64-unknown-linux-gnu");
    let (last, time) = reader()
        .timeline()
        .checkpoints(0..u64::MAX)
        .next_back()
        .unwrap();
    for end in [last - 1, last] {
        assert_eq!(
            digest_before(&other, end).unwrap(),
            digest_before(&engine(), end).unwrap()
        );
    }
    let refusal = digest_before(&other, last + 1).unwrap_err().to_string();
    assert!(refusal.contains("another kind of processor"), "{refusal}");
    assert!(
        refusal.contains(&format!("revision {} at", last - 1)),
        "{refusal}"
    );

    // By the corrected dates, the last checkpoint has the date that an earlier one had.
    let (earlier, date) = reader()
        .timeline()
        .checkpoints(0..last)
        .next_back()
        .unwrap();
    let resolve = || block_in_place(|| reader().resolve(Target::Date(date)));
    assert_eq!(resolve().unwrap(), Revision::start_of(earlier));
    let correction = date as i64 - time as i64;
    past.replica
        .write(Command::Dates { correction }, soon())
        .await
        .unwrap()
        .unwrap();
    until("the correction is archived", async || {
        reader().timeline().correction() == correction
    })
    .await;
    let refusal = resolve().unwrap_err().to_string();
    assert!(refusal.contains("ambiguous"), "{refusal}");
}
