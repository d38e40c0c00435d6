//! Reports the bytes of responses in transit to sync, as the node's ticks do.

use std::ops::Range;

use super::links::Message;
use super::world::World;
use crate::req_resp::{ReceivedBytes, ResponseMeter};
use crate::sync::{Arrivals, RequestId};
use crate::testing::ms;

/// A request whose response has not been delivered.
pub(crate) struct OpenRequest {
    link: usize,
    counter: ReceivedBytes,
    meter: ResponseMeter,
    /// The times between which the response arrives at an even rate, and its size.
    transit: Option<(Range<u64>, u64)>,
}

impl World {
    pub(crate) fn open_request(&mut self, host: usize, link: usize, request: RequestId) {
        let (host, counter) = (&mut self.hosts[host], ReceivedBytes::default());
        let open = OpenRequest {
            link,
            meter: ResponseMeter::new(ms(host.uptime(self.now)), counter.clone()),
            counter,
            transit: None,
        };
        host.open_requests.insert(request, open);
    }

    /// Records when a message arrives at `host`, if it is a response.
    pub(crate) fn start_transit(
        &mut self,
        host: usize,
        message: &Message,
        time: Range<u64>,
        bytes: u64,
    ) {
        if let Message::Headers { request, .. }
        | Message::Range { request, .. }
        | Message::Blocks { request, .. } = message
            && let Some(open) = self.hosts[host].open_requests.get_mut(request)
        {
            open.transit = Some((time, bytes));
        }
    }

    /// Whether the bytes of a response keep its request from timing out.
    pub(crate) fn is_arriving(&self, host: usize, request: RequestId) -> bool {
        let open = self.hosts[host].open_requests.get(&request);
        let transit = open.filter(|it| !self.is_cut(it.link));
        transit.is_some_and(|it| it.transit.as_ref().is_some_and(|it| self.now <= it.0.end))
    }

    pub(crate) fn report_traffic(&mut self, number: usize) {
        let (mut arriving, mut arrivals) = (Vec::new(), Arrivals::default());
        let now = ms(self.hosts[number].uptime(self.now));
        let mut requests = std::mem::take(&mut self.hosts[number].open_requests);
        for (request, open) in &mut requests {
            let before = open.meter.received();
            if let Some((time, bytes)) = open.transit.as_ref().filter(|_| !self.is_cut(open.link)) {
                let passed = self.now.min(time.end).saturating_sub(time.start);
                let arrived = bytes * passed / (time.end - time.start).max(1);
                open.counter.add((arrived as usize).saturating_sub(before));
            }
            let round_trip = ms(2 * self.links[open.link].latency);
            arriving.extend(open.meter.update(now, round_trip).map(|it| (*request, it)));
            arrivals.responses += u32::from(open.meter.received() > 0);
            arrivals.new_bytes += open.meter.received() - before;
        }
        self.report.slow_responses += arriving.iter().filter(|it| it.1.is_receiving).count() as u64;
        let host = &mut self.hosts[number];
        let in_transit: usize = requests.values().map(|it| it.meter.received()).sum();
        host.open_requests = requests;
        host.sync.on_traffic(now, host.received + in_transit as u64, arrivals);
        for (request, progress) in arriving {
            host.sync.on_progress(now, request, progress);
        }
    }
}
