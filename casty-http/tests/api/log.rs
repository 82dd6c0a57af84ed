//! The log of casty-http in all tests of this process.

use std::io::{self, Write};
use std::sync::Once;

use parking_lot::Mutex;
use tracing_subscriber::fmt::format::FmtSpan;

static TEXT: Mutex<Vec<u8>> = Mutex::new(Vec::new());

pub struct Log;

impl Log {
    /// Starts to record. The subscriber is global, because `tracing` caches for all threads whether a span is wanted.
    pub fn get() -> Self {
        static INSTALLED: Once = Once::new();
        INSTALLED.call_once(|| {
            let subscriber = tracing_subscriber::fmt().with_span_events(FmtSpan::CLOSE).with_ansi(false);
            subscriber
                .with_env_filter("casty_http=trace,casty::handler=info,api::contexts=info")
                .with_writer(|| Self)
                .init();
        });
        Self
    }

    pub fn text(&self) -> String {
        String::from_utf8_lossy(&TEXT.lock()).into_owned()
    }
}

impl Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        TEXT.lock().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
