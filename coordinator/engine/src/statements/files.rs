//! PRESIGN, and the links that it creates for stores that cannot sign URLs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use stevedore_bind::columns::statements::PRESIGNED;
use stevedore_bind::execution::Execution;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_cluster::security::audit::Entry;
use stevedore_parser::ast::PresignFile;
use stevedore_state::accounts::{self, Identity, Object, Principal, Rights, sponsors};
use stevedore_state::catalog;
use stevedore_state::view::ReadView;
use stevedore_storage::Presigned;
use stevedore_tables::stores::{ResolvedSource, SourcePlan, Stores};
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::StageId;
use stevedore_types::privilege::Privilege;
use stevedore_types::secret::{Sealed, Secret};
use stevedore_types::{Error, ErrorKind, Result};

use crate::core::Engine;

/// The owner that links are sealed for.
const LINK_OWNER: &str = "link to a file";

/// The contents of a link's token.
#[derive(Serialize, Deserialize)]
struct FileLink {
    plan: SourcePlan,
    /// As written in the statement, for the audit log.
    location: String,
    upload: bool,
    /// The user who created the link, and that user's stamp; `None` without accounts.
    user: Option<(String, u64)>,
    ends_on_ms: UnixMillis,
    /// The named stage that the file is in.
    #[serde(default)]
    stage: Option<(String, StageId)>,
    /// The roles that single sign-on gave the user's session.
    #[serde(default)]
    session_roles: BTreeSet<String>,
}

impl FileLink {
    fn is_still_allowed(&self, view: Arc<dyn ReadView>, stores: &Stores) -> Result<bool> {
        let (Some((user, _)), Some((name, id))) = (&self.user, &self.stage) else { return Ok(true) };
        let Some(stage) = catalog::stage(&*view, name)?.filter(|found| found.id == *id) else {
            return Ok(false);
        };
        let who = Identity {
            principal: Principal::User(user.clone()),
            of_session: self.session_roles.clone(),
            ..Identity::default()
        };
        let rights = Rights::of(view, &who)?;
        let privilege = if self.upload { Privilege::Write } else { Privilege::Read };
        Ok(rights.may(privilege, &Object::Stage(stage.id))?
            && sponsors::require_for_stage(&rights, &stage, privilege, stores.allows_ambient_credentials())
                .is_ok())
    }
}

impl Engine {
    /// The URL is signed here. Anyone who has it can access the file without signing in.
    pub(crate) async fn presign(&self, handle: &StatementHandle, presign: &PresignFile) -> Result<Execution> {
        let view = self.replica.read().await?;
        let (plan, stage) = self.stores.plan(&*view, &handle.user, &presign.location, None, None)?;
        let source = self.stores.resolve(&*view, &plan)?;
        let at = |e: Error| e.context(format!("location {}", presign.location));
        let path = source.file().map_err(at)?;
        let expires = Duration::from_secs(u64::from(presign.expire_seconds));
        let signed = match (source.store.presign(presign.upload, path, expires).await, &handle.files_url) {
            (Err(error), Some(url)) if error.kind() == ErrorKind::Unsupported => {
                let token = self.seal_link(&FileLink {
                    plan,
                    location: presign.location.to_string(),
                    upload: presign.upload,
                    stage: stage.map(|stage| (stage.name, stage.id)),
                    session_roles: handle.who.of_session.clone(),
                    user: accounts::user(&*view, &handle.user)?.map(|user| (user.name, user.stamp)),
                    ends_on_ms: self.replica.now_ms() + i64::from(presign.expire_seconds) * 1_000,
                })?;
                Presigned { url: Secret::new(format!("{url}?{token}")), headers: Vec::new() }
            }
            (signed, _) => signed.map_err(at)?,
        };
        let mut headers: BTreeMap<&str, &str> = signed.headers.into_iter().collect();
        headers.extend(presign.content_type.as_deref().map(|content_type| ("content-type", content_type)));
        let method = if presign.upload { "PUT" } else { "GET" };
        let row = vec![
            method.into(),
            serde_json::json!(headers).to_string().into(),
            signed.url.expose().as_str().into(),
        ];
        Execution::rows(PRESIGNED, &[row])
    }

    fn seal_link(&self, link: &FileLink) -> Result<String> {
        let text =
            serde_json::to_string(link).map_err(|e| Error::internal(format!("encoding a link: {e}")))?;
        let Sealed { key_id, data } = self.stores.seal(LINK_OWNER, &Secret::new(text))?;
        Ok(URL_SAFE_NO_PAD.encode(format!("{key_id} {data}")))
    }

    fn open_link(&self, token: &str) -> Option<FileLink> {
        let text = String::from_utf8(URL_SAFE_NO_PAD.decode(token).ok()?).ok()?;
        let (key_id, data) = text.split_once(' ')?;
        let sealed = Sealed { key_id: key_id.to_owned(), data: data.to_owned() };
        serde_json::from_str(self.stores.open(LINK_OWNER, &sealed).ok()?.expose()).ok()
    }

    /// The file that a PRESIGN link refers to, and the audit log entry for its transfer.
    ///
    /// # Errors
    /// Permission denied, if the link is not ours, is for the other direction, or is no longer valid.
    pub async fn follow_link(&self, token: &str, upload: bool) -> Result<(ResolvedSource, Entry)> {
        let refused = |why: &str| Error::denied(format!("the link {why}")).hint("PRESIGN creates a new one");
        let link = self.open_link(token).ok_or_else(|| refused("was not created by this cluster"))?;
        if link.upload != upload {
            return Err(refused(if upload { "is for a download" } else { "is for an upload" }));
        }
        if link.ends_on_ms <= self.replica.now_ms() {
            return Err(refused("has expired"));
        }
        let view = self.replica.read().await?;
        let is_same_user = match &link.user {
            Some((name, stamp)) => {
                accounts::user(&*view, name)?.is_some_and(|user| !user.disabled && user.stamp == *stamp)
            }
            None => !accounts::has_users(&*view)?,
        };
        if !is_same_user {
            return Err(refused("is no longer valid, because the user who created it was changed"));
        }
        if !link.is_still_allowed(view.clone(), &self.stores)? {
            return Err(refused("is no longer valid, because its user has lost access to the stage"));
        }
        let source = self.stores.resolve(&*view, &link.plan)?;
        let mut entry = self.audit.begin(link.user.as_ref().map(|(name, _)| name.as_str()));
        entry.action(if upload { "PUT" } else { "GET" });
        entry.touch("file", &link.location);
        Ok((source, entry))
    }
}
