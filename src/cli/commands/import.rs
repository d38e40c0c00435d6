//! The `import-blocks` command, which reads Bitcoin Core's block file format.
//!
//! If a node is running, each block is submitted to it over RPC. Otherwise this process opens the
//! database, and queues the blocks for the chain writer, which validates and stores them in
//! batches.

use std::collections::{HashMap, HashSet, VecDeque};
use std::fs::{self, File};
use std::io::{BufReader, Seek, SeekFrom};
use std::path::Path;

use quarry_chain::PreparedBlock;
use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::{Block, BlockHash, Encode};
use quarry_node::{BlockFileReader, PendingBlock, Submitted, XorKey, xor_key_beside};
use quarry_rpc::results::SubmitBlock;
use quarry_rpc::{Client, requests};
use serde_json::json;

use crate::cli::args::ImportArgs;
use crate::cli::backend::{Backend, IfMissing};
use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult, Context as _};
use crate::cli::term::progress;

/// Maximum number of missing parent blocks during an import. Bitcoin Core's block files are out of
/// order by fewer blocks than this.
const MAX_MISSING_PARENTS: usize = 2048;

/// Maximum number of blocks submitted to the chain writer and not yet processed. It is large enough
/// for the writer to batch many blocks per write.
const MAX_IN_FLIGHT: usize = 2048;
/// Maximum serialized size of the blocks in flight. Decoded, they use about four times as much
/// memory. The chain writer needs enough to fill one write batch while it verifies another.
const MAX_BYTES_IN_FLIGHT: usize = 4 << 20;

const READ_BUFFER_BYTES: usize = 1 << 20;

/// Numbers of new and already known blocks.
#[derive(Debug, Default)]
struct Count {
    new: u64,
    known: u64,
}

impl Count {
    /// Counts a block. Returns false, without counting it, if its parent is unknown.
    fn add(&mut self, outcome: Submitted) -> bool {
        match outcome {
            Submitted::New => self.new += 1,
            Submitted::Known => self.known += 1,
            Submitted::NoParent => return false,
        }
        true
    }
}

/// A block submitted to the chain writer, with the handle for its result.
struct InFlight {
    hash: BlockHash,
    bytes: usize,
    response: PendingBlock,
}

/// An import in progress.
struct Import<'a> {
    backend: Backend,
    file: &'a Path,
    /// The key with which Bitcoin Core has obfuscated the file.
    key: XorKey,
    spec: &'a ChainSpec,
    /// File offsets of blocks whose parent has not been seen yet, keyed by the parent's hash. The
    /// blocks are read again once the parent is imported.
    out_of_order: HashMap<BlockHash, Vec<u64>>,
    /// Blocks submitted to the chain writer and not yet processed, oldest first.
    in_flight: VecDeque<InFlight>,
    bytes_in_flight: usize,
    /// The hashes of `in_flight`. These blocks count as known parents before they are stored.
    hashes_in_flight: HashSet<BlockHash>,
    count: Count,
}

/// Imports all blocks of a block file.
pub(super) fn run(context: &Context, args: &ImportArgs) -> CliResult {
    let shown = args.file.display();
    let file = File::open(&args.file).or_fail_to(format!("open {shown}"))?;
    let length = file.metadata().or_fail_to(format!("read {shown}"))?.len();
    let spec = &context.spec;
    let input = BufReader::with_capacity(READ_BUFFER_BYTES, file);
    let key = xor_key_beside(&args.file).or_fail_to(format!("read xor.dat beside {shown}"))?;
    let mut reader =
        BlockFileReader::new(input, spec.magic(), spec.max_block_size).with_key(key, 0);

    // Read the first record before opening the chain, so that an invalid file does not create a
    // database.
    let mut offset = reader.offset();
    let mut next = reader.next_prepared(spec).or_fail_to(format!("import {shown}"))?;
    // An empty file is a valid list of no blocks.
    if next.is_none() && reader.offset() > 0 {
        return Err(CliError::Failure(format!(
            "cannot import {shown}: the file has no blocks; it holds only zeros"
        )));
    }

    let backend = Backend::find(context, IfMissing::Create)?;
    let mut import = Import::new(backend, &args.file, reader.key(), spec);
    let bar = progress::bytes("Importing", length);
    while let Some(block) = next {
        import.import_block(block, offset).map_err(|error| import.explain(error))?;
        bar.set_position(reader.offset());
        bar.set_message(format!("{} blocks", import.count.new + import.count.known));
        offset = reader.offset();
        next =
            reader.next_prepared(spec).map_err(|error| import.explain(CliError::failure(error)))?;
    }
    import.await_all().map_err(|error| import.explain(error))?;
    bar.finish_and_clear();

    let orphans: usize = import.out_of_order.values().map(Vec::len).sum();
    let Import { backend, count, .. } = import;
    let (height, tip) = backend.tip()?;
    backend.close()?;
    let Count { new, known } = count;
    context.out.show(
        || {
            json!({
                "new": new,
                "known": known,
                "without_parent": orphans,
                "height": height,
                "tip": tip,
            })
        },
        || {
            format!(
                "Imported {new} blocks ({known} already known). The tip is {tip} at height \
                 {height}."
            )
        },
    )?;
    match orphans {
        0 => Ok(()),
        _ => Err(CliError::Failure(format!(
            "{orphans} blocks in {shown} were skipped: their parents are neither in the file \
             nor in the chain"
        ))),
    }
}

impl<'a> Import<'a> {
    fn new(backend: Backend, file: &'a Path, key: XorKey, spec: &'a ChainSpec) -> Self {
        Self {
            backend,
            file,
            key,
            spec,
            out_of_order: HashMap::new(),
            in_flight: VecDeque::new(),
            bytes_in_flight: 0,
            hashes_in_flight: HashSet::new(),
            count: Count::default(),
        }
    }

    /// Imports `block`, which starts at byte `offset` of the file, and then any descendants that
    /// came earlier in the file. If its parent is unknown, the block is set aside in
    /// `out_of_order`.
    fn import_block(&mut self, block: PreparedBlock, offset: u64) -> CliResult {
        let mut ready = Vec::new();
        let mut next = Some((block, offset));
        while let Some((block, offset)) = next {
            let hash = block.hash();
            let parent = block.block().header.prev_block;
            if self.submit(block)? {
                ready.extend(self.out_of_order.remove(&hash).unwrap_or_default());
            } else if self.out_of_order.len() < MAX_MISSING_PARENTS {
                self.out_of_order.entry(parent).or_default().push(offset);
            } else {
                return Err(CliError::Failure(format!(
                    "more than {MAX_MISSING_PARENTS} blocks have an unknown parent, most \
                     recently {hash}"
                )));
            }
            next = match ready.pop() {
                Some(offset) => Some((self.read_again(offset)?, offset)),
                None => None,
            };
        }
        Ok(())
    }

    /// Rereads the block at `offset` in the file.
    fn read_again(&self, offset: u64) -> CliResult<PreparedBlock> {
        // Reopening a pipe would block until another process writes to it.
        if !fs::metadata(self.file).is_ok_and(|metadata| metadata.is_file()) {
            return Err(CliError::failure(
                "the blocks are out of order, which is supported only for regular files",
            ));
        }
        let action = format!("reread the block at byte {offset}");
        let mut file = File::open(self.file).or_fail_to(&action)?;
        file.seek(SeekFrom::Start(offset)).or_fail_to(&action)?;
        let spec = self.spec;
        let mut reader =
            BlockFileReader::new(BufReader::new(file), spec.magic(), spec.max_block_size)
                .with_key(self.key, offset);
        let block = reader.next_prepared(spec).or_fail_to(&action)?;
        block.ok_or_else(|| CliError::Failure(format!("cannot {action}: unexpected end of file")))
    }

    /// Submits a block over RPC or to the chain writer. Returns false if its parent is unknown.
    fn submit(&mut self, block: PreparedBlock) -> CliResult<bool> {
        let hash = block.hash();
        let parent = block.block().header.prev_block;
        let bytes = block.raw_len();
        let response = match &self.backend {
            Backend::Online(client) => {
                let outcome = submit_to_node(client, block.block())?;
                return Ok(self.count.add(outcome));
            }
            Backend::Offline(chain) => {
                let is_genesis = parent == BlockHash::ZERO;
                let can_connect = is_genesis
                    || self.hashes_in_flight.contains(&parent)
                    || chain.has_header(&parent);
                if !can_connect {
                    return Ok(false);
                }
                chain.send(block).or_fail_to(format!("import block {hash}"))
            }
        };
        let response = match response {
            Ok(response) => response,
            // The chain writer has stopped. The results of earlier blocks hold the cause.
            Err(error) => {
                self.await_all()?;
                return Err(error);
            }
        };

        self.bytes_in_flight += bytes;
        self.hashes_in_flight.insert(hash);
        self.in_flight.push_back(InFlight { hash, bytes, response });
        while self.in_flight.len() > MAX_IN_FLIGHT || self.bytes_in_flight > MAX_BYTES_IN_FLIGHT {
            self.await_oldest()?;
        }
        Ok(true)
    }

    fn await_all(&mut self) -> CliResult {
        while !self.in_flight.is_empty() {
            self.await_oldest()?;
        }
        Ok(())
    }

    /// Waits for the validation result of the oldest block in flight.
    fn await_oldest(&mut self) -> CliResult {
        let Some(InFlight { hash, bytes, response }) = self.in_flight.pop_front() else {
            return Ok(());
        };
        self.bytes_in_flight -= bytes;
        self.hashes_in_flight.remove(&hash);
        let outcome = response.wait().or_fail_to(format!("import block {hash}"))?;
        let has_parent = self.count.add(outcome);
        if !has_parent {
            return Err(CliError::Failure(format!(
                "block {hash} does not descend from the genesis block of network '{}'",
                self.spec.name
            )));
        }
        Ok(())
    }

    /// Waits for the blocks in flight and adds the block counts to `error`. Nothing is rolled back,
    /// because every imported block is valid regardless of the rest of the file.
    fn explain(&mut self, error: CliError) -> CliError {
        while let Some(block) = self.in_flight.pop_front() {
            if let Ok(outcome) = block.response.wait() {
                self.count.add(outcome);
            }
        }
        let file = self.file.display();
        let Count { new, known } = self.count;
        error.map_message(|reason| {
            format!(
                "cannot import {file}: {reason} ({new} new and {known} known blocks were processed)"
            )
        })
    }
}

/// Calls `submitblock` and interprets its BIP22 result: null for a new block, otherwise a reason.
fn submit_to_node(client: &Client, block: &Block) -> CliResult<Submitted> {
    let request = requests::submitblock_batch(&hex::encode(block.to_bytes()));
    let response = client.get(&request).or_fail()?.map(|SubmitBlock(reason)| reason);
    match response.as_deref() {
        None | Some("inconclusive") => Ok(Submitted::New),
        Some("duplicate" | "duplicate-inconclusive") => Ok(Submitted::Known),
        Some("prev-blk-not-found") => Ok(Submitted::NoParent),
        Some(reason) => {
            Err(CliError::Failure(format!("block {} was rejected: {reason:?}", block.hash())))
        }
    }
}
