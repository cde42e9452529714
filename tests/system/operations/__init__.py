"""What the parties do. Each operation tells the checker what its commands answered."""
