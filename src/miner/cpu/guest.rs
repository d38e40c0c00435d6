//! How much a guest of a paced network may mine.
//!
//! In a paced network, the miners hash at a low, fixed rate. A guest is a node that joined such a
//! network by invitation.
//!
//! One CPU core outmines such a network. It would replace the network's blocks, and leave a difficulty
//! at which the network stalls.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The limit on a guest's CPU miner and on the blocks that it generates on demand.
///
/// With `Off`, the guest mines no block. With `Share`, it keeps to a twentieth of the network's rate, and
/// with `Rate`, to the rate that its user has set.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[allow(missing_docs, reason = "a documented variant loses its type in the schema")]
pub enum GuestMining {
    Off,
    Share,
    Rate,
}

impl GuestMining {
    /// Explains the limit to the node's user.
    pub const fn describe(self) -> &'static str {
        match self {
            Self::Off => {
                "a guest of a paced network does not mine, unless the command line of `up` has a \
                 mining flag, such as --mining-address"
            }
            Self::Share => "a guest of a paced network mines at a twentieth of the network's rate",
            Self::Rate => "a guest of a paced network mines at the rate of --hash-rate",
        }
    }
}

/// A request for blocks from a guest that does not mine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "{}; to get coins from the network's faucet, run `quarry faucet ADDRESS`",
    GuestMining::Off.describe()
)]
pub struct GuestDoesNotMine;
