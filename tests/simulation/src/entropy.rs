//! Replaces the operating system's random bytes, so that they follow from the seed.
//!
//! Libraries get random bytes from the operating system: for hash maps, `select!`, election timeouts and connection
//! identifiers. In the thread of the simulation, these bytes follow from the seed. In all other threads, they are real
//! ones.
//!
//! ring makes the keys of TLS. It gets its random bytes through the C library's function `syscall`, which is replaced
//! for this one call.

// Replacing functions of the C library is the purpose of this file.
#![allow(unsafe_code)]
// Only the linker needs these functions.
#![allow(unreachable_pub)]

use std::cell::RefCell;
use std::ffi::{c_long, c_uint, c_void};

use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng as _, SeedableRng as _};

thread_local! {
    /// The generator, or `None` in threads that do not simulate. It has no destructor, so that it can be
    /// read until the end of a thread.
    static STATE: RefCell<Option<SplitMix64>> = const { RefCell::new(None) };
}

/// Makes this thread's random bytes follow from `seed`.
pub(crate) fn decide(seed: u64) {
    STATE.set(Some(SplitMix64::seed_from_u64(seed)));
}

/// Gets random bytes from the kernel.
///
/// # Safety
/// As of getrandom(2).
#[cfg(target_arch = "x86_64")]
unsafe fn real(buffer: *mut c_void, length: usize, flags: c_uint) -> isize {
    let arguments = [buffer as usize, length, flags as usize, 0, 0, 0];
    // SAFETY: the arguments are passed on unchanged.
    unsafe { ask_kernel(libc::SYS_getrandom, arguments) as isize }
}

/// Gets random bytes from the kernel.
///
/// # Safety
/// As of getrandom(2).
#[cfg(not(target_arch = "x86_64"))]
unsafe fn real(buffer: *mut c_void, length: usize, flags: c_uint) -> isize {
    // SAFETY: the arguments are passed on unchanged.
    unsafe { libc::syscall(libc::SYS_getrandom, buffer, length, flags) as isize }
}

/// Replaces the C library's function getrandom(2).
///
/// # Safety
/// As of the C library's: `buffer` must have room for `length` bytes.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn getrandom(buffer: *mut c_void, length: usize, flags: c_uint) -> isize {
    let Some(mut state) = STATE.with_borrow(Clone::clone) else {
        // SAFETY: the arguments are passed on unchanged.
        return unsafe { real(buffer, length, flags) };
    };
    if length == 0 {
        // A library tests whether the function exists. The pointer may be invalid.
        return 0;
    }
    // SAFETY: the caller owns `length` bytes at `buffer`, which are only written.
    let bytes = unsafe { std::slice::from_raw_parts_mut(buffer.cast::<u8>(), length) };
    for chunk in bytes.chunks_mut(8) {
        chunk.copy_from_slice(&state.next_u64().to_le_bytes()[..chunk.len()]);
    }
    STATE.set(Some(state));
    length as isize
}

/// Replaces the C library's function syscall(2). That one has any number of arguments. In the calling convention of
/// this processor, a function that takes all of them is equivalent.
///
/// # Safety
/// As of the C library's.
#[cfg(target_arch = "x86_64")]
#[unsafe(no_mangle)]
pub unsafe extern "C" fn syscall(
    number: c_long,
    first: usize,
    second: usize,
    third: usize,
    fourth: usize,
    fifth: usize,
    sixth: usize,
) -> c_long {
    // Only mimalloc passes this flag when it draws. It does so at a moment that depends on what other threads have
    // freed, so its bytes must not come out of the seeded sequence.
    let is_for_allocator = third as c_uint == libc::GRND_NONBLOCK;
    if number == libc::SYS_getrandom && !is_for_allocator && STATE.with_borrow(Option::is_some) {
        // SAFETY: these are the arguments of getrandom.
        return unsafe { getrandom(first as *mut c_void, second, third as c_uint) as c_long };
    }
    // SAFETY: like the C library, this passes the arguments to the kernel unchanged.
    unsafe { ask_kernel(number, [first, second, third, fourth, fifth, sixth]) }
}

/// # Safety
/// As of the call that `number` names.
#[cfg(target_arch = "x86_64")]
unsafe fn ask_kernel(number: c_long, arguments: [usize; 6]) -> c_long {
    let mut result = number;
    // SAFETY: the registers are those of the kernel's calling convention.
    unsafe {
        std::arch::asm!(
            "syscall",
            inlateout("rax") result,
            in("rdi") arguments[0],
            in("rsi") arguments[1],
            in("rdx") arguments[2],
            in("r10") arguments[3],
            in("r8") arguments[4],
            in("r9") arguments[5],
            lateout("rcx") _,
            lateout("r11") _,
        );
    }
    if (-4095..0).contains(&result) {
        // SAFETY: every thread has its own `errno`.
        unsafe { *libc::__errno_location() = -result as i32 };
        return -1;
    }
    result
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    /// Random bytes from each source in a thread with this seed.
    fn draws(seed: u64) -> (Vec<u32>, [u8; 32]) {
        std::thread::spawn(move || {
            super::decide(seed);
            let set: HashSet<u32> = (0..100).collect();
            let mut bytes = [0; 32];
            getrandom::fill(&mut bytes[..16]).unwrap();
            let random = hostd_pki::provider().secure_random;
            random.fill(&mut bytes[16..]).unwrap();
            (set.into_iter().collect(), bytes)
        })
        .join()
        .unwrap()
    }

    #[test]
    fn all_random_bytes_of_the_thread_follow_from_the_seed() {
        assert_eq!(draws(1), draws(1));
        assert_ne!(draws(1).0, draws(2).0);
        assert_ne!(draws(1).1, draws(2).1);
    }

    #[test]
    #[cfg(target_arch = "x86_64")]
    fn a_draw_of_the_allocator_does_not_shift_the_sequence() {
        let next = |allocator_draws| {
            let thread = std::thread::spawn(move || {
                super::decide(1);
                let mut key = [0_u8; 32];
                for _ in 0..allocator_draws {
                    // SAFETY: the buffer has this length.
                    unsafe {
                        libc::syscall(
                            libc::SYS_getrandom,
                            key.as_mut_ptr(),
                            key.len(),
                            libc::GRND_NONBLOCK,
                        )
                    };
                }
                getrandom::u64().unwrap()
            });
            thread.join().unwrap()
        };
        assert_eq!(next(0), next(1));
    }
}
