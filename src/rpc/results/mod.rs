//! The results of the methods that the CLI and the lab read. A handler builds the struct and a
//! client deserializes it with [`Client::get`](super::Client::get), so a missing key is an error.
//!
//! A struct is named after its method. For a method that returns an array, the struct of one
//! element ends in `Entry`. Fields have the names and the order of the JSON keys, and `docs/rpc.md`
//! describes them. `rpc::tests::results` checks that each struct agrees with that description.
//!
//! An `Option` field has one of two meanings:
//!
//! | attribute | meaning |
//! |---|---|
//! | `skip_serializing_if = "Option::is_none"` | the key may be absent |
//! | `deserialize_with = "nullable"` | the key is always present, and may be null |

mod blockchain;
mod fields;
mod mempool;
mod mining;
mod network;
mod regtest;
mod transaction;
mod utxo;
mod wallet;

pub(crate) use blockchain::{BlockId, CoinbaseSummary};
pub use blockchain::{GetBlock, GetBlockHeader, GetBlockchainInfo};
pub(crate) use fields::DecimalAmount;
pub(crate) use mempool::EffectiveFees;
pub use mempool::{GetMempoolInfo, MempoolAcceptEntry, SpenderEntry};
pub(crate) use mining::NextBlock;
pub use mining::{GenerateBlock, GetMiningInfo, GetMiningStatus};
pub(crate) use network::{AddedNodeConnection, LinkEntry, LocalAddress, Reachability};
pub use network::{
    AddedNodeEntry, BanEntry, ConfiguredControls, ConnectionType, GetNetworkInfo, GetNodeInfo,
    PeerEntry,
};
pub use quarry_network::{Condition, SyncProgress};
pub use regtest::{Faucet, Reorg};
pub use transaction::{
    DecodedInput, DecodedTransaction, GetRawTransaction, OutputValue, SignRawTransaction,
};
pub(crate) use transaction::{DecodedOutput, Prevout, ScriptPubKey, ScriptSig, SigningError};
pub(crate) use utxo::ScannedUtxo;
pub use utxo::{GetTxOut, ScanTxOutSet};
pub(crate) use wallet::WalletBalances;
pub use wallet::{
    Direction, GetAddressBalance, GetBalances, GetWalletBalance, ListPaymentChanges, ListPayments,
    MergeOutputs, PaymentEntry, PaymentState, ReceivedAmount, RewardTotals, SendFrom, UnspentEntry,
};
