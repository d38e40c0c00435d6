//! An RPC client that keeps a node under load and records its acknowledgements. Every acknowledged
//! write must survive a crash.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;

use quarry_rpc::results::NewAddress;
use quarry_rpc::{Client, ClientError, requests};
use serde_json::json;

use crate::support::{DataDir, EXTERNAL_ADDRESS, Tip, mine, tip};

/// The kind of workload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Job {
    /// Create addresses, send transactions and mine blocks that confirm them.
    Connect,
    /// Disconnect blocks with `invalidateblock`.
    Disconnect,
    /// Reorg back and forth between two branches of about this length.
    Toggle(u64),
}

/// The acknowledgements that the client has received.
pub struct Progress {
    /// The tip after the last acknowledged change.
    pub acknowledged: Tip,
    /// Every acknowledged tip in order, starting with the tip before the workload.
    pub acknowledged_tips: Vec<Tip>,
    /// The request that has been sent but has no response yet.
    pub in_flight: Option<InFlight>,
    /// Addresses returned by `getnewaddress`.
    pub addresses: Vec<String>,
}

pub struct InFlight {
    /// The tip that the request will produce; `None` if it mines a new block on the current tip.
    to: Option<Tip>,
    /// Size of the write-ahead log before the request.
    pub wal_bytes: u64,
}

type Shared = Arc<Mutex<Progress>>;

fn lock(progress: &Shared) -> MutexGuard<'_, Progress> {
    progress.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Progress {
    /// Asserts that `found` is the acknowledged tip, or the result of the in-flight request.
    pub fn assert_allows(&self, found: &Tip) {
        let known = &self.acknowledged;
        if found == known {
            return;
        }
        let request = self.in_flight.as_ref().unwrap_or_else(|| {
            panic!("found {found:?}, but {known:?} was acknowledged and no request was in flight")
        });
        match &request.to {
            Some(to) => assert_eq!(
                found, to,
                "the tip is neither the old one ({known:?}) nor the requested one"
            ),
            None => assert_eq!(found.height, known.height + 1, "{known:?} {found:?}"),
        }
    }
}

/// A workload that runs until the node exits.
pub struct Workload {
    datadir: DataDir,
    progress: Shared,
    thread: JoinHandle<()>,
}

impl Workload {
    /// Mines the blocks that the job needs, then starts it on a new thread.
    pub fn begin(client: Client, datadir: &DataDir, job: Job) -> Self {
        let before = tip(&client);
        let progress = Arc::new(Mutex::new(Progress {
            acknowledged_tips: vec![before.clone()],
            acknowledged: before,
            in_flight: None,
            addresses: Vec::new(),
        }));
        let worker = Worker {
            client,
            datadir: DataDir::at(datadir.path.clone()),
            progress: Arc::clone(&progress),
        };
        let prepared = match job {
            Job::Connect => Vec::new(),
            Job::Disconnect => worker.extend(12),
            Job::Toggle(length) => worker.branches(length),
        };
        let thread = std::thread::spawn(move || {
            // The job ends with a connection error when the node exits.
            let _ = match job {
                Job::Connect => worker.connect(),
                Job::Disconnect => worker.disconnect(&prepared),
                Job::Toggle(_) => worker.toggle(&prepared),
            };
        });
        Self { datadir: DataDir::at(datadir.path.clone()), progress, thread }
    }

    /// Returns whether the in-flight request has written to the write-ahead log.
    pub fn is_writing(&self) -> bool {
        let before = lock(&self.progress).in_flight.as_ref().map(|it| it.wal_bytes);
        before.is_some_and(|before| self.datadir.wal_bytes() > before)
    }

    /// Returns the acknowledgements so far.
    pub fn progress(&self) -> MutexGuard<'_, Progress> {
        lock(&self.progress)
    }

    /// Joins the client thread and returns all acknowledgements. The node must have exited.
    pub fn end(self) -> Progress {
        self.thread.join().expect("the client thread exits with the node");
        let progress = Arc::into_inner(self.progress).expect("the client thread has exited");
        progress.into_inner().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The client that runs on the workload's thread.
struct Worker {
    client: Client,
    datadir: DataDir,
    progress: Shared,
}

impl Worker {
    /// Sends one request that changes the tip.
    fn request(
        &self,
        to: Option<Tip>,
        send: impl FnOnce(&Client) -> Result<Option<String>, ClientError>,
    ) -> Result<(), ClientError> {
        lock(&self.progress).in_flight =
            Some(InFlight { to: to.clone(), wal_bytes: self.datadir.wal_bytes() });
        let response = send(&self.client)?;
        let mut progress = lock(&self.progress);
        progress.in_flight = None;
        let now = to.unwrap_or_else(|| Tip {
            height: progress.acknowledged.height + 1,
            hash: response.expect("a new block has a hash"),
        });
        progress.acknowledged_tips.push(now.clone());
        progress.acknowledged = now;
        Ok(())
    }

    fn connect(&self) -> Result<(), ClientError> {
        let mut payments = false;
        loop {
            // Continue if `getnewaddress` fails, because only blocks exercise the database.
            let address = match self.client.get(&requests::getnewaddress()) {
                Ok(NewAddress(address)) => {
                    lock(&self.progress).addresses.push(address.clone());
                    address
                }
                Err(ClientError::Rpc(_)) => EXTERNAL_ADDRESS.to_owned(),
                Err(error) => return Err(error),
            };
            if payments {
                // Add a few kilobytes of transactions to the next block. The mempool is not
                // durable, so only the block acknowledges them.
                for _ in 0..4 {
                    let paid = self.client.call_by_name("sendtoaddress", json!([address, "0.5"]));
                    match paid {
                        Err(ClientError::Rpc(_)) => break,
                        other => other?,
                    };
                }
            }
            payments = !payments;
            self.request(None, |client| mine(client, EXTERNAL_ADDRESS).map(Some))?;
        }
    }

    /// Mines `count` blocks. Returns the previous tip followed by each new one.
    fn extend(&self, count: u64) -> Vec<Tip> {
        let mut tips = vec![lock(&self.progress).acknowledged.clone()];
        for _ in 0..count {
            let mined = self.request(None, |client| mine(client, EXTERNAL_ADDRESS).map(Some));
            mined.expect("the RPC call succeeds");
            tips.push(lock(&self.progress).acknowledged.clone());
        }
        tips
    }

    /// Disconnects the blocks, three at a time.
    fn disconnect(&self, tips: &[Tip]) -> Result<(), ClientError> {
        for last in (3..tips.len()).rev().step_by(3) {
            let first = &tips[last - 2];
            self.invalidate(first, &tips[last - 3])?;
        }
        // Keep polling until the node is killed.
        loop {
            self.client.call_by_name("uptime", json!([]))?;
        }
    }

    fn invalidate(&self, block: &Tip, to: &Tip) -> Result<(), ClientError> {
        self.request(Some(to.clone()), |client| {
            let response = client.call_by_name("invalidateblock", json!([block.hash]));
            response.map(|_| None)
        })
    }

    fn reconsider(&self, block: &Tip, to: &Tip) -> Result<(), ClientError> {
        self.request(Some(to.clone()), |client| {
            let response = client.call_by_name("reconsiderblock", json!([block.hash]));
            response.map(|_| None)
        })
    }

    /// ```text
    /// fork ── a1 … ak
    ///  └───── b1 … bk+1     the tip
    /// ```
    /// Builds both branches. Returns their tips and block `b1`.
    fn branches(&self, length: u64) -> Vec<Tip> {
        let one = self.extend(length);
        self.invalidate(&one[1], &one[0]).expect("the RPC call succeeds");
        let other = self.extend(length + 1);
        let end = other[other.len() - 1].clone();
        self.reconsider(&one[1], &end).expect("the RPC call succeeds");
        vec![one[one.len() - 1].clone(), end, other[1].clone()]
    }

    /// Reorgs between the two branches until the node exits.
    fn toggle(&self, branches: &[Tip]) -> Result<(), ClientError> {
        let [one, other, first_of_other] = branches else {
            unreachable!("`branches` returns three tips")
        };
        loop {
            self.invalidate(first_of_other, one)?;
            self.reconsider(first_of_other, other)?;
        }
    }
}
