//! Backups of every release must stay readable, whichever library decrypts them.

#![allow(clippy::unwrap_used)]

use std::io::Read;

use stevedore_types::sealed_file::SealedReader;
use stevedore_types::secret::SealingKey;

const KEY: &str = "BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwc=";
/// The salt and two chunks with their lengths, encrypted with Python's `cryptography`.
const FILE: [&str; 3] = [
    "000102030405060708090a0b0c0d0e0f",
    "0000001752598d42256a8aa0c92dcb4fd417c9eead8ce1eea7eb40",
    "000000141ee417db8d0b7c4c5d5c271fab22ee17ec37fd4b",
];

#[test]
fn a_file_in_the_released_format_opens() {
    let key = SealingKey::from_text(KEY).unwrap();
    let file = hex::decode(FILE.concat()).unwrap();
    let mut text = String::new();
    SealedReader::new(&key, b"head\n", &file[..]).unwrap().read_to_string(&mut text).unwrap();
    assert_eq!(text, "first, last");
}
