//! Why a student's request fails. The messages are written for someone who holds a phone.

use quarry_sim::error::LabError;
use serde::Serialize;

/// The machine-readable cause of a rejection, on which a page or a script can branch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Reason {
    NoClass,
    WrongCode,
    /// The class admits no new students.
    Locked,
    Full,
    BadName,
    NameTaken,
    /// A returning student must wait until the teacher lets them back in.
    Waiting,
    UnknownToken,
    /// Another browser has taken over the student's seat.
    Replaced,
    Removed,
    Forbidden,
    Paused,
    NoNode,
    MiningStopped,
    /// The submitted nonce misses the target, or its job is unknown.
    BadWork,
    TooFast,
    /// The question no longer accepts answers.
    Closed,
}

/// The error of a student's request.
#[derive(Debug)]
pub(crate) enum Rejection {
    /// A rule of the class forbids the request. The text is shown to the student.
    Class(Reason, String),
    /// The lab or a node has failed, or has found the request invalid.
    Lab(LabError),
}

impl Reason {
    /// Returns a rejection with this reason and a message for the student.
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
