//! Request-response support that is independent of the event loop.
//!
//! - `codec`: message framing.
//! - `deadline`: the timeout of a message in transit.
//! - `message`: what the codec exchanges with the service.
//! - `inbound`: the requests that are being served.
//! - `info`: the one protocol that all chains share.
//! - `budget`: the memory budget for responses, as a pure state machine.

mod budget;
mod codec;
mod deadline;
mod inbound;
pub(super) mod info;
mod message;

pub(super) use budget::{BudgetAction, Ticket};
pub(super) use codec::Codec;
pub(super) use inbound::{DeferredRequest, HEADER_BYTES, InboundRequests, Query, QueuedRequest};
pub(super) use message::{Envelope, Received, Reply, Version};
