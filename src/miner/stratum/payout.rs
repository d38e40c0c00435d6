//! Maps a worker name to a payout address. `address` and `address.label` pay that address; any
//! other name pays the node's mining address.

use quarry_core::keys::{Address, AddressError, SecretKey, WifError};
use quarry_core::primitives::PubkeyHash;
use quarry_core::util::input::truncate;

use super::limits::MAX_NAME;

/// Length from which an alphanumeric run is assumed to be meant as an address. It is the length of
/// the shortest address, which labels rarely reach.
const MIN_ADDRESS_LEN: usize = 26;
/// Characters of a rejected name that its error quotes. Fewer would not identify the miner. More
/// would give the log too much of a private key, which has too many forms to be recognized.
const QUOTED_CHARS: usize = 6;

/// Settings that determine the payout address of externally mined blocks.
#[derive(Debug, Clone, Copy)]
pub struct Payouts {
    /// The version byte of the network's addresses.
    pub address_version: u8,
    /// Payout for workers whose name is not an address. With `None`, such workers are rejected.
    pub node: Option<PubkeyHash>,
}

/// The reason for rejecting a worker name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum NameError {
    /// The name is empty, too long, or not printable ASCII.
    #[error(
        "invalid worker name: expected 1 to {MAX_NAME} printable ASCII characters without spaces"
    )]
    Form,
    /// The name looks like an address, but is not a valid P2PKH address on this network.
    #[error("{0}")]
    Address(AddressError),
    /// The name is a private key in WIF.
    #[error("the worker name is a private key; use your payout address instead")]
    PrivateKey,
    /// The name is not an address, and the node has no mining address to fall back on.
    #[error("this node has no mining address; use your payout address as the worker name")]
    NoMiningAddress,
}

impl NameError {
    /// Wraps `error`, and truncates the name that it quotes to [`QUOTED_CHARS`].
    fn address(mut error: AddressError) -> Self {
        let (AddressError::Character { text, .. }
        | AddressError::Bech32 { text }
        | AddressError::Script { text }
        | AddressError::Length { text, .. }
        | AddressError::Checksum { text }
        | AddressError::WrongNetwork { text, .. }) = &mut error;
        *text = format!("{}…", truncate(text, QUOTED_CHARS));
        Self::Address(error)
    }
}

impl Payouts {
    /// Returns the payout for the worker called `name`.
    ///
    /// A name that looks like an address but is invalid (truncated, mistyped, or of another network
    /// or type) is rejected, so that its rewards never silently go to the node.
    pub(super) fn for_worker(&self, name: &str) -> Result<PubkeyHash, NameError> {
        let is_printable = name.bytes().all(|byte| byte.is_ascii_graphic());
        if name.is_empty() || name.len() > MAX_NAME || !is_printable {
            return Err(NameError::Form);
        }

        let (address, _label) = name.split_once('.').unwrap_or((name, ""));
        if is_private_key(address) {
            return Err(NameError::PrivateKey);
        }
        let error = match Address::parse(address, self.address_version) {
            Ok(address) => return Ok(address.pubkey_hash()),
            Err(error) => error,
        };

        let is_meant_as_address = match error {
            AddressError::WrongNetwork { .. }
            | AddressError::Script { .. }
            | AddressError::Checksum { .. } => true,
            AddressError::Character { .. }
            | AddressError::Length { .. }
            | AddressError::Bech32 { .. } => looks_like_an_address(address),
        };
        if is_meant_as_address {
            return Err(NameError::address(error));
        }
        self.node.ok_or(NameError::NoMiningAddress)
    }
}

/// Returns whether `text` is a WIF private key of any network.
fn is_private_key(text: &str) -> bool {
    // The key of another network fails with a different error, so the version does not matter.
    let version = 0;
    !matches!(SecretKey::from_wif(text, version), Err(WifError::Malformed))
}

/// Returns whether `name` contains an alphanumeric run as long as an address.
fn looks_like_an_address(name: &str) -> bool {
    name.split(|character: char| !character.is_ascii_alphanumeric())
        .any(|run| run.len() >= MIN_ADDRESS_LEN)
}

#[cfg(test)]
mod tests {
    use super::*;

    // None of these names may silently mine to the node's address.
    #[test]
    fn malformed_address_is_rejected() {
        let payouts = Payouts { address_version: 0, node: Some(PubkeyHash::ZERO) };
        let address = Address::new(PubkeyHash::from_bytes([5; 20]), 0).to_string();
        let truncated = (MIN_ADDRESS_LEN..address.len()).map(|end| address[..end].to_owned());
        let mistyped = ['0', 'O', 'I', 'l'].map(|other| {
            let mut name = address.clone();
            name.replace_range(9..10, &other.to_string());
            name
        });
        let others = [
            format!("{address}{address}"),
            format!("{address}_shed"),
            "bc1qw508d6qejxtdg4y5r3zarvary0c5xw7kv8f3t4".to_owned(),
            "0x00000000219ab540356cBB839Cbe05303d7705Fa".to_owned(),
        ];
        for name in truncated.chain(mistyped).chain(others) {
            for name in [format!("{name}.rig"), name] {
                let rejected = payouts.for_worker(&name).unwrap_err();
                assert!(matches!(rejected, NameError::Address(_)), "{name}");
                let message = rejected.to_string();
                let is_bech32 = name.starts_with("bc1");
                let says = if is_bech32 { "is a Bech32 address" } else { "is not an address" };
                assert!(message.contains(says), "{message}");
            }
        }
    }

    #[test]
    fn private_key_is_not_repeated() {
        let payouts = Payouts { address_version: 0, node: None };
        let key = SecretKey::from_bytes(&[1; 32]).unwrap().to_wif(0xef);
        assert_eq!(payouts.for_worker(&key), Err(NameError::PrivateKey));
        for name in [
            "1f".repeat(32),
            format!("0x{}", "1f".repeat(32)),
            format!("p2pkh:{}", key.as_str()),
            format!("pkh({})", key.as_str()),
            key[..key.len() - 1].to_owned(),
            format!("xprv{}", "9s".repeat(53)),
        ] {
            let message = payouts.for_worker(&name).unwrap_err().to_string();
            let quote = format!("'{}…' is not an address", &name[..QUOTED_CHARS]);
            assert!(message.starts_with(&quote), "{message}");
        }
    }

    #[test]
    fn worker_name_selects_payout() {
        let (miner, node) = (PubkeyHash::from_bytes([5; 20]), PubkeyHash::ZERO);
        let payouts = Payouts { address_version: 0, node: Some(node) };
        let address = Address::new(miner, 0).to_string();
        assert_eq!(payouts.for_worker(&address), Ok(miner));
        assert_eq!(payouts.for_worker(&format!("{address}.shed.2")), Ok(miner));
        let labelled = format!("bitaxe.{}", "x".repeat(40));
        for name in
            ["bitaxe", "bitaxe.1", "0OIl", "worker-7", "a-long-name-of-many-short-words", &labelled]
        {
            assert_eq!(payouts.for_worker(name), Ok(node), "{name}");
        }
        let other = Address::new(miner, 0x6f).to_string();
        let message = payouts.for_worker(&other).unwrap_err().to_string();
        assert!(message.contains("another network"), "{message}");
        let mut mistyped = address.clone();
        let last = if address.ends_with('2') { "3" } else { "2" };
        mistyped.replace_range(address.len() - 1.., last);
        let message = payouts.for_worker(&mistyped).unwrap_err().to_string();
        assert!(message.contains("checksum"), "{message}");
        for bad in ["", "a b", "ä", &"x".repeat(MAX_NAME + 1)] {
            assert_eq!(payouts.for_worker(bad), Err(NameError::Form));
        }
        let nobody = Payouts { node: None, ..payouts };
        assert_eq!(nobody.for_worker("bitaxe"), Err(NameError::NoMiningAddress));
        assert_eq!(nobody.for_worker(&address), Ok(miner));
    }
}
