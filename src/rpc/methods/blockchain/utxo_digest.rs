//! UTXO set hashes and totals for `gettxoutsetinfo` (Bitcoin Core, `kernel/coinstats.cpp`).

use quarry_core::primitives::{
    BlockHash, Coin, Encode, MuHash, OutPoint, Script, Txid, sha256, write_compact_size,
};
use sha2::{Digest, Sha256};

/// Per-UTXO overhead in `bogosize`, Bitcoin Core's database-independent size metric: the txid,
/// vout, height with coinbase flag, amount and script length.
const BOGO_OVERHEAD: u64 = 32 + 4 + 4 + 8 + 2;

/// The running state of the requested UTXO set hash.
pub(crate) enum SetHash {
    /// `hash_serialized_3`: double SHA-256 of all coins in outpoint order.
    Serialized(Sha256),
    /// `muhash`: independent of order.
    MuHash(Box<MuHash>),
    /// No hash was requested.
    None,
}

impl SetHash {
    /// The empty hash state for a `hash_type`; `None` if the type is unknown.
    pub(crate) fn named(name: &str) -> Option<Self> {
        match name {
            "hash_serialized_3" => Some(Self::Serialized(Sha256::new())),
            "muhash" => Some(Self::MuHash(Box::default())),
            "none" => Some(Self::None),
            _ => None,
        }
    }

    fn add(&mut self, encoded_coin: &[u8]) {
        match self {
            Self::Serialized(hash) => hash.update(encoded_coin),
            Self::MuHash(hash) => hash.insert(encoded_coin),
            Self::None => {}
        }
    }
}

/// Appends the bytes that are hashed for a coin (Bitcoin Core, `TxOutSer`).
fn encode_coin(outpoint: &OutPoint, coin: &Coin, out: &mut Vec<u8>) {
    outpoint.encode(out);
    let height_and_coinbase = (coin.height << 1) | u32::from(coin.is_coinbase);
    height_and_coinbase.encode(out);
    coin.value.units().encode(out);
    write_compact_size(Script::P2PKH_LEN, out);
    Script::append_p2pkh(&coin.pubkey_hash, out);
}

/// The finished hashes, of which only the requested one is set. Their type is `BlockHash` only so
/// that they are displayed byte-reversed, as in Bitcoin Core.
pub(crate) struct FinishedHashes {
    pub(crate) serialized: Option<BlockHash>,
    pub(crate) muhash: Option<BlockHash>,
}

/// Accumulates the hash and totals. Coins must be added in outpoint order.
pub(crate) struct SetDigest {
    hash: SetHash,
    /// The buffer in which each coin is serialized.
    encoded_coin: Vec<u8>,
    /// The txid of the previous coin. The coins of a transaction are adjacent in outpoint order.
    last_txid: Option<Txid>,
    /// Database-independent size of the UTXO set.
    pub(crate) bogosize: u64,
    /// Number of transactions with unspent outputs.
    pub(crate) transactions: u64,
}

impl SetDigest {
    pub(crate) const fn new(hash: SetHash) -> Self {
        Self { hash, encoded_coin: Vec::new(), last_txid: None, bogosize: 0, transactions: 0 }
    }

    pub(crate) fn add(&mut self, outpoint: &OutPoint, coin: &Coin) {
        self.bogosize += BOGO_OVERHEAD + Script::P2PKH_LEN as u64;
        if self.last_txid != Some(outpoint.txid) {
            self.transactions += 1;
        }
        self.last_txid = Some(outpoint.txid);

        self.encoded_coin.clear();
        encode_coin(outpoint, coin, &mut self.encoded_coin);
        self.hash.add(&self.encoded_coin);
    }

    pub(crate) fn finish(self) -> FinishedHashes {
        match self.hash {
            SetHash::Serialized(hasher) => {
                let hash = BlockHash::from_bytes(sha256(&hasher.finalize()));
                FinishedHashes { serialized: Some(hash), muhash: None }
            }
            SetHash::MuHash(hasher) => {
                let hash = BlockHash::from_bytes(hasher.finish());
                FinishedHashes { serialized: None, muhash: Some(hash) }
            }
            SetHash::None => FinishedHashes { serialized: None, muhash: None },
        }
    }
}

#[cfg(test)]
mod tests {
    use quarry_core::primitives::{Amount, COIN, PubkeyHash};

    use super::*;

    fn coin(txid: u8, vout: u32, owner: u8, units: u64) -> (OutPoint, Coin) {
        let point = OutPoint { txid: Txid::from_bytes([txid; 32]), vout };
        let coin = Coin {
            value: Amount::from_units(units).expect("in range"),
            pubkey_hash: PubkeyHash::from_bytes([owner; 20]),
            height: 5,
            is_coinbase: true,
        };
        (point, coin)
    }

    /// The expected values were computed independently in Python from Bitcoin Core's `TxOutSer`
    /// layout: outpoint, `height * 2 + is_coinbase`, output.
    #[test]
    fn utxo_set_hashes_match_bitcoin_core_serialization() {
        let (first, mut second) = (coin(0x11, 1, 0x22, 50 * COIN), coin(0x33, 0, 0x44, 1));
        (second.1.height, second.1.is_coinbase) = (7, false);
        let digest = |name: &str, coins: &[(OutPoint, Coin)]| {
            let mut digest = SetDigest::new(SetHash::named(name).expect("a name"));
            for (point, coin) in coins {
                digest.add(point, coin);
            }
            digest
        };
        let hash = |name: &str, coins: &[(OutPoint, Coin)]| {
            let FinishedHashes { serialized, muhash } = digest(name, coins).finish();
            assert_eq!(muhash.is_some(), name == "muhash");
            serialized.or(muhash).map(|hash| hash.to_string())
        };
        assert_eq!(
            hash("hash_serialized_3", &[first, second]).as_deref(),
            Some("4dc61ca68175e4401579d562563ed2c2da4ef0e0f40ddd8d43a759ff11d315f2")
        );
        for coins in [[first, second], [second, first]] {
            assert_eq!(
                hash("muhash", &coins).as_deref(),
                Some("97b810258e3513beacc39fcd7439e04090a71f3dd767305143d34e124563bb80")
            );
        }
        assert_eq!(hash("none", &[first]), None);
        let none = digest("none", &[first, second]);
        assert_eq!((none.bogosize, none.transactions), (2 * 75, 2));
        assert!(SetHash::named("md5").is_none());
    }
}
