//! Rollbacks: the last [deploy](crate::deploy) of an application is taken back, with a plan and a confirmation like its own.

use serde::{Deserialize, Serialize};

use crate::TimeNs;
use crate::deploy::{Confirmation, Plan};

/// The application whose last deploy is taken back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Subject {
    /// The cluster's only application.
    Only,
    /// The application with this name.
    Application(String),
    /// The application that declares the plugin with this name.
    Plugin(String),
}

/// A request about a rollback. Repeating it never takes back a second deploy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RollbackRequest {
    /// What is rolled back.
    pub subject: Subject,
    /// Without it, the answer is [`Response::RollbackPlan`](crate::Response::RollbackPlan), and nothing changes. With it, the
    /// answer is the outcome of a [`Deployment`](crate::deploy::Deployment). Breaking changes are always allowed.
    pub confirmation: Option<Confirmation>,
}

/// What a rollback would do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RollbackPlan {
    /// The application's name.
    pub application: String,
    /// Its environment after the rollback.
    pub environment: Option<String>,
    /// The date of the deploy that is taken back.
    pub deployed_at: TimeNs,
    /// Who made that deploy.
    pub deployed_by: String,
    /// The changes. If there are none, the rollback only forgets the deploy.
    pub plan: Plan,
}
