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
const MAX_UNDER_WAY: usize = 20_000;

/// Link conditions, applied equally in both directions.
#[derive(Debug, Clone, Copy, Default)]
pub struct Weather {
    /// Silently drop all frames.
    pub cut: bool,
    /// One-way delay of every frame.
    pub delay: Duration,
    /// Frames dropped, per thousand.
    pub lost: u32,
    /// Frames duplicated, per thousand.
    pub twice: u32,
    /// Frames delayed by an extra 50 %, and so reordered, per thousand.
    pub late: u32,
}

impl Weather {
    /// Returns the delay of each delivered copy of a frame; empty if the frame is dropped.
    fn fate(self, dice: &mut Dice) -> Vec<Duration> {
        if self.cut || dice.falls(self.lost) {
            return Vec::new();
        }
        let time = if dice.falls(self.late) {
            self.delay * 3 / 2
        } else {
            self.delay
        };
        vec![time; 1 + usize::from(dice.falls(self.twice))]
    }
}

/// A seeded xorshift generator, so that the n-th frame is treated the same in every run.
struct Dice(u64);

impl Dice {
    /// Returns true with probability `of / 1000`.
    fn falls(&mut self, of: u32) -> bool {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 >> 11) % 1_000 < u64::from(of)
    }
}

/// The emulated link. It forwards frames until it is dropped.
pub struct Cable {
    weather: Arc<Mutex<Weather>>,
    carried: Arc<Mutex<Carried>>,
    /// Dropping this sender stops the forwarding thread.
    end: Option<oneshot::Sender<()>>,
    carrier: Option<JoinHandle<()>>,
}

/// Frame counters, summed over both directions.
#[derive(Debug, Clone, Copy, Default)]
pub struct Carried {
    pub frames: u64,
    pub lost: u64,
}

impl Cable {
    /// Creates two TAP devices with these names in this process's network namespace. They may then
    /// be moved to another namespace.
    pub fn lay(ends: [String; 2]) -> Result<Self, String> {
        let weather = Arc::new(Mutex::new(Weather::default()));
        let carried = Arc::new(Mutex::new(Carried::default()));
        let (end, ended) = oneshot::channel();
        let (tell, told) = mpsc::channel();
        let (seen, counted) = (Arc::clone(&weather), Arc::clone(&carried));
        let carrier = std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .expect("a runtime can be had");
            runtime.block_on(async {
                let devices = ends.map(|name| tap(&name));
                let [Ok(left), Ok(right)] = &devices else {
                    let failed = devices.iter().find_map(|device| device.as_ref().err());
                    let _ = tell.send(Err(failed.cloned().unwrap_or_default()));
                    return;
                };
                let _ = tell.send(Ok(()));
                tokio::select! {
                    () = carry(left, right, &seen, &counted, Dice(0x5eed)) => {}
                    () = carry(right, left, &seen, &counted, Dice(0xbeef)) => {}
                    _ = ended => {}
                }
            });
        });
        let ready = told.recv().map_err(|error| error.to_string());
        ready.and_then(|ready| ready)?;
        Ok(Self {
            weather,
            carried,
            end: Some(end),
            carrier: Some(carrier),
        })
    }

    pub fn set(&self, weather: Weather) {
        *self.weather.lock().expect("nobody panics with it") = weather;
    }

    pub fn carried(&self) -> Carried {
        *self.carried.lock().expect("nobody panics with it")
    }
}

impl Drop for Cable {
    fn drop(&mut self) {
        drop(self.end.take());
        if let Some(carrier) = self.carrier.take() {
            let _ = carrier.join();
        }
    }
}

fn tap(name: &str) -> Result<Tun, String> {
    let made = Tun::builder().name(name).tap().build();
    let mut devices = made.map_err(|error| format!("no TAP device {name}: {error}"))?;
    devices.pop().ok_or_else(|| format!("no TAP device {name}"))
}

/// A frame in flight: delivery time, sequence number and bytes.
type UnderWay = Reverse<(Instant, u64, Vec<u8>)>;

/// Forwards frames in one direction until cancelled.
async fn carry(
    from: &Tun,
    to: &Tun,
    weather: &Mutex<Weather>,
    carried: &Mutex<Carried>,
    mut dice: Dice,
) {
    let mut frame = vec![0; 65_536];
    let mut under_way: BinaryHeap<UnderWay> = BinaryHeap::new();
    let mut number = 0;
    loop {
        let next = under_way.peek().map(|Reverse((due, ..))| *due);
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
                let weather = *weather.lock().expect("nobody panics with it");
                let mut fate = weather.fate(&mut dice);
                if under_way.len() >= MAX_UNDER_WAY {
                    fate.clear();
                }
                let mut carried = carried.lock().expect("nobody panics with it");
                carried.frames += 1;
                carried.lost += u64::from(fate.is_empty());
                for time in fate {
                    number += 1;
                    under_way.push(Reverse((now + time, number, frame[..length].to_vec())));
                }
            }
            () = arrival => {
                if let Some(Reverse((_, _, frame))) = under_way.pop() {
                    // A frame that the device rejects is lost.
                    let _ = to.send(&frame).await;
                }
            }
        }
    }
}
