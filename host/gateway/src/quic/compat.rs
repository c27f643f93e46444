//! What clients of older releases get. It must not know how a request is answered.

use hostd_protocol::{ALPN_CLIENT_2, ALPN_CLIENT_3, Response};

use crate::call::IfBlocking;

/// The version of the client protocol that the handshake has chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protocol {
    V1,
    V2,
    V3,
}

impl Protocol {
    pub(crate) fn of(alpn: &[u8]) -> Self {
        match alpn {
            ALPN_CLIENT_3 => Self::V3,
            ALPN_CLIENT_2 => Self::V2,
            _ => Self::V1,
        }
    }

    pub(crate) fn if_blocking(self) -> IfBlocking {
        match self {
            Self::V1 => IfBlocking::RunOnce,
            _ => IfBlocking::Announce,
        }
    }

    /// The response to a request that is no call, in a form that the client can read.
    pub(crate) fn convert(self, response: Response) -> Response {
        match response {
            _ if self == Self::V3 => response.into_tagged(),
            Response::DryRunReport(report) => Response::Trial(Box::new((*report.0).into())),
            response => response,
        }
    }
}

#[cfg(test)]
mod tests {
    use hostd_protocol::dry_run::DryRunReport;

    use super::*;

    #[test]
    fn an_older_client_gets_the_omissions_of_a_dry_run_as_invariants() {
        let mut report = DryRunReport::default();
        report.omit("rows", 2, "they differ");
        let response = Response::DryRunReport(report.into());
        assert_eq!(Protocol::V3.convert(response.clone()), response);
        let Response::Trial(trial) = Protocol::V2.convert(response) else {
            panic!("it has no other form that such a client knows");
        };
        assert_eq!(trial.invariants[0].checked.name, "comparison of rows");
    }
}
