//! The `import-blocks` and `export-blocks` commands, which use Bitcoin Core's block file format.

use std::collections::{HashMap, HashSet, VecDeque};
use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, Seek, SeekFrom};
use std::path::Path;

use quarry_chain::PreparedBlock;
use quarry_core::consensus::ChainSpec;
use quarry_core::os::files::{AtomicFile, Readers};
use quarry_core::primitives::{Block, BlockHash, BlockHeader, Decode, Encode, HEADER_LEN};
use quarry_node::{BlockFileReader, PendingBlock, Submitted, XorKey, write_record, xor_key_beside};
use quarry_rpc::Client;
use serde_json::json;

use crate::cli::args::{ExportArgs, ImportArgs};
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

/// Size in bytes of the read and write buffers for block files.
const BUFFER: usize = 1 << 20;

/// Imports all blocks of a block file.
pub(super) fn import(context: &Context, args: &ImportArgs) -> CliResult {
    let shown = args.file.display();
    let file = File::open(&args.file).or_fail_to(format!("open {shown}"))?;
    let length = file.metadata().or_fail_to(format!("read {shown}"))?.len();
    let spec = &context.spec;
    let input = BufReader::with_capacity(BUFFER, file);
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
    let mut import = Import {
        backend: Backend::find(context, IfMissing::Create)?,
        file: &args.file,
        key: reader.key(),
        spec,
        out_of_order: HashMap::new(),
        in_flight: VecDeque::new(),
        bytes_in_flight: 0,
        sent: HashSet::new(),
        count: Count::default(),
    };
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

/// Numbers of new and already known blocks.
#[derive(Debug, Default)]
struct Count {
    new: u64,
    known: u64,
}

impl Count {
    /// Counts a block. Returns true, without counting it, if its parent is unknown.
    fn add(&mut self, outcome: Submitted) -> bool {
        match outcome {
            Submitted::New => self.new += 1,
            Submitted::Known => self.known += 1,
            Submitted::NoParent => return true,
        }
        false
    }
}

struct Import<'a> {
    backend: Backend,
    file: &'a Path,
    key: XorKey,
    spec: &'a ChainSpec,
    /// File offsets of blocks whose parent has not been seen yet, keyed by the parent's hash. The
    /// blocks are read again once the parent is imported.
    out_of_order: HashMap<BlockHash, Vec<u64>>,
    /// Blocks submitted to the chain writer and not yet processed, oldest first.
    in_flight: VecDeque<InFlight>,
    bytes_in_flight: usize,
    /// Hashes of the blocks in flight.
    sent: HashSet<BlockHash>,
    count: Count,
}

/// A block submitted to the chain writer, with the handle for its result.
struct InFlight {
    hash: BlockHash,
    bytes: usize,
    response: PendingBlock,
}

impl Import<'_> {
    /// Imports `block` and then any descendants that came earlier in the file.
    fn import_block(&mut self, block: PreparedBlock, offset: u64) -> CliResult {
        let mut ready = Vec::new();
        let mut next = Some((block, offset));
        while let Some((block, offset)) = next {
            let (hash, parent) = (block.hash(), block.block().header.prev_block);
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
        let what = || format!("reread the block at byte {offset}");
        // Reopening a pipe would block until another process writes to it.
        if !fs::metadata(self.file).is_ok_and(|found| found.is_file()) {
            return Err(CliError::failure(
                "the blocks are out of order, which is supported only for regular files",
            ));
        }
        let mut file = File::open(self.file).or_fail_to(what())?;
        file.seek(SeekFrom::Start(offset)).or_fail_to(what())?;
        let spec = self.spec;
        let mut reader =
            BlockFileReader::new(BufReader::new(file), spec.magic(), spec.max_block_size)
                .with_key(self.key, offset);
        let block = reader.next_prepared(spec).or_fail_to(what())?;
        block.ok_or_else(|| CliError::Failure(format!("cannot {}: unexpected end of file", what())))
    }

    /// Submits a block over RPC or to the chain writer. Returns false if its parent is unknown.
    fn submit(&mut self, block: PreparedBlock) -> CliResult<bool> {
        let (hash, parent) = (block.hash(), block.block().header.prev_block);
        let bytes = block.raw_len();
        let response = match &self.backend {
            Backend::Online(client) => {
                let outcome = submit_to_node(client, block.block())?;
                return Ok(!self.count.add(outcome));
            }
            Backend::Offline(chain) => {
                let is_first = parent == BlockHash::ZERO;
                if !is_first && !self.sent.contains(&parent) && !chain.has_header(&parent) {
                    return Ok(false);
                }
                chain.send(block).or_fail_to(format!("import block {hash}"))
            }
        };
        let response = match response {
            Ok(response) => response,
            // The chain writer has stopped. The results of earlier blocks hold the cause.
            Err(ended) => {
                self.await_all()?;
                return Err(ended);
            }
        };
        self.bytes_in_flight += bytes;
        self.sent.insert(hash);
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
        let Some(oldest) = self.in_flight.pop_front() else {
            return Ok(());
        };
        let (hash, response) = (oldest.hash, oldest.response);
        self.bytes_in_flight -= oldest.bytes;
        self.sent.remove(&hash);
        let outcome = response.wait().or_fail_to(format!("import block {hash}"))?;
        if self.count.add(outcome) {
            Err(CliError::Failure(format!(
                "block {hash} does not descend from the genesis block of network '{}'",
                self.spec.name
            )))
        } else {
            Ok(())
        }
    }

    /// Waits for the blocks in flight and adds the block counts to `error`. Nothing is rolled back,
    /// because every imported block is valid regardless of the rest of the file.
    fn explain(&mut self, error: CliError) -> CliError {
        while let Some(sent) = self.in_flight.pop_front() {
            if let Ok(outcome) = sent.response.wait() {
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
    let response: Option<String> =
        client.get("submitblock", json!([hex::encode(block.to_bytes()), "batch"])).or_fail()?;
    match response.as_deref() {
        None | Some("inconclusive") => Ok(Submitted::New),
        Some("duplicate" | "duplicate-inconclusive") => Ok(Submitted::Known),
        Some("prev-blk-not-found") => Ok(Submitted::NoParent),
        Some(reason) => {
            Err(CliError::Failure(format!("block {} was rejected: {reason:?}", block.hash())))
        }
    }
}

/// Writes the active chain to a block file, starting with the genesis block.
pub(super) fn export(context: &Context, args: &ExportArgs) -> CliResult {
    let shown = args.file.display();
    if is_file_to_replace(&args.file)? && !args.force {
        return Err(CliError::Failure(format!(
            "{shown} already exists; choose another name, or overwrite it with --force"
        )));
    }
    let backend = Backend::find(context, IfMissing::Fail)?;
    let (height, _) = backend.tip()?;
    // The file is replaced atomically, so an interrupted export leaves an existing file intact.
    let file = AtomicFile::create(&args.file, Readers::AsUsual);
    let file = file.or_fail_to(format!("write {shown}"))?;
    let mut out = BufWriter::with_capacity(BUFFER, file);
    let bar = progress::blocks("Exporting", u64::from(height) + 1);
    let (mut parent, magic) = (BlockHash::ZERO, context.spec.magic());
    let written = backend.each_raw_block(height, |raw| {
        parent = check_parent(raw, &parent)?;
        bar.inc(1);
        write_record(&mut out, magic, raw).or_fail_to(format!("write {shown}"))
    });
    bar.finish_and_clear();
    written?;
    let file = out
        .into_inner()
        .map_err(io::IntoInnerError::into_error)
        .or_fail_to(format!("write {shown}"))?;
    file.finish().or_fail_to(format!("write {shown}"))?;
    backend.close()?;
    let blocks = u64::from(height) + 1;
    context.out.show(
        || json!({ "blocks": blocks, "file": args.file }),
        || format!("Exported {blocks} blocks to {shown}"),
    )
}

/// Returns true if `path` is a regular file and false if nothing is there. Fails for anything else,
/// so that an export never replaces a symbolic link, directory, device or pipe.
fn is_file_to_replace(path: &Path) -> CliResult<bool> {
    match fs::symlink_metadata(path) {
        Ok(found) if found.is_file() => Ok(true),
        Ok(found) => Err(CliError::Failure(format!(
            "{} is {}; blocks can be exported only to a regular file",
            path.display(),
            match found.file_type() {
                kind if kind.is_symlink() => "a symbolic link",
                kind if kind.is_dir() => "a directory",
                _ => "a device, a pipe or a socket",
            }
        ))),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error).or_fail_to(format!("inspect {}", path.display())),
    }
}

/// Checks that the serialized block `raw` is a child of `parent`, and returns its hash. A running
/// node may reorganise during an export, and the file must not mix two branches.
fn check_parent(raw: &[u8], parent: &BlockHash) -> CliResult<BlockHash> {
    let header = raw.get(..HEADER_LEN).unwrap_or(raw);
    let header = BlockHeader::from_bytes(header).or_fail_to("decode a block header")?;
    if header.prev_block == *parent {
        Ok(header.hash())
    } else {
        Err(CliError::failure("the chain was reorganised during the export; try again"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn export_replaces_only_regular_files() {
        let datadir = tempfile::tempdir().expect("create a directory");
        let at = |name: &str| datadir.path().join(name);
        assert!(!is_file_to_replace(&at("nothing")).expect("a missing path is allowed"));
        fs::write(at("file"), "").expect("write the file");
        assert!(is_file_to_replace(&at("file")).expect("a regular file is allowed"));
        let error = is_file_to_replace(datadir.path()).unwrap_err().to_string();
        assert!(error.contains("is a directory"), "{error}");
    }

    #[cfg(unix)]
    #[test]
    fn links_and_devices_are_not_replaced() {
        let datadir = tempfile::tempdir().expect("create a directory");
        let link = datadir.path().join("link");
        std::os::unix::fs::symlink("nowhere", &link).expect("create a symlink");
        let error = is_file_to_replace(&link).unwrap_err().to_string();
        assert!(error.contains("is a symbolic link"), "{error}");
        let error = is_file_to_replace(Path::new("/dev/null")).unwrap_err();
        assert!(error.to_string().contains("is a device"), "{error}");
    }
}
