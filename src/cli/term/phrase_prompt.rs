//! The hidden prompt for a recovery phrase, which may be typed or pasted on any number of lines.
//!
//! A checksum cannot tell where a phrase ends: the first half of one 24-word phrase in 16 is a
//! valid 12-word phrase. So the prompt reads for as long as input keeps arriving, and asks when in
//! doubt.

use std::fs::File;
use std::io::{self, Read, Write};

use quarry_core::util::input;
use rustix::termios::{
    LocalModes, OptionalActions, SpecialCodeIndex, Termios, tcgetattr, tcsetattr,
};
use zeroize::Zeroizing;

/// The controlling terminal, which prompts use even if the standard streams are redirected.
pub(super) const TERMINAL: &str = "/dev/tty";
/// The error kind that stands for Ctrl-C at a prompt. It is not `Interrupted`, after which readers
/// retry.
pub(super) const INTERRUPTED: io::ErrorKind = io::ErrorKind::ConnectionAborted;
/// Maximum input size for a recovery phrase. The longest phrase, 24 words of 8 letters, has 215
/// bytes.
pub(super) const MAX_PHRASE_BYTES: u64 = 4096;
/// The silence that ends a paste, in tenths of a second.
const PAUSE: u8 = 4;
/// The lengths of BIP39 phrases, in words.
const LENGTHS: [usize; 5] = [12, 15, 18, 21, 24];

pub(super) const CTRL_C: u8 = 0x03;
const CTRL_D: u8 = 0x04;
const BACKSPACE: u8 = 0x08;
const CTRL_U: u8 = 0x15;
const DELETE: u8 = 0x7f;

/// The terminal, without echo and line editing until this is dropped.
struct Hidden {
    terminal: File,
    /// The terminal's original mode, which is restored on drop.
    usual: Termios,
}

impl Hidden {
    fn open() -> io::Result<Self> {
        let terminal = File::options().read(true).write(true).open(TERMINAL)?;
        let usual = tcgetattr(&terminal)?;
        let mut hidden = usual.clone();
        hidden.local_modes -= LocalModes::ECHO | LocalModes::ICANON | LocalModes::ISIG;
        hidden.special_codes[SpecialCodeIndex::VMIN] = 0;
        hidden.special_codes[SpecialCodeIndex::VTIME] = PAUSE;
        tcsetattr(&terminal, OptionalActions::Now, &hidden)?;
        Ok(Self { terminal, usual })
    }

    /// Returns the next byte, or `None` after a pause.
    fn next_byte(&mut self) -> io::Result<Option<u8>> {
        let mut byte = [0];
        if self.terminal.read(&mut byte)? == 1 {
            return Ok(Some(byte[0]));
        }
        // A closed terminal also reads as empty, but this call fails on it.
        tcgetattr(&self.terminal)?;
        Ok(None)
    }
}

impl Drop for Hidden {
    fn drop(&mut self) {
        // `Flush` discards unread input. These calls fail only if the terminal is gone.
        let _ = tcsetattr(&self.terminal, OptionalActions::Flush, &self.usual);
        let _ = self.terminal.write_all(b"\n");
    }
}

/// Prompts for a phrase. Ctrl-C gives an error of the kind [`INTERRUPTED`].
pub(super) fn read(prompt: &str) -> io::Result<Zeroizing<String>> {
    let mut hidden = Hidden::open()?;
    hidden.terminal.write_all(prompt.as_bytes())?;
    let limit = usize::try_from(MAX_PHRASE_BYTES).map_err(io::Error::other)?;
    let mut typed = Zeroizing::new(Vec::with_capacity(limit));
    // The number of words when more were last requested.
    let mut asked_at = None;
    // Whether the last byte has ended a line.
    let mut is_entered = false;
    loop {
        match hidden.next_byte()? {
            Some(CTRL_C) => return Err(INTERRUPTED.into()),
            Some(CTRL_D) => break,
            Some(CTRL_U) => erase_while(&mut typed, |_| true),
            Some(BACKSPACE | DELETE) => {
                erase_while(&mut typed, is_utf8_continuation);
                typed.pop_if(|byte| *byte != b'\n');
            }
            // Excess input is read too, so that it does not reach the shell.
            Some(byte) => {
                is_entered = matches!(byte, b'\n' | b'\r');
                if typed.len() < limit {
                    typed.push(if is_entered { b'\n' } else { byte });
                }
            }
            None if is_entered => {
                let words = count_words(&input::decode_text(&typed)?);
                if is_complete(words, asked_at) {
                    break;
                }
                asked_at = Some(words);
                is_entered = false;
                write!(
                    hidden.terminal,
                    "\nWords so far: {words}. Enter more, or an empty line to finish: "
                )?;
            }
            None => {}
        }
    }
    input::decode_text(&typed)
}

/// Erases bytes from the end of the current line.
fn erase_while(typed: &mut Vec<u8>, matches: impl Fn(u8) -> bool) {
    while typed.pop_if(|byte| *byte != b'\n' && matches(*byte)).is_some() {}
}

const fn is_utf8_continuation(byte: u8) -> bool {
    byte & 0xc0 == 0x80
}

fn count_words(text: &str) -> usize {
    text.split(|c: char| !c.is_alphanumeric())
        .filter(|token| token.contains(char::is_alphabetic))
        .count()
}

/// Decides whether the phrase has ended, when the input pauses after a line. `asked_at` is the
/// number of words at which the prompt last asked for more, if it has. A phrase that is entered in
/// parts ends only with an empty line or at the maximum length.
fn is_complete(words: usize, asked_at: Option<usize>) -> bool {
    let [.., longest] = LENGTHS;
    match asked_at {
        _ if words >= longest => true,
        Some(earlier_words) => words == earlier_words,
        None => LENGTHS.contains(&words),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn phrase_entered_in_parts_does_not_end_at_twelve_words() {
        assert!(is_complete(12, None) && !is_complete(1, None) && !is_complete(13, None));
        assert!(!is_complete(12, Some(11)) && is_complete(12, Some(12)));
        assert!(is_complete(24, Some(23)));
        assert_eq!(count_words("1. legal,\n2)winner 3thank"), 3);
    }
}
