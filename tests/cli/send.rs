//! The `send` command.
