//! Profiles the files from which `stevedore init` defines a table, as a held file is profiled for its fix.

use futures::future::BoxFuture;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_definitions::fixes::add_renames;
use stevedore_detect::FormatOptions;
use stevedore_detect::plan::{Choice, Depth, Files, MAX_FILES, profile_sample};
use stevedore_types::drift::SampleProfile;
use stevedore_types::{Error, Result};

use crate::core::Engine;
use crate::query::load_plan::PlanningServer;

impl Engine {
    /// Needs the privileges of `infer_schema`.
    pub fn profile_sample<'a>(
        &'a self,
        handle: &'a StatementHandle,
        location: String,
        pattern: Option<String>,
        format: &'a str,
        records_per_file: u64,
    ) -> BoxFuture<'a, Result<SampleProfile>> {
        Box::pin(async move {
            let format = FormatOptions::parse(format, None)?
                .ok_or_else(|| Error::invalid("the format has no TYPE"))?;
            let files = Files { location, choice: pattern.map_or(Choice::All, Choice::Pattern) };
            let records = usize::try_from(records_per_file).unwrap_or(usize::MAX);
            let depth = Depth::First { files: MAX_FILES, records };
            let mut profile =
                profile_sample(&PlanningServer::new(self, handle), &files, &format, depth).await?;
            add_renames(&mut profile, format.kind, format.flattens_objects());
            Ok(profile)
        })
    }
}
