//! An in-process OpenID Connect token issuer whose signing key can be rotated.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use axum::Router;
use axum::http::HeaderMap;
use axum::routing::get;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use serde_json::{Value, json};
use tokio::task::JoinHandle;

use crate::web;

struct Key {
    id: usize,
    pair: EcdsaKeyPair,
}

impl Key {
    fn new(id: usize) -> Self {
        let random = SystemRandom::new();
        let made = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &random).unwrap();
        let pair = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, made.as_ref()).unwrap();
        Self { id, pair }
    }

    fn published(&self) -> Value {
        let point = self.pair.public_key().as_ref();
        let [x, y] = [&point[1..33], &point[33..]].map(|part| BASE64.encode(part));
        json!({"kty": "EC", "crv": "P-256", "use": "sig", "kid": self.id.to_string(), "x": x, "y": y})
    }
}

/// A running issuer.
pub struct TestIssuer {
    address: SocketAddr,
    key: Arc<Mutex<Key>>,
    task: JoinHandle<()>,
}

impl TestIssuer {
    /// Starts an issuer with its own key.
    pub async fn start() -> Self {
        let key = Arc::new(Mutex::new(Key::new(1)));
        let published = key.clone();
        let keys =
            move || async move { json!({ "keys": [published.lock().unwrap().published()] }).to_string() };
        let discovery = |headers: HeaderMap| async move {
            let url = format!("http://{}", headers["host"].to_str().unwrap());
            json!({ "issuer": url, "jwks_uri": format!("{url}/keys") }).to_string()
        };
        let app = Router::new()
            .route("/.well-known/openid-configuration", get(discovery))
            .route("/keys", get(keys));
        let (address, task) = web::start(app).await;
        Self { address, key, task }
    }

    /// The `iss` claim of its tokens.
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Switches to a new signing key and publishes only that key.
    pub fn change_key(&self) {
        let mut key = self.key.lock().unwrap();
        *key = Key::new(key.id + 1);
    }

    /// Issues a token with these claims plus `iss`. It expires in `expires_in` seconds.
    pub fn token(&self, expires_in: i64, claims: Value) -> String {
        let key = self.key.lock().unwrap();
        let mut claims = claims;
        claims["iss"] = json!(self.url());
        claims["exp"] = json!(chrono::Utc::now().timestamp() + expires_in);
        let header = json!({"alg": "ES256", "typ": "JWT", "kid": key.id.to_string()});
        let message = [header, claims].map(|part| BASE64.encode(part.to_string())).join(".");
        let signature = key.pair.sign(&SystemRandom::new(), message.as_bytes()).unwrap();
        format!("{message}.{}", BASE64.encode(signature))
    }

    /// Stops responding to requests.
    pub fn stop(&self) {
        self.task.abort();
    }
}

impl Drop for TestIssuer {
    fn drop(&mut self) {
        self.stop();
    }
}
