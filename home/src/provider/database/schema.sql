-- Version 1. Times are Unix milliseconds. Settings, catalogs and the values of commands are JSON.
-- Names with a slash are optional notes: module/, level/, replaced/, place/, suspended/, health/ and deleting/;
-- also retired/, notices/, database/, and those of notes.rs.
CREATE TABLE IF NOT EXISTS home_secrets (name TEXT PRIMARY KEY, secret TEXT NOT NULL);
CREATE TABLE IF NOT EXISTS home_homes (
    name TEXT PRIMARY KEY, id TEXT NOT NULL, region TEXT NOT NULL, password_hash TEXT NOT NULL,
    version BIGINT NOT NULL, catalog_boot TEXT NOT NULL, catalog_n BIGINT NOT NULL,
    settings TEXT NOT NULL, catalog TEXT NOT NULL
);
CREATE TABLE IF NOT EXISTS home_keys (
    hash TEXT PRIMARY KEY, home TEXT NOT NULL REFERENCES home_homes ON DELETE CASCADE
);
CREATE INDEX IF NOT EXISTS home_keys_by_home ON home_keys (home);
-- From `due` on, which is on the provider's clock, a command without a result is unknown.
CREATE TABLE IF NOT EXISTS home_commands (
    home TEXT NOT NULL REFERENCES home_homes ON DELETE CASCADE, id TEXT NOT NULL, device TEXT NOT NULL,
    point TEXT NOT NULL, value TEXT NOT NULL, at BIGINT NOT NULL, expires_at BIGINT NOT NULL, state TEXT NOT NULL,
    issuer TEXT NOT NULL, reason TEXT, due BIGINT NOT NULL, PRIMARY KEY (home, id)
);
CREATE INDEX IF NOT EXISTS home_commands_by_time ON home_commands (home, at);
CREATE INDEX IF NOT EXISTS home_open_commands ON home_commands (home, due) WHERE state IN ('accepted', 'sent');
