//! The public API: exactly the released paths. Whatever is added here must be kept for ever.
//!
//! The hidden paths are the deprecated names of renamed items.

#![allow(deprecated)]

/// Operating system helpers: atomic file writes, private directories, the file modes of
/// Kubernetes pods, thread priorities, signals and inherited descriptors.
pub mod os {
    /// Atomic, crash-safe file replacement, and creation of owner-only directories.
    pub mod files {
        pub use quarry_core::os::files::{
            AtomicFile, Readers, create_private_dir, create_private_dir_all, is_temp_path,
            temp_path, write_atomic,
        };

        #[doc(hidden)]
        pub use quarry_core::os::files::{
            NewFile, is_unfinished, make_folder, make_new_folder, unfinished, write_whole,
        };
    }

    /// Thread scheduling priority.
    pub mod threads {
        pub use quarry_core::os::threads::{BACKGROUND_NICENESS, lower_priority};

        #[doc(hidden)]
        pub use quarry_core::os::threads::{BUSY, yield_to_others};
    }
}

/// Small helpers that several modules share.
pub mod util {
    pub use quarry_core::util::LogLimiter;
}

/// Core data types: hashes, amounts, transactions, blocks, targets and coins.
pub mod primitives {
    pub use quarry_core::primitives::{
        Amount, AmountError, Block, BlockHash, BlockHeader, BlockUndo, COIN, ChainId, Coin,
        CoinAccumulator, CoinStats, CompactTarget, Decode, DecodeError, Encode, HEADER_LEN,
        HashParseError, MAX_MONEY, MerkleProof, MerkleRoot, MuHash, OutPoint, PubkeyHash, Reader,
        SEQUENCE_FINAL, SHORT_ID_LEN, Script, ShortId, ShortIdKey, Target, TargetError,
        Transaction, TxIn, TxOut, Txid, UncheckedAmount, UtxoDiff, UtxoView, Work, coins_of,
        compact_size_len, hash160, merkle_root, sha256, sha256d, unix_now, write_compact_size,
    };
}

/// Keys, signatures and addresses.
pub mod keys {
    pub use quarry_core::keys::{
        Address, AddressError, KeyError, PublicKey, SIGHASH_ALL, ScriptSigError, SecretKey,
        SighashCache, Signature, SignatureError, WifError, message_signer, parse_script_sig,
        sign_input, sign_message, signature_hash, signed_script, verify,
    };

    #[doc(hidden)]
    pub mod fuzzing {
        pub use quarry_core::keys::fuzzing::{
            Hint, SignatureCheck, Verdicts, batch_accepts, field_operations, linear_combination,
            verify_many,
        };
    }
}

/// Conversion between P2P protobuf messages and Quarry's types, with hard size limits.
pub mod wire {
    pub use quarry_node::wire::{
        BlockGossip, BlockTransactionsRequest, CompactBlock, HeadersRequest, MempoolCursor,
        MempoolPage, PeerAddress, Protocol, Request, Response, Status, WireError,
        decode_transaction_batch, encode_transaction_batch,
    };

    #[doc(hidden)]
    pub use quarry_node::wire::{Bookmark, HintedBlock, HintedBlocks, WaitingTransactions};

    /// Size limits of P2P messages.
    pub mod limits {
        pub use quarry_node::wire::limits::{
            BATCH_TARGET_BYTES, BLOCKS_SOFT_LIMIT, MAX_ADDRESS_BYTES, MAX_ADDRESSES, MAX_AGENT,
            MAX_BATCH_TRANSACTIONS, MAX_BLOCK_BYTES, MAX_BLOCK_TRANSACTIONS, MAX_BLOCKS,
            MAX_COMPACT_BLOCK, MAX_GOSSIP_BLOCK, MAX_HEADERS, MAX_LOCATOR, MAX_MEMPOOL_PAGE_BYTES,
            MAX_MEMPOOL_PAGE_TRANSACTIONS, MAX_PEER_ID_BYTES,
        };

        #[doc(hidden)]
        pub use quarry_node::wire::limits::{MAX_WAITING, MAX_WAITING_BYTES};
    }
}

/// HTTP connection handling shared by the RPC server, the explorer and the dashboard.
pub mod http {
    pub use quarry_node::http::{
        HEADER_BYTES, HostPolicy, HostRejection, Limits, Permit, PermitPool, reject_connection,
        serve,
    };

    #[doc(hidden)]
    pub use quarry_node::http::{Place, Places, Refusal, turn_away};
}

/// The node-wide event log: a typed, numbered, resumable stream of chain, mempool and peer
/// events.
pub mod events {
    pub use quarry_node::events::{
        ChainEvent, Event, EventLog, EventReader, Lagged, MempoolEvent, PeerEvent, RemovalReason,
    };
}

/// Consensus rules, as pure functions.
pub mod consensus {
    pub use quarry_core::consensus::{
        BLOCK_VERSION, BlockEffect, BlockValidationResult, COINBASE_SCRIPT_LEN, ChainSpec,
        CheckedBlock, ConnectContext, GenesisPayout, GenesisSpec, HeaderChain, LOCK_TIME_THRESHOLD,
        MEDIAN_TIME_SPAN, NetworkNameError, ParentContext, RequiredBits, Retarget, RuleError,
        ScriptChecks, SharedScriptChecks, SpecError, SpendContext, check_block_context_free,
        check_block_contextual, check_hashed_block_context_free, check_header_context_free,
        check_header_contextual, check_network_name, check_transaction_context_free,
        check_transaction_inputs, connect_block, exponential_target, has_relative_lock,
        height_push, is_final, median_time, required_bits, times_with_equal_bits,
    };

    #[doc(hidden)]
    pub use quarry_core::consensus::{
        Verdict, check_block_in_isolation, check_block_in_parent_context,
        check_hashed_block_in_isolation, check_header_in_isolation, check_header_in_parent_context,
        check_transaction_in_isolation, check_transaction_in_utxo_context,
    };

    /// Reporting of rule violations.
    #[cfg(feature = "rule-switches")]
    pub mod rule_switch {
        pub use quarry_core::consensus::rule_switch::switch_off;
    }
}

/// The chain database: one RocksDB instance with typed column families.
pub mod storage {
    pub use quarry_node::storage::{
        Batch, BodyState, Difference, Durability, HeaderRecord, HistoryEntry, Identity,
        SCHEMA_VERSION, Scan, StorageError, Store, TransactionRecord, mentions_disk_failure,
    };

    #[doc(hidden)]
    pub use quarry_node::storage::{HistoryRow, tells_of_disk};
}

/// Chain state: fork choice, block connection and disconnection, and initial block download
/// (IBD).
pub mod chain {
    pub use quarry_node::chain::{
        AllCoins, Audit, BlockAccepted, ChainError, ChainHandle, ChainOptions, ChainReader,
        ChainTip, ChainWriter, Clock, ColumnAudit, ColumnDigest, HeaderInfo, HeadersAccepted,
        Inspection, Outcome, PendingBlockResult, PreparedBlock, Progress, ProposalError,
        ReindexError, Reindexed, Revalidation, SettableClock, SignatureCache, SubmitError, Tip,
        TipStatus, TxLocation, WriterFailure, inspect, open, reindex, stored_spec, system_clock,
    };

    #[doc(hidden)]
    pub use quarry_node::chain::{
        BlockAnswer, ChainEvent, Event, EventLog, EventReader, Lagged, MempoolEvent, PeerEvent,
        RemovalReason, RowSum,
    };
}

/// The wallet: HD keys, transaction tracking and spending.
pub mod wallet {
    pub use quarry_node::wallet::{
        ABSURD_FEE, AddressRanges, BalanceContext, BalanceOverflowError, BalanceSnapshot, Balances,
        Branch, DUST_LIMIT, DerivedKey, Descriptor, DescriptorError, FeeRate, GAP_LIMIT, Import,
        InputState, KdfParams, KeyOrigin, ListedCoin, ListedDescriptor, MAX_COMMENT_BYTES,
        MAX_IMPORT_RANGE, MAX_LABEL_BYTES, MAX_TX_BYTES, Outgoing, OwnedAddress, Payee, Payment,
        PaymentError, PhraseError, PreparedTransaction, Psbt, PsbtError, PsbtInput, PsbtKey,
        Selection, SignedTransaction, Source, Target, TxStatus, TxStore, Wallet, WalletBalances,
        WalletCoin, WalletError, WalletNameError, WalletTx, build_and_sign, check_label,
        coinbase_confirmations, name_of_file, prepare, prepare_all, select_coins, select_with,
        sign_prepared, wallet_file, wallets_dir, with_checksum, worth_spending,
    };

    #[doc(hidden)]
    pub use quarry_node::wallet::{
        ABSURD_FEE_SHARE, Book, BookBalances, Extent, Ledger, LedgerContext, LedgerError, Place,
        PreparedPayment, SignedPayment, named_folder,
    };
}

/// The mempool: unconfirmed transactions, admission policy and block transaction selection.
pub mod mempool {
    pub use quarry_node::mempool::{
        Accepted, AddressDelta, Candidate, ChainView, Cursor, EntryInfo, FeeEstimate, FeeRate,
        MAX_TARGET, MempoolError, MempoolEvent, MempoolHandle, MempoolInfo, MempoolTask,
        OrphanInfo, Package, PackageResult, Page, PeerName, Policy, Pool, Priority, RejectClass,
        RejectError, RemovalReason, Saved, TemplateTransactions, TemplateTx, TooManyPriorities,
        TxSource, TxSubmission, corrupt_files, read_saved, spawn, spawn_with_file, write_saved,
    };

    #[doc(hidden)]
    pub use quarry_node::mempool::{Offer, PackageAnswer, Portion, damaged_files};
}

/// Block templates, CPU mining, on-demand block generation and the Stratum server.
pub mod miner {
    pub use quarry_node::miner::{
        CoinbaseReserve, CpuShare, GenerateError, GenerateOptions, Kernel, KernelError,
        KernelSpeed, Latency, LatencyStats, MAX_THREADS, MinerConfig, MinerConfigError, MinerError,
        MinerHandle, MinerStatus, MinerTask, Niceness, NonceRange, NonceScanner, Payouts,
        SessionHarness, SessionReply, StratumConfig, StratumHandle, StratumInfo, Template,
        TemplateError, ThreadCount, TimeBase, WorkerInfo, build_template, build_template_blocking,
        build_template_with_reserve_blocking, check_line, generate_block_blocking,
        generate_blocking, generate_with_options_blocking, measure_kernels, measure_latency,
        serve_stratum, spawn,
    };

    #[doc(hidden)]
    pub use quarry_node::miner::{
        CoinbaseRoom, Rehearsal, Search, SearchRange, Spread, Wanted,
        build_roomy_template_blocking, generate_within_blocking,
    };
}

/// The peer-to-peer network.
pub mod network {
    pub use quarry_node::network::{
        AddedPeer, AddressError, BanAction, BanInfo, BanTarget, ByteCounts, KnownPeer, LinkTimes,
        Misbehavior, NetworkConfig, NetworkError, NetworkHandle, NetworkKeyError, NetworkMetrics,
        NetworkStatus, PeerInfo, Scores, check_external_address, check_free, check_identity,
        check_network_key, check_peer_address, check_peers_file, create_network_key, spawn,
    };

    #[doc(hidden)]
    pub use quarry_node::network::{Fault, LogBudget, Verdict};

    /// Headers-first sync from several peers in parallel, as a state machine without I/O.
    pub mod sync {
        pub use quarry_node::network::sync::{
            Action, BlockValidationResult, CandidateTips, ChainSnapshot, Event, HeadersPresync,
            HeadersValidationResult, PeerKey, PeerStatus, PresyncError, PresyncOutcome,
            RequestFailure, RequestId, Sizes, Sync, SyncMisbehavior, SyncState, check_headers_work,
            min_relay_height,
        };

        #[doc(hidden)]
        pub use quarry_node::network::sync::{
            BlockVerdict, Ends, Facts, HeadersVerdict, SyncFault, Weighed, Weighing, WeighingError,
            oldest_news, weigh,
        };
    }
}

/// The loaded wallets of a running node: sync, rescan, spending and rebroadcast.
pub mod wallet_service {
    pub use quarry_node::wallet_service::{WalletService, check_startup_wallets};
}

/// JSON-RPC server with Bitcoin Core's methods, and a client for it.
pub mod rpc {
    pub use quarry_node::rpc::{
        ActiveCalls, COOKIE_FILE, Client, ClientError, Cookie, CookieError, LongPolls, MAX_BODY,
        NODE_FILE, NewUserError, NodeFile, RpcConfig, RpcContext, RpcError, RpcUser, UserError,
        named_params, openrpc, positional_params, reference, serve, sync_wallets,
    };

    #[doc(hidden)]
    pub use quarry_node::rpc::{WalletService, check_startup_wallets, follow_wallets};

    /// JSON-RPC error codes, named as in Bitcoin Core without the `RPC_` prefix.
    pub mod code {
        pub use quarry_node::rpc::code::{
            CLIENT_IN_INITIAL_DOWNLOAD, CLIENT_INVALID_IP_OR_SUBNET, CLIENT_NODE_ALREADY_ADDED,
            CLIENT_NODE_NOT_ADDED, CLIENT_NODE_NOT_CONNECTED, CLIENT_NOT_CONNECTED,
            CLIENT_P2P_DISABLED, DATABASE_ERROR, DESERIALIZATION_ERROR, INTERNAL_ERROR,
            INVALID_ADDRESS_OR_KEY, INVALID_PARAMETER, INVALID_PARAMS, INVALID_REQUEST,
            METHOD_DEPRECATED, METHOD_NOT_FOUND, MISC_ERROR, PARSE_ERROR, TYPE_ERROR,
            VERIFY_ALREADY_IN_UTXO_SET, VERIFY_ERROR, VERIFY_REJECTED, WALLET_ALREADY_EXISTS,
            WALLET_ALREADY_LOADED, WALLET_ENCRYPTION_FAILED, WALLET_ERROR,
            WALLET_INSUFFICIENT_FUNDS, WALLET_INVALID_LABEL_NAME, WALLET_NOT_FOUND,
            WALLET_NOT_SPECIFIED, WALLET_PASSPHRASE_INCORRECT, WALLET_UNLOCK_NEEDED,
            WALLET_WRONG_ENC_STATE,
        };
    }
}

/// The block explorer: web pages, the Esplora API, metrics, health checks and an event stream,
/// served on a dedicated port.
pub mod explorer {
    pub use quarry_node::explorer::{ExplorerConfig, ExplorerContext, serve};
}

/// The composition root: configures, starts, supervises and stops all components of a node.
pub mod node {
    pub use quarry_node::node::{
        BlockFileError, BlockFileReader, Bound, ChainChoiceError, DataDir, Diagnosis, Endpoints,
        Finding, Level, ListenAt, ListenAtError, LogFormat, MineError, NetworkDir, Node,
        NodeConfig, NodeError, NodeStatus, NodeView, Notice, OfflineChain, OpenError, PendingBlock,
        PortError, RebuildError, Rebuilt, RevalidateError, RunningNode, Service, Settings,
        SettingsError, StartError, StratumSettings, Submitted, TelemetryError, TooFewFiles,
        diagnose, init_telemetry, read_small_file, reindex, shell_word, stop_on_signals,
        write_record,
    };

    #[doc(hidden)]
    pub use quarry_node::node::{
        CpuShare, DataFolder, Kernel, KernelSpeed, MendError, Mended, NetworkFolder, PreparedBlock,
        StratumInfo, ThreadCount, TimeBase, UnderWay, create_network_key, measure_kernels,
    };
}
