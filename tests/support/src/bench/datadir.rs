//! Prepares a data directory with a custom chain spec and imported blocks.

use std::fs::{self, File};
use std::io::{BufWriter, Write};
use std::path::Path;

use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::{Block, Encode};
use quarry_node::write_record;

use crate::harness;

/// Writes `spec` to `spec.toml` in `dir`, and imports `blocks` with `quarry import-blocks`.
pub fn fill(dir: &Path, spec: &ChainSpec, blocks: &[Block]) {
    let at = dir.join("spec.toml");
    fs::write(&at, spec.to_toml()).expect("the directory is writable");
    let file = dir.join("blocks.dat");
    let mut out = BufWriter::new(File::create(&file).expect("the directory is writable"));
    for block in blocks {
        write_record(&mut out, spec.magic(), &block.to_bytes()).expect("the write succeeds");
    }
    out.flush().expect("the write succeeds");
    drop(out);
    let mut import = harness::quarry();
    import.arg("--datadir").arg(dir).arg("--chain").arg(at);
    harness::stdout_of(import.arg("import-blocks").arg(&file));
    fs::remove_file(file).expect("the directory is writable");
}
