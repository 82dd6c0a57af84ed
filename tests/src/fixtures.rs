//! Files that earlier versions of casty have written. The programs that wrote them are in the same folders.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use flate2::read::GzDecoder;

fn path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures").join(name)
}

/// Unpacks a file, for example `"2d26a58/node-1.redb"`.
pub fn unpack(name: &str, to: &Path) {
    let packed = File::open(path(&format!("{name}.gz"))).expect("the file is in the repository");
    io::copy(&mut GzDecoder::new(packed), &mut File::create(to).expect("a new file")).expect("the file is unpacked");
}

/// Unpacks all files below a folder into another one.
pub fn unpack_folder(name: &str, to: &Path) {
    fs::create_dir_all(to).expect("a new folder");
    for entry in fs::read_dir(path(name)).expect("the folder is in the repository") {
        let entry = entry.expect("the folder can be read").file_name().into_string().expect("the name is text");
        match entry.strip_suffix(".gz") {
            Some(file) => unpack(&format!("{name}/{file}"), &to.join(file)),
            None => unpack_folder(&format!("{name}/{entry}"), &to.join(entry)),
        }
    }
}

/// Returns the content of a text file that is not packed.
pub fn text(name: &str) -> String {
    fs::read_to_string(path(name)).expect("the file is in the repository")
}
