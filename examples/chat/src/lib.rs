//! A chat with presence, typing indicators, and an assistant whose answers stream and can be stopped.

pub mod model;
pub mod room;
pub mod web;
