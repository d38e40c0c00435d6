//! Chain specs: the parameters of a network, and the built-in `dev` and `regtest` networks.

use crate::primitives::{Amount, COIN, ChainId, CompactTarget, PubkeyHash, Target, sha256};

/// The version of new blocks: BIP9 version bits with no signals.
pub const BLOCK_VERSION: i32 = 0x2000_0000;

/// Maximum transaction size in bytes, regardless of the block size limit (a quarter of
/// `MAX_BLOCK_WEIGHT`, as in Bitcoin Core's `CheckTransaction`). Signature hashing is quadratic in
/// transaction size.
const MAX_TX_SIZE: u32 = 1_000_000;

/// Magic bytes of Bitcoin Core's regtest (`kernel/chainparams.cpp`).
const REGTEST_MAGIC: [u8; 4] = [0xfa, 0xbf, 0xb5, 0xda];

/// The public key that Bitcoin's genesis block pays. The output is not P2PKH, so it never enters
/// the UTXO set.
const BITCOIN_GENESIS_KEY: &str = "04678afdb0fe5548271967f1a67130b7105cd6a828e03909a67962e0ea1f61deb649f6bc3f4cef38c4f35504e51ec112de5c384df7ba0b8d578a4c702b6bf11d5f";

/// The consensus parameters that all nodes of a network must share.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChainSpec {
    /// The network's name, also used for its directory: 1 to 32 characters of `a-z`, `0-9` and `-`.
    pub name: String,
    /// The genesis block parameters.
    pub genesis: GenesisSpec,
    /// The proof-of-work limit: the easiest allowed target.
    pub pow_limit: CompactTarget,
    /// The intended time between blocks, in seconds.
    pub target_spacing: u32,
    /// The difficulty adjustment rule.
    pub retarget: Retarget,
    /// The block subsidy before the first halving.
    pub subsidy: Amount,
    /// Number of blocks between subsidy halvings.
    pub halving_interval: u32,
    /// Depth at which a coinbase output becomes spendable; 1 means in the next block.
    pub coinbase_maturity: u32,
    /// Maximum block size in bytes.
    pub max_block_size: u32,
    /// Maximum legacy sigops per block. Each P2PKH output counts as one.
    pub max_block_sigops: u32,
    /// Maximum number of seconds that a block's timestamp may be ahead of the local clock.
    pub max_future_drift: u32,
    /// The version byte of addresses.
    pub address_version: u8,
    /// The version byte of WIF private keys.
    pub wif_version: u8,
    /// The coin type of BIP44 key paths (SLIP44).
    pub coin_type: u32,
}

/// The parameters of a genesis block.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GenesisSpec {
    /// The timestamp, in Unix seconds.
    pub time: u32,
    /// The compact target.
    pub bits: CompactTarget,
    /// The nonce that meets the target.
    pub nonce: u32,
    /// The text in the coinbase script, at most 75 bytes.
    pub message: String,
    /// The recipient of the coinbase output.
    pub payout: GenesisPayout,
}

/// The recipient of the genesis coinbase output.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GenesisPayout {
    /// A P2PKH output, spendable like any other.
    KeyHash(PubkeyHash),
    /// A P2PK output to an uncompressed key, as in Bitcoin's genesis block. It is unspendable,
    /// because only P2PKH is supported.
    PublicKey([u8; 65]),
}

/// A difficulty adjustment rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Retarget {
    /// Every block uses the proof-of-work limit, as on Bitcoin Core's regtest.
    Fixed,
    /// Exponential in the parent's solve time (relative aserti3-2d), with an emergency difficulty
    /// adjustment for late blocks.
    Exponential {
        /// Seconds ahead of (behind) schedule that double (halve) the difficulty.
        half_life: u32,
        /// Seconds without a block after which the emergency difficulty adjustment begins.
        stall_after: u32,
        /// Seconds per doubling of the target during the emergency difficulty adjustment.
        stall_doubling: u32,
    },
}

impl ChainSpec {
    /// The default network, shared by all nodes that do not choose another.
    pub fn dev() -> Self {
        Self {
            name: "dev".into(),
            genesis: GenesisSpec {
                time: 1_767_225_600,
                bits: CompactTarget(0x1e07_ffff),
                nonce: 1_261_685,
                message: "Quarry dev network: coins of no value, blocks every 10 s".into(),
                payout: GenesisPayout::KeyHash(PubkeyHash::ZERO),
            },
            pow_limit: CompactTarget(0x1e07_ffff),
            target_spacing: 10,
            retarget: Retarget::Exponential {
                half_life: 120,
                stall_after: 120,
                stall_doubling: 10,
            },
            subsidy: Amount::from_units(50 * COIN).expect("50 coins are below the supply"),
            halving_interval: 210_000,
            coinbase_maturity: 1,
            max_block_size: 1_000_000,
            max_block_sigops: 20_000,
            max_future_drift: 60,
            address_version: 0,
            wif_version: 0x80,
            coin_type: 1,
        }
    }

    /// Bitcoin Core's regtest (`kernel/chainparams.cpp`, `CRegTestParams`).
    pub fn regtest() -> Self {
        let mut key = [0; 65];
        hex::decode_to_slice(BITCOIN_GENESIS_KEY, &mut key)
            .expect("the constant is 65 bytes of hex");
        Self {
            name: "regtest".into(),
            genesis: GenesisSpec {
                time: 1_296_688_602,
                bits: CompactTarget(0x207f_ffff),
                nonce: 2,
                message: "The Times 03/Jan/2009 Chancellor on brink of second bailout for banks"
                    .into(),
                payout: GenesisPayout::PublicKey(key),
            },
            pow_limit: CompactTarget(0x207f_ffff),
            target_spacing: 600,
            retarget: Retarget::Fixed,
            halving_interval: 150,
            coinbase_maturity: 100,
            max_future_drift: 7200,
            address_version: 0x6f,
            wif_version: 0xef,
            ..Self::dev()
        }
    }

    /// Whether every field equals that of [`Self::regtest`]. The name alone is not enough.
    pub fn is_regtest(&self) -> bool {
        *self == Self::regtest()
    }

    /// Maximum transaction size in bytes.
    pub fn max_tx_size(&self) -> u32 {
        self.max_block_size.min(MAX_TX_SIZE)
    }

    /// Returns a warning if the half-life is so long that the mean block interval can miss the
    /// target spacing by more than 1 %.
    pub fn half_life_warning(&self) -> Option<String> {
        /// The longest safe half-life, in target spacings. Each block rounds its target down to the
        /// compact form, which in the worst case loses an average of 2^-16 of its value. The
        /// adjustment makes up for that loss only when blocks are late, and the longer the
        /// half-life, the later they have to be.
        const MAX_SPACINGS: u32 = 500;
        let Retarget::Exponential { half_life, .. } = self.retarget else {
            return None;
        };
        let spacing = self.target_spacing;
        let limit = spacing.saturating_mul(MAX_SPACINGS);
        (half_life > limit).then(|| {
            format!(
                "with a half_life of {half_life} s, rounding errors of the target add up, \
                 so the mean block interval can miss {spacing} s by more than 1 %; a chain \
                 with a half_life of at most {limit} s keeps it"
            )
        })
    }

    /// The chain ID: the SHA-256 of a canonical serialization of all fields.
    pub fn chain_id(&self) -> ChainId {
        ChainId::from_bytes(sha256(self.canonical_form().as_bytes()))
    }

    /// The magic bytes that precede each block in a block file: Bitcoin Core's on regtest,
    /// otherwise the first four bytes of the chain ID.
    pub fn magic(&self) -> [u8; 4] {
        if self.is_regtest() {
            return REGTEST_MAGIC;
        }
        let [a, b, c, d, ..] = self.chain_id().to_bytes();
        [a, b, c, d]
    }

    /// The block subsidy at `height` (Bitcoin Core's `GetBlockSubsidy`). It is zero after 64
    /// halvings (BIP42).
    pub fn subsidy_at(&self, height: u32) -> Amount {
        let halvings = height / self.halving_interval;
        // `checked_shr` fails for a shift of 64 or more, by which time no subsidy is left.
        let units = self.subsidy.units().checked_shr(halvings).unwrap_or(0);
        Amount::from_units(units).expect("a halved amount is below the amount")
    }

    /// The confirmations after which a wallet spends a coinbase output. This is not a consensus
    /// rule: as in Bitcoin Core, a wallet waits one block longer, unless the maturity is 1.
    pub const fn wallet_maturity(&self) -> u32 {
        match self.coinbase_maturity {
            1 => 1,
            maturity => maturity.saturating_add(1),
        }
    }

    /// Returns the expected number of hashes for a block with the difficulty of the genesis block.
    pub fn initial_work(&self) -> f64 {
        self.genesis.bits.to_target().map_or(0.0, |target| target.work().to_f64())
    }

    /// The proof-of-work limit as a full target.
    ///
    /// # Panics
    /// Panics if `pow_limit` is invalid, which cannot happen for built-in specs or those from
    /// [`ChainSpec::from_toml`].
    pub fn pow_limit_target(&self) -> Target {
        self.pow_limit.to_target().expect("a spec's limit is checked when it is read")
    }

    /// Lists the fields in which two specs differ, each as `field: this / other`.
    pub fn differences(&self, other: &Self) -> Vec<String> {
        let ours = self.canonical_form();
        let theirs = other.canonical_form();
        let mut differences = Vec::new();
        for (our_line, their_line) in ours.lines().zip(theirs.lines()) {
            if our_line != their_line {
                let (field, our_value) = our_line.split_once('=').unwrap_or((our_line, ""));
                let (_, their_value) = their_line.split_once('=').unwrap_or_default();
                differences.push(format!("{field}: {our_value} / {their_value}"));
            }
        }
        differences
    }

    /// The preimage of the chain ID: one `name=value` line per field, in a fixed order.
    fn canonical_form(&self) -> String {
        let payout = match &self.genesis.payout {
            GenesisPayout::KeyHash(hash) => hash.to_string(),
            GenesisPayout::PublicKey(key) => hex::encode(key),
        };
        let (rule, half_life, stall_after, stall_doubling) = match self.retarget {
            Retarget::Fixed => ("fixed", 0, 0, 0),
            Retarget::Exponential { half_life, stall_after, stall_doubling } => {
                ("exponential", half_life, stall_after, stall_doubling)
            }
        };
        [
            ("name", self.name.clone()),
            ("genesis.time", self.genesis.time.to_string()),
            ("genesis.bits", self.genesis.bits.to_string()),
            ("genesis.nonce", self.genesis.nonce.to_string()),
            ("genesis.message", hex::encode(&self.genesis.message)),
            ("genesis.payout", payout),
            ("pow_limit", self.pow_limit.to_string()),
            ("target_spacing", self.target_spacing.to_string()),
            ("retarget.rule", rule.to_owned()),
            ("retarget.half_life", half_life.to_string()),
            ("retarget.stall_after", stall_after.to_string()),
            ("retarget.stall_doubling", stall_doubling.to_string()),
            ("subsidy", self.subsidy.units().to_string()),
            ("halving_interval", self.halving_interval.to_string()),
            ("coinbase_maturity", self.coinbase_maturity.to_string()),
            ("max_block_size", self.max_block_size.to_string()),
            ("max_block_sigops", self.max_block_sigops.to_string()),
            ("max_future_drift", self.max_future_drift.to_string()),
            ("address_version", self.address_version.to_string()),
            ("wif_version", self.wif_version.to_string()),
            ("coin_type", self.coin_type.to_string()),
        ]
        .map(|(field, value)| format!("{field}={value}\n"))
        .concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::primitives::{Block, Decode};

    #[test]
    fn regtest_genesis_matches_bitcoin_core() {
        let genesis = ChainSpec::regtest().genesis_block();
        assert_eq!(
            genesis.hash().to_string(),
            "0f9188f13cb7b2c71f2a335e3a4fc328bf5beb436012afca590b1a11466e2206"
        );
        assert_eq!(
            genesis.header.merkle_root.to_string(),
            "4a5e1e4baab89f3a32518a88c31bc87f618f76673e2cc77ab2127b7afdeda33b"
        );
        assert_eq!(genesis.compute_merkle_root(), (genesis.header.merkle_root, false));
        assert_eq!(ChainSpec::regtest().magic(), [0xfa, 0xbf, 0xb5, 0xda]);
    }

    #[test]
    fn built_in_genesis_blocks_meet_their_targets() {
        for spec in [ChainSpec::dev(), ChainSpec::regtest()] {
            let hash = spec.genesis_block().hash();
            assert!(
                spec.genesis.bits.to_target().unwrap().is_met_by(&hash),
                "{} {hash}",
                spec.name
            );
            let bytes = crate::primitives::Encode::to_bytes(&spec.genesis_block());
            assert_eq!(Block::from_bytes(&bytes).unwrap(), spec.genesis_block());
        }
    }

    // B5: the halving boundaries of regtest, and BIP42's end of the subsidy.
    /// Covers scenario B5.
    #[test]
    fn subsidy_halves_and_ends() {
        let spec = ChainSpec::regtest();
        for (height, units) in [
            (149, 50 * COIN),
            (150, 25 * COIN),
            (299, 25 * COIN),
            (300, 25 * COIN / 2),
            (150 * 33 - 1, 1),
            (150 * 33, 0),
            (150 * 64, 0),
            (u32::MAX, 0),
        ] {
            assert_eq!(spec.subsidy_at(height).units(), units, "height {height}");
        }
    }

    #[test]
    fn differences_are_listed_by_field() {
        let mut other = ChainSpec::dev();
        other.target_spacing = 60;
        other.genesis.time += 1;
        assert_eq!(
            ChainSpec::dev().differences(&other),
            ["genesis.time: 1767225600 / 1767225601", "target_spacing: 10 / 60"]
        );
        assert_ne!(ChainSpec::dev().chain_id(), other.chain_id());
    }
}
