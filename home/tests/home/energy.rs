//! Tests the energy of a house, and the corrections of its meters.
