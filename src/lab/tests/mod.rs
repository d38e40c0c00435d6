//! Checks `docs/reference/lab.md` against the code, and generates its tables.

mod reference;
mod schema_tables;
