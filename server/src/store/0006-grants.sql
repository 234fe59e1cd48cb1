-- The accounts that may run a schedule and read the output of its runs, whatever their roles.
CREATE TABLE schedule_runner (
  name TEXT NOT NULL REFERENCES schedule (name) ON DELETE CASCADE,
  account TEXT NOT NULL REFERENCES account (name) ON DELETE CASCADE,
  schedule_id TEXT NOT NULL, PRIMARY KEY (name, account));
CREATE INDEX schedule_runner_account ON schedule_runner (account, schedule_id);
