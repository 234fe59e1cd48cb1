-- A dump of schema 2, without accounts and tokens.
PRAGMA foreign_keys = OFF;
BEGIN TRANSACTION;
CREATE TABLE account (name TEXT PRIMARY KEY, password TEXT, created_at BIGINT NOT NULL);
CREATE TABLE event (
  id BIGINT PRIMARY KEY, at BIGINT NOT NULL, who TEXT NOT NULL, what TEXT NOT NULL,
  job_id BIGINT, host TEXT, detail TEXT NOT NULL);
INSERT INTO "event" VALUES(1,1798251279340,'admin','token.added',NULL,NULL,'for the host h1 in the cluster demo');
INSERT INTO "event" VALUES(2,1798251279415,'h1','host.enrolled',NULL,'h1','');
INSERT INTO "event" VALUES(3,1798251279499,'h1','host.connected',NULL,'h1','');
INSERT INTO "event" VALUES(4,1798251279578,'admin','job.submitted',1,NULL,'');
INSERT INTO "event" VALUES(5,1798251279578,'server','job.started',1,NULL,'');
INSERT INTO "event" VALUES(6,1798251279578,'server','task.started',1,'h1','order 1');
INSERT INTO "event" VALUES(7,1798251279644,'server','task.ended',1,'h1','FAILED: exit code 3');
INSERT INTO "event" VALUES(8,1798251279644,'server','job.ended',1,NULL,'FAILED: 1 of 1 hosts failed');
CREATE TABLE host (
  name TEXT PRIMARY KEY, cluster TEXT NOT NULL, machine TEXT NOT NULL UNIQUE, key_hash TEXT NOT NULL UNIQUE,
  labels TEXT NOT NULL, facts TEXT NOT NULL,                       -- JSON
  next_order BIGINT NOT NULL, seen_order BIGINT NOT NULL, gossip_address TEXT NOT NULL,
  enrolled_at BIGINT NOT NULL, seen_at BIGINT NOT NULL);
INSERT INTO "host" VALUES('h1','demo','h1','f72f8424bd05c9ec1e6e8a0c3090a184c8e8d02c9ddf2a540942b5c737531ad9','{}','{"options":1}',2,1,'127.0.0.1:45402',1798251279415,1798251279610);
CREATE TABLE job (
  id BIGINT PRIMARY KEY, name TEXT NOT NULL, state TEXT NOT NULL, reason TEXT, author TEXT NOT NULL,
  request_key TEXT, request_hash TEXT, exclusive BIGINT NOT NULL, retry_of BIGINT,
  created_at BIGINT NOT NULL, started_at BIGINT, cancelled_at BIGINT, ended_at BIGINT,
  UNIQUE (author, request_key));
INSERT INTO "job" VALUES(1,'','FAILED','1 of 1 hosts failed','admin','auto-a5f20edb8daa4918fb16f9c7b54574c0','ab7e505cb429daad73741d7960e7c3c8c2b6410d5cee2d361d7e03fcdc06e5c3',1,NULL,1798251279578,1798251279578,NULL,1798251279644);
CREATE TABLE job_options (job_id BIGINT PRIMARY KEY REFERENCES job (id) ON DELETE CASCADE, options TEXT NOT NULL);
INSERT INTO "job_options" VALUES(1,'{"keep_going":true,"stages":[{"name":"first","parallel_percent":50,"host":{"user":"nobody","cwd":"/srv","env":{"A":"größe"},"stdin_base64":"aW5wdXQ=","script":"exit 3"}},{"host":{"owner":"nobody:nogroup"}}]}');
CREATE TABLE meta (name TEXT PRIMARY KEY, value TEXT NOT NULL);
INSERT INTO "meta" VALUES('schema','2');
CREATE TABLE permission (
  account TEXT NOT NULL REFERENCES account (name) ON DELETE CASCADE,
  cluster TEXT NOT NULL,                                           -- * means all
  role TEXT NOT NULL, PRIMARY KEY (account, cluster));
CREATE TABLE stage (
  job_id BIGINT NOT NULL REFERENCES job (id) ON DELETE CASCADE, number BIGINT NOT NULL, state TEXT NOT NULL,
  action TEXT NOT NULL,                                            -- JSON
  parallel BIGINT NOT NULL, tolerate BIGINT NOT NULL, wait BIGINT, timeout BIGINT NOT NULL,
  PRIMARY KEY (job_id, number));
INSERT INTO "stage" VALUES(1,1,'FAILED','{"exec":{"command":["script","a"]}}',1,0,NULL,3600000);
INSERT INTO "stage" VALUES(1,2,'CANCELED','{"file":{"to":"/srv/a","content":"b"}}',0,0,NULL,3600000);
CREATE TABLE task (
  job_id BIGINT NOT NULL, stage BIGINT NOT NULL, host TEXT NOT NULL, state TEXT NOT NULL, reason TEXT,
  order_number BIGINT, exit_code BIGINT, log_bytes BIGINT NOT NULL,
  start_by BIGINT, started_at BIGINT, deadline BIGINT, ended_at BIGINT, reported_at BIGINT,
  PRIMARY KEY (job_id, stage, host),
  FOREIGN KEY (job_id, stage) REFERENCES stage (job_id, number) ON DELETE CASCADE);
INSERT INTO "task" VALUES(1,1,'h1','FAILED','exit code 3',1,3,0,1798251309578,1798251279578,1798254939578,1798251279644,1798251279644);
INSERT INTO "task" VALUES(1,2,'h1','CANCELED','skipped: h1 failed in stage 1',NULL,NULL,0,NULL,NULL,NULL,1798251279644,NULL);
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
CREATE INDEX job_retry ON job (retry_of) WHERE retry_of IS NOT NULL;
COMMIT;
