//! `stevedore member`: lists and changes the coordinators of a cluster.

use clap::{Args, Subcommand};
use stevedore_proto::v1;
use stevedore_status::error_of_status;
use stevedore_types::{Error, Result};

use super::server::AddressArgs;

#[derive(Debug, Args)]
pub(super) struct MemberArgs {
    #[command(subcommand)]
    command: MemberCommand,
    /// Do nothing if the server's host name does not exist, as before the first installation on Kubernetes.
    #[arg(long, global = true, env = "STEVEDORE_IF_EXISTS")]
    if_exists: bool,
}

#[derive(Debug, Subcommand)]
enum MemberCommand {
    /// List the coordinators.
    List {
        #[command(flatten)]
        server: AddressArgs,
    },
    /// Allow removed coordinators to rejoin.
    Add {
        /// The names of the coordinators.
        #[arg(required = true)]
        names: Vec<String>,
        #[command(flatten)]
        server: AddressArgs,
    },
    /// Remove a coordinator from the cluster. It cannot rejoin until it is added again.
    Remove {
        /// The coordinator's name or id.
        member: String,
        #[command(flatten)]
        server: AddressArgs,
    },
    /// Shrink the cluster by removing the coordinators whose names end in the highest numbers.
    Shrink {
        /// The number of coordinators to keep: 1, 3 or 5.
        #[arg(long)]
        to: usize,
        #[command(flatten)]
        server: AddressArgs,
    },
}

pub(super) async fn run(args: MemberArgs) -> Result<()> {
    let (MemberCommand::List { server }
    | MemberCommand::Add { server, .. }
    | MemberCommand::Remove { server, .. }
    | MemberCommand::Shrink { server, .. }) = &args.command;
    if args.if_exists && server.is_unknown_host().await {
        println!("The cluster does not exist yet; nothing was changed");
        return Ok(());
    }
    match args.command {
        MemberCommand::List { server } => list(&server).await,
        MemberCommand::Add { names, server } => {
            let client = server.connect().await?;
            for name in names {
                let request = v1::AllowMemberRequest { name: name.clone() };
                let answer = client.admin().allow_member(request).await.map_err(|s| error_of_status(&s))?;
                match answer.into_inner().was_removed {
                    true => println!("{name} can now rejoin"),
                    false => println!("{name} was not removed and can already join"),
                }
            }
            Ok(())
        }
        MemberCommand::Remove { member, server } => remove(&server, &member).await,
        MemberCommand::Shrink { to, server } => {
            if !matches!(to, 1 | 3 | 5) {
                return Err(Error::invalid(format!("a cluster must have 1, 3 or 5 coordinators, not {to}")));
            }
            loop {
                let members = members(&server).await?;
                let last = members.iter().max_by_key(|member| (number_in(&member.name), member.node_id));
                match last {
                    Some(last) if members.len() > to => remove(&server, &last.node_id.to_string()).await?,
                    _ => return Ok(()),
                }
            }
        }
    }
}

async fn members(server: &AddressArgs) -> Result<Vec<v1::CoordinatorStatus>> {
    let client = server.connect().await?;
    let status = client.admin().cluster_status(v1::ClusterStatusRequest::default()).await;
    Ok(status.map_err(|status| error_of_status(&status))?.into_inner().coordinators)
}

async fn remove(server: &AddressArgs, member: &str) -> Result<()> {
    let client = server.connect().await?;
    let request = v1::RemoveMemberRequest { member: member.to_owned() };
    client.admin().remove_member(request).await.map_err(|status| error_of_status(&status))?;
    println!("{member} was removed");
    Ok(())
}

async fn list(server: &AddressArgs) -> Result<()> {
    println!("{:>3}  {:<24} {:<8} {:<8} {:<10} cluster address", "id", "name", "role", "answers", "version");
    for member in members(server).await? {
        println!(
            "{:>3}  {:<24} {:<8} {:<8} {:<10} {}",
            member.node_id,
            member.name,
            member.role,
            if member.reachable { "yes" } else { "no" },
            member.version,
            member.cluster_address
        );
    }
    Ok(())
}

/// Returns the number at the end of a name, such as a pod's ordinal.
fn number_in(name: &str) -> Option<u64> {
    let digits = name.len() - name.trim_end_matches(|c: char| c.is_ascii_digit()).len();
    name[name.len() - digits..].parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_end_with_their_number() {
        assert_eq!(number_in("stevedore-12"), Some(12));
        assert_eq!(number_in("a"), None);
        assert_eq!(number_in("ü9"), Some(9));
    }
}
