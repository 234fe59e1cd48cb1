-- `clusters` is a JSON list, in which * means all. `value` is an encrypted JSON string.
CREATE TABLE secret (
  name TEXT PRIMARY KEY, clusters TEXT NOT NULL, value TEXT NOT NULL,
  updated_at BIGINT NOT NULL, updated_by TEXT NOT NULL);
