-- An update has the number of its job, and may outlive it. `content` is the whole row as JSON.
CREATE TABLE rollout (id BIGINT PRIMARY KEY, name TEXT NOT NULL, state TEXT NOT NULL, ended_at BIGINT, content TEXT NOT NULL);
CREATE TABLE rollout_host (
  rollout_id BIGINT NOT NULL REFERENCES rollout (id) ON DELETE CASCADE, host TEXT NOT NULL, content TEXT NOT NULL,
  PRIMARY KEY (rollout_id, host));
CREATE TABLE component (host TEXT NOT NULL, name TEXT NOT NULL, content TEXT NOT NULL, PRIMARY KEY (host, name));
CREATE INDEX rollout_name ON rollout (name, id);
