//! Stratum v1 message parsing and encoding: JSON-RPC with one object per line.
//!
//! Input is untrusted. The line length limit bounds its size, and this module checks its syntax, so
//! code that handles a [`Call`] never inspects JSON.

use quarry_core::primitives::Target;
use serde_json::{Map, Value, json};

use super::difficulty::Difficulty;
use super::limits::MAX_AGENT;

/// Length in bytes of `extranonce2`, the part of the extra nonce that the miner varies.
pub(super) const EXTRA_NONCE2_LEN: usize = 4;

/// The conventional Stratum error codes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Code {
    /// Any other error.
    Other = 20,
    /// The job is unknown or has expired.
    Stale = 21,
    /// The share was already submitted.
    Duplicate = 22,
    /// The hash is above the share's target.
    LowDifficulty = 23,
    /// The worker was not authorized.
    Unauthorized = 24,
    /// The connection has not subscribed.
    NotSubscribed = 25,
}

/// An error response to a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Rejection {
    pub(super) code: Code,
    /// Human-readable description.
    pub(super) message: String,
}

impl Rejection {
    pub(super) fn new(code: Code, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }

    fn other(message: impl Into<String>) -> Self {
        Self::new(Code::Other, message)
    }
}

/// A parsed Stratum method call.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Call {
    /// `mining.subscribe`, with the miner's user agent.
    Subscribe { agent: String },
    /// `mining.authorize`.
    Authorize { name: String, password: String },
    /// `mining.submit`.
    Submit(Submission),
    /// `mining.configure` (BIP310).
    Configure(Vec<Extension>),
    /// `mining.suggest_difficulty` and `mining.suggest_target`.
    Suggest(Difficulty),
    /// `mining.extranonce.subscribe`.
    SubscribeExtraNonce,
    /// `mining.ping`.
    Ping,
    /// `mining.get_version`.
    GetVersion,
}

/// An extension requested through `mining.configure`.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Extension {
    /// The miner wants to roll the version bits in `mask`.
    VersionRolling { mask: u32 },
    /// The lowest share difficulty that the miner supports.
    MinimumDifficulty(Difficulty),
    /// The miner wants notifications when its extra nonce changes.
    SubscribeExtraNonce,
    /// An unsupported extension, by name.
    Unknown(String),
}

/// The parameters of `mining.submit`, not yet validated against a job.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Submission {
    pub(super) worker: String,
    pub(super) job: String,
    pub(super) extra_nonce2: [u8; EXTRA_NONCE2_LEN],
    pub(super) time: u32,
    pub(super) nonce: u32,
    /// The rolled version bits, if the miner uses version rolling.
    pub(super) version_bits: Option<u32>,
}

/// A well-formed request.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Request {
    /// The request ID; `None` for a notification, which gets no response.
    pub(super) id: Option<Value>,
    pub(super) call: Call,
}

/// A line that could not be parsed as a request.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Malformed {
    /// The request ID; null if none could be read, and `None` for a notification.
    pub(super) id: Option<Value>,
    pub(super) rejection: Rejection,
}

/// Parses one line, given without its newline. Returns `None` for lines that need no response:
/// blank lines and the miner's own responses.
pub(super) fn parse(line: &[u8]) -> Result<Option<Request>, Malformed> {
    if line.iter().all(u8::is_ascii_whitespace) {
        return Ok(None);
    }
    let without_id =
        |message: &str| Malformed { id: Some(Value::Null), rejection: Rejection::other(message) };
    let value: Value = serde_json::from_slice(line).map_err(|_| without_id("invalid JSON"))?;
    let Value::Object(mut fields) = value else {
        return Err(without_id("invalid request: expected a JSON object"));
    };

    let id = match fields.remove("id").unwrap_or_default() {
        id @ (Value::Null | Value::Number(_) | Value::String(_)) => id,
        Value::Bool(_) | Value::Array(_) | Value::Object(_) => {
            return Err(without_id("invalid request: id must be a number, a string or null"));
        }
    };
    let method = match fields.remove("method") {
        Some(Value::String(method)) => method,
        None if fields.contains_key("result") || fields.contains_key("error") => return Ok(None),
        _ => {
            let rejection = Rejection::other("invalid request: no method");
            return Err(Malformed { id: Some(id), rejection });
        }
    };
    let params = match fields.remove("params") {
        Some(Value::Array(params)) => params,
        // Some miners omit an empty parameter list.
        _ => Vec::new(),
    };

    let id = if id.is_null() { None } else { Some(id) };
    match parse_call(&method, &params) {
        Ok(call) => Ok(Some(Request { id, call })),
        Err(rejection) => Err(Malformed { id, rejection }),
    }
}

/// Returns whether `line` is a well-formed Stratum request. Public for the fuzz target.
pub fn check_line(line: &[u8]) -> bool {
    matches!(parse(line), Ok(Some(_)))
}

fn parse_call(method: &str, params: &[Value]) -> Result<Call, Rejection> {
    let expected =
        |form: &str| Rejection::other(format!("invalid parameters for {method}: expected {form}"));
    match method {
        "mining.subscribe" => {
            let agent = string_param(params, 0).map(sanitize).unwrap_or_default();
            Ok(Call::Subscribe { agent })
        }
        "mining.authorize" => {
            let name = string_param(params, 0).ok_or_else(|| expected("[name, password]"))?;
            let password = string_param(params, 1).unwrap_or_default();
            Ok(Call::Authorize { name: name.to_owned(), password: password.to_owned() })
        }
        "mining.submit" => {
            let form = "[worker, job, extranonce2, ntime, nonce, optional version bits], the \
                last four as 8 hex digits";
            let submission = parse_submission(params).ok_or_else(|| expected(form))?;
            Ok(Call::Submit(submission))
        }
        "mining.configure" => {
            let form = "[[extension, ...], {\"extension.parameter\": value, ...}]";
            let extensions = parse_extensions(params).ok_or_else(|| expected(form))?;
            Ok(Call::Configure(extensions))
        }
        "mining.suggest_difficulty" => {
            let difficulty = params
                .first()
                .and_then(Value::as_f64)
                .and_then(Difficulty::new)
                .ok_or_else(|| expected("[a number above 0]"))?;
            Ok(Call::Suggest(difficulty))
        }
        "mining.suggest_target" => {
            let target = string_param(params, 0)
                .and_then(hex_target)
                .ok_or_else(|| expected("[64 hex digits]"))?;
            Ok(Call::Suggest(Difficulty::of(&target)))
        }
        "mining.extranonce.subscribe" => Ok(Call::SubscribeExtraNonce),
        "mining.ping" => Ok(Call::Ping),
        "mining.get_version" => Ok(Call::GetVersion),
        _ => Err(Rejection::other(format!("unknown method '{}'", sanitize(method)))),
    }
}

fn string_param(params: &[Value], index: usize) -> Option<&str> {
    params.get(index)?.as_str()
}

/// Filters untrusted text to printable ASCII and truncates it, so that it is safe to display and
/// log.
fn sanitize(text: &str) -> String {
    text.chars().filter(|c| c.is_ascii_graphic() || *c == ' ').take(MAX_AGENT).collect()
}

fn parse_submission(params: &[Value]) -> Option<Submission> {
    let [worker, job, extra_nonce2, time, nonce, optional @ ..] = params else {
        return None;
    };
    let version_bits = match optional.first() {
        None | Some(Value::Null) => None,
        Some(bits) => Some(hex_number(bits.as_str()?)?),
    };
    Some(Submission {
        worker: worker.as_str()?.to_owned(),
        job: job.as_str()?.to_owned(),
        extra_nonce2: hex_bytes(extra_nonce2.as_str()?)?,
        time: hex_number(time.as_str()?)?,
        nonce: hex_number(nonce.as_str()?)?,
        version_bits,
    })
}

fn parse_extensions(params: &[Value]) -> Option<Vec<Extension>> {
    let names = params.first()?.as_array()?;
    let options = params.get(1).and_then(Value::as_object);
    names.iter().map(|name| parse_extension(name.as_str()?, options)).collect()
}

fn parse_extension(name: &str, options: Option<&Map<String, Value>>) -> Option<Extension> {
    let option = |key: &str| options?.get(key);
    match name {
        "version-rolling" => {
            let mask = match option("version-rolling.mask") {
                Some(mask) => hex_number(mask.as_str()?)?,
                None => u32::MAX,
            };
            Some(Extension::VersionRolling { mask })
        }
        "minimum-difficulty" => {
            let value = option("minimum-difficulty.value")?.as_f64()?;
            // BIP310: 0 removes the minimum.
            let minimum = if value == 0.0 { Difficulty::MIN } else { Difficulty::new(value)? };
            Some(Extension::MinimumDifficulty(minimum))
        }
        "subscribe-extranonce" => Some(Extension::SubscribeExtraNonce),
        _ => Some(Extension::Unknown(sanitize(name))),
    }
}

/// Decodes exactly `N` bytes of hex.
fn hex_bytes<const N: usize>(text: &str) -> Option<[u8; N]> {
    let mut bytes = [0; N];
    hex::decode_to_slice(text, &mut bytes).ok()?;
    Some(bytes)
}

/// Parses a big-endian hex number of up to eight digits. NerdMiner omits the leading zeros of a
/// nonce.
fn hex_number(text: &str) -> Option<u32> {
    // `from_str_radix` alone would accept a leading sign.
    if !text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return None;
    }
    u32::from_str_radix(text, 16).ok()
}

/// Parses a non-zero 256-bit target from hex.
fn hex_target(text: &str) -> Option<Target> {
    let bytes: [u8; 32] = hex_bytes(text.trim_start_matches("0x"))?;
    (bytes != [0; 32]).then(|| Target::from_be_bytes(bytes))
}

/// Encodes a success response.
pub(super) fn response(id: &Value, result: &Value) -> String {
    json!({ "id": id, "result": result, "error": null }).to_string()
}

/// Encodes an error response.
pub(super) fn error_response(id: &Value, rejection: &Rejection) -> String {
    let error = json!([rejection.code as u8, rejection.message, null]);
    json!({ "id": id, "result": null, "error": error }).to_string()
}

/// Encodes a server notification.
pub(super) fn notify(method: &str, params: &Value) -> String {
    json!({ "id": null, "method": method, "params": params }).to_string()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn parse_text(line: &str) -> Result<Option<Request>, Malformed> {
        parse(line.as_bytes())
    }

    fn call_of(line: &str) -> Call {
        parse_text(line).expect("the line is well formed").expect("the line is a request").call
    }

    fn rejection_of(line: &str) -> String {
        let rejection = parse_text(line).expect_err("the line is malformed").rejection;
        assert_eq!(rejection.code, Code::Other);
        rejection.message
    }

    // Messages as sent by cpuminer 2.5, ESP-Miner 2.4 (Bitaxe) and cgminer 4.12.
    #[test]
    fn parses_requests_of_real_miners() {
        assert_eq!(
            call_of(r#"{"id": 1, "method": "mining.subscribe", "params": ["cpuminer/2.5.1"]}"#),
            Call::Subscribe { agent: "cpuminer/2.5.1".into() }
        );
        let configure = r#"{"id": 1, "method": "mining.configure", "params": [["version-rolling"], {"version-rolling.mask": "ffffffff"}]}"#;
        assert_eq!(
            call_of(configure),
            Call::Configure(vec![Extension::VersionRolling { mask: u32::MAX }])
        );
        let submit = r#"{"params": ["w.1", "1b", "00000001", "6544e7c2", "b2957c02", "04d46000"], "id": 99, "method": "mining.submit"}"#;
        assert_eq!(
            call_of(submit),
            Call::Submit(Submission {
                worker: "w.1".into(),
                job: "1b".into(),
                extra_nonce2: [0, 0, 0, 1],
                time: 0x6544_e7c2,
                nonce: 0xb295_7c02,
                version_bits: Some(0x04d4_6000),
            })
        );
        let suggest = r#"{"id": 4, "method": "mining.suggest_difficulty", "params": [1000]}"#;
        assert_eq!(call_of(suggest), Call::Suggest(Difficulty::new(1000.0).unwrap()));
        assert_eq!(
            call_of(r#"{"id":3,"method":"mining.extranonce.subscribe","params":[]}"#),
            Call::SubscribeExtraNonce
        );
        let both = r#"{"id":"a","method":"mining.configure","params":[["minimum-difficulty","nonsense"],{"minimum-difficulty.value":2048}]}"#;
        let expected = vec![
            Extension::MinimumDifficulty(Difficulty::new(2048.0).unwrap()),
            Extension::Unknown("nonsense".into()),
        ];
        assert_eq!(call_of(both), Call::Configure(expected));
    }

    // Requiring eight digits would reject one in sixteen of a NerdMiner's shares, including blocks.
    #[test]
    fn a_nonce_may_lack_its_leading_zeros() {
        let nonce = |text: &str| {
            let params = json!(["w", "1", "00000001", "6544e7c2", text]);
            let line = json!({ "id": 5, "method": "mining.submit", "params": params });
            match parse_text(&line.to_string()) {
                Ok(Some(Request { call: Call::Submit(submission), .. })) => Some(submission.nonce),
                _ => None,
            }
        };
        assert_eq!(nonce("2957c02"), Some(0x0295_7c02));
        assert_eq!(nonce("0"), Some(0));
        for bad in ["", "+2957c02", "0x2957c0", "1b2957c02"] {
            assert_eq!(nonce(bad), None, "{bad}");
        }
    }

    #[test]
    fn malformed_request_is_rejected_with_its_id() {
        assert_eq!(rejection_of("GET / HTTP/1.1"), "invalid JSON");
        assert_eq!(rejection_of("[1]"), "invalid request: expected a JSON object");
        assert!(rejection_of(r#"{"id":{},"method":"mining.ping"}"#).contains("id must be"));
        assert!(rejection_of(r#"{"id":1}"#).contains("no method"));
        assert!(rejection_of(r#"{"id":1,"method":"eth_getWork"}"#).contains("'eth_getWork'"));
        assert!(rejection_of(r#"{"id":1,"method":"mining.authorize"}"#).contains("password"));
        for bad in [
            r#"["w","1","0000000","6544e7c2","b2957c02"]"#,
            r#"["w","1","00000001","6544e7c2"]"#,
            r#"["w","1","00000001","6544e7c2",7]"#,
            r#"["w","1","00000001","6544e7c2","b2957c02","zz000000"]"#,
        ] {
            let line = format!(r#"{{"id":5,"method":"mining.submit","params":{bad}}}"#);
            let malformed = parse_text(&line).unwrap_err();
            assert_eq!(malformed.id, Some(json!(5)));
            assert!(malformed.rejection.message.contains("extranonce2"), "{bad}");
        }
        for bad in ["[0]", "[-1]", "[\"x\"]", "[]"] {
            let line = format!(r#"{{"id":5,"method":"mining.suggest_difficulty","params":{bad}}}"#);
            assert!(rejection_of(&line).contains("above 0"), "{bad}");
        }
    }

    #[test]
    fn responses_and_blank_lines_are_ignored() {
        for line in ["", " \r", r#"{"id":null,"result":true,"error":null}"#] {
            assert_eq!(parse_text(line), Ok(None));
        }
    }

    proptest! {
        #[test]
        fn arbitrary_input_does_not_panic(line in ".{0,300}", bytes: Vec<u8>) {
            let _ = parse(line.as_bytes());
            let _ = parse(&bytes);
            let id = json!(line);
            let wrapped = json!({ "id": id, "method": "mining.authorize", "params": [line] });
            let request = parse_text(&wrapped.to_string()).unwrap().unwrap();
            prop_assert_eq!(request.id, Some(id));
        }
    }
}
