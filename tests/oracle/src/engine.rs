//! The implementation under test: Quarry's chain engine, in a temporary data directory.

use quarry_chain::{Audit, ChainHandle, ChainOptions, ChainReader, ChainWriter, SubmitError, open};
use quarry_core::consensus::{ChainSpec, RuleError};
use quarry_core::primitives::{Block, BlockHeader, Decode};
use tempfile::TempDir;

/// Quarry's result for a submitted block or header.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SubmitResult {
    /// The bytes do not decode.
    Undecodable(String),
    /// Accepted, or already known.
    Accepted,
    /// Rejected.
    Rejected {
        /// Name of the violated rule, or of another `SubmitError` variant.
        rule: &'static str,
        /// The reject reason that the RPC reports.
        reason: &'static str,
        /// The full error message.
        text: String,
    },
}

/// A running Quarry chain engine.
pub struct Engine {
    running: Option<(ChainHandle, ChainWriter)>,
    spec: ChainSpec,
    dir: TempDir,
}

impl Engine {
    /// Starts an engine with an empty database.
    pub fn new(spec: ChainSpec) -> Self {
        let dir = crate::scratch();
        let mut engine = Self { running: None, spec, dir };
        engine.start();
        engine
    }

    fn start(&mut self) {
        let options = ChainOptions { sync_writes: false, ..ChainOptions::default() };
        let opened = open(self.dir.path(), self.spec.clone(), options);
        self.running = Some(opened.expect("the database opens"));
    }

    fn stop(&mut self) {
        if let Some((handle, writer)) = self.running.take() {
            handle.stop_blocking();
            drop(handle);
            writer.join().expect("database I/O succeeds");
        }
    }

    /// Closes and reopens the database.
    pub fn reopen(&mut self) {
        self.stop();
        self.start();
    }

    fn handle(&self) -> &ChainHandle {
        &self.running.as_ref().expect("the engine runs between calls").0
    }

    /// Returns the read-only view of the chain.
    pub fn reader(&self) -> &ChainReader {
        self.handle().reader()
    }

    /// Audits the UTXO set by comparing three independent computations of its statistics.
    pub fn audit(&self) -> Audit {
        self.reader().audit(&mut |_| {}).expect("database I/O succeeds")
    }

    /// Submits a serialized block.
    pub fn block(&self, raw: &[u8]) -> SubmitResult {
        let block = match Block::from_bytes(raw) {
            Ok(block) => block,
            Err(error) => return SubmitResult::Undecodable(error.to_string()),
        };
        answer(self.handle().submit_block_blocking(block).map(|_| ()))
    }

    /// Submits a serialized header.
    pub fn header(&self, raw: &[u8]) -> SubmitResult {
        let header = match BlockHeader::from_bytes(raw) {
            Ok(header) => header,
            Err(error) => return SubmitResult::Undecodable(error.to_string()),
        };
        answer(self.handle().submit_headers_blocking(vec![header]).map(|_| ()))
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        self.stop();
    }
}

fn answer(result: Result<(), SubmitError>) -> SubmitResult {
    match result {
        Ok(()) => SubmitResult::Accepted,
        Err(error) => SubmitResult::Rejected {
            rule: name(&error),
            reason: error.reject_reason(),
            text: error.to_string(),
        },
    }
}

fn name(error: &SubmitError) -> &'static str {
    match error {
        SubmitError::Invalid(rule) | SubmitError::Mutated(rule) => RuleError::name(rule),
        SubmitError::Future { .. } => "TimeTooNew",
        SubmitError::KnownInvalid(_) => "KnownInvalid",
        SubmitError::InvalidParent(_) => "InvalidParent",
        SubmitError::UnknownParent(_) => "UnknownParent",
        other => panic!("not a validation result: {other}"),
    }
}
