//! Black-box tests of `hearsay-home`: each runs the program on loopback, and plays its devices and users.

mod cases;
mod support;
