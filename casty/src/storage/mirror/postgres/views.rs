//! The views of a program. The statement in `views.sql` compares them with those of the database.

use tokio_postgres::types::Type;
use tokio_postgres::{Client, Error};

use super::casts::{Cast, cast};
use super::names::{distinct, identifier, literal};
use super::tables::{RELATIONS, Tables};
use crate::storage::mirror::{Field, MapSchema, Source, TypeSchema, ValueKind};

/// The start of the comment by which casty knows its views. Databases have it, so the comments must stay as they are.
const MARK: &str = "Managed by casty.";

pub(super) struct Views {
    tables: Tables,
    views: Vec<View>,
}

struct View {
    name: String,
    /// It names the type and the map, so that a view whose name passes to other data does not pass its grants on.
    comment: String,
    columns: Vec<(String, Cast)>,
    /// The query after its `FROM`.
    rows: String,
    /// The tables that the query reads.
    tables: &'static [&'static str],
}

impl Views {
    pub(super) fn of(source: &Source) -> Self {
        let tables = Tables::of(source);
        // The types come first, so they keep their names.
        let mut views: Vec<_> = source.types.iter().map(|of_type| View::of_type(&tables.schema, of_type)).collect();
        for of_type in &source.types {
            views.extend(of_type.maps.iter().map(|map| View::of_map(&tables.schema, &of_type.name, map)));
        }
        let wanted: Vec<_> = views.iter().map(|view| view.name.as_str()).collect();
        let names = distinct(&wanted, &RELATIONS);
        for (view, name) in views.iter_mut().zip(names) {
            view.name = name;
        }
        Self { tables, views }
    }

    /// Returns the script that gives a database exactly these views. Without its first line, `psql` would report success after an error.
    pub(super) fn script(&self) -> String {
        let tables = self.tables.creation();
        let views = self.statement(true);
        // New queries wait behind a statement that waits for a long query, so that wait has a limit.
        format!(
            "\\set ON_ERROR_STOP on\nBEGIN ISOLATION LEVEL READ COMMITTED;\nSET LOCAL lock_timeout = '30s';\n{tables}{views}COMMIT;\n"
        )
    }

    /// Creates the views whose names are free. Returns a name that something else has, such as a table, or a view of renamed tables.
    pub(super) async fn add_missing(&self, client: &Client) -> Result<Option<String>, Error> {
        let schema = &self.tables.schema;
        let mut names = Vec::new();
        let mut tables = Vec::new();
        for view in &self.views {
            for table in view.tables {
                names.push(format!("{schema}.\"{}\"", view.name.replace('"', "\"\"")));
                tables.push(format!("{schema}.{table}"));
            }
        }
        let lacking = "SELECT to_regclass(name)::text FROM unnest($1, $2) AS wanted (name, source) WHERE NOT EXISTS (
            SELECT FROM pg_rewrite JOIN pg_depend ON classid = 'pg_rewrite'::regclass AND objid = pg_rewrite.oid
            WHERE ev_class = to_regclass(name) AND refobjid = to_regclass(source))";
        let mut occupants: Vec<Option<String>> = Vec::new();
        for row in client.query_typed(lacking, &[(&names, Type::TEXT_ARRAY), (&tables, Type::TEXT_ARRAY)]).await? {
            occupants.push(row.try_get(0)?);
        }
        if occupants.contains(&None) {
            // The session must not keep waiting after its call is dropped.
            client.batch_execute(&format!("SET LOCAL lock_timeout = '3s'; {}", self.statement(false))).await?;
        }
        Ok(occupants.into_iter().flatten().next())
    }

    fn statement(&self, replaces: bool) -> String {
        let views: Vec<_> = self.views.iter().map(View::to_sql).collect();
        format!(
            include_str!("views.sql"),
            schema_name = self.tables.schema_name,
            lock = self.tables.lock(),
            mark = literal(MARK),
            replaces = replaces,
            views = views.join(",\n"),
        )
    }
}

impl View {
    fn of_type(schema: &str, of_type: &TypeSchema) -> Self {
        let mut columns = vec![id("entity")];
        columns.extend(members("entity.fields", &of_type.fields, &["id"]));
        Self {
            name: of_type.name.clone(),
            comment: format!("{MARK} The entities of the type {}.", identifier(&of_type.name)),
            columns,
            tables: &["casty_entities"],
            rows: format!("{schema}.casty_entities AS entity WHERE entity.entity_type = {}", literal(&of_type.name)),
        }
    }

    fn of_map(schema: &str, entity_type: &str, map: &MapSchema) -> Self {
        let key = cast(&map.key, "entry.key::jsonb", "(entry.key::jsonb #>> '{}')");
        let mut columns = vec![id("entry"), ("key".to_owned(), key)];
        match &map.value {
            ValueKind::Struct(fields) => columns.extend(members("entry.value", fields, &["id", "key"])),
            kind => columns.push(("value".to_owned(), cast(kind, "entry.value", "(entry.value #>> '{}')"))),
        }
        let rows = format!(
            "{schema}.casty_entries AS entry JOIN {schema}.casty_entities AS entity USING (entity_type, id)
            WHERE entity_type = {} AND entry.map = (entity.maps -> {} -> 'id')::bigint",
            literal(entity_type),
            literal(&map.name),
        );
        let comment = format!("{MARK} The map {} of the type {}.", identifier(&map.name), identifier(entity_type));
        let tables = &["casty_entities", "casty_entries"];
        Self { name: format!("{entity_type}_{}", map.name), comment, columns, rows, tables }
    }

    /// Returns the view as a row of `VALUES`.
    fn to_sql(&self) -> String {
        let mut names = Vec::new();
        let mut types = Vec::new();
        let mut expressions = Vec::new();
        for (name, cast) in &self.columns {
            names.push(literal(name));
            types.push(literal(cast.sql_type));
            expressions.push(format!("\n            $sql${}$sql$", cast.expression));
        }
        format!(
            "        ({}, $sql${}$sql$,\n         ARRAY[{}],\n         ARRAY[{}]::regtype[],\n         ARRAY[{}],\n         $sql${}$sql$)",
            literal(&self.name),
            self.comment,
            names.join(", "),
            types.join(", "),
            expressions.join(","),
            self.rows,
        )
    }
}

fn id(table: &str) -> (String, Cast) {
    ("id".to_owned(), Cast { sql_type: "text", expression: format!("{table}.id") })
}

/// Returns a column for each member of a JSON object.
fn members(object: &str, fields: &[Field], reserved: &[&str]) -> Vec<(String, Cast)> {
    let wanted: Vec<_> = fields.iter().map(|field| field.name.as_str()).collect();
    let casts = fields.iter().map(|field| {
        let name = literal(&field.name);
        cast(&field.kind, &format!("({object} -> {name})"), &format!("({object} ->> {name})"))
    });
    distinct(&wanted, reserved).into_iter().zip(casts).collect()
}
