//! The loaded wallets of a running node.
