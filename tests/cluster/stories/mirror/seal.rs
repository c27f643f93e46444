//! Objects that the cluster cannot read.

use std::fs;

use anyhow::{Context as _, ensure};
use hostd_client::TreeItem;

use super::{Directories, read, text, write};
use crate::support::{connect, runtime, story_with};

/// A key of age, made of the bytes 0 to 31.
const KEY: &str = "AGE-SECRET-KEY-1QQQSYQCYQ5RQWZQFPG9SCRGWPUGPZYSNZS23V9CCRYDPK8QARC0SWRYDWG";

#[test]
fn the_cluster_never_sees_sealed_content_and_only_changes_are_sealed_again() {
    story_with(&["secrets"], 1, |cluster| {
        let directories = Directories::new()?;
        let (hostctl, source, target) =
            (cluster.hostctl(), &directories.source, &directories.target);
        write(source, &[("password", b"hunter2"), ("tls/key", b"its key")])?;
        let key = directories.other.join("key.txt");
        fs::write(&key, format!("# created: once\n{KEY}\n"))?;
        let store = ["store", text(source), "/app", "--seal", text(&key)];
        ensure!(hostctl.json(&store)?["stored"] == 2);
        ensure!(hostctl.json(&store)?["unchanged"] == 2);
        let kept = hostctl.call(&["fetch", "/app/password"])?;
        ensure!(
            kept.starts_with("age-encryption.org/v1") && !kept.contains("hunter2"),
            "{kept}"
        );
        write(source, &[("password", b"hunter3")])?;
        ensure!(hostctl.json(&store)?["stored"] == 1);

        let pull = [
            "pull",
            "/app",
            text(target),
            "--once",
            "--unseal",
            text(&key),
        ];
        // Without the key, no encrypted content is written. The key can be given later.
        let forgotten = hostctl.run(&pull[..4])?;
        ensure!(
            forgotten.code == Some(1) && forgotten.stderr.contains("--unseal"),
            "{forgotten:?}"
        );
        ensure!(read(target)?.is_empty());
        hostctl.ok(pull)?;
        ensure!(read(target)? == read(source)?);
        // A client with the right to write can copy an object with its tag. The copy must not be accepted as the other
        // object.
        runtime()?.block_on(async {
            let client = connect(cluster).await?;
            let mut tree = client.tree("/app/".to_owned(), None, 0);
            let objects = loop {
                if let TreeItem::Present(objects) = tree.next().await? {
                    break objects;
                }
            };
            let key = objects.iter().find(|object| object.path == "/app/tls/key");
            let key = key.context("the key is told")?;
            let sealed = key.fetch(&client, None).await?;
            let store = format!("store:{}", key.tag).into_bytes();
            client
                .call("change", [store, b"/app/password".to_vec(), sealed])
                .await?;
            anyhow::Ok(())
        })?;
        let refused = hostctl.run(pull)?;
        ensure!(
            refused.code == Some(1) && refused.stderr.contains("was sealed for another path"),
            "{refused:?}"
        );
        ensure!(read(target)? == read(source)?);
        // If `--seal` is forgotten, nothing is uploaded.
        let forgotten = hostctl.run(["store", text(source), "/app"])?;
        ensure!(forgotten.refused(3, "invalid_argument")?.contains("--seal"));
        // The plugin refuses clear text, also where only the command that stored the tree shows that it is sealed.
        hostctl.call(&["remove", "/app/password"])?;
        for words in [
            &["call", "store", "/app/password", "clear"][..],
            &["store", text(source), "/app/mail"],
        ] {
            ensure!(
                hostctl
                    .run(words)?
                    .refused(4, "rejected")?
                    .contains("/app/ is sealed")
            );
        }
        let mirror = hostctl.run(["store", text(target), "/elsewhere"])?;
        ensure!(
            mirror.stderr.contains("a mirror of sealed objects"),
            "{mirror:?}"
        );
        // An object that only looks sealed is refused, and the old file is kept.
        let forged = "age-encryption.org/v1 forged";
        hostctl.call(&["change", "store:sealed:0", "/app/password", forged])?;
        let refused = hostctl.run(pull)?;
        ensure!(
            refused.code == Some(1) && refused.stderr.contains("cannot be unsealed"),
            "{refused:?}"
        );
        ensure!(read(target)? == read(source)?);
        Ok(())
    });
}
