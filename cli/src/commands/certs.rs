//! `stevedore certs`: a CA and certificates, for people without one.

use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use clap::Args;
use rcgen::string::Ia5String;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyPair, KeyUsagePurpose, PublicKeyData, SanType,
};
use sha2::{Digest, Sha256};
use stevedore_server::tls::{REVOKED_FILE, Role, fingerprint};
use stevedore_types::{Error, Result};

const CA_CERTIFICATE: &str = "ca.crt";
const CA_KEY: &str = "ca.key";
/// Every key that got a certificate here, with the name of its process. A renewal leaves older certificates valid.
const ISSUED_FILE: &str = "issued.txt";
const CA_DAYS: u32 = 3650;
/// Certificates are valid from a while ago on, for machines whose clocks are behind.
const SINCE: Duration = Duration::from_secs(3600);
/// Under these every process is reached by whoever is on its machine.
const OWN_HOST: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

#[derive(Debug, Args)]
pub(super) struct CertsArgs {
    /// The folder: of the CA, which is made in an empty one, and with a folder for each process.
    #[arg(long, default_value = "./stevedore-certs")]
    out: PathBuf,
    /// The name of the cluster, as in its coordinators' files.
    #[arg(long, env = "STEVEDORE_CLUSTER_ID", default_value = "stevedore")]
    cluster_id: String,
    /// A coordinator, or `stevedore local`: the name of its folder, and under which hosts and addresses clients reach
    /// it, as in coordinator-1=db1.example.com,10.0.0.1. Repeat it for more.
    #[arg(long = "coordinator", value_name = "NAME=HOST,…")]
    coordinators: Vec<String>,
    /// A worker, in the same way; it needs no hosts. One name for both gives a certificate for both.
    #[arg(long = "worker", value_name = "NAME")]
    workers: Vec<String>,
    /// Revoke all certificates that were made for this name so far. Then give every process the new revoked.txt.
    #[arg(long, value_name = "NAME")]
    revoke: Vec<String>,
    /// For how many days the certificates are valid.
    #[arg(long, default_value_t = 365, value_parser = clap::value_parser!(u32).range(1..=3650))]
    days: u32,
}

pub(super) fn run(args: CertsArgs) -> Result<()> {
    if args.coordinators.is_empty() && args.workers.is_empty() && args.revoke.is_empty() {
        return Err(Error::invalid("no coordinator or worker specified")
            .hint("use --coordinator NAME=HOST for each coordinator and --worker NAME for each worker"));
    }
    let coordinators = args.coordinators.iter().map(|text| (text, Role::Coordinator));
    let workers = args.workers.iter().map(|text| (text, Role::Worker));
    let mut processes: Vec<Process<'_>> = Vec::new();
    for (text, role) in coordinators.chain(workers) {
        let process = Process::parse(text, role)?;
        match processes.iter_mut().find(|other| other.name == process.name) {
            Some(other) => {
                other.hosts.extend(process.hosts);
                other.roles.extend(process.roles);
            }
            None => processes.push(process),
        }
    }
    if !args.revoke.is_empty() {
        revoke(&args.out, &args.revoke)?;
    }
    if !processes.is_empty() {
        issue(&args, &processes)?;
    }
    hand_out_revoked(&args.out)
}

fn issue(args: &CertsArgs, processes: &[Process<'_>]) -> Result<()> {
    std::fs::create_dir_all(&args.out)
        .map_err(|e| Error::from(e).context(format!("directory '{}'", args.out.display())))?;
    let (issuer, ca) = authority(&args.out)?;
    let mut issued = read_list(&args.out.join(ISSUED_FILE))?;
    for process in processes {
        let folder = args.out.join(process.name);
        std::fs::create_dir_all(&folder)
            .map_err(|e| Error::from(e).context(format!("directory '{}'", folder.display())))?;
        let (certificate, key) = process.certificate(&args.cluster_id, args.days, &issuer)?;
        issued.push(format!("{} {}", fingerprint(&key.subject_public_key_info()), process.name));
        write_list(&args.out.join(ISSUED_FILE), &issued)?;
        write(&folder.join("tls.key"), &key.serialize_pem(), 0o600)?;
        write(&folder.join("tls.crt"), &certificate, 0o644)?;
        write(&folder.join(CA_CERTIFICATE), &ca, 0o644)?;
        println!("{}", folder.display());
    }
    Ok(())
}

/// Adds all keys of these processes to the list beside the CA.
fn revoke(folder: &Path, names: &[String]) -> Result<()> {
    let issued = read_list(&folder.join(ISSUED_FILE))?;
    let path = folder.join(REVOKED_FILE);
    let mut revoked = read_list(&path)?;
    for name in names {
        let keys: Vec<String> =
            issued.iter().filter(|line| name_in(line) == Some(name.as_str())).cloned().collect();
        if keys.is_empty() {
            let message = format!("no certificate was issued for '{name}' in '{}'", folder.display());
            return Err(Error::not_found(message).hint(format!("{ISSUED_FILE} in that directory lists the names")));
        }
        revoked.retain(|line| !keys.contains(line));
        revoked.extend(keys);
    }
    write_list(&path, &revoked)?;
    println!("Copy {} to every process, next to its {CA_CERTIFICATE}.", path.display());
    Ok(())
}

/// Copies the list of revoked keys into the folder of each process.
fn hand_out_revoked(folder: &Path) -> Result<()> {
    let revoked = read_list(&folder.join(REVOKED_FILE))?;
    if revoked.is_empty() {
        return Ok(());
    }
    let issued = read_list(&folder.join(ISSUED_FILE))?;
    for line in &issued {
        if let Some(own) = name_in(line).map(|name| folder.join(name)).filter(|own| own.is_dir()) {
            write_list(&own.join(REVOKED_FILE), &revoked)?;
        }
    }
    Ok(())
}

fn name_in(line: &str) -> Option<&str> {
    line.split_once(' ').map(|(_, name)| name)
}

/// The lines of a file; none if it is missing.
fn read_list(path: &Path) -> Result<Vec<String>> {
    match std::fs::read_to_string(path) {
        Ok(text) => Ok(text.lines().map(str::to_owned).collect()),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => Err(Error::from(error).context(format!("'{}'", path.display()))),
    }
}

fn write_list(path: &Path, lines: &[String]) -> Result<()> {
    write(path, &format!("{}\n", lines.join("\n")), 0o644)
}

/// A process that gets a certificate.
struct Process<'a> {
    name: &'a str,
    hosts: Vec<&'a str>,
    roles: Vec<Role>,
}

impl<'a> Process<'a> {
    fn parse(text: &'a str, role: Role) -> Result<Self> {
        let (name, hosts) = text.split_once('=').unwrap_or((text, ""));
        if name.is_empty() || name.starts_with('.') || name.contains(['/', '\\', '\n']) {
            return Err(Error::invalid(format!("'{name}' is not a valid name for a certificate directory"))
                .hint(format!("use --{role} NAME=HOST,HOST")));
        }
        let hosts = hosts.split(',').filter(|host| !host.is_empty()).collect();
        Ok(Self { name, hosts, roles: vec![role] })
    }

    /// Its certificate as PEM, and its key.
    fn certificate(
        &self,
        cluster_id: &str,
        days: u32,
        issuer: &Issuer<'_, KeyPair>,
    ) -> Result<(String, KeyPair)> {
        let hosts: Vec<String> = self.hosts.iter().chain(&OWN_HOST).map(|host| (*host).to_owned()).collect();
        let failed = |e| Error::invalid(format!("cannot create a certificate for '{}': {e}", self.name));
        let mut params = CertificateParams::new(hosts).map_err(failed)?;
        for role in &self.roles {
            let uri = Ia5String::try_from(role.uri(cluster_id)).map_err(failed)?;
            params.subject_alt_names.push(SanType::URI(uri));
        }
        params.distinguished_name = named(self.name);
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        params.use_authority_key_identifier_extension = true;
        valid_for(&mut params, days);
        let key = KeyPair::generate().map_err(failed)?;
        let certificate = params.signed_by(&key, issuer).map_err(failed)?;
        Ok((certificate.pem(), key))
    }
}

/// The CA of a folder, made if there is none, and its certificate as PEM.
fn authority(folder: &Path) -> Result<(Issuer<'static, KeyPair>, String)> {
    let (certificate_path, key_path) = (folder.join(CA_CERTIFICATE), folder.join(CA_KEY));
    if !key_path.exists() && certificate_path.exists() {
        return Err(Error::invalid(format!(
            "'{}' contains a CA certificate but not its key, {CA_KEY}",
            folder.display()
        ))
        .hint("create certificates in the directory that has the key"));
    }
    let failed = |e| Error::invalid(format!("CA key '{}': {e}", key_path.display()));
    if !key_path.exists() {
        let key = KeyPair::generate().map_err(failed)?;
        let certificate = ca_params(&key).self_signed(&key).map_err(failed)?;
        write(&key_path, &key.serialize_pem(), 0o600)?;
        write(&certificate_path, &certificate.pem(), 0o644)?;
    }
    let read = |path: &Path| {
        std::fs::read_to_string(path).map_err(|e| Error::from(e).context(format!("'{}'", path.display())))
    };
    let key = KeyPair::from_pem(&read(&key_path)?).map_err(failed)?;
    Ok((Issuer::new(ca_params(&key), key), read(&certificate_path)?))
}

fn ca_params(key: &KeyPair) -> CertificateParams {
    let mut params = CertificateParams::default();
    // The name follows from the key, and tells two CAs apart while one takes the place of the other.
    let id = hex::encode(Sha256::digest(key.der_bytes()));
    params.distinguished_name = named(&format!("Stevedore CA {}", &id[..8]));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    valid_for(&mut params, CA_DAYS);
    params
}

fn named(name: &str) -> DistinguishedName {
    let mut distinguished = DistinguishedName::new();
    distinguished.push(DnType::CommonName, name);
    distinguished
}

fn valid_for(params: &mut CertificateParams, days: u32) {
    let now = SystemTime::now();
    params.not_before = (now - SINCE).into();
    params.not_after = (now + Duration::from_secs(u64::from(days) * 24 * 3600)).into();
}

/// Writes a file that takes the place of an older one at once.
fn write(path: &Path, text: &str, mode: u32) -> Result<()> {
    let new = path.with_extension("new");
    let write = || {
        let _ = std::fs::remove_file(&new);
        let mut file = std::fs::OpenOptions::new().write(true).create_new(true).mode(mode).open(&new)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        std::fs::rename(&new, path)
    };
    write().map_err(|e| Error::from(e).context(format!("'{}'", path.display())))
}
