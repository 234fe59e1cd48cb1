-- `content` is the whole row as JSON, with its format version.
CREATE TABLE schedule (name TEXT PRIMARY KEY, content TEXT NOT NULL);
-- `work` is encrypted JSON, with its format version.
CREATE TABLE schedule_work (name TEXT PRIMARY KEY REFERENCES schedule (name) ON DELETE CASCADE, work TEXT NOT NULL);
-- The artifacts that a schedule keeps from being deleted.
CREATE TABLE schedule_artifact (
  name TEXT NOT NULL REFERENCES schedule (name) ON DELETE CASCADE, sha256 TEXT NOT NULL, PRIMARY KEY (sha256, name));
-- An event may outlive its schedule. It has a row for each cluster that the schedule had then.
CREATE TABLE schedule_event (
  event_id BIGINT NOT NULL REFERENCES event (id) ON DELETE CASCADE, cluster TEXT NOT NULL, schedule_id TEXT NOT NULL,
  PRIMARY KEY (event_id, cluster));
CREATE INDEX schedule_event_schedule ON schedule_event (schedule_id, event_id);
