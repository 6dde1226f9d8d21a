//! TEST NOTIFICATION INTEGRATION.

use serde_json::json;
use stevedore_cluster::replica::Replica;
use stevedore_state::problems::{self, ProblemCommand};
use stevedore_tables::stores::Stores;
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::derived_id;
use stevedore_types::{Error, Result, quote};
use uuid::Uuid;

use super::message::Message;
use super::options::has_placeholder;
use super::request::Destination;
use super::response::{Failure, Reply};

/// Sends a message now, past the webhook's lane.
///
/// # Errors
/// The webhook is missing or disabled, or did not accept the message. That is not retryable, so no client sends a second one.
pub async fn send_test(replica: &Replica, stores: &Stores, name: &str) -> Result<Reply> {
    let found = Destination::read(&*replica.local(), name)?;
    let destination =
        found.ok_or_else(|| Error::not_found(format!("notification integration '{name}' does not exist")))?;
    if !destination.integration.enabled {
        return Err(Error::invalid(format!("notification integration '{name}' is disabled"))
            .about(name)
            .hint(format!("ALTER NOTIFICATION INTEGRATION {} SET ENABLED = TRUE", quote::identifier(name))));
    }
    let failed = |failure: Failure| {
        Error::invalid(format!("the test of notification integration '{name}' failed: {}", failure.reason))
            .about(name)
    };
    let opening = test_message(name, replica.now_ms(), false);
    let reply = destination.send(replica, stores, &opening).await.map_err(failed)?;
    // Such a receiver has opened an incident, which nothing else would resolve.
    if has_placeholder(&destination.options, "ACTION") {
        let resolution = test_message(name, replica.now_ms(), true);
        let sent = destination.send(replica, stores, &resolution).await;
        sent.map_err(|failure| failed(failure).hint("the test's incident is open until a test succeeds"))?;
    }
    let has_failure = problems::delivery_failure(&*replica.local(), name)?.is_some();
    if has_failure {
        let clear = ProblemCommand::RecordDelivery { integration: name.to_owned(), error: None };
        replica.propose(clear.into()).await?;
    }
    Ok(reply)
}

fn test_message(integration: &str, time_ms: UnixMillis, is_resolution: bool) -> Message {
    let verb = if is_resolution { "has ended" } else { "needs no action" };
    let headline = format!("This test of notification integration '{integration}' {verb}");
    Message {
        id: Uuid::new_v4(),
        incident: derived_id(Uuid::nil(), format!("test/{integration}").as_bytes()),
        type_name: "TEST",
        time_ms,
        is_resolution,
        is_warning: true,
        item: json!({"message": headline}),
        headline,
        lines: Vec::new(),
    }
}
