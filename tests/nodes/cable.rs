//! An emulated link between two bridges. This process forwards every Ethernet frame between two TAP
//! devices, and can delay, duplicate, reorder or drop it.

use std::{
    cmp::Reverse,
    collections::BinaryHeap,
    sync::{Arc, Mutex, mpsc},
    thread::JoinHandle,
    time::Duration,
};

use tokio::{sync::oneshot, time::Instant};
use tokio_tun::Tun;

/// Maximum frames in flight per direction. Further frames are dropped, as by a full router queue.
const MAX_IN_FLIGHT: usize = 20_000;

/// Link conditions, applied equally in both directions.
#[derive(Debug, Clone, Copy, Default)]
pub struct LinkConditions {
    /// Silently drop all frames.
    pub cut: bool,
    /// One-way delay of every frame.
    pub delay: Duration,
    /// Frames dropped, per thousand.
    pub lost: u32,
    /// Frames duplicated, per thousand.
    pub duplicated: u32,
    /// Frames delayed by an extra 50 %, and so reordered, per thousand.
    pub late: u32,
}

impl LinkConditions {
    /// Returns the delay of each delivered copy of a frame; empty if the frame is dropped.
    fn delays(self, rng: &mut XorShift) -> Vec<Duration> {
        if self.cut || rng.per_mille(self.lost) {
            return Vec::new();
        }
        let time = if rng.per_mille(self.late) { self.delay * 3 / 2 } else { self.delay };
        vec![time; 1 + usize::from(rng.per_mille(self.duplicated))]
    }
}

/// A seeded xorshift generator, so that the n-th frame is treated the same in every run.
struct XorShift(u64);

impl XorShift {
    /// Returns true with probability `of / 1000`.
    fn per_mille(&mut self, of: u32) -> bool {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 >> 11) % 1_000 < u64::from(of)
    }
}

/// The emulated link. It forwards frames until it is dropped.
pub struct Cable {
    conditions: Arc<Mutex<LinkConditions>>,
    carried: Arc<Mutex<FrameCounts>>,
    /// Dropping this sender stops the forwarding thread.
    end: Option<oneshot::Sender<()>>,
    forwarder: Option<JoinHandle<()>>,
}

/// Frame counters, summed over both directions.
#[derive(Debug, Clone, Copy, Default)]
pub struct FrameCounts {
    pub frames: u64,
    pub lost: u64,
}

impl Cable {
    /// Creates two TAP devices with these names in this process's network namespace. They may then
    /// be moved to another namespace.
    pub fn create(ends: [String; 2]) -> Result<Self, String> {
        let conditions = Arc::new(Mutex::new(LinkConditions::default()));
        let carried = Arc::new(Mutex::new(FrameCounts::default()));
        let (end, ended) = oneshot::channel();
        let (ready_tx, ready_rx) = mpsc::channel();
        let (seen, counted) = (Arc::clone(&conditions), Arc::clone(&carried));
        let forwarder = std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .expect("the runtime starts");
            runtime.block_on(async {
                let devices = ends.map(|name| tap(&name));
                let [Ok(left), Ok(right)] = &devices else {
                    let failed = devices.iter().find_map(|device| device.as_ref().err());
                    let _ = ready_tx.send(Err(failed.cloned().unwrap_or_default()));
                    return;
                };
                let _ = ready_tx.send(Ok(()));
                tokio::select! {
                    () = forward(left, right, &seen, &counted, XorShift(0x5eed)) => {}
                    () = forward(right, left, &seen, &counted, XorShift(0xbeef)) => {}
                    _ = ended => {}
                }
            });
        });
        let ready = ready_rx.recv().map_err(|error| error.to_string());
        ready.and_then(|ready| ready)?;
        Ok(Self { conditions, carried, end: Some(end), forwarder: Some(forwarder) })
    }

    pub fn set(&self, conditions: LinkConditions) {
        *self.conditions.lock().expect("the mutex is not poisoned") = conditions;
    }

    pub fn carried(&self) -> FrameCounts {
        *self.carried.lock().expect("the mutex is not poisoned")
    }
}

impl Drop for Cable {
    fn drop(&mut self) {
        drop(self.end.take());
        if let Some(forwarder) = self.forwarder.take() {
            let _ = forwarder.join();
        }
    }
}

fn tap(name: &str) -> Result<Tun, String> {
    let made = Tun::builder().name(name).tap().build();
    let mut devices = made.map_err(|error| format!("no TAP device {name}: {error}"))?;
    devices.pop().ok_or_else(|| format!("no TAP device {name}"))
}

/// A frame in flight: delivery time, sequence number and bytes.
type InFlight = Reverse<(Instant, u64, Vec<u8>)>;

/// Forwards frames in one direction until cancelled.
async fn forward(
    from: &Tun,
    to: &Tun,
    conditions: &Mutex<LinkConditions>,
    carried: &Mutex<FrameCounts>,
    mut rng: XorShift,
) {
    let mut frame = vec![0; 65_536];
    let mut in_flight: BinaryHeap<InFlight> = BinaryHeap::new();
    let mut number = 0;
    loop {
        let next = in_flight.peek().map(|Reverse((due, ..))| *due);
        let arrival = async {
            match next {
                Some(due) => tokio::time::sleep_until(due).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            read = from.recv(&mut frame) => {
                let Ok(length) = read else {
                    // The device is not up yet.
                    tokio::time::sleep(Duration::from_millis(10)).await;
                    continue;
                };
                let now = Instant::now();
                let conditions = *conditions.lock().expect("the mutex is not poisoned");
                let mut delays = conditions.delays(&mut rng);
                if in_flight.len() >= MAX_IN_FLIGHT {
                    delays.clear();
                }
                let mut carried = carried.lock().expect("the mutex is not poisoned");
                carried.frames += 1;
                carried.lost += u64::from(delays.is_empty());
                for time in delays {
                    number += 1;
                    in_flight.push(Reverse((now + time, number, frame[..length].to_vec())));
                }
            }
            () = arrival => {
                if let Some(Reverse((_, _, frame))) = in_flight.pop() {
                    // A frame that the device rejects is lost.
                    let _ = to.send(&frame).await;
                }
            }
        }
    }
}
