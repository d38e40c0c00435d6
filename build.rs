//! Finds the commit that `--version` names.

#[path = "deploy/commit.rs"]
mod commit;

fn main() -> Result<(), String> {
    commit::emit()
}
