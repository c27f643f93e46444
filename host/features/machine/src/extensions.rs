//! What the features add to the kernel's sandbox.
//!
//! It must not know: what these functions do.

use hostd_kernel::sandbox::{Extensions, Import, Keeper};
use hostd_protocol::cluster_version::{VERSION_LOGINS, VERSION_OUTBOX, VERSION_PENDING};

use crate::{logins, outbox};

/// For [`Engine::new`](crate::Engine::new).
pub const FEATURES: &Extensions = &Extensions {
    imports: &[
        Import::new("logins", VERSION_LOGINS, logins::imports::add),
        Import::new("outbox", VERSION_OUTBOX, outbox::imports::add),
        Import::new("pending", VERSION_PENDING, outbox::pending::imports::add),
    ],
    keeper: Some(Keeper {
        import: "logins",
        declare: logins::imports::declare,
    }),
    handler: Some(outbox::imports::RESPOND),
};
