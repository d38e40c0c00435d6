//! What the files of a run and of a sweep contain, and which files a run may replace.
