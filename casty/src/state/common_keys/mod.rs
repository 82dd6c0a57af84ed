//! The [sort keys](super::sort_key) of bytes, addresses, and the types of common crates. Their bytes and descriptions never change.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use super::{AsKey, Prefixed, SortKey};

/// Stores a type as another key that has the same order. The two functions convert to that key, and back.
macro_rules! stored_as {
    ($type:ty, $description:literal, $stored:ty, $write:expr, $read:expr) => {
        impl $crate::state::SortKey for $type {
            fn __describe() -> String {
                $description.to_owned()
            }

            fn __write(&self, out: &mut Vec<u8>) {
                let write: fn(Self) -> $stored = $write;
                write(*self).__write(out);
            }

            fn __read(bytes: &mut &[u8]) -> Option<Self> {
                let read: fn($stored) -> Option<Self> = $read;
                read(<$stored>::__read(bytes)?)
            }
        }
    };
}

#[cfg(feature = "chrono")]
mod chrono;
#[cfg(feature = "rust_decimal")]
mod decimal;
#[cfg(feature = "jiff")]
mod jiff;
#[cfg(feature = "time")]
mod time;

#[cfg(feature = "uuid")]
stored_as!(uuid::Uuid, "Uuid", [u8; 16], Self::into_bytes, |bytes| Some(Self::from_bytes(bytes)));
stored_as!(Ipv4Addr, "Ipv4Addr", [u8; 4], |address| address.octets(), |octets| Some(octets.into()));
stored_as!(Ipv6Addr, "Ipv6Addr", [u8; 16], |address| address.octets(), |octets| Some(octets.into()));

impl SortKey for IpAddr {
    fn __describe() -> String {
        "IpAddr".to_owned()
    }

    fn __write(&self, out: &mut Vec<u8>) {
        self.is_ipv6().__write(out);
        match self {
            Self::V4(address) => address.__write(out),
            Self::V6(address) => address.__write(out),
        }
    }

    fn __read(bytes: &mut &[u8]) -> Option<Self> {
        if bool::__read(bytes)? { Ipv6Addr::__read(bytes).map(Self::V6) } else { Ipv4Addr::__read(bytes).map(Self::V4) }
    }
}

/// Writes a 1 after each zero, so that two zeros can end the bytes.
fn write_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    for &byte in bytes {
        out.push(byte);
        if byte == 0 {
            out.push(1);
        }
    }
    out.extend([0, 0]);
}

impl SortKey for Vec<u8> {
    fn __describe() -> String {
        "bytes".to_owned()
    }

    fn __write(&self, out: &mut Vec<u8>) {
        write_bytes(self, out);
    }

    fn __read(bytes: &mut &[u8]) -> Option<Self> {
        let mut read = Self::new();
        loop {
            let byte = *bytes.split_off_first()?;
            if byte == 0 && !bool::__read(bytes)? {
                return Some(read);
            }
            read.push(byte);
        }
    }
}

#[diagnostic::do_not_recommend]
impl AsKey<Vec<u8>> for &[u8] {
    fn __write_as(&self, out: &mut Vec<u8>) {
        write_bytes(self, out);
    }
}

#[diagnostic::do_not_recommend]
impl Prefixed for Vec<u8> {
    type Prefix = Self;
    const __END: usize = 2;
}
