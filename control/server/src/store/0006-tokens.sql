-- A name for people, which only a program's token may have.
ALTER TABLE token ADD COLUMN name TEXT;
ALTER TABLE token ADD COLUMN last_used_at BIGINT;
