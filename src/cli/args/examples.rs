//! The examples at the end of each command's help.
//!
//! Each line starts with `  quarry `, so that tools that parse the help do not mistake it for a
//! subcommand or a flag.

pub(super) const CREATE_WALLET: &str = "Examples:
  quarry create-wallet
  quarry create-wallet --encrypt --show-phrase
  quarry --wallet shop create-wallet";

pub(super) const LIST_ADDRESSES: &str = "Examples:
  quarry list-addresses
  quarry list-addresses --wallet shop --json";

pub(super) const INIT_BLOCKCHAIN: &str = "Examples:
  quarry init-blockchain --address ADDRESS --name classroom
  quarry init-blockchain --address ADDRESS --block-time 30s --subsidy 10 --halving-interval 100";

pub(super) const PRINT_BLOCKCHAIN: &str = "Examples:
  quarry print-blockchain
  quarry print-blockchain --full";

pub(super) const GET_BALANCE: &str = "Examples:
  quarry get-balance
  quarry get-balance --address ADDRESS";

pub(super) const SEND: &str = "Examples:
  quarry send --to RECIPIENT --amount 1.5
  quarry send --to RECIPIENT --amount 1.5 --wait 3 --id order-42
  quarry send --from SENDER --to RECIPIENT --amount 1.5 --fee-rate 2.5";

pub(super) const UP: &str = "Examples:
  quarry up
  quarry up --upnp
  quarry up --chain regtest --detach --ephemeral --fund 10
  quarry up --threads 1 --cpu-share 0.25
  quarry up --chain mynet.toml --peer 192.0.2.7:7667 --no-mine";

pub(super) const STOP: &str = "Examples:
  quarry stop
  quarry stop --chain regtest";

pub(super) const NETWORK: &str = "Examples:
  quarry network --open
  quarry network up -d
  quarry network --nodes 8 --topology ring --latency 100ms --block-time 2s
  quarry network cut 1,2 3
  quarry network heal
  quarry network run selfish-mining --out results";

pub(super) const MINE: &str = "Examples:
  quarry mine 101 --chain regtest
  quarry mine 1 --address ADDRESS";

pub(super) const FAUCET: &str = "Examples:
  quarry faucet ADDRESS 5
  quarry faucet --chain regtest ADDRESS 2.5
  quarry faucet --url http://192.0.2.7:7659 ADDRESS";

pub(super) const REORG: &str = "Examples:
  quarry reorg --chain regtest 6
  quarry reorg --chain regtest 1 --unconfirm TXID
  quarry reorg --chain regtest 1 --drop TXID
  quarry reorg --chain regtest 1 --double-spend TXID";

pub(super) const SNAPSHOT: &str = "Examples:
  quarry snapshot save funded
  quarry snapshot restore funded
  quarry snapshot restore funded --clock --forget-ids";

pub(super) const RPC: &str = "Examples:
  quarry rpc help
  quarry rpc getblockhash 0
  quarry rpc --wait --named getblockhash height=0
  quarry rpc --connect 127.0.0.1:9000 --user alice getblockcount";

pub(super) const RPC_AUTH: &str = "Example:
  quarry rpc-auth alice";

pub(super) const STATUS: &str = "Examples:
  quarry status
  quarry status --json
  quarry status --connect 127.0.0.1:9000 --user alice";

pub(super) const PEERS: &str = "Examples:
  quarry peers
  quarry peers add 192.0.2.7:7667
  quarry peers ban 10.0.0.0/8 --hours 2";

pub(super) const IMPORT_BLOCKS: &str = "Example:
  quarry import-blocks blocks.dat";

pub(super) const EXPORT_BLOCKS: &str = "Example:
  quarry export-blocks blocks.dat";

pub(super) const VERIFY_CHAIN: &str = "Examples:
  quarry verify-chain
  quarry verify-chain --full";

pub(super) const REINDEX: &str = "Examples:
  quarry reindex
  quarry reindex --salvage";

pub(super) const BENCH_MINER: &str = "Example:
  quarry bench-miner --threads 2";

pub(super) const DOCTOR: &str = "Examples:
  quarry doctor
  quarry doctor --chain regtest
  quarry doctor --no-mine --rpc-listen 9000

doctor runs the checks of `quarry up`, and accepts its flags and variables, except --detach and --join.";

pub(super) const CHAIN: &str = "Examples:
  quarry chain show > mynet.toml
  quarry chain use dev";

pub(super) const RESTORE_WALLET: &str = "Example:
  quarry restore-wallet --encrypt";

pub(super) const WALLET: &str = "Examples:
  quarry wallet history
  quarry wallet history --follow --confirmations 3 --json
  quarry wallet phrase
  quarry wallet passphrase
  quarry wallet consolidate";

pub(super) const NETWORK_KEY: &str = "Examples:
  quarry network-key new --out swarm.key
  quarry up --network-key-file swarm.key";

pub(super) const HEALTH: &str = "Example:
  quarry health";

pub(super) const ENTRANCE: &str = "Example, as the Compose file runs it:
  quarry entrance /data/node-1.host";

pub(super) const REPLICA: &str = "Example, as the Compose file runs it:
  quarry replica --host quarry-node-2 -- up --threads 1";
