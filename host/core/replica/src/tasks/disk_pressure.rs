//! Disk pressure. A leader whose disk is almost full hands over to a voter that has free space. If there is none, clients can
//! only free space and take access away ([`LowDisk`]). So there is still space for what keeps the cluster
//! going: elections, membership, and the checkpoints that let the log be purged.

use std::{sync::Arc, time::Duration};

use hostd_protocol::Health;
use tokio::time::Instant;

use crate::{
    cluster::Cluster,
    config::{DiskSpace, MeasureDiskSpace},
    membership::Handover,
    status::Status,
    writes::LowDisk,
};

/// Free space that clients must leave.
const RESERVE_BYTES: u64 = 64 << 20;
/// On a small disk, this part of it.
const RESERVE_PART: u64 = 10;
/// Pause between two checks. Clients can write less than the reserve in this time.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Between two attempts to hand leadership over.
const HAND_OVER: Duration = Duration::from_secs(5);

impl DiskSpace {
    /// Whether clients must not use more space. Once this is true, there must be a quarter more free space before it is
    /// false again. Otherwise a node close to the limit would change all the time.
    pub fn is_short(self, was_short: bool) -> bool {
        let reserve = RESERVE_BYTES.min(self.total_bytes / RESERVE_PART);
        let wanted = if was_short {
            reserve + reserve / 4
        } else {
            reserve
        };
        self.free_bytes < wanted
    }
}

/// Checks the free space as long as the replica runs.
pub(crate) async fn watch(
    cluster: Arc<Cluster>,
    status: Arc<Status>,
    handover: Arc<Handover>,
    low_disk: Arc<LowDisk>,
    measure: MeasureDiskSpace,
) {
    let mut handed_over: Option<Instant> = None;
    loop {
        let was_short = low_disk.is_on();
        // If it cannot be measured, the disk does not count as full.
        let space = measure();
        let short = space.is_some_and(|space| space.is_short(was_short));
        if short != was_short {
            low_disk.set(short);
            let free_bytes = space.map_or(0, |space| space.free_bytes);
            if short {
                tracing::error!(
                    free_bytes,
                    "the disk is almost full: clients can read, and write only what frees space"
                );
            } else {
                tracing::info!(free_bytes, "there is room on the disk again; writes go on");
            }
        }
        let may = handed_over.is_none_or(|last| last.elapsed() >= HAND_OVER);
        if short && may && cluster.is_leader() {
            handed_over = Some(Instant::now());
            hand_over(&cluster, &status, &handover).await;
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// Hands leadership to a voter that reports that it is healthy.
async fn hand_over(cluster: &Cluster, status: &Status, handover: &Handover) {
    let own = cluster.id();
    let statuses = status.statuses().await;
    let well = |status: &&hostd_protocol::NodeStatus| {
        status.id != own && status.health == Health::Ok && cluster.state().counts(status.id)
    };
    let Some(other) = statuses.iter().find(well) else {
        return;
    };
    let deadline = Instant::now() + HAND_OVER;
    if let Err(refusal) = handover.transfer(Some(other.id), deadline).await {
        tracing::info!(reason = %refusal.failure, "leadership was not handed over");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_stop_at_the_reserve_and_continue_with_a_quarter_more() {
        let space = |free_bytes, total_bytes| DiskSpace {
            free_bytes,
            total_bytes,
        };
        let large = 1 << 40;
        assert!(!space(RESERVE_BYTES, large).is_short(false));
        assert!(space(RESERVE_BYTES - 1, large).is_short(false));
        assert!(space(RESERVE_BYTES, large).is_short(true));
        assert!(!space(RESERVE_BYTES * 5 / 4, large).is_short(true));
        let small = 100 << 20;
        assert!(!space(10 << 20, small).is_short(false));
        assert!(space((10 << 20) - 1, small).is_short(false));
    }
}
