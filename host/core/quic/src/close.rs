//! Reasons why connections end: hostd's own codes, and the errors of QUIC and TLS in words for people.

use hostd_protocol::text::one_line;
use quinn::{Connection, ConnectionError, VarInt};

/// How the message begins if this side's verifier has refused a certificate.
const NOT_ACCEPTED: &str = "the other side's certificate is not accepted: ";

/// The TLS alert `unknown_ca`.
const UNKNOWN_CA: u8 = 48;

/// The TLS alert `no_application_protocol`.
const NO_APPLICATION_PROTOCOL: u8 = 120;

/// Application error codes of hostd's connections. A reason for people is sent with the code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Close {
    /// Done; nothing is wrong.
    Done = 0,
    /// The other side sent something that is not a message.
    Malformed = 1,
    /// The certificate is valid but does not allow this.
    Refused = 2,
    /// The limit of connections is reached; try another node.
    Overloaded = 3,
    /// The node is shutting down; try another.
    ShuttingDown = 4,
    /// A frame is so large that it is not even skipped.
    TooLarge = 5,
    /// The other side did not read its answers for too long.
    Stalled = 6,
}

impl Close {
    const ALL: [Self; 7] = [
        Self::Done,
        Self::Malformed,
        Self::Refused,
        Self::Overloaded,
        Self::ShuttingDown,
        Self::TooLarge,
        Self::Stalled,
    ];

    /// The code on the wire.
    pub fn code(self) -> VarInt {
        VarInt::from_u32(self as u32)
    }

    /// The meaning of a code from the wire.
    pub fn from_code(code: VarInt) -> Option<Self> {
        Self::ALL.into_iter().find(|close| close.code() == code)
    }

    /// Closes a connection for this reason.
    pub fn close(self, connection: &Connection, reason: &str) {
        connection.close(self.code(), reason.as_bytes());
    }
}

/// Why a connection ended or could not be made, in the cases between which a client distinguishes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ended {
    /// One side does not accept the other's certificate. Trying again is useless.
    Credentials(String),
    /// The other side speaks none of the ALPN protocols that this side has offered.
    Protocol(String),
    /// The other side closed it and said why.
    Closed(Close, String),
    /// The other side does not answer, or this side has closed the connection.
    Lost(String),
}

impl Ended {
    /// Reads quinn's error.
    pub fn new(error: &ConnectionError) -> Self {
        match error {
            ConnectionError::ApplicationClosed(close) => {
                let reason = one_line(&String::from_utf8_lossy(&close.reason)).into_owned();
                match Close::from_code(close.error_code) {
                    Some(Close::Refused) => Self::Credentials(reason),
                    Some(code) => Self::Closed(code, reason),
                    None => Self::Lost(format!("closed with code {}: {reason}", close.error_code)),
                }
            }
            ConnectionError::ConnectionClosed(close) => match alert(close.error_code.into()) {
                Some(alert @ NO_APPLICATION_PROTOCOL) => Self::Protocol(theirs(alert)),
                Some(alert) => Self::Credentials(theirs(alert)),
                None => Self::Lost(error.to_string()),
            },
            ConnectionError::TransportError(own) => match alert(own.code.into()) {
                // This side has sent the alert. The text is from its certificate verifier.
                Some(_) => Self::Credentials(format!("{NOT_ACCEPTED}{}", own.reason)),
                None => Self::Lost(error.to_string()),
            },
            other => Self::Lost(other.to_string()),
        }
    }

    /// Whether a [message](Ended::message) says that the two sides have certificates of different CAs. This is for callers
    /// that get only the message, in a `Failure`. quinn gives rustls's error only as text.
    pub fn is_other_authority(message: &str) -> bool {
        match message.strip_prefix(NOT_ACCEPTED) {
            Some(why) => why.ends_with(": UnknownIssuer") || why.ends_with(": BadSignature"),
            None => message == theirs(UNKNOWN_CA),
        }
    }

    /// One line for a person.
    pub fn message(&self) -> &str {
        match self {
            Self::Credentials(message)
            | Self::Protocol(message)
            | Self::Closed(_, message)
            | Self::Lost(message) => message,
        }
    }
}

impl From<Ended> for String {
    fn from(ended: Ended) -> Self {
        match ended {
            Ended::Credentials(message)
            | Ended::Protocol(message)
            | Ended::Closed(_, message)
            | Ended::Lost(message) => message,
        }
    }
}

/// The TLS alert in a QUIC error code (RFC 9001, section 4.8).
fn alert(code: u64) -> Option<u8> {
    (0x100..0x200)
        .contains(&code)
        .then(|| u8::try_from(code & 0xff).expect("masked to eight bits"))
}

/// What the other side means by an alert (RFC 8446, section 6.2).
fn theirs(alert: u8) -> String {
    let why = match alert {
        42 | 43 | 46 | 51 => "it does not accept this certificate",
        44 => "this certificate is revoked",
        45 => "this certificate has expired",
        UNKNOWN_CA => "this certificate was issued by another authority",
        116 => "it requires a certificate",
        NO_APPLICATION_PROTOCOL => {
            "it does not know this protocol; check that it is hostd, and its version"
        }
        other => return format!("the other side refused the handshake with TLS alert {other}"),
    };
    format!("the other side refused the handshake: {why}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_are_read_back() {
        for close in Close::ALL {
            assert_eq!(Close::from_code(close.code()), Some(close));
        }
        assert_eq!(Close::from_code(VarInt::from_u32(99)), None);
    }

    #[test]
    fn another_authority_is_recognised_on_both_sides() {
        use rustls::CertificateError::{BadSignature, Expired, UnknownIssuer};
        for (refusal, expected) in [
            (UnknownIssuer, true),
            (BadSignature, true),
            (Expired, false),
        ] {
            let message = format!("{NOT_ACCEPTED}{}", rustls::Error::from(refusal));
            assert_eq!(Ended::is_other_authority(&message), expected, "{message}");
        }
        assert!(Ended::is_other_authority(&theirs(UNKNOWN_CA)));
        assert!(!Ended::is_other_authority(
            "node 2 is at UnknownIssuer:11001"
        ));
    }
}
