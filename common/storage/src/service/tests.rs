#![allow(clippy::unwrap_used)]

use Class::*;
use Service::*;

use super::*;
use crate::reply;

fn parsed(service: Service, status: u16, body: &str) -> ServiceError {
    ServiceError::of_body(service, StatusCode::from_u16(status).unwrap(), body)
}

#[test]
fn the_code_decides_before_the_status() {
    for (service, status, body, class) in [
        (General, 400, "<Code>Throttling</Code>", Throttled),
        (General, 400, "<Code>KMS.ThrottlingException</Code>", Throttled),
        (General, 400, "<Code>IDPCommunicationError</Code>", Temporary),
        (General, 400, "<Code>ValidationError</Code>", Invalid),
        (General, 400, "ExpiredTokenException: too old", Expired),
        (General, 400, r#"{"error": "temporarily_unavailable"}"#, Temporary),
        (General, 400, r#"{"error": "invalid_grant", "error_description": "AADSTS90055: wait"}"#, Throttled),
        (General, 403, r#"{"error": {"errors": [{"reason": "rateLimitExceeded"}]}}"#, Throttled),
        (General, 410, "", Invalid),
        (ManagedIdentity, 410, "", Unavailable),
        (Catalog, 400, r#"{"__type": "com.amazonaws.glue#AccessDeniedException"}"#, Denied),
        (Catalog, 400, r#"{"error_code": "REQUEST_LIMIT_EXCEEDED"}"#, Throttled),
        (Catalog, 400, r#"{"error": {"message": "no column ThrottlingException in vendors"}}"#, Invalid),
        (Queue, 400, "<Code>PopReceiptMismatch</Code>", StaleReceipt),
        (
            Queue,
            400,
            r#"{"Code": "InvalidParameterValue", "Message": "The receipt handle has expired."}"#,
            StaleReceipt,
        ),
        (Queue, 400, r#"{"error": {"details": [{"reason": "EXACTLY_ONCE_ACKID_FAILURE"}]}}"#, StaleReceipt),
        (Queue, 403, r#"{"__type": "com.amazonaws.sqs#RequestThrottled"}"#, Throttled),
    ] {
        assert_eq!(parsed(service, status, body).class, class, "{status} {body}");
    }
}

#[test]
fn an_unknown_outcome_is_never_a_refusal() {
    for (status, code) in [
        (500, "Throttling"),
        (503, "SlowDown"),
        (502, "AccessDenied"),
        (400, "OperationTimeout"),
        (429, "CommitStateUnknown"),
    ] {
        let class = parsed(Catalog, status, &format!(r#"{{"error": {{"type": "{code}Exception"}}}}"#)).class;
        assert!(class.is_transient() && !class.is_refusal(), "{status} {code}");
    }
}

#[test]
fn only_error_fields_are_quoted_and_without_secrets() {
    let request = http::Request::post("/?sig=a%2Bb%26c").header("authorization", "Bearer hush");
    let request = request.header("content-type", "application/x-www-form-urlencoded").body(()).unwrap();
    let secrets = Secrets::of_request(&request, b"client_id=loader&client_secret=hush%2Fmore", &[]);
    for (body, expected) in [
        (r#"{"message": "loader\nhush\/more hush", "other": 1}"#, "loader ****** ******"),
        ("<Code>C</Code><Message>a+b&amp;c a%2Bb%26c.\nRequestId:7</Message>", "C: ****** ******"),
        ("<html>an internal page</html>", ""),
    ] {
        let error = ServiceError::new(Catalog, StatusCode::BAD_REQUEST, &HeaderMap::new(), body, &secrets);
        assert_eq!(error.to_string(), expected);
        assert_eq!(parsed(General, 400, &secrets.mask_body(body)).to_string(), expected);
    }
}

#[test]
fn a_token_needs_no_well_formed_lifetime() {
    let now = chrono::DateTime::from_timestamp(1000, 0).unwrap();
    for (fields, seconds) in [
        (r#""expires_in": "3599""#, Some(3599)),
        (r#""expires_in": 59.5"#, Some(59)),
        (r#""expires_in": 3600, "expires_on": "1060""#, Some(60)),
        (r#""expires_on": "1970-01-01T01:00:00Z""#, Some(2600)),
        (r#""expires_in": -1"#, Some(0)),
        (r#""expires_in": 1e300"#, Some(86_400)),
        (r#""expires_in": "NaN""#, None),
    ] {
        let token = AccessToken::parse_at(format!(r#"{{"access_token": "a", {fields}}}"#).as_bytes(), now);
        assert_eq!(token.unwrap().lifetime.map(|lifetime| lifetime.as_secs()), seconds, "{fields}");
    }
    assert!(AccessToken::parse(br#"{"access_token": ""}"#).is_none());
}

#[tokio::test]
async fn a_body_beyond_the_limit_is_an_error() {
    assert!(reply::read_body(vec![0; 8].into(), 8).await.is_ok());
    assert!(reply::read_body(vec![0; 9].into(), 8).await.is_err());
}
