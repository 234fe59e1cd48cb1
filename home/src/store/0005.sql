-- Version 5. The settings can have level 4, with guards and thermostats, which an earlier release would ignore.
-- The logbook without its commands, as JSON. The subject is a device's id, or rule:NAME. Only a rule's run has a serial
-- number, by which its result replaces it.
CREATE TABLE log (
    n INTEGER PRIMARY KEY, at INTEGER NOT NULL, subject TEXT NOT NULL, serial INTEGER, json TEXT NOT NULL
);
CREATE INDEX log_by_time ON log (at);
CREATE UNIQUE INDEX log_by_subject ON log (subject, at, serial);
DROP INDEX commands_by_device;
CREATE INDEX commands_by_device ON commands (device, at);
CREATE INDEX commands_by_sender ON commands (issuer);
