//! Finds which JSON the values of a type have, for the columns of a mirror.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::storage::mirror::ValueKind;

pub(super) fn of<T: Serialize + DeserializeOwned>() -> ValueKind {
    let _ = size_of::<T>();
    ValueKind::Json
}
