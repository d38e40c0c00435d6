//! Connects the explorer's faucet to the selected wallet.

use std::sync::Arc;

use quarry_core::primitives::{Amount, PubkeyHash, Txid};
use quarry_explorer::{Faucet, Unpaid};
use quarry_rpc::RpcContext;
use quarry_wallet::service::catch_up::{self, Lag};
use quarry_wallet::service::pay::{Checks, Order, pay};
use quarry_wallet::service::spend::SpendRequest;
use quarry_wallet::service::{Error, LoadedWallet, WalletContext, WalletService};
use quarry_wallet::{PaymentError, WalletError};

use super::config::Config;

/// Returns the faucet of `--faucet`, if the node has one.
pub(super) fn start(config: &Config, services: Arc<RpcContext>) -> Option<Arc<Faucet>> {
    let cap = config.faucet?;
    let name = config.faucet_wallet.clone();
    let balance = {
        let services = Arc::clone(&services);
        let name = name.clone();
        move || spendable(&services.wallet_context(), &services.wallet, &name)
    };
    let wallet = move |recipient, amount| {
        let context = services.wallet_context();
        send(&context, &services.wallet, &name, recipient, amount).map_err(unpaid_reason)
    };
    let faucet = Faucet::new(cap, Box::new(wallet), Box::new(balance));
    Some(Arc::new(faucet))
}

/// Returns what the wallet `name` can spend now. A missing wallet counts as empty. Any other error
/// gives `None`, because the balance is then unknown.
fn spendable(context: &WalletContext, wallets: &WalletService, name: &str) -> Option<Amount> {
    let read = |wallet: &LoadedWallet| {
        wallet.with_synced(context, |open| open.tx_store.balances().trusted)
    };
    match wallets.with_any(Some(name), read).flatten() {
        Ok(balance) => Some(balance),
        Err(error) => matches!(unpaid_reason(error), Unpaid::Empty).then_some(Amount::ZERO),
    }
}

/// Pays `recipient` from the wallet `name`, as the command `send` does. The wallet is not added to
/// the loaded wallets, because that would change which wallet an RPC call selects by default.
fn send(
    context: &WalletContext,
    wallets: &WalletService,
    name: &str,
    recipient: PubkeyHash,
    amount: Amount,
) -> Result<Txid, Error> {
    catch_up::wait(context)?;
    let request = SpendRequest {
        max_fee: wallets.max_tx_fee(),
        ..SpendRequest::new(vec![(recipient, amount)], context.minimum_fee_rate()?)
    };
    let order = Order::new(request, Checks::Send);
    let pay_from = |wallet: &LoadedWallet| {
        wallet.with_synced(context, |open| pay(context, open, &order, Lag::None))?
    };
    let receipt = wallets.with_any(Some(name), pay_from)??;
    Ok(receipt.txid)
}

/// Classifies a wallet error for the explorer, which words the response.
fn unpaid_reason(error: Error) -> Unpaid {
    match error {
        Error::Payment(PaymentError::NotEnoughFunds { .. })
        | Error::Wallet(WalletError::NotFound { .. }) => Unpaid::Empty,
        Error::Wallet(WalletError::Locked) => Unpaid::Locked,
        Error::MempoolChainLimit => Unpaid::Unconfirmed,
        Error::CatchingUp => Unpaid::Behind,
        Error::RepeatsWaiting { txid, .. } => Unpaid::Waiting(txid),
        other => Unpaid::Failed(other.to_string()),
    }
}
