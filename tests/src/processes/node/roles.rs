//! The roles that the node program can play instead of a node.

use std::net::Ipv4Addr;

use casty::base::BoxError;
use clap::Parser;

use super::caller::{call_casty, call_etcd};
use super::life::prepare_process;
use super::name_server::serve_names;

/// A process beside the cluster. The first argument of the program names it.
#[derive(Debug, Parser)]
pub(super) enum SideRole {
    /// Writes to logbooks through a client of casty.
    CallCasty { seeds: Vec<String> },
    /// Writes to logbooks in etcd.
    CallEtcd { members: Vec<String> },
    /// Resolves names. Each record is written as NAME=ADDRESS.
    ServeNames { address: Ipv4Addr, records: Vec<String> },
}

impl SideRole {
    pub(super) async fn play(self) -> Result<(), BoxError> {
        prepare_process()?;
        match self {
            Self::CallCasty { seeds } => call_casty(seeds).await?,
            Self::CallEtcd { members } => call_etcd(members).await,
            Self::ServeNames { address, records } => serve_names(address, &records).await?,
        }
        Ok(())
    }
}
