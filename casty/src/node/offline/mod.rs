//! Works on the folders of stopped nodes, and on backups.

pub(crate) mod archive;
pub(super) mod inspection;
pub(super) mod recovery;
