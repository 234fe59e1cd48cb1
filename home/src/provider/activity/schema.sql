-- Version 1 of the part `activity`: what collectors last heard of each module. `bus` is `nats`, or names a process.
-- `lost` is the `at` after which the module was logged as lost, or 0.
CREATE TABLE IF NOT EXISTS home_activity (
    home TEXT PRIMARY KEY REFERENCES home_homes ON DELETE CASCADE, at BIGINT NOT NULL, bus TEXT NOT NULL, program TEXT,
    backlog BIGINT, rate DOUBLE PRECISION, held TEXT, lost BIGINT NOT NULL
);
