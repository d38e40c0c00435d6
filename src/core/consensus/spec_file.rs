//! The TOML format of a chain spec. Every field but `genesis.nonce` is required, and unknown fields
//! are rejected.
//!
//! A chain spec holds the consensus parameters of a network. This module reads and writes it, and
//! checks that each parameter is within its allowed range.

use std::ops::RangeInclusive;

use serde::{Deserialize, Deserializer, Serialize};

use super::genesis::MAX_MESSAGE_LEN;
use super::network_name::{NetworkNameError, check_name_in_spec};
use super::spec::{ChainSpec, GenesisPayout, GenesisSpec, Retarget};
use crate::keys::{Address, AddressError};
use crate::primitives::{Amount, CompactTarget, MAX_MONEY, Target};
use crate::util::input::{self, excerpt};

/// The highest genesis nonce that is tried for a spec without one: 32 times the mean number of
/// tries for the lab's chain. Every command repeats the search, so it must be short.
const MAX_SEARCHED_NONCE: u32 = 1 << 21;

/// The highest BIP32 child index without the hardened bit.
const MAX_COIN_TYPE: u32 = 0x7fff_ffff;

const SECONDS_PER_DAY: u32 = 86_400;
const SECONDS_PER_YEAR: u32 = 365 * SECONDS_PER_DAY;

/// An error parsing or validating a chain spec.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SpecError {
    /// Invalid TOML, an unknown or missing field, or a value of the wrong type.
    #[error("{0}")]
    Syntax(String),
    /// A value is out of range.
    #[error("field '{field}' is {found}: expected {expected}")]
    Value {
        /// The dotted path of the field.
        field: &'static str,
        /// The supplied value.
        found: String,
        /// A description of the allowed values.
        expected: String,
    },
    /// The network name is invalid.
    #[error("field 'name': {0}")]
    Name(NetworkNameError),
    /// The payout is not an address of the network.
    #[error("field 'genesis.payout': {0}")]
    Payout(AddressError),
    /// The genesis block's hash does not meet its target.
    #[error(
        "the genesis block does not meet its target: 'genesis.nonce' does not match the other fields (was one of them edited?)"
    )]
    GenesisWork,
}

/// A chain spec as written in TOML, before validation. `ChainSpec` documents the fields. Here,
/// targets are hexadecimal strings, and the subsidy is in coins rather than satoshis.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct SpecFile {
    name: String,
    target_spacing: u32,
    pow_limit: String,
    #[serde(deserialize_with = "deserialize_coins")]
    subsidy: String,
    halving_interval: u32,
    coinbase_maturity: u32,
    max_block_size: u32,
    max_block_sigops: u32,
    max_future_drift: u32,
    address_version: u8,
    wif_version: u8,
    coin_type: u32,
    retarget: RetargetTable,
    genesis: GenesisTable,
}

/// The `[retarget]` table: the difficulty adjustment rule, with its parameters in seconds.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "lowercase", tag = "rule", deny_unknown_fields)]
enum RetargetTable {
    Fixed,
    Exponential { half_life: u32, stall_after: u32, stall_doubling: u32 },
}

/// The `[genesis]` table. `payout` is an address, or an uncompressed public key in hexadecimal.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct GenesisTable {
    time: u32,
    bits: String,
    nonce: Option<u32>,
    message: String,
    payout: String,
}

/// Reads an amount of coins, written as a string or as a number.
fn deserialize_coins<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    match toml::Value::deserialize(deserializer)? {
        toml::Value::String(text) => Ok(input::clean(&text).to_owned()),
        toml::Value::Integer(coins) => Ok(coins.to_string()),
        // A valid amount has at most 16 digits and is below 2^53 satoshis, so the shortest decimal
        // form of the float is the amount as written.
        toml::Value::Float(coins) => Ok(coins.to_string()),
        _ => Err(serde::de::Error::custom("expected coins, such as 50")),
    }
}

impl SpecFile {
    /// Parses the text fields, but checks no ranges. A missing nonce becomes 0.
    fn into_spec(self) -> Result<ChainSpec, SpecError> {
        Ok(ChainSpec {
            genesis: GenesisSpec {
                time: self.genesis.time,
                bits: parse_compact_target("genesis.bits", &self.genesis.bits)?,
                nonce: self.genesis.nonce.unwrap_or(0),
                message: self.genesis.message,
                payout: parse_payout(&self.genesis.payout, self.address_version)?,
            },
            pow_limit: parse_compact_target("pow_limit", &self.pow_limit)?,
            subsidy: self
                .subsidy
                .parse::<Amount>()
                .map_err(|error| invalid_value("subsidy", &self.subsidy, &error.to_string()))?,
            retarget: match self.retarget {
                RetargetTable::Fixed => Retarget::Fixed,
                RetargetTable::Exponential { half_life, stall_after, stall_doubling } => {
                    Retarget::Exponential { half_life, stall_after, stall_doubling }
                }
            },
            name: self.name,
            target_spacing: self.target_spacing,
            halving_interval: self.halving_interval,
            coinbase_maturity: self.coinbase_maturity,
            max_block_size: self.max_block_size,
            max_block_sigops: self.max_block_sigops,
            max_future_drift: self.max_future_drift,
            address_version: self.address_version,
            wif_version: self.wif_version,
            coin_type: self.coin_type,
        })
    }
}

impl ChainSpec {
    /// Parses a chain spec from TOML and validates every field.
    ///
    /// # Errors
    /// [`SpecError`], which names the field and the allowed values.
    pub fn from_toml(text: &str) -> Result<Self, SpecError> {
        // Do not search: a missing nonce is taken to be 0.
        Self::parse(text, 0..=0)
    }

    /// Like [`Self::from_toml`], but a genesis block without a nonce gets the lowest valid one. The
    /// search takes time, so do not use this for a spec that a peer has sent.
    ///
    /// # Errors
    /// As for [`Self::from_toml`].
    pub fn from_own_toml(text: &str) -> Result<Self, SpecError> {
        Self::parse(text, 0..=MAX_SEARCHED_NONCE)
    }

    /// Parses and validates a spec. If it has no genesis nonce, `default_nonces` are tried.
    fn parse(text: &str, default_nonces: RangeInclusive<u32>) -> Result<Self, SpecError> {
        let file: SpecFile = toml::from_str(text).map_err(|error| {
            SpecError::Syntax(format!("TOML error: {}", input::toml_error(text, &error)))
        })?;
        let nonces = match file.genesis.nonce {
            Some(nonce) => nonce..=nonce,
            None => default_nonces,
        };
        let mut spec = file.into_spec()?;
        spec.check_parameters()?;
        spec.genesis.nonce = spec.find_genesis_nonce(nonces)?;
        Ok(spec)
    }

    /// Returns the first of `nonces` with which the genesis block meets its target.
    fn find_genesis_nonce(&self, nonces: RangeInclusive<u32>) -> Result<u32, SpecError> {
        let target = expand_target("genesis.bits", self.genesis.bits)?;
        let mut header = self.genesis_block().header;
        for nonce in nonces {
            header.nonce = nonce;
            if target.is_met_by(&header.hash()) {
                return Ok(nonce);
            }
        }
        Err(SpecError::GenesisWork)
    }

    /// Serializes the spec as TOML.
    ///
    /// # Panics
    /// Never: the format has only strings, numbers and tables.
    pub fn to_toml(&self) -> String {
        let file = SpecFile {
            name: self.name.clone(),
            target_spacing: self.target_spacing,
            pow_limit: self.pow_limit.to_string(),
            subsidy: self.subsidy.to_string(),
            halving_interval: self.halving_interval,
            coinbase_maturity: self.coinbase_maturity,
            max_block_size: self.max_block_size,
            max_block_sigops: self.max_block_sigops,
            max_future_drift: self.max_future_drift,
            address_version: self.address_version,
            wif_version: self.wif_version,
            coin_type: self.coin_type,
            retarget: match self.retarget {
                Retarget::Fixed => RetargetTable::Fixed,
                Retarget::Exponential { half_life, stall_after, stall_doubling } => {
                    RetargetTable::Exponential { half_life, stall_after, stall_doubling }
                }
            },
            genesis: GenesisTable {
                time: self.genesis.time,
                bits: self.genesis.bits.to_string(),
                nonce: Some(self.genesis.nonce),
                message: self.genesis.message.clone(),
                payout: match &self.genesis.payout {
                    GenesisPayout::KeyHash(hash) => {
                        Address::new(*hash, self.address_version).to_string()
                    }
                    GenesisPayout::PublicKey(key) => hex::encode(key),
                },
            },
        };
        toml::to_string_pretty(&file).expect("a spec has only strings, numbers and tables")
    }

    /// Validates everything but the proof of work of the genesis block.
    pub fn check_parameters(&self) -> Result<(), SpecError> {
        check_name_in_spec(&self.name).map_err(SpecError::Name)?;
        if self.genesis.message.len() > MAX_MESSAGE_LEN {
            let length = format!("{} bytes long", self.genesis.message.len());
            return Err(invalid_value("genesis.message", &length, "at most 75 bytes"));
        }
        check_range("target_spacing", self.target_spacing, 1..=SECONDS_PER_DAY)?;
        check_range("halving_interval", self.halving_interval, 1..=u32::MAX)?;
        check_range("coinbase_maturity", self.coinbase_maturity, 1..=100_000)?;
        check_range("max_block_size", self.max_block_size, 1_000..=4_000_000)?;
        check_range("max_block_sigops", self.max_block_sigops, 1..=200_000)?;
        check_range("max_future_drift", self.max_future_drift, 1..=SECONDS_PER_DAY)?;
        check_range("coin_type", self.coin_type, 0..=MAX_COIN_TYPE)?;
        self.check_retarget()?;
        self.check_supply()?;
        self.check_targets()
    }

    fn check_retarget(&self) -> Result<(), SpecError> {
        let Retarget::Exponential { half_life, stall_after, stall_doubling } = self.retarget else {
            return Ok(());
        };
        check_range("retarget.half_life", half_life, self.target_spacing..=SECONDS_PER_YEAR)?;
        check_range("retarget.stall_doubling", stall_doubling, 1..=SECONDS_PER_DAY)?;
        // `stall_after` must exceed the allowed drift, or a miner could trigger the emergency
        // adjustment at will by postdating a block. With too small a margin, postdating still pays
        // (docs/reference/difficulty.md). Only about one block in 400 takes six spacings.
        let margin = self.target_spacing.saturating_mul(6);
        let min_stall_after = self.max_future_drift.saturating_add(margin);
        check_range("retarget.stall_after", stall_after, min_stall_after..=SECONDS_PER_YEAR)
    }

    fn check_supply(&self) -> Result<(), SpecError> {
        // The total supply is less than twice the subsidy of the first halving interval.
        let supply = u128::from(self.subsidy.units()) * u128::from(self.halving_interval) * 2;
        if supply > u128::from(MAX_MONEY) {
            let expected = "subsidy × halving_interval × 2 to be at most 21000000 coins";
            return Err(invalid_value("subsidy", &self.subsidy.to_string(), expected));
        }
        Ok(())
    }

    fn check_targets(&self) -> Result<(), SpecError> {
        let limit = expand_target("pow_limit", self.pow_limit)?;
        let genesis_target = expand_target("genesis.bits", self.genesis.bits)?;
        if genesis_target > limit {
            let expected = format!("not easier than pow_limit ({})", self.pow_limit);
            return Err(invalid_value("genesis.bits", &self.genesis.bits.to_string(), &expected));
        }
        Ok(())
    }
}

fn invalid_value(field: &'static str, value: &str, expected: &str) -> SpecError {
    SpecError::Value {
        field,
        found: format!("'{}'", excerpt(value)),
        expected: expected.to_owned(),
    }
}

fn check_range(
    field: &'static str,
    value: u32,
    allowed: RangeInclusive<u32>,
) -> Result<(), SpecError> {
    if allowed.contains(&value) {
        return Ok(());
    }
    let expected = format!("{} to {}", allowed.start(), allowed.end());
    Err(invalid_value(field, &value.to_string(), &expected))
}

fn parse_compact_target(field: &'static str, text: &str) -> Result<CompactTarget, SpecError> {
    let is_eight_digits = text.len() == 8 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    if is_eight_digits && let Ok(bits) = u32::from_str_radix(text, 16) {
        return Ok(CompactTarget(bits));
    }
    Err(invalid_value(field, text, "a compact target of 8 hexadecimal digits such as 1e07ffff"))
}

fn expand_target(field: &'static str, bits: CompactTarget) -> Result<Target, SpecError> {
    bits.to_target().map_err(|error| {
        invalid_value(field, &bits.to_string(), &format!("a valid target ({error})"))
    })
}

/// Parses an uncompressed public key in hexadecimal, or an address with the given version byte.
fn parse_payout(text: &str, version: u8) -> Result<GenesisPayout, SpecError> {
    let mut key = [0; 65];
    if hex::decode_to_slice(text, &mut key).is_ok() {
        return Ok(GenesisPayout::PublicKey(key));
    }
    Address::parse(&input::address(text), version)
        .map(|address| GenesisPayout::KeyHash(address.pubkey_hash()))
        .map_err(SpecError::Payout)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::primitives::PubkeyHash;

    #[test]
    fn spec_round_trips_through_toml() {
        let own = ChainSpec::draft("mine", PubkeyHash::from_bytes([1; 20]), 1_800_000_000)
            .with_mined_genesis();
        for spec in [ChainSpec::dev(), ChainSpec::regtest(), own] {
            assert_eq!(ChainSpec::from_toml(&spec.to_toml()).as_ref(), Ok(&spec));
        }
    }

    #[test]
    fn invalid_spec_error_names_the_field() {
        let good = ChainSpec::dev().to_toml();
        for (from, to, field) in [
            ("name = \"dev\"", "name = \"De v\"", "'name'"),
            ("name = \"dev\"", "name = \"wallets\"", "'wallets'"),
            ("target_spacing = 10", "target_spacing = 0", "'target_spacing'"),
            ("target_spacing = 10", "target_spacing = \"ten\"", "target_spacing"),
            ("target_spacing = 10", "target_spaceing = 10", "target_spaceing"),
            ("pow_limit = \"1e07ffff\"", "pow_limit = \"1e07fff\"", "'pow_limit'"),
            ("pow_limit = \"1e07ffff\"", "pow_limit = \"1d07ffff\"", "'genesis.bits'"),
            ("subsidy = \"50\"", "subsidy = \"51\"", "'subsidy'"),
            ("subsidy = \"50\"", "subsidy = \"-1\"", "negative"),
            ("stall_after = 120", "stall_after = 60", "'retarget.stall_after'"),
            ("time = 1767225600", "time = 1767225601", "genesis.nonce"),
            ("coin_type = 1", "", "coin_type"),
        ] {
            assert!(good.contains(from), "{from}");
            let error = ChainSpec::from_toml(&good.replacen(from, to, 1)).unwrap_err().to_string();
            assert!(error.contains(field), "{to}: {error}");
        }
        assert!(ChainSpec::from_toml("").is_err());
        assert!(ChainSpec::from_toml("\u{0}\u{1}").is_err());
    }

    #[test]
    fn subsidy_may_be_a_number() {
        let dev = ChainSpec::dev();
        for number in ["50", "50.0"] {
            let text = dev.to_toml().replace("\"50\"", number);
            assert_eq!(ChainSpec::from_toml(&text).as_ref(), Ok(&dev));
        }
    }

    #[test]
    fn only_an_own_spec_may_leave_out_the_nonce() {
        let text = ChainSpec::regtest().to_toml().replace("207fffff", "1f00ffff");
        let text = text.replace("nonce = 2\n", "");
        let found = ChainSpec::from_own_toml(&text).unwrap();
        assert_eq!(ChainSpec::from_toml(&found.to_toml()).unwrap(), found);
        assert!(ChainSpec::from_toml(&text).is_err());
        let wrong = text.replace("[genesis]", "[genesis]\nnonce = 2");
        assert!(ChainSpec::from_own_toml(&wrong).is_err());
    }
}
