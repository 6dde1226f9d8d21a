//! Read-only access to IPFS directories through a gateway.
//!
//! Uses two requests that every gateway supports: the raw block of a CID, to list directories ([`unixfs`]), and the content of
//! a file by its own CID, whole or in ranges. A file's etag is its CID, so a read always requests the version that was listed.
//! Blocks are verified against their CID. File content, which the gateway assembles, is not verified: the gateway is trusted.

mod cid;
mod unixfs;

use std::sync::Arc;

use async_trait::async_trait;
use cid::Cid;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use parking_lot::Mutex;
use reqwest::Method;
use reqwest::header::ACCEPT;
use stevedore_types::diagnostic::Code;
use stevedore_types::error::{Error, Result};
use stevedore_types::file_identity::{FileEntry, FileVersion};
use stevedore_types::location::directory_of;
use unixfs::Node;
use url::Url;

use super::StorageSpec;
use super::backend::{Backend, BackendFile};
use super::failure::StoreLabel;
use super::object::{endpoint_of, endpoint_url};
use super::web::{ImmutableFile, WebClient, WebRequest, content_length, header};

const GATEWAY: &str = "https://ipfs.io";
/// Blocks exchanged over IPFS are at most 2 MiB.
const MAX_BLOCK: usize = 4 << 20;
const BLOCK_CONCURRENCY: usize = 16;

#[derive(Debug, Clone)]
pub(crate) struct IpfsBackend {
    web: WebClient,
    gateway: Url,
    root: Cid,
}

/// A named file or directory.
#[derive(Debug, Clone)]
struct IpfsEntry {
    path: String,
    cid: Cid,
    node: Node,
}

impl IpfsBackend {
    pub(crate) fn new(spec: &StorageSpec) -> Result<Self> {
        let gateway = match endpoint_of(spec)? {
            Some(gateway) => gateway,
            None => endpoint_url("ENDPOINT_URL", GATEWAY)?,
        };
        let root = Cid::parse(spec.root.authority()).ok_or_else(|| {
            Error::invalid(format!("'{}' is not the CID of an IPFS directory", spec.root.authority()))
                .hint("IPNS names are not supported")
        })?;
        let place = format!("'{}' at the gateway '{}'", spec.root, gateway.as_str().trim_end_matches('/'));
        let web =
            WebClient::new(&gateway, StoreLabel { bucket: None, place, keys: "" }, spec.policy.egress())?;
        Ok(Self { web, gateway, root })
    }

    fn request(&self, cid: &Cid) -> Result<WebRequest> {
        let mut url = self.gateway.clone();
        url.path_segments_mut()
            .map_err(|()| Error::invalid("ENDPOINT_URL cannot have a path"))?
            .pop_if_empty()
            .extend(["ipfs", &cid.to_string()]);
        Ok(WebRequest::new(Method::GET, url))
    }

    /// Resolves a CID to its node. `size` is the size given by the link to it.
    async fn node(&self, cid: &Cid, size: Option<u64>, path: &str) -> Result<Node> {
        match (cid.is_raw(), size) {
            (true, Some(size)) => return Ok(Node::File { size }),
            (true, None) => {
                let request = WebRequest { method: Method::HEAD, ..self.request(cid)? };
                let response = self.web.send(&request, path).await?;
                if !response.status().is_success() {
                    return Err(self.web.refused(response.status(), path));
                }
                let size = content_length(response.headers()).ok_or_else(|| {
                    Error::storage(format!("{} does not report the size of '{path}'", self.web.label().place))
                })?;
                return Ok(Node::File { size });
            }
            _ => {}
        }
        let mut request = self.request(cid)?;
        request.url.query_pairs_mut().append_pair("format", "raw");
        request.headers.insert(ACCEPT, header("application/vnd.ipld.raw")?);
        let response = self.web.send(&request, path).await?;
        if !response.status().is_success() {
            return Err(self.web.refused(response.status(), path));
        }
        let block = self.web.body(response, MAX_BLOCK, path).await?;
        let wrong = |what: &str| {
            Error::bad_data(format!("the block {cid} of '{path}' from {} {what}", self.web.label().place))
        };
        if !cid.is_hash_of(&block) {
            return Err(wrong("does not match its CID, or the gateway does not serve blocks"));
        }
        Node::parse(&block).map_err(|what| wrong(&what))
    }

    /// Returns the entries of a directory, sorted by name. Merges the shards of a sharded directory.
    async fn children(&self, folder: &IpfsEntry) -> Result<Vec<IpfsEntry>> {
        let mut children = Vec::new();
        let mut parts = vec![folder.node.clone()];
        while let Some(part) = parts.pop() {
            let Node::Folder { links, shard_prefix } = part else { continue };
            let nodes = futures::stream::iter(links.into_iter().map(|link| async move {
                let path = format!("{}{}", folder.path, link.name.get(shard_prefix..).unwrap_or_default());
                let node = self.node(&link.cid, Some(link.size), &path).await?;
                Ok::<_, Error>((link, path, node))
            }))
            .buffered(BLOCK_CONCURRENCY);
            let nodes: Vec<_> = nodes.try_collect().await?;
            for (link, path, node) in nodes {
                if shard_prefix > 0 && link.name.len() == shard_prefix {
                    parts.push(node);
                } else if !link.name.get(shard_prefix..).unwrap_or_default().contains('/') {
                    children.push(IpfsEntry { path, cid: link.cid, node });
                }
            }
        }
        for child in &mut children {
            if matches!(child.node, Node::Folder { .. }) {
                child.path.push('/');
            }
        }
        children.sort_by(|a, b| a.path.cmp(&b.path));
        Ok(children)
    }

    async fn top(&self) -> Result<IpfsEntry> {
        let node = self.node(&self.root, None, "").await?;
        if !matches!(node, Node::Folder { .. }) {
            return Err(Error::invalid(format!("{} is a file, not a directory", self.web.label().place))
                .hint("use the CID of the directory that contains it"));
        }
        Ok(IpfsEntry { path: String::new(), cid: self.root, node })
    }

    /// Finds the directory at `path`, which is empty or ends with a slash.
    async fn folder(&self, path: &str) -> Result<Option<IpfsEntry>> {
        let mut at = self.top().await?;
        for (end, _) in path.match_indices('/') {
            let wanted = &path[..=end];
            match self.children(&at).await?.into_iter().find(|child| child.path == wanted) {
                Some(child) => at = child,
                None => return Ok(None),
            }
        }
        Ok(Some(at))
    }
}

fn file(found: &IpfsEntry) -> Option<FileEntry> {
    let Node::File { size } = found.node else { return None };
    Some(FileEntry {
        path: found.path.clone(),
        version: FileVersion { size, etag: Some(found.cid.to_string()), version: None, last_modified_ms: 0 },
    })
}

#[async_trait]
impl Backend for IpfsBackend {
    fn read_only(&self) -> Error {
        Error::not_supported("writing to IPFS")
    }

    fn list(&self, prefix: String) -> BoxStream<'static, Result<FileEntry>> {
        let this = self.clone();
        let listed = futures::stream::once(async move {
            let start = this.folder(directory_of(&prefix)).await?;
            let stack: Vec<IpfsEntry> = start.into_iter().collect();
            let walk = futures::stream::try_unfold(stack, move |mut stack| {
                let (this, prefix) = (this.clone(), prefix.clone());
                async move {
                    while let Some(found) = stack.pop() {
                        if let Some(entry) = file(&found) {
                            return Ok(Some((entry, stack)));
                        }
                        let children = this.children(&found).await?.into_iter().rev();
                        // Keep only entries that match the prefix, and the directories that lead to them.
                        stack.extend(children.filter(|child| {
                            child.path.starts_with(&prefix) || prefix.starts_with(&child.path)
                        }));
                    }
                    Ok::<_, Error>(None)
                }
            });
            Ok::<_, Error>(walk)
        });
        listed.try_flatten().boxed()
    }

    async fn head(&self, path: &str) -> Result<FileEntry> {
        let folder = self.folder(directory_of(path)).await?;
        let children = match &folder {
            Some(folder) => self.children(folder).await?,
            None => Vec::new(),
        };
        children.iter().find(|child| child.path == path).and_then(file).ok_or_else(|| {
            Error::not_found(format!("file '{path}' does not exist in {}", self.web.label().place))
                .diagnosed(Code::MISSING_FILE)
        })
    }

    async fn open(&self, path: &str, version: &FileVersion) -> Result<Arc<dyn BackendFile>> {
        let cid = version
            .etag
            .as_deref()
            .and_then(Cid::parse)
            .ok_or_else(|| Error::internal(format!("the version of '{path}' is not a CID")))?;
        Ok(Arc::new(ImmutableFile {
            request: self.request(&cid)?,
            web: self.web.clone(),
            path: path.to_owned(),
            size: version.size,
            target: Mutex::default(),
        }))
    }
}
