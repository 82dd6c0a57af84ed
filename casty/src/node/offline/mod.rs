//! Works on the folders of stopped nodes, and on backups.

pub(super) mod inspection;
pub(super) mod recovery;
