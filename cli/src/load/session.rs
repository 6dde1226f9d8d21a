//! The session of a load: the roles and settings that the Python module passes on, and `--timezone`.

use http::HeaderValue;
use serde_json::{Value, json};
use stevedore_types::{Error, Result};

use super::remedies::client_text;
use crate::client::Client;

/// Returns a client whose statements and jobs all have these settings. `inherited` is JSON.
pub(crate) async fn open(
    client: Client,
    inherited: Option<&HeaderValue>,
    timezone: Option<&str>,
) -> Result<Client> {
    let Some(timezone) = timezone else { return Ok(client.inheriting(inherited.cloned())) };
    let client = client.inheriting(Some(with_timezone(inherited, timezone)?));
    // Reports an unknown zone before anything is uploaded.
    client.query("SELECT timezone()").await.map_err(|error| error.context(client_text!("`--timezone`")))?;
    Ok(client)
}

fn with_timezone(inherited: Option<&HeaderValue>, timezone: &str) -> Result<HeaderValue> {
    #[derive(Default, serde::Deserialize, serde::Serialize)]
    struct Session {
        #[serde(default)]
        settings: serde_json::Map<String, Value>,
        #[serde(flatten)]
        others: serde_json::Map<String, Value>,
    }

    let mut session = match inherited {
        Some(header) => serde_json::from_slice(header.as_bytes())
            .map_err(|error| Error::invalid(format!("--inherited-session: {error}")))?,
        None => Session::default(),
    };
    session.settings.insert("timezone".to_owned(), timezone.into());
    HeaderValue::from_str(&json!(session).to_string()).map_err(|_| {
        Error::invalid(client_text!("`--timezone` '{}' is not an IANA name such as Europe/Paris", timezone))
    })
}
