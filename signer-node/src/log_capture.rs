//! Captures log output in unit tests.

/// Returns the lines that `action` logs on this thread, at the level `info` or above.
pub(crate) fn capture_log(action: impl FnOnce()) -> String {
    let file = tempfile::NamedTempFile::new().unwrap();
    let subscriber = tracing_subscriber::fmt().with_writer(file.reopen().unwrap()).finish();
    tracing::subscriber::with_default(subscriber, action);
    std::fs::read_to_string(file.path()).unwrap()
}
