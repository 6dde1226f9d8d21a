//! Gathers what `stevedore init --kind append` reads, to propose the same table and pipe.

use stevedore_sql::load::feed::{Feed, Markers, alert_statement, comment};
use stevedore_sql::load::plan::{LoadRequest, MAX_FILES, Plan, Server, Settings};
use stevedore_sql::quote::{database_name, literal};
use stevedore_types::Result;

use super::table::words;

/// Enough for the markers of the files that the planner examines.
const MAX_LISTED_FILES: usize = 10 * MAX_FILES;

pub(super) async fn design(
    server: &dyn Server,
    request: &LoadRequest,
    settings: &Settings,
    plan: &Plan,
) -> Result<Feed> {
    let files = &request.files;
    let mut feed =
        Feed::new(files.clone(), plan.format.shown(), plan.new_columns.clone().unwrap_or_default());
    feed.edition = request.edition;
    match request.on_change {
        Some(_) => feed.add_rule("ON_CHANGE = REPLACE", "New content under a loaded name replaces its rows."),
        None => feed.append_files(),
    }
    if let Some(rejects) = &request.rejects {
        let options = format!("ON_ERROR = CONTINUE REJECTS = {rejects}");
        feed.add_rule(&options, "Bad rows are kept in the rejects table, and the other rows load.");
    } else if settings.copy_options.on_error.is_some() {
        feed.add_rule(
            "ON_ERROR = SKIP_FILE",
            "A file with a bad row is held, despite the option of the stage.",
        );
    }

    let (_, root) = files.stage_and_prefix();
    let data_files = server.list(files, MAX_FILES).await?.files;
    let paths: Vec<&str> = data_files.iter().filter_map(|(path, _)| path.strip_prefix(root)).collect();
    let location = literal(&files.location);
    let sql = format!("SELECT name FROM list_stage(location => {location}) LIMIT {MAX_LISTED_FILES}");
    let all_paths = server.query(sql).await?.concat();
    feed.wait_for_markers(&Markers::among(all_paths.iter().map(String::as_str)), root, &paths);
    feed.alert_when_idle(None, &paths);
    feed.rename_reserved_columns()?;
    Ok(feed)
}

/// Commented out, because only the user knows the URL.
pub(super) fn inactive_alert(database: &str) -> String {
    let scope = format!("DATABASE {}", database_name(database));
    let statement = alert_statement(&words(database).join("_"), "https://…", &scope);
    let advice = "Unless the database has an alert, uncomment this with the URL of a Slack webhook.";
    [advice].into_iter().chain(statement.lines()).map(comment).collect()
}
