"""The watcher's books: verified rows for crediting deposits."""
