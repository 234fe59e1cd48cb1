//! Turns the errors of TLS connections into causes and remedies for the log and for error messages.

use std::fmt;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};

use tokio_rustls::rustls::{self, AlertDescription, CertificateError};

use super::wire::{FrameError, HelloRefusal};

/// A problem of an agent that gossips over TLS.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum TlsTrouble {
    /// A seed does not respond, and no connection to it has failed recently.
    NoAnswer(SocketAddr),
    /// A connection that this agent opened has failed.
    Outgoing { to: SocketAddr, failure: ConnectionFailure },
    /// A connection that this agent accepted has failed.
    Incoming { from: IpAddr, failure: ConnectionFailure },
    /// The files have changed, but cannot be used. The text has the reason and its remedy.
    FilesUnusable(String),
    /// The certificate in use is not valid any more. The text has the reason and its remedy.
    OwnCertificateInvalid(String),
}

/// The reason why a connection could not be established, or has broken.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ConnectionFailure {
    NotListening,
    TimedOut,
    /// The peer has closed or reset the connection without giving a reason.
    Closed,
    /// Any other error of the operating system.
    Io(String),
    /// The peer sends something other than TLS 1.3, or other than an agent's frames inside it.
    OtherProtocol,
    OtherVersion,
    NoLongMessages,
    NoPeerCertificate,
    PeerCertificate(CertificateProblem),
    /// The peer has refused the certificate of this agent.
    OwnCertificate(CertificateProblem),
}

/// The reason why a certificate does not identify a member. Its `Display` continues the words "the certificate".
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum CertificateProblem {
    Expired,
    NotValidYet,
    UnknownAuthority,
    /// The certificate lacks the name that the setting `tls_name` requires. A peer's refusal does not tell that name.
    LacksName(Option<String>),
    OtherPurpose,
    UnsupportedSignature,
    Other(String),
}

impl TlsTrouble {
    /// Returns true if the trouble needs the operator, and false if a crash or a restart of the peer looks the same.
    pub(crate) const fn is_certain(&self) -> bool {
        use ConnectionFailure::{Closed, Io, NotListening, TimedOut};

        match self {
            Self::Outgoing { failure, .. } | Self::Incoming { failure, .. } => {
                !matches!(failure, NotListening | TimedOut | Closed | Io(_))
            }
            Self::NoAnswer(_) => false,
            Self::FilesUnusable(_) | Self::OwnCertificateInvalid(_) => true,
        }
    }

    /// Returns the text that says what is wrong.
    pub(crate) fn cause(&self) -> String {
        match self {
            Self::NoAnswer(seed) => format!("no answer from {seed} over TLS"),
            Self::Outgoing { to, failure } => format!("no TLS connection to {to}, {}", failure.cause()),
            // The cause identifies a warning. With the source in it, strangers could fill the table of warnings.
            Self::Incoming { failure, .. } => format!("no TLS connection from a caller, {}", failure.cause()),
            Self::FilesUnusable(reason) => reason.clone(),
            Self::OwnCertificateInvalid(_) => "other members refuse the certificate of this agent".to_owned(),
        }
    }

    pub(crate) fn remedy(&self) -> String {
        match self {
            Self::NoAnswer(_) => {
                "is its TCP port open, and can it connect to the address that this agent advertises?".to_owned()
            }
            Self::Outgoing { failure, .. } => failure.remedy().to_owned(),
            Self::Incoming { from, failure } => format!("{} (the caller is at {from})", failure.remedy()),
            Self::FilesUnusable(_) => "until then, the agent keeps its present certificate and authorities".to_owned(),
            Self::OwnCertificateInvalid(reason) => reason.clone(),
        }
    }
}

impl ConnectionFailure {
    fn cause(&self) -> String {
        match self {
            Self::NotListening => "since nothing listens at that TCP port".to_owned(),
            Self::TimedOut => "since it does not respond in time".to_owned(),
            Self::Closed => "since it closes the connection".to_owned(),
            Self::Io(reason) => format!("since the system reports \"{reason}\""),
            Self::OtherProtocol => "since it does not gossip over TLS 1.3".to_owned(),
            Self::OtherVersion => "since its release has another format".to_owned(),
            Self::NoLongMessages => "since it accepts no long messages".to_owned(),
            Self::NoPeerCertificate => "since it shows no certificate".to_owned(),
            Self::PeerCertificate(problem) => format!("since its certificate {problem}"),
            Self::OwnCertificate(problem) => format!("since it finds that this agent's certificate {problem}"),
        }
    }

    const fn remedy(&self) -> &'static str {
        match self {
            Self::NotListening | Self::Closed | Self::OtherProtocol => {
                "is an agent there, and has it --tls-certificate? All members need TLS, or none"
            }
            Self::TimedOut | Self::Io(_) => "check that an agent runs there, and the routes and firewalls for TCP",
            Self::OtherVersion => "upgrade the older agent",
            Self::NoLongMessages => "set long_messages on that member",
            Self::NoPeerCertificate => "only holders of a member's certificate may connect",
            Self::PeerCertificate(problem) | Self::OwnCertificate(problem) => problem.remedy(),
        }
    }

    fn from_tls_error(error: &rustls::Error) -> Self {
        use rustls::Error::{AlertReceived, InvalidCertificate, NoCertificatesPresented};

        match error {
            InvalidCertificate(_) => Self::PeerCertificate(CertificateProblem::from_error(error)),
            NoCertificatesPresented => Self::NoPeerCertificate,
            AlertReceived(alert) => {
                CertificateProblem::from_alert(*alert).map_or(Self::OtherProtocol, Self::OwnCertificate)
            }
            _ => Self::OtherProtocol,
        }
    }
}

impl From<io::Error> for ConnectionFailure {
    fn from(error: io::Error) -> Self {
        if let Some(tls_error) = error.get_ref().and_then(|inner| inner.downcast_ref()) {
            return Self::from_tls_error(tls_error);
        }

        match error.kind() {
            ErrorKind::ConnectionRefused => Self::NotListening,
            ErrorKind::TimedOut => Self::TimedOut,
            ErrorKind::UnexpectedEof
            | ErrorKind::ConnectionReset
            | ErrorKind::ConnectionAborted
            | ErrorKind::BrokenPipe => Self::Closed,
            _ => Self::Io(error.to_string()),
        }
    }
}

impl From<tokio::time::error::Elapsed> for ConnectionFailure {
    fn from(_: tokio::time::error::Elapsed) -> Self {
        Self::TimedOut
    }
}

impl From<FrameError> for ConnectionFailure {
    fn from(error: FrameError) -> Self {
        match error {
            FrameError::Malformed => Self::OtherProtocol,
            FrameError::OtherVersion => Self::OtherVersion,
        }
    }
}

impl From<HelloRefusal> for ConnectionFailure {
    fn from(refusal: HelloRefusal) -> Self {
        match refusal {
            HelloRefusal::OtherVersion => Self::OtherVersion,
            HelloRefusal::NoLongMessages => Self::NoLongMessages,
        }
    }
}

impl CertificateProblem {
    /// Classifies the error with which this agent's own verification has failed.
    pub(super) fn from_error(error: &rustls::Error) -> Self {
        let rustls::Error::InvalidCertificate(error) = error else {
            return Self::Other(error.to_string());
        };

        match error {
            CertificateError::Expired | CertificateError::ExpiredContext { .. } => Self::Expired,
            CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => Self::NotValidYet,
            // The signature is bad if another authority has the same name as a trusted one.
            CertificateError::UnknownIssuer | CertificateError::BadSignature => Self::UnknownAuthority,
            CertificateError::NotValidForName => Self::LacksName(None),
            CertificateError::NotValidForNameContext { expected, .. } => {
                Self::LacksName(Some(expected.to_str().into_owned()))
            }
            CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => Self::OtherPurpose,
            CertificateError::UnsupportedSignatureAlgorithmContext { .. }
            | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => Self::UnsupportedSignature,
            CertificateError::Other(other) => Self::Other(other.to_string()),
            CertificateError::BadEncoding => Self::Other("bad encoding".to_owned()),
            // The remaining errors may quote the certificate, whose contents a stranger can choose.
            _ => Self::Other("unsupported algorithm or extension".to_owned()),
        }
    }

    /// Classifies the alert with which a peer has ended a handshake, or returns `None` if it is not about certificates.
    fn from_alert(alert: AlertDescription) -> Option<Self> {
        match alert {
            AlertDescription::CertificateExpired => Some(Self::Expired),
            AlertDescription::UnknownCA | AlertDescription::DecryptError => Some(Self::UnknownAuthority),
            // An agent has checked the encoding of its own certificate, so the name is the only reason that is left.
            AlertDescription::BadCertificate => Some(Self::LacksName(None)),
            AlertDescription::UnsupportedCertificate => Some(Self::OtherPurpose),
            AlertDescription::CertificateUnknown => Some(Self::Other("no reason given".to_owned())),
            _ => None,
        }
    }

    pub(super) const fn remedy(&self) -> &'static str {
        match self {
            Self::Expired => "renew that certificate and its intermediates, or correct the clocks",
            Self::NotValidYet => "correct the clocks, or wait",
            Self::UnknownAuthority => {
                "add its authority to --tls-authorities of all members, and intermediates to its own file"
            }
            Self::LacksName(_) => {
                "give all members the same --tls-name, and their certificates that name as a DNS subjectAltName"
            }
            Self::OtherPurpose => "issue it with extendedKeyUsage=serverAuth,clientAuth",
            Self::UnsupportedSignature => {
                "have it and its intermediates signed by ECDSA on P-256 or P-384 with SHA-256 or SHA-384, by Ed25519, \
                 or by RSA with SHA-256 to SHA-512. RSA-PSS needs a salt as long as the hash (rsa_pss_saltlen:digest)"
            }
            Self::Other(_) => {
                "issue an X.509 version 3 certificate that is no authority itself, as in docs/library/tls.md"
            }
        }
    }
}

impl fmt::Display for CertificateProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Expired => f.write_str("has expired"),
            Self::NotValidYet => f.write_str("is not valid yet"),
            Self::UnknownAuthority => f.write_str("is not from a trusted authority"),
            Self::LacksName(Some(name)) => write!(f, "lacks the name {name}"),
            Self::LacksName(None) => f.write_str("lacks the required name"),
            Self::OtherPurpose => f.write_str("is not for both servers and clients"),
            Self::UnsupportedSignature => f.write_str("is signed with an unsupported algorithm"),
            Self::Other(reason) => write!(f, "cannot be used ({reason})"),
        }
    }
}
