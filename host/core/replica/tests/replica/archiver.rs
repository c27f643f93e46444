//! A node does not go on without its backup, and looks after its archive in time.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::{fmt, sync::Arc, time::Duration};

use bytes::Bytes;
use hostd_archive::{MemoryStore, Pending, Store, Visitor};
use hostd_protocol::{MemberChange, NodeId};
use hostd_replica::{Backup, Formation, Replica};
use tokio::time::{sleep, timeout_at};

use crate::support::cluster::{Cluster, address, join};
use crate::support::{Clocks, directory_of, engine, parts, soon, ticket, until, until_voters};

/// Panics in the archiver's task, as a failed assertion does.
struct Panicking;

impl fmt::Display for Panicking {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("panicking")
    }
}

impl Store for Panicking {
    fn put(&self, _: String, _: Bytes) -> Pending<()> {
        panic!("put")
    }

    fn get(&self, _: String) -> Pending<Option<Bytes>> {
        panic!("get")
    }

    fn delete(&self, _: Vec<String>) -> Pending<()> {
        panic!("delete")
    }

    fn list(&self, _: String, _: Option<String>, _: Visitor) -> Pending<()> {
        panic!("list")
    }

    fn folders(&self) -> Pending<Vec<String>> {
        panic!("folders")
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_panic_of_the_archiver_is_a_fault_of_the_node() {
    let (cluster, clocks) = (Cluster::on_threads(), Clocks::new());
    let directory = cluster.root.path();
    let transport = Arc::new(cluster.hub.transport(1, &address(1)));
    let mut parts = parts(&clocks, engine(), directory, transport)
        .await
        .unwrap();
    parts.backup = Some(Backup::to(Arc::new(Panicking)));
    let config = cluster.config(1, directory);
    let replica = Replica::open_with(config, parts).await.unwrap();
    replica.form(Formation::Alone).await.unwrap();

    let fault = timeout_at(soon(), replica.fault()).await.unwrap();
    assert!(fault.starts_with("the backup has stopped"), "{fault}");
    replica.shutdown().await;
}

/// A store in memory whose listings of a whole archive take a fixed time, and are counted.
#[derive(Default)]
struct Listed {
    objects: MemoryStore,
    listing_time: Duration,
    listings: AtomicUsize,
}

impl fmt::Display for Listed {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.objects.fmt(formatter)
    }
}

impl Store for Listed {
    fn put(&self, path: String, bytes: Bytes) -> Pending<()> {
        self.objects.put(path, bytes)
    }

    fn get(&self, path: String) -> Pending<Option<Bytes>> {
        self.objects.get(path)
    }

    fn delete(&self, paths: Vec<String>) -> Pending<()> {
        self.objects.delete(paths)
    }

    fn list(&self, folder: String, after: Option<String>, visit: Visitor) -> Pending<()> {
        if folder.contains('/') {
            return self.objects.list(folder, after, visit);
        }
        self.listings.fetch_add(1, Ordering::Relaxed);
        let (time, listed) = (self.listing_time, self.objects.list(folder, after, visit));
        Box::pin(async move {
            sleep(time).await;
            listed.await
        })
    }

    fn folders(&self) -> Pending<Vec<String>> {
        self.objects.folders()
    }
}

async fn start(cluster: &Cluster, id: NodeId, store: &Arc<Listed>, keep: Duration) -> Replica {
    let directory = directory_of(cluster.root.path(), id);
    let transport = Arc::new(cluster.hub.transport(id, &address(id)));
    let mut parts = parts(&Clocks::new(), engine(), &directory, transport)
        .await
        .unwrap();
    let mut backup = Backup::to(Arc::<Listed>::clone(store));
    backup.keep = keep;
    parts.backup = Some(backup);
    let config = cluster.config(id, &directory);
    Replica::open_with(config, parts).await.unwrap()
}

#[tokio::test]
async fn the_retention_of_a_removed_member_ends_in_time_although_listings_are_rare() {
    let cluster = Cluster::paused();
    // The pause between two listings is then 500 s, which is longer than `until` waits.
    let store = Arc::new(Listed {
        listing_time: Duration::from_secs(1),
        ..Listed::default()
    });
    let is_recorded = || {
        let objects = store.objects.0.lock();
        objects.keys().any(|path| path.contains("/retention/2_"))
    };
    let keep = Duration::from_secs(20);
    let first = start(&cluster, 1, &store, keep).await;
    first.form(Formation::Alone).await.unwrap();
    let second = start(&cluster, 2, &store, Backup::KEEP).await;
    second.form(join(&[1], true)).await.unwrap();
    until("a recorded period", async || is_recorded()).await;
    second.shutdown().await;
    sleep(keep * 2).await;

    let removal = MemberChange::Remove(2);
    first.change_membership(removal, soon()).await.unwrap();
    sleep(keep / 2).await;
    assert!(is_recorded(), "the period counts during the grace period");
    until("the end of the period", async || !is_recorded()).await;

    sleep(keep).await;
    let listings = store.listings.load(Ordering::Relaxed);
    sleep(keep).await;
    assert_eq!(store.listings.load(Ordering::Relaxed), listings);
}

#[tokio::test]
async fn waiting_for_a_leader_does_not_make_listings_rare() {
    let (cluster, store) = (Cluster::paused(), Arc::new(Listed::default()));
    let first = start(&cluster, 1, &store, Backup::KEEP).await;
    first.form(Formation::Alone).await.unwrap();
    let (second, third) = (cluster.join(2).await, cluster.join(3).await);
    until_voters(&third, 3).await;
    third.shutdown().await;
    drop(third);
    ticket(&first).await.unwrap();
    for replica in [first, second] {
        sleep(Duration::from_secs(5)).await;
        replica.shutdown().await;
    }

    // The archive is ahead of this node, which needs a leader to find out that both have one history.
    let third = start(&cluster, 3, &store, Backup::KEEP).await;
    let second = cluster.start(2).await;
    let (one, other) = tokio::join!(second.form(Formation::Alone), third.form(Formation::Alone));
    one.and(other).unwrap();
    let before = store.listings.load(Ordering::Relaxed);
    let has_listed = async || store.listings.load(Ordering::Relaxed) >= before + 5;
    until("five listings", has_listed).await;
}
