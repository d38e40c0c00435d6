//! Bitcoin Core's method list, and the reason for each method that Quarry does not support.

/// Every method of Bitcoin Core 32, including hidden ones, and those removed since 22. Sorted.
pub(crate) static CORE: &[&str] = &[
    "abandontransaction",
    "abortprivatebroadcast",
    "abortrescan",
    "addconnection",
    "addhdkey",
    "addmultisigaddress",
    "addnode",
    "addpeeraddress",
    "analyzepsbt",
    "backupwallet",
    "bumpfee",
    "clearbanned",
    "combinepsbt",
    "combinerawtransaction",
    "converttopsbt",
    "createmultisig",
    "createpsbt",
    "createrawtransaction",
    "createwallet",
    "createwalletdescriptor",
    "decodepsbt",
    "decoderawtransaction",
    "decodescript",
    "deriveaddresses",
    "derivehdkey",
    "descriptorprocesspsbt",
    "disconnectnode",
    "dumpprivkey",
    "dumptxoutset",
    "dumpwallet",
    "echo",
    "echoipc",
    "echojson",
    "encryptwallet",
    "enumeratesigners",
    "estimaterawfee",
    "estimatesmartfee",
    "exportasmap",
    "exportwatchonlywallet",
    "finalizepsbt",
    "fundrawtransaction",
    "generate",
    "generateblock",
    "generatetoaddress",
    "generatetodescriptor",
    "getaddednodeinfo",
    "getaddressesbylabel",
    "getaddressinfo",
    "getaddrmaninfo",
    "getbalance",
    "getbalances",
    "getbestblockhash",
    "getblock",
    "getblockchaininfo",
    "getblockcount",
    "getblockfilter",
    "getblockfrompeer",
    "getblockhash",
    "getblockheader",
    "getblockstats",
    "getblocktemplate",
    "getchainstates",
    "getchaintips",
    "getchaintxstats",
    "getconnectioncount",
    "getdeploymentinfo",
    "getdescriptoractivity",
    "getdescriptorinfo",
    "getdifficulty",
    "gethdkeys",
    "getindexinfo",
    "getmemoryinfo",
    "getmempoolancestors",
    "getmempoolcluster",
    "getmempooldescendants",
    "getmempoolentry",
    "getmempoolfeeratediagram",
    "getmempoolinfo",
    "getmininginfo",
    "getnettotals",
    "getnetworkhashps",
    "getnetworkinfo",
    "getnewaddress",
    "getnodeaddresses",
    "getopenrpcinfo",
    "getorphantxs",
    "getpeerinfo",
    "getprioritisedtransactions",
    "getprivatebroadcastinfo",
    "getrawaddrman",
    "getrawchangeaddress",
    "getrawmempool",
    "getrawtransaction",
    "getreceivedbyaddress",
    "getreceivedbylabel",
    "getrpcinfo",
    "gettransaction",
    "gettxout",
    "gettxoutproof",
    "gettxoutsetinfo",
    "gettxspendingprevout",
    "getunconfirmedbalance",
    "getwalletinfo",
    "getzmqnotifications",
    "help",
    "importaddress",
    "importdescriptors",
    "importmempool",
    "importmulti",
    "importprivkey",
    "importprunedfunds",
    "importpubkey",
    "importwallet",
    "invalidateblock",
    "joinpsbts",
    "keypoolrefill",
    "listaddressgroupings",
    "listbanned",
    "listdescriptors",
    "listlabels",
    "listlockunspent",
    "listreceivedbyaddress",
    "listreceivedbylabel",
    "listsinceblock",
    "listtransactions",
    "listunspent",
    "listwalletdir",
    "listwallets",
    "loadtxoutset",
    "loadwallet",
    "lockunspent",
    "logging",
    "migratewallet",
    "mockscheduler",
    "newkeypool",
    "ping",
    "preciousblock",
    "prioritisetransaction",
    "pruneblockchain",
    "psbtbumpfee",
    "reconsiderblock",
    "removeprunedfunds",
    "rescanblockchain",
    "restorewallet",
    "rpc.discover",
    "savemempool",
    "scanblocks",
    "scantxoutset",
    "send",
    "sendall",
    "sendmany",
    "sendmsgtopeer",
    "sendrawtransaction",
    "sendtoaddress",
    "setban",
    "sethdseed",
    "setlabel",
    "setmocktime",
    "setnetworkactive",
    "settxfee",
    "setwalletflag",
    "signmessage",
    "signmessagewithprivkey",
    "signrawtransactionwithkey",
    "signrawtransactionwithwallet",
    "simulaterawtransaction",
    "stop",
    "submitblock",
    "submitheader",
    "submitpackage",
    "syncwithvalidationinterfacequeue",
    "testmempoolaccept",
    "unloadwallet",
    "upgradewallet",
    "uptime",
    "utxoupdatepsbt",
    "validateaddress",
    "verifychain",
    "verifymessage",
    "verifytxoutproof",
    "waitforblock",
    "waitforblockheight",
    "waitfornewblock",
    "walletcreatefundedpsbt",
    "walletdisplayaddress",
    "walletlock",
    "walletpassphrase",
    "walletpassphrasechange",
    "walletprocesspsbt",
];

const FILTERS: &str = "BIP157 block filters are not implemented; all addresses are indexed, so use \
    `getaddressbalance`";
const PRUNING: &str = "blocks are never pruned";
const SNAPSHOTS: &str = "UTXO snapshots are not implemented; use `quarry export-blocks` and \
    `import-blocks` to copy a chain";
const OLD_WALLETS: &str = "there is only one wallet type, derived from a recovery phrase";
const OLD_IMPORTS: &str =
    "also removed from Bitcoin Core; use `importdescriptors` or `listdescriptors true`";
const INDEXED: &str =
    "wallet history comes from the address index, so it is never imported or removed manually";
const HD_KEYS: &str = "a wallet's HD keys come from its recovery phrase; see `gethdkeys`";
const SCRIPTS: &str = "the chain supports only P2PKH, not multisig";
const SIGNER: &str =
    "external signers are not run by the node; give them a PSBT from `walletcreatefundedpsbt`";
const PRIVATE_BROADCAST: &str = "private broadcast is not implemented";
const CLUSTERS: &str = "the mempool uses ancestor packages, not clusters; see `getmempoolentry`";
const ADDRESS_TABLES: &str = "the address book has no bucket tables; use `getnodeaddresses 0`";
const INTERNAL: &str = "used only by Bitcoin Core's own tests";

/// Each unsupported method and the reason, sorted by name.
pub(crate) static UNSUPPORTED: &[(&str, &str)] = &[
    ("abortprivatebroadcast", PRIVATE_BROADCAST),
    ("addconnection", INTERNAL),
    ("addhdkey", HD_KEYS),
    ("addmultisigaddress", SCRIPTS),
    ("addpeeraddress", INTERNAL),
    ("createmultisig", SCRIPTS),
    ("createwalletdescriptor", HD_KEYS),
    ("derivehdkey", HD_KEYS),
    ("dumptxoutset", SNAPSHOTS),
    ("dumpwallet", OLD_IMPORTS),
    ("echoipc", INTERNAL),
    ("enumeratesigners", SIGNER),
    ("estimaterawfee", "the fee estimator has no separate horizons; use `estimatesmartfee`"),
    ("exportasmap", "peers are not mapped to autonomous systems"),
    (
        "exportwatchonlywallet",
        "use `listdescriptors`, then `importdescriptors` in a watch-only wallet",
    ),
    ("generate", "also removed from Bitcoin Core; use `generatetoaddress`"),
    ("getaddrmaninfo", ADDRESS_TABLES),
    ("getblockfilter", FILTERS),
    ("getblockfrompeer", "missing blocks are downloaded automatically and never pruned"),
    ("getchainstates", SNAPSHOTS),
    ("getmempoolcluster", CLUSTERS),
    ("getmempoolfeeratediagram", CLUSTERS),
    ("getopenrpcinfo", "use `rpc.discover`, which describes every method"),
    ("getprivatebroadcastinfo", PRIVATE_BROADCAST),
    ("getrawaddrman", ADDRESS_TABLES),
    ("getunconfirmedbalance", "also removed from Bitcoin Core; use `getbalances`"),
    ("importmulti", OLD_IMPORTS),
    ("importprunedfunds", INDEXED),
    ("importwallet", OLD_IMPORTS),
    ("loadtxoutset", SNAPSHOTS),
    ("migratewallet", OLD_WALLETS),
    ("newkeypool", OLD_WALLETS),
    ("pruneblockchain", PRUNING),
    ("removeprunedfunds", INDEXED),
    ("scanblocks", FILTERS),
    ("sendmsgtopeer", INTERNAL),
    ("sethdseed", OLD_WALLETS),
    ("settxfee", "also removed from Bitcoin Core; pass `fee_rate` with each transaction"),
    ("setwalletflag", "wallet flags cannot be changed; see `getwalletinfo`"),
    ("upgradewallet", OLD_WALLETS),
    ("walletdisplayaddress", SIGNER),
];

/// Why a Bitcoin Core method is unsupported; `None` for any other name.
pub(crate) fn reason(name: &str) -> Option<&'static str> {
    UNSUPPORTED.iter().find(|(method, _)| *method == name).map(|(_, reason)| *reason)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::methods::{by_category, find};

    #[test]
    fn core_methods_are_implemented_or_explained_and_extensions_are_marked() {
        assert!(CORE.is_sorted(), "the list must be sorted");
        for name in CORE {
            let (is_implemented, is_unsupported) = (find(name).is_some(), reason(name).is_some());
            assert!(
                is_implemented != is_unsupported,
                "{name}: implemented {is_implemented}, unsupported {is_unsupported}"
            );
        }
        let core: BTreeSet<&str> = CORE.iter().copied().collect();
        for (name, _) in UNSUPPORTED {
            assert!(core.contains(name), "{name} is not a Bitcoin Core method");
        }
        for method in by_category().into_iter().flat_map(|(_, methods)| methods) {
            let is_ours = method.description.starts_with("Quarry: ");
            assert_eq!(is_ours, !core.contains(method.name), "{}", method.name);
        }
    }
}
