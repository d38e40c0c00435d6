//! The reference implementation: Bitcoin Core's `bitcoinkernel` library on regtest.
//!
//! `process_block` reports success even for a block that fails to connect. The validation result
//! comes from the `block_checked` callback, and the reject reason only from the log.

use std::cell::RefCell;
use std::sync::{Arc, Mutex, Once};

use bitcoinkernel::prelude::*;
use bitcoinkernel::{
    Block, BlockHash, BlockHeader, BlockValidationResult, BlockValidationStateRef, ChainType,
    ChainstateManager, Context, ContextBuilder, Log, Logger, ProcessBlockHeaderResult, Transaction,
    TxCheckResult, ValidationMode,
};
use tempfile::TempDir;

use crate::model::Coin;
use crate::model::bytes::Hash;

/// A `block_checked` notification: block hash, validity and `BlockValidationResult`.
pub type Checked = (Hash, bool, BlockValidationResult);

/// Bitcoin Core's result for a submitted block or header.
#[derive(Debug, Clone, Default)]
pub struct SubmitResult {
    /// Whether the bytes decoded.
    pub decoded: bool,
    /// Whether the block or header was stored or already known.
    pub stored: bool,
    /// The `block_checked` notifications, in order.
    pub checked: Vec<Checked>,
    /// The last reject reason in the log.
    pub reason: Option<String>,
}

thread_local! {
    /// The reject reason of this thread's last block. Bitcoin Core logs on the validating thread.
    static REASON: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Extracts reject reasons from Bitcoin Core's log.
struct Reasons;

impl Log for Reasons {
    fn log(&self, message: &str) {
        let reason =
            match (message.split_once("AcceptBlock FAILED ("), message.split_once(" failed, ")) {
                (Some((_, rest)), _) => rest.trim_end().strip_suffix(')').unwrap_or(rest),
                (None, Some((head, rest))) if head.contains("ConnectBlock") => rest.trim_end(),
                _ => return,
            };
        REASON.with_borrow_mut(|last| *last = Some(reason.to_owned()));
    }
}

fn listen() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        // Leak the logger, so that it stays registered until the process exits.
        std::mem::forget(Logger::new(Reasons).expect("bitcoinkernel accepts a logger"));
    });
}

/// Returns whether the bytes decode to a transaction that passes `CheckTransaction`.
pub fn accepts_transaction(raw: &[u8]) -> bool {
    Transaction::new(raw).is_ok_and(|tx| matches!(tx.check(), TxCheckResult::Valid))
}

/// A running `bitcoinkernel` instance. Field order is drop order.
pub struct Kernel {
    chain: Option<ChainstateManager>,
    context: Context,
    checked: Arc<Mutex<Vec<Checked>>>,
    on_disk: bool,
    dir: TempDir,
}

impl Kernel {
    /// Starts a regtest chain with its databases in memory, or on disk so that it can be reopened.
    pub fn new(on_disk: bool) -> Self {
        listen();
        let checked: Arc<Mutex<Vec<Checked>>> = Arc::default();
        let heard = Arc::clone(&checked);
        let context = ContextBuilder::new()
            .chain_type(ChainType::Regtest)
            .with_block_checked_validation(
                move |block: Block, state: BlockValidationStateRef<'_>| {
                    let valid = state.mode() == ValidationMode::Valid;
                    let entry = (block.hash().to_bytes(), valid, state.result());
                    heard.lock().expect("the mutex is not poisoned").push(entry);
                },
            )
            .build()
            .expect("the kernel starts");
        let dir = crate::scratch();
        let mut kernel = Self { chain: None, context, checked, on_disk, dir };
        kernel.start();
        kernel
    }

    fn start(&mut self) {
        let path = |name: &str| self.dir.path().join(name).display().to_string();
        let chain = ChainstateManager::builder(&self.context, &path("data"), &path("blocks"))
            .expect("bitcoinkernel accepts the data directory")
            .chainstate_db_in_memory(!self.on_disk)
            .block_tree_db_in_memory(!self.on_disk)
            .worker_threads(0)
            .build()
            .expect("bitcoinkernel opens the data directory");
        chain.import_blocks().expect("the kernel starts");
        self.chain = Some(chain);
    }

    /// Closes and reopens the databases, if they are on disk.
    pub fn reopen(&mut self) {
        if self.on_disk {
            self.chain = None;
            self.start();
        }
    }

    fn chain(&self) -> &ChainstateManager {
        self.chain.as_ref().expect("the kernel runs between calls")
    }

    /// Submits a serialized block.
    pub fn block(&self, raw: &[u8]) -> SubmitResult {
        let Ok(block) = Block::new(raw) else {
            return SubmitResult::default();
        };
        self.clear_notifications();
        let result = self.chain().process_block(&block);
        SubmitResult { decoded: true, stored: !result.is_rejected(), ..self.heard() }
    }

    /// Submits a serialized header.
    pub fn header(&self, raw: &[u8]) -> SubmitResult {
        let Ok(header) = BlockHeader::new(raw) else {
            return SubmitResult::default();
        };
        self.clear_notifications();
        let result = self.chain().process_block_header(&header);
        SubmitResult {
            decoded: true,
            stored: matches!(result, Ok(ProcessBlockHeaderResult::Valid)),
            ..self.heard()
        }
    }

    fn clear_notifications(&self) {
        REASON.set(None);
        self.checked.lock().expect("the mutex is not poisoned").clear();
    }

    fn heard(&self) -> SubmitResult {
        SubmitResult {
            checked: self.checked.lock().expect("the mutex is not poisoned").clone(),
            reason: REASON.take(),
            ..SubmitResult::default()
        }
    }

    /// Returns the hash of the active tip.
    pub fn tip(&self) -> Hash {
        self.chain().active_chain().tip().block_hash().to_bytes()
    }

    /// Returns the height of the active tip.
    pub fn height(&self) -> usize {
        usize::try_from(self.chain().active_chain().height()).expect("heights are positive")
    }

    /// Returns the hash of the active chain's block at a height.
    pub fn hash_at(&self, height: usize) -> Option<Hash> {
        let entry = self.chain().active_chain().at_height(height)?;
        Some(entry.block_hash().to_bytes())
    }

    /// Returns a known block's bytes and, from its undo data, the coins that it spent.
    ///
    /// # Panics
    /// If the block or its undo data is not stored.
    pub fn block_and_spent(&self, hash: &Hash) -> (Vec<u8>, Vec<Coin>) {
        let entry =
            self.chain().get_block_tree_entry(&BlockHash::from(*hash)).expect("a known block");
        let block = self.chain().read_block_data(&entry).expect("a stored block");
        let undo = self.chain().read_spent_outputs(&entry).expect("stored undo data");
        let mut spent = Vec::new();
        for tx in undo.iter() {
            for coin in tx.coins() {
                let output = coin.output();
                spent.push(Coin {
                    value: output.value().cast_unsigned(),
                    script: output.script_pubkey().to_bytes(),
                    height: coin.confirmation_height(),
                    coinbase: coin.is_coinbase(),
                });
            }
        }
        (block.consensus_encode().expect("a block can be encoded"), spent)
    }
}
