-- Version 1. A value is INTEGER for a bool, REAL for a number and TEXT for a text. Times are Unix milliseconds.
CREATE TABLE settings (id INTEGER PRIMARY KEY CHECK (id = 1), json TEXT NOT NULL);
CREATE TABLE points (
    id INTEGER PRIMARY KEY, device TEXT NOT NULL, point TEXT NOT NULL,
    value, at INTEGER, stored_value, stored_at INTEGER
);
CREATE TABLE readings (n INTEGER PRIMARY KEY AUTOINCREMENT, point INTEGER NOT NULL, at INTEGER NOT NULL, value NOT NULL);
CREATE UNIQUE INDEX readings_by_time ON readings (point, at);
CREATE TABLE commands (
    n INTEGER PRIMARY KEY, id TEXT NOT NULL UNIQUE, device TEXT NOT NULL, point TEXT NOT NULL, value NOT NULL,
    at INTEGER NOT NULL, expires_at INTEGER NOT NULL, state TEXT NOT NULL, issuer TEXT NOT NULL, reason TEXT
);
CREATE INDEX commands_by_time ON commands (at);
CREATE INDEX commands_by_device ON commands (device);
CREATE INDEX open_commands ON commands (state) WHERE state = 'sent';
CREATE TABLE descriptions (n INTEGER PRIMARY KEY, topic TEXT NOT NULL UNIQUE, payload BLOB NOT NULL);
CREATE TABLE retained (topic TEXT PRIMARY KEY, payload BLOB NOT NULL);
CREATE TABLE wills (client TEXT PRIMARY KEY, topic TEXT NOT NULL, payload BLOB NOT NULL);
