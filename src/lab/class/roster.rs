//! The roster: the list of a class's students, which is stored in `class.json`.
//!
//! Each student has a *seat* in it. A student joins with the class's *code*, and the browser then
//! identifies itself with a secret *token*.

use std::path::{Path, PathBuf};
use std::{fs, io};

use quarry_core::os::files::{Readers, write_atomic};
use quarry_core::primitives::{PubkeyHash, sha256};
use quarry_sim::error::LabError;
use quarry_sim::model::status::{Answer, CompletedTask};
use serde::{Deserialize, Serialize};
use unicode_normalization::UnicodeNormalization;

use super::names::look_alike;
use crate::directory::Lab;
use crate::nodes::SignedTransaction;

/// The version of the file's format.
const VERSION: u32 = 1;
/// The characters of a code. They cannot be mistaken for each other, and spell no word.
const ALPHABET: &[u8; 24] = b"34679BCDFGHJKMNPQRTVWXYZ";
/// There are 190 million codes of this length.
const CODE_LENGTH: usize = 6;

/// Everything that is stored about one student.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Seat {
    pub(super) name: String,
    /// The SHA-256 of the student's token, in hex. A released seat has none.
    pub(super) token_hash: Option<String>,
    /// The hash of the token that a returning student has replaced.
    pub(super) replaced_hash: Option<String>,
    pub(super) removed: bool,
    pub(super) may_mine: bool,
    /// The address of the student's wallet in the class network.
    pub(super) address: Option<PubkeyHash>,
    /// Whether the first coins have been signed. Version 0.2.0 stored only this, and no `gifts`.
    pub(super) funded: bool,
    /// The transactions with the first coins. All but the last have become invalid.
    #[serde(default)]
    pub(super) gifts: Vec<SignedTransaction>,
    /// The blocks that the student has mined. This count, the next two and the balance are copied
    /// from the chain, and are stored for the times when the class network is not running.
    pub(super) blocks: u64,
    pub(super) payments_sent: u64,
    pub(super) payments_received: u64,
    /// The balance in satoshis, confirmed or not.
    pub(super) balance: u64,
    pub(super) tasks: Vec<CompletedTask>,
    #[serde(default)]
    pub(super) answers: Vec<Answer>,
}

/// The contents of `class.json`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Roster {
    /// The version of the format.
    quarry_class: u32,
    /// The code with which students join.
    pub(super) code: String,
    /// Whether the class is closed to new students.
    pub(super) locked: bool,
    /// Whether students may double-spend and leave the network.
    pub(super) attacks: bool,
    /// Whether the teacher has lifted the limits for each IP address.
    #[serde(default)]
    pub(super) shares_addresses: bool,
    /// All seats, including those of removed students. A student's ID is the position here, counted
    /// from 1. The ID names the directory of the student's node, so a seat is never deleted.
    seats: Vec<Seat>,
}

pub(super) fn random_bytes<const N: usize>() -> Result<[u8; N], LabError> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes)
        .map_err(io::Error::other)
        .map_err(LabError::io("generate a token"))?;
    Ok(bytes)
}

/// Returns a new secret of 128 bits, in hexadecimal.
pub(crate) fn random_token() -> Result<String, LabError> {
    random_bytes::<16>().map(hex::encode)
}

/// Returns a token as the roster stores it.
pub(super) fn hash(token: &str) -> String {
    hex::encode(sha256(token.as_bytes()))
}

/// Returns true if the lab has a `class.json` that Quarry wrote.
pub(crate) fn has_roster(lab: &Lab) -> bool {
    fs::read(lab.roster_file()).is_ok_and(|bytes| bytes.starts_with(br#"{"quarry_class":"#))
}

/// Fails if a roster exists that cannot be read.
pub(crate) fn check_roster(lab: &Lab) -> Result<(), LabError> {
    Roster::load(&lab.roster_file()).map(drop)
}

/// Renames the roster of a class whose nodes have been deleted, and returns its new path. No earlier
/// backup is replaced, so a repeated reset loses nothing more.
pub(crate) fn retire_roster(lab: &Lab) -> Result<Option<PathBuf>, LabError> {
    if !has_roster(lab) {
        return Ok(None);
    }
    let path = lab.roster_file();
    let backup = (1..=u64::MAX)
        .map(|number| path.with_extension(format!("backup-{number}.json")))
        .find(|backup| backup.symlink_metadata().is_err())
        .expect("a directory has fewer than 2^64 entries");
    fs::rename(&path, &backup).map_err(LabError::file("rename", &path))?;
    Ok(Some(backup))
}

/// Returns the highest ID in any backup. A new seat gets a higher ID, so that a restored student never
/// gets the wallet of another.
pub(super) fn last_retired_id(lab: &Lab) -> usize {
    // A backup that cannot be read cannot be restored either, so it is skipped.
    let entries = fs::read_dir(lab.home()).into_iter().flatten().flatten();
    entries
        .filter(|entry| entry.file_name().to_string_lossy().starts_with("class.backup-"))
        .filter_map(|entry| Some(Roster::load(&entry.path()).ok()?.seats.len()))
        .max()
        .unwrap_or(0)
}

/// Identifies the question of an answer.
pub(super) fn question_of(answer: &Answer) -> (&str, &str) {
    // An edit of the lesson can move a question to another step.
    (&answer.lesson, &answer.question)
}

/// Whether `task` is the one that `recorded` describes. A record without a number matches by the
/// lesson's name and the task's title alone.
fn is_same_task(recorded: &CompletedTask, task: &CompletedTask) -> bool {
    let has_same_names = recorded.lesson == task.lesson && recorded.title == task.title;
    let has_same_position =
        recorded.number == task.number && recorded.lesson_title == task.lesson_title;
    has_same_names && (recorded.number.is_none() || has_same_position)
}

impl Seat {
    /// Records an answer, in place of an earlier one to the same question.
    pub(super) fn answer(&mut self, answer: Answer) {
        self.answers.retain(|old| question_of(old) != question_of(&answer));
        self.answers.push(answer);
    }

    /// Records the address of the student's wallet. A wallet that replaces a lost one gets the first
    /// coins again.
    pub(super) fn set_address(&mut self, address: PubkeyHash) {
        if self.address.is_some_and(|old| old != address) {
            self.funded = false;
            self.gifts.clear();
        }
        self.address = Some(address);
    }

    /// Whether the first coins have been signed, but the roster lacks their transaction.
    pub(super) const fn has_unknown_gift(&self) -> bool {
        self.funded && self.gifts.is_empty()
    }

    /// Records a task, unless the student has completed it before.
    pub(super) fn complete(&mut self, task: CompletedTask) {
        match self.tasks.iter_mut().find(|old| is_same_task(old, &task)) {
            Some(old) => *old = CompletedTask { done_at: old.done_at, ..task },
            None => self.tasks.push(task),
        }
    }
}

/// Returns the letters and digits of a typed code, in upper case.
fn code_letters(typed: &str) -> impl Iterator<Item = char> {
    typed.nfkc().filter(|c| c.is_alphanumeric()).map(|c| c.to_ascii_uppercase())
}

impl Roster {
    /// Reads the roster, or creates one with a new code if the file does not exist.
    pub(super) fn load(path: &Path) -> Result<Self, LabError> {
        let bytes = match fs::read(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Self::new(),
            read => read.map_err(LabError::file("read", path))?,
        };
        let reason = match serde_json::from_slice::<Self>(&bytes) {
            Ok(roster) if roster.quarry_class == VERSION => return Ok(roster),
            Ok(roster) => format!("a later Quarry wrote it, in version {}", roster.quarry_class),
            Err(error) => error.to_string(),
        };
        Err(LabError::invalid(format!(
            "{} is not a class roster that this Quarry can read ({reason}); restore the file, or \
             move it away and start a new class with --fresh",
            path.display()
        )))
    }

    pub(super) fn new() -> Result<Self, LabError> {
        let letter = |byte: u8| char::from(ALPHABET[usize::from(byte) % ALPHABET.len()]);
        Ok(Self {
            quarry_class: VERSION,
            code: random_bytes::<CODE_LENGTH>()?.into_iter().map(letter).collect(),
            locked: false,
            attacks: false,
            shares_addresses: false,
            seats: Vec::new(),
        })
    }

    /// Writes the file, which only the user can read because it holds the code.
    pub(super) fn save(&self, path: &Path) -> Result<(), LabError> {
        serde_json::to_vec(self)
            .map_err(io::Error::other)
            .and_then(|bytes| write_atomic(path, &bytes, Readers::Owner))
            .map_err(LabError::file("write", path))
    }

    /// Whether `typed` is the class's code. Case, spaces and dashes do not matter.
    pub(super) fn has_code(&self, typed: &str) -> bool {
        code_letters(typed).eq(self.code.chars())
    }

    /// Whether `typed` has as many letters as the code. A token has more.
    pub(super) fn may_be_code(&self, typed: &str) -> bool {
        code_letters(typed).count() == self.code.chars().count()
    }

    pub(super) fn seat(&self, id: usize) -> &Seat {
        &self.seats[id - 1]
    }

    pub(super) fn seat_mut(&mut self, id: usize) -> &mut Seat {
        &mut self.seats[id - 1]
    }

    /// The students who have not been removed, with their IDs.
    pub(super) fn present(&self) -> impl Iterator<Item = (usize, &Seat)> {
        (1..).zip(&self.seats).filter(|(_, seat)| !seat.removed)
    }

    /// Returns the ID of the student who has this name, or one that looks like it.
    pub(super) fn with_name(&self, name: &str) -> Option<usize> {
        // Version 0.2.0 admitted names that look alike, so an exact match has priority.
        self.present()
            .filter(|(_, seat)| look_alike(&seat.name, name))
            .min_by_key(|(_, seat)| seat.name != name)
            .map(|(id, _)| id)
    }

    /// Returns the ID of the student who has this token, even if that student has been removed.
    pub(super) fn with_token(&self, token: &str) -> Option<usize> {
        let hash = Some(hash(token));
        let index = self.seats.iter().position(|seat| seat.token_hash == hash)?;
        Some(index + 1)
    }

    /// Adds a seat, and returns its ID. Skips each ID that `is_used` already, as happens after the
    /// roster was lost or restored.
    pub(super) fn add(&mut self, name: String, is_used: impl Fn(usize) -> bool) -> usize {
        while is_used(self.seats.len() + 1) {
            self.seats.push(Seat { removed: true, ..Seat::default() });
        }
        self.seats.push(Seat { name, may_mine: true, ..Seat::default() });
        self.seats.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_task_is_recorded_once_also_beside_a_record_without_a_number() {
        let mut seat = Seat::default();
        for (done_at, number) in (0..).zip([None, Some(1), Some(2), Some(1), Some(2)]) {
            let [lesson, title] = ["fees", "Your turn"].map(str::to_owned);
            seat.complete(CompletedTask { lesson, title, done_at, number, lesson_title: None });
        }
        let recorded: Vec<_> = seat.tasks.iter().map(|task| (task.number, task.done_at)).collect();
        assert_eq!(recorded, [(Some(1), 0), (Some(2), 2)]);
    }

    #[test]
    fn answer_replaces_the_one_from_before_its_question_moved() {
        let mut seat = Seat::default();
        for (step, question) in [(1, "Why?"), (2, "How?"), (3, "Why?")] {
            let [lesson, question, choice] = ["own.toml", question, "A"].map(str::to_owned);
            seat.answer(Answer { lesson, step, question, choice, correct: None });
        }
        let steps: Vec<_> = seat.answers.iter().map(|answer| answer.step).collect();
        assert_eq!(steps, [2, 3]);
    }

    #[test]
    fn new_seat_does_not_get_the_node_of_a_student_whom_the_roster_lacks() {
        let mut roster = Roster::new().unwrap();
        assert_eq!(roster.add("Ada".to_owned(), |id| id < 3), 3);
        assert_eq!((roster.present().count(), roster.with_name("ADA")), (1, Some(3)));
    }

    #[test]
    fn version_1_opens_and_other_files_are_rejected_and_kept() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("class.json");
        let text = r#"{"quarry_class":1,"code":"BCDFGH","locked":true,"attacks":false,"seats":[
            {"name":"Ada","token_hash":null,"removed":false,"may_mine":true,"funded":true,
            "blocks":2,"payments_sent":3,"payments_received":4,"balance":5,
            "tasks":[{"lesson":"fees","title":"Pay","done_at":6}]}]}"#;
        fs::write(&path, text).unwrap();
        let roster = Roster::load(&path).unwrap();
        assert!(roster.has_code("bcd-fgh ") && !roster.has_code("BCDFG"));
        assert!(roster.may_be_code("x----------x-x-x-x-x") && !roster.may_be_code(&"a".repeat(32)));
        assert_eq!(roster.seat(1).tasks[0].done_at, 6);
        roster.save(&path).unwrap();
        assert_eq!(Roster::load(&path).unwrap(), roster);

        for other in [&text.replace("\":1,", "\":2,"), "{}", &text[..50]] {
            fs::write(&path, other).unwrap();
            let error = Roster::load(&path).unwrap_err().to_string();
            assert!(error.contains("is not a class roster"), "{error}");
            assert_eq!(fs::read_to_string(&path).unwrap(), other);
        }
    }
}
