//! Proves that `gossip-core` does not need `std`. This program has its own entry point, allocator and panic handler. If
//! any of its crates needed `std`, there would be a second panic handler, and the program would not link.
//!
//! Two nodes form a cluster, and one receives an event from the other. The exit code is 0 if the event arrived.
//! `.ci/long build/no-std` runs the program.

#![no_std]
#![no_main]

extern crate alloc;

use alloc::vec;
use core::alloc::{GlobalAlloc, Layout};
use core::cell::UnsafeCell;
use core::ffi::c_void;
use core::sync::atomic::{AtomicUsize, Ordering};

use gossip_core::{Command, Config, Event, Input, Instant, Node, Setup};

/// Runs two nodes for up to three seconds of virtual time. Returns true if they joined and the event arrived.
fn run() -> bool {
    let config = Config::lan();
    let at = Instant::from_millis;
    #[cfg(feature = "keyring")]
    let keyring = gossip_core::Keyring::new(&[gossip_core::Key::new(1, [7; 32])]).ok();

    let new = |addr: u16| {
        // A node accepts a keyring only if `life` is not 0.
        let setup = Setup {
            seed: addr.into(),
            #[cfg(feature = "keyring")]
            life: 1,
            #[cfg(feature = "keyring")]
            keyring: keyring.as_ref(),
            ..Setup::zeroed(addr)
        };
        Node::new(at(0), config.clone(), &setup)
    };
    let (Ok(mut one), Ok(mut two)) = (new(1), new(2)) else {
        return false;
    };

    let joined = two
        .handle(at(1), Input::Command(Command::Join { seeds: vec![1] }))
        .is_ok();
    let started = one.handle(at(1), Input::Command(Command::raw_event(b"proof"))).is_ok();

    let mut buffer = [0; 1400];
    for now in 2..3_000 {
        for turn in 0..2 {
            let (from, to) = if turn == 0 {
                (&mut one, &mut two)
            } else {
                (&mut two, &mut one)
            };
            let _ = from.handle(at(now), Input::Timeout);
            while let Some(transmit) = from.poll_transmit(at(now), &mut buffer) {
                let bytes = &buffer[..transmit.len];
                let _ = to.handle(at(now), Input::Datagram { from: from.local(), bytes });
            }
        }

        while let Some(event) = two.poll_event() {
            if let Event::UserEvent { payload, .. } = event {
                return joined && started && *payload == *b"proof" && one.live_members() == 2;
            }
        }
    }

    false
}

// The entry point aligns the stack to 16 bytes, as the x86-64 ABI requires, and calls `entry`.
core::arch::global_asm!(".globl _start", "_start:", "and rsp, -16", "call {entry}", entry = sym entry);

extern "C" fn entry() -> ! {
    exit(if run() { 0 } else { 1 })
}

fn exit(code: i32) -> ! {
    // SAFETY: exit_group(2) takes a number and does not return.
    unsafe { core::arch::asm!("syscall", in("rax") 231, in("rdi") code, options(noreturn)) }
}

#[panic_handler]
fn panic(_: &core::panic::PanicInfo<'_>) -> ! {
    exit(101)
}

/// The unwinding tables of the prebuilt `core` refer to this symbol. It is never called, because a panic aborts.
#[unsafe(no_mangle)]
extern "C" fn rust_eh_personality() {}

/// Exists only for the linker, like [`rust_eh_personality`].
#[unsafe(no_mangle)]
extern "C" fn _Unwind_Resume() -> ! {
    exit(102)
}

/// The size of the allocator's block, in bytes.
const HEAP: usize = 8 << 20;

/// An allocator that hands out memory from one block and never frees it, which is enough for a short program.
struct Bump {
    block: UnsafeCell<[u8; HEAP]>,
    used: AtomicUsize,
}

// SAFETY: the program has one thread.
unsafe impl Sync for Bump {}

// SAFETY: every allocation is a fresh, aligned part of the block.
unsafe impl GlobalAlloc for Bump {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let base = self.block.get() as usize;
        let used = self.used.load(Ordering::Relaxed);
        let start = (base + used).next_multiple_of(layout.align()) - base;
        let end = start + layout.size();
        if end > HEAP {
            return core::ptr::null_mut();
        }

        self.used.store(end, Ordering::Relaxed);
        (base + start) as *mut u8
    }

    unsafe fn dealloc(&self, _: *mut u8, _: Layout) {}
}

#[global_allocator]
static ALLOCATOR: Bump = Bump {
    block: UnsafeCell::new([0; HEAP]),
    used: AtomicUsize::new(0),
};

/// Copies `len` bytes. `core` calls this and the following memory functions of the C library, which is not linked here.
///
/// # Safety
/// The caller must meet the requirements of C's `memcpy`.
#[unsafe(no_mangle)]
unsafe extern "C" fn memcpy(to: *mut c_void, from: *const c_void, len: usize) -> *mut c_void {
    // SAFETY: the caller guarantees that both ranges are valid.
    unsafe { core::arch::asm!("rep movsb", inout("rcx") len => _, inout("rdi") to => _, inout("rsi") from => _) };
    to
}

/// # Safety
/// The caller must meet the requirements of C's `memmove`.
#[unsafe(no_mangle)]
unsafe extern "C" fn memmove(to: *mut c_void, from: *const c_void, len: usize) -> *mut c_void {
    if (to as usize).wrapping_sub(from as usize) >= len {
        // SAFETY: the caller guarantees that both ranges are valid. `to` is not inside the source, so copying forwards
        // overwrites no byte before it is read.
        return unsafe { memcpy(to, from, len) };
    }

    // The destination begins inside the source, so the bytes are copied backwards.
    let end_to = to.wrapping_byte_add(len).wrapping_byte_sub(1);
    let end_from = from.wrapping_byte_add(len).wrapping_byte_sub(1);
    // SAFETY: the caller guarantees that both ranges are valid. `cld` restores the direction flag.
    unsafe {
        core::arch::asm!("std", "rep movsb", "cld", inout("rcx") len => _, inout("rdi") end_to => _, inout("rsi") end_from => _);
    }
    to
}

/// # Safety
/// The caller must meet the requirements of C's `memset`.
#[unsafe(no_mangle)]
unsafe extern "C" fn memset(to: *mut c_void, byte: i32, len: usize) -> *mut c_void {
    // SAFETY: the caller guarantees that the range is valid.
    unsafe { core::arch::asm!("rep stosb", inout("rcx") len => _, inout("rdi") to => _, in("al") byte as u8) };
    to
}

/// # Safety
/// The caller must meet the requirements of C's `memcmp`.
#[unsafe(no_mangle)]
unsafe extern "C" fn memcmp(a: *const c_void, b: *const c_void, len: usize) -> i32 {
    let a = a.cast::<u8>();
    let b = b.cast::<u8>();
    for i in 0..len {
        // SAFETY: the caller guarantees that both ranges are valid. The reads are volatile, so that the compiler does
        // not turn the loop into a call of `memcmp` itself.
        let (x, y) = unsafe { (a.add(i).read_volatile(), b.add(i).read_volatile()) };
        if x != y {
            return i32::from(x) - i32::from(y);
        }
    }
    0
}

/// # Safety
/// The caller must meet the requirements of C's `bcmp`.
#[unsafe(no_mangle)]
unsafe extern "C" fn bcmp(a: *const c_void, b: *const c_void, len: usize) -> i32 {
    // SAFETY: `memcmp` has the same requirements, which the caller meets.
    unsafe { memcmp(a, b, len) }
}
