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

/// Payments that one client gets per `WINDOW`. A higher limit would let a script drain the wallet.
/// A lower one would stop a test suite, or a team that shares one IP address.
pub(super) const PAYMENTS_PER_CLIENT: usize = 60;
/// The period over which a client's payments are counted.
const WINDOW: Duration = Duration::from_secs(3600);
/// Time that a request waits for the payments before it.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time that a metrics scrape waits for another scrape, and then for the wallet, which a rescan
/// may hold.
const SCRAPE_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum number of failures logged per hour. They do not count as payments, so a client can
/// repeat them freely.
const LOGGED_FAILURES: u32 = 10;

/// Why the wallet has not paid.
pub enum Unpaid {
    /// The wallet does not exist, or has too few spendable coins.
    Empty,
    /// The wallet needs its passphrase.
    Locked,
    /// The node is still syncing.
    Behind,
    /// The wallet's coins have too many unconfirmed ancestors.
    Unconfirmed,
    /// This earlier payment has the same recipient and amount, and can still be confirmed.
    Waiting(Txid),
    /// Any other reason. The text is logged, because remote clients must not see it.
    Failed(String),
}

/// Sends a payment from the wallet. Blocking.
type SendPayment = dyn Fn(PubkeyHash, Amount) -> Result<Txid, Unpaid> + Send + Sync;

/// Returns what the wallet can spend now, or `None` if that is unknown. Blocking.
type QueryBalance = dyn Fn() -> Option<Amount> + Send + Sync;

/// Pays coins from a wallet to anyone who requests them, with a limit on each payment and an hourly
/// quota for each client.
pub struct Faucet {
    /// The largest payment.
    pub(super) cap: Amount,
    send_payment: Box<SendPayment>,
    balance: Box<QueryBalance>,
    recent: Mutex<RecentPayments>,
    log_limiter: Mutex<LogLimiter>,
    /// The instant from which the times of `log_limiter` are measured.
    started: Instant,
    /// Lets one payment run at a time. The pages use another pool, so payments cannot delay them.
    payment_permits: PermitPool,
    /// Lets one metrics scrape query the balance at a time, without using the payments' permit.
    scrape_permits: PermitPool,
}

/// A client that may use the faucet, identified by its IP address if that is known.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Client(pub(super) Option<IpAddr>);

/// The payments of the last [`WINDOW`], oldest first.
#[derive(Default)]
struct RecentPayments {
    payments: VecDeque<(Instant, Client)>,
}

impl RecentPayments {
    /// Counts a payment, or returns how long the client must wait.
    fn add(&mut self, now: Instant, client: Client) -> Result<(), Duration> {
        self.payments.retain(|(time, _)| now < *time + WINDOW);
        let mut newest_first = self.payments.iter().rev().filter(|(_, payee)| *payee == client);
        if let Some((oldest, _)) = newest_first.nth(PAYMENTS_PER_CLIENT - 1) {
            return Err(*oldest + WINDOW - now);
        }
        self.payments.push_back((now, client));
        Ok(())
    }

    /// Undoes [`Self::add`].
    fn remove(&mut self, time: Instant, client: Client) {
        self.payments.retain(|payment| *payment != (time, client));
    }
}

impl Faucet {
    /// Creates a faucet that pays at most `cap` per request.
    pub fn new(cap: Amount, send_payment: Box<SendPayment>, balance: Box<QueryBalance>) -> Self {
        Self {
            cap,
            send_payment,
            balance,
            recent: Mutex::default(),
            log_limiter: Mutex::new(LogLimiter::new("the faucet", LOGGED_FAILURES)),
            started: Instant::now(),
            payment_permits: PermitPool::new(1, QUEUE_TIMEOUT),
            scrape_permits: PermitPool::new(1, SCRAPE_TIMEOUT),
        }
    }

    /// Returns whether the wallet has too little for the largest payment and its fee, or `None` if the
    /// wallet is busy or has failed.
    pub(super) async fn check_empty(self: Arc<Self>) -> Option<bool> {
        let cap = self.cap;
        let permit = self.scrape_permits.acquire().await?;
        let query = permit.run(move || (self.balance)());
        let Ok(Ok(Some(balance))) = timeout(SCRAPE_TIMEOUT, query).await else {
            return None;
        };
        Some(balance <= cap)
    }

    /// Waits for the payments ahead of this one, and then pays on a blocking thread.
    pub(super) async fn pay(
        self: Arc<Self>,
        client: Client,
        recipient: PubkeyHash,
        amount: Amount,
    ) -> Result<Txid, RequestError> {
        let Some(permit) = self.payment_permits.acquire().await else {
            return Err(RequestError::unavailable("The faucet is busy"));
        };
        permit
            .run(move || self.send(client, recipient, amount))
            .await
            .map_err(|error| RequestError::internal(&error))?
    }

    /// Enforces the cap and the client's quota, and has the wallet pay. Blocking.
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
        lock(&self.recent).add(now, client).map_err(quota_exceeded)?;
        (self.send_payment)(recipient, amount).map_err(|unpaid| {
            // A failure does not count towards the client's quota.
            lock(&self.recent).remove(now, client);
            self.explain(unpaid, amount)
        })
    }

    /// Converts the wallet's failure into a 503 response that is safe to show to any client.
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

/// Returns the error for a client that must `wait` for its next payment.
fn quota_exceeded(wait: Duration) -> RequestError {
    // Round up, so that the client does not retry too early.
    let minutes = wait.as_secs() / 60 + 1;
    let message = format!(
        "This faucet pays each client {PAYMENTS_PER_CLIENT} times per hour; try again in {minutes} \
         min."
    );
    RequestError::new(StatusCode::TOO_MANY_REQUESTS, message)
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
        let (mut recent, start) = (RecentPayments::default(), Instant::now());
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
