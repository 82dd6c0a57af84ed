//! Works on the folders of stopped nodes, and on backups.

pub(crate) mod archive;
pub(crate) mod inspection;
pub(crate) mod manifest;
pub(crate) mod recovery;
