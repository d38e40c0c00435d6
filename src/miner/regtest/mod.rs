//! Tools for developing against regtest, where a block takes two hashes. Only the reorg also works
//! on other networks.
//!
//! | Module | Purpose |
//! |---|---|
//! | `auto` | blocks on a timer, and a block for each transaction |
//! | `faucet` | payments from a fixed, public key |
//! | `reorg` | a competing branch with more work |
//! | `double_spend` | conflicting transactions for that branch |

mod auto;
mod double_spend;
mod faucet;
mod reorg;

use std::collections::{HashSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};

use quarry_chain::{BlockAccepted, ChainHandle, SubmitError};
use quarry_core::keys::{SecretKey, SighashCache, signed_script};
use quarry_core::primitives::{
    Amount, BlockHash, OutPoint, PubkeyHash, SEQUENCE_FINAL, Script, Transaction, TxIn, TxOut, Txid,
};
use quarry_core::sha256d::{NonceRange, NonceScanner};
use quarry_core::util::sync::lock;
use quarry_mempool::{MempoolHandle, MempoolStopped, TemplateTx};
use tokio::sync::watch;

use super::generate::GenerateError;
use super::template::{Template, TemplateError};

pub use auto::AutoMining;
pub use double_spend::{DoubleSpend, ReorgChanges};
pub use faucet::faucet_payout;
pub use reorg::{Reorg, ReorgOptions};

/// Maximum attempts of an operation whose blocks other miners keep making stale.
const MAX_RACES: usize = 100;
/// Number of nonces in one attempt to mine a block: a million hashes. A higher number delays the
/// reaction to a cancellation, and a lower one spends more of the time on building templates.
const NONCES_PER_ATTEMPT: u32 = 1 << 16;

/// A failure of a regtest tool.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "its message describes each variant")]
pub enum RegtestError {
    #[error(
        "the faucet cannot pay {wanted}: it can get at most {available}, because the regtest \
         subsidy halves every 150 blocks"
    )]
    FaucetEmpty { wanted: Amount, available: Amount },
    #[error(
        "cannot disconnect {depth} blocks: the depth must be from 1 to the chain's height, which \
         is {height}"
    )]
    Depth { depth: u32, height: u32 },
    #[error("transaction {0} is neither in the active chain nor in the mempool")]
    UnknownTransaction(Txid),
    #[error("transaction {0} is already unconfirmed; mine a block first")]
    Unconfirmed(Txid),
    #[error(
        "transaction {txid} has {confirmations} confirmations; use a depth of at least \
         {confirmations}"
    )]
    TooDeep { txid: Txid, confirmations: u32 },
    #[error(
        "transaction {0} is a coinbase, which has no inputs and leaves the chain with its block"
    )]
    Coinbase(Txid),
    #[error(
        "cannot double-spend {0}: no loaded and unlocked wallet of this node has a key for its \
         inputs or for those of its ancestors; load the payer's wallet, or use the node that has it"
    )]
    NoKey(Txid),
    #[error(
        "cannot double-spend {txid}: no loaded and unlocked wallet of this node has a key for its \
         inputs; use a depth of at least {confirmations} to replace its ancestor {ancestor} instead"
    )]
    AncestorTooDeep { txid: Txid, ancestor: Txid, confirmations: u32 },
    #[error(
        "cannot double-spend {0}: the same reorg drops it or a transaction that it spends from, \
         or returns such a parent to the mempool"
    )]
    AlsoDropped(Txid),
    #[error(
        "cannot double-spend {0}: it descends from a block reward that this depth replaces; use a \
         smaller depth, or none"
    )]
    RewardReplaced(Txid),
    #[error(
        "this reorg would replace {0} blocks, and invalidate all that descends from their rewards; \
         to do that, give {0} as the depth, or more while blocks are being mined"
    )]
    DepthNotGiven(u32),
    #[error(
        "cannot return {0} to the mempool: the same reorg drops or replaces it or a transaction \
         that it spends from"
    )]
    CannotReturn(Txid),
    #[error(
        "transaction {txid} is in the mempool, so do not repeat the payment, but automine cannot \
         mine its block and keeps trying: {cause}"
    )]
    NotMined { txid: Txid, cause: Box<Self> },
    #[error("other miners keep extending the chain; pause them and try again")]
    Outpaced,
    #[error(
        "the reorg has run out of time after {mined} of at least {needed} blocks, and the old \
         branch stays active; use a smaller depth"
    )]
    TimedOut { mined: usize, needed: usize },
    #[error("the reorg was cancelled, and the old branch stays active")]
    Cancelled,
    #[error("database: {0}")]
    Database(String),
    #[error(transparent)]
    Generate(#[from] GenerateError),
    #[error(transparent)]
    Template(#[from] TemplateError),
    #[error(transparent)]
    Submit(#[from] SubmitError),
}

impl From<MempoolStopped> for RegtestError {
    fn from(error: MempoolStopped) -> Self {
        Self::Template(error.into())
    }
}

fn database_error(error: impl ToString) -> RegtestError {
    RegtestError::Database(error.to_string())
}

/// State that all users of the tools share.
///
/// Its locks ignore poisoning, because no update has steps that depend on each other.
#[derive(Debug, Default)]
pub(super) struct RegtestState {
    pub(super) settings: watch::Sender<AutoMining>,
    /// Locked for a whole operation, so that the tools do not race each other.
    operation: Mutex<()>,
    /// The mempool transactions that a reorg returned, which automatic blocks leave out.
    held: Mutex<HashSet<Txid>>,
    /// The latest transactions that reorgs dropped, newest first.
    dropped: Mutex<VecDeque<Txid>>,
}

impl RegtestState {
    /// Applies `settings`, and releases the held transactions so that automatic blocks include them.
    pub(super) fn set_auto_mining(&self, settings: AutoMining) {
        lock(&self.held).clear();
        self.settings.send_replace(settings);
    }
}

/// The regtest tools: automatic blocks, the faucet and reorgs on demand. Their methods block. All
/// except [`Self::reorg`] must be used on regtest only.
#[derive(Clone)]
pub struct Regtest {
    pub(super) chain: ChainHandle,
    pub(super) mempool: MempoolHandle,
    pub(super) state: Arc<RegtestState>,
}

/// A block that a tool mined or disconnected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BlockId {
    /// The block's hash.
    pub hash: BlockHash,
    /// The block's height.
    pub height: u32,
}

/// The result of [`Regtest::mine_on`].
struct MinedBlock {
    id: BlockId,
    /// Whether the block became the tip.
    is_tip: bool,
}

impl Regtest {
    fn lock_operation(&self) -> MutexGuard<'_, ()> {
        lock(&self.state.operation)
    }

    fn is_confirmed(&self, txid: &Txid) -> Result<bool, RegtestError> {
        let confirmed = self.chain.reader().transaction(txid).map_err(database_error)?;
        Ok(confirmed.is_some())
    }

    /// Like [`Self::try_mine_on`], for regtest's difficulty.
    fn mine_on(
        &self,
        parent: BlockHash,
        transactions: Vec<TemplateTx>,
        payout: PubkeyHash,
        time: u64,
    ) -> Result<MinedBlock, RegtestError> {
        let block = self.try_mine_on(parent, transactions, payout, time)?;
        Ok(block.expect("every second hash meets the regtest target"))
    }

    /// Tries [`NONCES_PER_ATTEMPT`] nonces for a block on any known `parent`, and submits the block
    /// if one of them solves it. The caller must finish with [`ChainHandle::sync_blocking`].
    fn try_mine_on(
        &self,
        parent: BlockHash,
        transactions: Vec<TemplateTx>,
        payout: PubkeyHash,
        time: u64,
    ) -> Result<Option<MinedBlock>, RegtestError> {
        let context =
            self.chain.parent_context(&parent).ok_or(SubmitError::UnknownParent(parent))?;
        let template =
            Template::assemble(self.chain.reader().spec(), context, transactions, payout, time)?;

        // The random extra nonce makes the block differ from one that it replaces, and from
        // earlier attempts.
        let extra_nonce =
            getrandom::u64().map_err(|error| GenerateError::Random(error.to_string()))?;
        let scanner = NonceScanner::new(&template.header(extra_nonce), template.target());
        let Some(header) = scanner.run(NonceRange { first: 0, count: NONCES_PER_ATTEMPT }) else {
            return Ok(None);
        };

        let block = template.solved(extra_nonce, header);
        let id = BlockId { hash: block.hash(), height: template.height() };
        let accepted = self.chain.submit_prepared_blocking(block.defer_sync())?;
        Ok(Some(MinedBlock { id, is_tip: matches!(accepted, BlockAccepted::NewTip { .. }) }))
    }
}

fn p2pkh_output(recipient: &PubkeyHash, value: Amount) -> TxOut {
    TxOut { value: value.into(), script_pubkey: Script::p2pkh(recipient) }
}

/// Builds a signed transaction. Its inputs are final, so `lock_time` only changes the txid.
fn signed_transaction(
    inputs: &[(OutPoint, SecretKey)],
    outputs: Vec<TxOut>,
    lock_time: u32,
) -> Transaction {
    let unsigned_inputs = inputs.iter().map(|(outpoint, _)| TxIn {
        previous_output: *outpoint,
        script_sig: Script::default(),
        sequence: SEQUENCE_FINAL,
    });
    let mut tx = Transaction { version: 2, inputs: unsigned_inputs.collect(), outputs, lock_time };

    let sighashes = SighashCache::new(&tx);
    for (index, (_, key)) in inputs.iter().enumerate() {
        tx.inputs[index].script_sig = signed_script(&sighashes, index, key);
    }
    tx
}
