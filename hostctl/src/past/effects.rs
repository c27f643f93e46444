//! Collects all that one command has changed.

use hostd_protocol::Revision;
use hostd_protocol::past::{Answer, Effects, Question};

use super::{Past, unexpected};
use crate::exit::Exit;

impl Past {
    /// The effects of a command of this `cluster`, or of the timeline that the user has named.
    pub(crate) async fn effects(
        &mut self,
        cluster: &str,
        revision: Revision,
    ) -> Result<Effects, Exit> {
        let mut rows = Vec::new();
        loop {
            let Answer::Effects(mut page) = self
                .read(Question::Effects(revision, rows.len() as u64))
                .await?
            else {
                return Err(unexpected());
            };
            if !page.rows.is_empty()
                && page.cluster != cluster
                && self.source.options.timeline.is_none()
            {
                return Err(Exit::invalid(format!(
                    "this archive has {revision} from another cluster; if this one was restored from it, add --timeline {}",
                    page.cluster
                )));
            }
            rows.append(&mut page.rows);
            if !page.has_more {
                return Ok(Effects { rows, ..*page });
            }
        }
    }
}
