//! Reads passphrases, RPC passwords and recovery phrases from a file, the environment or the
//! terminal. There are no flags for secrets, because other users can read a process's command line.

use std::env;
use std::fmt;
use std::fs;
use std::io::{self, IsTerminal, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use crossterm::terminal::{disable_raw_mode, enable_raw_mode};
use quarry_core::util::input::{self, BOM};
use zeroize::Zeroizing;

use super::phrase_prompt::{self, CTRL_C, INTERRUPTED, MAX_PHRASE_BYTES, TERMINAL};
use super::screen::is_foreground;
use crate::cli::error::{CliError, CliResult, Context as _};

/// Environment variable with the wallet passphrase.
const VARIABLE: &str = "QUARRY_PASSPHRASE";
/// Environment variable with the password for `rpc --connect`.
const PASSWORD_VARIABLE: &str = "QUARRY_RPC_PASSWORD";

/// Maximum size of a passphrase or password file.
const MAX_FILE_BYTES: u64 = 64 << 10;

/// Set once the terminal's input may hold a secret; see [`discard_typed_secrets`].
static EXPECTS_SECRET: AtomicBool = AtomicBool::new(false);

/// A secret string that is zeroized when dropped.
pub(crate) type Secret = Zeroizing<String>;

/// Provides the wallet passphrase from a file, the environment or a prompt, in that order.
pub(crate) struct PassphraseSource {
    file: Option<PathBuf>,
    /// The file's first line, once read. A pipe cannot be read twice.
    line: OnceLock<Secret>,
}

impl fmt::Debug for PassphraseSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PassphraseSource").field("file", &self.file).finish_non_exhaustive()
    }
}

impl PassphraseSource {
    /// `file` is the value of `--passphrase-file`. If given, it must exist, even if the wallet
    /// turns out to be unencrypted.
    pub(crate) fn new(file: Option<PathBuf>) -> CliResult<Self> {
        let file = file.filter(|path| !path.as_os_str().is_empty());
        if let Some(path) = &file {
            fs::metadata(path)
                .or_fail_to(format!("find the passphrase file {}", path.display()))?;
        }
        Ok(Self { file, line: OnceLock::new() })
    }

    /// Returns true if the passphrase file is standard input.
    pub(crate) fn is_stdin(&self) -> bool {
        let names = ["/dev/stdin", "/dev/fd/0"].map(Path::new);
        self.file.as_deref().is_some_and(|file| names.contains(&file))
    }

    /// Returns the passphrase for a new wallet from the file or the environment, without prompting.
    pub(crate) fn given(&self) -> CliResult<Option<Secret>> {
        // An empty variable from a Windows file still has its carriage return.
        let is_set = |text: &Secret| self.file.is_some() || !input::secret(text).is_empty();
        Ok(self.read()?.filter(is_set))
    }

    /// Reads the file or else the variable. A stray line ending is not removed here: older releases
    /// included it in the passphrase, so the wallet needs it to open the files that they encrypted.
    fn read(&self) -> CliResult<Option<Secret>> {
        let Some(path) = &self.file else {
            return variable(VARIABLE);
        };
        if self.line.get().is_none() {
            let _ = self.line.set(first_line(path, "passphrase")?);
        }
        Ok(self.line.get().cloned())
    }

    /// Returns the passphrase of an existing wallet, prompting for it if necessary.
    pub(crate) fn existing(&self) -> CliResult<Secret> {
        if let Some(given) = self.read()? {
            return Ok(given);
        }
        if !io::stdin().is_terminal() {
            return Err(CliError::Failure(format!(
                "the wallet is encrypted: provide its passphrase with --passphrase-file FILE or \
                 {VARIABLE}"
            )));
        }
        prompt_secret("Passphrase: ")
    }

    /// Returns the passphrase for a new wallet, prompting for it twice if necessary.
    pub(crate) fn new_passphrase(&self) -> CliResult<Secret> {
        if let Some(given) = self.given()? {
            return Ok(given);
        }
        self.prompt_new(&format!("provide it with --passphrase-file FILE or {VARIABLE}"))
    }

    /// Prompts twice for a new passphrase, ignoring the file and the environment. `otherwise` is
    /// the remedy to report if there is no terminal.
    pub(crate) fn prompt_new(&self, otherwise: &str) -> CliResult<Secret> {
        if !io::stdin().is_terminal() {
            return Err(CliError::Failure(format!(
                "cannot prompt for a new passphrase without a terminal: {otherwise}"
            )));
        }
        let first = prompt_secret("New passphrase: ")?;
        let again = prompt_secret("Repeat passphrase: ")?;
        if first != again {
            return Err(CliError::failure("the passphrases do not match; nothing was changed"));
        }
        Ok(first)
    }
}

/// Reads the first line of a file or a pipe, such as `/dev/stdin` or the shell's `<(command)`.
fn first_line(path: &Path, what: &str) -> CliResult<Secret> {
    let action = format!("read the {what} file {}", path.display());
    let file = fs::File::open(path).or_fail_to(&action)?;
    if file.is_terminal() {
        return prompt_secret(&format!("Enter the {what}: "));
    }
    let text = input::read_stream(file, MAX_FILE_BYTES).or_fail_to(action)?;
    let line = text.lines().next().unwrap_or_default();
    Ok(Zeroizing::new(line.to_owned()))
}

/// Reads a secret from the environment. An empty value counts as unset, because Docker Compose
/// files often set empty variables.
fn variable(name: &str) -> CliResult<Option<Secret>> {
    let Ok(text) = env::var_os(name).unwrap_or_default().into_string() else {
        // The error must not repeat the value.
        return Err(CliError::Usage(format!("{name} is not valid UTF-8; convert its value")));
    };
    let text = Zeroizing::new(text);
    // `$(cat FILE)` keeps the file's byte order mark.
    let text = text.strip_prefix(BOM).unwrap_or(&text);
    Ok((!text.is_empty()).then(|| Zeroizing::new(text.to_owned())))
}

/// Returns the RPC password of `user` from `file`, the environment or a prompt, in that order.
pub(crate) fn rpc_password(file: Option<&Path>, user: &str) -> CliResult<Secret> {
    if let Some(path) = file {
        return first_line(path, "password");
    }
    if let Some(given) = variable(PASSWORD_VARIABLE)?
        && !input::secret(&given).is_empty()
    {
        return Ok(given);
    }
    if !io::stdin().is_terminal() {
        return Err(CliError::Failure(format!(
            "cannot prompt for the password of '{user}' without a terminal: provide it with \
             --password-file FILE or {PASSWORD_VARIABLE}"
        )));
    }
    prompt_secret(&format!("Password for {user}: "))
}

/// Notes that the user may type or paste a secret during this command.
pub(crate) fn expect_secret() {
    EXPECTS_SECRET.store(true, Ordering::Relaxed);
}

/// Discards unread terminal input if a secret was expected. The shell would run the rest of a
/// pasted secret as commands, and save it in its history.
pub(crate) fn discard_typed_secrets() {
    if EXPECTS_SECRET.load(Ordering::Relaxed) && is_foreground(io::stdin()) {
        // A signal may have ended the command while another thread was at a prompt.
        let _ = disable_raw_mode();
        // This fails only without a terminal.
        let _ = rustix::termios::tcflush(io::stdin(), rustix::termios::QueueSelector::IFlush);
    }
}

fn prompt_secret(prompt: &str) -> CliResult<Secret> {
    expect_secret();
    match read_hidden(prompt) {
        Err(error) if error.kind() == INTERRUPTED => Err(interrupt()),
        text => text.map(Zeroizing::new).or_fail_to("prompt for a passphrase"),
    }
}

/// A terminal whose reads fail with [`INTERRUPTED`] at Ctrl-C. rpassword would let that key
/// terminate the process before the terminal mode is restored.
struct InterruptibleTerminal(fs::File);

impl Read for InterruptibleTerminal {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.0.read(buffer)?;
        if buffer[..count].contains(&CTRL_C) {
            return Err(INTERRUPTED.into());
        }
        Ok(count)
    }
}

/// Reads a line from the terminal without echo.
fn read_hidden(prompt: &str) -> io::Result<String> {
    let terminal = InterruptibleTerminal(fs::File::open(TERMINAL)?);
    let config = rpassword::ConfigBuilder::new().input_reader(terminal);
    enable_raw_mode()?;
    let text = rpassword::prompt_password_with_config(prompt, config.build());
    disable_raw_mode()?;
    // The newline was not echoed either.
    fs::File::options().write(true).open(TERMINAL)?.write_all(b"\n")?;
    text
}

/// Sends SIGINT to our process group, as the terminal does for Ctrl-C, so that a calling script is
/// interrupted too.
fn interrupt() -> CliError {
    let _ = rustix::process::kill_current_process_group(rustix::process::Signal::INT);
    CliError::failure("interrupted")
}

/// Reads a recovery phrase from a prompt without echo, or from piped standard input.
pub(crate) fn recovery_phrase() -> CliResult<Secret> {
    const PROMPT: &str = "Recovery phrase (hidden): ";
    if !io::stdin().is_terminal() {
        return input::read_stream(io::stdin(), MAX_PHRASE_BYTES)
            .or_fail_to("read the recovery phrase from standard input");
    }
    match phrase_prompt::read(PROMPT) {
        Err(error) if error.kind() == INTERRUPTED => Err(interrupt()),
        phrase => phrase.or_fail_to("prompt for the recovery phrase"),
    }
}
