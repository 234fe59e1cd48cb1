-- `content` is the whole row as JSON. A stack with a higher `number` was added later.
CREATE TABLE stack (
  name TEXT NOT NULL, version TEXT NOT NULL, number BIGINT NOT NULL, sha256 TEXT NOT NULL, content TEXT NOT NULL,
  PRIMARY KEY (name, version));
CREATE TABLE service (cluster TEXT NOT NULL, name TEXT NOT NULL, content TEXT NOT NULL, PRIMARY KEY (cluster, name));
CREATE TABLE service_version (
  cluster TEXT NOT NULL, name TEXT NOT NULL, number BIGINT NOT NULL, content TEXT NOT NULL,
  PRIMARY KEY (cluster, name, number),
  FOREIGN KEY (cluster, name) REFERENCES service (cluster, name) ON DELETE CASCADE);
-- The artifacts that a service keeps from being deleted.
CREATE TABLE service_artifact (
  cluster TEXT NOT NULL, name TEXT NOT NULL, sha256 TEXT NOT NULL, PRIMARY KEY (sha256, cluster, name),
  FOREIGN KEY (cluster, name) REFERENCES service (cluster, name) ON DELETE CASCADE);
-- An operation has the number of its job, and may outlive both that and its service.
CREATE TABLE service_operation (
  id BIGINT PRIMARY KEY, cluster TEXT NOT NULL, name TEXT NOT NULL, ended_at BIGINT, content TEXT NOT NULL);
CREATE INDEX service_operation_name ON service_operation (cluster, name, id);
