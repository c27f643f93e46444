//! What has made a request, and which flow follows from that. It is fixed by the cluster version.
//!
//! Each command, kind of job and schedule of a plugin has its own flows, and all of its other timers share some. A *run* is
//! one call, one job or one timer, with the handlers that follow from it. A run's first 16 pending requests go into the
//! first flow, those up to 256 into the second, and so on. So a small run also passes a large one of the same command, and
//! the number of flows depends on the plugins' code, not on the backlog.

use hostd_kernel::apply::Run;
use hostd_kernel::observer::Cause;
use hostd_kernel::time::Moment;
use hostd_protocol::timers::job_of;
use serde::{Deserialize, Serialize};

/// What has made a request, as hashes. The default is for requests whose source is not known any more.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Source {
    code: u64,
    pub(super) run: u64,
}

impl Source {
    /// The source of the requests that a run makes.
    pub(crate) fn of(moment: &Moment<'_>, run: &Run<'_>) -> Self {
        let plugin = run.installed.name.as_bytes();
        let name = match run.cause {
            Cause::Timer(id) => {
                if let Some((job, key)) = job_of(id) {
                    return Self::new(&[plugin, b"job", job], &[&run.database.to_le_bytes(), key]);
                }
                // The ids of other timers are data, so there can be any number of them.
                ""
            }
            Cause::Migration => "",
            Cause::Command(name)
            | Cause::Unattended(name)
            | Cause::Schedule(name)
            | Cause::Handler { name, .. } => name,
        };
        let run: [&[u8]; 3] = [
            &moment.revision.index.to_le_bytes(),
            &moment.revision.position.to_le_bytes(),
            &run.step.to_le_bytes(),
        ];
        Self::new(&[plugin, name.as_bytes()], &run)
    }

    /// `code` names the command or the job, and `run` tells its runs apart.
    pub(crate) fn new(code: &[&[u8]], run: &[&[u8]]) -> Self {
        Self {
            code: hash(code.iter()),
            run: hash(code.iter().chain(run)),
        }
    }

    /// The flow for a request of a run that has so many others pending. It is never 0.
    pub(super) fn flow(self, pending: u64) -> u64 {
        (self.code << 4) | u64::from(1 + pending.max(1).ilog(16))
    }
}

/// FNV-1a, because this runs for each command. A collision only makes two sources share their turns.
fn hash<'a>(parts: impl Iterator<Item = &'a &'a [u8]>) -> u64 {
    let bytes = parts.flat_map(|part| part.iter().chain(&[0xff]));
    bytes.fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
    })
}
