-- TEXT and BIGINT only, so that other databases can have the same tables. Times and durations are milliseconds.
CREATE TABLE host (
  name TEXT PRIMARY KEY, cluster TEXT NOT NULL, machine TEXT NOT NULL UNIQUE, key_hash TEXT NOT NULL UNIQUE,
  labels TEXT NOT NULL, facts TEXT NOT NULL,                       -- JSON
  next_order BIGINT NOT NULL, seen_order BIGINT NOT NULL, gossip_address TEXT NOT NULL,
  enrolled_at BIGINT NOT NULL, seen_at BIGINT NOT NULL);
CREATE TABLE job (
  id BIGINT PRIMARY KEY, name TEXT NOT NULL, state TEXT NOT NULL, reason TEXT, author TEXT NOT NULL,
  request_key TEXT, request_hash TEXT, exclusive BIGINT NOT NULL, retry_of BIGINT,
  created_at BIGINT NOT NULL, started_at BIGINT, cancelled_at BIGINT, ended_at BIGINT,
  UNIQUE (author, request_key));
CREATE TABLE stage (
  job_id BIGINT NOT NULL REFERENCES job (id) ON DELETE CASCADE, number BIGINT NOT NULL, state TEXT NOT NULL,
  action TEXT NOT NULL,                                            -- JSON
  parallel BIGINT NOT NULL, tolerate BIGINT NOT NULL, wait BIGINT, timeout BIGINT NOT NULL,
  PRIMARY KEY (job_id, number));
CREATE TABLE task (
  job_id BIGINT NOT NULL, stage BIGINT NOT NULL, host TEXT NOT NULL, state TEXT NOT NULL, reason TEXT,
  order_number BIGINT, exit_code BIGINT, log_bytes BIGINT NOT NULL,
  start_by BIGINT, started_at BIGINT, deadline BIGINT, ended_at BIGINT, reported_at BIGINT,
  PRIMARY KEY (job_id, stage, host),
  FOREIGN KEY (job_id, stage) REFERENCES stage (job_id, number) ON DELETE CASCADE);
CREATE TABLE event (
  id BIGINT PRIMARY KEY, at BIGINT NOT NULL, who TEXT NOT NULL, what TEXT NOT NULL,
  job_id BIGINT, host TEXT, detail TEXT NOT NULL);
CREATE TABLE account (name TEXT PRIMARY KEY, password TEXT, created_at BIGINT NOT NULL);
CREATE TABLE permission (
  account TEXT NOT NULL REFERENCES account (name) ON DELETE CASCADE,
  cluster TEXT NOT NULL,                                           -- * means all
  role TEXT NOT NULL, PRIMARY KEY (account, cluster));
CREATE TABLE token (
  hash TEXT PRIMARY KEY, id BIGINT NOT NULL UNIQUE,
  purpose TEXT NOT NULL,                                           -- login, join, or removed: the key of a removed host
  account TEXT REFERENCES account (name) ON DELETE CASCADE,
  cluster TEXT, host TEXT, uses_left BIGINT, expires_at BIGINT NOT NULL);
CREATE INDEX job_open ON job (id) WHERE ended_at IS NULL;
CREATE INDEX task_host ON task (host, job_id);
CREATE UNIQUE INDEX task_order ON task (host, order_number);
CREATE INDEX event_job ON event (job_id, id);
CREATE INDEX event_host ON event (host, id);
