//! The back end of real nodes. They are ordinary `quarry` nodes, controlled over RPC and followed
//! through `/events`.
//!
//! | module | purpose |
//! |---|---|
//! | `client`, `chain_reader`, `parallel` | calls one node; reads its chain; calls many at once |
//! | `observer` | turns the nodes' event streams into the lab's events |
//! | `node`, `cluster` | one node, whether it runs or not; all of them, with the log |
//! | `controls`, `convergence` | sends links and hash rates; compares the nodes' tips |
//! | `reconciler` | owns the desired state, and makes the nodes follow it |
//! | `process` | starts and stops node processes |
//! | `fd_limit` | checks that the lab may open enough files for them |
//! | `attach` | finds and follows nodes that run without the lab |
//! | `payments`, `traffic` | mining and payments on request; payments in the background |
//! | `network_actions`, `healing` | partitions, links and hash shares; the end of a partition |
//! | `diagnosis`, `onsets` | logs each node's conditions, once they have lasted |
//! | `maintenance`, `status`, `details` | periodic checks; what viewers ask for |
//! | `controller` | composes all of these, and dispatches actions |
//! | `template`, `students` | blocks for a miner outside a node; presents the controller to a class |
//! | `driver` | presents the controller to a scenario's player |

mod agreement;
mod attach;
mod chain_reader;
mod client;
mod cluster;
mod controller;
mod controls;
mod convergence;
mod details;
mod diagnosis;
mod driver;
mod fd_limit;
mod healing;
mod maintenance;
mod network_actions;
mod node;
mod observer;
mod onsets;
mod parallel;
mod payments;
mod process;
mod reconciler;
mod status;
mod students;
mod template;
mod traffic;

pub use attach::attachment::Attachment;
pub use attach::scenario_lock::ScenarioLock;
pub use attach::target::Target;
pub(crate) use chain_reader::{ChainReader, SignedTransaction};
pub(crate) use controller::Controller;
pub use controller::NodeSource;
pub(crate) use driver::Driver;
pub(crate) use network_actions::Presence;
pub(crate) use process::child::Termination;
pub use process::launcher::{ProcessOptions, Reset};
pub(crate) use students::{Delivery, Gift, StudentNodes};
pub(crate) use template::Template;
