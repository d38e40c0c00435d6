//! The wallet's keys and key origins for PSBTs (BIP174).

use quarry_core::keys::SecretKey;
use quarry_core::primitives::{PubkeyHash, hash160};

use super::error::Error;
use super::open::OpenWallet;
use crate::Psbt;

/// Adds the origins of the wallet's keys to its outputs and unfinalized inputs.
pub fn add_key_origins(open: &OpenWallet<'_>, psbt: &mut Psbt) {
    for input in 0..psbt.transaction().inputs.len() {
        let owner = psbt.coin(input).map(|(_, hash)| hash);
        let key = owner.and_then(|hash| open.wallet.public_key(&hash));
        if let Some(key) = key.filter(|_| !psbt.is_final(input)) {
            psbt.put_input_key(input, &key);
        }
    }
    for output in 0..psbt.transaction().outputs.len() {
        let hash = psbt.transaction().outputs[output].script_pubkey.as_p2pkh();
        if let Some(key) = hash.and_then(|hash| open.wallet.public_key(&hash)) {
            psbt.put_output_key(output, &key);
        }
    }
}

/// The private key for input `input`, which spends a coin of `hash`, if the wallet has it.
pub fn signing_key(
    open: &OpenWallet<'_>,
    psbt: &Psbt,
    input: usize,
    hash: &PubkeyHash,
) -> Result<Option<SecretKey>, Error> {
    if let Some(key) = open.wallet.secret_key_for(hash)? {
        return Ok(Some(key));
    }
    // The input's BIP32 origin covers addresses that a watch-only copy of the wallet revealed but
    // this wallet has not.
    match psbt.input_keys(input).into_iter().find(|key| hash160(&key.public) == *hash) {
        Some(key) => Ok(open.wallet.secret_key_at(&key.origin, hash)?),
        None => Ok(None),
    }
}
