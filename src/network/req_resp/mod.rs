//! Request-response: everything that a peer requests, as opposed to what it receives by gossip.
//!
//! `codec` frames each `message`, and times it out at its `deadline`. A `meter` shows whether the
//! response to one of our requests is still arriving. The `driver` serves a peer's request within
//! that peer's quota and the `uploads` of all untrusted peers. The request waits in `inbound` until
//! its response fits the memory `budget`. `service` responds to requests for the status and for
//! addresses at once. `info` is the one protocol that all chains share.

mod budget;
mod codec;
mod deadline;
pub(super) mod driver;
mod inbound;
pub(super) mod info;
mod message;
mod meter;
mod uploads;

pub(super) use budget::{BudgetAction, Delivery, Ticket};
pub(super) use codec::Codec;
pub(super) use inbound::{DeferredRequest, HEADER_BYTES, InboundRequests, Query, QueuedRequest};
pub(super) use message::{Envelope, Received, Version};
#[cfg(test)]
pub(super) use meter::ReceivedBytes;
pub(super) use meter::ResponseMeter;
pub(super) use uploads::Upload;
