//! The network of a node that is alone.

use std::future::{pending, ready};
use std::io;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use crate::net::{Listener, Net, Stream};

/// A network without other hosts. It is also its own listener.
pub(super) struct EmptyNet;

impl EmptyNet {
    pub(super) const ADDRESS: &str = "test-cluster:1";
}

impl Net for EmptyNet {
    fn bind<'a>(&'a self, _: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        ready(Ok(Box::new(Self) as Box<dyn Listener>)).boxed()
    }

    fn connect<'a>(&'a self, _: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Stream>>> {
        ready(Err(io::ErrorKind::NetworkUnreachable.into())).boxed()
    }
}

impl Listener for EmptyNet {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<(Box<dyn Stream>, String)>> {
        pending().boxed()
    }

    fn port(&self) -> io::Result<u16> {
        Ok(1)
    }
}
