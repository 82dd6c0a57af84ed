//! An allocator that counts, requests to callgrind, and a clock that can be slowed down.
#![allow(unsafe_code, reason = "the probes replace the allocator and the clock, and speak to valgrind")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::Relaxed};

use casty::prelude::BoxError;

static IS_COUNTING: AtomicBool = AtomicBool::new(false);
static ALLOCATIONS: AtomicI64 = AtomicI64::new(0);
static BYTES: AtomicI64 = AtomicI64::new(0);

/// The allocations of some work, and the bytes by which the heap has grown.
pub struct Heap {
    pub allocations: i64,
    pub bytes: i64,
}

/// Counts the use of the heap while `work` runs. A process can do this once.
pub async fn heap(work: impl Future<Output = Result<(), BoxError>>) -> Result<Heap, BoxError> {
    IS_COUNTING.store(true, Relaxed);
    work.await.map(|()| Heap { allocations: ALLOCATIONS.load(Relaxed), bytes: BYTES.load(Relaxed) })
}

struct Counting;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

#[inline]
fn count(freed: usize, allocated: usize) {
    if IS_COUNTING.load(Relaxed) {
        ALLOCATIONS.fetch_add((allocated > 0).into(), Relaxed);
        BYTES.fetch_add(allocated as i64 - freed as i64, Relaxed);
    }
}

// SAFETY: Each method passes its arguments on to the allocator of the system.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(0, layout.size());
        // SAFETY: The caller meets the conditions.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        count(layout.size(), 0);
        // SAFETY: The caller meets the conditions.
        unsafe { System.dealloc(pointer, layout) }
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        count(layout.size(), size);
        // SAFETY: The caller meets the conditions.
        unsafe { System.realloc(pointer, layout, size) }
    }
}

/// The client requests of `callgrind.h`.
#[derive(Clone, Copy)]
enum Request {
    Dump = 0,
    Zero = 1,
    Start = 4,
    Stop = 5,
}

/// Has callgrind write a profile of `work`. It translates the code while `warm_up` runs.
pub async fn profile<F: Future<Output = Result<(), BoxError>>>(warm_up: F, work: F) -> Result<(), BoxError> {
    request(Request::Start);
    warm_up.await?;
    request(Request::Zero);
    work.await?;
    request(Request::Dump);
    request(Request::Stop);
    Ok(())
}

fn request(request: Request) {
    let arguments = [u64::from(u32::from_be_bytes(*b"CT\0\0")) + request as u64, 0, 0, 0, 0, 0];
    // SAFETY: valgrind recognises this sequence, and only reads the arguments. On a processor, it has no effect.
    unsafe {
        std::arch::asm!(
            "rol rdi, 3", "rol rdi, 13", "rol rdi, 61", "rol rdi, 51", "xchg rbx, rbx",
            in("rax") arguments.as_ptr(), inout("rdx") 0_u64 => _, inout("rdi") 0_u64 => _,
        );
    }
}

const NANOS: i64 = 1_000_000_000;

/// The time in nanoseconds at which the clock was slowed down, and the factor.
static SLOWED: OnceLock<(i64, i64)> = OnceLock::new();

/// Lets the monotonic clock run this many times slower from now on. A process can do this once.
pub fn slow_down_clock(factor: i64) {
    let mut now = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: The pointer is valid.
    unsafe { clock_gettime(libc::CLOCK_MONOTONIC, &raw mut now) };
    SLOWED.get_or_init(|| (now.tv_sec * NANOS + now.tv_nsec, factor));
}

type ClockGettime = unsafe extern "C" fn(libc::clockid_t, *mut libc::timespec) -> libc::c_int;

/// Takes the place of the function of the C library.
#[unsafe(no_mangle)]
unsafe extern "C" fn clock_gettime(clock: libc::clockid_t, time: *mut libc::timespec) -> libc::c_int {
    static REAL: OnceLock<ClockGettime> = OnceLock::new();
    // SAFETY: The C library has this function with this signature. The caller passes a valid pointer.
    let (result, time) = unsafe {
        let find = || {
            std::mem::transmute::<*mut libc::c_void, ClockGettime>(libc::dlsym(
                libc::RTLD_NEXT,
                c"clock_gettime".as_ptr(),
            ))
        };
        (REAL.get_or_init(find)(clock, time), &mut *time)
    };
    if let (libc::CLOCK_MONOTONIC, Some((from, factor))) = (clock, SLOWED.get()) {
        let slowed = from + (time.tv_sec * NANOS + time.tv_nsec - from) / factor;
        (time.tv_sec, time.tv_nsec) = (slowed / NANOS, slowed % NANOS);
    }
    result
}
