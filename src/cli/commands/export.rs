//! The `export-blocks` command, which writes Bitcoin Core's block file format.

use std::fs;
use std::io::{self, BufWriter};
use std::path::Path;

use quarry_core::os::files::{AtomicFile, Readers};
use quarry_core::primitives::{BlockHash, BlockHeader, Decode, HEADER_LEN};
use quarry_node::write_record;
use serde_json::json;

use crate::cli::args::ExportArgs;
use crate::cli::backend::{Backend, IfMissing};
use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult, Context as _};
use crate::cli::term::progress;

const WRITE_BUFFER_BYTES: usize = 1 << 20;

/// Writes the active chain to a block file, starting with the genesis block.
pub(super) fn run(context: &Context, args: &ExportArgs) -> CliResult {
    let shown = args.file.display();
    if is_file_to_replace(&args.file)? && !args.force {
        return Err(CliError::Failure(format!(
            "{shown} already exists; choose another name, or overwrite it with --force"
        )));
    }
    let backend = Backend::find(context, IfMissing::Fail)?;
    let (height, _) = backend.tip()?;
    let blocks = u64::from(height) + 1;

    let action = format!("write {shown}");
    // The file is replaced atomically, so an interrupted export leaves an existing file intact.
    let file = AtomicFile::create(&args.file, Readers::Umask).or_fail_to(&action)?;
    let mut out = BufWriter::with_capacity(WRITE_BUFFER_BYTES, file);
    let bar = progress::blocks("Exporting", blocks);
    let magic = context.spec.magic();
    let mut parent = BlockHash::ZERO;
    let written = backend.each_raw_block(height, |raw| {
        parent = check_parent(raw, &parent)?;
        bar.inc(1);
        write_record(&mut out, magic, raw).or_fail_to(&action)
    });
    bar.finish_and_clear();
    written?;

    let file = out.into_inner().map_err(io::IntoInnerError::into_error).or_fail_to(&action)?;
    file.finish().or_fail_to(&action)?;
    backend.close()?;
    context.out.show(
        || json!({ "blocks": blocks, "file": args.file }),
        || format!("Exported {blocks} blocks to {shown}"),
    )
}

/// Returns true if `path` is a regular file and false if nothing is there. Fails for anything else,
/// so that an export never replaces a symbolic link, directory, device or pipe.
fn is_file_to_replace(path: &Path) -> CliResult<bool> {
    match fs::symlink_metadata(path) {
        Ok(metadata) if metadata.is_file() => Ok(true),
        Ok(metadata) => Err(CliError::Failure(format!(
            "{} is {}; blocks can be exported only to a regular file",
            path.display(),
            match metadata.file_type() {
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
    // A block that is too short is passed on whole, so that the decoder reports it.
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
