//! Client requests to valgrind's memcheck, on x86-64.

const COUNT_ERRORS: usize = 0x1201;
const MAKE_MEM_UNDEFINED: usize = 0x4D43_0001;
const MAKE_MEM_DEFINED: usize = 0x4D43_0002;
const GET_VBITS: usize = 0x4D43_0008;

/// Sends a request. Returns 0 outside valgrind.
#[expect(unsafe_code, reason = "a client request is a special instruction sequence")]
fn request(code: usize, [first, second, third]: [usize; 3]) -> usize {
    let arguments = [code, first, second, third, 0, 0];
    let mut result = 0;
    // SAFETY: The rotations add up to 128 bits, so a processor changes only its flags. Valgrind
    // also sets rdx, and for GET_VBITS fills the buffer that `undefined_bytes` has allocated.
    unsafe {
        core::arch::asm!(
            "rol rdi, 3", "rol rdi, 13", "rol rdi, 61", "rol rdi, 51", "xchg rbx, rbx",
            in("rax") arguments.as_ptr(),
            inout("rdx") result,
            options(nostack),
        );
    }
    result
}

/// Returns the number of errors so far, without suppressed ones.
pub fn error_count() -> usize {
    request(COUNT_ERRORS, [0; 3])
}

pub fn make_undefined(memory: *mut [u8]) {
    request(MAKE_MEM_UNDEFINED, [memory.expose_provenance(), memory.len(), 0]);
}

pub fn make_defined(memory: *const [u8]) {
    request(MAKE_MEM_DEFINED, [memory.expose_provenance(), memory.len(), 0]);
}

/// Counts the bytes that have an undefined bit.
pub fn undefined_bytes(memory: *const [u8]) -> usize {
    let mut bits = vec![0_u8; memory.len()];
    let buffer = bits.as_mut_ptr().expose_provenance();
    let status = request(GET_VBITS, [memory.expose_provenance(), buffer, memory.len()]);
    assert_eq!(status, 1, "memcheck did not answer; start this program with `run`");
    bits.iter().filter(|byte| **byte != 0).count()
}
