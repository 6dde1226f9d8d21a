//! Sealing key rotation loses no secret, even if a coordinator lags behind.

use stevedore_types::secret::Sealed;

use super::*;
use crate::catalog::{StageKind, StageSource};
use crate::event_sources::{Channel, EventSourceCommand};
use crate::sealing::{SealingCommand, SealingKeys, SecretLocation};
use crate::tasks::{TaskCommand, Webhook};

/// A value encrypted with `key`, whose nonce is `data`.
fn sealed(key: &str, data: &str) -> Sealed {
    Sealed { key_id: key.into(), data: format!("{data:=<16}ciphertext") }
}

fn secret(name: &str, key: &str, data: &str) -> Command {
    Command::CreateConnection {
        name: name.into(),
        storage_type: "s3".into(),
        params: BTreeMap::new(),
        secrets: BTreeMap::from([("secret_access_key".to_owned(), sealed(key, data))]),
        if_not_exists: false,
        or_replace: true,
    }
}

fn use_key(key: &str) -> Command {
    Command::Sealing(SealingCommand::Use { key_id: key.into() })
}

fn retire(key: &str, older: &[&str]) -> Command {
    let older = older.iter().map(|key| (*key).to_owned()).collect();
    Command::Sealing(SealingCommand::Retire { key_id: key.into(), older })
}

impl World {
    fn sealing_keys(&self) -> SealingKeys {
        crate::sealing::sealing_keys(&self.state).unwrap().unwrap()
    }

    fn keys_of_secrets(&self) -> Vec<String> {
        crate::sealing::secrets(&self.state).unwrap().into_iter().map(|(_, sealed)| sealed.key_id).collect()
    }

    /// Re-encrypts the secrets in `seen`, as the leader does.
    fn reseal(&mut self, key: &str, seen: Vec<(SecretLocation, Sealed)>) {
        for (place, old) in seen {
            let nonce = old.nonce().to_owned();
            let sealed = sealed(key, &format!("new{}", &nonce[..4]));
            self.ok(Command::Sealing(SealingCommand::Reseal { place, nonce, sealed }));
        }
    }
}

#[test]
fn each_secret_comes_under_the_new_key_before_the_old_one_is_retired() {
    let mut world = World::new();
    world.ok(secret("c", "old", "1"));
    world.ok(Command::CreateStage {
        name: "s".into(),
        kind: StageKind::External {
            url: "s3://bucket/".into(),
            source: StageSource::Inline {
                storage_type: "s3".into(),
                params: BTreeMap::new(),
                secrets: BTreeMap::from([("secret_access_key".to_owned(), sealed("old", "2"))]),
            },
        },
        file_format: None,
        copy_options: vec![],
        comment: String::new(),
        creator: "root".into(),
        if_not_exists: false,
        or_replace: false,
    });
    let webhook = Webhook {
        url: sealed("old", "3"),
        shown_url: "https://host/******".into(),
        method: "POST".into(),
        authorization_header: Some(sealed("old", "4")),
    };
    world.ok(Command::Task(TaskCommand::CreateIntegration {
        name: "hook".into(),
        enabled: true,
        webhook,
        comment: String::new(),
        if_not_exists: false,
        or_replace: false,
    }));
    world.ok(use_key("old"));
    assert_eq!(world.sealing_keys().older, Vec::<String>::new());

    world.ok(use_key("new"));
    let begun = world.sealing_keys();
    assert_eq!((begun.key_id.as_str(), begun.older.clone()), ("new", vec!["old".to_owned()]));
    // The rotation is started twice, and the old key is retired too early.
    world.ok(use_key("new"));
    world.ok(retire("new", &["old"]));
    assert_eq!(world.sealing_keys(), begun);

    let seen = crate::sealing::secrets(&world.state).unwrap();
    let mut owners: Vec<String> = seen.iter().map(|(place, _)| place.owner()).collect();
    owners.sort();
    assert_eq!(
        owners,
        [
            "connection/c/secret_access_key",
            "notification/hook/authorization_header",
            "notification/hook/url",
            "stage/s/secret_access_key",
        ]
    );
    world.reseal("new", seen);
    assert_eq!(world.keys_of_secrets(), ["new"; 4]);
    world.ok(retire("new", &["old"]));
    assert_eq!(world.sealing_keys().older, Vec::<String>::new());
}

#[test]
fn a_secret_that_changed_meanwhile_is_not_put_back() {
    let mut world = World::new();
    world.ok(secret("c", "old", "1"));
    world.ok(use_key("new"));
    let seen = crate::sealing::secrets(&world.state).unwrap();
    // A coordinator that has not seen the new key yet adds a secret. The next round finds it.
    world.ok(secret("c", "old", "2"));
    world.reseal("new", seen);
    assert_eq!(crate::sealing::secrets(&world.state).unwrap()[0].1, sealed("old", "2"));
    world.ok(retire("new", &["old"]));
    assert_eq!(world.sealing_keys().older, ["old"]);
    // Re-encrypting does not bring back a dropped secret.
    let seen = crate::sealing::secrets(&world.state).unwrap();
    world.ok(Command::DropConnection { name: "c".into(), if_exists: false });
    world.reseal("new", seen);
    assert_eq!(world.keys_of_secrets(), Vec::<String>::new());
}

#[test]
fn secrets_under_a_retired_key_are_refused() {
    let mut world = World::new();
    world.ok(use_key("old"));
    world.ok(use_key("new"));
    world.ok(retire("new", &["old"]));
    let told = world.refused(secret("c", "old", "1"));
    assert!(told.is_retryable() && told.to_string().contains("sealed with key old"), "{told}");
    world.ok(secret("c", "new", "1"));
}

#[test]
fn a_key_that_is_taken_again_is_not_retired_by_who_saw_it_go() {
    let mut world = World::new();
    world.ok(use_key("a"));
    world.ok(use_key("b"));
    world.ok(use_key("a"));
    assert_eq!(world.sealing_keys().older, ["b"]);
    world.ok(retire("b", &["a"]));
    assert_eq!(
        (world.sealing_keys().key_id.as_str(), world.sealing_keys().older),
        ("a", vec!["b".to_owned()])
    );
}

#[test]
fn the_token_of_an_event_source_is_encrypted_again() {
    let mut world = World::new();
    world.ok(Command::EventSource(EventSourceCommand::Create {
        name: "events".into(),
        enabled: true,
        channel: Channel::Http { token: sealed("old", "1") },
        comment: String::new(),
        if_not_exists: false,
        or_replace: false,
    }));
    world.ok(use_key("new"));
    assert_eq!(world.sealing_keys().older, ["old"]);
    world.reseal("new", crate::sealing::secrets(&world.state).unwrap());
    assert_eq!(world.keys_of_secrets(), ["new"]);
}
