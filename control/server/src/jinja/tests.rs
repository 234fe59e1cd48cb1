//! Tests the renderer.
