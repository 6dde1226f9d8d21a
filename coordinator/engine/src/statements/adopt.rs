//! ALTER PIPE … ADOPT.

use stevedore_bind::columns::pipes::FILES_ADOPTED;
use stevedore_bind::execution::Execution;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_parser::ast::{AdoptFiles, Adopted};
use stevedore_pipes::adoption;
use stevedore_state::pipes::PipeStep;
use stevedore_types::Result;
use stevedore_types::ids::JobId;

use super::copy::for_pipe::PipeBinder;
use super::pipes::find_pipe;
use crate::core::Engine;
use crate::jobs::recorded_text;
use crate::listing::tasks::time_of_text;

pub(crate) fn result(files: u32) -> Result<Execution> {
    Ok(Execution::rows(FILES_ADOPTED, &[vec![u64::from(files).into()]])?.with_affected(files.into()))
}

impl Engine {
    pub(crate) async fn adopt_files(
        &self,
        handle: &StatementHandle,
        adopt: &AdoptFiles,
    ) -> Result<Execution> {
        let before_ms = adopt.before.as_ref().map(|text| time_of_text(handle, "BEFORE", text)).transpose()?;
        let Some(mut pipe) = find_pipe(&*handle.state(&self.replica).await?, &adopt.pipe, adopt.if_exists)?
        else {
            return result(0);
        };
        let (binder, id) = (PipeBinder::new(self), JobId(handle.id));
        let bound = adoption::bind_now(&self.replica, &binder, &mut pipe).await?;
        let mut files = 0;
        if adopt.adopted != Adopted::Nothing {
            if !self.job_exists(handle).await? {
                let adopted = match adopt.adopted {
                    Adopted::History => adoption::of_history(&self.replica, &pipe, &bound, before_ms).await?,
                    _ => adoption::of_files(&pipe, before_ms),
                };
                let create =
                    adoption::job(&self.replica, &binder, &pipe, id, recorded_text(&handle.sql), adopted)
                        .await?;
                self.replica.propose(create).await?;
            }
            let job = self.job_result(id).await?;
            files = job.files;
            // A late retry of the statement decides nothing about a later table.
            if !bound.is_external
                && (job.table, job.ledger_generation) != (Some(bound.table.id), bound.table.ledger_generation)
            {
                return result(files);
            }
        }
        self.replica.propose(pipe.step(PipeStep::AllowReload(Box::new(bound.scope)))).await?;
        result(files)
    }
}
