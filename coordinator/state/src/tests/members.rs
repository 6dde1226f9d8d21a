//! Membership: ids and names are unique, and removed coordinators stay on record.

use stevedore_types::ids::NodeId;

use super::*;
use crate::members::{Description, MAX_MEMBERS, MemberCommand};

fn described(name: &str, disk: &str) -> Description {
    Description {
        name: name.to_owned(),
        incarnation: disk.to_owned(),
        cluster_address: format!("http://{name}:8901"),
        client_address: format!("http://{name}:8900"),
    }
}

fn join(name: &str, disk: &str) -> Command {
    Command::Member(MemberCommand::Join { description: described(name, disk), taken: NodeId(1) })
}

fn describe(id: u64, name: &str, disk: &str) -> Command {
    Command::Member(MemberCommand::Describe { id: NodeId(id), description: described(name, disk) })
}

fn remove(id: u64) -> Command {
    Command::Member(MemberCommand::Remove { id: NodeId(id) })
}

fn joined(id: u64, created: bool) -> CommandResult {
    CommandResult::Created { id, created }
}

impl World {
    /// The ids and names of the active members.
    fn members(&self) -> Vec<(u64, String)> {
        let all = crate::members::members(&self.state).unwrap();
        let present = all.into_iter().filter(|member| member.removed_on_ms.is_none());
        present.map(|member| (member.id.0, member.description.name)).collect()
    }
}

fn named(members: &[(u64, &str)]) -> Vec<(u64, String)> {
    members.iter().map(|(id, name)| (*id, (*name).to_owned())).collect()
}

#[test]
fn a_coordinator_gets_an_id_of_its_own_and_keeps_it() {
    let mut world = World::new();
    world.ok(describe(1, "a", "disk-1"));
    assert_eq!(world.ok(join("b", "disk-2")), joined(2, true));
    // The coordinator got no response, changed its address, and retries.
    assert_eq!(world.ok(join("b", "disk-2")), joined(2, false));
    assert_eq!(world.ok(join("c", "disk-3")), joined(3, true));
    world.ok(remove(3));
    world.ok(Command::Member(MemberCommand::Allow { name: "c".to_owned() }));
    assert_eq!(world.ok(join("c", "disk-4")), joined(4, true));
    assert_eq!(world.members(), named(&[(1, "a"), (2, "b"), (4, "c")]));
}

#[test]
fn ids_that_only_the_group_knows_are_taken_too() {
    let mut world = World::new();
    let command = MemberCommand::Join { description: described("d", "disk-4"), taken: NodeId(3) };
    assert_eq!(world.ok(Command::Member(command)), joined(4, true));
}

#[test]
fn who_comes_back_with_another_disk_takes_the_place_of_the_lost_one() {
    let mut world = World::new();
    world.ok(describe(1, "a", "disk-1"));
    world.ok(join("b", "disk-2"));
    assert_eq!(world.ok(join("b", "disk-3")), joined(3, true));
    assert_eq!(world.members(), named(&[(1, "a"), (3, "b")]));
    // The lost disk comes back, but cannot rejoin.
    let told = world.refused(describe(2, "b", "disk-2")).to_string();
    assert!(told.contains("'b', was removed from the cluster as number 2"), "{told}");
    world.refused(join("b", "disk-2"));
}

#[test]
fn who_was_removed_stays_out_until_it_is_allowed() {
    let mut world = World::new();
    world.ok(describe(1, "a", "disk-1"));
    world.ok(join("b", "disk-2"));
    assert_eq!(world.ok(remove(2)), CommandResult::Dropped { existed: true });
    assert_eq!(world.ok(remove(2)), CommandResult::Dropped { existed: false });
    let told = world.refused(join("b", "disk-3")).to_string();
    assert!(told.contains("stevedore member add b"), "{told}");
    let allow = Command::Member(MemberCommand::Allow { name: "b".to_owned() });
    assert_eq!(world.ok(allow.clone()), CommandResult::Dropped { existed: true });
    assert_eq!(world.ok(allow), CommandResult::Dropped { existed: false });
    world.ok(join("b", "disk-3"));
    assert_eq!(world.members(), named(&[(1, "a"), (3, "b")]));
}

#[test]
fn names_ids_and_numbers_are_guarded() {
    let mut world = World::new();
    world.ok(describe(1, "a", "disk-1"));
    assert_eq!(world.refused(remove(1)).kind(), ErrorKind::Conflict);
    assert_eq!(world.refused(remove(2)).kind(), ErrorKind::NotFound);
    assert_eq!(world.refused(describe(2, "a", "disk-2")).kind(), ErrorKind::AlreadyExists);
    for i in 1..MAX_MEMBERS {
        world.ok(join(&format!("m{i}"), &format!("disk-m{i}")));
    }
    assert_eq!(world.refused(join("late", "disk-l")).kind(), ErrorKind::ResourceExhausted);
    // A replacement does not count towards the limit.
    world.ok(join("m1", "disk-new"));
}
