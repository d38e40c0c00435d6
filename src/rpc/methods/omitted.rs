//! Bitcoin Core's methods that are left out, with the reason: what a caller is told instead of "method not found".

const FILTERS: &str = "BIP157 block filters are not implemented; all addresses are indexed, so use `getaddressbalance`";
const PRUNING: &str = "blocks are never pruned";
const SNAPSHOTS: &str = "UTXO snapshots are not implemented; use `quarry export-blocks` and `import-blocks` to copy a chain";
const OLD_WALLETS: &str = "there is only one wallet type, derived from a recovery phrase";
const OLD_IMPORTS: &str =
    "also removed from Bitcoin Core; use `importdescriptors` or `listdescriptors true`";
const INDEXED: &str =
    "wallet history comes from the address index, so it is never imported or removed manually";
const RESCANS: &str = "rescans read only the wallet's blocks and finish before the call returns";
const HD_KEYS: &str = "a wallet's HD keys come from its recovery phrase; see `gethdkeys`";
const SCRIPTS: &str = "the chain supports only P2PKH, not multisig";
const SIGNER: &str =
    "external signers are not run by the node; give them a PSBT from `walletcreatefundedpsbt`";
const PRIVATE_BROADCAST: &str = "private broadcast is not implemented";
const CLUSTERS: &str = "the mempool uses ancestor packages, not clusters; see `getmempoolentry`";
const ADDRESS_TABLES: &str = "the address book has no bucket tables; use `getnodeaddresses 0`";
const INTERNAL: &str = "used only by Bitcoin Core's own tests";

/// Each unsupported method and the reason, sorted by name.
pub(in crate::rpc) static UNSUPPORTED: &[(&str, &str)] = &[
    ("abortprivatebroadcast", PRIVATE_BROADCAST),
    ("abortrescan", RESCANS),
    ("addconnection", INTERNAL),
    ("addhdkey", HD_KEYS),
    ("addmultisigaddress", SCRIPTS),
    ("addpeeraddress", INTERNAL),
    ("createmultisig", SCRIPTS),
    ("createwalletdescriptor", HD_KEYS),
    ("dumptxoutset", SNAPSHOTS),
    ("dumpwallet", OLD_IMPORTS),
    ("echoipc", INTERNAL),
    ("enumeratesigners", SIGNER),
    (
        "estimaterawfee",
        "the fee estimator has no separate horizons; use `estimatesmartfee`",
    ),
    (
        "exportwatchonlywallet",
        "use `listdescriptors`, then `importdescriptors` in a watch-only wallet",
    ),
    (
        "generate",
        "also removed from Bitcoin Core; use `generatetoaddress`",
    ),
    ("getaddrmaninfo", ADDRESS_TABLES),
    ("getblockfilter", FILTERS),
    (
        "getblockfrompeer",
        "missing blocks are downloaded automatically and never pruned",
    ),
    ("getchainstates", SNAPSHOTS),
    ("getmempoolcluster", CLUSTERS),
    ("getmempoolfeeratediagram", CLUSTERS),
    ("getprivatebroadcastinfo", PRIVATE_BROADCAST),
    ("getrawaddrman", ADDRESS_TABLES),
    (
        "getunconfirmedbalance",
        "also removed from Bitcoin Core; use `getbalances`",
    ),
    ("importmulti", OLD_IMPORTS),
    ("importprunedfunds", INDEXED),
    ("importwallet", OLD_IMPORTS),
    ("loadtxoutset", SNAPSHOTS),
    ("migratewallet", OLD_WALLETS),
    ("mockscheduler", INTERNAL),
    ("newkeypool", OLD_WALLETS),
    ("pruneblockchain", PRUNING),
    ("removeprunedfunds", INDEXED),
    ("scanblocks", FILTERS),
    ("sendmsgtopeer", INTERNAL),
    ("sethdseed", OLD_WALLETS),
    (
        "settxfee",
        "also removed from Bitcoin Core; pass `fee_rate` with each transaction",
    ),
    (
        "setwalletflag",
        "wallet flags cannot be changed; see `getwalletinfo`",
    ),
    ("upgradewallet", OLD_WALLETS),
    ("walletdisplayaddress", SIGNER),
];

/// Why a Bitcoin Core method is unsupported; `None` for any other name.
pub(in crate::rpc) fn reason(name: &str) -> Option<&'static str> {
    let found = UNSUPPORTED.iter().find(|(omitted, _)| *omitted == name);
    found.map(|(_, reason)| *reason)
}
