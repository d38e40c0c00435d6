//! The type of each method's result. A handler builds it, and the CLI and the lab deserialize it
//! through a [`Request`](crate::requests::Request), so a missing key is an error.
//!
//! The doc comments in these files are written for users: `help`, `rpc.discover` and `docs/rpc.md`
//! are generated from them. Fields have the names and the order of the JSON keys.
//!
//! A struct is named after its method. For a method that returns an array, the struct of one
//! element ends in `Entry`. If the form of a result depends on an argument, it is an untagged enum
//! that ends in `Result`.
//!
//! An `Option` field has one of two meanings:
//!
//! | attribute | meaning |
//! |---|---|
//! | `skip_serializing_if = "Option::is_none"` | the key may be absent, and is never null |
//! | none, or `deserialize_with = "nullable"` if Quarry reads it | the key is always present, and may be null |

mod activity;
mod block_stats;
mod block_template;
mod blockchain;
mod blocks;
mod common;
mod control;
mod fields;
mod mempool;
mod mining;
mod network;
mod packages;
mod peers;
mod psbt;
mod raw_transactions;
mod regtest;
mod snapshots;
mod transaction;
mod util;
mod utxo;
mod wallet;

pub use activity::GetDescriptorActivity;
pub(crate) use activity::{ActivityEvent, ReceiveEvent, SpendEvent};
pub(crate) use block_stats::GetBlockStats;
pub use block_template::{GetBlockTemplate, GetBlockTemplateResult, TemplateEntry};
pub(crate) use blockchain::{
    ChainTipEntry, ChainTipStatus, Deployment, GetChainTxStats, GetDeploymentInfo, GetDifficulty,
    TipAfterWait, VerifyChain,
};
pub use blockchain::{GetBlockCount, GetBlockHash, GetBlockchainInfo};
pub(crate) use blocks::CoinbaseSummary;
pub use blocks::{GetBlock, GetBlockHeader, GetBlockHeaderResult, GetBlockResult};
pub use common::{BlockId, SentTxid, TransactionHex};
pub(crate) use common::{PsbtBase64, Success};
pub(crate) use control::{
    ActiveCommand, Echo, GetMemoryInfo, GetRpcInfo, GetZmqNotifications, Help, LockedMemory,
    Logging, RpcDiscover,
};
pub use control::{Stop, Uptime};
pub use fields::{DecimalAmount, OrderedMap, SignedAmount};
pub(crate) use mempool::{
    FeeDeltaEntry, GetOrphanTxsResult, GetPrioritisedTransactions, ImportMempool, MempoolEntry,
    MempoolEntryFees, OrphanEntry, SaveMempool,
};
pub use mempool::{
    GetMempoolInfo, GetRawMempoolResult, MempoolEntries, MempoolRelativesResult, SequencedTxids,
    SpenderEntry,
};
pub use mining::{
    GenerateBlock, GeneratedBlocks, GetMiningInfo, GetMiningStatus, NextBlock, SubmitBlock,
};
pub(crate) use mining::{GetNetworkHashPs, GetStratumInfo, StratumWorker};
pub use network::{
    ConfiguredControls, ConnectionCount, GetNetworkInfo, GetNodeInfo, LeaseAllowedPeers, LinkEntry,
    NetworkActive,
};
pub(crate) use network::{GetAllowedPeers, GetNetTotals, LocalAddress, Reachability, UploadTarget};
pub use packages::MempoolAcceptEntry;
pub(crate) use packages::{BaseFee, EffectiveFees, PackageEntry, PackageFees, SubmitPackage};
pub(crate) use peers::NodeAddressEntry;
pub use peers::{AddedNodeConnection, AddedNodeEntry, BanEntry, ConnectionType, PeerEntry};
pub(crate) use psbt::{
    AnalyzePsbt, AnalyzedPsbtInput, Bip32Derivation, DecodePsbt, DecodedPsbtInput,
    DecodedPsbtOutput, FinalizePsbt, MissingSignatures, ProcessPsbt, ProprietaryEntry,
    PsbtExtensions, PsbtGlobalsV2, PsbtRole, PsbtXpub,
};
pub use quarry_network::{Condition, SyncProgress};
pub(crate) use raw_transactions::DecodeScript;
pub use raw_transactions::GetRawTransactionResult;
pub use regtest::{DoubleSpend, Faucet, Reorg};
pub use snapshots::{SnapshotEntry, SnapshotReport};
pub use transaction::{
    DecodedInput, DecodedOutput, DecodedTransaction, GetRawTransaction, OutputValue, Prevout,
    ScriptPubKey, ScriptSig, SignRawTransaction, SigningError,
};
pub(crate) use util::{
    DeriveAddressesResult, EstimateSmartFee, GetDescriptorInfo, GetIndexInfo, IndexStatus,
    MessageSignature, ValidateAddress, VerifyMessage,
};
pub use utxo::{GetTxOut, ScanTxOutSet, ScanTxOutSetResult, ScannedUtxo};
pub(crate) use utxo::{GetTxOutProof, GetTxOutSetInfo, VerifyTxOutProof};
pub use wallet::*;
