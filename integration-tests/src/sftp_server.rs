//! An SFTP server on loopback with one directory in memory, whose subdirectories are never listed. It can rename by copying,
//! race a rename, and drop a connection.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, MutexGuard};

use russh::keys::ssh_key::private::Ed25519Keypair;
use russh::keys::{HashAlg, PrivateKey};
use russh::server::{Auth, ChannelOpenHandle, Config, Msg, Session};
use russh::{Channel, ChannelId, Disconnect};
use russh_sftp::protocol::{
    Attrs, Data, File, FileAttributes, Handle, Name, OpenFlags, SftpHandle, Status, StatusCode,
};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

const REGULAR_FILE: u32 = 0o100_644;
const DIRECTORY: u32 = 0o040_755;
/// Old enough to have settled.
const FIRST_SECOND: u32 = 1_700_000_000;

#[derive(Default)]
pub struct Directory {
    /// The content and the modification time.
    files: BTreeMap<String, (Vec<u8>, u32)>,
    subdirectories: BTreeSet<String>,
    writes: u32,
    /// A rename changes the modification time.
    pub renames_by_copying: bool,
    /// Replaces the file that is next renamed, just before that.
    pub racing_content: Option<Vec<u8>>,
    /// The connection ends after this many more requests.
    pub requests_until_drop: Option<u32>,
}

impl Directory {
    pub fn put(&mut self, name: &str, content: Vec<u8>) {
        self.writes += 1;
        self.files.insert(name.to_owned(), (content, FIRST_SECOND + self.writes));
    }

    pub fn names(&self) -> Vec<String> {
        self.files.keys().cloned().collect()
    }

    pub fn content(&self, name: &str) -> Vec<u8> {
        self.files[name].0.clone()
    }

    fn attributes(&self, path: &str) -> Result<FileAttributes, StatusCode> {
        if self.subdirectories.contains(name_of(path)) {
            return Ok(FileAttributes { permissions: Some(DIRECTORY), ..FileAttributes::empty() });
        }
        self.file(path).map(attributes)
    }

    fn file(&self, path: &str) -> Result<&(Vec<u8>, u32), StatusCode> {
        self.files.get(name_of(path)).ok_or(StatusCode::NoSuchFile)
    }
}

fn name_of(path: &str) -> &str {
    path.trim_start_matches('/')
}

fn attributes((content, seconds): &(Vec<u8>, u32)) -> FileAttributes {
    FileAttributes {
        size: Some(content.len() as u64),
        permissions: Some(REGULAR_FILE),
        atime: Some(*seconds),
        mtime: Some(*seconds),
        ..FileAttributes::empty()
    }
}

pub struct SftpServer {
    directory: Arc<Mutex<Directory>>,
    /// What follows the name in CREATE STAGE.
    pub stage_options: String,
    listener: JoinHandle<()>,
}

impl SftpServer {
    pub async fn start() -> Self {
        let key = PrivateKey::from(Ed25519Keypair::from_seed(&rand::random()));
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let stage_options = format!(
            "URL = 'sftp://{}/' CONNECTION = (USER = 'model' PASSWORD = 'any' HOST_KEY = '{}')",
            listener.local_addr().unwrap(),
            key.public_key().fingerprint(HashAlg::Sha256)
        );
        let mut config = Config::default();
        config.keys = vec![key];
        config.auth_rejection_time_initial = Some(std::time::Duration::ZERO);
        let config = Arc::new(config);
        let directory: Arc<Mutex<Directory>> = Arc::default();
        let shared = Arc::clone(&directory);
        let listener = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                stream.set_nodelay(true).unwrap();
                let connection = Connection { directory: Arc::clone(&shared), channel: None };
                tokio::spawn(russh::server::run_stream(Arc::clone(&config), stream, connection));
            }
        });
        Self { directory, stage_options, listener }
    }

    pub fn directory(&self) -> MutexGuard<'_, Directory> {
        self.directory.lock().unwrap()
    }
}

impl Drop for SftpServer {
    fn drop(&mut self) {
        self.listener.abort();
    }
}

struct Connection {
    directory: Arc<Mutex<Directory>>,
    channel: Option<Channel<Msg>>,
}

impl russh::server::Handler for Connection {
    type Error = russh::Error;

    async fn auth_password(&mut self, _: &str, _: &str) -> Result<Auth, Self::Error> {
        Ok(Auth::Accept)
    }

    async fn channel_open_session(
        &mut self,
        channel: Channel<Msg>,
        reply: ChannelOpenHandle,
        _: &mut Session,
    ) -> Result<(), Self::Error> {
        self.channel = Some(channel);
        reply.accept().await;
        Ok(())
    }

    async fn subsystem_request(
        &mut self,
        id: ChannelId,
        _: &str,
        session: &mut Session,
    ) -> Result<(), Self::Error> {
        session.channel_success(id)?;
        let requests =
            Requests { directory: Arc::clone(&self.directory), ssh: session.handle(), is_listed: false };
        russh_sftp::server::run(self.channel.take().unwrap().into_stream(), requests).await;
        Ok(())
    }
}

struct Requests {
    directory: Arc<Mutex<Directory>>,
    ssh: russh::server::Handle,
    /// The open listing has returned its names.
    is_listed: bool,
}

impl Requests {
    /// If the connection is dropped, the request has taken effect, but gets no reply.
    async fn serve<T>(&self, action: impl FnOnce(&mut Directory) -> T) -> T {
        let (result, is_dropped) = {
            let mut directory = self.directory.lock().unwrap();
            let left = directory.requests_until_drop;
            directory.requests_until_drop = left.and_then(|left| left.checked_sub(1));
            (action(&mut directory), left == Some(0))
        };
        if is_dropped {
            drop(self.ssh.disconnect(Disconnect::ByApplication, String::new(), String::new()).await);
            std::future::pending::<()>().await;
        }
        result
    }
}

fn success(id: u32) -> Status {
    Status { id, status_code: StatusCode::Ok, error_message: String::new(), language_tag: String::new() }
}

impl russh_sftp::server::Handler for Requests {
    type Error = StatusCode;

    fn unimplemented(&self) -> StatusCode {
        StatusCode::OpUnsupported
    }

    async fn open(
        &mut self,
        id: u32,
        path: String,
        _: OpenFlags,
        _: FileAttributes,
    ) -> Result<Handle, StatusCode> {
        self.serve(|directory| directory.file(&path).map(drop)).await?;
        Ok(Handle { id, handle: path.into() })
    }

    async fn close(&mut self, id: u32, _: SftpHandle) -> Result<Status, StatusCode> {
        Ok(success(id))
    }

    async fn read(
        &mut self,
        id: u32,
        handle: SftpHandle,
        offset: u64,
        length: u32,
    ) -> Result<Data, StatusCode> {
        let path = String::from_utf8(handle.into_bytes()).map_err(|_| StatusCode::BadMessage)?;
        let content =
            self.serve(|directory| directory.file(&path).map(|(content, _)| content.clone())).await?;
        let data: Vec<u8> = content.into_iter().skip(offset as usize).take(length as usize).collect();
        if data.is_empty() { Err(StatusCode::Eof) } else { Ok(Data { id, data }) }
    }

    async fn stat(&mut self, id: u32, path: String) -> Result<Attrs, StatusCode> {
        self.serve(|directory| directory.attributes(&path).map(|attrs| Attrs { id, attrs })).await
    }

    async fn mkdir(&mut self, id: u32, path: String, _: FileAttributes) -> Result<Status, StatusCode> {
        let is_new = self.serve(|directory| directory.subdirectories.insert(name_of(&path).to_owned())).await;
        if is_new { Ok(success(id)) } else { Err(StatusCode::Failure) }
    }

    async fn opendir(&mut self, id: u32, path: String) -> Result<Handle, StatusCode> {
        self.is_listed = false;
        Ok(Handle { id, handle: path.into() })
    }

    async fn readdir(&mut self, id: u32, _: SftpHandle) -> Result<Name, StatusCode> {
        if std::mem::replace(&mut self.is_listed, true) {
            return Err(StatusCode::Eof);
        }
        let list = |directory: &mut Directory| {
            let files = directory.files.iter().filter(|(name, _)| !name.contains('/'));
            files.map(|(name, file)| File::new(name, attributes(file))).collect()
        };
        Ok(Name { id, files: self.serve(list).await })
    }

    async fn remove(&mut self, id: u32, path: String) -> Result<Status, StatusCode> {
        let removed = self.serve(|directory| directory.files.remove(name_of(&path))).await;
        removed.map(|_| success(id)).ok_or(StatusCode::NoSuchFile)
    }

    async fn rename(&mut self, id: u32, from: String, to: String) -> Result<Status, StatusCode> {
        let rename = |directory: &mut Directory| {
            if let Some(content) = directory.racing_content.take() {
                directory.put(name_of(&from), content);
            }
            let file = directory.files.remove(name_of(&from)).ok_or(StatusCode::NoSuchFile)?;
            if directory.renames_by_copying {
                directory.put(name_of(&to), file.0);
            } else {
                directory.files.insert(name_of(&to).to_owned(), file);
            }
            Ok(success(id))
        };
        self.serve(rename).await
    }
}
