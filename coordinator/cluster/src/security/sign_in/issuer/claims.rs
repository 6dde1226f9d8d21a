//! Validates a token, and extracts its claims.

use std::collections::BTreeSet;

use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{AlgorithmFamily, DecodingKey, Header, Validation, dangerous, decode, decode_header};
use serde_json::{Map, Value};
use stevedore_types::Error;

use super::Issued;
use crate::config::IssuerConfig;

/// The maximum length of a token, in bytes. It has to fit in a header.
const MAX_TOKEN: usize = 16 << 10;
/// The allowed clock skew between the issuer and the coordinator, in seconds.
const LEEWAY: u64 = 30;
/// The claims that every token must have.
const REQUIRED: [&str; 3] = ["exp", "iss", "aud"];

/// The claims of a valid token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Claims {
    pub(super) user: String,
    pub(super) issued: Issued,
}

/// Why a token is rejected.
#[derive(Debug)]
pub(super) struct TokenError {
    pub(super) error: Error,
    /// The issuer did sign the token, so this is not a guessing attempt. For example, it has expired, or is for another service.
    pub(super) is_genuine: bool,
}

impl From<Error> for TokenError {
    fn from(error: Error) -> Self {
        Self { error, is_genuine: false }
    }
}

fn genuine(error: Error) -> TokenError {
    TokenError { error, is_genuine: true }
}

fn unreadable() -> Error {
    Error::unauthenticated(
        "the token cannot be read: it is not a JWT with an algorithm such as RS256 or ES256",
    )
}

/// Looks up a claim by its exact name, or by a path such as `realm_access.roles`.
fn claim<'a>(claims: &'a Map<String, Value>, name: &str) -> Option<&'a Value> {
    claims.get(name).or_else(|| {
        let (first, rest) = name.split_once('.')?;
        claim(claims.get(first)?.as_object()?, rest)
    })
}

/// The user that a token names, without verifying the token; empty if it names none.
pub(super) fn claimed_user(token: &str, config: &IssuerConfig) -> String {
    if token.len() > MAX_TOKEN {
        return String::new();
    }
    let claims = dangerous::insecure_decode(token).map(|token| token.claims).unwrap_or_default();
    let user = claim(&claims, &config.user_claim).and_then(Value::as_str);
    user.unwrap_or_default().chars().take(100).collect()
}

/// Parses a token's header. A token from another issuer is rejected here, before any keys are looked up.
pub(super) fn header(token: &str, config: &IssuerConfig) -> Result<Header, Error> {
    if token.len() > MAX_TOKEN {
        return Err(Error::unauthenticated(format!(
            "the token has {} bytes; the limit is {MAX_TOKEN}",
            token.len()
        )));
    }
    let header = decode_header(token).map_err(|_| unreadable())?;
    if AlgorithmFamily::Hmac.algorithms().contains(&header.alg) {
        return Err(Error::unauthenticated(
            "the token is signed with a shared secret; only tokens signed with the issuer's private key are \
             accepted",
        ));
    }
    let claims: Map<String, Value> = dangerous::insecure_decode(token).map_err(|_| unreadable())?.claims;
    match claims.get("iss").and_then(Value::as_str) {
        Some(issuer) if issuer == config.url => Ok(header),
        _ => Err(Error::unauthenticated(format!("the token is not from issuer '{}'", config.url))),
    }
}

/// Returns a token's claims, if one of these keys signed it and it is currently valid for this service.
pub(super) fn signed(
    token: &str,
    header: &Header,
    keys: &[DecodingKey],
    config: &IssuerConfig,
) -> Result<Claims, TokenError> {
    let mut validation = Validation::new(header.alg);
    validation.leeway = LEEWAY;
    validation.validate_nbf = true;
    validation.set_audience(&[&config.audience]);
    validation.set_issuer(&[&config.url]);
    validation.set_required_spec_claims(&REQUIRED);
    for key in keys {
        match decode::<Map<String, Value>>(token, key, &validation) {
            Ok(found) => return read(&found.claims, config).map_err(genuine),
            Err(error) => match error.into_kind() {
                ErrorKind::InvalidSignature => {}
                kind => return Err(token_error(&kind, config)),
            },
        }
    }
    Err(Error::unauthenticated("the token's signature is invalid").into())
}

fn token_error(kind: &ErrorKind, config: &IssuerConfig) -> TokenError {
    let audience = &config.audience;
    genuine(match kind {
        ErrorKind::ExpiredSignature => {
            Error::unauthenticated("the token has expired").hint("request a new token from the issuer")
        }
        ErrorKind::ImmatureSignature => Error::unauthenticated("the token is not valid yet")
            .hint("the clocks of the issuer and of this coordinator may differ"),
        ErrorKind::InvalidAudience => Error::unauthenticated(format!(
            "the token is for another service: its audience lacks '{audience}'"
        )),
        ErrorKind::MissingRequiredClaim(name) | ErrorKind::InvalidClaimFormat(name) => {
            Error::unauthenticated(format!("the token's '{name}' claim is missing or invalid"))
        }
        _ => return unreadable().into(),
    })
}

fn read(claims: &Map<String, Value>, config: &IssuerConfig) -> Result<Claims, Error> {
    let name = &config.user_claim;
    let user =
        claim(claims, name).and_then(Value::as_str).filter(|user| !user.is_empty()).ok_or_else(|| {
            Error::unauthenticated(format!("the token names no user: it has no string claim '{name}'"))
        })?;
    // Some issuers send this claim as a string, and some omit it.
    let is_unverified = claims
        .get("email_verified")
        .is_some_and(|said| said.as_bool() == Some(false) || said.as_str() == Some("false"));
    if name == "email" && is_unverified {
        return Err(Error::unauthenticated("the issuer has not verified the token's email address")
            .hint("verify the address at the issuer, and get another token"));
    }
    let groups: Vec<&str> = match claim(claims, &config.roles_claim) {
        Some(Value::Array(groups)) => groups.iter().filter_map(Value::as_str).collect(),
        Some(Value::String(group)) => vec![group],
        _ => Vec::new(),
    };
    let roles: BTreeSet<String> =
        groups.into_iter().filter_map(|group| config.roles.get(group)).cloned().collect();
    // The library has checked that it is a number.
    let expires = claims.get("exp").and_then(Value::as_f64).unwrap_or_default() as i64;
    let ends_on_ms = expires.saturating_add(LEEWAY as i64).saturating_mul(1_000);
    Ok(Claims { user: user.to_owned(), issued: Issued { roles, ends_on_ms } })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use aws_lc_rs::rand::SystemRandom;
    use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
    use base64::Engine as _;
    use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
    use serde_json::json;

    use super::*;

    const ISSUER: &str = "https://id.example.com/realms/a";

    fn config() -> IssuerConfig {
        IssuerConfig {
            url: ISSUER.into(),
            audience: "stevedore".into(),
            user_claim: "email".into(),
            roles_claim: "realm_access.roles".into(),
            roles: [("analysts", "analyst"), ("ops", "account_admin")]
                .map(|(group, role)| (group.to_owned(), role.to_owned()))
                .into(),
            jwks_file: None,
            ca: None,
        }
    }

    fn pair() -> EcdsaKeyPair {
        let random = SystemRandom::new();
        let made = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &random).unwrap();
        EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, made.as_ref()).unwrap()
    }

    fn public(pair: &EcdsaKeyPair) -> DecodingKey {
        DecodingKey::from_ec_der(pair.public_key().as_ref())
    }

    fn now() -> i64 {
        i64::try_from(jsonwebtoken::get_current_timestamp()).unwrap()
    }

    /// Valid claims, with some of them replaced.
    fn claims(changes: Value) -> Value {
        let mut claims = json!({
            "iss": ISSUER, "aud": ["account", "stevedore"], "exp": now() + 60, "email": "ada@example.com",
            "realm_access": {"roles": ["ops", "others", "analysts"]},
        });
        for (name, value) in changes.as_object().unwrap() {
            claims[name] = value.clone();
        }
        claims
    }

    fn token(pair: &EcdsaKeyPair, header: &Value, claims: &Value) -> String {
        let message = [header, claims].map(|part| BASE64.encode(part.to_string())).join(".");
        let signature = pair.sign(&SystemRandom::new(), message.as_bytes()).unwrap();
        format!("{message}.{}", BASE64.encode(signature))
    }

    fn check(token: &str, keys: &[DecodingKey]) -> Result<Claims, TokenError> {
        signed(token, &header(token, &config())?, keys, &config())
    }

    #[test]
    fn a_good_token_names_a_user_and_the_roles_of_his_groups() {
        let pair = pair();
        let found = |changes| {
            let token = token(&pair, &json!({"alg": "ES256"}), &claims(changes));
            check(&token, &[public(&self::pair()), public(&pair)]).unwrap()
        };
        let ada = found(json!({}));
        assert_eq!(ada.user, "ada@example.com");
        assert_eq!(ada.issued.roles, ["account_admin", "analyst"].map(str::to_owned).into());
        let left = ada.issued.ends_on_ms / 1_000 - now();
        assert!((85..=90).contains(&left), "{left}");
        found(json!({"email_verified": true}));
        // The clocks may differ a little.
        found(json!({"exp": now() - 20, "nbf": now() + 20}));
        assert_eq!(found(json!({"realm_access": {"roles": "analysts"}})).issued.roles.len(), 1);
        assert!(found(json!({"realm_access": null})).issued.roles.is_empty());
        found(json!({"realm_access": null, "aud": "stevedore"}));
    }

    #[test]
    fn invalid_token_error_states_the_reason() {
        let pair = pair();
        let es256 = json!({"alg": "ES256"});
        for (changes, text) in [
            (json!({"exp": now() - 40}), "has expired"),
            (json!({"exp": null}), "'exp'"),
            (json!({"exp": "never"}), "'exp'"),
            (json!({"nbf": now() + 90}), "is not valid yet"),
            (json!({"nbf": "x"}), "'nbf'"),
            (json!({"aud": "another"}), "its audience lacks 'stevedore'"),
            (json!({"aud": null}), "'aud'"),
            (json!({"email_verified": false}), "has not verified"),
            (json!({"email_verified": "false"}), "has not verified"),
            (json!({"email": null}), "no string claim 'email'"),
            (json!({"email": ["ada"]}), "no string claim 'email'"),
        ] {
            let refusal = check(&token(&pair, &es256, &claims(changes)), &[public(&pair)]).unwrap_err();
            assert!(refusal.is_genuine, "{text}");
            assert!(refusal.error.to_string().contains(text), "{text}: {}", refusal.error);
        }
        let good = token(&pair, &es256, &claims(json!({})));
        let (message, signature) = good.rsplit_once('.').unwrap();
        let header = |header: Value| token(&pair, &header, &claims(json!({})));
        let point = BASE64.encode(pair.public_key().as_ref());
        for (token, text) in [
            (token(&self::pair(), &es256, &claims(json!({}))), "signature is invalid"),
            (format!("{}.{signature}", message.replace("ey", "ez")), "cannot be read"),
            (format!("{message}."), "signature is invalid"),
            (header(json!({"alg": "none"})), "cannot be read"),
            (header(json!({"alg": "ES256", "crit": ["x"], "x": 1})), "cannot be read"),
            (header(json!({"alg": "HS256", "k": point})), "shared secret"),
            (header(json!({"alg": "ES384"})), "signature is invalid"),
            (token(&pair, &es256, &claims(json!({"iss": "https://id.example.com"}))), "not from issuer"),
            ("a.b.c".to_owned(), "cannot be read"),
            ("ey".repeat(MAX_TOKEN), "bytes; the limit is"),
        ] {
            let refusal = check(&token, &[public(&pair)]).unwrap_err();
            assert!(!refusal.is_genuine, "{text}");
            assert!(refusal.error.to_string().contains(text), "{text}: {}", refusal.error);
        }
    }
}
