//! Why a student's request fails. The messages are written for someone who holds a phone.

use quarry_sim::error::LabError;
use serde::Serialize;

/// The machine-readable cause of a rejection, on which a page or a script can branch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Reason {
    NoClass,
    WrongCode,
    Locked,
    Full,
    BadName,
    NameTaken,
    Waiting,
    UnknownToken,
    Replaced,
    Removed,
    Forbidden,
    Paused,
    NoNode,
    MiningStopped,
    BadWork,
    TooFast,
    Closed,
}

#[derive(Debug)]
pub(crate) enum Rejection {
    Class(Reason, String),
    Lab(LabError),
}

impl Reason {
    pub(crate) fn because(self, message: impl Into<String>) -> Rejection {
        Rejection::Class(self, message.into())
    }
}

impl From<LabError> for Rejection {
    fn from(error: LabError) -> Self {
        Self::Lab(error)
    }
}

/// The teacher's actions share some checks with the students' requests.
impl From<Rejection> for LabError {
    fn from(rejection: Rejection) -> Self {
        match rejection {
            Rejection::Class(_, message) => Self::Invalid(message),
            Rejection::Lab(error) => error,
        }
    }
}
