use std::error::Error;

use bdk_esplora::{EsploraExt, esplora_client::Builder};
use bdk_wallet::bitcoin::{Amount, Network, bip32::Xpriv};
use bdk_wallet::{Balance, KeychainKind, Wallet};
use bitcoincore_rpc::{Client, RpcApi};
use serde_json::{Value, json};

pub fn follow_a_reorg(rpc: &Client, esplora_url: &str) -> Result<(), Box<dyn Error>> {
    let key = Xpriv::new_master(Network::Regtest, &[7; 32])?;
    let descriptor = |branch: u8| format!("pkh({key}/44h/1h/0h/{branch}/*)");
    let mut wallet = Wallet::create(descriptor(0), descriptor(1))
        .network(Network::Regtest)
        .create_wallet_no_persist()?;
    let esplora = Builder::new(esplora_url).build_blocking();
    let sync = |wallet: &mut Wallet| -> Result<Balance, Box<dyn Error>> {
        let update = esplora.sync(wallet.start_sync_with_revealed_spks(), 1)?;
        wallet.apply_update(update)?;
        Ok(wallet.balance())
    };

    let address = wallet.reveal_next_address(KeychainKind::External).address;
    let payment: Value = rpc.call("faucet", &[json!(address), json!(5)])?;
    assert_eq!(sync(&mut wallet)?.confirmed, Amount::from_int_btc(5));

    // The parameters are the depth, the txids to drop and the txids to double-spend.
    rpc.call::<Value>("reorg", &[json!(1), json!([]), json!([payment["txid"]])])?;
    assert_eq!(sync(&mut wallet)?.total(), Amount::ZERO);
    Ok(())
}
