-- The accounts that may run a schedule and read the output of its runs, whatever their roles.
CREATE TABLE schedule_grantee (
  name TEXT NOT NULL REFERENCES schedule (name) ON DELETE CASCADE,
  account TEXT NOT NULL REFERENCES account (name) ON DELETE CASCADE,
  schedule_id TEXT NOT NULL, PRIMARY KEY (name, account));
CREATE INDEX schedule_grantee_account ON schedule_grantee (account, schedule_id);
-- A repeated request finds its run, even if the schedule has had another owner since.
CREATE INDEX job_schedule_key ON job (request_key) WHERE request_key LIKE 'schedule-%';
-- The list of schedules looks for the retries after each last run.
CREATE INDEX job_is_retry ON job (id) WHERE retry_of IS NOT NULL;
-- A schedule that catches up asks for the last restore.
CREATE INDEX event_restore ON event (at) WHERE what = 'server.restored';
