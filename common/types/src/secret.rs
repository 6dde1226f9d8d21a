//! Secrets: values that cannot be printed by accident and are encrypted before they are replicated or stored.
//!
//! Encryption uses ChaCha20-Poly1305 (RFC 8439) with a random nonce, and the key's id is stored next to the ciphertext. The
//! owner's name is the associated data, so an encrypted value cannot be moved to another object.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use chacha20poly1305::ChaCha20Poly1305;
use chacha20poly1305::aead::{Aead, KeyInit, Payload};
use rand::Rng;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::error::{Error, Result};

/// The string that is printed instead of a secret.
pub const MASK: &str = "******";

const NONCE_BYTES: usize = 12;

/// A value whose content is not exposed through `Debug`, `Display` or serialisation.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret<T>(T);

impl<T> Secret<T> {
    pub fn new(value: T) -> Self {
        Self(value)
    }

    /// Returns the value. Call this only where the plaintext is needed.
    pub fn expose(&self) -> &T {
        &self.0
    }
}

impl<T> fmt::Debug for Secret<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(MASK)
    }
}

/// An encrypted value, as stored in the replicated state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sealed {
    /// The id of the key, from [`SealingKey::id`].
    pub key_id: String,
    /// The nonce and ciphertext, in base64.
    pub data: String,
}

impl Sealed {
    /// The nonce in base64, which is unique to this value.
    pub fn nonce(&self) -> &str {
        self.data.get(..NONCE_BYTES / 3 * 4).unwrap_or(&self.data)
    }
}

/// The key that encrypts secrets. All coordinators have the same one.
#[derive(Clone)]
pub struct SealingKey {
    id: String,
    cipher: ChaCha20Poly1305,
    /// The root from which other cluster secrets are derived. It reveals nothing about the key.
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

    /// Parses a key from 32 bytes in base64.
    ///
    /// # Errors
    /// Invalid input. The error does not quote the input.
    pub fn from_text(text: &str) -> Result<Self> {
        let bytes = BASE64.decode(text.trim()).ok().and_then(|bytes| <[u8; 32]>::try_from(bytes).ok());
        bytes
            .map(Self::from_bytes)
            .ok_or_else(|| Error::invalid("a sealing key must be 32 bytes, encoded as base64"))
    }

    /// Parses one or more keys, separated by whitespace or commas.
    ///
    /// # Errors
    /// Invalid input. The error does not quote the input.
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
            return Err(Error::invalid("the sealing key is empty")
                .hint("generate one with: head -c 32 /dev/urandom | base64"));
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

    /// Derives 32 bytes deterministically from this key and `purpose`.
    fn derived(&self, purpose: &[u8]) -> [u8; 32] {
        let keyed = || Sha256::new_with_prefix(self.root.expose());
        let inner = keyed().chain_update(purpose).finalize();
        keyed().chain_update(inner).finalize().into()
    }

    /// Derives a secret for `purpose`. Every coordinator with this key derives the same one.
    pub fn derive(&self, purpose: &str) -> Secret<String> {
        Secret::new(hex::encode(self.derived(purpose.as_bytes())))
    }

    /// Derives a key for `purpose`. Every coordinator with this key derives the same one.
    #[must_use]
    pub fn derive_key(&self, purpose: &str) -> Self {
        Self::from_bytes(self.derived(purpose.as_bytes()))
    }

    /// Derives the cipher for one file from its unique salt.
    pub(crate) fn file_cipher(&self, salt: &[u8]) -> ChaCha20Poly1305 {
        ChaCha20Poly1305::new(&self.derived(&[b"a sealed file", salt].concat()).into())
    }

    /// Encrypts `value` for `owner`, such as `connection/3/secret_access_key`.
    ///
    /// # Errors
    /// Internal, if the cipher fails.
    pub fn seal(&self, owner: &str, value: &Secret<String>) -> Result<Sealed> {
        let mut nonce = [0u8; NONCE_BYTES];
        rand::rng().fill_bytes(&mut nonce);
        let payload = Payload { msg: value.expose().as_bytes(), aad: owner.as_bytes() };
        let ciphertext = self
            .cipher
            .encrypt(&nonce.into(), payload)
            .map_err(|_| Error::internal("encrypting a secret failed"))?;
        let mut data = nonce.to_vec();
        data.extend_from_slice(&ciphertext);
        Ok(Sealed { key_id: self.id.clone(), data: BASE64.encode(data) })
    }

    /// Decrypts a value that [`SealingKey::seal`] encrypted for the same owner.
    ///
    /// # Errors
    /// Permission denied, naming the required key; internal if the value is corrupt or belongs to another owner.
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
        let (nonce, ciphertext) = data.split_first_chunk::<NONCE_BYTES>().ok_or_else(damaged)?;
        let plain = self
            .cipher
            .decrypt(nonce.into(), Payload { msg: ciphertext, aad: owner.as_bytes() })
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
        // The derivation must match release 0.1, because worker tokens and backups depend on it.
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
