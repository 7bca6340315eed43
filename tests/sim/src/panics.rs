//! Ends a run at any panic. tokio catches the panic of a task, and the run would go on without that task.

use std::sync::atomic::{AtomicBool, Ordering};

static HAS_PANICKED: AtomicBool = AtomicBool::new(false);

/// Notes each later panic of this process. Its message is still printed.
pub fn watch() {
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        HAS_PANICKED.store(true, Ordering::Relaxed);
        print(panic);
    }));
}

/// Unwinds this thread if any task has panicked.
pub fn pass_on() {
    if HAS_PANICKED.load(Ordering::Relaxed) {
        std::panic::resume_unwind(Box::new(()));
    }
}
