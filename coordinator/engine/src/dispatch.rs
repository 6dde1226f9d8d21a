//! Dispatches a statement to the method that runs it. There is no default: a new statement does not compile without one.

use std::pin::Pin;

use stevedore_bind::execution::{Execution, Reply, SessionChange};
use stevedore_bind::names::qualified;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_parser::ast::{ConstraintChange, ObjectKind, ObjectRef, Statement};
use stevedore_state::catalog::views::ViewChange;
use stevedore_state::command::Command;
use stevedore_state::tasks::TaskCommand;
use stevedore_types::{Error, Result};

use crate::core::Engine;
use crate::statements::alter_table::{TableEdit, set_table_comment};
use crate::statements::create_or_alter::CreateOrAlter;
use crate::statements::drop_table;
use crate::statements::keyed::KeyedStatements;
use crate::statements::layout::alter_layout;
use crate::statements::rebuilds;
use crate::statements::vacuum;

/// For large futures. Without optimization, each arm of `dispatch` would reserve stack for its own, over 1 MiB in all.
fn on_heap<F: Future>(start: impl FnOnce() -> F) -> Pin<Box<F>> {
    Box::pin(start())
}

impl Engine {
    pub(crate) async fn dispatch(&self, handle: &StatementHandle, statement: Statement) -> Result<Reply> {
        let execution = match statement {
            // Queries, and statements that change rows.
            Statement::Query(query) => return on_heap(|| self.run_query(handle, &query, None)).await,
            Statement::Explain { query, analyze, verbose } => {
                return on_heap(|| self.run_query(handle, &query, Some((analyze, verbose)))).await;
            }
            Statement::ExplainMutation { mutation, verbose } => {
                on_heap(|| self.explain_changes(handle, &mutation, verbose)).await
            }
            Statement::CopyIntoTable(copy) if copy.validation.is_some() => {
                on_heap(|| self.validate(handle, &copy)).await
            }
            Statement::ExplainCopy { copy, problems } => {
                on_heap(|| self.explain_copy(handle, &copy, problems)).await
            }
            Statement::CopyIntoTable(copy) => on_heap(|| self.copy_into_table(handle, &copy)).await,
            Statement::Unload(unload) => on_heap(|| self.copy_into_location(handle, &unload)).await,
            Statement::Insert(insert) => on_heap(|| self.insert(handle, &insert)).await,
            Statement::Replace(replace) => on_heap(|| self.replace(handle, &replace)).await,
            Statement::Mutation(mutation) => on_heap(|| self.mutate(handle, &mutation)).await,
            Statement::Revert(revert) => on_heap(|| self.revert(handle, &revert, None)).await,
            Statement::RevertDeliveries(revert, deliveries) => {
                on_heap(|| self.revert(handle, &revert, Some(deliveries))).await
            }
            Statement::Verify { table, files } => on_heap(|| self.verify(handle, &table, &files)).await,
            Statement::Transaction(control) => on_heap(|| self.control_transaction(handle, control)).await,

            // Running work.
            Statement::ShowJobs { like } => self.listings.show_jobs(handle, like.as_deref()).await,
            Statement::ShowProcesslist { like } => self.show_processlist(handle, like.as_deref()).await,
            Statement::Kill { id } => self.kill(handle, id).await,

            // The session.
            Statement::Use { database } => self.use_database(database).await,
            Statement::Set { global, settings } => {
                let changes = settings.into_iter().map(|(name, value)| (name, Some(value))).collect();
                self.change_settings(handle, global, changes).await
            }
            Statement::Unset { global, names } => {
                self.change_settings(handle, global, names.into_iter().map(|name| (name, None)).collect())
                    .await
            }
            Statement::ShowSettings { like } => self.listings.show_settings(handle, like.as_deref()).await,
            Statement::SetVariables { names, query } => {
                on_heap(|| self.set_variables(handle, &names, &query)).await
            }
            Statement::UnsetVariables { names } => {
                let unset = names.into_iter().map(|name| (name, None)).collect();
                Ok(Execution::changing(SessionChange::Variables(unset)))
            }
            Statement::ShowVariables { like } => self.listings.show_variables(handle, like.as_deref()).await,

            // Objects of any kind.
            Statement::CreateOrAlter { create, is_dry_run } => {
                let statement = CreateOrAlter::new(self, handle, &create, is_dry_run)?;
                on_heap(|| statement.run()).await
            }
            Statement::ShowCreate { kind, name } => {
                on_heap(|| self.listings.show_create(handle, kind, name)).await
            }

            // Databases and tables.
            Statement::CreateDatabase { name, mode } => self.create_database(handle, name, mode).await,
            Statement::DropDatabase { name, if_exists } => {
                self.proposer.command(handle, Command::DropDatabase { name, if_exists }).await
            }
            Statement::ShowDatabases { like } => self.listings.show_databases(handle, like.as_deref()).await,
            Statement::CreateTable(create) if create.as_query.is_some() => {
                on_heap(|| self.create_table_as(handle, &create)).await
            }
            Statement::CreateTable(create) => on_heap(|| self.create_table(handle, &create)).await,
            Statement::Keyed(keyed) => on_heap(|| KeyedStatements { engine: self, handle }.run(&keyed)).await,
            Statement::DropTable { table, if_exists } => {
                on_heap(|| drop_table::run(self, handle, &table, if_exists)).await
            }
            Statement::RegisterTable { table, if_not_exists, metadata_location } => {
                self.registrar.register_table(handle, &table, if_not_exists, &metadata_location).await
            }
            Statement::UndropTable { table } => {
                let (database, name) = qualified(handle, &table);
                self.proposer.command(handle, Command::UndropTable { database, name }).await
            }
            Statement::VacuumDropTable { table, database, dry_run } => {
                on_heap(|| vacuum::run(self, handle, table, database, dry_run)).await
            }
            Statement::TruncateTable { table } => self.truncate_table(handle, &table).await,
            Statement::SwapTables { table, if_exists, other } => {
                on_heap(|| rebuilds::swap(self, handle, &table, if_exists, &other)).await
            }
            Statement::AdoptIntoTable(adoption) => {
                on_heap(|| rebuilds::adopt_into_table(self, handle, &adoption)).await
            }
            Statement::RenameTable { table, if_exists, to } => {
                self.rename_table(handle, &table, if_exists, to).await
            }
            Statement::AlterTableAddColumn { table, if_exists, if_not_exists, column } => {
                if on_heap(|| self.add_filled_column(handle, &table, if_exists, &column)).await? {
                    return Ok(Execution::nothing().into());
                }
                self.add_column(handle, &table, if_exists, if_not_exists, TableEdit::AddColumns(vec![column]))
                    .await
            }
            Statement::AlterTableAddField { table, if_exists, if_not_exists, field } => {
                self.add_column(handle, &table, if_exists, if_not_exists, TableEdit::AddField(field)).await
            }
            Statement::AlterTableConstraints { table, if_exists, change } => match *change {
                ConstraintChange::ModifyColumns { changes, lossy_columns, .. }
                    if !lossy_columns.is_empty() =>
                {
                    on_heap(|| self.modify_columns(handle, &table, if_exists, changes, &lossy_columns)).await
                }
                change => self.alter_constraints(handle, &table, if_exists, &change).await,
            },
            Statement::AlterTableDropMissingFiles { table, if_exists } => {
                self.drop_missing_files(handle, &table, if_exists).await
            }
            Statement::AlterTableDropColumn { table, if_exists, column } => {
                self.alter_columns(handle, &table, if_exists, TableEdit::DropColumn(column)).await
            }
            Statement::AlterTableRenameColumn { table, if_exists, column, to } => {
                let edit = TableEdit::RenameColumn { column, to };
                self.alter_columns(handle, &table, if_exists, edit).await
            }
            Statement::AlterTableModifyColumns { table, if_exists, changes } => {
                on_heap(|| self.modify_columns(handle, &table, if_exists, changes, &[])).await
            }
            Statement::AlterTableLayout { table, if_exists, change } => {
                on_heap(|| alter_layout(self, handle, &table, if_exists, &change)).await
            }
            Statement::AlterTableComment { table, if_exists, comment } => {
                on_heap(|| set_table_comment(self, handle, &table, if_exists, comment)).await
            }
            Statement::AlterTableSetOptions { table, if_exists, options } => {
                self.set_table_options(handle, &table, if_exists, options).await
            }
            Statement::RewriteTable { table, dry_run } => self.rewrite_table(handle, &table, dry_run).await,
            Statement::OptimizeTable { table, what, dry_run } => {
                on_heap(|| self.optimize(handle, &table, what, dry_run)).await
            }
            Statement::ShowTables { database, like } => {
                self.listings.show_tables(handle, database.as_deref(), like.as_deref()).await
            }
            Statement::DescTable { table } => self.listings.desc_table(handle, &table).await,
            Statement::ShowColumns { table, like } => {
                self.listings.show_columns(handle, &table, like.as_deref()).await
            }
            Statement::ShowCreateTable { table } => self.listings.show_create_table(handle, &table).await,

            Statement::Catalog(statement) => self.run_catalog_statement(handle, *statement).await,

            // Views.
            Statement::CreateView(create) => on_heap(|| self.create_view(handle, &create)).await,
            Statement::DropView { view, if_exists } => {
                self.change_view(handle, &view, ViewChange::Drop { if_exists }).await
            }
            Statement::ShowViews { database, like } => {
                self.listings.show_views(handle, database.as_deref(), like.as_deref()).await
            }

            // Streams.
            Statement::CreateStream(create) => {
                self.proposer.command(handle, self.bind_stream(handle, &create).await?).await
            }
            Statement::DropStream { stream, if_exists } => self.drop_stream(handle, &stream, if_exists).await,
            Statement::ConsumeStream { stream } => self.consume_stream(handle, &stream).await,
            Statement::ShowStreams { database, like } => {
                self.listings.show_streams(handle, database.as_deref(), like.as_deref()).await
            }
            Statement::DescStream { stream } => self.listings.desc_stream(handle, &stream).await,

            // File locations and their contents.
            Statement::CreateConnection { name, mode, options } => {
                self.proposer.command(handle, self.bind_connection(name, mode, options)?).await
            }
            Statement::AlterConnection(alter) => self.alter_connection(handle, alter).await,
            Statement::DropConnection { name, if_exists } => {
                self.proposer.command(handle, Command::DropConnection { name, if_exists }).await
            }
            Statement::ShowConnections { like } => {
                self.listings.show_connections(handle, like.as_deref()).await
            }
            Statement::DescConnection { name } => self.listings.desc_connection(&name).await,
            Statement::CreateStage(create) => {
                self.proposer.command(handle, self.bind_stage(handle, &create).await?).await
            }
            Statement::AlterStage(alter) => self.alter_stage(handle, &alter).await,
            Statement::DropStage { name, if_exists } => self.drop_stage(handle, name, if_exists).await,
            Statement::ShowStages { like } => self.listings.show_stages(handle, like.as_deref()).await,
            Statement::ShowCreateStage { name } => {
                self.listings.show_create(handle, ObjectKind::Stage, ObjectRef { database: None, name }).await
            }
            Statement::DescStage { name } => self.listings.desc_stage(handle, &name).await,
            Statement::CreateFileFormat { name, mode, format } => {
                self.create_file_format(handle, name, mode, *format).await
            }
            Statement::DropFileFormat { name, if_exists } => {
                self.drop_file_format(handle, name, if_exists).await
            }
            Statement::ShowFileFormats { like } => self.listings.show_file_formats(like.as_deref()).await,
            Statement::List(list) => self.listings.list_files(handle, &list).await,
            Statement::Remove(list) => self.remove_files(handle, &list).await,
            Statement::Presign(presign) => self.presign(handle, &presign).await,
            Statement::Put(_) | Statement::Get(_) => Err(Error::not_supported(format!(
                "{} outside the client, because it transfers local files",
                statement.name()
            ))
            .hint("run it in `stevedore sql`, or use `stevedore put` and `stevedore get`")),

            // Warehouses, tasks, pipes and notifications.
            Statement::DropWarehouse { name, if_exists } => {
                self.drop_warehouse(handle, &name, if_exists).await
            }
            Statement::ShowWarehouses { like } => {
                self.listings.show_warehouses(handle, like.as_deref()).await
            }
            Statement::ShowProblems { like } => self.listings.show_problems(handle, like.as_deref()).await,
            Statement::Acknowledge(statement) => self.listings.acknowledge(handle, &statement).await,
            Statement::CreateTask(create) => self.create_task(handle, &create).await,
            Statement::AlterTask(alter) => self.alter_task(handle, &alter).await,
            Statement::DropTask { name, if_exists } => {
                self.proposer.command(handle, Command::Task(TaskCommand::Drop { name, if_exists })).await
            }
            Statement::ExecuteTask { name } => {
                self.proposer
                    .command(handle, Command::Task(TaskCommand::Execute { name, run: handle.id }))
                    .await
            }
            Statement::ShowTasks { like } => self.listings.show_tasks(handle, like.as_deref()).await,
            Statement::ShowCreateTask { name } => {
                self.listings.show_create(handle, ObjectKind::Task, ObjectRef { database: None, name }).await
            }
            Statement::DescTask { name } => self.listings.desc_task(handle, &name).await,
            Statement::Procedure(statement) => on_heap(|| crate::scripts::run(self, handle, statement)).await,
            Statement::AdoptFiles(adopt) => on_heap(|| self.adopt_files(handle, &adopt)).await,
            Statement::ModifyCopy(modify) => on_heap(|| self.modify_copy(handle, &modify)).await,
            Statement::DismissFiles(dismiss) => on_heap(|| self.dismiss_files(handle, &dismiss)).await,
            Statement::ReloadFiles(reload) => {
                on_heap(|| crate::statements::copy::reload::run(self, handle, &reload)).await
            }
            Statement::AcceptFiles(accept) => {
                on_heap(|| crate::statements::copy::acceptance::run(self, handle, &accept)).await
            }
            Statement::ReplaceFiles(replace) => {
                on_heap(|| crate::statements::copy::correction::run(self, handle, &replace)).await
            }
            Statement::Pipe(statement) => on_heap(|| self.run_pipe_statement(handle, statement)).await,
            Statement::CreateNotification { options, mode } => {
                self.proposer.command(handle, self.bind_webhook(handle, &options, &[], mode).await?).await
            }
            Statement::AlterNotification { options, if_exists } => {
                self.alter_notification(handle, &options, &[], if_exists).await
            }
            Statement::ConfigureWebhook(webhook) => self.configure_webhook(handle, &webhook).await,
            Statement::CreateEventSource { options, mode } => {
                self.proposer.command(handle, self.bind_event_source(&options, mode).await?).await
            }
            Statement::AlterEventSource { options, if_exists } => {
                self.alter_event_source(handle, &options, if_exists).await
            }
            Statement::DropNotification { name, if_exists } => {
                self.proposer
                    .command(handle, Command::Task(TaskCommand::DropIntegration { name, if_exists }))
                    .await
            }
            Statement::TestNotification { name } => on_heap(|| self.test_webhook(&name)).await,
            Statement::ShowNotifications { like } => self.listings.show_notifications(like.as_deref()).await,
            Statement::DescNotification { name } => self.listings.desc_notification(&name).await,

            // Accounts.
            Statement::CreateUser(create) => self.accounts.create_user(handle, &create).await,
            Statement::AlterUser(alter) => self.accounts.alter_user(handle, &alter).await,
            Statement::DropUser { name, if_exists } => self.accounts.drop_user(handle, name, if_exists).await,
            Statement::ShowUsers { like } => self.listings.show_users(handle, like.as_deref()).await,
            Statement::CreateToken(create) => self.accounts.create_token(handle, &create).await,
            Statement::DropToken { name, user, if_exists } => {
                self.accounts.drop_token(handle, name, user, if_exists).await
            }
            Statement::ShowTokens { like } => self.listings.show_tokens(handle, like.as_deref()).await,
            Statement::CreateRole { name, if_not_exists, comment } => {
                self.accounts.create_role(handle, name, if_not_exists, comment).await
            }
            Statement::DropRole { name, if_exists } => self.accounts.drop_role(handle, name, if_exists).await,
            Statement::ShowRoles { like } => self.listings.show_roles(handle, like.as_deref()).await,
            Statement::SetRole { role } => self.accounts.set_role(handle, role).await,
            Statement::SetSecondaryRoles { all } => {
                Ok(Execution::changing(SessionChange::SecondaryRoles(all)))
            }
            Statement::Grant(grant) => self.accounts.grant(handle, &grant).await,
            Statement::Revoke(grant) => self.accounts.revoke(handle, &grant).await,
            Statement::IntegrationGrant(grant) => self.accounts.grant_on_integration(handle, grant).await,
            Statement::ShowGrants { shown, like } => {
                self.listings.show_grants(handle, &shown, like.as_deref()).await
            }

            // By now the settings are in the handle, and unsupported statements have been rejected.
            Statement::WithSettings { .. } | Statement::NotSupportedYet(_) | Statement::NotSupported(_) => {
                Err(Error::not_supported_yet(statement.name()))
            }
        };
        execution.map(Reply::from)
    }
}
