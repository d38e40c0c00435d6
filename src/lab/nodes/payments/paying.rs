//! The action `pay`: selects coins from one node's default wallet, has that wallet sign a payment to
//! another node, sends it, and logs it.

use std::sync::Mutex;

use quarry_core::primitives::Amount;
use quarry_core::util::sync::lock;
use quarry_rpc::requests;
use quarry_rpc::results::SentTxid;
use quarry_sim::error::LabError;
use quarry_sim::model::action::{Outcome, Payment, check_label};
use quarry_sim::model::event::Event;
use quarry_sim::model::payments::{Funding, History, SentPayment, with_fee};
use quarry_sim::model::values::Coins;

use super::mining::Mining;
use super::selection::{ANY_CONFIRMATIONS, Selection, select, select_safest};
use super::{rejection, wallet_rpc};
use crate::nodes::chain_reader::SignedTransaction;
use crate::nodes::client::NodeClient;
use crate::nodes::reconciler::Reconciler;

/// What happens if the sender of a payment has too few coins.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Shortfall {
    /// The sender mines a block reward, if that is enough.
    Mine,
    /// The payment fails, as a student's must.
    Fail,
}

/// A hook that sees a transaction before it is sent. An error keeps it from being sent.
pub(crate) type Approval<'a> = &'a dyn Fn(&SignedTransaction) -> Result<(), LabError>;

/// Selects the coins for a payment. If the sender has too few, and one more block reward would cover
/// the payment, the sender first mines that reward.
fn select_or_mine(
    reconciler: &Reconciler,
    sender: &NodeClient,
    amount: Amount,
    fee: Option<Amount>,
) -> Result<Funding, LabError> {
    // If two senders mined at the same time, the blocks of one of them would become stale.
    static MINING_FOR_SENDER: Mutex<()> = Mutex::new(());

    let mining = Mining::new(reconciler);
    let cost = with_fee(amount, fee);
    let insufficient_funds = |balance| LabError::insufficient_funds(sender.number, balance, cost);
    let balance = match select(reconciler, sender, amount, fee, ANY_CONFIRMATIONS)? {
        Selection::Sufficient(inputs_and_fee) => return Ok(inputs_and_fee),
        Selection::Insufficient { balance } => balance,
    };
    let with_reward = balance.checked_add(mining.next_subsidy(sender)?);
    if with_reward.is_some_and(|sum| sum < cost) {
        return Err(insufficient_funds(balance));
    }

    let _one_at_a_time = lock(&MINING_FOR_SENDER);
    mining.fund_sender(sender)?;
    match select(reconciler, sender, amount, fee, ANY_CONFIRMATIONS)? {
        Selection::Sufficient(inputs_and_fee) => Ok(inputs_and_fee),
        Selection::Insufficient { balance } => Err(insufficient_funds(balance)),
    }
}

/// Pays from one node's wallet to another's, and adds the payment to `history`. A double spend
/// reuses the inputs of the earlier payment. `approve` sees the signed transaction before it is
/// sent to any mempool.
pub(crate) fn pay(
    reconciler: &Reconciler,
    payment: &Payment,
    history: &Mutex<History>,
    shortfall: Shortfall,
    approve: Approval<'_>,
) -> Result<Outcome, LabError> {
    let cluster = &reconciler.cluster;
    let sender = cluster.client(&payment.from)?;
    let recipient = cluster.client(&payment.to)?;
    let relay = cluster.client(payment.via.as_ref().unwrap_or(&payment.from))?;
    let from = sender.number;
    let to = recipient.number;
    let Coins(amount) = payment.amount;
    let fee = payment.fee.map(|Coins(fee)| fee);
    if let Some(label) = &payment.label {
        check_label(label)?;
    }
    let destination = match recipient.wallet.cached_address() {
        Some(address) => address,
        None => wallet_rpc::register_address(cluster, &recipient)?,
    };

    let _paying = sender.wallet.lock_payments();
    let reused_funding = match &payment.double_spend {
        Some(earlier) => Some(lock(history).funding_of_rival(earlier, from, amount, fee)?),
        None => None,
    };
    let change_address = wallet_rpc::register_address(cluster, &sender)?;
    let funding = match (reused_funding, shortfall) {
        (Some(funding), _) => funding,
        (None, Shortfall::Mine) => select_or_mine(reconciler, &sender, amount, fee)?,
        (None, Shortfall::Fail) => select_safest(reconciler, &sender, amount, fee)?,
    };

    let chain = &cluster.config.chain;
    let hex = wallet_rpc::sign(&funding, &sender, chain, &change_address, &destination, amount)?;
    approve(&SignedTransaction::new(hex.clone())?)?;
    let is_double_spend = payment.double_spend.is_some();
    // The fee rate has no limit, because the user has chosen the fee.
    let SentTxid(txid) = relay
        .get(&requests::sendrawtransaction_any_fee(&hex))
        .map_err(|error| rejection::explain(error, &relay, &hex, &funding, is_double_spend))?;

    let paid_fee = Amount::from_units(funding.fee).ok();
    let size = hex.len() / 2;
    lock(history).add(SentPayment {
        amount,
        txid,
        label: payment.label.clone(),
        sender: from,
        recipient: to,
        funding,
        hex,
    });
    // The observer logs only the balances of a transaction's recipients. Without change, the sender
    // is not among them.
    cluster.observer.log_balance(&sender);
    cluster.log.push(Event::Payment {
        txid,
        from,
        to,
        amount: amount.to_decimal_string8(),
        label: payment.label.clone(),
        fee: paid_fee.map(Amount::to_decimal_string8),
        size: Some(size),
    });
    Ok(Outcome::paid(txid, from, to, amount))
}
