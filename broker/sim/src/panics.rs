//! Notices panics in the tasks of a run. The runtime catches them, and the next restart of the node
//! would hide that a task is missing.

use std::cell::RefCell;
use std::sync::Once;

thread_local! {
    static FIRST_PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Starts to record the panics of this thread. They are still printed.
pub(super) fn record() {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let print = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            FIRST_PANIC.set(first().or_else(|| Some(format!("a task {panic}"))));
            print(panic);
        }));
    });
    FIRST_PANIC.set(None);
}

/// The first panic since [`record`].
pub(super) fn first() -> Option<String> {
    FIRST_PANIC.with_borrow(Clone::clone)
}
