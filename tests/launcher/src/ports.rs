//! Finds ports for servers whose addresses must be known before they start.

use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, TcpListener};
use std::process;
use std::sync::atomic::{AtomicU64, Ordering};

// This range is below the ephemeral ports, so an outgoing connection cannot take the port of a stopped server.
const FIRST_PORT: u16 = 20_000;
const PORT_COUNT: u64 = 12_000;

/// Returns ports that are free on `host`, and that this process has not been given before.
///
/// # Errors
///
/// Fails if `host` is not a local address, or if no port is left.
pub fn free_ports<const N: usize>(host: Ipv4Addr) -> io::Result<[u16; N]> {
    let mut ports = [0; N];
    for port in &mut ports {
        *port = free_port(host)?;
    }
    Ok(ports)
}

fn free_port(host: Ipv4Addr) -> io::Result<u16> {
    static TRIED: AtomicU64 = AtomicU64::new(0);
    // Programs that run at the same time have similar ids, and should search in different places.
    let offset = 211 * u64::from(process::id());

    loop {
        let tried = TRIED.fetch_add(1, Ordering::Relaxed);
        if tried >= PORT_COUNT {
            return Err(ErrorKind::AddrInUse.into());
        }

        let port = FIRST_PORT + ((offset + tried) % PORT_COUNT) as u16;
        match TcpListener::bind((host, port)) {
            Ok(_) => return Ok(port),
            Err(error) if error.kind() == ErrorKind::AddrInUse => {}
            Err(error) => return Err(error),
        }
    }
}
