//! How many instances fit into the address space of this process.
//!
//! Compiled code has no bounds checks: each instance has 4 GiB of addresses and a guard behind them, so that an access out
//! of bounds hits a page that is not mapped. Code with bounds checks would need far fewer addresses, but is slower, and its memory can move.
//! So a node with few addresses runs the same code in fewer instances.

use rustix::process::{Resource, getrlimit};

use crate::Fault;

/// Addresses for each instance. It takes 4 GiB and 35 MiB, and 208 MiB for its stack. The rest is for the process's heap.
const INSTANCE_BYTES: u64 = (4 << 30) + (256 << 20);

/// Addresses for everything else: heap, stacks and code.
const PROCESS_BYTES: u64 = 3 << 30;

/// How many instances the limit of this process (`ulimit -v`) allows. The kernel may have fewer addresses than that.
pub(super) fn instances_allowed() -> u64 {
    limit().map_or(u64::MAX, instances_in)
}

fn limit() -> Option<u64> {
    getrlimit(Resource::As).current
}

fn instances_in(bytes: u64) -> u64 {
    bytes.saturating_sub(PROCESS_BYTES) / INSTANCE_BYTES
}

fn gib_for(instances: u64) -> u64 {
    (PROCESS_BYTES + instances * INSTANCE_BYTES).div_ceil(1 << 30)
}

/// The error for `what`, which needs more instances than fit.
pub(super) fn too_small(what: &str, instances: u64) -> Fault {
    let advice = match limit().filter(|bytes| instances_in(*bytes) < instances) {
        Some(bytes) => format!(
            "this process is limited to {} GiB. Raise the limit (`ulimit -v`, or LimitAS= of a systemd service); to limit \
             memory, use a control group (MemoryMax=)",
            bytes >> 30
        ),
        None => "this process could not reserve so much. Use a kernel with 48-bit addresses".into(),
    };
    Fault::Instances(format!(
        "{what} needs {} GiB of address space, which is not memory, and {advice}",
        gib_for(instances)
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_amount_that_an_error_names_is_the_least_that_suffices() {
        for instances in 1..400 {
            let gib = gib_for(instances);
            assert_eq!(instances_in(gib << 30), instances);
            assert_eq!(instances_in((gib - 1) << 30), instances - 1);
        }
    }
}
