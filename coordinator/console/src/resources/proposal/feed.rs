//! Gathers what `stevedore init --kind append` reads, to propose the same table and pipe.

use stevedore_detect::feed::{
    Columns, Feed, Markers, Refinement, alert_statement, comment, profiled_records,
};
use stevedore_detect::plan::{LoadRequest, MAX_FILES, Plan, Server, Settings};
use stevedore_detect::typing::settle_notes;
use stevedore_engine::monitor::Statement;
use stevedore_parser::quote::{database_name, literal};
use stevedore_types::Result;
use stevedore_types::type_policy::TypePolicy;

use super::table::words;
use crate::user::User;

/// Enough for the markers of the files that the planner examines.
const MAX_LISTED_FILES: usize = 10 * MAX_FILES;

/// Removes the notes of the plan that those of the feed replace.
pub(super) async fn design(
    user: &User,
    request: &LoadRequest,
    settings: &Settings,
    plan: &mut Plan,
) -> Result<Feed> {
    let server = user.planning_server().await?;
    let files = &request.files;
    let (_, root) = files.stage_and_prefix();
    let data_files = server.list(files, MAX_FILES).await?.files;
    let paths: Vec<&str> = data_files.iter().filter_map(|(path, _)| path.strip_prefix(root)).collect();
    let location = literal(&files.location);
    let sql = format!("SELECT name FROM list_stage(location => {location}) LIMIT {MAX_LISTED_FILES}");
    let all_paths = server.query(sql).await?.concat();

    let columns = new_columns(user, request, plan, paths.len()).await?;
    let mut feed = Feed {
        shorthands: request.shorthands,
        ..Feed::new(files.clone(), plan.format.shown(), columns).remembering(&plan.format)
    };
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
    if plan.has_chosen_records {
        feed.skip_other_arrays();
    }
    feed.wait_for_markers(&Markers::among(all_paths.iter().map(String::as_str)), root, &paths);
    feed.alert_when_idle(None, &paths);
    feed.rename_reserved_columns()?;
    Ok(feed)
}

/// Empty if the table exists.
async fn new_columns(
    user: &User,
    request: &LoadRequest,
    plan: &mut Plan,
    file_count: usize,
) -> Result<Columns> {
    let Some(planned) = &plan.new_columns else { return Ok(Columns::default()) };
    let handle = user.handle(&Statement::new("")).await?;
    let (location, pattern) = request.files.location_and_pattern();
    let records = profiled_records(plan, file_count);
    let profile =
        user.engine().profile_sample(&handle, location, pattern, &plan.format.shown(), records).await?;
    let policy = TypePolicy::new(&profile.fields);
    let fixed = settle_notes(&mut plan.notes, &profile, &policy);
    Ok(Refinement { profile: &profile, format: &plan.format, policy: &policy, fixed: &fixed }.apply(planned))
}

/// Commented out, because only the user knows the URL.
pub(super) fn inactive_alert(database: &str) -> String {
    let scope = format!("DATABASE {}", database_name(database));
    let statement = alert_statement(&words(database).join("_"), "https://…", &scope);
    let advice = "Unless the database has an alert, uncomment this with the URL of a Slack webhook.";
    [advice].into_iter().chain(statement.lines()).map(comment).collect()
}
