//! Warns of the types of an actor that casty cannot fully check, or whose values it may have to refuse. Refuses those that a flow cannot replay.

use std::collections::BTreeSet;

use super::EntityTypeError;
use crate::actor::registration::Registration;
use crate::base::{label, line};
use crate::cell::EntityType;
use crate::codec::{Format, Shape, Use};
use crate::ledger::{FlowOf, reminder_name};

/// Logs the warnings for an entity type. They do not prevent its start, because a program may never store or send such a value.
pub(crate) fn warn_of_types(entity_type: &str, actor: &Registration) {
    for (name, used, shape) in types_of(actor) {
        let format = Format::of(shape);
        let unknown = format.shape().schema().unknown_parts().join(", ");
        if let Some(why) = format.flaw(used) {
            tracing::warn!(
                target: "casty::entity::doubts",
                entity_type = %label(&entity_type),
                name = %label(&name),
                why = %line(&why),
                "a type has values that would not read back; they will be refused"
            );
        } else if used.is_stored() && !unknown.is_empty() {
            tracing::warn!(
                target: "casty::entity::doubts",
                entity_type = %label(&entity_type),
                name = %label(&name),
                parts = %line(&unknown),
                "parts of a stored type are unknown, so an edit of them is not noticed; raise the version of the state with each edit"
            );
        }
    }

    for flow in flows_of(actor) {
        warn_of_values(entity_type, flow);
    }
    warn_of_shared_names(entity_type, flows_of(actor));
}

/// Iterates over the persistent fields, the events, the messages and the replies of an actor.
fn types_of(actor: &Registration) -> impl Iterator<Item = (&'static str, Use, fn() -> Shape)> {
    let layout = actor.entity.and_then(EntityType::layout);
    let fields = layout
        .into_iter()
        .flat_map(|layout| layout.fields)
        .map(|field| (field.name, Use::Field(field.name), field.shape));
    let events = layout.and_then(|layout| layout.events).map(|events| ("events", Use::Event, events.shape));
    let messages =
        actor.messages.iter().flat_map(|it| [(it.name, Use::Message, it.shape), (it.name, Use::Reply, it.reply)]);
    fields.chain(events).chain(messages)
}

/// Returns the first field with `#[added]` that an actor stores or exchanges.
pub(crate) fn added_field_of(actor: &Registration) -> Option<String> {
    let of_steps = flows_of(actor).iter().flat_map(|flow| flow.formats()).map(|(_, format)| format);
    let mut formats = types_of(actor).map(|(.., shape)| Format::of(shape)).chain(of_steps);
    formats.find_map(|format| format.shape().schema().added_field())
}

fn flows_of(actor: &Registration) -> &'static [FlowOf] {
    actor.entity.or(actor.stateless).map_or(&[], EntityType::flows)
}

/// Warns of the steps and the outcome of a flow whose values may leave a run stuck.
fn warn_of_values(entity_type: &str, flow: &FlowOf) {
    let warn = |part: &str, format: &Format| {
        if let Some(why) = format.flaw(Use::Stored) {
            tracing::warn!(
                target: "casty::entity::doubts",
                entity_type = %label(&entity_type),
                flow = %label(&flow.method),
                part = %line(&part),
                why = %line(&why),
                "a flow has values that would not read back; a run that gets one will be stuck"
            );
        }
    };

    for (position, format) in flow.formats() {
        let step = flow.steps[position];
        // A message decides how its reply is encoded, so the type that handles it warns of that reply.
        if !matches!(step.split_once(' '), Some(("call" | "calls", _))) {
            warn(&format!("the step `{step}`"), format);
        }
    }
    if let Some(shape) = flow.outcome {
        warn("its outcome", Format::of(shape));
    }
}

/// Warns of each reminder name that stands for several `#[message(flow)]`s. Stored runs and calls of `forget` depend on
/// these names, so casty cannot choose others.
fn warn_of_shared_names(entity_type: &str, flows: &[FlowOf]) {
    let flows = flows.iter().filter(|flow| flow.rules.is_none());
    let mut names = BTreeSet::new();
    for flow in flows.clone() {
        names.insert(reminder_name(flow.name));
    }

    for name in names {
        // The versions of a flow have one wire name, and are meant to share their reminder.
        let mut sharing = BTreeSet::new();
        for flow in flows.clone().filter(|flow| reminder_name(flow.name) == name || flow.method == name) {
            sharing.insert(flow.name.to_owned());
        }
        if sharing.len() > 1 {
            tracing::warn!(
                target: "casty::entity::doubts",
                entity_type = %label(&entity_type),
                name = %label(&name),
                flows = %line(&Vec::from_iter(sharing).join(", ")),
                "flows share a reminder name, so a run of one may keep another from starting, and `forget` may stop \
                 the wrong one; start them with `ctx.remind` under different names, or move one to `#[flow]`"
            );
        }
    }
}

/// Fails if a `#[flow]` has a hash table in an argument or in the value of a step. Its replays would see the entries in other orders.
pub(crate) fn check_flows(entity_type: &str, actor: &Registration) -> Result<(), EntityTypeError> {
    for flow in flows_of(actor).iter().filter(|flow| flow.rules.is_some()) {
        let message = actor.messages.iter().filter(|message| message.tag == flow.tag);
        let arguments = message.map(|message| ("its arguments".to_owned(), Format::of(message.shape)));
        let values =
            flow.formats().into_iter().map(|(step, format)| (format!("the step `{}`", flow.steps[step]), format));
        for (part, format) in arguments.chain(values) {
            if let Some(place) = format.hash_table() {
                let place = format!("{place} of {part}");
                return Err(EntityTypeError::HashTable {
                    name: entity_type.to_owned(),
                    flow: flow.method.to_owned(),
                    place,
                });
            }
        }
    }
    Ok(())
}
