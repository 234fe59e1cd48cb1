//! Jobs from outside services.
