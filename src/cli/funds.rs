//! Address balances, read over RPC or from the database.

use std::collections::HashSet;

use quarry_core::consensus::ChainSpec;
use quarry_core::keys::Address;
use quarry_core::primitives::{Amount, PubkeyHash, Transaction, Txid};
use quarry_node::node::OfflineChain;
use quarry_node::rpc::Client;
use quarry_node::rpc::results::GetAddressBalance;
use quarry_node::wallet::{
    AddressCoins, BalanceContext, BalanceSnapshot, WalletError, coinbase_confirmations,
};
use serde_json::json;

use super::backend::Backend;
use super::context::Context;
use super::error::{CliError, CliResult, Context as _};

/// The balance of one or more addresses, broken down by spendability.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Funds {
    /// Total value of the confirmed UTXOs.
    pub(crate) balance: Amount,
    /// The part of the balance that can be spent now.
    pub(crate) spendable: Amount,
    /// The part of the balance in immature coinbase outputs.
    pub(crate) immature: Amount,
    /// Value received in mempool transactions.
    pub(crate) pending: Amount,
    /// Value spent by mempool transactions.
    pub(crate) being_spent: Amount,
}

impl Funds {
    /// Queries the balance of `address`.
    pub(crate) fn of(backend: &Backend, spec: &ChainSpec, address: &Address) -> CliResult<Self> {
        match backend {
            Backend::Offline(chain) => {
                let owner = address.pubkey_hash();
                let coins = chain.reader().each_address_coin(&owner);
                let coins = AddressCoins::read(at_tip(chain, spec), owner, coins, &HashSet::new());
                let (balance, sums) = coins.or_fail()?.balances(&[]).or_fail()?;
                Ok(Self {
                    balance,
                    spendable: sums.spendable,
                    immature: sums.immature,
                    pending: sums.pending,
                    being_spent: sums.being_spent,
                })
            }
            Backend::Online(client) => {
                let result = query_balance(client, address)?;
                Ok(Self {
                    balance: result.balance.0,
                    spendable: result.spendable.0,
                    immature: result.immature.0,
                    pending: result.pending.0,
                    being_spent: result.being_spent.0,
                })
            }
        }
    }

    /// Queries the total balance of `owners`.
    pub(crate) fn of_all(
        context: &Context,
        backend: &Backend,
        owners: impl IntoIterator<Item = PubkeyHash>,
    ) -> CliResult<Self> {
        owners.into_iter().try_fold(Self::default(), |sum, owner| {
            sum.plus(&Self::of(
                backend,
                &context.spec,
                &context.address_of(owner),
            )?)
        })
    }

    /// Adds two balances.
    pub(crate) fn plus(&self, other: &Self) -> CliResult<Self> {
        let sum = |one: Amount, other: Amount| {
            let sum = one.checked_add(other);
            sum.ok_or_else(|| CliError::failure("the balance exceeds the maximum money supply"))
        };
        Ok(Self {
            balance: sum(self.balance, other.balance)?,
            spendable: sum(self.spendable, other.spendable)?,
            immature: sum(self.immature, other.immature)?,
            pending: sum(self.pending, other.pending)?,
            being_spent: sum(self.being_spent, other.being_spent)?,
        })
    }

    /// Formats the breakdown of the balance. Returns `None` if nothing is immature or involved in
    /// an unconfirmed transaction.
    pub(crate) fn parts(&self, spec: &ChainSpec) -> Option<String> {
        let maturity = coinbase_confirmations(spec);
        let immature = format!("immature (spendable at {maturity} confirmations)");
        let others = [
            (self.immature, immature.as_str()),
            (
                self.pending,
                "incoming in unconfirmed transactions (change is spendable at once)",
            ),
            (self.being_spent, "being spent by unconfirmed transactions"),
        ];
        let others: Vec<_> = others
            .iter()
            .filter(|(amount, _)| *amount > Amount::ZERO)
            .map(|(amount, what)| format!("{amount} {what}"))
            .collect();
        let spendable = self.spendable;
        // Whether an unconfirmed output is change depends on the wallet, not on the address.
        let state = if self.pending > Amount::ZERO {
            "confirmed and spendable"
        } else {
            "can be spent now"
        };
        (!others.is_empty()).then(|| format!("{spendable} {state}, {}", others.join(", ")))
    }

    /// Returns true if `address` has ever received coins, even if all of them are spent.
    fn was_used(backend: &Backend, address: &Address) -> CliResult<bool> {
        match backend {
            Backend::Offline(chain) => chain.is_used(&address.pubkey_hash()).or_fail(),
            Backend::Online(client) => {
                let result = query_balance(client, address)?;
                Ok(result.transactions > 0 || result.pending.0 > Amount::ZERO)
            }
        }
    }
}

/// Runs a wallet's address discovery, `search`, with a predicate that reports whether an address
/// has ever received coins. Returns the first error of that lookup, if any.
pub(crate) fn discover_addresses<T>(
    context: &Context,
    backend: &Backend,
    search: impl FnOnce(&mut dyn FnMut(&PubkeyHash) -> bool) -> Result<T, WalletError>,
) -> CliResult<T> {
    let mut failure = None;
    let found = search(&mut |hash| {
        Funds::was_used(backend, &context.address_of(*hash)).unwrap_or_else(|error| {
            failure.get_or_insert(error);
            false
        })
    });
    failure.map_or(found.or_fail(), Err)
}

fn query_balance(client: &Client, address: &Address) -> CliResult<GetAddressBalance> {
    client
        .get("getaddressbalance", json!([address.to_string()]))
        .or_fail()
}

/// Returns the UTXOs of `address`, classified by spendability. Without a node there is no mempool
/// to consider.
pub(crate) fn ledger(
    chain: &OfflineChain,
    spec: &ChainSpec,
    address: &Address,
) -> CliResult<BalanceSnapshot> {
    let context = at_tip(chain, spec);
    let owner = address.pubkey_hash();
    let coins = chain.address_coins(&owner).or_fail()?;
    let unconfirmed: [(Txid, &Transaction); 0] = [];
    BalanceSnapshot::new(context, |hash| *hash == owner, coins, unconfirmed).or_fail()
}

fn at_tip(chain: &OfflineChain, spec: &ChainSpec) -> BalanceContext {
    BalanceContext {
        tip_height: chain.tip().height,
        coinbase_maturity: coinbase_confirmations(spec),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn breakdown_lists_only_immature_and_unconfirmed_amounts() {
        let spec = ChainSpec::regtest();
        let amount = |text: &str| text.parse::<Amount>().unwrap();
        let mut funds = Funds {
            balance: amount("51.5"),
            spendable: amount("51.5"),
            immature: Amount::ZERO,
            pending: Amount::ZERO,
            being_spent: Amount::ZERO,
        };
        assert_eq!(funds.parts(&spec), None);
        funds.spendable = amount("1.5");
        funds.immature = amount("50");
        assert_eq!(
            funds.parts(&spec).unwrap(),
            "1.5 can be spent now, 50 immature (spendable at 101 confirmations)"
        );
        funds.pending = amount("2");
        assert_eq!(
            funds.parts(&spec).unwrap(),
            "1.5 confirmed and spendable, 50 immature (spendable at 101 confirmations), 2 incoming in unconfirmed transactions (change is spendable at once)"
        );
    }
}
