//! Fee bumping: replace-by-fee (BIP125) and child-pays-for-parent.

use quarry_core::primitives::{Amount, Encode, OutPoint, PubkeyHash, Transaction, Txid};

use super::context::WalletContext;
use super::error::{BumpError, Error};
use super::open::{OpenWallet, wallet_transaction};
use super::relatives::ancestor_fee;
use super::spend;
use super::spend::{SpendRequest, TxMetadata};
use crate::spend::coin_selection::{BYTES_PER_KILOBYTE, tx_bytes};
use crate::{FeeRate, PaymentTag, PreparedTransaction, SignedTransaction, WalletCoin};

/// Default fee rate increase in sat/kvB (Bitcoin Core, `WALLET_INCREMENTAL_RELAY_FEE`).
const DEFAULT_INCREMENT: u64 = 5_000;

/// The fee rate of a replacement.
#[derive(Debug, Clone, Copy)]
pub enum BumpRate {
    /// This rate, which must pay for the replacement.
    Exactly(FeeRate),
    /// The original rate plus a default increase, or this rate if it is higher.
    AtLeast(FeeRate),
}

/// The options of a replacement.
pub struct BumpRequest {
    /// How the new fee rate is chosen.
    pub rate: BumpRate,
    /// Outputs that replace the original ones.
    pub outputs: Option<Vec<(PubkeyHash, Amount)>>,
    /// Index of the original output that pays the increase; by default the change.
    pub change_index: Option<usize>,
    /// Whether the replacement signals BIP125 replaceability.
    pub replaceable: bool,
    /// Whether inputs may belong to others, who sign a PSBT later.
    pub allows_foreign_inputs: bool,
    /// Maximum absolute fee.
    pub max_fee: Amount,
}

/// Builds the unsigned replacement of a wallet transaction. Also returns the original fee. It
/// spends every original input, so that no two versions of the payment can both confirm.
pub fn prepare_replacement(
    context: &WalletContext,
    open: &mut OpenWallet<'_>,
    txid: &Txid,
    bump: &BumpRequest,
) -> Result<(Amount, PreparedTransaction), Error> {
    let original = Original::find(context, open, txid, bump.change_index)?;
    original.check_replaceable(context, open, txid)?;
    let is_foreign = |coin: &WalletCoin| open.address(&coin.coin.pubkey_hash).is_none();
    if !bump.allows_foreign_inputs && original.coins.iter().any(is_foreign) {
        return Err(BumpError::ForeignInputs.into());
    }
    let (fee_rate, min_fee) = original.new_fee(context, bump)?;

    let Outputs { recipients, fee_payers, change, change_position } =
        original.replacement_outputs(open, bump)?;
    // A lock time that the payer chose and that has not passed still holds for the replacement.
    let tip_height = context.reader().tip().height;
    let request = SpendRequest {
        preselected: original.coins,
        change,
        change_position,
        // A replacement must not add unconfirmed inputs (BIP125, rule 2).
        confirmations: 1..=u32::MAX,
        fee_payers,
        lock_time: Some(original.tx.lock_time).filter(|time| *time > tip_height),
        tag: PaymentTag::of(&original.tx),
        min_fee,
        max_fee: bump.max_fee,
        replaceable: bump.replaceable,
        ..SpendRequest::new(recipients, fee_rate)
    };
    Ok((original.fee, spend::prepare(context, open, request)?))
}

/// The outputs of a replacement, as the fields of a [`SpendRequest`].
struct Outputs {
    recipients: Vec<(PubkeyHash, Amount)>,
    fee_payers: Vec<usize>,
    change: Option<PubkeyHash>,
    change_position: Option<usize>,
}

/// A wallet transaction whose inputs no block has spent.
struct Original {
    tx: Transaction,
    /// The coins that it spends, in input order.
    coins: Vec<WalletCoin>,
    outputs: Vec<(PubkeyHash, Amount)>,
    fee: Amount,
}

impl Original {
    /// Looks up a wallet transaction and the coins that it spends. Also checks that `change_index`,
    /// if given, is one of its outputs.
    fn find(
        context: &WalletContext,
        open: &OpenWallet<'_>,
        txid: &Txid,
        change_index: Option<usize>,
    ) -> Result<Self, Error> {
        let tx = wallet_transaction(context, open, txid)?
            .filter(|_| open.tx_store.status(txid).is_some())
            .ok_or(Error::UnknownTransaction)?;
        let outputs: Vec<(PubkeyHash, Amount)> = tx
            .outputs
            .iter()
            .filter_map(|output| output.script_pubkey.as_p2pkh().zip(output.value.check().ok()))
            .collect();
        if change_index.is_some_and(|index| index >= outputs.len()) {
            return Err(BumpError::ChangeIndex.into());
        }

        let points: Vec<OutPoint> = tx.inputs.iter().map(|input| input.previous_output).collect();
        let mut coins = Vec::with_capacity(points.len());
        for (point, coin) in points.iter().zip(spend::coins_at(context, &points)?) {
            let coin = coin.ok_or(BumpError::InputSpent(*point))?;
            coins.push(spend::preselected(*point, coin));
        }

        let spent = sum(&coins)?;
        let paid = Amount::checked_sum(outputs.iter().map(|(_, amount)| *amount));
        let fee = paid.and_then(|paid| spent.checked_sub(paid)).ok_or(Error::AmountOverflow)?;
        Ok(Self { tx, coins, outputs, fee })
    }

    /// The checks of Bitcoin Core's `PreconditionChecks`, in its order.
    fn check_replaceable(
        &self,
        context: &WalletContext,
        open: &OpenWallet<'_>,
        txid: &Txid,
    ) -> Result<(), Error> {
        // A wallet descendant may be outside the mempool, and could never confirm afterwards.
        let mut points = (0..).zip(&self.outputs).map(|(vout, _)| OutPoint { txid: *txid, vout });
        if points.any(|point| open.tx_store.has_spender(&point)) {
            let last = open.tx_store.last_descendant(*txid);
            let error = last.map_or(BumpError::WalletDescendants, BumpError::BumpDescendant);
            return Err(error.into());
        }
        let entry = context.mempool.entry_blocking(*txid)?;
        // The count includes the transaction itself.
        if entry.is_some_and(|entry| entry.descendants.count > 1) {
            return Err(BumpError::MempoolDescendants.into());
        }
        let status = open.tx_store.status(txid);
        if status.is_some_and(|status| open.tx_store.confirmations(status) != 0) {
            return Err(BumpError::NotPending.into());
        }
        let sent = open.wallet.outgoing_payment(&open.chain, txid);
        match sent.and_then(|sent| sent.replaced_by) {
            Some(by) => Err(BumpError::AlreadyBumped { txid: *txid, by }.into()),
            None => Ok(()),
        }
    }

    /// The replacement's fee rate, and the least fee that pays for its relay (BIP125, rule 4).
    fn new_fee(
        &self,
        context: &WalletContext,
        bump: &BumpRequest,
    ) -> Result<(FeeRate, Amount), Error> {
        let info = context.mempool.info_blocking()?;
        let outputs = bump.outputs.as_ref().unwrap_or(&self.outputs);
        let bytes = tx_bytes(self.coins.len() as u64, outputs.len() as u64)?;
        let increment = FeeRate::per_kilobyte(info.incremental_fee).fee(bytes)?;
        let minimum = self.fee.checked_add(increment).unwrap_or(Amount::MAX);

        let rate = match bump.rate {
            BumpRate::Exactly(rate) => rate,
            BumpRate::AtLeast(rate) => {
                let size = self.tx.encoded_len() as u64;
                // The added satoshi makes up for rounding down.
                let old_rate = self.fee.units().saturating_mul(BYTES_PER_KILOBYTE) / size + 1;
                let raised = old_rate.saturating_add(DEFAULT_INCREMENT.max(info.incremental_fee));
                return Ok((rate.max(FeeRate::per_kilobyte(raised)), minimum));
            }
        };
        let owed_for_ancestors = ancestor_fee(context, &self.coins, rate)?;
        let fee = rate.fee(bytes)?.checked_add(owed_for_ancestors).unwrap_or(Amount::MAX);
        if fee < minimum {
            let error = BumpError::FeeTooLow { fee, minimum, old: self.fee, increment };
            return Err(error.into());
        }
        if fee > bump.max_fee {
            return Err(BumpError::FeeTooHigh { fee, limit: bump.max_fee }.into());
        }
        Ok((rate, minimum))
    }

    /// Divides the outputs of the replacement into recipients and change.
    fn replacement_outputs(
        &self,
        open: &OpenWallet<'_>,
        bump: &BumpRequest,
    ) -> Result<Outputs, Error> {
        let original_index = bump.change_index.or_else(|| self.change_index(open));
        let mut change = original_index.map(|index| {
            let (hash, _) = self.outputs[index];
            hash
        });
        let (mut recipients, change_index) = match &bump.outputs {
            // As in Bitcoin Core, an output to a change address only names the change, whose amount
            // is recomputed.
            Some(outputs) => {
                let is_change = |hash: &PubkeyHash| open.is_change(hash) || Some(*hash) == change;
                (outputs.clone(), outputs.iter().rposition(|(hash, _)| is_change(hash)))
            }
            None => (self.outputs.clone(), original_index),
        };

        let mut fee_payers = Vec::new();
        match (change_index, recipients.as_mut_slice()) {
            // The change is the only output, so it becomes a recipient that pays the fee. It starts
            // at the inputs' whole value, or else the original fee would return as new change.
            (Some(_), [(_, amount)]) => {
                if bump.outputs.is_none() {
                    *amount = sum(&self.coins)?;
                }
                fee_payers.push(0);
                change = None;
            }
            (Some(index), _) => {
                let (hash, _) = recipients.remove(index);
                change = Some(hash);
            }
            (None, _) => {}
        }
        let change_position = original_index.filter(|index| *index <= recipients.len());
        Ok(Outputs { recipients, fee_payers, change, change_position })
    }

    /// Index of the change: the last output to a change address, or else the last one that returns
    /// to a wallet address that is spent from, as with `sendfrom`.
    fn change_index(&self, open: &OpenWallet<'_>) -> Option<usize> {
        let hashes = || self.outputs.iter().map(|(hash, _)| hash);
        let is_returned = |hash: &PubkeyHash| {
            let is_spent_from = self.coins.iter().any(|coin| coin.coin.pubkey_hash == *hash);
            is_spent_from && open.address(hash).is_some()
        };
        let on_change_address = hashes().rposition(|hash| open.is_change(hash));
        on_change_address.or_else(|| hashes().rposition(is_returned))
    }
}

/// Metadata for the replacement of `txid`, which inherits its comments.
pub fn replacement_metadata(open: &OpenWallet<'_>, txid: Txid) -> TxMetadata {
    let sent = open.wallet.outgoing_payment(&open.chain, &txid);
    let (comment, to) =
        sent.map(|sent| (sent.comment.clone(), sent.to.clone())).unwrap_or_default();
    TxMetadata { comment, to, replaces: Some(txid), key: None }
}

/// Broadcasts a child that spends the wallet's outputs of `txid` back to the wallet, with a fee
/// that raises the whole package to `rate`.
pub fn send_child(
    context: &WalletContext,
    open: &mut OpenWallet<'_>,
    txid: Txid,
    rate: FeeRate,
    max_fee: Amount,
) -> Result<SignedTransaction, Error> {
    if !spend::is_in_mempool(open, &txid) {
        return Err(BumpError::ParentNotInMempool.into());
    }
    let parent = open.tx_store.transaction(&txid);
    let coins: Vec<WalletCoin> = parent
        .iter()
        .flat_map(|tx| tx.credits.iter().map(|credit| tx.outpoint(credit)))
        .filter_map(|point| open.tx_store.coin(&point))
        .map(|coin| spend::wallet_coin(&coin))
        .collect();
    if coins.is_empty() {
        return Err(BumpError::NoWalletOutput.into());
    }

    let coins = crate::worth_spending(coins, rate)?;
    let hash = spend::change_address(context, open)?;
    // A recipient without an amount gets all that the fee leaves.
    let recipients = [(hash, None)];
    let request =
        SpendRequest { max_fee, ..SpendRequest::sweep(context, coins, &recipients, rate)? };
    let prepared = spend::prepare(context, open, request)?;
    spend::send(context, open, prepared, TxMetadata::default())
}

fn sum(coins: &[WalletCoin]) -> Result<Amount, Error> {
    Amount::checked_sum(coins.iter().map(|coin| coin.coin.value)).ok_or(Error::AmountOverflow)
}
