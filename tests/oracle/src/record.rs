//! Saves a sequence of steps as a text file, so that a divergence can be replayed without the
//! generator.
//!
//! The file starts with a `signed TXID` line for each validly signed transaction. Then it has one
//! step per line: `block HEX`, `restricted HEX`, `header HEX` or `reopen`.

use std::collections::HashSet;
use std::fs;
use std::io;
use std::path::Path;

use quarry_core::primitives::Txid;

/// An operation applied to all implementations.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Submit a serialized block.
    Block(Vec<u8>),
    /// Submit a serialized block that only Bitcoin Core accepts.
    Restricted(Vec<u8>),
    /// Submit a serialized header.
    Header(Vec<u8>),
    /// Close and reopen the databases.
    Reopen,
}

/// Writes a step file.
///
/// # Errors
/// If the file cannot be written.
pub fn save(path: &Path, steps: &[Step], signed: &HashSet<Txid>) -> io::Result<()> {
    let mut text = String::new();
    for txid in signed {
        text += &format!("signed {txid}\n");
    }
    for step in steps {
        text += &match step {
            Step::Block(raw) => format!("block {}\n", hex::encode(raw)),
            Step::Restricted(raw) => format!("restricted {}\n", hex::encode(raw)),
            Step::Header(raw) => format!("header {}\n", hex::encode(raw)),
            Step::Reopen => "reopen\n".into(),
        };
    }
    fs::write(path, text)
}

/// Reads a step file.
///
/// # Errors
/// If the file cannot be read or has a malformed line.
pub fn load(path: &Path) -> io::Result<(Vec<Step>, HashSet<Txid>)> {
    let (mut steps, mut signed) = (Vec::new(), HashSet::new());
    for (number, line) in (1..).zip(fs::read_to_string(path)?.lines()) {
        let bad = || io::Error::other(format!("line {number} is not a step"));
        let (word, rest) = line.split_once(' ').unwrap_or((line, ""));
        let raw = || hex::decode(rest).map_err(|_| bad());
        match word {
            "signed" => {
                signed.insert(rest.parse().map_err(|_| bad())?);
            }
            "block" => steps.push(Step::Block(raw()?)),
            "restricted" => steps.push(Step::Restricted(raw()?)),
            "header" => steps.push(Step::Header(raw()?)),
            "reopen" => steps.push(Step::Reopen),
            _ => return Err(bad()),
        }
    }
    Ok((steps, signed))
}
