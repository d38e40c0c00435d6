//! Writes any missing fuzz seeds: `cargo run --release --example seeds`. Existing seeds are kept;
//! delete them first to regenerate them.

use std::fs;
use std::io;
use std::path::Path;

use quarry_fuzz::TARGETS;

fn main() -> io::Result<()> {
    for target in TARGETS {
        let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("seeds").join(target.name);
        fs::create_dir_all(&dir)?;
        let mut written = 0;
        for (name, bytes) in (target.seeds)() {
            let path = dir.join(name);
            if !path.exists() {
                fs::write(path, bytes)?;
                written += 1;
            }
        }
        println!("{}: {written} seeds written", target.name);
    }
    Ok(())
}
