//! The mempool invariant: connected nodes with the same tip hold the same transactions, unless
//! policy explains why one of them lacks a transaction.

use std::collections::{BTreeMap, BTreeSet};

use crate::topology::{Link, NodeId};

/// A mempool's transactions by txid, each with its unconfirmed parents.
pub type Mempool = BTreeMap<String, Vec<String>>;

/// Transactions that a node may lack, as node and txid.
pub type Exemptions = BTreeSet<(NodeId, String)>;

/// The reject reasons that depend on what else a mempool holds, and so on the order of arrival.
const POLICY_REASONS: [&str; 4] = [
    // The node holds a conflicting transaction that this one cannot replace. If that one can
    // replace this one, the comparison in the other direction still fails.
    "insufficient fee",
    "replacement-adds-unconfirmed",
    "too many potential replacements",
    // A reorg re-adds longer chains of transactions than a node accepts from its peers.
    "too-long-mempool-chain",
];

/// Compares the mempools at the ends of `links`, and returns the differences that policy explains.
///
/// `exempt` has what `reorg --drop` removed, and the results of earlier checks: a transaction is
/// relayed once, so it does not return when the reason for its rejection ends.
/// `reject_reason(node, holder, txid)` tests a transaction of `holder` against the mempool of `node`.
pub fn check(
    mempools: &BTreeMap<NodeId, Mempool>,
    links: impl Iterator<Item = Link>,
    exempt: &Exemptions,
    reject_reason: impl Fn(NodeId, NodeId, &str) -> Option<String>,
) -> Result<Exemptions, String> {
    let mut explained = Exemptions::new();
    for (node, holder) in links.flat_map(|(low, high)| [(low, high), (high, low)]) {
        let lacks = |txid: &String| !mempools[&node].contains_key(txid);
        for (txid, parents) in mempools[&holder].iter().filter(|(txid, _)| lacks(txid)) {
            let difference = (node, txid.clone());
            // A descendant of a missing transaction cannot be accepted. That ancestor is checked.
            if !exempt.contains(&difference) && !parents.iter().any(lacks) {
                let reason = reject_reason(node, holder, txid);
                if !POLICY_REASONS.iter().any(|known| reason.as_deref() == Some(known)) {
                    return Err(format!(
                        "node {node} lacks transaction {txid}, which its peer {holder} has at the same tip (reject reason: {})",
                        reason.as_deref().unwrap_or("none")
                    ));
                }
            }
            explained.insert(difference);
        }
    }
    Ok(explained)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks a node 2 that lacks a parent and its child, and rejects the parent for `reason`.
    fn check_missing(reason: Option<&str>, exempt: &Exemptions) -> Result<Exemptions, String> {
        let full = Mempool::from([
            ("parent".to_owned(), Vec::new()),
            ("child".to_owned(), vec!["parent".to_owned()]),
        ]);
        let mempools = BTreeMap::from([(1, full), (2, Mempool::new())]);
        check(&mempools, [(1, 2)].into_iter(), exempt, |_, _, txid| {
            assert_eq!(txid, "parent");
            reason.map(str::to_owned)
        })
    }

    #[test]
    fn missing_transaction_needs_a_policy_reason() {
        let none = Exemptions::new();
        assert!(check_missing(None, &none).is_err());
        assert!(check_missing(Some("missing-inputs"), &none).is_err());
        let explained = check_missing(Some("insufficient fee"), &none).unwrap();
        assert_eq!(explained.len(), 2);
    }

    #[test]
    fn exemption_applies_to_one_node() {
        let exempt = |node| Exemptions::from([(node, "parent".to_owned())]);
        assert!(check_missing(None, &exempt(1)).is_err());
        assert!(check_missing(None, &exempt(2)).is_ok());
    }
}
