//! Removal of secrets from the environment, which `/proc/PID/environ` exposes.
#![allow(unsafe_code)]

use std::ffi::CStr;

/// Takes a variable from the environment of this process, and erases it in `/proc/PID/environ`
///
/// In a process with several threads the variable is not erased, because they may read the environment.
pub fn take_variable(name: &CStr) -> Option<Vec<u8>> {
    let is_alone = has_one_thread();
    // SAFETY: The name is a C string. No other thread changes the environment: there is none, or it would
    // violate Rust's own rules.
    let value = unsafe { libc::getenv(name.as_ptr()) };
    if value.is_null() {
        return None;
    }
    // SAFETY: `getenv` returned a pointer to a string of the environment, which ends with a zero byte.
    let taken = unsafe { CStr::from_ptr(value) }.to_bytes().to_vec();
    if is_alone {
        // SAFETY: The string belongs to this process, is writable, and is as long as its copy; there is no
        // other thread and no other reference to it.
        unsafe { value.cast::<u8>().write_bytes(0, taken.len()) };
        // SAFETY: The name is a C string, and no other thread exists.
        unsafe { libc::unsetenv(name.as_ptr()) };
    }
    Some(taken)
}

fn has_one_thread() -> bool {
    std::fs::read_dir("/proc/self/task").is_ok_and(|threads| threads.count() == 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_variable_while_other_threads_exist() {
        // A test never runs on the only thread.
        for _ in 0..2 {
            assert!(take_variable(c"PATH").is_some_and(|path| !path.is_empty()));
        }
        assert_eq!(take_variable(c"WEAVE_NO_SUCH_VARIABLE"), None);
    }
}
