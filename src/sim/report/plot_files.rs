//! The plots of a report as SVG files. Their names depend on the results, so they cannot be checked
//! before the run. If a name is taken, the plot gets a numbered one instead of failing at the end.
//!
//! Users copy and edit plots. Each file therefore ends with a checksum of its name and its content,
//! and only a file that still matches counts as Quarry's.

use std::fs;
use std::path::{Path, PathBuf};

use itertools::Itertools;
use siphasher::sip::SipHasher13;

use super::output;
use super::plot::Plot;
use crate::error::LabError;

const PREFIX: &str = "plot-";
/// Maximum length of a title in a file's name.
const MAX_CHARS: usize = 60;
/// A larger file is not read.
const MAX_BYTES: u64 = 64 << 20;

/// The checksum with which a plot's file ends.
fn last_line(name: &str, svg: &str) -> String {
    let key = SipHasher13::new().hash(name.as_bytes());
    format!("<!-- Quarry {:016x} -->", SipHasher13::new_with_keys(key, 0).hash(svg.as_bytes()))
}

/// Writes `STEM.svg` or, if that exists, `STEM.2.svg` and so on.
fn save(directory: &Path, stem: &str, svg: &str) -> Result<(), LabError> {
    let numbered = (2..u32::MAX).map(|number| format!("{stem}.{number}.svg"));
    let name = std::iter::once(format!("{stem}.svg"))
        .chain(numbered)
        .find(|name| directory.join(name).symlink_metadata().is_err())
        .expect("no directory has so many files");
    output::write(directory, &name, format!("{svg}\n{}", last_line(&name, svg)))
}

/// Writes each plot to a file that is named after its title.
pub(super) fn write(directory: &Path, plots: &[Plot]) -> Result<(), LabError> {
    for plot in plots {
        let words = plot.title.split(|c: char| !c.is_ascii_alphanumeric());
        let title = words.filter(|word| !word.is_empty()).join("-").to_lowercase();
        save(directory, &format!("{PREFIX}{title:.MAX_CHARS$}"), &plot.to_file())?;
    }
    Ok(())
}

/// Returns the name and the SVG of a plot that Quarry wrote, or of an empty file with such a name.
fn read_plot(entry: &fs::DirEntry) -> Option<(String, String)> {
    let name = entry.file_name().into_string().ok()?;
    if !name.starts_with(PREFIX) || !name.ends_with(".svg") {
        return None;
    }
    // This does not follow a symlink.
    let metadata = entry.metadata().ok()?;
    if !metadata.is_file() || metadata.len() > MAX_BYTES {
        return None;
    }
    let text = fs::read_to_string(entry.path()).ok()?;
    let (svg, checksum) = text.trim_end().rsplit_once('\n').unwrap_or_default();
    let is_ours = text.is_empty() || checksum == last_line(&name, svg);
    is_ours.then(|| (name, svg.to_owned()))
}

/// Returns each file that [`read_plot`] accepts, sorted by name.
fn read_all(directory: &Path) -> impl Iterator<Item = (String, String)> {
    // What cannot be read is not recognised as Quarry's, and so is never deleted or moved.
    let listing = fs::read_dir(directory).ok();
    let entries = listing.into_iter().flatten().filter_map(Result::ok);
    entries.filter_map(|entry| read_plot(&entry)).sorted()
}

/// Returns the paths of Quarry's plots in `directory`. If the last writer `was_killed`, empty files
/// with a plot's name count too, because it may have left one.
pub(super) fn all_in(directory: &Path, was_killed: bool) -> Vec<PathBuf> {
    let plots = read_all(directory).filter(|(_, svg)| was_killed || !svg.is_empty());
    plots.map(|(name, _)| directory.join(name)).collect()
}

/// Moves Quarry's plots to another directory. Each is written again, because its name may have to
/// change, and its checksum covers the name.
pub(super) fn move_all(from: &Path, to: &Path) -> Result<(), LabError> {
    for (name, svg) in read_all(from) {
        save(to, name.trim_end_matches(".svg"), &svg)?;
        let path = from.join(name);
        fs::remove_file(&path).map_err(LabError::file("delete", &path))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn edited_or_copied_plot_belongs_to_the_user() {
        let directory = tempfile::tempdir().unwrap();
        let (out, title) = (directory.path(), "Stale rate of ../<b>".to_owned());
        let plots = [Plot { title, ..Plot::default() }];
        write(out, &plots).unwrap();
        let path = out.join("plot-stale-rate-of-b.svg");
        fs::copy(&path, out.join("plot-final.svg")).unwrap();
        assert_eq!(all_in(out, false), [&*path]);
        let edited = fs::read_to_string(&path).unwrap().replace("&lt;b&gt;", "Bob");
        fs::write(&path, &edited).unwrap();
        write(out, &plots).unwrap();
        assert_eq!(all_in(out, true), [out.join("plot-stale-rate-of-b.2.svg")]);
        assert_eq!(fs::read_to_string(&path).unwrap(), edited);
    }
}
