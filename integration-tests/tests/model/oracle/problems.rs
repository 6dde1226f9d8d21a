//! Checks the list of problems: it names whatever holds up rows, and nothing else.

use stevedore_integration_tests::site::Row;

use super::delivery::{Dismissal, Loader};
use super::{Check, Oracle, Rule};

fn codes_of_pipe(problems: &[Row]) -> Vec<&str> {
    let of_pipe = problems.iter().filter(|problem| problem["object_type"] == "pipe");
    of_pipe.map(|problem| problem["code"].as_str()).collect()
}

/// For a pipe that has done all that it can, and whose state and files the oracle has accepted.
pub fn check_pipe_problems(status: &Row, files: &[Row], problems: &[Row]) -> Check {
    let codes = codes_of_pipe(problems);
    let has_held_files = files.iter().any(|file| file["file_state"] == "held");
    let is_paused = status["state"] == "PAUSED";
    let is_stopped = !is_paused && status["state"] != "RUNNING";
    let has_failed_files = !is_paused && has_held_files;
    for (code, is_expected) in [("pipe_stalled", is_stopped), ("files_failed", has_failed_files)] {
        if is_expected && !codes.contains(&code) {
            return Rule::SilentStop.broken(format!("{code} is not among {problems:?}"));
        }
    }
    let holds_up_files = files.iter().any(|file| file["file_state"] != "dismissed");
    if !is_stopped && !holds_up_files && !codes.is_empty() {
        return Rule::FalseAlarm.broken(format!("the pipe has loaded everything, but has {problems:?}"));
    }
    Ok(())
}

impl Oracle {
    /// After more than a day in which nobody has done anything, and every keyed table has become current.
    pub fn check_unattended(&self, problems: &[Row]) -> Check {
        if let Some(options) = self.pipe() {
            let pipe = Loader { route: None, options: options.clone() };
            let held_up = self.unloaded(&pipe).find(|file| file.dismissal == Dismissal::Never);
            if let Some(file) = held_up.filter(|_| codes_of_pipe(problems).is_empty()) {
                return Rule::SilentStop.broken(format!("{file} is not loaded, and the pipe has no problem"));
            }
        }
        let is_explained = |problem: &&Row| match problem["object_type"].as_str() {
            "pipe" => self.pipe().is_some(),
            // Every task runs once, and the script may have made it fail.
            "task" => problem["code"] == "task_failed",
            // Nothing consumes the streams any more.
            "stream" => problem["code"] == "stream_unreadable" && problem["cause"].contains("expire"),
            "table" => problem["severity"] == "warning",
            // Such as the free space of this machine.
            _ => problem["code"] == "process_trouble",
        };
        match problems.iter().find(|problem| !is_explained(problem)) {
            Some(problem) => Rule::FalseAlarm.broken(format!("{problem:?}")),
            None => Ok(()),
        }
    }
}
