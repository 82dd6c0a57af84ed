//! Reads the name of an entity, which is either `TYPE ID` or `TYPE/ID`.
//!
//! Both a type and an id may contain slashes. Two arguments are therefore never split, and a single one is split only
//! if the cluster's entity types allow exactly one reading.

use std::fmt;

use clap::Args;

use super::admin::Admin;
use super::report::{CLUSTER, Cluster};
use crate::output::{Exit, Failure, Text};

/// One entity.
pub(super) struct EntityName {
    pub(super) entity_type: String,
    pub(super) id: String,
}

// The arguments of a command that needs one entity.
#[derive(Args, Clone, Debug)]
pub(super) struct EntityArgs {
    /// The entity, such as account/ann, or its type if the id follows
    #[arg(value_name = "TYPE[/ID]")]
    name: String,
    /// The entity's id, as a separate argument
    #[arg(allow_negative_numbers = true)]
    id: Option<String>,
}

// The arguments that narrow a report to one type or one entity.
#[derive(Args, Clone, Debug)]
pub(super) struct ScopeArgs {
    /// An entity type, or one entity such as account/ann
    #[arg(value_name = "TYPE[/ID]")]
    pub(super) name: Option<String>,
    /// The entity's id, as a separate argument
    #[arg(allow_negative_numbers = true)]
    pub(super) id: Option<String>,
}

/// What a report covers. A missing part matches everything.
pub(super) struct Scope {
    pub(super) entity_type: Option<String>,
    pub(super) id: Option<String>,
}

#[derive(Debug, thiserror::Error)]
enum NameError {
    #[error("cannot tell which entity is meant: `{0}` has no id; give `TYPE/ID` or `TYPE ID`")]
    NoId(String),
    #[error(
        "cannot tell which entity is meant: `{0}` starts with several entity types; give `TYPE ID` as two arguments"
    )]
    Ambiguous(String),
    #[error("cannot find the entity type of `{0}`; `casty status --all` lists the types")]
    UnknownType(String),
    #[error("cannot use both `TYPE[/ID]` and an option for the same filter; remove `--type` or `--id`")]
    Repeated,
}

impl From<NameError> for Failure {
    fn from(error: NameError) -> Self {
        match error {
            NameError::UnknownType(_) => Exit::Refused.because(error),
            _ => Exit::Usage.because(error),
        }
    }
}

impl EntityName {
    pub(super) fn resolve(admin: &Admin, name: &str, id: Option<&str>) -> Result<Self, Failure> {
        match split(admin, name, id)? {
            (entity_type, Some(id)) => Ok(Self { entity_type: entity_type.to_owned(), id: id.to_owned() }),
            (_, None) => Err(NameError::NoId(name.to_owned()).into()),
        }
    }
}

impl fmt::Display for EntityName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", Text(self.entity_type.clone()), Text(self.id.clone()))
    }
}

impl EntityArgs {
    pub(super) fn resolve(&self, admin: &Admin) -> Result<EntityName, Failure> {
        EntityName::resolve(admin, &self.name, self.id.as_deref())
    }
}

impl ScopeArgs {
    /// Combines these arguments with the values of `--type` and `--id`, which are never split.
    pub(super) fn resolve(&self, admin: &Admin, of_type: Option<&str>, of_id: Option<&str>) -> Result<Scope, Failure> {
        let Some(name) = &self.name else {
            return Ok(Scope { entity_type: of_type.map(str::to_owned), id: of_id.map(str::to_owned) });
        };

        let (entity_type, id) = split(admin, name, self.id.as_deref())?;
        if of_type.is_some() || (id.is_some() && of_id.is_some()) {
            return Err(NameError::Repeated.into());
        }
        Ok(Scope { entity_type: Some(entity_type.to_owned()), id: id.or(of_id).map(str::to_owned) })
    }
}

/// Returns the type that the arguments name, and the id if they include one.
pub(super) fn split<'a>(
    admin: &Admin,
    name: &'a str,
    id: Option<&'a str>,
) -> Result<(&'a str, Option<&'a str>), Failure> {
    if id.is_some() || !name.contains('/') {
        return Ok((name, id));
    }

    let types = entity_types(admin).map_err(|Failure { exit, text }| Failure {
        exit,
        text: format!("cannot look up the entity types, which `TYPE/ID` needs and `TYPE ID` does not: {text}"),
    })?;
    let is_type = |name: &str| types.iter().any(|known| known == name);
    if is_type(name) {
        return Ok((name, None));
    }

    let readings = name.match_indices('/').map(|(at, _)| (&name[..at], &name[at + 1..]));
    let readings: Vec<_> = readings.filter(|(entity_type, _)| is_type(entity_type)).collect();
    match readings[..] {
        [] => Err(NameError::UnknownType(name.to_owned()).into()),
        // This is what `account/$ID` becomes if the variable is not set.
        [(_, "")] => Err(NameError::NoId(name.to_owned()).into()),
        [(entity_type, id)] => Ok((entity_type, Some(id))),
        _ => Err(NameError::Ambiguous(name.to_owned()).into()),
    }
}

fn entity_types(admin: &Admin) -> Result<Vec<String>, Failure> {
    let cluster = admin.with_progress(|| admin.get::<Cluster>(CLUSTER.0, CLUSTER.1))?.value;
    // A node that is still waiting for its cluster knows no groups, and may not know all types.
    if cluster.groups.is_empty() {
        return Err(Exit::Unavailable.because(cluster.health.sentence()));
    }
    Ok(cluster.types.into_iter().map(|entity_type| entity_type.name.0).collect())
}
