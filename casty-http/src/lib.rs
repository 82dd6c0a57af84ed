//! HTTP for casty.
