//! The faucet of `--faucet`, which pays from the selected wallet, within limits.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use axum::http::StatusCode;
use quarry_core::primitives::{Amount, PubkeyHash, Txid};
use quarry_core::util::sync::lock;
use quarry_core::util::{LogLimiter, log, millis};
use quarry_http::PermitPool;
use tokio::time::timeout;

use super::error::RequestError;

/// Payments that one client gets per [`WINDOW`]. With more, a script in a loop would drain the
/// rewards. With fewer, the tests of one service, or a team behind one proxy, would run out.
pub(super) const PAYMENTS_PER_CLIENT: usize = 60;
const WINDOW: Duration = Duration::from_secs(3600);
/// Time that a request waits for the payments before it.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time that a scrape waits for another scrape, and then for the wallet, which a rescan may hold.
const SCRAPE_TIMEOUT: Duration = Duration::from_secs(1);
/// Failures that are logged per hour. They do not count as payments, so a client can repeat them freely.
const LOGGED_FAILURES: u32 = 10;

/// Why the wallet has not paid.
pub enum Unpaid {
    /// It does not exist, or has too few spendable coins.
    Empty,
    /// It needs its passphrase.
    Locked,
    /// The node is catching up with its network.
    Behind,
    /// Its coins are at the end of chains of unconfirmed payments.
    Unconfirmed,
    /// This payment has the same recipient and amount, and can still arrive.
    Waiting(Txid),
    /// Any other reason, whose text is not for other machines.
    Failed(String),
}

/// Sends a payment from the wallet. Blocking.
pub(crate) type Wallet = dyn Fn(PubkeyHash, Amount) -> Result<Txid, Unpaid> + Send + Sync;

/// Returns what the wallet can spend now, or `None` if that is unknown. Blocking.
type Balance = dyn Fn() -> Option<Amount> + Send + Sync;

/// The state of `--faucet`.
pub struct Faucet {
    /// The largest payment.
    pub(super) cap: Amount,
    wallet: Box<Wallet>,
    balance: Box<Balance>,
    recent: Mutex<Recent>,
    log_limiter: Mutex<LogLimiter>,
    /// The origin of the limiter's time.
    started: Instant,
    /// Payments have a pool of their own, so that they cannot hold up the pages.
    permits: PermitPool,
    /// Scrapes have another, so that they cannot hold up the payments.
    scrapes: PermitPool,
}

/// A client that may use the faucet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Client(pub(super) Option<IpAddr>);

/// The payments of the last [`WINDOW`], oldest first.
#[derive(Default)]
struct Recent(VecDeque<(Instant, Client)>);

impl Recent {
    /// Counts a payment, or returns how long the client must wait.
    fn add(&mut self, now: Instant, client: Client) -> Result<(), Duration> {
        self.0.retain(|(time, _)| now < *time + WINDOW);
        let mut times = self.0.iter().rev().filter(|(_, it)| *it == client);
        if let Some((oldest, _)) = times.nth(PAYMENTS_PER_CLIENT - 1) {
            return Err(*oldest + WINDOW - now);
        }
        self.0.push_back((now, client));
        Ok(())
    }
}

impl Faucet {
    /// Creates a faucet that pays at most `cap` per request.
    pub fn new(cap: Amount, wallet: Box<Wallet>, balance: Box<Balance>) -> Self {
        Self {
            cap,
            wallet,
            balance,
            recent: Mutex::default(),
            log_limiter: Mutex::new(LogLimiter::new("the faucet", LOGGED_FAILURES)),
            started: Instant::now(),
            permits: PermitPool::new(1, QUEUE_TIMEOUT),
            scrapes: PermitPool::new(1, SCRAPE_TIMEOUT),
        }
    }

    /// Returns whether the wallet has too little for the largest payment and its fee, or `None` if the
    /// wallet is busy or has failed.
    pub(super) async fn check_empty(self: Arc<Self>) -> Option<bool> {
        let cap = self.cap;
        let permit = self.scrapes.acquire().await?;
        let query = permit.run(move || (self.balance)());
        let balance = timeout(SCRAPE_TIMEOUT, query).await.ok()?.ok()??;
        Some(balance <= cap)
    }

    pub(super) async fn pay(
        self: Arc<Self>,
        client: Client,
        recipient: PubkeyHash,
        amount: Amount,
    ) -> Result<Txid, RequestError> {
        let permit = self.permits.acquire().await;
        let permit = permit.ok_or_else(|| RequestError::unavailable("The faucet is busy"))?;
        let paid = permit.run(move || self.send(client, recipient, amount));
        paid.await.map_err(|error| RequestError::internal(&error))?
    }

    fn send(
        &self,
        client: Client,
        recipient: PubkeyHash,
        amount: Amount,
    ) -> Result<Txid, RequestError> {
        if amount > self.cap {
            let message = format!("This faucet pays at most {} per request.", self.cap);
            return Err(RequestError::bad_request(message));
        }
        let now = Instant::now();
        lock(&self.recent).add(now, client).map_err(|wait| {
            let message = format!(
                "This faucet pays each client {PAYMENTS_PER_CLIENT} times per hour; try again in {} min.",
                wait.as_secs() / 60 + 1
            );
            RequestError::new(StatusCode::TOO_MANY_REQUESTS, message)
        })?;
        (self.wallet)(recipient, amount).map_err(|unpaid| {
            // Only payments count.
            lock(&self.recent).0.retain(|entry| *entry != (now, client));
            self.explain(unpaid, amount)
        })
    }

    fn explain(&self, unpaid: Unpaid, amount: Amount) -> RequestError {
        let message = match unpaid {
            Unpaid::Behind => return RequestError::unavailable("The faucet's node is syncing"),
            Unpaid::Unconfirmed => {
                "The faucet has too many unconfirmed payments; try again after the next block."
                    .to_owned()
            }
            Unpaid::Empty => format!(
                "The faucet is empty: it cannot pay {amount} now. It fills when its wallet gets a \
                 block reward or a payment."
            ),
            Unpaid::Locked => {
                "The faucet's wallet is locked; its operator must unlock it.".to_owned()
            }
            Unpaid::Waiting(txid) => format!(
                "The faucet's payment {txid} of this amount to this address can still arrive; wait \
                 for it, or request another amount."
            ),
            Unpaid::Failed(error) => {
                let now = millis(self.started.elapsed());
                if lock(&self.log_limiter).allows(now) {
                    log::warn!(%error, "the faucet cannot pay");
                }
                "The faucet's wallet cannot pay; the node's log has the reason.".to_owned()
            }
        };
        RequestError::new(StatusCode::SERVICE_UNAVAILABLE, message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_use_up_the_quota_of_the_log_and_not_that_of_the_client() {
        let faucet = Faucet::new(
            Amount::MAX,
            Box::new(|_, _| Err(Unpaid::Failed("disk".into()))),
            Box::new(|| None),
        );
        for _ in 0..=PAYMENTS_PER_CLIENT {
            let error = faucet.send(Client(None), PubkeyHash::ZERO, Amount::MAX).unwrap_err();
            assert_eq!(error.status, StatusCode::SERVICE_UNAVAILABLE);
            assert!(!error.message.contains("disk"));
        }
        assert!(!lock(&faucet.log_limiter).allows(0));
    }

    #[test]
    fn client_waits_until_its_oldest_payment_is_an_hour_old() {
        let [first, second] = [1, 2].map(|last| Client(Some([10, 0, 0, last].into())));
        let (mut recent, start) = (Recent::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        for seconds in 0..60 {
            recent.add(at(seconds), first).unwrap();
        }
        assert_eq!(recent.add(at(600), first), Err(Duration::from_secs(3000)));
        assert_eq!(recent.add(at(600), second), Ok(()));
        assert_eq!(recent.add(at(3600), first), Ok(()));
        assert_eq!(recent.add(at(3600), first), Err(Duration::from_secs(1)));
    }
}
