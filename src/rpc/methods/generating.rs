//! Methods that mine blocks on demand, for low-difficulty networks.
//!
//! On a *paced* network, the miners run at set hash rates instead of at full speed. A *guest* is a
//! node that has joined such a network from outside. So that a guest cannot outmine the network,
//! these methods either keep to the guest's hash rate limit or fail.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Wake, Waker};

use quarry_chain::PreparedBlock;
use quarry_core::consensus::ChainSpec;
use quarry_core::keys::Address;
use quarry_core::primitives::{Decode, Encode, PubkeyHash, Transaction, Txid};
use quarry_core::util::input::{trim, truncate};
use quarry_miner::{
    Dating, GenerateError, GenerateOptions, Throttle, generate_block_throttled, generate_throttled,
};
use quarry_wallet::Descriptor;

use crate::context::RpcContext;
use crate::error::{RpcError, code};
use crate::json::scan_objects::first_hash;
use crate::results::{GenerateBlock, GeneratedBlocks};
use crate::schema::method::{
    AnyMethod, Call, DefaultValue, Kind, Method, Param, RpcResult, optional, required,
};

/// Maximum characters of a hex transaction quoted in an error message.
const MAX_QUOTED_CHARS: usize = 80;

const MAXTRIES: Param = optional(
    "maxtries",
    Kind::Integer,
    "Maximum number of nonces to try across all blocks; the blocks found so far are returned \
     (default: unlimited until the client disconnects; Bitcoin Core uses 1000000)",
);

const MORE: Param = optional(
    "more",
    Kind::Integer,
    "Number of blocks that later calls will generate. Timestamps are backdated so that the last \
     of those blocks has the current time, unless a mock time is set",
)
.with_default(DefaultValue::Integer(0));

pub(crate) static METHODS: &[&AnyMethod] =
    &[&GENERATEBLOCK, &GENERATETOADDRESS, &GENERATETODESCRIPTOR];

pub(crate) const GENERATEBLOCK: Method<GenerateBlock> = Method {
    name: "generateblock",
    params: &[
        required(
            "output",
            Kind::Text,
            "The address or unranged descriptor that receives the block subsidy",
        )
        .with_example(r#""mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn""#),
        required(
            "transactions",
            Kind::List,
            "Mempool txids or hex-encoded transactions, in block order. Their fees are not \
             claimed",
        ),
        optional("submit", Kind::Boolean, "Submit the block; if false, return it as hex instead")
            .with_default(DefaultValue::Boolean(true)),
    ],
    description: "Mines a block with exactly the given transactions, on one thread. Quarry: a \
        guest of a paced network fails or keeps its rate.",
    run: generateblock,
};

pub(crate) const GENERATETOADDRESS: Method<GeneratedBlocks> = Method {
    name: "generatetoaddress",
    params: &[
        required("nblocks", Kind::Integer, "The number of blocks to mine"),
        required("address", Kind::Text, "The address that receives the block rewards"),
        MAXTRIES,
        MORE,
    ],
    description: "Mines blocks to an address immediately, on one thread. Quarry: a guest of a \
        paced network fails or keeps its rate.",
    run: generatetoaddress,
};

pub(crate) const GENERATETODESCRIPTOR: Method<GeneratedBlocks> = Method {
    name: "generatetodescriptor",
    params: &[
        required("num_blocks", Kind::Integer, "The number of blocks to mine"),
        required(
            "descriptor",
            Kind::Text,
            "The unranged descriptor that receives the block rewards",
        )
        .with_example(r#""addr(mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn)""#),
        MAXTRIES,
        MORE,
    ],
    description: "Mines blocks to a descriptor immediately, on one thread. Quarry: a guest of \
        a paced network fails or keeps its rate.",
    run: generatetodescriptor,
};

fn generatetoaddress(call: &Call<'_>) -> RpcResult<GeneratedBlocks> {
    let count: u32 = call.args.required_integer("nblocks")?;
    let version = call.context.spec().address_version;
    let payout = call.args.required_address("address", version)?;
    generate(call, count, payout)
}

fn generatetodescriptor(call: &Call<'_>) -> RpcResult<GeneratedBlocks> {
    let count: u32 = call.args.required_integer("num_blocks")?;
    let text = call.args.required_text("descriptor")?;
    let descriptor = Descriptor::parse(text, call.context.spec())?;
    generate(call, count, payout_of(&descriptor)?)
}

/// The public key hash of an unranged descriptor.
fn payout_of(descriptor: &Descriptor) -> Result<PubkeyHash, RpcError> {
    if descriptor.is_ranged() {
        return Err(RpcError::invalid_parameter(
            "Ranged descriptor not accepted. Maybe pass through deriveaddresses first?",
        ));
    }
    first_hash(descriptor)
        .ok_or_else(|| RpcError::invalid_parameter("Cannot derive a key from the descriptor"))
}

/// Mines and submits `count` blocks that pay `payout`, and returns their hashes. Also reads the
/// arguments `maxtries` and `more`.
fn generate(call: &Call<'_>, count: u32, payout: PubkeyHash) -> RpcResult<GeneratedBlocks> {
    let context = call.context;
    let options = GenerateOptions {
        following_blocks: call.args.integer_or_default("more")?,
        tries: call.args.integer("maxtries")?.unwrap_or(u64::MAX),
        dating: dating(context),
        ..GenerateOptions::new(payout, count)
    };
    let throttle = throttle(context)?;
    let hashes = until_cancelled(call, |cancel| {
        let mempool = Some(&context.mempool);
        generate_throttled(&context.chain, mempool, &options, &context.clock, cancel, throttle)
    })?;
    Ok(GeneratedBlocks(hashes))
}

/// Returns the hash rate limit that applies if this node is a guest, and otherwise `None`. Fails
/// for a guest that may not mine at all.
fn throttle(context: &RpcContext) -> Result<Option<Throttle<'_>>, RpcError> {
    let Some(miner) = &context.miner else {
        return Ok(None);
    };
    miner.throttle().map_err(|error| RpcError::new(code::MISC_ERROR, error.to_string()))
}

/// How generated blocks are timestamped. On the system clock, a batch is backdated so that its last
/// block has the current time. With a mock time, the batch starts at that time, as in Bitcoin Core.
pub(super) fn dating(context: &RpcContext) -> Dating {
    match &context.mock_time {
        Some(clock) if clock.is_mocked() => Dating::StartNow,
        Some(_) | None => Dating::EndNow,
    }
}

fn generateblock(call: &Call<'_>) -> RpcResult<GenerateBlock> {
    let payout = parse_payout(call.args.required_text("output")?, call.context.spec())?;
    let texts = call.args.required_texts("transactions")?;
    let submit = call.args.boolean_or_default("submit")?;
    let transactions =
        texts.into_iter().map(|text| transaction(call, text)).collect::<Result<_, _>>()?;

    let context = call.context;
    let throttle = throttle(context)?;
    let block = until_cancelled(call, |cancel| {
        generate_block_throttled(
            &context.chain,
            transactions,
            payout,
            &context.clock,
            cancel,
            throttle,
        )
    })?;

    let hash = block.hash();
    if !submit {
        let hex = Some(hex::encode(block.to_bytes()));
        return Ok(GenerateBlock { hash, hex });
    }
    // If another block was connected first, this one ends up on a fork, as in Bitcoin Core.
    context.chain.submit_prepared_blocking(PreparedBlock::mined(block))?;
    Ok(GenerateBlock { hash, hex: None })
}

/// Parses an address or an unranged descriptor.
fn parse_payout(text: &str, spec: &ChainSpec) -> Result<PubkeyHash, RpcError> {
    let address_error = match Address::parse(trim(text), spec.address_version) {
        Ok(address) => return Ok(address.pubkey_hash()),
        Err(error) => error,
    };
    let descriptor = Descriptor::parse(text, spec).map_err(|_| {
        RpcError::not_found(format!("Error: Invalid address or descriptor ({address_error})"))
    })?;
    payout_of(&descriptor)
}

/// Resolves a mempool txid or decodes a hex transaction.
fn transaction(call: &Call<'_>, text: &str) -> Result<Arc<Transaction>, RpcError> {
    if let Ok(txid) = text.parse::<Txid>() {
        return call
            .context
            .mempool
            .get_blocking(txid)?
            .ok_or_else(|| RpcError::not_found(format!("Transaction {text} not in mempool.")));
    }
    let failed = |error: &dyn std::fmt::Display| {
        let quoted = truncate(text, MAX_QUOTED_CHARS);
        RpcError::new(
            code::DESERIALIZATION_ERROR,
            format!(
                "Transaction decode failed for {quoted}. Make sure the tx has at least one \
                 input. ({error})"
            ),
        )
    };
    let bytes = hex::decode(text).map_err(|error| failed(&error))?;
    let tx = Transaction::from_bytes(&bytes).map_err(|error| failed(&error))?;
    Ok(Arc::new(tx))
}

/// A waker that only sets a flag.
#[derive(Default)]
struct SetOnWake {
    is_set: AtomicBool,
}

impl Wake for SetOnWake {
    fn wake(self: Arc<Self>) {
        self.is_set.store(true, Ordering::Relaxed);
    }
}

/// Runs `mine` with a flag that is set when the client disconnects or the node shuts down.
pub(super) fn until_cancelled<T>(call: &Call<'_>, mine: impl FnOnce(&AtomicBool) -> T) -> T {
    // Polling the token once registers the flag as its waker. A task that waited for the token
    // instead would wake the runtime twice for each call.
    let flag = Arc::new(SetOnWake::default());
    let mut cancelled = pin!(call.cancelled.cancelled());
    let waker = Waker::from(Arc::clone(&flag));
    if cancelled.as_mut().poll(&mut Context::from_waker(&waker)).is_ready() {
        waker.wake();
    }

    mine(&flag.is_set)
}

impl From<GenerateError> for RpcError {
    fn from(error: GenerateError) -> Self {
        match error {
            GenerateError::Submit(error) => error.into(),
            GenerateError::Proposal { reason, message } => Self::new(
                code::VERIFY_ERROR,
                format!("TestBlockValidity failed: {reason}, {message}"),
            ),
            GenerateError::Cancelled | GenerateError::Template(_) | GenerateError::Random(_) => {
                Self::new(code::MISC_ERROR, error.to_string())
            }
        }
    }
}
