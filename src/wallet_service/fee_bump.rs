//! Fee bumping: replace-by-fee (BIP125) and child-pays-for-parent.

use crate::primitives::{Amount, PubkeyHash, Txid};
use crate::wallet::{self, FeeRate, Payee, SignedTransaction, WalletCoin, WalletTx};

use super::context::WalletContext;
use super::error::{BumpError, Error};
use super::loaded::OpenWallet;
use super::spend;
use super::spend::{SpendRequest, TxMetadata};

/// Minimum fee rate increase of a replacement in sat/kvB: the mempool's incremental relay fee.
const MIN_INCREMENT: u64 = 1_000;
/// Default fee rate increase in sat/kvB (Bitcoin Core, `WALLET_INCREMENTAL_RELAY_FEE`).
const DEFAULT_INCREMENT: u64 = 5_000;

/// A wallet transaction that can be replaced: in the mempool, with only wallet inputs and no
/// descendants.
pub(crate) struct Replaceable {
    tx: WalletTx,
    pub(crate) fee: Amount,
    /// Fee rate in sat/kvB, rounded up.
    rate: u64,
}

impl Replaceable {
    /// Looks up a wallet transaction and checks that it can be replaced.
    pub(crate) fn find(
        context: &WalletContext,
        open: &OpenWallet<'_>,
        txid: &Txid,
    ) -> Result<Self, Error> {
        let tx = open.tx_store.transaction(txid);
        let tx = tx.ok_or(Error::UnknownTransaction)?.into_owned();
        if !spend::is_in_mempool(open, txid) {
            return Err(BumpError::NotPending.into());
        }
        let fee = tx.fee.ok_or(BumpError::ForeignInputs)?;
        let entry = context.mempool.entry_blocking(*txid);
        let entry = entry.ok_or(BumpError::NotInMempool)?;
        if entry.descendants.count > 1 {
            return Err(BumpError::MempoolDescendants.into());
        }
        // A wallet descendant may be outside the mempool, and could never confirm afterwards.
        let is_spent = |credit: &Payee| {
            open.tx_store
                .spenders(&tx.outpoint(credit))
                .next()
                .is_some()
        };
        if tx.credits.iter().any(is_spent) {
            return Err(BumpError::WalletDescendants.into());
        }
        let rate = fee.units().saturating_mul(1000).div_ceil(entry.size.max(1));
        Ok(Self { tx, fee, rate })
    }

    /// The replacement's fee rate: `requested` if it is high enough, or a default increase.
    pub(crate) fn new_rate(&self, requested: Option<FeeRate>) -> Result<FeeRate, Error> {
        let raised = |increment| FeeRate::per_kilobyte(self.rate.saturating_add(increment));
        let (rate, minimum) = (
            requested.unwrap_or(raised(DEFAULT_INCREMENT)),
            raised(MIN_INCREMENT),
        );
        if rate < minimum {
            let error = BumpError::RateTooLow {
                minimum: minimum.units_per_kilobyte(),
                increment: MIN_INCREMENT,
            };
            return Err(error.into());
        }
        Ok(rate)
    }

    /// The original change output: the wallet output at `index`, or else the first one to a change
    /// address.
    pub(crate) fn change_output(
        &self,
        open: &OpenWallet<'_>,
        index: Option<i64>,
    ) -> Result<Option<&Payee>, Error> {
        let mut credits = self.tx.credits.iter();
        let Some(index) = index else {
            return Ok(credits.find(|payee| is_change(open, &payee.hash)));
        };
        let found = credits.find(|payee| i64::from(payee.vout) == index);
        Ok(Some(found.ok_or(BumpError::ChangeIndex)?))
    }

    /// The spend request for the replacement, with the same inputs and either the original
    /// recipients or `outputs`.
    pub(crate) fn request(
        &self,
        open: &OpenWallet<'_>,
        change: Option<&Payee>,
        outputs: Option<Vec<(PubkeyHash, Amount)>>,
        rate: FeeRate,
    ) -> Result<SpendRequest, Error> {
        let tx = &self.tx;
        let all = tx.payees.iter().chain(&tx.credits);
        let mut others: Vec<&Payee> = all
            .filter(|payee| Some(payee.vout) != change.map(|change| change.vout))
            .collect();
        others.sort_by_key(|payee| payee.vout);
        let same = others
            .iter()
            .map(|payee| (payee.hash, payee.value))
            .collect();
        let fixed: Vec<WalletCoin> = tx
            .debits
            .iter()
            .map(|(outpoint, coin)| WalletCoin {
                outpoint: *outpoint,
                coin: *coin,
                confirmations: 0,
            })
            .collect();
        let mut fee_payers = Vec::new();
        let mut change_address = change.map(|change| change.hash);
        let to = match outputs {
            // As in Bitcoin Core, an output to a change address only names the change, whose
            // amount is recomputed. If it is the only output, it pays the fee.
            Some(outputs) => {
                let named = outputs.into_iter();
                let (back, to): (Vec<_>, Vec<_>) =
                    named.partition(|(hash, _)| is_change(open, hash));
                change_address = back.first().map(|(hash, _)| *hash).or(change_address);
                if to.is_empty() && !back.is_empty() {
                    fee_payers.push(0);
                    back
                } else {
                    to
                }
            }
            // A transaction that only pays the wallet does so again, minus the new fee.
            None if others.is_empty() => {
                fee_payers.push(0);
                let whole = sum(&fixed)?;
                let back = change.map(|change| (change.hash, whole));
                back.into_iter().collect()
            }
            None => same,
        };
        let position = change.and_then(|change| usize::try_from(change.vout).ok());
        Ok(SpendRequest {
            fixed,
            change: change_address,
            change_position: position.filter(|at| *at <= to.len()),
            // A replacement must not add unconfirmed inputs (BIP125, rule 2).
            confirmations: 1..=u32::MAX,
            fee_payers,
            ..SpendRequest::new(to, rate)
        })
    }
}

/// Whether an address is one of the wallet's unlabelled change addresses.
fn is_change(open: &OpenWallet<'_>, hash: &PubkeyHash) -> bool {
    let owned = open.address(hash);
    owned.is_some_and(|owned| owned.is_change()) && open.wallet.label(hash).is_none()
}

/// Metadata for the replacement of `txid`, which inherits its comments.
pub(crate) fn replacement_metadata(
    context: &WalletContext,
    open: &OpenWallet<'_>,
    txid: Txid,
) -> TxMetadata {
    let sent = open
        .wallet
        .outgoing_payment(&context.spec().chain_id(), &txid);
    let (comment, to) = sent
        .map(|sent| (sent.comment.clone(), sent.to.clone()))
        .unwrap_or_default();
    TxMetadata {
        comment,
        to,
        replaces: Some(txid),
    }
}

/// Broadcasts a child that spends the wallet's outputs of `txid` back to the wallet, with a fee
/// that raises the whole package to `rate`.
pub(crate) fn send_child(
    context: &WalletContext,
    open: &mut OpenWallet<'_>,
    txid: Txid,
    rate: FeeRate,
) -> Result<SignedTransaction, Error> {
    let unconfirmed = spend::is_in_mempool(open, &txid);
    let entry = context.mempool.entry_blocking(txid).filter(|_| unconfirmed);
    let entry = entry.ok_or(BumpError::ParentNotInMempool)?;
    let known = open.tx_store.transaction(&txid);
    let coins = known.iter().flat_map(|tx| {
        let points = tx.credits.iter().map(|credit| tx.outpoint(credit));
        points.filter_map(|point| open.tx_store.coin(&point))
    });
    let coins: Vec<WalletCoin> = coins.map(|coin| spend::wallet_coin(&coin)).collect();
    if coins.is_empty() {
        return Err(BumpError::NoWalletOutput.into());
    }
    // The shortfall of the parent and its unconfirmed ancestors at the target rate.
    let paid = u64::try_from(entry.ancestors.fee).unwrap_or(u64::MAX);
    let whole = rate.fee(entry.ancestors.size)?.units();
    let missing = Amount::from_units(whole.saturating_sub(paid)).unwrap_or(Amount::MAX);
    let hash = spend::change_address(context, open)?;
    let own = wallet::prepare_all(
        &wallet::worth_spending(coins, rate)?,
        &[(hash, None)],
        rate,
        0,
    )?;
    let request = SpendRequest {
        fee_payers: vec![0],
        fixed: own.coins.clone(),
        add_inputs: false,
        least_fee: own.fee.checked_add(missing).unwrap_or(Amount::MAX),
        ..SpendRequest::new(vec![(hash, sum(&own.coins)?)], rate)
    };
    let prepared = spend::prepare(context, open, request)?;
    spend::send(context, open, prepared, TxMetadata::default())
}

fn sum(coins: &[WalletCoin]) -> Result<Amount, Error> {
    let sum = Amount::checked_sum(coins.iter().map(|coin| coin.coin.value));
    sum.ok_or(Error::AmountOverflow)
}
