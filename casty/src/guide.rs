//! The guide: one page for each topic.
//!
//! [`overview`] is enough to write a service. For the details, read the pages in this order: [`actors`], [`entities`], [`durable`],
//! [`data`], [`flows`], [`live`], [`testing`], [`state`], [`deploys`], [`cluster`] and [`mirrors`]. If you know another actor
//! library, see [`switching`].

#[cfg(feature = "cluster")]
#[doc = include_str!("docs/overview.md")]
pub mod overview {}

#[doc = include_str!("docs/actors.md")]
pub mod actors {}

#[cfg(feature = "cluster")]
#[doc = include_str!("docs/switching.md")]
pub mod switching {}

#[cfg(feature = "cluster")]
#[doc = include_str!("docs/entities.md")]
pub mod entities {}

#[cfg(feature = "cluster")]
#[doc = include_str!("docs/durable.md")]
pub mod durable {}

#[cfg(feature = "cluster")]
#[doc = include_str!("docs/data.md")]
pub mod data {}

#[cfg(feature = "cluster")]
#[doc = include_str!("docs/flows.md")]
pub mod flows {}

#[cfg(feature = "cluster")]
#[doc = include_str!("docs/live.md")]
pub mod live {}

#[doc = include_str!("docs/testing.md")]
pub mod testing {}

#[doc = include_str!("docs/state.md")]
pub mod state {}

#[cfg(feature = "cluster")]
#[doc = include_str!("docs/deploys.md")]
pub mod deploys {}

#[cfg(feature = "cluster")]
#[doc = include_str!("docs/cluster.md")]
pub mod cluster {}

#[cfg(feature = "cluster")]
#[doc = include_str!("docs/mirrors.md")]
pub mod mirrors {}
