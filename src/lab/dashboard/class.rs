//! `/api/class/…`: joining, a student's page and miner, and the teacher's QR code and export.

use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::{Query, Request, State};
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use qrcode::{Color, QrCode};
use quarry_http::PermitPool;
use quarry_sim::model::action::Action;
use quarry_sim::model::event::Event;
use quarry_sim::model::status::ClassStatus;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::audience::Audience;
use super::response::{Handled, busy, error, read_json, run_blocking};
use super::site::{Site, bearer_token};
use crate::class::{self, Choice, Class, Find, JoinRequest, Reason, Rejection, Student};

/// The client's IP address, which a middleware adds to each request. It is `None` if no limits per
/// address apply to the request.
#[derive(Clone, Copy)]
pub(super) struct Device(pub(super) Option<IpAddr>);

const fn status_of(code: Reason) -> StatusCode {
    match code {
        Reason::NoClass => StatusCode::NOT_FOUND,
        Reason::BadName | Reason::BadWork => StatusCode::BAD_REQUEST,
        Reason::WrongCode
        | Reason::Locked
        | Reason::UnknownToken
        | Reason::Replaced
        | Reason::Removed
        | Reason::Forbidden => StatusCode::FORBIDDEN,
        Reason::Full
        | Reason::NameTaken
        | Reason::Waiting
        | Reason::Paused
        | Reason::Closed
        | Reason::NoNode
        | Reason::MiningStopped => StatusCode::CONFLICT,
        Reason::TooFast => StatusCode::TOO_MANY_REQUESTS,
    }
}

/// Returns the error response for a rejection. It is delayed if the client may be flooding the lab
/// or guessing a secret.
pub(super) async fn reject(site: &Site, audience: &Audience, rejection: Rejection) -> Response {
    match rejection {
        Rejection::Lab(failure) => Site::failure(audience, &failure),
        Rejection::Class(code, message) => {
            if matches!(code, Reason::TooFast | Reason::WrongCode | Reason::UnknownToken) {
                site.slow_down().await;
            }
            let body = json!({ "error": message, "code": code });
            (status_of(code), Json(body)).into_response()
        }
    }
}

/// Turns a rejection into the response of a handler.
async fn checked<T>(
    site: &Site,
    audience: &Audience,
    result: Result<T, Rejection>,
) -> Result<T, Response> {
    match result {
        Ok(value) => Ok(value),
        Err(rejection) => Err(reject(site, audience, rejection).await),
    }
}

fn class_of(site: &Site) -> Result<&Arc<Class>, Rejection> {
    let message = "This lab has no class. The teacher starts one with --class.";
    site.class.as_ref().ok_or_else(|| Reason::NoClass.because(message))
}

/// Identifies the student by the request's token, and counts the request against the allowance.
async fn student(
    site: &Site,
    audience: &Audience,
    headers: &HeaderMap,
) -> Result<Student, Response> {
    let student = class_of(site).and_then(|class| Student::new(class, bearer_token(headers)));
    checked(site, audience, student).await
}

/// Runs `work` on a blocking thread, and responds with its result.
async fn respond<T: Serialize + Send + 'static>(
    site: &Site,
    audience: &Audience,
    permits: &PermitPool,
    work: impl FnOnce() -> Result<T, Rejection> + Send + 'static,
) -> Handled {
    let result = run_blocking(permits, work).await?;
    Ok(Json(checked(site, audience, result).await?).into_response())
}

/// `POST /api/class/join`: adds a student to the class, and responds once the student's node is
/// ready.
pub(super) async fn join(
    State(site): State<Arc<Site>>,
    Extension(audience): Extension<Audience>,
    Extension(Device(address)): Extension<Device>,
    request: Request,
) -> Handled {
    let class = Arc::clone(checked(&site, &audience, class_of(&site)).await?);
    // This request needs no token, so anyone could hold connections with unfinished bodies.
    let _joining = site.joining.try_acquire().map_err(|_| busy())?;
    let request: JoinRequest = read_json(request).await?;
    let may_join = class.guesses.check(|| request.check(&class, address)).await;
    checked(&site, &audience, may_join).await?;
    let work = move || class::join(&class, &request, address);
    respond(&site, &audience, &site.joins, work).await
}

/// The query of `/api/class/me`. `after` is the version of the page that the browser has.
#[derive(Deserialize)]
pub(super) struct PageQuery {
    after: Option<String>,
}

/// `GET /api/class/me`: responds with the student's page, after waiting briefly for a newer
/// version.
pub(super) async fn me(
    State(site): State<Arc<Site>>,
    Extension(audience): Extension<Audience>,
    Query(PageQuery { after }): Query<PageQuery>,
    headers: HeaderMap,
) -> Handled {
    let student = student(&site, &audience, &headers).await?;
    let mut page = checked(&site, &audience, student.page(after.as_deref()).await).await?;
    // The lab's own messages can quote an error.
    let caption = page.lesson.as_mut().and_then(|lesson| lesson.view.caption.as_mut());
    if let Some(record) = caption
        && let Event::Caption { text, status: Some(_), .. } = &mut record.event
    {
        *text = audience.text(text);
    }
    Ok(Json(page).into_response())
}

/// `POST /api/class/work`: responds with a block header for the student's browser to hash.
pub(super) async fn work(
    State(site): State<Arc<Site>>,
    Extension(audience): Extension<Audience>,
    headers: HeaderMap,
) -> Handled {
    let student = student(&site, &audience, &headers).await?;
    respond(&site, &audience, &site.mining, move || student.work()).await
}

/// `POST /api/class/block`: submits the nonce that the student's browser has found.
pub(super) async fn block(
    State(site): State<Arc<Site>>,
    Extension(audience): Extension<Audience>,
    request: Request,
) -> Handled {
    let student = student(&site, &audience, &request.headers().clone()).await?;
    let find: Find = read_json(request).await?;
    respond(&site, &audience, &site.mining, move || student.submit(&find)).await
}

/// `POST /api/class/answer`: records the student's answer to the lesson's question.
pub(super) async fn answer(
    State(site): State<Arc<Site>>,
    Extension(audience): Extension<Audience>,
    request: Request,
) -> Handled {
    let student = student(&site, &audience, &request.headers().clone()).await?;
    let choice: Choice = read_json(request).await?;
    let recorded = checked(&site, &audience, student.answer(choice)).await?;
    Ok(Json(recorded).into_response())
}

/// Handles `/api/action` for a student's token.
pub(super) async fn action(site: &Site, audience: &Audience, request: Request) -> Handled {
    let student = student(site, audience, &request.headers().clone()).await?;
    let action: Action = read_json(request).await?;
    let work = move || student.act(&action);
    respond(site, audience, &site.student_actions, work).await
}

/// Returns the status of the class, if the request has the lab's token.
async fn status_for_teacher(site: &Site, headers: &HeaderMap) -> Result<ClassStatus, Response> {
    if let Some(rejection) = site.reject_without_token(headers) {
        return Err(rejection);
    }
    let class = checked(site, &Audience::Owner, class_of(site)).await?;
    Ok(class::status(class))
}

/// `GET /api/class/qr`: responds with the QR code of the URL at which students join, as rows of `0`
/// and `1`. For the teacher only.
pub(super) async fn qr(State(site): State<Arc<Site>>, headers: HeaderMap) -> Handled {
    let status = status_for_teacher(&site, &headers).await?;
    let code = QrCode::new(status.join_url.unwrap_or_default())
        .map_err(|failure| error(StatusCode::CONFLICT, failure))?;
    let digit = |color: &Color| color.select('1', '0');
    let rows: Vec<String> =
        code.to_colors().chunks(code.width()).map(|row| row.iter().map(digit).collect()).collect();
    Ok(Json(json!({ "modules": rows })).into_response())
}

/// `GET /api/class/export`: responds with the students' results as CSV. For the teacher only.
pub(super) async fn export(State(site): State<Arc<Site>>, headers: HeaderMap) -> Handled {
    let status = status_for_teacher(&site, &headers).await?;
    let headers = [
        (CONTENT_TYPE, "text/csv; charset=utf-8"),
        (CONTENT_DISPOSITION, "attachment; filename=\"class.csv\""),
    ];
    Ok((headers, class::export(&status)).into_response())
}
