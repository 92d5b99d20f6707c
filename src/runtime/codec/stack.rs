//! A second stack for deeply nested values. Reading or writing one recurses once for each level, and an overflow ends the process.
//!
//! The work stays on its thread, because the types of users need not be `Send` or `Sync`, and their code may use thread-locals.
//!
//! Without a deep stack, a value is refused when reading it takes 1 MiB of stack, or writing it takes 512 KiB. In a debug build, that
//! allows a few hundred levels, or a few dozen levels of large structs.

/// The size of a deep stack. It is address space: only the pages that a value reaches take memory.
pub(super) const DEEP_STACK_BYTES: usize = 256 << 20;

// The same condition is in Cargo.toml.
cfg_select! {
    any(
        all(unix, any(target_arch = "x86_64", target_arch = "aarch64")),
        all(target_os = "linux", any(target_arch = "x86", target_arch = "arm", target_arch = "riscv64")),
        all(windows, target_arch = "x86_64"),
    ) => {
        mod platform {
            use std::sync::Mutex;

            use corosensei::stack::DefaultStack;

            use crate::runtime::sync::lock;

            /// Mapping a stack takes longer than reading most values. Two are kept, because work on one stack may read a value on another.
            const SPARES_MAX: usize = 2;

            static SPARES: Mutex<Vec<DefaultStack>> = Mutex::new(Vec::new());

            pub(super) fn switch(work: &mut dyn FnMut()) {
                let spare = lock(&SPARES).pop();
                let Ok(mut stack) = spare.map_or_else(|| DefaultStack::new(super::DEEP_STACK_BYTES), Ok) else { return };
                corosensei::on_stack(&mut stack, work);

                let mut spares = lock(&SPARES);
                if spares.len() < SPARES_MAX {
                    spares.push(stack);
                }
            }
        }
    }
    _ => {
        mod platform {
            pub(super) fn switch(_: &mut dyn FnMut()) {}
        }
    }
}

/// Calls `work` on a deep stack, and passes a panic on. Returns `false` without calling it if the platform or the memory limits of the
/// process allow none.
pub(super) fn try_on_deep_stack(work: &mut dyn FnMut()) -> bool {
    let mut has_run = false;
    platform::switch(&mut || {
        has_run = true;
        work();
    });
    has_run
}

/// Calls `work` on a stack that suits the depth of its value. It is for code without a [`Budget`](super::budget::Budget), so the value must
/// have passed one, or `work` must have a limit of its own.
pub(super) fn with_room<R>(is_deep: bool, mut work: impl FnMut() -> R) -> R {
    let work: &mut dyn FnMut() -> R = &mut work;
    let mut result = None;
    if is_deep {
        try_on_deep_stack(&mut || result = Some(work()));
    }
    result.unwrap_or_else(work)
}

/// Returns an address in the frame of its caller. Stacks grow towards lower addresses.
#[inline]
pub(super) fn position() -> usize {
    let local = 0_u8;
    (&raw const local).addr()
}
