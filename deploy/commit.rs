//! The part of the build script that finds the commit of the sources, and passes it to the compiler
//! as `QUARRY_COMMIT`.
//!
//! Uncommitted changes are not marked. Cargo does not run the script again when a source file
//! changes, so such a mark would often be wrong.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

const VARIABLE: &str = "QUARRY_COMMIT";
/// The file into which `git archive` writes the commit. In a checkout it holds a placeholder.
const ARCHIVED: &str = "deploy/archived-commit";
/// The length of the abbreviation. It is fixed, so that every build of a commit has the same name.
const DIGITS: usize = 7;
/// The length of a SHA-256 object name, the longest that git has.
const MAX_DIGITS: usize = 64;

/// Prints the instructions for Cargo. The current directory must be the root of the package.
pub(crate) fn emit() -> Result<(), String> {
    // An archive comes before git: a repository around archived sources is a packager's, not Quarry's.
    if let Some(commit) = from_variable()?.or_else(from_archive).or_else(from_git) {
        println!("cargo:rustc-env={VARIABLE}={commit}");
    }
    Ok(())
}

fn from_variable() -> Result<Option<String>, String> {
    println!("cargo:rerun-if-env-changed={VARIABLE}");
    let Some(value) = env::var_os(VARIABLE).filter(|value| !value.is_empty()) else {
        return Ok(None);
    };
    let value = value.to_string_lossy();
    let expected = format!("expected {DIGITS} to {MAX_DIGITS} hexadecimal digits");
    let commit = abbreviate(&value).ok_or(format!("invalid {VARIABLE} '{value}': {expected}"))?;
    Ok(Some(commit))
}

fn from_archive() -> Option<String> {
    watch(Path::new(ARCHIVED));
    abbreviate(fs::read_to_string(ARCHIVED).ok()?.trim())
}

fn from_git() -> Option<String> {
    // Git also searches the parent directories, and may find another project there.
    let root = fs::canonicalize(git(&["rev-parse", "--show-toplevel"])?).ok()?;
    if root != fs::canonicalize(".").ok()? {
        return None;
    }
    watch_head();
    abbreviate(&git(&["rev-parse", "--verify", "HEAD"])?)
}

/// Watches the files that change when `HEAD` moves.
fn watch_head() -> Option<()> {
    // These differ in a linked worktree, which has its own `HEAD` and shares the branches.
    let own = PathBuf::from(git(&["rev-parse", "--git-dir"])?);
    let shared = PathBuf::from(git(&["rev-parse", "--git-common-dir"])?);
    watch(&own.join("HEAD"));
    watch(&own.join("reftable"));
    watch(&shared.join("reftable"));
    // A packed branch has no file. Its next commit creates one, which changes the directory.
    let branch = shared.join(git(&["symbolic-ref", "HEAD"])?);
    watch(branch.ancestors().find(|path| path.exists())?);
    Some(())
}

/// Makes Cargo run the script again when `path` changes. A missing path is left out, because Cargo
/// would then run the script on every build.
fn watch(path: &Path) {
    if path.exists() {
        println!("cargo:rerun-if-changed={}", path.display());
    }
}

/// Returns the output of a git command, or `None` if git is missing or fails.
fn git(arguments: &[&str]) -> Option<String> {
    let mut command = Command::new("git");
    // A git hook of another repository sets these variables.
    for name in ["GIT_DIR", "GIT_COMMON_DIR", "GIT_WORK_TREE"] {
        command.env_remove(name);
    }
    let output = command.args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim_end().to_owned())
}

/// Abbreviates an object name, or returns `None` if `name` is not one.
fn abbreviate(name: &str) -> Option<String> {
    let is_hex = name.bytes().all(|byte| byte.is_ascii_hexdigit());
    let is_valid = is_hex && (DIGITS..=MAX_DIGITS).contains(&name.len());
    is_valid.then(|| name[..DIGITS].to_ascii_lowercase())
}
