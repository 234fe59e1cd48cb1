-- Version 1. A reading has one of flag, number and text. A cursor says which readings of a module are here.
CREATE TABLE IF NOT EXISTS home_cursors (home TEXT PRIMARY KEY, journal TEXT NOT NULL, last BIGINT NOT NULL);
CREATE TABLE IF NOT EXISTS home_series (
    id {serial}, home TEXT NOT NULL, device TEXT NOT NULL, point TEXT NOT NULL, UNIQUE (home, device, point)
);
CREATE TABLE IF NOT EXISTS home_readings (
    series BIGINT NOT NULL, at BIGINT NOT NULL, flag BIGINT, number DOUBLE PRECISION, text TEXT,
    PRIMARY KEY (series, at)
) {clustered};
