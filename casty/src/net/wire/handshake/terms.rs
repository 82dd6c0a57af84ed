//! The agreement of two nodes on a version and on features.

use std::fmt;

use super::Preface;
use crate::base::Level;
use crate::net::wire::HandshakeError;

/// The range of protocol versions that a node speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Versions {
    /// The newest version.
    pub(crate) newest: u16,
    /// The oldest version.
    pub(crate) oldest: u16,
}

impl Versions {
    /// The versions of this release. Every change of the messages after the preface increases `newest` by one. `oldest`
    /// follows one release later, so that a rolling restart from one release to the next works.
    pub(crate) const CURRENT: Self = Self { newest: 1, oldest: 1 };
}

impl fmt::Display for Versions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.newest == self.oldest {
            true => write!(f, "{}", self.newest),
            false => write!(f, "{} to {}", self.oldest, self.newest),
        }
    }
}

/// A set of features, one bit each.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Features(pub(crate) u64);

impl Features {
    /// Nodes prove that they know a shared secret.
    pub(crate) const SECRET: Self = Self(1);
    /// A node can decompress LZ4 frames.
    pub(crate) const LZ4: Self = Self(2);

    /// A node names its cluster after its [`Hello`](crate::net::wire::Hello).
    pub(crate) const CLUSTER_ID: Self = Self(1 << 34);

    /// The bits of the levels. A node sets the bit of each level that it can read, from level 0 on. Release 0.1.0 sets none.
    const LEVELS: std::ops::Range<u32> = 2..34;

    /// The bits of the levels to which a node lets its cluster rise, from level 1 on. Releases before level 2 set none.
    const ALLOWED: std::ops::Range<u32> = 35..48;

    const NAMES: [(Self, &str); 2] = [(Self::SECRET, "a shared secret"), (Self::LZ4, "lz4")];

    /// Returns the bits of the [levels](crate::base::Level) up to this one.
    pub(crate) const fn levels(newest: u16) -> Self {
        let bits = if newest < Self::LEVELS.end as u16 - Self::LEVELS.start as u16 { newest as u32 + 1 } else { 32 };
        Self(((1 << bits) - 1) << Self::LEVELS.start)
    }

    /// Returns the newest level that a node can read. `None` if its release has no levels.
    pub(crate) fn level(self) -> Option<u16> {
        let bits = (self.0 >> Self::LEVELS.start) as u32;
        bits.trailing_ones().checked_sub(1).map(|level| level as u16)
    }

    /// Returns the bits of a node that lets its cluster rise to this level.
    pub(crate) fn allowing(level: u16) -> Self {
        let bits = u32::from(level).min(Self::ALLOWED.end - Self::ALLOWED.start);
        Self(((1 << bits) - 1) << Self::ALLOWED.start)
    }

    /// Returns the highest level that a node can read and allows. `None` if its release has no levels.
    pub(crate) fn allowed_level(self) -> Option<u16> {
        let newest = self.level()?;
        if newest < 2 {
            // Such a node does not name its limit. It refuses to prepare for a higher level.
            return Some(newest);
        }
        let allowed = (self.0 >> Self::ALLOWED.start).trailing_ones();
        Some(newest.min(allowed as u16))
    }

    /// Returns the union of both sets.
    #[must_use]
    pub(crate) const fn with(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// Returns the intersection of both sets.
    #[must_use]
    pub(crate) const fn common(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    /// Returns whether this set contains all of `other`.
    pub(crate) const fn contains(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }
}

impl fmt::Display for Features {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let known = Self::NAMES.iter().filter(|(feature, _)| self.contains(*feature));
        let mut names: Vec<String> = known.map(|(_, name)| (*name).to_owned()).collect();
        let nameless = Self::NAMES.iter().fold(self.0, |rest, (feature, _)| rest & !feature.0);
        // No node requires a level or a cluster of its peers, so these are left out.
        let is_level = |bit: &u32| Self::LEVELS.contains(bit) || Self::ALLOWED.contains(bit);
        let others = (0..u64::BITS).filter(|bit| !is_level(bit) && Self(1 << bit) != Self::CLUSTER_ID);
        names.extend(others.filter(|bit| nameless >> bit & 1 == 1).map(|bit| format!("feature {bit}")));
        match names.is_empty() {
            true => f.write_str("nothing"),
            false => f.write_str(&names.join(" and ")),
        }
    }
}

/// The agreement of two nodes. Both sides compute the same one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Terms {
    /// The version of all messages after the prefaces.
    pub(crate) version: u16,
    /// The features that both nodes support.
    pub(crate) features: Features,
}

/// The reason why two nodes cannot agree, from the point of view of one of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mismatch {
    Version { ours: Versions, theirs: Versions },
    Codec { ours: u8, theirs: u8 },
    Feature { needed: Features, offered: Features, by_us: bool },
}

impl Terms {
    /// Returns whether both sides confirm marks, and put the pieces of large frames together.
    pub(crate) fn has_window(self) -> bool {
        self.features.level().is_some_and(|level| level >= Level::SEND_WINDOWS)
    }

    /// Compares two prefaces. Both sides get the same terms, or both get a mismatch.
    pub(crate) fn agree(ours: &Preface, theirs: &Preface) -> Result<Self, Mismatch> {
        let version = ours.versions.newest.min(theirs.versions.newest);
        if version < ours.versions.oldest || version < theirs.versions.oldest {
            return Err(Mismatch::Version { ours: ours.versions, theirs: theirs.versions });
        }
        if ours.codec != theirs.codec {
            return Err(Mismatch::Codec { ours: ours.codec, theirs: theirs.codec });
        }
        for (needs, offers, by_us) in [(ours.needs, theirs.offers, true), (theirs.needs, ours.offers, false)] {
            if !offers.contains(needs) {
                return Err(Mismatch::Feature { needed: needs, offered: offers, by_us });
            }
        }
        Ok(Self { version, features: ours.offers.common(theirs.offers) })
    }
}

impl From<Mismatch> for HandshakeError {
    fn from(mismatch: Mismatch) -> Self {
        match mismatch {
            Mismatch::Version { ours, theirs } => Self::Version { ours, theirs },
            Mismatch::Codec { ours, theirs } => Self::Codec { ours, theirs },
            Mismatch::Feature { needed, offered, by_us: true } => Self::TheyLack { needed, offered },
            Mismatch::Feature { needed, offered, by_us: false } => Self::WeLack { needed, offered },
        }
    }
}
