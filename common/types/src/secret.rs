//! Secrets: values that cannot be printed by accident, and their sealing before they are
//! replicated or stored.
//!
//! Sealing is ChaCha20-Poly1305 (RFC 8439) with a random nonce, the key's id stored beside the
//! ciphertext and the owner's name bound in as associated data, so that a sealed value cannot be
//! moved to another object.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use chacha20poly1305::aead::{Aead, KeyInit, Payload};
use chacha20poly1305::{ChaCha20Poly1305, Nonce};
use rand::RngCore;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::error::{Error, Result};

/// What masked secrets print as.
pub const MASK: &str = "******";

const NONCE_BYTES: usize = 12;

/// A value without `Debug`, `Display` or serialisation of its content.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret<T>(T);

impl<T> Secret<T> {
    /// Wraps a value.
    pub fn new(value: T) -> Self {
        Self(value)
    }

    /// The value, for the one place that needs it.
    pub fn expose(&self) -> &T {
        &self.0
    }
}

impl<T> fmt::Debug for Secret<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(MASK)
    }
}

/// A sealed value as it stands in the replicated state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sealed {
    /// The id of the key, from [`SealingKey::id`].
    pub key_id: String,
    /// base64 of nonce and ciphertext.
    pub data: String,
}

impl Sealed {
    /// The nonce, as it stands in the data: no other sealed value has it.
    pub fn nonce(&self) -> &str {
        self.data.get(..NONCE_BYTES / 3 * 4).unwrap_or(&self.data)
    }
}

/// A key for sealing, the same on all coordinators.
#[derive(Clone)]
pub struct SealingKey {
    id: String,
    cipher: ChaCha20Poly1305,
    /// What other secrets of the cluster are derived from; it tells nothing of the key.
    root: Secret<[u8; 32]>,
}

impl fmt::Debug for SealingKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SealingKey").field("id", &self.id).finish_non_exhaustive()
    }
}

impl SealingKey {
    /// A new random key in the text form that [`SealingKey::from_text`] reads.
    pub fn generate_text() -> Secret<String> {
        let mut bytes = [0u8; 32];
        rand::rng().fill_bytes(&mut bytes);
        Secret::new(BASE64.encode(bytes))
    }

    /// Reads a key from base64 of 32 bytes.
    ///
    /// # Errors
    /// Invalid input, without the text.
    pub fn from_text(text: &str) -> Result<Self> {
        let bytes = BASE64.decode(text.trim()).ok().and_then(|bytes| <[u8; 32]>::try_from(bytes).ok());
        bytes.map(Self::from_bytes).ok_or_else(|| Error::invalid("a sealing key must be 32 bytes, encoded as base64"))
    }

    /// Reads one or several keys, with spaces, line ends or commas between them.
    ///
    /// # Errors
    /// Invalid input, without the text.
    pub fn all_from_text(text: &str) -> Result<Vec<Self>> {
        let words = text.split([',', ' ', '\t', '\r', '\n']).filter(|word| !word.is_empty());
        let mut keys: Vec<Self> = Vec::new();
        for key in words.map(Self::from_text) {
            let key = key?;
            if keys.iter().all(|known| known.id != key.id) {
                keys.push(key);
            }
        }
        if keys.is_empty() {
            return Err(
                Error::invalid("the sealing key is empty").hint("generate one with: head -c 32 /dev/urandom | base64")
            );
        }
        Ok(keys)
    }

    fn from_bytes(bytes: [u8; 32]) -> Self {
        let id = hex::encode(&Sha256::digest(bytes)[..4]);
        let root = Sha256::new_with_prefix("stevedore derived secrets").chain_update(bytes).finalize();
        let cipher = ChaCha20Poly1305::new(&bytes.into());
        Self { id, cipher, root: Secret::new(root.into()) }
    }

    /// The key's id: the first bytes of its hash.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// 32 bytes that whoever has this key comes to alike, others for each purpose.
    fn derived(&self, purpose: &[u8]) -> [u8; 32] {
        let keyed = || Sha256::new_with_prefix(self.root.expose());
        let inner = keyed().chain_update(purpose).finalize();
        keyed().chain_update(inner).finalize().into()
    }

    /// A secret that every coordinator with this key derives alike, another one for each purpose.
    pub fn derive(&self, purpose: &str) -> Secret<String> {
        Secret::new(hex::encode(self.derived(purpose.as_bytes())))
    }

    /// A key that every coordinator with this key derives alike, another one for each purpose.
    #[must_use]
    pub fn derive_key(&self, purpose: &str) -> Self {
        Self::from_bytes(self.derived(purpose.as_bytes()))
    }

    /// The cipher of one file, which has a salt of its own.
    pub(crate) fn file_cipher(&self, salt: &[u8]) -> ChaCha20Poly1305 {
        ChaCha20Poly1305::new(&self.derived(&[b"a sealed file", salt].concat()).into())
    }

    /// Seals `value` for `owner` (`connection/3/secret_access_key`).
    ///
    /// # Errors
    /// Internal, if the cipher fails.
    pub fn seal(&self, owner: &str, value: &Secret<String>) -> Result<Sealed> {
        let mut nonce = [0u8; NONCE_BYTES];
        rand::rng().fill_bytes(&mut nonce);
        let payload = Payload { msg: value.expose().as_bytes(), aad: owner.as_bytes() };
        let ciphertext = self
            .cipher
            .encrypt(Nonce::from_slice(&nonce), payload)
            .map_err(|_| Error::internal("encrypting a secret failed"))?;
        let mut data = nonce.to_vec();
        data.extend_from_slice(&ciphertext);
        Ok(Sealed { key_id: self.id.clone(), data: BASE64.encode(data) })
    }

    /// Opens what [`SealingKey::seal`] made for the same owner.
    ///
    /// # Errors
    /// Names the key that is needed, or says that the value was not sealed for this owner.
    pub fn open(&self, owner: &str, sealed: &Sealed) -> Result<Secret<String>> {
        if sealed.key_id != self.id {
            return Err(Error::denied(format!(
                "a secret of {owner} is encrypted with key {}, but this coordinator has key {}",
                sealed.key_id, self.id
            ))
            .hint("start the coordinator with the cluster's sealing key"));
        }
        let damaged = || Error::internal(format!("the encrypted secret of {owner} is corrupt"));
        let data = BASE64.decode(&sealed.data).map_err(|_| damaged())?;
        if data.len() < NONCE_BYTES {
            return Err(damaged());
        }
        let (nonce, ciphertext) = data.split_at(NONCE_BYTES);
        let plain = self
            .cipher
            .decrypt(Nonce::from_slice(nonce), Payload { msg: ciphertext, aad: owner.as_bytes() })
            .map_err(|_| damaged())?;
        String::from_utf8(plain).map(Secret::new).map_err(|_| damaged())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_sealed_secret_opens_for_its_owner_only() {
        let key = SealingKey::from_text(SealingKey::generate_text().expose()).unwrap();
        let sealed = key.seal("connection/1/key", &Secret::new("s3cr3t".into())).unwrap();
        assert!(!serde_json::to_string(&sealed).unwrap().contains("s3cr3t"));
        assert_eq!(key.open("connection/1/key", &sealed).unwrap().expose(), "s3cr3t");
        assert!(key.open("connection/2/key", &sealed).is_err());
        let other = SealingKey::from_text(SealingKey::generate_text().expose()).unwrap();
        assert!(other.open("connection/1/key", &sealed).unwrap_err().to_string().contains("sealing key"));
    }

    #[test]
    fn who_has_the_key_derives_the_same_secrets() {
        let text = SealingKey::generate_text();
        let key = || SealingKey::from_text(text.expose()).unwrap();
        let derived = key().derive("one");
        assert_eq!(derived.expose(), key().derive("one").expose());
        assert_ne!(derived.expose(), key().derive("two").expose());
        let other = SealingKey::from_text(SealingKey::generate_text().expose()).unwrap();
        assert_ne!(derived.expose(), other.derive("one").expose());
        assert_eq!(derived.expose().len(), 64);
    }

    #[test]
    fn what_is_derived_stays_the_same() {
        // As release 0.1 had it: workers' tokens and backups rest on it.
        let key = SealingKey::from_text(&BASE64.encode([7; 32])).unwrap();
        assert_eq!(key.id(), "4bb06f8e");
        assert_eq!(
            key.derive("one").expose(),
            "18797eda818f813b03dacffcfd071c5897f6a6889822d03a6b752f2dfcd426cf"
        );
        let sealed = key.derive_key("one").seal("x", &Secret::new("y".into())).unwrap();
        let same = SealingKey::from_text(&BASE64.encode(
            hex::decode("18797eda818f813b03dacffcfd071c5897f6a6889822d03a6b752f2dfcd426cf").unwrap(),
        ))
        .unwrap();
        assert_eq!(same.open("x", &sealed).unwrap().expose(), "y");
    }

    #[test]
    fn several_keys_are_read_and_none_is_refused() {
        let (a, b) = (SealingKey::generate_text(), SealingKey::generate_text());
        let (a, b) = (a.expose(), b.expose());
        let ids = |text: &str| -> Vec<String> {
            SealingKey::all_from_text(text).unwrap().into_iter().map(|key| key.id).collect()
        };
        let both = ids(&format!("{a} {b}"));
        assert_eq!(both.len(), 2);
        assert_eq!(ids(&format!("\n{a},\r\n{b}\n{a}\n")), both);
        assert_eq!(ids(b), both[1..]);
        assert!(SealingKey::all_from_text(" \n").unwrap_err().to_string().contains("is empty"));
        let told = SealingKey::all_from_text(&format!("{a} c2hvcnQ=")).unwrap_err().to_string();
        assert!(told.contains("32 bytes") && !told.contains("c2hvcnQ"), "{told}");
    }

    #[test]
    fn sealed_values_differ_by_their_nonce() {
        let key = SealingKey::from_text(SealingKey::generate_text().expose()).unwrap();
        let seal = || key.seal("o", &Secret::new("s".into())).unwrap();
        assert_ne!(seal().nonce(), seal().nonce());
        assert_eq!(seal().nonce().len(), 16);
    }

    #[test]
    fn a_secret_prints_as_a_mask() {
        assert_eq!(format!("{:?}", Secret::new("x")), MASK);
    }
}
