//! Reads the file of `--finds`, in the forms in which spreadsheets save a CSV file.
//!
//! A find is the discovery of a block. Each row gives its time and its miner, and the simulator
//! then uses these finds instead of random ones.

use std::fs;
use std::hash::{BuildHasher, RandomState};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use csv::StringRecord;
use indexmap::IndexMap;
use itertools::Itertools;
use quarry_core::util::format;
use quarry_core::util::input::{clean, read_text};
use quarry_sim::error::LabError;
use quarry_sim::model::names::NodeNames;
use quarry_sim::model::spreadsheet::{shown, whole};
use quarry_sim::model::table::{Column, Kind, LineError, Table};
use quarry_sim::report::state::digest;
use quarry_sim::scenario::Scenario;
use quarry_sim::simulator::GivenFind;
use unicode_normalization::UnicodeNormalization;

const TIME: &str = "found_at";
const MINER: &str = "miner";
/// The time at which the scenario started. In the `blocks.csv` of a real run, that is after 0.
const START: &str = "mining_started";
/// Maximum size of the file, which is read into memory: about 1.5 million rows of a `blocks.csv`.
const MAX_BYTES: u64 = 256 << 20;
/// Maximum number of finds. Each run that is in progress holds a copy.
const MAX_FINDS: usize = 10_000_000;
/// The latest time. The simulator's clock ends soon after it.
const MAX_TIME: Duration = Duration::from_secs(4_000_000_000_000);
/// If the first find comes more than this many mean intervals after time 0, the times must have
/// another origin.
const LATE_START: u32 = 30;
/// The number of node names that the error for an unknown miner lists.
const EXAMPLE_NAMES: usize = 5;

/// One row of the file.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Find {
    time: Duration,
    /// An index into [`FindsFile::miners`].
    miner: usize,
    /// A hash of all cells, by which a duplicate row is detected.
    row_hash: u64,
}

/// The finds of a file, whose miners are not yet nodes of a scenario.
#[derive(Debug)]
pub(super) struct FindsFile {
    path: String,
    /// The finds in the order of their times. There is at least one.
    finds: Vec<Find>,
    /// Each miner as the file gives it, with the first line that has it.
    miners: IndexMap<String, u64>,
    header_line: u64,
}

impl FindsFile {
    /// Reads and validates the file. Its miners are resolved later, for each scenario.
    pub(super) fn read(path: &Path) -> Result<Self, LabError> {
        // `read_text` allocates its whole limit up front, so the limit is no more than the file's
        // size.
        let text = fs::metadata(path)
            .and_then(|file| read_text(path, file.len().min(MAX_BYTES)))
            .map_err(LabError::file("read", path))?;
        Self::parse(path.display().to_string(), &text)
    }

    fn parse(path: String, text: &str) -> Result<Self, LabError> {
        let mut file = Self { path, finds: Vec::new(), miners: IndexMap::new(), header_line: 1 };
        file.add_rows(text).map_err(|problem| file.error(problem))?;
        file.finds.sort_by_key(|find| find.time);
        file.check_duplicates()?;
        Ok(file)
    }

    /// Fails if two rows are identical. The finds must be sorted by time.
    fn check_duplicates(&self) -> Result<(), LabError> {
        for simultaneous in self.finds.chunk_by(|a, b| a.time == b.time) {
            if simultaneous.len() > 1 && !simultaneous.iter().all_unique() {
                let message = format!(
                    "several rows at {} s are the same in every column, so they can be one block \
                     or several",
                    simultaneous[0].time.as_secs_f64()
                );
                return Err(self.error((self.header_line, message)));
            }
        }
        Ok(())
    }

    fn error(&self, (line, message): LineError) -> LabError {
        LabError::invalid(format!("{}, line {line}: {message}", self.path))
    }

    /// Parses the rows of `text` into `finds` and `miners`, in the order of the file.
    fn add_rows(&mut self, text: &str) -> Result<(), LineError> {
        let (table, [_, miner_column]) = Table::find(text, [&[TIME], &[MINER]])?;
        let [found_at, start] = Column::find(&table, [(TIME, Kind::Time), (START, Kind::Time)])?
            .map(|column| column.with_default_unit(&table));
        // A row that starts with `#` need not be a comment, because a miner's name can start with
        // `#` too. The row counts as data if its time starts with a digit.
        let is_data = |row: &StringRecord| {
            found_at.text(row).is_some_and(|time| time.starts_with(|c: char| c.is_ascii_digit()))
        };
        self.header_line = table.line;

        let hasher = RandomState::new();
        for row in table.body(is_data) {
            let (line, row) = row?;
            if self.finds.len() == MAX_FINDS {
                return Err((line, format!("a file can have at most {MAX_FINDS} finds")));
            }
            let time = time_since_start(&row, &found_at, &start).map_err(|error| (line, error))?;
            let miner_cell = row.get(miner_column).unwrap_or_default();
            let miner = self.miners.entry(miner_cell.trim().to_owned());
            self.finds.push(Find {
                time,
                miner: miner.index(),
                row_hash: hasher.hash_one(row.as_slice()),
            });
            miner.or_insert(line);
        }
        if self.finds.is_empty() {
            return Err((table.line, "there are no finds below the header".to_owned()));
        }
        Ok(())
    }

    pub(super) const fn count(&self) -> u32 {
        self.finds.len() as u32
    }

    /// Identifies the finds, whatever the form of the file.
    pub(super) fn digest(&self) -> String {
        let mut bytes = Vec::new();
        for Find { time, miner, .. } in &self.finds {
            bytes.extend((time.as_micros() as u64).to_le_bytes());
            bytes.extend(self.miners.keys()[*miner].bytes().chain([b'\n']));
        }
        digest(bytes)
    }

    /// Returns the node number of each of `self.miners`. The file gives a miner by name or by
    /// number, and numbers its nodes as the scenario's graph files do.
    fn nodes(&self, scenario: &Scenario) -> Result<Vec<usize>, LabError> {
        let names = NodeNames::of(&scenario.config)?;
        let numbers = scenario.inputs.numbers;
        let node_of = |text: &str| names.named(text).or_else(|| numbers.node(whole(text)?, &names));
        let resolve = |(miner, line): (&String, &u64)| {
            // Quarry's own files have a `'` before a name that starts like a formula.
            let unguarded = clean(miner).strip_prefix('\'').unwrap_or(miner);
            let composed: String = clean(miner).nfc().collect();
            let spellings = [miner, clean(miner), unguarded, &composed];
            spellings
                .into_iter()
                .find_map(node_of)
                .ok_or_else(|| self.error((*line, unknown_miner(miner, &names))))
        };
        self.miners.iter().map(resolve).collect()
    }

    /// Checks the miners and the origin of the times against a scenario.
    pub(super) fn check(&self, scenario: &Scenario) -> Result<(), LabError> {
        self.nodes(scenario)?;
        let first = self.finds[0].time;
        let last = self.finds[self.finds.len() - 1].time;
        let block_time = scenario.config.block_time.unwrap_or(Duration::from_secs(1));
        let interval = ((last - first) / self.count()).max(block_time);
        if first / LATE_START <= interval {
            return Ok(());
        }
        let message = format!(
            "the first find is at {} s, and that wait would count in the mean interval and in all \
             rates; {TIME} counts from the start of the scenario",
            first.as_secs_f64()
        );
        Err(self.error((self.header_line, message)))
    }

    /// Returns the finds, with each miner resolved to a node of `scenario`.
    pub(super) fn for_scenario(&self, scenario: &Scenario) -> Result<Arc<[GivenFind]>, LabError> {
        let nodes = self.nodes(scenario)?;
        let given = |find: &Find| GivenFind { time: find.time, miner: nodes[find.miner] };
        Ok(self.finds.iter().map(given).collect())
    }
}

/// Returns the time of a row's find on the clock of the simulator, which counts microseconds.
fn time_since_start(
    row: &StringRecord,
    found_at: &Column,
    start: &Column,
) -> Result<Duration, String> {
    let time = found_at.duration(row)?.filter(|time| *time <= MAX_TIME);
    let time = time.ok_or_else(|| found_at.invalid(row))?;
    let start = start.duration(row)?.unwrap_or_default();
    let time = time.checked_sub(start).ok_or_else(|| format!("{TIME} is before {START}"))?;
    Ok(Duration::from_micros(((time.as_nanos() + 500) / 1_000) as u64))
}

/// Returns the error message for a miner that is none of the nodes.
fn unknown_miner(miner: &str, names: &NodeNames) -> String {
    let examples = names.iter().take(EXAMPLE_NAMES).join(", ");
    let more = if names.len() > EXAMPLE_NAMES { ", …" } else { "" };
    format!(
        "unknown miner {}: expected the number or the name of one of the {} ({examples}{more})",
        shown(miner),
        format::count(names.len(), "node")
    )
}

#[cfg(test)]
mod tests {
    use quarry_sim::model::config::BackendKind;
    use quarry_sim::scenario::Source;

    use super::*;

    fn scenario(text: &str) -> Scenario {
        let source =
            Source { name: "test".to_owned(), text: format!("end.blocks = 1\n{text}").into() };
        Scenario::from_source(&source, &[], &[], BackendKind::Simulator).unwrap()
    }

    #[test]
    fn miner_has_the_number_of_the_graph_and_a_doubt_is_rejected() {
        let graph = tempfile::NamedTempFile::new().unwrap();
        fs::write(&graph, "0 1\n1 2").unwrap();
        let scenario = scenario(&format!("network.links = {:?}", graph.path()));
        let first_miner = |text: String| {
            let file = FindsFile::parse(String::new(), &text)?;
            file.check(&scenario)?;
            let miner = file.for_scenario(&scenario)?[0].miner;
            Ok::<_, LabError>(format!("found by {}", scenario.config.nodes[miner - 1].name))
        };
        for (more_columns, rows, expected) in [
            ("", "1,0\n2,1", "found by n0"),
            ("", "1,n1\n1,n2", "found by n1"),
            ("", "1,1", "found by n1"),
            ("", "1,1\n2,3", "line 3: unknown miner \"3\""),
            ("", "1,0\n1,1\n1,0", "rows at 1 s are the same"),
            (",hash", "1,0,aa\n1,0,bb", "found by n0"),
            ("", "30,0\n31,0", "found by n0"),
            ("", "40,0\n41,0", "counts from the start"),
            (",mining_started", "40,0,39\n41,0,39", "found by n0"),
            (",mining_started", "1,0,39", "found_at is before mining_started"),
            (",hash", "1700000000,0,aa\n1700000600,0,bb", "counts from the start"),
        ] {
            let found = first_miner(format!("found_at,miner{more_columns}\n{rows}"));
            let found = found.unwrap_or_else(|error| error.to_string());
            assert!(found.contains(expected), "{rows}: {found}");
        }
    }

    /// The finds as `microseconds:miner`, or the error.
    fn read(bytes: impl AsRef<[u8]>) -> String {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("finds.csv");
        fs::write(&path, bytes).unwrap();
        let scenario = scenario("node = [{ name = 'alice' }, { name = '=bob' }, { name = '#c' }]");
        let text = |find: &GivenFind| format!("{}:{}", find.time.as_micros(), find.miner);
        match FindsFile::read(&path).and_then(|file| file.for_scenario(&scenario)) {
            Ok(finds) => Vec::from_iter(finds.iter().map(text)).join(" "),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn every_form_of_a_spreadsheet_gives_the_same_finds() {
        let plain = "found_at,miner\n0.5,alice\n1234.000001,=bob\n";
        let utf16 = format!("\u{feff}{}", plain.replace(',', "\t"));
        let utf16 = Vec::from_iter(utf16.encode_utf16().flat_map(u16::to_le_bytes));
        let expected = "500000:1 1234000001:2";
        assert_eq!(read(utf16), expected);
        for text in [
            plain,
            &format!("\u{feff}{}", plain.replace('\n', "\r\n")),
            &plain.replace('\n', "\r"),
            "found_at;miner\n0,5;1\n1234,000001;2",
            "found_at;miner\n0.5;1.0\n1234.000001;2,00",
            "sep=;\nfound_at;miner\n0,5;ALICE\n1.234,000001;\"'=bob\"\n",
            "sep=:\nfound_at:miner\n5E-01:1\n1\u{a0}234.000001:2\n",
            "Finds,,\n\n Miner , x, Found At,\n\n2,\"a\nb\",\"1,234.000001\"\n,,\n \
             \"alice\" ,, .5 ,,\n",
            "\"found_at\",\"miner\"\n\"0,5\",\"1\"\n# note\n\"1234,000001\",\"2\"\n",
            "Found at (ms),Miner\n500,1\n1234000.001,2",
            "found_at_s,miner\n500 ms,1\n0:20:34.000001,2",
            "Finds of a run with 50 ms\nfound_at,miner\n0.5,1\n1234.000001,2",
            "```csv\nfound_at,miner\nµs,\n500000,1\n1234000001,2\n```",
            "miner,found_at,stale,mining_started\n1,0.812345,False,0.312345\n2,1234.312346,1,0.312345",
        ] {
            assert_eq!(read(text), expected, "{text}");
        }
    }

    #[test]
    fn time_with_three_decimals_is_read_as_the_other_times_or_the_delimiter_say() {
        assert_eq!(read("found_at,miner\n1.234,1"), "1234000:1");
        assert_eq!(read("found_at;miner\n1,234;1"), "1234000:1");
        assert_eq!(read("found_at;miner\n1.234;1\n0.5;2"), "500000:2 1234000:1");
        assert_eq!(read("found_at;miner\n1.234;1\n0,5;2"), "500000:2 1234000000:1");
    }

    #[test]
    fn simultaneous_finds_keep_the_order_of_their_rows() {
        assert_eq!(read("miner,found_at\n#c,1\n1,1\n2,0"), "0:2 1000000:3 1000000:1");
    }

    #[test]
    fn oversized_row_is_rejected_even_if_its_lines_are_short() {
        for cell in ["1,1,", "\"\n\","] {
            let error = read(format!("found_at,miner\n1,1\n{}", cell.repeat(2_100_000)));
            assert!(error.contains("line 3: the row has more than"), "{error}");
        }
    }

    #[test]
    fn mistake_is_reported_with_its_line() {
        for (text, expected) in [
            ("", "line 1: the file has no header"),
            ("\ntime,miner\n1,1", "line 2: the header has no column found_at"),
            ("found_at;node\n1;1", "line 1: the header has no column miner"),
            ("found_at,miner,miner\n1,1,2", "line 1: the header has found_at or miner twice"),
            ("found_at,miner\n", "line 1: there are no finds"),
            ("found_at,miner\n1,1\n\n\n2,carol", "line 5: unknown miner \"carol\""),
            ("found_at,miner\r\n1,4", "line 2: unknown miner \"4\""),
            ("found_at,miner\n1,0", "line 2: unknown miner \"0\""),
            ("found_at,miner\n1", "line 2: unknown miner \"\""),
            ("found_at,miner\n-1,1", "line 2: invalid found_at \"-1\""),
            ("found_at,miner\n1,1\n#N/A,2", "line 3: invalid found_at \"#N/A\""),
            ("found_at;miner\n#NV;2", "line 2: invalid found_at"),
            ("found_at,miner\n#DIV/0!,", "line 2: invalid found_at"),
            ("found_at,miner\n#####,1", "line 2: invalid found_at"),
            ("miner,found_at\n#c,#ЗНАЧ!", "line 2: invalid found_at"),
            ("found_at,miner\n#TODO\n#0,1\n# A, B\n####", "there are no finds"),
            ("found_at,miner\nNaN,1", "line 2: invalid found_at"),
            ("found_at,miner\n1e13,1", "line 2: invalid found_at"),
            ("In minutes since the start\nfound_at,miner\n5,1", "has no unit"),
            ("Times in ms\nfound_at,miner\n500,1", "line 3: the found_at \"500\" has no unit"),
            ("found_at_s,miner\nms,\n500,1", "another unit in the row below"),
            ("found_at,miner\n,1", "line 2: invalid found_at"),
            ("found_at;miner\n0,5;1\n1.5;1", "line 3: invalid found_at \"1.5\""),
            ("found_at;miner\n1.234;1", "line 2: \"1.234\" can have decimals"),
            ("found_at,miner\n1,2,alice", "line 2: the row has more cells"),
            ("found_at,miner,x\n1,1,\"a\n2,1,b", "line 2: a quotation mark is not closed"),
        ] {
            let error = read(text);
            assert!(error.contains(expected), "{text}: {error}");
        }
    }
}
