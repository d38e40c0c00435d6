//! Core data types: hashes, amounts, transactions, blocks, targets and coins.
//!
//! These are plain data, serialized as in Bitcoin without witnesses. A value of these types is well
//! formed but not necessarily valid; validation is the job of [`crate::consensus`].

mod amount;
mod block;
mod clock;
mod codec;
mod coin;
mod coin_map;
mod coin_stats;
mod hash;
mod json_schema;
mod merkle;
mod merkle_proof;
mod muhash;
pub(crate) mod opcodes;
mod script;
mod short_id;
mod target;
mod transaction;

pub use amount::{Amount, AmountError, COIN, MAX_MONEY, UncheckedAmount};
pub use block::{Block, BlockHeader, HEADER_LEN, TxOffsets};
pub use clock::unix_now;
pub use codec::{Decode, DecodeError, Encode, Reader, compact_size_len, write_compact_size};
pub use coin::{BlockUndo, Coin, UtxoDiff, UtxoView, coins_of};
pub use coin_map::{CoinHasher, CoinMap, coin_map};
pub use coin_stats::CoinStats;
pub use hash::{BlockHash, ChainId, MerkleRoot, PubkeyHash, Txid, hash160, sha256, sha256d};
pub use merkle::merkle_root;
pub use merkle_proof::MerkleProof;
pub use muhash::MuHash;
pub use script::Script;
pub use short_id::{SHORT_ID_LEN, ShortId, ShortIdKey};
pub use target::{CompactTarget, Target, TargetError, Work};
pub use transaction::{OutPoint, SEQUENCE_FINAL, Transaction, TxIn, TxOut};
