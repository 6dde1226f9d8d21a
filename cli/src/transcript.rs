//! The messages of one of several parts of a command that run at the same time. They are held back until all earlier parts have
//! ended, so that the output reads as if the parts had run in turn.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use crate::shell::print_now;

tokio::task_local! {
    static CURRENT: Transcript;
}

#[derive(Clone, Default)]
pub(crate) struct Transcript {
    held: Arc<Mutex<Vec<String>>>,
    released: CancellationToken,
}

impl Transcript {
    /// Runs a part, whose messages go to this transcript.
    pub(crate) async fn record<T>(self, part: impl Future<Output = T>) -> T {
        CURRENT.scope(self, part).await
    }

    /// Prints the messages so far, and all later ones at once.
    pub(crate) fn release(&self) {
        self.released.cancel();
        self.held.lock().drain(..).for_each(|message| print_now(&message));
    }
}

/// Returns false if the message is to be printed now.
pub(crate) fn hold(message: &str) -> bool {
    let hold = |current: &Transcript| {
        let is_held = !current.released.is_cancelled();
        current.held.lock().extend(is_held.then(|| message.to_owned()));
        is_held
    };
    CURRENT.try_with(hold).unwrap_or(false)
}

/// Waits until the current part may write to the terminal.
pub(crate) async fn released() {
    if let Ok(released) = CURRENT.try_with(|current| current.released.clone()) {
        released.cancelled().await;
    }
}
