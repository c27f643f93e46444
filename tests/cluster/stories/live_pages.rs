//! Live pages with the Rust library.

use cluster_tests::WAIT_TIMEOUT;
use cluster_tests::live_pages::{PAGE_ROWS, WANTED_ROWS, check};
use hostd_client::LivePages;
use hostd_client::typed::{Decode, Input, Mismatch};
use tokio::time::timeout;

use crate::support::{connect, runtime, story_with};

struct Order((i64, i64));

impl Decode for Order {
    fn decode(input: Input) -> Result<Self, Mismatch> {
        let mut fields = input.fields()?;
        Ok(Self((fields.take("number")?, fields.take("total")?)))
    }
}

#[test]
fn a_list_has_no_gap_or_double_over_writes_and_a_crash() {
    story_with(&["tables"], 1, |cluster| {
        let runtime = runtime()?;
        let client = runtime.block_on(connect(cluster))?;
        let size = PAGE_ROWS.to_string();
        let mut pages = LivePages::<Order>::new(|after| {
            let arguments = ["\"all\"", "forward", size.as_str()];
            client.live("page", arguments.into_iter().chain(after))
        });
        let call = |command: &str, arguments: &[String]| {
            runtime.block_on(client.call(command, arguments))?;
            Ok(())
        };
        check(cluster, call, || {
            let list =
                runtime.block_on(async { timeout(WAIT_TIMEOUT, pages.next()).await })???;
            if list.rows.len() < WANTED_ROWS {
                pages.load_more();
            }
            Ok((list.rows.iter().map(|row| row.0).collect(), list.has_more))
        })
    });
}
