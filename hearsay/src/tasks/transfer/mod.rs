//! Files on their way between this machine and its server.
