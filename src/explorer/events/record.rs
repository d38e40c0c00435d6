//! The records of `/events`, which the node writes and the lab reads.

use quarry_core::primitives::{BlockHash, Txid};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use strum::{IntoStaticStr, VariantNames};

/// One server-sent event. Its data is a JSON object with the event's fields and `timestamp`.
#[derive(Debug, Clone, PartialEq)]
#[allow(missing_docs)]
pub struct StreamRecord {
    pub event: StreamEvent,
    /// When the event happened, in Unix seconds of the node's system clock.
    pub timestamp: f64,
}

/// What a record reports. The name of the variant, in snake case, is the name of the event.
#[derive(
    Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema, IntoStaticStr, VariantNames,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
#[allow(missing_docs)]
pub enum StreamEvent {
    /// The node has a new block, which need not join its active chain.
    BlockSeen {
        hash: BlockHash,
        parent: BlockHash,
        height: u32,
        /// Whether this node mined the block.
        mined: bool,
    },
    BlockConnected {
        hash: BlockHash,
        height: u32,
        transactions: usize,
        time: u32,
    },
    BlockDisconnected {
        hash: BlockHash,
        height: u32,
    },
    BlockRejected {
        hash: BlockHash,
        reason: String,
    },
    Reorg {
        fork: BlockHash,
        fork_height: u32,
        old_tip: BlockHash,
        new_tip: BlockHash,
        disconnected: u32,
        connected: u32,
    },
    Tip {
        hash: BlockHash,
        height: u32,
    },
    /// The best header chain has advanced.
    Headers {
        height: u32,
    },
    TxAdded {
        txid: Txid,
        /// In coins, with eight decimals.
        fee: String,
        local: bool,
    },
    TxRemoved {
        txid: Txid,
        reason: String,
    },
    PeerConnected {
        peer: String,
        address: String,
        inbound: bool,
    },
    PeerDisconnected {
        peer: String,
        reason: String,
    },
    /// The client has missed events, and must reload its state.
    Gap {
        /// The number of missed events, if it is known.
        missed: Option<u64>,
    },
}

/// The key that the data of every record has.
#[derive(Deserialize)]
struct Timestamp {
    timestamp: f64,
}

impl StreamRecord {
    /// Reads a record from the `event` and `data` lines of the stream. Returns `None` for an event
    /// of an unknown name, which a newer node may send.
    pub fn parse(name: &str, data: &str) -> Result<Option<Self>, serde_json::Error> {
        if !StreamEvent::VARIANTS.contains(&name) {
            return Ok(None);
        }
        let data: Value = serde_json::from_str(data)?;
        let Timestamp { timestamp } = Timestamp::deserialize(&data)?;
        let event = serde_json::from_value(json!({ name: data }))?;
        Ok(Some(Self { event, timestamp }))
    }

    /// The text of the `event` line.
    pub(super) fn name(&self) -> &'static str {
        (&self.event).into()
    }

    /// The text of the `data` line. JSON encoding escapes line breaks and peer-supplied text, so
    /// neither can break the framing of the stream.
    pub(super) fn data(&self) -> String {
        // Serde wraps a variant's fields in an object whose only key is the variant's name.
        let mut tagged = json!(self.event);
        let mut data = tagged[self.name()].take();
        data["timestamp"] = json!(self.timestamp);
        data.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The name and the keys of each event as released. `@` stands for a hash.
    const SAMPLES: [(&str, &str); 12] = [
        ("block_seen", r#""hash":@,"parent":@,"height":1,"mined":true"#),
        ("block_connected", r#""hash":@,"height":1,"transactions":2,"time":3"#),
        ("block_disconnected", r#""hash":@,"height":1"#),
        ("block_rejected", r#""hash":@,"reason":"a\nb""#),
        (
            "reorg",
            r#""fork":@,"fork_height":1,"old_tip":@,"new_tip":@,"disconnected":2,"connected":3"#,
        ),
        ("tip", r#""hash":@,"height":1"#),
        ("headers", r#""height":1"#),
        ("tx_added", r#""txid":@,"fee":"0.00000100","local":false"#),
        ("tx_removed", r#""txid":@,"reason":"confirmed""#),
        ("peer_connected", r#""peer":"p","address":"a","inbound":true"#),
        ("peer_disconnected", r#""peer":"p","reason":"r""#),
        ("gap", r#""missed":null"#),
    ];

    #[test]
    fn every_event_round_trips_in_its_released_form() {
        let schema = json!(schemars::schema_for!(StreamEvent));
        let variants = schema["oneOf"].as_array().unwrap().iter();
        let names = Vec::from_iter(variants.map(|variant| &variant["required"][0]));
        assert_eq!(names, SAMPLES.map(|(name, _)| name));
        for (name, keys) in SAMPLES {
            let keys = keys.replace('@', &format!("\"{}\"", BlockHash::ZERO));
            let data = format!(r#"{{{keys},"timestamp":1800000000.123456}}"#);
            let record = StreamRecord::parse(name, &data).unwrap().unwrap();
            assert_eq!((record.name(), record.data()), (name, data));
        }
    }

    #[test]
    fn unknown_event_is_skipped_but_a_missing_key_is_an_error() {
        assert_eq!(StreamRecord::parse("later", "?").unwrap(), None);
        for (data, key) in [(r#"{"timestamp":1.5}"#, "height"), (r#"{"height":1}"#, "timestamp")] {
            let error = StreamRecord::parse("headers", data).unwrap_err();
            assert_eq!(error.to_string(), format!("missing field `{key}`"));
        }
    }
}
