//! Writes [backups](backup) and the [archive], and reads both [offline].

pub(crate) mod archive;
pub(crate) mod backup;
pub(crate) mod offline;
