//! The session that a client sends with each statement and gets back updated.
//!
//! None of it is trusted: settings are validated, roles apply only if the user has them, and session ids are scoped per user.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use stevedore_bind::columns::system::CATALOG;
use stevedore_bind::session::handle::TransactionRef;
use stevedore_bind::session::settings::WAREHOUSE;
use stevedore_engine::Engine;
use stevedore_parser::variables::Variables;
use stevedore_state::accounts::ActiveRoles;
use stevedore_state::transactions::{self, TransactionPhase};
use stevedore_state::view::ReadView;
use stevedore_types::diagnostic::Code;
use stevedore_types::ids::TransactionId;
use stevedore_types::zones::{self, Tz};
use stevedore_types::{Error, Result};

use super::middleware::check_id;
use crate::http::Call;
use crate::sessions::{ClientSession, own_session_id};

/// Identifies the session in requests without a body, such as logout.
pub(super) const SESSION_COOKIE: &str = "session_id";
/// Databend's name for the catalog, and for the first database.
pub(super) const DEFAULT: &str = "default";
const RESULT_TIMEOUT: &str = "http_handler_result_timeout_secs";
const NULL_AS_TEXT: &str = "format_null_as_str";
/// Large enough for the maximum size of a session's variables, escaped.
const MAX_INTERNAL_BYTES: usize = 512 << 10;

/// A session as clients send it.
#[derive(Default, Deserialize)]
pub(super) struct SentSession {
    catalog: Option<String>,
    database: Option<String>,
    role: Option<String>,
    secondary_roles: Option<Vec<String>>,
    settings: Option<BTreeMap<String, String>>,
    txn_state: Option<String>,
    internal: Option<String>,
}

/// Opaque state that clients carry for us.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Internal {
    id: Option<String>,
    transaction: Option<TransactionId>,
    variables: Variables,
    warehouse_header: Option<String>,
}

#[derive(Clone)]
pub(super) struct Session {
    /// The id that the client uses. The engine's id is in `client`.
    pub(super) id: String,
    pub(super) client: ClientSession,
    /// How long a result waits for its client.
    pub(super) result_timeout: Duration,
    pub(super) null_as_text: bool,
    /// Protocol settings, which the engine does not see.
    own_settings: BTreeMap<String, String>,
    /// Drivers keep sending this header after UNSET, so only a new value takes effect.
    warehouse_header: Option<String>,
    believes_in_transaction: bool,
    transaction: Option<TransactionId>,
}

impl Session {
    /// `new_id` is used if the client specifies no session.
    pub(super) fn of(call: &Call, sent: SentSession, new_id: &str) -> Result<Self> {
        let given = |text: Option<String>| text.filter(|text| !text.is_empty());
        if let Some(catalog) = given(sent.catalog).filter(|name| name != DEFAULT && name != CATALOG) {
            return Err(Error::not_supported(format!("the catalog '{catalog}'"))
                .hint("for an external catalog, set the database to 'catalog.database'"));
        }
        if sent.secondary_roles.as_ref().is_some_and(|roles| !roles.is_empty()) {
            return Err(
                Error::not_supported("a list of secondary roles").hint("SET SECONDARY ROLES ALL, or NONE")
            );
        }
        let internal =
            given(sent.internal).map_or_else(|| Ok(Internal::default()), |text| Internal::read(&text))?;
        let id = internal.id.as_deref().or(call.cookie(SESSION_COOKIE)).unwrap_or(new_id).to_owned();
        check_id("session id", &id)?;
        let settings = sent.settings.into_iter().flatten().map(|(name, value)| (name.to_lowercase(), value));
        let (own_settings, mut settings): (BTreeMap<_, _>, _) =
            settings.partition(|(name, _)| name == RESULT_TIMEOUT || name == NULL_AS_TEXT);
        let warehouse_header = call.header("x-databend-warehouse").map(str::to_owned);
        if warehouse_header != internal.warehouse_header {
            settings.extend(warehouse_header.clone().map(|name| (WAREHOUSE.to_owned(), name)));
        }
        let fails_on_null = call.header("user-agent").is_some_and(rejects_json_null);
        Ok(Self {
            client: ClientSession {
                id: own_session_id(&call.user, &id),
                user: call.user.clone(),
                roles: ActiveRoles { current: given(sent.role), alone: sent.secondary_roles.is_some() },
                caller: call.caller.clone(),
                first_user: None,
                database: given(sent.database).unwrap_or_else(|| DEFAULT.to_owned()),
                settings,
                variables: internal.variables,
                traceparent: call.header("traceparent").unwrap_or_default().to_owned(),
                key: String::new(),
            },
            id,
            result_timeout: Duration::from_secs(
                number(&own_settings, RESULT_TIMEOUT, 1..=3_600)?.unwrap_or(60),
            ),
            null_as_text: number(&own_settings, NULL_AS_TEXT, 0..=1)?.map_or(fails_on_null, |set| set == 1),
            own_settings,
            warehouse_header,
            believes_in_transaction: matches!(sent.txn_state.as_deref(), Some("Active" | "Fail")),
            transaction: internal.transaction,
        })
    }

    /// Validates the settings and drops those that have no effect. Returns a warning for each one dropped.
    pub(super) async fn check_settings(&mut self, engine: &Engine) -> Result<Vec<String>> {
        let mut warnings = Vec::new();
        // Each statement looks up its own warehouse. UNSET must work after the warehouse was dropped.
        for (name, value) in self.client.settings.iter().filter(|(name, _)| *name != WAREHOUSE) {
            engine.check_setting(&self.client.who(), name, Some(value)).await?;
            if !engine.has_effect(name) {
                warnings.push(format!("setting {name} is specific to Databend and has no effect here"));
            }
        }
        self.client.settings.retain(|name, _| engine.has_effect(name));
        Ok(warnings)
    }

    pub(super) fn timezone(&self) -> Tz {
        self.client.settings.get("timezone").and_then(|name| zones::named(name)).unwrap_or_else(zones::utc)
    }

    /// The value of `Set-Cookie`.
    pub(super) fn cookie(&self) -> String {
        format!("{SESSION_COOKIE}={}; Path=/", self.id)
    }

    /// The transaction for the next statement. If the client believes that it is in one, the statement never runs outside it.
    pub(super) fn transaction(&self, view: &dyn ReadView) -> Result<Option<TransactionRef>> {
        let record = match (transactions::transaction_of_session(view, &self.client.id)?, self.transaction) {
            // The transaction has ended. A resent COMMIT gets its outcome, and other statements are rejected.
            (None, Some(id)) => transactions::transaction(view, id)?
                .filter(|record| record.session.as_ref() == Some(&self.client.id)),
            (record, _) => record,
        };
        if record.is_none() && self.believes_in_transaction {
            return Err(Error::not_found(
                "transaction of this session was not found; the statement did not run",
            )
            .diagnosed(Code::MISSING_TRANSACTION)
            .hint("ROLLBACK and begin again; a driver must send back the whole session that it was given"));
        }
        Ok(record.map(|record| TransactionRef { id: record.id, named: false }))
    }

    /// The session that the client should send from now on.
    pub(super) fn to_send(&self, view: &dyn ReadView) -> Result<Value> {
        let transaction = transactions::transaction_of_session(view, &self.client.id)?;
        let txn_state = match &transaction {
            None => "AutoCommit",
            Some(record) if record.phase == TransactionPhase::Open => "Active",
            Some(_) => "Fail",
        };
        let internal = Internal {
            id: Some(self.id.clone()),
            transaction: transaction.as_ref().map(|record| record.id),
            variables: self.client.variables.clone(),
            warehouse_header: self.warehouse_header.clone(),
        };
        let settings: BTreeMap<_, _> = self.client.settings.iter().chain(&self.own_settings).collect();
        Ok(json!({
            "catalog": DEFAULT,
            "database": self.client.database,
            "role": self.client.roles.current,
            "secondary_roles": self.client.roles.alone.then(Vec::<String>::new),
            "settings": settings,
            "txn_state": txn_state,
            "need_sticky": transaction.is_some(),
            // This makes drivers log out on close, which rolls back the transaction.
            "need_keep_alive": transaction.is_some(),
            "internal": json!(internal).to_string(),
        }))
    }
}

impl Internal {
    fn read(text: &str) -> Result<Self> {
        let read = (text.len() <= MAX_INTERNAL_BYTES).then(|| serde_json::from_str(text).ok());
        read.flatten().ok_or_else(|| {
            Error::invalid("the field 'internal' of the session was not created by Stevedore")
                .hint("connect again")
        })
    }
}

/// Whether the client with this `User-Agent` fails on JSON null. databend-py does, as do drivers before 0.20.
fn rejects_json_null(agent: &str) -> bool {
    let Some((name, version)) = agent.split_once('/') else { return false };
    let minor = version.strip_prefix("0.").and_then(|rest| rest.split('.').next()?.parse::<u32>().ok());
    let is_driver = name == "bendsql" || name.starts_with("databend-driver-");
    name == "databend-py" || (is_driver && minor.is_some_and(|minor| minor < 20))
}

fn number(
    settings: &BTreeMap<String, String>,
    name: &str,
    allowed: RangeInclusive<u64>,
) -> Result<Option<u64>> {
    let Some(value) = settings.get(name) else { return Ok(None) };
    match value.parse() {
        Ok(number) if allowed.contains(&number) => Ok(Some(number)),
        _ => Err(Error::invalid(format!(
            "setting {name} is '{value}'; allowed: {} to {}",
            allowed.start(),
            allowed.end()
        ))),
    }
}
