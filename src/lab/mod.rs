//! A network of many nodes on one machine.
