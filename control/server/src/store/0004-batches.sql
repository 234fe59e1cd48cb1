-- `content` and `progress` are JSON. A batch that `is_removed` is hidden, and stays until its other rows are deleted.
CREATE TABLE batch (
  id BIGINT PRIMARY KEY, author TEXT NOT NULL, request_key TEXT, request_hash TEXT, list TEXT,
  content TEXT NOT NULL, progress TEXT NOT NULL, ended_at BIGINT, is_removed BIGINT NOT NULL,
  UNIQUE (author, request_key));
CREATE TABLE batch_cluster (
  batch_id BIGINT NOT NULL REFERENCES batch (id) ON DELETE CASCADE, cluster TEXT NOT NULL,
  PRIMARY KEY (batch_id, cluster));
-- A list is named by its hash. Each row has consecutive items as a JSON array, of which `start` is the first number.
CREATE TABLE batch_list (
  list TEXT NOT NULL, start BIGINT NOT NULL, saved_at BIGINT NOT NULL, items TEXT NOT NULL, PRIMARY KEY (list, start));
-- Only items that have started have a row. `job_id` is the last attempt, and `content` the whole row as JSON.
CREATE TABLE batch_item (
  batch_id BIGINT NOT NULL, number BIGINT NOT NULL, state TEXT NOT NULL, job_id BIGINT NOT NULL, content TEXT NOT NULL,
  PRIMARY KEY (batch_id, number));
CREATE TABLE batch_event (event_id BIGINT PRIMARY KEY, batch_id BIGINT NOT NULL);
ALTER TABLE job ADD COLUMN batch_id BIGINT;
CREATE INDEX batch_list_age ON batch_list (list, saved_at);
CREATE INDEX batch_item_unfinished ON batch_item (batch_id, number) WHERE state <> 'SUCCESSFUL';
CREATE INDEX job_plain ON job (id) WHERE batch_id IS NULL;
CREATE INDEX job_batch ON job (batch_id, id) WHERE batch_id IS NOT NULL;
