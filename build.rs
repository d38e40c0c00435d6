//! Compiles `proto/quarry.proto` into Rust with protox, so that no system `protoc` is needed, and
//! finds the commit that `--version` names.

#[path = "deploy/commit.rs"]
mod commit;

use std::error::Error;

fn main() -> Result<(), Box<dyn Error>> {
    const SCHEMA: &str = "proto/quarry.proto";
    commit::emit()?;
    println!("cargo:rerun-if-changed={SCHEMA}");
    println!("cargo:rerun-if-changed=build.rs");
    let descriptors = protox::compile([SCHEMA], ["proto"])?;
    prost_build::Config::new().compile_fds(descriptors)?;
    Ok(())
}
