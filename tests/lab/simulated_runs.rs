//! `network run --simulate`: simulated runs and sweeps.
