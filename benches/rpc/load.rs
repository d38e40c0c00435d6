//! Open-loop RPC load generator: sends requests on a fixed schedule and records their latency.

use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use test_support::bench::http::Client;

/// Total requests per second, across all kinds.
const RATE: u32 = 200;
/// Number of connections, each with one request in flight.
const CONNECTIONS: usize = 8;

/// One kind of request, with the bodies that are sent in rotation.
pub struct Kind {
    pub name: String,
    pub bodies: Vec<String>,
}

impl Kind {
    /// Formats latencies, given in milliseconds, as one line of the report.
    pub fn line(&self, mut times: Vec<f64>) -> String {
        times.sort_by(f64::total_cmp);
        let part = |share: f64| times[((times.len() - 1) as f64 * share).round() as usize];
        format!(
            "{:<44} median {:7.2}  99 % {:7.2}  max {:7.2} ms  ({})",
            self.name,
            part(0.5),
            part(0.99),
            part(1.0),
            times.len()
        )
    }
}

/// Sends all kinds of request in rotation for `seconds`. Returns each kind's latencies in
/// milliseconds, measured from the scheduled send time.
pub fn run(datadir: &Path, chain: &str, kinds: &[Kind], seconds: u64) -> Vec<Vec<f64>> {
    let count = RATE as usize * usize::try_from(seconds).expect("the duration fits in a usize");
    let start = Instant::now() + Duration::from_millis(100);
    let parts: Vec<Vec<(usize, f64)>> = thread::scope(|scope| {
        let running: Vec<_> = (0..CONNECTIONS)
            .map(|first| {
                scope.spawn(move || {
                    let mut client = Client::connect(datadir, chain);
                    let mut times = Vec::new();
                    for number in (first..count).step_by(CONNECTIONS) {
                        let (kind, turn) = (number % kinds.len(), number / kinds.len());
                        let bodies = &kinds[kind].bodies;
                        let due = start + Duration::from_secs(number as u64) / RATE;
                        thread::sleep(due.saturating_duration_since(Instant::now()));
                        let response = client.post(&bodies[turn % bodies.len()]);
                        let took = due.elapsed().as_secs_f64() * 1e3;
                        let head = String::from_utf8_lossy(&response[..response.len().min(200)]);
                        assert!(!head.contains(r#""error":{"#), "{head}");
                        times.push((kind, took));
                    }
                    times
                })
            })
            .collect();
        let parts = running.into_iter().map(|thread| thread.join());
        parts.map(|part| part.expect("every request succeeded")).collect()
    });
    let mut all = vec![Vec::new(); kinds.len()];
    for (kind, took) in parts.into_iter().flatten() {
        all[kind].push(took);
    }
    all
}
