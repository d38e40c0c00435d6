//! BIP32 key derivation along the BIP44 path `m/44'/coin_type'/0'/branch/index`.
//!
//! The account xpub (`m/44'/coin_type'/0'`) is stored unencrypted and derives all addresses of a
//! network; the account's private key is needed only for signing. The xpub and any one child
//! private key together reveal the account's private key (BIP32, "Implications"), so each is
//! exported only on explicit request.

use std::ops::Range;

use bip32::{ChildNumber, Prefix, PublicKey as _, XPrv, XPub};
use hmac::{Hmac, KeyInit, Mac};
use quarry_core::keys::{PublicKey, SecretKey, tweaked_key_hashes};
use quarry_core::primitives::PubkeyHash;
use serde::{Deserialize, Serialize};
use sha2::Sha512;
use zeroize::Zeroizing;

use crate::error::WalletError;

/// BIP44's purpose level.
const PURPOSE: u32 = 44;
/// The only BIP44 account number that the wallet uses.
const ACCOUNT: u32 = 0;
/// Depth of an account key: purpose, coin type, account.
const ACCOUNT_DEPTH: u8 = 3;
/// The first hardened index (BIP32), and so the exclusive upper bound of address indexes.
pub(crate) const INDEX_END: u32 = ChildNumber::HARDENED_FLAG;
/// The number of consecutive unused addresses that ends address discovery (BIP44, "address gap
/// limit").
pub const GAP_LIMIT: u32 = 20;
/// The number of unrevealed addresses of each branch that a wallet searches and watches (Bitcoin
/// Core, `DEFAULT_KEYPOOL_SIZE`). [`GAP_LIMIT`] is too few: a reorg can erase the use of any number of
/// addresses in a row. Each load of a wallet derives these addresses and looks them up.
pub const LOOKAHEAD: u32 = 1_000;

/// The BIP44 change level: receiving or change addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Branch {
    /// Receiving addresses (child number 0).
    External,
    /// Change addresses (child number 1).
    Change,
}

impl Branch {
    pub(crate) const ALL: [Self; 2] = [Self::External, Self::Change];

    /// Returns the branch's BIP32 child number.
    #[must_use]
    pub fn number(self) -> u32 {
        match self {
            Self::External => 0,
            Self::Change => 1,
        }
    }

    /// Returns the branch with this BIP32 child number, if there is one.
    pub(super) fn from_number(number: u32) -> Option<Self> {
        Self::ALL.into_iter().find(|branch| branch.number() == number)
    }
}

/// Returns the number of the hardened child at `index`, which must be below [`INDEX_END`].
pub(crate) fn hardened_child(index: u32) -> Result<ChildNumber, bip32::Error> {
    ChildNumber::new(index, true)
}

/// Returns the number of the unhardened child at `index`, which must be below [`INDEX_END`].
pub(crate) fn unhardened_child(index: u32) -> Result<ChildNumber, bip32::Error> {
    ChildNumber::new(index, false)
}

/// Formats an address's derivation path in BIP32 notation.
pub(crate) fn path(coin_type: u32, branch: Branch, index: u32) -> String {
    format!("m/{PURPOSE}'/{coin_type}'/{ACCOUNT}'/{}/{index}", branch.number())
}

/// Returns the child numbers from the master key to an account.
pub(crate) const fn account_path(coin_type: u32) -> [u32; 3] {
    const HARDENED: u32 = ChildNumber::HARDENED_FLAG;
    [PURPOSE | HARDENED, coin_type | HARDENED, ACCOUNT | HARDENED]
}

/// Returns the master key fingerprint, which is the first four bytes of the wallet ID.
pub(crate) const fn fingerprint(id: &PubkeyHash) -> [u8; 4] {
    let [a, b, c, d, ..] = id.to_bytes();
    [a, b, c, d]
}

/// Returns the wallet ID: the hash of the master public key. It identifies the wallet without
/// revealing any key.
pub(crate) fn wallet_id(seed: &Zeroizing<[u8; 64]>) -> Result<PubkeyHash, WalletError> {
    let failed = || WalletError::Derivation { coin_type: 0 };
    let master = XPrv::new(seed.as_slice()).map_err(|_| failed())?;
    let public = PublicKey::from_bytes(&master.public_key().to_bytes()).map_err(|_| failed())?;
    Ok(public.pubkey_hash())
}

/// An account's extended private key, zeroized on drop.
pub(crate) struct AccountKey {
    key: XPrv,
    coin_type: u32,
}

impl AccountKey {
    /// Derives `m/44'/coin_type'/0'`.
    pub(crate) fn derive(seed: &Zeroizing<[u8; 64]>, coin_type: u32) -> Result<Self, WalletError> {
        if coin_type >= INDEX_END {
            return Err(WalletError::IndexOutOfRange { what: "coin type", found: coin_type });
        }
        let derive = || -> Result<XPrv, bip32::Error> {
            XPrv::new(seed.as_slice())?
                .derive_child(hardened_child(PURPOSE)?)?
                .derive_child(hardened_child(coin_type)?)?
                .derive_child(hardened_child(ACCOUNT)?)
        };
        let key = derive().map_err(|_| WalletError::Derivation { coin_type })?;
        Ok(Self { key, coin_type })
    }

    pub(crate) fn public(&self) -> AccountPublic {
        AccountPublic(self.key.public_key())
    }

    pub(crate) const fn extended(&self) -> &XPrv {
        &self.key
    }

    /// Derives the private key of one address.
    pub(crate) fn secret_key(&self, branch: Branch, index: u32) -> Result<SecretKey, WalletError> {
        let failed = || WalletError::Derivation { coin_type: self.coin_type };
        let derive = || -> Result<XPrv, bip32::Error> {
            self.key
                .derive_child(unhardened_child(branch.number())?)?
                .derive_child(unhardened_child(index)?)
        };
        let key = derive().map_err(|_| failed())?;
        let bytes = Zeroizing::new(key.to_bytes());
        SecretKey::from_bytes(&bytes).map_err(|_| failed())
    }
}

/// An account's extended public key.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct AccountPublic(XPub);

impl AccountPublic {
    /// Parses an xpub from the wallet file. Returns `None` unless it is an account-level key.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let key: XPub = text.parse().ok()?;
        let attrs = key.attrs();
        let is_account_key = attrs.depth == ACCOUNT_DEPTH
            && attrs.child_number == ChildNumber(ACCOUNT | ChildNumber::HARDENED_FLAG);
        is_account_key.then_some(Self(key))
    }

    pub(crate) const fn extended(&self) -> &XPub {
        &self.0
    }

    /// Encodes the key with the `xpub` prefix.
    pub(crate) fn to_text(&self) -> String {
        self.0.to_string(Prefix::XPUB)
    }

    /// Derives a branch's xpub, which callers should reuse for many addresses.
    pub(crate) fn branch(&self, branch: Branch) -> Option<BranchPublic> {
        self.0.derive_child(ChildNumber(branch.number())).ok().map(BranchPublic)
    }
}

/// The extended public key of an account's receiving or change branch.
#[derive(Debug, Clone)]
pub(crate) struct BranchPublic(XPub);

impl BranchPublic {
    /// Derives the public key hash at `index`. Returns `None` for a hardened index.
    pub(crate) fn pubkey_hash(&self, index: u32) -> Option<PubkeyHash> {
        let number = unhardened_child(index).ok()?;
        // `XPub::derive_child` gives the same key, but is slower: unlike `add_tweak`, it has no
        // precomputed table of multiples of the generator.
        let parent = self.0.public_key();
        let (tweak, _) = parent.derive_tweak(&self.0.attrs().chain_code, number).ok()?;
        let child = PublicKey::from_point(*parent).add_tweak(tweak)?;
        Some(child.pubkey_hash())
    }

    /// Like [`Self::pubkey_hash`] for each of `indexes`, in a fraction of the time.
    pub(crate) fn pubkey_hashes(&self, indexes: Range<u32>) -> Option<Vec<PubkeyHash>> {
        // Key the HMAC once. `derive_tweak` would hash the chain code again for each index.
        let mut parent_hmac = Hmac::<Sha512>::new_from_slice(&self.0.attrs().chain_code).ok()?;
        parent_hmac.update(&self.0.to_bytes());
        // The tweak of a child is the left half of its HMAC (BIP32, `CKDpub`).
        let tweak_at = |index| {
            let number = unhardened_child(index).ok()?;
            let hash = parent_hmac.clone().chain_update(number.to_bytes()).finalize();
            hash.into_bytes().first_chunk().copied()
        };
        let tweaks = indexes.map(tweak_at).collect::<Option<Vec<_>>>()?;
        tweaked_key_hashes(self.0.public_key(), &tweaks)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use quarry_core::keys::Address;

    use super::*;
    use crate::keychain::mnemonic::Entropy;

    const ABANDON: &str = "abandon abandon abandon abandon abandon abandon abandon abandon abandon abandon abandon about";

    fn seed_of(phrase: &str) -> Zeroizing<[u8; 64]> {
        Entropy::from_phrase(phrase).expect("phrase").seed()
    }

    #[test]
    fn batch_derivation_agrees_with_single_addresses() {
        let account = AccountKey::derive(&seed_of(ABANDON), 1).expect("an account");
        let branch = account.public().branch(Branch::Change).expect("a branch");
        for indexes in [0..0, 7..9, 0..LOOKAHEAD, INDEX_END - 9..INDEX_END + 1] {
            let single = indexes.clone().map(|index| branch.pubkey_hash(index));
            assert_eq!(branch.pubkey_hashes(indexes), single.collect());
        }
    }

    /// The addresses of the first BIP39 test vector with an empty BIP39 passphrase, as shown by Ian
    /// Coleman's BIP39 tool, for SLIP-44 coin types 0 and 1 with version bytes 0x00 and 0x6f.
    #[test]
    fn well_known_bip44_addresses() {
        let expect = [
            (0, Branch::External, 0, 0x00, "1LqBGSKuX5yYUonjxT5qGfpUsXKYYWeabA"),
            (0, Branch::External, 1, 0x00, "1Ak8PffB2meyfYnbXZR9EGfLfFZVpzJvQP"),
            (0, Branch::Change, 0, 0x00, "1J3J6EvPrv8q6AC3VCjWV45Uf3nssNMRtH"),
            (1, Branch::External, 0, 0x6f, "mkpZhYtJu2r87Js3pDiWJDmPte2NRZ8bJV"),
        ];
        let seed = seed_of(ABANDON);
        for (coin_type, branch, index, version, text) in expect {
            let account = AccountKey::derive(&seed, coin_type).expect("account");
            let key = account.secret_key(branch, index).expect("key");
            let hash = key.public_key().pubkey_hash();
            assert_eq!(Address::new(hash, version).to_string(), text);
            let public = account.public().branch(branch).expect("branch");
            assert_eq!(
                public.pubkey_hash(index),
                Some(hash),
                "public and private derivation agree"
            );
        }
    }

    /// Checks the `bip32` crate, as this module uses it, against BIP32's test vector 1.
    #[test]
    fn bip32_vector_1() {
        let seed = hex::decode("000102030405060708090a0b0c0d0e0f").expect("hex");
        let chain = [
            (
                "",
                "xpub661MyMwAqRbcFtXgS5sYJABqqG9YLmC4Q1Rdap9gSE8NqtwybGhePY2gZ29ESFjqJoCu1Rupje8YtGqsefD265TMg7usUDFdp6W1EGMcet8",
            ),
            (
                "0'",
                "xpub68Gmy5EdvgibQVfPdqkBBCHxA5htiqg55crXYuXoQRKfDBFA1WEjWgP6LHhwBZeNK1VTsfTFUHCdrfp1bgwQ9xv5ski8PX9rL2dZXvgGDnw",
            ),
            (
                "1",
                "xpub6ASuArnXKPbfEwhqN6e3mwBcDTgzisQN1wXN9BJcM47sSikHjJf3UFHKkNAWbWMiGj7Wf5uMash7SyYq527Hqck2AxYysAA7xmALppuCkwQ",
            ),
        ];
        let mut key = XPrv::new(&seed).expect("master");
        for (step, text) in chain {
            if !step.is_empty() {
                key = key.derive_child(step.parse().expect("step")).expect("child");
            }
            assert_eq!(key.public_key().to_string(Prefix::XPUB), text);
        }
    }

    #[test]
    fn only_account_level_keys_are_read() {
        let account = AccountKey::derive(&seed_of(ABANDON), 1).expect("account").public();
        assert!(AccountPublic::parse(&account.to_text()).is_some_and(|read| read == account));
        let branch = account.branch(Branch::External).expect("branch");
        assert!(AccountPublic::parse(&branch.0.to_string(Prefix::XPUB)).is_none());
        assert!(AccountPublic::parse("xpub").is_none());
    }

    #[test]
    fn rejects_hardened_indexes() {
        let seed = seed_of(ABANDON);
        assert!(AccountKey::derive(&seed, INDEX_END).is_err());
        let account = AccountKey::derive(&seed, 0).expect("account");
        assert!(account.secret_key(Branch::External, INDEX_END).is_err());
        let branch = account.public().branch(Branch::External).expect("branch");
        assert_eq!(branch.pubkey_hash(INDEX_END), None);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(16))]
        /// rust-bitcoin derives the same public key on the same path.
        #[test]
        fn agrees_with_rust_bitcoin(
            seed in proptest::array::uniform32(any::<u8>()),
            coin_type in 0..INDEX_END, change in any::<bool>(), index in 0..INDEX_END,
        ) {
            let mut wide = Zeroizing::new([0_u8; 64]);
            wide[..32].copy_from_slice(&seed);
            let branch = if change { Branch::Change } else { Branch::External };
            let ours = AccountKey::derive(&wide, coin_type).expect("account")
                .secret_key(branch, index).expect("key").public_key().to_bytes();

            let secp = bitcoin::secp256k1::Secp256k1::new();
            let path: bitcoin::bip32::DerivationPath =
                path(coin_type, branch, index).parse().expect("path");
            let theirs = bitcoin::bip32::Xpriv::new_master(bitcoin::NetworkKind::Main, wide.as_slice())
                .expect("master").derive_priv(&secp, &path).expect("child");
            let theirs = bitcoin::bip32::Xpub::from_priv(&secp, &theirs).public_key.serialize();
            prop_assert_eq!(ours, theirs);
        }
    }
}
