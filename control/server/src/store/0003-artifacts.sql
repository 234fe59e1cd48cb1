-- The content is in the server's folder, as artifacts/SHA256. `uploaded_at` is the time of the last upload.
CREATE TABLE artifact (sha256 TEXT PRIMARY KEY, size BIGINT NOT NULL, uploaded_at BIGINT NOT NULL);
CREATE TABLE artifact_uploader (
  sha256 TEXT NOT NULL REFERENCES artifact (sha256) ON DELETE CASCADE,
  account TEXT NOT NULL REFERENCES account (name) ON DELETE CASCADE,
  PRIMARY KEY (sha256, account));
-- A stage may outlive its artifact.
CREATE TABLE artifact_use (
  job_id BIGINT NOT NULL, stage BIGINT NOT NULL, sha256 TEXT NOT NULL, PRIMARY KEY (job_id, stage, sha256),
  FOREIGN KEY (job_id, stage) REFERENCES stage (job_id, number) ON DELETE CASCADE);
CREATE INDEX artifact_use_sha256 ON artifact_use (sha256, job_id);
