//! A simulation that an audience watches and controls, in the lab or in the playground.
//!
//! | module | purpose |
//! |---|---|
//! | `simulation`, `pacer`, `clock` | a simulation as a live network; its loop; its speed |
//! | `publisher`, `sample` | what the log gets of a simulation; the nodes that a large one shows |
//! | `results` | what an audience learns at the end of a scenario |

mod clock;
mod pacer;
mod publisher;
mod results;
mod sample;
mod simulation;

pub use results::log_results;
pub use simulation::{Response, Simulation};
