//! `network --simulate`: a live lab on the simulator.
