//! Checks the paths in settings. No shell reads them, so quotes, `~` and comments would become parts of a name.

use std::path::Path;

use super::file::read_bytes;
use super::reading::Reading;

/// Refuses a folder that the node would create under a name that nobody has meant.
pub(super) fn check_folder(reading: &mut Reading<'_>, key: &str, folder: &Path) {
    if folder.as_os_str().is_empty() {
        return reading.refuse(key, "cannot use an empty path; name a folder, or remove the key");
    }
    let Some(mistake) = mistake(folder) else { return };
    // An earlier release has taken the path as it is, and the data must stay in use.
    if folder.read_dir().is_ok_and(|mut entries| entries.next().is_some()) {
        reading.warn(
            key,
            format!(
                "using the folder because it has data, but {mistake}, and move the data there while the node is stopped"
            ),
        );
    } else {
        reading.refuse(key, format!("cannot use the folder: {mistake}"));
    }
}

/// Refuses the address of an archive that has what only a shell would remove.
pub(super) fn check_archive(reading: &mut Reading<'_>, address: &Path) {
    if let Some(mistake) = mistake_in_text(address) {
        reading.refuse("archive", format!("cannot use the archive: {mistake}"));
    }
    // An address may have a password by mistake.
    if address.to_string_lossy().contains(['@', '?']) {
        reading.hide("archive");
    }
}

/// Reads the file that `key` names. If that fails, the path is never shown, because it may be a secret or a private key by mistake.
pub(super) fn read_file(reading: &mut Reading<'_>, key: &str, path: &Path) -> Option<Vec<u8>> {
    let read = read_bytes(path);
    if let Err(error) = &read {
        let hint = mistake(path).map(|mistake| format!("; {mistake}")).unwrap_or_default();
        reading.refuse(key, format!("cannot read the file: {error}{hint}"));
        reading.hide(key);
    }
    read.ok()
}

fn mistake(path: &Path) -> Option<&'static str> {
    mistake_in_text(path).or_else(|| super::parse::mistake_in_place(path))
}

fn mistake_in_text(path: &Path) -> Option<&'static str> {
    let text = path.to_str()?;
    if text.trim() != text {
        Some("its path begins or ends with a space; remove that")
    } else if text.starts_with(['"', '\'', '`', '“', '„', '‘']) || text.ends_with(['"', '”', '“']) {
        Some("its path has quotes; remove them")
    } else if text.starts_with(['~', '$']) {
        Some("its path begins with `~` or `$`, which only a shell replaces; write the whole path")
    } else if text.contains(" #") || text.contains("\t#") {
        Some("its path has a comment; move that to a line of its own")
    } else {
        None
    }
}
