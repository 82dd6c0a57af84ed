//! Compares two lists of members.

use crate::base::SharedSort;
use crate::net::wire::Member;

/// Sorts members by id, which is the order of all published lists.
pub(super) fn sorted(mut members: Vec<Member>) -> Vec<Member> {
    members.shared_sort_by(|a, b| (&a.id, a.incarnation).cmp(&(&b.id, b.incarnation)));
    members
}

/// Returns the members that are in `after` but not in `before`. A member that was declared down and came back at once
/// is in both.
pub(super) fn joined<'a>(before: &'a [Member], after: &'a [Member]) -> impl Iterator<Item = &'a Member> {
    after.iter().filter(|member| !before.iter().any(|known| known.key == member.key))
}

/// Returns the members of `after` that have another address in `before`, because they have restarted before anybody missed them.
pub(super) fn moved<'a>(before: &'a [Member], after: &'a [Member]) -> impl Iterator<Item = &'a Member> {
    after.iter().filter(|member| before.iter().any(|known| known.key == member.key && known.addr != member.addr))
}

/// Returns the members that are in `before` but not in `after`.
pub(super) fn gone<'a>(before: &'a [Member], after: &'a [Member]) -> impl Iterator<Item = &'a Member> {
    joined(after, before)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::wire::Role;

    #[test]
    fn a_new_incarnation_is_another_member_and_a_new_bump_is_not() {
        let old = Member::new("a".into(), 1, "h:1", Role::Replica);
        let new = Member::new("a".into(), 2, "h:1", Role::Replica);
        let bumped = Member { bump: 1, ..old.clone() };
        assert_eq!(joined(std::slice::from_ref(&old), &[bumped]).count(), 0);
        assert!(joined(std::slice::from_ref(&old), std::slice::from_ref(&new)).eq([&new]));
        assert!(gone(std::slice::from_ref(&old), &[new]).eq([&old]));
    }
}
