//! Which nodes can run what is stored, while their programs differ. Pure.

use std::collections::{BTreeMap, BTreeSet};

use super::survey::{Standing, Survey};
use crate::base::{CollectTree, GroupId, NodeKey, label, line};
use crate::entity::Versions;
use crate::entity::table::{NAMED_USERS, VariantUsers};
use crate::net::Role;
use crate::node::ops::monitor::view::ProgramReport;
use crate::node::ops::report::words::{form, list};
use crate::node::ops::report::{Finding, FindingKind, Status};

/// The entities of a group that may be stored in a version which some of its voters cannot run.
pub(super) struct Newer {
    entity_type: u32,
    version: u32,
    group: GroupId,
    /// Whether these are only the entities that use a variant of that version.
    is_for_variant: bool,
    /// Their number, if the leader has counted some.
    count: Option<u64>,
    /// Whether its leader has not finished their count.
    is_being_counted: bool,
    /// The voters that answer, and can run them.
    able: BTreeSet<NodeKey>,
    /// Those of them that have caught up, and do not stop.
    serving: BTreeSet<NodeKey>,
    /// The voters that answer, and have an older version.
    older: BTreeSet<NodeKey>,
}

impl Survey<'_> {
    /// Returns the version in which a reachable node runs an entity type.
    fn version_of(&self, node: NodeKey, of: &Versions) -> Option<u32> {
        if let Some(concerns) = self.concerns(node) {
            return concerns.program.versions.get(&of.tag).copied();
        }
        // An earlier release says only that it should not lead, and does so if its version is not the newest.
        of.needs.keys().rev().nth(self.unfit.contains(&node).into()).copied()
    }

    /// Takes the types with several versions, and the nodes that have said that they should not lead.
    pub(crate) fn set_versions(&mut self, versions: Vec<Versions>, unfit: BTreeSet<NodeKey>) {
        self.versions = versions;
        self.unfit = unfit;
        self.newer = self.find_newer();
    }

    /// Returns the entities that depend on some voters of their group.
    fn find_newer(&self) -> Vec<Newer> {
        let mut all = Vec::new();
        for group in self.groups.iter().filter(|group| group.id.is_data(self.topology.families())) {
            for of in &self.versions {
                let answering = group.voters().into_iter().filter(|node| group.answers(*node));
                let programs: Vec<_> = answering.filter_map(|node| Some((node, self.version_of(node, of)?))).collect();
                let lowest = programs.iter().map(|(_, program)| *program).min().unwrap_or(u32::MAX);
                let mut counts = Vec::new();
                for version in of.after(lowest) {
                    let count = self.count(group, of, version);
                    if !of.runs(lowest, version) && (count != Some(0) || self.may_have_more(group, of, version)) {
                        counts.push((version, count, false));
                    }
                    let users = self.users(group, of).map(|users| users.get(&version).map_or(0, |it| it.count));
                    // An older leader also counts the variants that no schema shows.
                    if users.map_or(of.with_variants.contains(&version), |users| users > 0) {
                        counts.push((version, users, true));
                    }
                }

                for (version, count, is_for_variant) in counts {
                    let is_able = |program| if is_for_variant { program >= version } else { of.runs(program, version) };
                    let nodes = |runs: bool| {
                        programs.iter().filter(|(_, it)| is_able(*it) == runs).map(|(node, _)| *node).collect_tree()
                    };
                    let able: BTreeSet<_> = nodes(true);
                    all.push(Newer {
                        entity_type: of.tag,
                        version,
                        group: group.id,
                        is_for_variant,
                        // The leaders of earlier releases never count.
                        is_being_counted: count.is_none() && group.leader.is_some_and(|it| self.concerns(it).is_some()),
                        count: count.filter(|count| *count > 0),
                        serving: able.iter().copied().filter(|node| group.is_current(*node)).collect_tree(),
                        able,
                        older: nodes(false),
                    });
                }
            }
        }
        all
    }

    /// Returns the number of a group's entities in a version, if its leader has counted them.
    fn count(&self, group: &Standing, of: &Versions, version: u32) -> Option<u64> {
        let counts = self.concerns(group.leader?)?.program.counts.get(&(group.id, of.tag))?;
        Some(counts.get(&version).copied().unwrap_or(0))
    }

    /// Returns the entities of a group that use new variants, if its leader has counted them.
    fn users(&self, group: &Standing, of: &Versions) -> Option<&VariantUsers> {
        self.vitals.get(&group.leader?)?.troubles.variants.get(&(group.id, of.tag))
    }

    /// Returns whether a count can lack entities: a database is not counted, and the leader may have stored some since.
    fn may_have_more(&self, group: &Standing, of: &Versions, version: u32) -> bool {
        let program = group.leader.and_then(|leader| self.concerns(leader)).map(|it| &it.program);
        of.is_in_database
            || program.is_some_and(|it| it.versions.get(&of.tag) == Some(&version) && it.used.contains(&of.tag))
    }

    /// Returns how many nodes may fail until entities lose the last program that can run them.
    pub(super) fn spare_programs(&self) -> Option<usize> {
        self.newer.iter().filter(|it| !it.able.is_empty()).map(|it| it.serving.len().saturating_sub(1)).min()
    }

    /// Returns the groups with entities that only this node can run, and a sentence about them.
    pub(crate) fn depends_on_program(&self, node: NodeKey) -> Option<(Vec<GroupId>, String)> {
        let depends = |it: &&Newer| it.able.contains(&node) && it.serving.iter().all(|other| *other == node);
        let newer: Vec<_> = self.newer.iter().filter(depends).collect();
        let first = newer.first()?;
        let groups: BTreeSet<_> = newer.iter().map(|it| it.group).collect_tree();
        let behind = self.names(first.able.iter().copied().filter(|other| *other != node), "or");
        let remedy = match behind.is_empty() {
            true => format!("Update {} first.", self.names(first.older.iter().copied(), "or")),
            false => format!("Wait for {behind} to serve."),
        };
        let name = self.names([node], "and");
        let of = label(&self.versions.iter().find(|of| of.tag == first.entity_type)?.name);
        let reason = format!(
            "Only {name} can run the entities of `{of}` that {} version {}. {remedy}",
            if first.is_for_variant { "use a variant of" } else { "are stored in" },
            first.version
        );
        Some((groups.into_iter().collect(), reason))
    }

    /// Returns the findings about the programs of the nodes.
    pub(crate) fn deploys(&self) -> Vec<Finding> {
        let mut findings = Vec::new();
        for of in &self.versions {
            let newer: Vec<_> = self.newer.iter().filter(|it| it.entity_type == of.tag && !it.is_for_variant).collect();
            let used_variants = self.used_variants(of);
            let is_variant_used = used_variants.is_some();
            findings.extend(used_variants);
            findings.extend(self.refused_entities(of, &newer));
            findings.extend(self.sole_programs(of, &newer));
            findings.extend(self.mixed_versions(of, is_variant_used));
            findings.extend(self.kept_events(of));
        }

        let fingerprints: BTreeSet<_> =
            self.running().filter_map(|node| Some(self.concerns(node)?.program.fingerprint)).collect_tree();
        if findings.is_empty() && fingerprints.len() > 1 {
            findings.push(note(
                FindingKind::MixedPrograms,
                "The nodes run programs with different entity types or handlers.".to_owned(),
                "Complete the deploy, or undo it. After an undo, the entities and the stored messages of the newer \
                 program wait for it.",
            ));
        }
        if let Some(missing) = &self.missing_handler {
            findings.push(note(
                FindingKind::HandlerMissing,
                format!("Stored work waits, because {}.", line(missing)),
                "Deploy a program with that handler to all nodes, and the work continues. `casty stuck` lists it.",
            ));
        }
        findings
    }

    fn refused_entities(&self, of: &Versions, newer: &[&Newer]) -> Option<Finding> {
        let refused: Vec<_> = newer.iter().filter(|it| it.able.is_empty() && it.count.is_some()).collect();
        let count = refused.iter().filter_map(|it| it.count).fold(0, u64::saturating_add);
        let uncounted = newer.iter().find(|it| it.able.is_empty() && it.is_being_counted);
        let Some(stored) = refused.iter().map(|it| it.version).max() else {
            return uncounted.map(|it| {
                Finding::new(
                    FindingKind::VersionWithoutNode,
                    Status::Degraded,
                    format!(
                        "Entities of `{}` may be stored in version {}, which their nodes cannot run.",
                        label(&of.name),
                        it.version
                    ),
                    "Wait until the leaders have counted them.",
                )
            });
        };

        let running = refused.iter().flat_map(|it| &it.older).filter_map(|node| self.version_of(*node, of)).max()?;
        let bound = if of.is_in_database || uncounted.is_some() { "At least " } else { "" };
        let subject = if count == 1 { "entity of" } else { "entities of" };
        let verb = if count == 1 { "is" } else { "are" };
        Some(Finding::new(
            FindingKind::VersionWithoutNode,
            Status::Unavailable,
            format!(
                "{bound}{count} {subject} `{}` {verb} stored in version {stored}, and the nodes that could run them \
                 have version {running}.",
                label(&of.name)
            ),
            format!(
                "Deploy version {stored} to the nodes that have an older one, or start the updated nodes again. To \
                 return to version {running}, restore a backup from before the deploy."
            ),
        ))
    }

    /// Returns a finding about the entities that wait for the program with their variants, or would after a rollback.
    fn used_variants(&self, of: &Versions) -> Option<Finding> {
        let mut users: Vec<_> = self.newer.iter().filter(|it| it.entity_type == of.tag && it.is_for_variant).collect();
        let name = label(&of.name);
        let is_complete = !of.is_in_database && users.iter().all(|it| it.count.is_some());
        let are_waiting = users.iter().any(|it| it.able.is_empty() && (it.count.is_some() || it.is_being_counted));
        if are_waiting {
            users.retain(|it| it.able.is_empty());
        }
        let version = users.iter().map(|it| it.version).max()?;
        let count = users.iter().filter_map(|it| it.count).fold(0, u64::saturating_add);
        if count == 0 {
            let finding = Finding::new(
                FindingKind::NewVariantUsed,
                Status::Degraded,
                format!("Entities of `{name}` may use a variant of version {version}, which their nodes lack."),
                "Wait until the leaders have counted them.",
            );
            return are_waiting.then_some(finding);
        }

        let mut ids = BTreeSet::new();
        for newer in &users {
            let group = self.groups.iter().find(|group| group.id == newer.group);
            let counted = group.and_then(|group| self.users(group, of)?.get(&newer.version));
            ids.extend(counted.iter().flat_map(|it| &it.ids).map(|id| format!("`{}`", line(id))));
        }
        let ids: Vec<_> = ids.into_iter().take(NAMED_USERS).collect();

        let bound = if is_complete { "" } else { "At least " };
        let noun = form(count as usize, "entity", "entities");
        let verb = form(count as usize, "uses", "use");
        let text = format!("{bound}{count} {noun} of `{name}` {verb} a variant that version {version} has added");
        let finding = match are_waiting {
            true => Finding::new(
                FindingKind::NewVariantUsed,
                Status::Unavailable,
                format!("{text}, so the work that reads it fails."),
                format!("Deploy version {version} again. Nothing is lost, and all other work goes on."),
            ),
            false => note(
                FindingKind::NewVariantUsed,
                format!("{text}."),
                "Complete the deploy. After an undo, the work that reads the variant waits for that version.",
            ),
        };
        if ids.is_empty() {
            return Some(finding);
        }
        let remedy = format!("{} These entities include {}.", finding.remedy, ids.join(", "));
        Some(finding.with_ids(remedy))
    }

    fn sole_programs(&self, of: &Versions, newer: &[&Newer]) -> Option<Finding> {
        let sole: Vec<_> = newer.iter().filter(|it| it.able.len() == 1).collect();
        let version = sole.iter().map(|it| it.version).max()?;
        let nodes = self.names(sole.iter().flat_map(|it| it.able.iter().copied()), "and");
        let text =
            format!("Entities of `{}` that are stored in version {version} can run only on {nodes}.", label(&of.name));
        Some(note(FindingKind::VersionOnOneNode, text, "Update the next node. Until then, stop no updated one."))
    }

    fn mixed_versions(&self, of: &Versions, is_variant_used: bool) -> Option<Finding> {
        let versions: BTreeSet<_> = self.running().filter_map(|node| self.version_of(node, of)).collect_tree();
        let (&lowest, &highest) = versions.first().zip(versions.last()).filter(|(lowest, highest)| lowest < highest)?;
        let text = format!("The nodes run the versions {} of `{}`.", list(&versions, "and"), label(&of.name));
        // A version that no node runs matters only if it has stored entities.
        let is_stored = |version| {
            self.newer.iter().any(|it| (it.entity_type, it.version) == (of.tag, version) && it.count.is_some())
        };
        let matters = |version: &u32| versions.contains(version) || *version < highest && is_stored(*version);
        Some(match of.after(lowest).filter(matters).find(|version| !of.runs(lowest, *version)) {
            // The finding about the variant says what an undo costs.
            None if is_variant_used => note(FindingKind::MixedVersions, text, "Complete the deploy."),
            None if let Some(version) = of.lacked_variants(lowest, highest) => note(
                FindingKind::MixedVersions,
                format!("{text} This deploy can be undone until an entity uses a variant of version {version}."),
                "Complete the deploy, or undo it.",
            ),
            None => note(
                FindingKind::MixedVersions,
                format!("{text} This deploy can be undone."),
                "Complete the deploy, or undo it.",
            ),
            Some(version) => note(
                FindingKind::OneWayDeploy,
                format!("{text} This deploy is one-way: version {lowest} cannot run what version {version} stores."),
                "Complete the deploy. A return needs a backup from before it.",
            ),
        })
    }

    /// Returns a note about entities whose events grow, because only programs run them that can take no snapshot.
    fn kept_events(&self, of: &Versions) -> Option<Finding> {
        let highest = self.running().filter_map(|node| self.version_of(node, of)).max().filter(|_| of.has_events)?;
        let mut count = 0_u64;
        let mut stored = None;
        for version in of.after(highest).filter(|version| of.runs(highest, *version)) {
            for kept in self.groups.iter().filter_map(|group| self.count(group, of, version)).filter(|kept| *kept > 0) {
                count = count.saturating_add(kept);
                stored = Some(version);
            }
        }

        let stored = stored?;
        let bound = if of.is_in_database { "at least " } else { "" };
        let noun = form(count as usize, "entity", "entities");
        Some(note(
            FindingKind::EventsGrowing,
            format!(
                "The events of {bound}{count} {noun} of `{}` grow without a snapshot, because version {stored} was \
                 rolled back.",
                label(&of.name)
            ),
            &format!(
                "Deploy version {stored} again, or a later one. A version that names its fields in `removed` is \
                 one-way."
            ),
        ))
    }

    /// Returns the reachable nodes that run entities, and have started. A node that starts may not know all types yet.
    fn running(&self) -> impl Iterator<Item = NodeKey> {
        self.reachable.iter().copied().filter(|node| {
            self.topology.nodes()[node].role == Role::Replica
                && self.vitals.get(node).is_none_or(|vitals| vitals.details.waits_for.is_none())
        })
    }

    /// Returns the program of a node. `names` has the names of the entity types by tag.
    pub(crate) fn program_of(&self, node: NodeKey, names: &BTreeMap<u32, String>) -> Option<ProgramReport> {
        let program = &self.concerns(node)?.program;
        let versions = program.versions.iter().filter_map(|(tag, version)| Some((names.get(tag)?.clone(), *version)));
        Some(ProgramReport { id: format!("{:08x}", program.fingerprint), versions: versions.collect_tree() })
    }
}

fn note(kind: FindingKind, text: String, remedy: &str) -> Finding {
    Finding::new(kind, Status::Ok, text, remedy)
}
