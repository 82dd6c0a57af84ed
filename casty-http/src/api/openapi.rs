//! Describes the routes in OpenAPI 3.1.

use std::collections::BTreeSet;

use casty::data::Cursor;
use casty::durable::RunId;
use http::Method;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use schemars::generate::SchemaSettings;
use schemars::transform::{ReplaceBoolSchemas, Transform};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde_json::{Map, Value, json};

use super::events::EVENT_STREAM;
use super::find::Paging;
use super::follow::LAST_EVENT_ID;
use super::key::IDEMPOTENCY_KEY_BYTES_MAX;
use super::route::{Action, Form, Route};
use super::runs::{CAUSES, Flow, Verb, WAIT_MAX};
use super::{Config, PATH_ID_BYTES_MAX};
use crate::problem::PROBLEM_JSON;

/// The bytes that are escaped in a part of a path.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// The start of a reference to a named schema.
const SCHEMAS: &str = "#/components/schemas/";

/// The start of a reference to a written schema, until its name is known.
const WRITTEN: &str = "#/written/";

/// The name of the schema of a problem. No Rust type has a dot in its name.
const PROBLEM: &str = "casty.Problem";

/// Returns the document.
pub(super) fn document(config: &Config) -> Value {
    let mut schemas = Generators::new();
    let (mut paths, mut ids) = (json!({}), BTreeSet::new());
    for route in config.routes.values().flatten() {
        let [entity_type, name] = [&route.entity_type, &route.name].map(|part| utf8_percent_encode(part, ESCAPED));
        let method = route.method().as_str().to_lowercase();
        let mut id = format!("{}_{}", route.entity_type, route.name);
        match route.action {
            Action::Flow(Verb::Read, _) => id += "_read",
            Action::Flow(Verb::Cancel, _) => id += "_cancel",
            _ => {}
        }
        while !ids.insert(id.clone()) {
            id = format!("{id}_{method}");
        }
        let run = if route.has_run() { "/{run}" } else { "" };
        paths[format!("/{entity_type}/{{id}}/{name}{run}")][method] = operation(route, &id, &mut schemas);
    }
    let mut document = json!({
        "openapi": "3.1.0",
        "info": { "title": config.title, "version": config.version },
        // The paths are relative to this document, because a router can nest the service.
        "servers": [{ "url": "." }],
        "paths": paths,
    });
    schemas.finish(&mut document);
    if let Some(security) = config.auth.security() {
        document["components"]["securitySchemes"] = json!({ "token": { "type": "http", "scheme": "bearer" } });
        document["security"] = security;
    }
    document
}

fn operation(route: &Route, id: &str, schemas: &mut Generators) -> Value {
    let mut message = plain((route.schemas.message)(&mut schemas.reader));
    let mut about_id = format!("The id of the entity, of at most {PATH_ID_BYTES_MAX} bytes.");
    let mut id_schema = json!({ "type": "string", "minLength": 1, "maxLength": PATH_ID_BYTES_MAX });
    if let Action::Find(find) = &route.action {
        about_id = "The value that is looked up.".to_owned();
        let value = without_null(plain(find.value.schema(&mut schemas.reader)));
        if value != json!({ "type": "string" }) && value != json!({ "type": ["string"] }) {
            id_schema = value;
        }
    }
    let mut parameters =
        vec![json!({ "name": "id", "in": "path", "required": true, "description": about_id, "schema": id_schema })];
    let mut operation =
        json!({ "operationId": id, "tags": [route.entity_type], "responses": responses(route, schemas) });
    for (keyword, field) in [("title", "summary"), ("description", "description")] {
        if let Some(text) = message.as_object_mut().and_then(|message| message.remove(keyword)) {
            operation[field] = text;
        }
    }
    match (route.method(), route.form) {
        (Method::POST, Form::Empty(_)) => {
            // Without a body, generated clients would send no content type.
            operation["requestBody"] = request_body(json!({ "type": ["object", "null"] }));
        }
        (Method::POST, _) => operation["requestBody"] = request_body(message),
        _ => {
            // The message may wrap the struct that has its fields.
            let wrapped = message["$ref"]
                .as_str()
                .and_then(|target| schemas.reader.definitions().get(target.strip_prefix(SCHEMAS)?));
            parameters.extend(query(wrapped.unwrap_or(&message)));
        }
    }
    if let Action::Find(find) = &route.action {
        // A document must not have a parameter twice.
        parameters.retain(|parameter| !find.shared.iter().any(|name| parameter["name"] == *name));
        parameters.extend(query(&plain(Paging::json_schema(&mut schemas.reader))));
    }
    if let Action::Follow(_) = route.action {
        let schema = Cursor::json_schema(&mut schemas.reader);
        for (name, place, about) in [
            ("from", "query", "The id of the last event that the caller has, or the first key that it wants."),
            (LAST_EVENT_ID, "header", "Overrides `from`. A browser sends it when it reconnects."),
        ] {
            parameters
                .push(json!({ "name": name, "in": place, "required": false, "description": about, "schema": schema }));
        }
    }
    if route.has_run() {
        let schema = run_id_schema();
        parameters.push(json!({ "name": "run", "in": "path", "required": true, "description": "The id of the run.", "schema": schema }));
    }
    if let Action::Flow(verb, _) = route.action {
        let about = format!(
            "With `wait=SECONDS`, the response waits for the end of the run, for up to {} seconds.",
            WAIT_MAX.as_secs()
        );
        parameters.push(json!({ "name": "Prefer", "in": "header", "required": false, "description": about, "schema": { "type": "string" } }));
        match verb {
            Verb::Begin => {}
            Verb::Read => operation["summary"] = "Reads a run.".into(),
            Verb::Cancel => {
                operation["summary"] = "Cancels a run. Only its outcome says whether that has come in time.".into()
            }
        }
    }
    if route.is_write && !route.is_in_database {
        parameters.push(json!({
            "name": "Idempotency-Key",
            "in": "header",
            "required": route.requires_key,
            "description": "For 24 hours, a repetition with this key changes nothing, and gets the first reply.",
            "schema": { "type": "string", "pattern": "^[!-~]+$", "minLength": 1, "maxLength": IDEMPOTENCY_KEY_BYTES_MAX },
        }));
    }
    operation["parameters"] = parameters.into();
    operation
}

/// Returns a schema with `{}` in place of each `true`, which some generators refuse.
fn plain(mut schema: Schema) -> Value {
    without_booleans().transform(&mut schema);
    schema.to_value()
}

fn without_booleans() -> ReplaceBoolSchemas {
    let mut transform = ReplaceBoolSchemas::default();
    transform.skip_additional_properties = true;
    transform
}

fn request_body(schema: Value) -> Value {
    json!({ "required": true, "content": { "application/json": { "schema": schema } } })
}

/// Returns a parameter for each field of a message.
fn query(message: &Value) -> impl Iterator<Item = Value> {
    message["properties"].as_object().into_iter().flatten().map(|(name, schema)| {
        let is_required =
            message["required"].as_array().is_some_and(|required| required.iter().any(|field| field == name));
        let schema = without_null(schema.clone());
        json!({ "name": name, "in": "query", "required": is_required, "schema": schema })
    })
}

/// Returns the schema of a parameter. A query and a path cannot spell `null`.
fn without_null(mut schema: Value) -> Value {
    if let Some(Value::Array(types)) = schema.get_mut("type") {
        types.retain(|name| name != "null");
    }
    if let Some(Value::Array(choices)) = schema.get_mut("anyOf") {
        choices.retain(|choice| choice["type"] != "null");
    }
    if let Some(keywords) = schema.as_object_mut() {
        keywords.retain(|keyword, value| keyword != "default" || !value.is_null());
    }
    if let Some(Value::Array(values)) = schema.get_mut("enum") {
        values.retain(|value| !value.is_null());
    }
    schema
}

fn responses(route: &Route, schemas: &mut Generators) -> Value {
    let response = |about: &str, media_type: &str, schema: &Value| json!({ "description": about, "content": { media_type: { "schema": schema } } });
    let reply = plain((route.schemas.reply)(&mut schemas.writer));
    let problem = json!({ "$ref": format!("{SCHEMAS}{PROBLEM}") });
    let mut responses = json!({ "default": response("A problem.", PROBLEM_JSON, &problem) });
    if let Action::Subscribe(_) = route.action {
        let about = "Server-sent events. The data of an event is the whole reply as JSON, or a problem if the event has that name.";
        responses["200"] = response(about, EVENT_STREAM, &json!({ "type": "string", "x-event-data": reply }));
        return responses;
    }
    if let Action::Follow(_) = route.action {
        let about = "Server-sent events. The data of an unnamed event is the next entry as `[key, value]`. `gap` says that \
            entries have expired, `reset` that the map starts over, and `problem` that a read has failed.";
        responses["200"] = response(about, EVENT_STREAM, &json!({ "type": "string", "x-event-data": reply }));
        return responses;
    }
    if let Action::Flow(_, flow) = &route.action {
        responses["200"] = response("The run.", "application/json", &run_schema(&**flow, schemas));
        return responses;
    }
    responses["200"] = response("The reply of the handler.", "application/json", &reply);
    if let Action::Find(..) = route.action {
        responses["200"] =
            response("A page of the entities, with their replies.", "application/json", &page_schema(&reply));
    }
    if let Some((_, error)) = route.schemas.error {
        let schema = json!({ "allOf": [problem, { "type": "object", "properties": { "error": plain(error(&mut schemas.writer)) } }] });
        let status = if route.error_status.is_some() { "default" } else { "422" };
        responses[status] =
            response("A problem. If the handler returned an error, it is in `error`.", PROBLEM_JSON, &schema);
    }
    responses
}

/// Creates the schemas of a document. What serde reads can differ from what it writes: a field with a default is always written.
struct Generators {
    reader: SchemaGenerator,
    writer: SchemaGenerator,
}

impl Generators {
    fn new() -> Self {
        let at = |path: &'static str| {
            SchemaSettings::draft2020_12()
                .with(|settings| settings.definitions_path = path.into())
                .with_transform(without_booleans())
        };
        Self {
            reader: at(SCHEMAS).for_deserialize().into_generator(),
            writer: at(WRITTEN).for_serialize().into_generator(),
        }
    }

    /// Adds the named schemas to a document. A type whose two schemas differ gets a second name for the written one.
    fn finish(mut self, document: &mut Value) {
        let (mut schemas, written) = (self.reader.take_definitions(true), self.writer.take_definitions(true));
        let mut differing = BTreeSet::new();
        // A type also differs if it contains one that does.
        while let Some((name, _)) = written.iter().find(|(name, schema)| {
            let mut schema = (*schema).clone();
            visit(&mut schema, &|object| resolve(object, &differing));
            !differing.contains(name.as_str()) && schemas.get(*name).is_some_and(|read| *read != schema)
        }) {
            differing.insert(name.as_str());
        }
        schemas.extend(written.iter().map(|(name, schema)| (written_name(name, &differing), schema.clone())));
        schemas.values_mut().for_each(join_unit_variants);
        name_variants(&mut schemas);
        schemas.insert(PROBLEM.to_owned(), problem_schema());
        document["components"]["schemas"] = schemas.into();
        visit(document, &|object| resolve(object, &differing));
        visit(document, &bound_integer);
        visit(document, &restate_keys);
    }
}

/// Makes one list of the variants without fields. schemars gives each documented one a `const`, and a generated Python client
/// refuses all variants after the first `const`.
fn join_unit_variants(schema: &mut Value) {
    let Some(Value::Array(variants)) = schema.get_mut("oneOf") else { return };
    let is_unit = |variant: &mut Value| {
        variant["type"] == "string" && (variant["const"].is_string() || variant["enum"].is_array())
    };
    let units: Vec<_> = variants.extract_if(.., is_unit).collect();
    let mut names = Vec::new();
    let mut lines = Vec::new();
    for unit in &units {
        names.extend(unit.get("const").into_iter().chain(unit["enum"].as_array().into_iter().flatten()));
        if let Some((name, about)) = unit["const"].as_str().zip(unit["description"].as_str()) {
            lines.push(format!("- `{name}`: {about}"));
        }
    }
    if names.is_empty() {
        return;
    }
    let mut joined = json!({ "type": "string", "enum": names });
    if !lines.is_empty() {
        joined["description"] = lines.join("\n").into();
    }
    if !variants.is_empty() {
        variants.insert(0, joined);
        return;
    }
    if let Some(about) = schema["description"].as_str() {
        joined["description"] = format!("{about}\n\n{}", lines.join("\n")).trim_end().into();
    }
    *schema = joined;
}

/// Gives each variant with fields a schema of its own, such as `Payment.Card`. Generators fail on an inline variant that has inline fields,
/// or that contains its own enum.
fn name_variants(schemas: &mut Map<String, Value>) {
    let mut taken: BTreeSet<String> = schemas.keys().cloned().collect();
    let mut named = Map::new();
    for (enum_name, schema) in schemas.iter_mut() {
        let keyword = if schema.get("oneOf").is_some() { "oneOf" } else { "anyOf" };
        let Some(Value::Array(variants)) = schema.get_mut(keyword) else { continue };
        for (place, variant) in variants.iter_mut().enumerate() {
            let Some(fields) = variant["properties"].as_object() else { continue };
            // The name of a variant is the value of its tag, or else its only field.
            let tag = fields.values().find_map(|field| field["const"].as_str());
            let only_field = fields.keys().next().filter(|_| fields.len() == 1).map(String::as_str);
            let is_plain = |name: &&str| name.chars().all(|char| char.is_ascii_alphanumeric() || "-_".contains(char));
            let own = tag.or(only_field).filter(is_plain).map_or_else(|| place.to_string(), str::to_owned);
            let mut name = format!("{enum_name}.{own}");
            while !taken.insert(name.clone()) {
                name = format!("{name}.{place}");
            }
            let reference = json!({ "$ref": format!("{SCHEMAS}{name}") });
            named.insert(name, std::mem::replace(variant, reference));
        }
    }
    schemas.append(&mut named);
}

fn written_name(name: &str, differing: &BTreeSet<&str>) -> String {
    if differing.contains(name) { format!("{name}.Reply") } else { name.to_owned() }
}

/// Points a reference to a written schema at its place in the document.
fn resolve(object: &mut Map<String, Value>, differing: &BTreeSet<&str>) {
    if let Some(Value::String(target)) = object.get_mut("$ref")
        && let Some(name) = target.strip_prefix(WRITTEN)
    {
        *target = format!("{SCHEMAS}{}", written_name(name, differing));
    }
}

/// Adds the bounds of a large integer type, which schemars only names.
fn bound_integer(object: &mut Map<String, Value>) {
    let (minimum, maximum) = match object.get("format").and_then(Value::as_str) {
        Some("int32") => (i32::MIN.into(), i32::MAX.unsigned_abs().into()),
        Some("uint32") => (0, u32::MAX.into()),
        Some("int64" | "int") => (i64::MIN, i64::MAX.unsigned_abs()),
        Some("uint64" | "uint") => (0, u64::MAX),
        _ => return,
    };
    object.entry("minimum").or_insert(minimum.into());
    object.entry("maximum").or_insert(maximum.into());
}

/// Describes a map with numbers as keys without `patternProperties`, with which generated clients drop all its entries.
fn restate_keys(object: &mut Map<String, Value>) {
    let Some(Value::Object(patterns)) = object.get("patternProperties") else { return };
    let Some((pattern, values)) = patterns.iter().next().map(|(pattern, values)| (pattern.clone(), values.clone()))
    else {
        return;
    };
    if patterns.len() == 1
        && object.get("additionalProperties") == Some(&Value::Bool(false))
        && !object.contains_key("properties")
    {
        object.remove("patternProperties");
        object.insert("propertyNames".to_owned(), json!({ "pattern": pattern }));
        object.insert("additionalProperties".to_owned(), values);
    }
}

/// Calls `change` for each object in a value.
fn visit(value: &mut Value, change: &dyn Fn(&mut Map<String, Value>)) {
    match value {
        Value::Object(object) => {
            change(object);
            object.values_mut().for_each(|value| visit(value, change));
        }
        Value::Array(items) => items.iter_mut().for_each(|value| visit(value, change)),
        _ => {}
    }
}

fn page_schema(reply: &Value) -> Value {
    let item = json!({ "type": "object", "required": ["id", "reply"], "properties": { "id": { "type": "string" }, "reply": reply } });
    json!({
        "type": "object",
        "required": ["items", "next"],
        "properties": {
            "items": { "type": "array", "items": item },
            "next": { "description": "The `after` of the next page. The last page has none.", "type": ["string", "null"] },
        },
    })
}

fn run_id_schema() -> Value {
    RunId::<()>::json_schema(&mut SchemaGenerator::default()).into()
}

fn run_schema(flow: &dyn Flow, schemas: &mut Generators) -> Value {
    let mut properties = json!({
        "run": run_id_schema(),
        "state": { "type": "string", "enum": ["running", "succeeded", "failed", "cancelled"] },
        "cause": { "description": "Why it was cancelled.", "type": "string", "enum": CAUSES },
        "left": { "description": "How many effects a cancelled run has not undone.", "type": "integer", "minimum": 0 },
    });
    if let Some([value, error]) = flow.schemas() {
        properties["value"] = plain(value(&mut schemas.writer));
        properties["error"] = plain(error(&mut schemas.writer));
    }
    json!({ "type": "object", "required": ["run", "state"], "properties": properties })
}

fn problem_schema() -> Value {
    json!({
        "description": "Problem details (RFC 9457).",
        "type": "object",
        "required": ["type", "title", "status", "detail", "applied"],
        "properties": {
            "type": { "description": "The kind of the problem, as a link to its description.", "type": "string", "format": "uri" },
            "title": { "type": "string" },
            "status": { "type": "integer" },
            "detail": { "type": "string" },
            "applied": { "description": "Whether the entity has applied the request.", "type": "string", "enum": ["yes", "no", "unknown"] },
        },
    })
}
