//! Deprecated aliases of renamed public items.

pub(super) mod files {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `AtomicFile`")]
    pub use crate::os::files::AtomicFile as NewFile;
    #[doc(hidden)]
    #[deprecated(note = "renamed to `create_private_dir`")]
    pub use crate::os::files::create_private_dir as make_new_folder;
    #[doc(hidden)]
    #[deprecated(note = "renamed to `create_private_dir_all`")]
    pub use crate::os::files::create_private_dir_all as make_folder;
    #[doc(hidden)]
    #[deprecated(note = "renamed to `is_temp_path`")]
    pub use crate::os::files::is_temp_path as is_unfinished;
    #[doc(hidden)]
    #[deprecated(note = "renamed to `temp_path`")]
    pub use crate::os::files::temp_path as unfinished;
    #[doc(hidden)]
    #[deprecated(note = "renamed to `write_atomic`")]
    pub use crate::os::files::write_atomic as write_whole;
}

pub(super) mod threads {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `BACKGROUND_NICENESS`")]
    pub use crate::os::threads::BACKGROUND_NICENESS as BUSY;
    #[doc(hidden)]
    #[deprecated(note = "renamed to `lower_priority`")]
    pub use crate::os::threads::lower_priority as yield_to_others;
}
