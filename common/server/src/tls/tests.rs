#![allow(clippy::unwrap_used, clippy::expect_used)]

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair, SanType};
use stevedore_types::error::Result;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::*;

const DAY: Duration = Duration::from_secs(24 * 3600);

/// A directory with a CA and certificates.
struct Folder {
    root: TempDir,
    issuer: Issuer<'static, KeyPair>,
}

impl Folder {
    fn new() -> Self {
        let root = tempfile::tempdir().unwrap();
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        std::fs::write(root.path().join("ca.crt"), params.self_signed(&key).unwrap().pem()).unwrap();
        Self { root, issuer: Issuer::new(params, key) }
    }

    fn files(&self) -> CertificateFiles {
        CertificateFiles {
            certificate: self.root.path().join("tls.crt"),
            key: self.root.path().join("tls.key"),
            authorities: None,
        }
    }

    /// Writes a certificate and key that are valid from `from` to `to`, in days relative to now.
    fn write(&self, name: &str, from: i32, to: i32) {
        self.write_with(CertificateParams::new(vec![name.to_owned()]).unwrap(), from, to);
    }

    /// The TLS configuration of a process with a certificate for a role in a cluster.
    fn member(&self, cluster: &str, role: Role) -> (Arc<Certificates>, ClusterTls) {
        let mut params = CertificateParams::default();
        params.subject_alt_names = vec![SanType::URI(role.uri(cluster).try_into().unwrap())];
        self.write_with(params, -2, 9);
        let files = CertificateFiles { authorities: Some(self.root.path().join("ca.crt")), ..self.files() };
        let certificates = Certificates::load(files).unwrap();
        (certificates.clone(), ClusterTls::new(certificates, role, false).unwrap())
    }

    fn write_with(&self, mut params: CertificateParams, from: i32, to: i32) {
        let at = |days: i32| match u32::try_from(days) {
            Ok(days) => SystemTime::now() + DAY * days,
            Err(_) => SystemTime::now() - DAY * days.unsigned_abs(),
        };
        (params.not_before, params.not_after) = (at(from).into(), at(to).into());
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        std::fs::write(self.files().certificate, certificate.pem()).unwrap();
        std::fs::write(self.files().key, key.serialize_pem()).unwrap();
    }

    fn authorities(&self) -> Authorities {
        Authorities::File(self.root.path().join("ca.crt"))
    }

    fn refusal(&self) -> String {
        Certificates::load(self.files()).unwrap_err().to_string()
    }
}

/// A port that replies to each connection with whether it uses TLS.
async fn port(tls: &ServerTls) -> SocketAddr {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let mut listener = SecuredListener::new(listener, Some(tls), HTTP_2).unwrap();
    let address = listener.address();
    tokio::spawn(async move {
        loop {
            let mut connection = listener.next().await;
            connection.write_u8(u8::from(connection.is_secured())).await.unwrap();
            connection.shutdown().await.unwrap();
        }
    });
    address
}

async fn answer(port: SocketAddr, host: &str, authorities: &Authorities) -> Result<u8> {
    answer_to(port, host, ClientTls::new(authorities, HTTP_2)?).await
}

async fn answer_to(port: SocketAddr, host: &str, tls: ClientTls) -> Result<u8> {
    let mut connection = secure(TcpStream::connect(port).await?, host, &tls).await.map_err(Option::unwrap)?;
    Ok(connection.read_u8().await?)
}

#[test]
fn a_pair_that_cannot_be_used_is_refused_with_its_fault() {
    let folder = Folder::new();
    let CertificateFiles { certificate, key, .. } = folder.files();
    assert!(folder.refusal().contains("tls.crt"));
    folder.write("localhost", -9, -2);
    assert!(folder.refusal().contains("it expired at "), "{}", folder.refusal());
    folder.write("localhost", 2, 9);
    assert!(folder.refusal().contains("it is not valid before "), "{}", folder.refusal());
    folder.write("localhost", -2, 9);
    let first = std::fs::read(&key).unwrap();
    folder.write("localhost", -2, 9);
    std::fs::write(&key, first).unwrap();
    assert!(folder.refusal().contains("does not match the certificate"), "{}", folder.refusal());
    std::fs::copy(&certificate, &key).unwrap();
    assert!(folder.refusal().contains("contains no readable private key"), "{}", folder.refusal());
    std::fs::write(&certificate, "nothing").unwrap();
    assert!(folder.refusal().contains("contains no certificate"), "{}", folder.refusal());
}

#[tokio::test]
async fn a_port_shows_the_newest_certificate_that_can_be_used() {
    let folder = Folder::new();
    folder.write("localhost", -2, 9);
    let certificates = Certificates::load(folder.files()).unwrap();
    let port = port(&ServerTls::new(certificates.clone(), false)).await;
    let authorities = folder.authorities();
    assert_eq!(answer(port, "localhost", &authorities).await.unwrap(), 1);

    std::fs::write(folder.files().key, "broken").unwrap();
    certificates.look();
    assert_eq!(answer(port, "localhost", &authorities).await.unwrap(), 1);

    folder.write("other", -2, 9);
    certificates.look();
    let error = answer(port, "localhost", &authorities).await.unwrap_err().to_string();
    assert!(error.contains("for other names: other"), "{error}");
}

#[tokio::test]
async fn whoever_cannot_be_believed_is_named_with_the_reason() {
    let (folder, foreign) = (Folder::new(), Folder::new());
    folder.write("localhost", -2, 9);
    let port = port(&ServerTls::new(Certificates::load(folder.files()).unwrap(), false)).await;
    let error = answer(port, "localhost", &foreign.authorities()).await.unwrap_err().to_string();
    assert!(error.contains("not signed by a trusted CA") && error.contains("--tls-ca"), "{error}");
    let missing = Authorities::File(Path::new("/none/ca.crt").to_owned());
    let error = answer(port, "localhost", &missing).await.unwrap_err().to_string();
    assert!(error.contains("/none/ca.crt"), "{error}");

    let plain = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let address = plain.local_addr().unwrap();
    tokio::spawn(async move {
        let (mut stream, _) = plain.accept().await.unwrap();
        stream.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").await.unwrap();
    });
    let error = answer(address, "localhost", &folder.authorities()).await.unwrap_err().to_string();
    assert!(error.contains("it does not use TLS"), "{error}");
}

#[tokio::test]
async fn connections_without_tls_are_told_apart_by_their_first_byte() {
    let folder = Folder::new();
    folder.write("localhost", -2, 9);
    let port = port(&ServerTls::new(Certificates::load(folder.files()).unwrap(), true)).await;
    // A silent client does not block others.
    let _silent = TcpStream::connect(port).await.unwrap();
    let mut plain = TcpStream::connect(port).await.unwrap();
    plain.write_all(b"PRI * HTTP/2.0").await.unwrap();
    assert_eq!(plain.read_u8().await.unwrap(), 0);
    assert_eq!(answer(port, "localhost", &folder.authorities()).await.unwrap(), 1);
}

#[tokio::test]
async fn processes_of_a_cluster_are_known_by_its_name_and_their_role() {
    let folder = Folder::new();
    let (_, coordinator) = folder.member("one", Role::Coordinator);
    let (_, worker) = folder.member("one", Role::Worker);
    let (_, stranger) = folder.member("two", Role::Worker);
    let port = port(&coordinator.server().unwrap()).await;
    // The host name does not matter.
    let ask = async |tls: &ClusterTls, role| answer_to(port, "any host", tls.client(role).unwrap()).await;
    assert_eq!(ask(&worker, Role::Coordinator).await.unwrap(), 1);
    let error = ask(&worker, Role::Worker).await.unwrap_err().to_string();
    assert!(error.contains("for stevedore://one/coordinator, not for stevedore://one/worker"), "{error}");
    assert!(ask(&stranger, Role::Coordinator).await.is_err());
    let client = ClientTls::new(&folder.authorities(), HTTP_2).unwrap();
    assert!(answer_to(port, "localhost", client).await.is_err());
}

#[tokio::test]
async fn two_authorities_are_believed_while_one_takes_the_place_of_the_other() {
    let (old, new) = (Folder::new(), Folder::new());
    let (certificates, coordinator) = old.member("one", Role::Coordinator);
    let (of_worker, worker) = new.member("one", Role::Worker);
    let port = port(&coordinator.server().unwrap()).await;
    let ask = async || answer_to(port, "", worker.client(Role::Coordinator).unwrap()).await;
    assert!(ask().await.is_err());
    let authorities = |folder: &Folder| std::fs::read_to_string(folder.root.path().join("ca.crt")).unwrap();
    let both = authorities(&old) + &authorities(&new);
    for folder in [&old, &new] {
        std::fs::write(folder.root.path().join("ca.crt"), &both).unwrap();
    }
    certificates.look();
    of_worker.look();
    assert_eq!(ask().await.unwrap(), 1);
    // It stays a worker, whatever is written to its files.
    new.write("localhost", -2, 9);
    of_worker.look();
    assert_eq!(ask().await.unwrap(), 1);
}

#[tokio::test]
async fn a_revoked_key_is_refused_and_its_open_connections_end() {
    let folder = Folder::new();
    let (of_worker, worker) = folder.member("one", Role::Worker);
    let (_, other) = folder.member("one", Role::Worker);
    let (certificates, coordinator) = folder.member("one", Role::Coordinator);
    let at_worker = port(&worker.server().unwrap()).await;
    let at_coordinator = port(&coordinator.server().unwrap()).await;
    let to_workers = coordinator.client(Role::Worker).unwrap();
    let mut open = secure(TcpStream::connect(at_worker).await.unwrap(), "", &to_workers).await.unwrap();
    assert_eq!(open.read_u8().await.unwrap(), 1);

    let key = revoked::fingerprint_of(&of_worker.current().certified.cert[0]).unwrap();
    let ask =
        async |tls: &ClusterTls| answer_to(at_coordinator, "", tls.client(Role::Coordinator).unwrap()).await;
    // An invalid list does not replace a valid one.
    for list in [format!("# lost\n\n{} a worker\n", key.to_uppercase()), "broken".to_owned()] {
        std::fs::write(folder.root.path().join(REVOKED_FILE), list).unwrap();
        certificates.look();
        assert!(open.read_u8().await.unwrap_err().to_string().contains("was revoked"));
        assert!(open.write_u8(0).await.unwrap_err().to_string().contains("was revoked"));
        let error = answer_to(at_worker, "", to_workers.clone()).await.unwrap_err().to_string();
        assert!(error.contains("was revoked"), "{error}");
        assert!(ask(&worker).await.is_err());
        assert_eq!(ask(&other).await.unwrap(), 1);
    }
    let error = Certificates::load(certificates.files().clone()).unwrap_err().to_string();
    assert!(error.contains("line 1 does not begin"), "{error}");
}
