//! A class: students who join with a code, and each control one real node from a browser.
//!
//! A *seat* is a student's stored entry in the roster. A *gift* is the payment that gives a student
//! coins to start with.
//!
//! The class outlasts the networks of a lab. Its own network is stored, and a lesson replaces that
//! for a while. A student therefore has a seat, and in each network perhaps a node.
//!
//! | module | purpose |
//! |---|---|
//! | `rejection`, `settings` | why a request fails; what the teacher has chosen at the start |
//! | `names`, `roster` | the students' names; their seats, as they are stored |
//! | `permissions`, `allowance` | which actions a student may send, and how many requests |
//! | `guesses` | how fast the code can be guessed |
//! | `miner` | the work and the finds of one browser |
//! | `ledger` | the blocks and payments of the present network, from its log |
//! | `lesson` | the steps of a lesson, and the students' answers and progress |
//! | `state` | all of that behind one lock |
//! | `gifts`, `accounts`, `counts` | the students' first coins, and their blocks and payments, by the chain |
//! | `admission`, `upkeep` | gives students their seats and nodes; follows a network |
//! | `page`, `overview` | what one student sees; what the teacher sees and exports |
//! | `student`, `teacher` | the requests of each |

mod accounts;
mod admission;
mod allowance;
mod counts;
mod gifts;
mod guesses;
mod ledger;
mod lesson;
mod miner;
mod names;
mod overview;
mod page;
mod permissions;
mod rejection;
mod roster;
mod settings;
mod state;
mod student;
mod teacher;
mod upkeep;

pub(crate) use admission::{JoinRequest, join};
pub(crate) use counts::update_counts;
pub(crate) use overview::status;
pub use overview::{EXPORT_COLUMNS, export, stored_status};
pub(crate) use rejection::{Reason, Rejection};
pub(crate) use roster::{check_roster, has_roster, random_token, retire_roster};
pub use settings::{ClassSettings, DEFAULT_SIZE, MAX_SIZE, PublicUrl};
pub(crate) use state::Class;
pub(crate) use student::{Choice, Find, Student};
pub(crate) use teacher::{change_class, change_student, resume_miners};
pub(crate) use upkeep::{begin, follow, needed_coins};
