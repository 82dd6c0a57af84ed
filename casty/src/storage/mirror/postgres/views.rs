//! The views of a program. The query in `states.sql` compares them with those of the database, and `views.sql` changes these.

use std::collections::BTreeMap;

use tokio_postgres::Client;

use super::casts::{Cast, TimeFunction};
use super::columns::Column;
use super::failure::Failure;
use super::names::{distinct, identifier, literal};
use super::tables::{RELATIONS, Tables};
use crate::storage::mirror::{MapSchema, OutdatedViews, Source, TypeSchema};

/// The start of the comment by which casty knows its views. Databases have it, so the comments must stay as they are.
const MARK: &str = "Managed by casty.";

/// The stamp of a view that reads the column `casty_times`.
const READS_TIMES: &str = "times";

pub(super) struct Views {
    tables: Tables,
    views: Vec<View>,
}

struct View {
    name: String,
    /// It names the type and the map, so that a view whose name passes to other data does not pass its grants on.
    comment: String,
    columns: Vec<Column>,
    /// The name of the row that has the values, and its column with their members.
    row: (&'static str, &'static str),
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
            views.extend(of_type.maps.iter().map(|map| View::of_map(&tables.schema, of_type, map)));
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
        format!(
            "\\set ON_ERROR_STOP on\nBEGIN ISOLATION LEVEL READ COMMITTED;\nSET LOCAL lock_timeout = '30s';\n{tables}{views}COMMIT;\n"
        )
    }

    /// Creates the views whose names are free.
    pub(super) async fn add_missing(&self, client: &Client) -> Result<(), Failure> {
        // The session must not keep waiting after its call is dropped.
        Ok(client.batch_execute(&format!("SET LOCAL lock_timeout = '3s'; {}", self.statement(false))).await?)
    }

    /// Returns the state of each view, which `states.sql` names.
    pub(super) async fn compare(&self, client: &Client) -> Result<States, Failure> {
        // The sink forbids the joins that this query needs.
        client.batch_execute("SET LOCAL lock_timeout = '3s'; SET LOCAL enable_hashjoin = on").await?;
        let query = format!("WITH {} {}", self.wanted(), self.states());
        let mut states = BTreeMap::new();
        for row in client.query_typed(&query, &[]).await? {
            states.insert(row.try_get(0)?, row.try_get(1)?);
        }
        Ok(States(states))
    }

    fn statement(&self, replaces: bool) -> String {
        let mut functions = BTreeMap::new();
        for column in self.views.iter().flat_map(|view| &view.columns) {
            if let Some(TimeFunction { name, body: Cast { sql_type, expression } }) = TimeFunction::of(&column.kind) {
                functions.insert(name, format!("\n        ['{name}', '{sql_type}', $sql${expression}$sql$]"));
            }
        }
        format!(
            include_str!("views.sql"),
            schema_name = self.tables.schema_name,
            lock = self.tables.lock(),
            mark = literal(MARK),
            replaces = replaces,
            functions = functions.into_values().collect::<Vec<_>>().join(","),
            wanted = self.wanted(),
            states = self.states(),
        )
    }

    /// Returns the definition of the table `wanted`, which has a row for each view. One with times has two forms, of which the tables choose.
    fn wanted(&self) -> String {
        let mut rows = Vec::new();
        for view in &self.views {
            let forms = if view.columns.iter().any(Column::is_time) { &[Some(true), Some(false)][..] } else { &[None] };
            rows.extend(forms.iter().map(|reads_times| view.to_sql(&self.tables.schema, *reads_times)));
        }
        format!(
            "wanted AS (SELECT * FROM (VALUES\n{}\n    ) AS listed (name, reads_times, comment, tables, stamps, names, types, expressions, source)
    WHERE reads_times IS NULL OR reads_times = {})",
            rows.join(",\n"),
            self.tables.has_times(),
        )
    }

    fn states(&self) -> String {
        format!(include_str!("states.sql"), schema_name = self.tables.schema_name, mark = literal(MARK))
    }
}

/// The state of each view, by its name.
pub(super) struct States(BTreeMap<String, String>);

impl States {
    fn names(&self, states: &'static [&str]) -> impl Iterator<Item = String> {
        self.0.iter().filter(|(_, state)| states.contains(&state.as_str())).map(|(name, _)| name.clone())
    }

    pub(super) fn has_missing(&self) -> bool {
        self.names(&["missing"]).next().is_some()
    }

    /// Returns a name that something else has, such as a table, or a view of renamed tables.
    pub(super) fn stray(&self) -> Option<String> {
        self.names(&["stray"]).next()
    }

    pub(super) fn outdated(&self) -> OutdatedViews {
        OutdatedViews::new(self.names(&["wrong", "stray"]), self.names(&["lacking", "missing"]))
    }
}

impl View {
    fn of_type(schema: &str, of_type: &TypeSchema) -> Self {
        Self {
            name: of_type.name.clone(),
            comment: format!("{MARK} The entities of the type {}.", identifier(&of_type.name)),
            columns: Column::of_type(of_type),
            row: ("entity", "fields"),
            tables: &["casty_entities"],
            rows: format!("{schema}.casty_entities AS entity WHERE entity.entity_type = {}", literal(&of_type.name)),
        }
    }

    fn of_map(schema: &str, of_type: &TypeSchema, map: &MapSchema) -> Self {
        let entity_type = &of_type.name;
        let id = format!("(entity.maps -> {} -> 'id')::bigint", literal(&map.name));
        // For `=`, the planner would expect one entry of 200. It expects all for the first form. It expects a ninth for the second one,
        // with which the index passes the entries of other maps.
        let is_of_map = match of_type.maps.len() {
            1 => format!("CASE WHEN entry.map = {id} THEN 1 END IS NOT NULL"),
            _ => format!("entry.map BETWEEN {id} AND {id}"),
        };
        let rows = format!(
            "{schema}.casty_entries AS entry JOIN {schema}.casty_entities AS entity USING (entity_type, id)
            WHERE entity_type = {} AND {is_of_map}",
            literal(entity_type),
        );
        Self {
            name: format!("{entity_type}_{}", map.name),
            comment: format!("{MARK} The map {} of the type {}.", identifier(&map.name), identifier(entity_type)),
            columns: Column::of_map(map),
            row: ("entry", "value"),
            rows,
            tables: &["casty_entities", "casty_entries"],
        }
    }

    /// Returns the view as a row of `VALUES`.
    fn to_sql(&self, schema: &str, reads_times: Option<bool>) -> String {
        let mut names = vec![literal("id")];
        let mut types = vec![literal("text")];
        let mut expressions = vec![format!("$sql${}.id$sql$", self.row.0)];
        let mut stamps = vec!["id".to_owned()];
        for column in &self.columns {
            let cast = Cast::of(column, schema, self.row, reads_times == Some(true));
            names.push(literal(&column.name));
            types.push(literal(cast.sql_type));
            expressions.push(format!("\n            $sql${}$sql$", cast.expression));
            stamps.push(column.stamp());
        }
        if reads_times == Some(true) {
            stamps.push(READS_TIMES.to_owned());
        }

        // The stamps are a part of the query, so they are gone when anybody else replaces it.
        format!(
            "        ({}, {}::boolean, $sql${}$sql$, '{{{}}}'::text[], '{{{}}}'::text[],\n         ARRAY[{}],\n         ARRAY[{}]::regtype[],\n         \
             ARRAY[{}],\n         $sql${} AND 'casty: {}' IS NOT NULL$sql$)",
            literal(&self.name),
            reads_times.map_or("NULL".to_owned(), |reads| reads.to_string()),
            self.comment,
            self.tables.join(","),
            stamps.join(","),
            names.join(", "),
            types.join(", "),
            expressions.join(","),
            self.rows,
            stamps.join(" "),
        )
    }
}
