//! Instantiates the generic node for both built-in address types, so that the workspace's tests need not compile it
//! again.
//!
//! Generic code is normally compiled in each crate that uses it, at that crate's level of optimisation. But if a
//! function is `#[inline(never)]`, the compiler links to a copy that a dependency already has. The methods that
//! `refer_to_node` lists have that attribute in a debug build. So every test, example and program uses this crate's
//! optimised copies, and is faster both to build and to run.

use core::hint::black_box;
use core::net::SocketAddr;

use super::Node;
use crate::model::address::Address;

/// Nothing calls these functions. `#[used]` makes the compiler generate them, and all code that they refer to.
#[used]
static ENTRY_POINTS: [fn(); 2] = [refer_to_node::<u16>, refer_to_node::<SocketAddr>];

/// Refers to the methods from which most of the protocol's code is reached.
fn refer_to_node<A: Address>() {
    black_box(Node::<A>::start as fn(_, _, _, _) -> _);
    black_box(Node::<A>::handle as fn(_, _, _) -> _);
    black_box(Node::<A>::request as fn(_, _, _) -> _);
    black_box(Node::<A>::poll_transmit as fn(_, _, _) -> _);
    black_box(Node::<A>::poll_timeout as fn(_) -> _);
    black_box(Node::<A>::snapshot as fn(_, _, _));
    black_box(Node::<A>::check_invariants as fn(_));
}
