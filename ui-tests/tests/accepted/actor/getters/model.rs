//! The types of the getters, in a file of their own.

pub use self::parts::{Colour as Tint, *};

#[casty::message]
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub enum Status {
    #[default]
    Open,
}

#[casty::message]
pub struct Strategy {
    pub rank: u8,
}

// No import with `*` gets these.
#[allow(dead_code)]
struct Private;
#[cfg(not(test))]
pub struct Absent;

mod parts {
    #[casty::message]
    pub struct Colour(pub u8);

    #[casty::message]
    pub struct Weight(pub u8);

    #[allow(dead_code)]
    pub(super) struct Near;
    #[allow(dead_code)]
    pub struct Hidden;
}

#[allow(dead_code, hidden_glob_reexports)]
enum Hidden {}
