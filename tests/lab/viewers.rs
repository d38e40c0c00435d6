//! The dashboard as other devices, slow links and proxies see it.
