//! Tests of groups on real hosts that are connected in memory. The clock is paused, so time only passes when no task
//! has work. The exception are tests that wait for a disk.

mod agreement;
mod cluster;
mod disk;
mod durable;
mod errors;
mod full;
mod halves;
mod heartbeats;
mod leaders;
mod logs;
mod net;
mod power;
mod reads;
mod recorder;
mod returning;
mod slow;
mod snapshots;
mod table;
mod take_over;
mod transfers;
