//! Password authentication in the `USER:SALT$HASH` format of Bitcoin Core's `-rpcauth`.
//!
//! With `--rpc-auth`, the node receives only the salted hash, so the password never appears in its
//! files, arguments or environment.

use std::fmt;
use std::str::FromStr;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};
use hmac::{Hmac, KeyInit, Mac};
use quarry_core::util::input;
use sha2::Sha256;
use zeroize::Zeroizing;

/// Salt length in bytes, as in Bitcoin Core's `rpcauth.py`.
const SALT_LEN: usize = 16;
/// Entropy of a generated password, in bytes.
const PASSWORD_LEN: usize = 32;
/// Maximum length of a user name in bytes.
const MAX_NAME_LEN: usize = 64;

/// Whether other users of the host can learn a client's credentials.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Secrecy {
    /// The cookie, or a password of `--rpc-auth`.
    Secret,
    /// The password of `--rpc-password`, which other users can see or guess.
    Public,
}

/// An RPC user name with its salted password hash.
#[derive(Clone, PartialEq, Eq)]
pub struct RpcUser {
    name: String,
    salt: String,
    /// The HMAC-SHA256 of the password, keyed with `salt`.
    hash: [u8; 32],
    pub(super) secrecy: Secrecy,
}

/// Omits the salt and hash, which would let a reader of the log brute-force the password.
impl fmt::Debug for RpcUser {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RpcUser").field("name", &self.name).finish_non_exhaustive()
    }
}

/// A malformed `--rpc-auth` value. The message omits the input, which might be a password.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "expected USER:SALT$HASH, where HASH is 64 hex digits; generate one with `quarry rpc-auth USER`"
)]
pub struct UserError;

/// Why credentials could not be generated.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NewUserError {
    /// The user name is invalid.
    #[error(
        "invalid user name: expected 1 to 64 printable ASCII characters without spaces or colons"
    )]
    Name,
    /// The operating system's random number generator failed.
    #[error("system random number generator failed: {0}")]
    Random(String),
}

impl RpcUser {
    /// Creates a user with a random password, and returns both.
    ///
    /// # Errors
    /// [`NewUserError`].
    pub fn generate(name: &str) -> Result<(Self, Zeroizing<String>), NewUserError> {
        let password = Zeroizing::new(URL_SAFE.encode(random::<PASSWORD_LEN>()?.as_slice()));
        Ok((Self::with_password(name, &password)?, password))
    }

    /// Creates the user of `--rpc-password`, whose password other users of the host can see or
    /// guess.
    pub fn with_public_password(name: &str, password: &str) -> Result<Self, NewUserError> {
        Ok(Self { secrecy: Secrecy::Public, ..Self::with_password(name, password)? })
    }

    fn with_password(name: &str, password: &str) -> Result<Self, NewUserError> {
        if !is_valid_name(name) {
            return Err(NewUserError::Name);
        }
        let salt = hex::encode(random::<SALT_LEN>()?.as_slice());
        let hash = hasher(&salt, input::secret(password).as_bytes()).finalize().into_bytes();
        Ok(Self { name: name.to_owned(), hash: hash.into(), salt, secrecy: Secrecy::Secret })
    }

    /// Checks `user:password` credentials. The hash comparison is constant-time.
    pub(crate) fn accepts(&self, credentials: &[u8]) -> bool {
        let Some(colon) = credentials.iter().position(|byte| *byte == b':') else {
            return false;
        };
        let name = &credentials[..colon];
        let password = &credentials[colon + 1..];
        // A password that was read from a file may have a byte order mark or a line end.
        let trimmed = str::from_utf8(password).map(|text| input::secret(text).as_bytes());
        let is_correct = |password| hasher(&self.salt, password).verify_slice(&self.hash).is_ok();
        name == self.name.as_bytes() && (is_correct(password) || trimmed.is_ok_and(is_correct))
    }
}

/// Formats as `USER:SALT$HASH`, the form that [`FromStr`] parses.
impl fmt::Display for RpcUser {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}${}", self.name, self.salt, hex::encode(self.hash))
    }
}

impl FromStr for RpcUser {
    type Err = UserError;

    fn from_str(text: &str) -> Result<Self, UserError> {
        let (name, rest) = text.split_once(':').ok_or(UserError)?;
        let (salt, digits) = rest.split_once('$').ok_or(UserError)?;
        let mut hash = [0; 32];
        hex::decode_to_slice(digits, &mut hash).map_err(|_| UserError)?;
        if is_valid_name(name) && !salt.is_empty() {
            Ok(Self {
                name: name.to_owned(),
                salt: salt.to_owned(),
                hash,
                secrecy: Secrecy::Secret,
            })
        } else {
            Err(UserError)
        }
    }
}

fn random<const N: usize>() -> Result<Zeroizing<[u8; N]>, NewUserError> {
    let mut bytes = Zeroizing::new([0; N]);
    getrandom::fill(&mut bytes[..]).map_err(|error| NewUserError::Random(error.to_string()))?;
    Ok(bytes)
}

fn is_valid_name(name: &str) -> bool {
    (1..=MAX_NAME_LEN).contains(&name.len())
        && name.bytes().all(|byte| byte.is_ascii_graphic() && byte != b':')
}

fn hasher(salt: &str, password: &[u8]) -> Hmac<Sha256> {
    Hmac::<Sha256>::new_from_slice(salt.as_bytes())
        .expect("HMAC accepts keys of any length")
        .chain_update(password)
}

/// Decodes the `user:password` of an `Authorization: Basic` header value.
pub(crate) fn basic_credentials(header: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
    let space = header.iter().position(|byte| *byte == b' ')?;
    let (scheme, encoded) = header.split_at(space);
    if !scheme.eq_ignore_ascii_case(b"basic") {
        return None;
    }
    STANDARD.decode(encoded.trim_ascii()).ok().map(Zeroizing::new)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_end_is_not_part_of_a_password_but_a_blank_is() {
        let user = RpcUser::with_password("a", "p\r").unwrap();
        assert!(user.accepts(b"a:p") && user.accepts(b"a:p\r\n") && !user.accepts(b"a:p "));
    }

    #[test]
    fn externally_generated_rpcauth_is_accepted() {
        let salt = "0123456789abcdef0123456789abcdef";
        // printf %s secret | openssl dgst -sha256 -hmac 0123456789abcdef0123456789abcdef
        let hash = "0ad814968caefdecab8a6c0c55414688fdcad02f100ee7ac5def2352aaff36e5";
        let user: RpcUser = format!("alice:{salt}${hash}").parse().expect("valid rpcauth value");
        assert!(user.accepts(b"alice:secret"));
        for wrong in
            [&b"alice:Secret"[..], b"alice:", b"alice", b"bob:secret", b"", b"alice:secret "]
        {
            assert!(!user.accepts(wrong));
        }
    }

    #[test]
    fn only_basic_authorization_headers_yield_credentials() {
        let encoded = STANDARD.encode("user:secret");
        for header in [format!("Basic {encoded}"), format!("bAsIc  {encoded}")] {
            let found = basic_credentials(header.as_bytes()).map(|found| found.to_vec());
            assert_eq!(found.as_deref(), Some(&b"user:secret"[..]));
        }
        for wrong in
            [&b""[..], b"Basic", b"Basic !!!", b"Bearer x", encoded.as_bytes(), b"\xff \xff"]
        {
            assert!(basic_credentials(wrong).is_none());
        }
    }

    /// Covers scenario R1.
    #[test]
    fn generated_password_is_not_exposed_by_formatting() {
        let (user, password) = RpcUser::generate("bob").expect("randomness");
        assert_eq!(user.to_string().parse(), Ok(user.clone()));
        assert!(user.accepts(format!("bob:{}", *password).as_bytes()));
        let rendered = format!("{user:?} {user}");
        assert!(!rendered.contains(&*password));
        assert!(!format!("{user:?}").contains(&user.salt));
        for name in ["", "a:b", "a b", &"x".repeat(65)] {
            assert_eq!(RpcUser::generate(name).err(), Some(NewUserError::Name));
        }
        for wrong in ["bob", "bob:salt", "bob:salt$", "bob:salt$00", "bob:$00", ":salt$00"] {
            assert_eq!(wrong.parse::<RpcUser>(), Err(UserError), "{wrong}");
        }
    }
}
