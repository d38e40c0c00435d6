//! The wallets that make the background payments, and the random choices of each payment.

use std::collections::VecDeque;
use std::time::Duration;

use quarry_core::consensus::ChainSpec;
use quarry_core::keys::{Address, SecretKey, sign_input};
use quarry_core::primitives::{Amount, BlockHash, Encode, OutPoint, PubkeyHash, Transaction};
use quarry_rpc::requests;
use quarry_sim::error::LabError;
use quarry_sim::model::payments::{Utxo, size, total, unsigned};
use quarry_sim::model::random::Random;

use super::keys;
use crate::nodes::client::NodeClient;
use crate::nodes::payments::wallet_rpc::mine;

/// A wallet with more coins than this merges some in each payment, which bounds the UTXO set.
const MAX_COINS: usize = 32;
/// Minimum inputs of a payment that merges coins.
const MERGED_INPUTS: usize = 3;
/// Maximum number of coins that a wallet keeps track of.
const TRACKED_COINS: usize = 1_000;
/// Coins below this many satoshis are merged rather than split.
const MIN_SPLIT_VALUE: u64 = 100_000;
/// Maximum inputs of a payment.
const MAX_INPUTS: usize = 4;
/// Fee rates are drawn from 1 up to this many satoshis per byte.
const MAX_FEE_RATE: usize = 10;
/// Number of descriptors that `scantxoutset` accepts at once.
const SCAN_LIMIT: usize = 100;
/// Maximum seconds between two payments.
const MAX_INTERVAL: f64 = 3600.0;
/// The recipient gets at least this fraction of a payment's inputs.
const MIN_PAID_FRACTION: f64 = 0.1;
/// The width of the range from which that fraction is drawn.
const PAID_FRACTION_SPREAD: f64 = 0.8;

/// One node's traffic wallet. The lab holds its single key, and tracks its coins.
struct Wallet {
    key: SecretKey,
    address: Address,
    /// The confirmed coins as they were last read, and the change of later payments.
    coins: VecDeque<Utxo>,
    /// The node's tip when `coins` was read.
    read_at: Option<BlockHash>,
}

impl Wallet {
    fn new(node: usize, spec: &ChainSpec) -> Self {
        let (key, address) = keys::derive(node, spec);
        Self { key, address, coins: VecDeque::new(), read_at: None }
    }

    /// Reads the confirmed coins that no mempool transaction spends.
    fn read_coins(&mut self, client: &NodeClient, maturity: u32) -> Result<(), LabError> {
        let coins = confirmed(client, &[self.address], maturity)?;
        let outpoints: Vec<_> =
            coins.iter().take(TRACKED_COINS).map(|coin| coin.outpoint).collect();
        let spenders = if outpoints.is_empty() {
            Vec::new()
        } else {
            client.get(&requests::gettxspendingprevout(&outpoints))?
        };
        let unspent =
            coins.into_iter().zip(spenders).filter(|(_, spender)| spender.spendingtxid.is_none());
        self.coins = unspent.map(|(coin, _)| coin).collect();
        Ok(())
    }

    /// Removes the coins for the next payment from the front of the queue.
    fn take_inputs(&mut self) -> Vec<Utxo> {
        let min_inputs = if self.coins.len() > MAX_COINS { MERGED_INPUTS } else { 1 };
        let mut inputs = Vec::new();
        while inputs.len() < MAX_INPUTS
            && (inputs.len() < min_inputs || total(&inputs) < MIN_SPLIT_VALUE)
            && let Some(coin) = self.coins.pop_front()
        {
            inputs.push(coin);
        }
        inputs
    }

    /// Signs a transaction and submits it to the node. The amounts of `outputs` are in satoshis.
    fn send(
        &self,
        client: &NodeClient,
        inputs: &[Utxo],
        outputs: &[(PubkeyHash, u64)],
    ) -> Result<Transaction, LabError> {
        let mut tx = unsigned(inputs, outputs);
        for input in 0..inputs.len() {
            sign_input(&mut tx, input, &self.key);
        }
        client.get(&requests::sendrawtransaction(&hex::encode(tx.to_bytes())))?;
        Ok(tx)
    }
}

/// Returns the confirmed, mature coins of `addresses`.
fn confirmed(
    client: &NodeClient,
    addresses: &[Address],
    maturity: u32,
) -> Result<Vec<Utxo>, LabError> {
    let mut coins = Vec::new();
    for chunk in addresses.chunks(SCAN_LIMIT) {
        let scan = client.get(&requests::scantxoutset(chunk))?;
        for coin in scan.unspents {
            let is_mature = !coin.coinbase || coin.confirmations >= maturity.into();
            if is_mature {
                coins.push(Utxo::new(OutPoint { txid: coin.txid, vout: coin.vout }, coin.amount.0));
            }
        }
    }
    Ok(coins)
}

/// The random choices of one payment. They are drawn together, so that a payment that is skipped
/// does not change the later ones.
#[derive(Debug)]
pub(super) struct Choices {
    /// The time since the previous payment.
    pub(super) interval: Duration,
    /// The number of the paying node.
    pub(super) sender: usize,
    recipient: PubkeyHash,
    /// The fraction of the inputs that the recipient gets.
    paid_fraction: f64,
    /// In satoshis per byte.
    fee_rate: u64,
}

/// The traffic wallets, and the random choices of the traffic.
pub(super) struct TrafficWallets {
    spec: ChainSpec,
    /// Node 1's wallet comes first.
    wallets: Vec<Wallet>,
    random: Random,
}

impl TrafficWallets {
    pub(super) fn new(spec: ChainSpec, seed: u64) -> Self {
        Self { spec, wallets: Vec::new(), random: Random::new(seed, "traffic") }
    }

    /// Adds wallets until each of `nodes` nodes has one.
    pub(super) fn grow_to(&mut self, nodes: usize) {
        let added = (self.wallets.len() + 1..=nodes).map(|node| Wallet::new(node, &self.spec));
        self.wallets.extend(added);
    }

    /// Mines a block reward and divides it among the wallets, unless they have coins.
    pub(super) fn fund(&mut self, client: &NodeClient) -> Result<(), LabError> {
        let maturity = self.spec.coinbase_maturity;
        let addresses: Vec<_> = self.wallets.iter().map(|wallet| wallet.address).collect();
        if total(&confirmed(client, &addresses, maturity)?)
            >= MIN_SPLIT_VALUE * addresses.len() as u64
        {
            return Ok(());
        }

        let wallet = &mut self.wallets[client.number - 1];
        let payout = wallet.address.to_string();
        mine(client, maturity, &payout)?;
        wallet.read_coins(client, maturity)?;

        let largest_coin = wallet.coins.drain(..).max_by_key(|coin| coin.amount);
        let inputs = largest_coin.as_slice();
        // The fee is one satoshi per byte.
        let fee = size(1, addresses.len());
        let share = total(inputs).saturating_sub(fee) / addresses.len() as u64;
        if share < MIN_SPLIT_VALUE {
            return Err(LabError::invalid(
                "the block subsidy is too small to fund the traffic wallets",
            ));
        }
        let outputs: Vec<_> =
            addresses.iter().map(|address| (address.pubkey_hash(), share)).collect();
        wallet.send(client, inputs, &outputs)?;
        mine(client, 1, &payout).map(drop)
    }

    /// Draws the next payment of a Poisson process.
    pub(super) fn draw(&mut self, rate: f64) -> Choices {
        let count = self.wallets.len();
        let random = &mut self.random;
        // The intervals of a Poisson process are exponentially distributed.
        let seconds = -(1.0 - random.fraction()).ln() / rate;
        let sender = random.below(count) + 1;
        // The recipient is any wallet but the sender's, whose index is `sender - 1`.
        let recipient = &self.wallets[(sender + random.below(count - 1)) % count];
        Choices {
            interval: Duration::from_secs_f64(seconds.min(MAX_INTERVAL)),
            sender,
            recipient: recipient.address.pubkey_hash(),
            paid_fraction: MIN_PAID_FRACTION + PAID_FRACTION_SPREAD * random.fraction(),
            fee_rate: 1 + random.below(MAX_FEE_RATE) as u64,
        }
    }

    /// Pays from the wallet of `client`, whose tip is `tip`. Returns false if the wallet has no
    /// coins left until the next block.
    pub(super) fn pay(
        &mut self,
        client: &NodeClient,
        tip: BlockHash,
        choices: &Choices,
    ) -> Result<bool, LabError> {
        let Choices { recipient, paid_fraction, fee_rate, .. } = *choices;
        let wallet = &mut self.wallets[client.number - 1];
        // Read the coins again whenever the tip has changed.
        if wallet.read_at.replace(tip) != Some(tip) {
            wallet.read_coins(client, self.spec.coinbase_maturity)?;
        }

        let inputs = wallet.take_inputs();
        let fee = fee_rate * size(inputs.len(), 2);
        let value = total(&inputs).saturating_sub(fee);
        if value == 0 {
            return Ok(false);
        }
        let paid =
            if value < MIN_SPLIT_VALUE { value } else { (value as f64 * paid_fraction) as u64 };
        let change = value - paid;

        let outputs = [(recipient, paid), (wallet.address.pubkey_hash(), change)];
        // If the mempool rejects the payment, as at its ancestor limit, the next block brings the
        // coins back.
        let tx = wallet.send(client, &inputs, &outputs)?;
        if change > 0
            && let Ok(change) = Amount::from_units(change)
        {
            wallet.coins.push_back(Utxo::new(OutPoint { txid: tx.txid(), vout: 1 }, change));
        }
        Ok(true)
    }
}
