-- A dump of schema 3, without accounts and tokens. In the rollback of update 1, h1 still owes its restore.
PRAGMA foreign_keys = OFF;
BEGIN TRANSACTION;
CREATE TABLE account (name TEXT PRIMARY KEY, password TEXT, created_at BIGINT NOT NULL);
CREATE TABLE artifact (sha256 TEXT PRIMARY KEY, size BIGINT NOT NULL, uploaded_at BIGINT NOT NULL);
INSERT INTO "artifact" VALUES('aa5cf104d8102d1bae8d3b7a1e207d47b89445dce62a589a5fef549fded20555',2143,1798264370852);
CREATE TABLE artifact_uploader (
  sha256 TEXT NOT NULL REFERENCES artifact (sha256) ON DELETE CASCADE,
  account TEXT NOT NULL REFERENCES account (name) ON DELETE CASCADE,
  PRIMARY KEY (sha256, account));
CREATE TABLE artifact_use (
  job_id BIGINT NOT NULL, stage BIGINT NOT NULL, sha256 TEXT NOT NULL, PRIMARY KEY (job_id, stage, sha256),
  FOREIGN KEY (job_id, stage) REFERENCES stage (job_id, number) ON DELETE CASCADE);
INSERT INTO "artifact_use" VALUES(1,1,'aa5cf104d8102d1bae8d3b7a1e207d47b89445dce62a589a5fef549fded20555');
CREATE TABLE component (host TEXT NOT NULL, name TEXT NOT NULL, content TEXT NOT NULL, PRIMARY KEY (host, name));
INSERT INTO "component" VALUES('h1','web','{"host":"h1","name":"web","version":"1.0","state":"healthy","reason":null,"update":null}');
CREATE TABLE event (
  id BIGINT PRIMARY KEY, at BIGINT NOT NULL, who TEXT NOT NULL, what TEXT NOT NULL,
  job_id BIGINT, host TEXT, detail TEXT NOT NULL);
INSERT INTO "event" VALUES(1,1798264369455,'admin','token.added',NULL,NULL,'for the host h1 in the cluster demo');
INSERT INTO "event" VALUES(2,1798264369499,'admin','token.added',NULL,NULL,'for the host h2 in the cluster demo');
INSERT INTO "event" VALUES(3,1798264369845,'h1','host.enrolled',NULL,'h1','');
INSERT INTO "event" VALUES(4,1798264370076,'h2','host.enrolled',NULL,'h2','');
INSERT INTO "event" VALUES(5,1798264370457,'h1','host.connected',NULL,'h1','');
INSERT INTO "event" VALUES(6,1798264370527,'h2','host.connected',NULL,'h2','');
INSERT INTO "event" VALUES(7,1798264370928,'admin','job.submitted',1,NULL,'update web 1.0');
INSERT INTO "event" VALUES(8,1798264370928,'server','job.started',1,NULL,'');
INSERT INTO "event" VALUES(9,1798264370928,'server','task.started',1,'h1','order 1');
INSERT INTO "event" VALUES(10,1798264370928,'server','task.started',1,'h2','order 1');
INSERT INTO "event" VALUES(11,1798264370928,'admin','update.started',1,NULL,'web 1.0');
INSERT INTO "event" VALUES(12,1798264371588,'server','task.ended',1,'h1','SUCCESSFUL');
INSERT INTO "event" VALUES(13,1798264371647,'server','task.ended',1,'h2','SUCCESSFUL');
INSERT INTO "event" VALUES(14,1798264371647,'server','task.started',1,'h1','order 2');
INSERT INTO "event" VALUES(15,1798264372197,'h1','component.healthy',NULL,'h1','web 1.0');
INSERT INTO "event" VALUES(16,1798264372207,'server','task.ended',1,'h1','SUCCESSFUL');
INSERT INTO "event" VALUES(17,1798264372207,'server','task.started',1,'h2','order 2');
INSERT INTO "event" VALUES(18,1798264372837,'h2','component.healthy',NULL,'h2','web 1.0');
INSERT INTO "event" VALUES(19,1798264372842,'server','task.ended',1,'h2','SUCCESSFUL');
INSERT INTO "event" VALUES(20,1798264372842,'server','task.started',1,'h1','order 3');
INSERT INTO "event" VALUES(21,1798264372842,'server','task.started',1,'h2','order 3');
INSERT INTO "event" VALUES(22,1798264373294,'server','task.ended',1,'h2','SUCCESSFUL');
INSERT INTO "event" VALUES(23,1798264373329,'server','task.ended',1,'h1','SUCCESSFUL');
INSERT INTO "event" VALUES(24,1798264373329,'server','job.ended',1,NULL,'SUCCESSFUL');
INSERT INTO "event" VALUES(25,1798264373329,'server','update.ended',1,NULL,'SUCCESSFUL');
INSERT INTO "event" VALUES(26,1798264374049,'h1','host.disconnected',NULL,'h1','');
INSERT INTO "event" VALUES(28,1798264374567,'admin','job.submitted',2,NULL,'roll back web 1.0 (update 1)');
INSERT INTO "event" VALUES(29,1798264374567,'server','job.started',2,NULL,'');
INSERT INTO "event" VALUES(30,1798264374567,'server','task.started',2,'h2','order 4');
INSERT INTO "event" VALUES(27,1798264374567,'admin','update.rolling_back',1,NULL,'requested by admin');
INSERT INTO "event" VALUES(31,1798264374984,'server','task.ended',2,'h2','SUCCESSFUL');
INSERT INTO "event" VALUES(32,1798264374984,'server','job.ended',2,NULL,'SUCCESSFUL');
CREATE TABLE host (
  name TEXT PRIMARY KEY, cluster TEXT NOT NULL, machine TEXT NOT NULL UNIQUE, key_hash TEXT NOT NULL UNIQUE,
  labels TEXT NOT NULL, facts TEXT NOT NULL,                       -- JSON
  next_order BIGINT NOT NULL, seen_order BIGINT NOT NULL, gossip_address TEXT NOT NULL,
  enrolled_at BIGINT NOT NULL, seen_at BIGINT NOT NULL);
INSERT INTO "host" VALUES('h1','demo','h1','c490f5f2e69d90fcab0fd7a360528c09d62d79e97981fbd50a611fdbf16cfda8','{}','{"agent":"0.1.0","architecture":"x86_64","components":[{"name":"web","reason":null,"state":"healthy","version":"1.0"}],"disk_bytes":270553174016,"disk_free_bytes":60957663232,"kernel":"6.1.0","load":18.67431640625,"memory_bytes":25273536512,"options":1,"previous":{},"processors":2,"steps":1,"system":"Debian GNU/Linux 12 (bookworm)","uptime_seconds":4003}',4,3,'127.0.0.1:34261',1798264369845,1798264373330);
INSERT INTO "host" VALUES('h2','demo','h2','1e24dd3bb75086ab8a372863d4dd4a881401a995f9b3b09a072222a61606b54e','{}','{"agent":"0.1.0","architecture":"x86_64","components":[],"disk_bytes":270553174016,"disk_free_bytes":60956368896,"kernel":"6.1.0","load":19.42138671875,"memory_bytes":25273536512,"options":1,"previous":{},"processors":2,"steps":1,"system":"Debian GNU/Linux 12 (bookworm)","uptime_seconds":4005}',5,4,'127.0.0.1:49039',1798264370076,1798264374988);
CREATE TABLE job (
  id BIGINT PRIMARY KEY, name TEXT NOT NULL, state TEXT NOT NULL, reason TEXT, author TEXT NOT NULL,
  request_key TEXT, request_hash TEXT, exclusive BIGINT NOT NULL, retry_of BIGINT,
  created_at BIGINT NOT NULL, started_at BIGINT, cancelled_at BIGINT, ended_at BIGINT,
  UNIQUE (author, request_key));
INSERT INTO "job" VALUES(1,'update web 1.0','SUCCESSFUL',NULL,'admin','auto-bfa0942bfff17516e6b94e19c4d17f59','52ee8861e7287c060d9cf5dddf3df72e02ac6456ac5e1a0bd38ca6b79874ff8a',1,NULL,1798264370928,1798264370928,NULL,1798264373329);
INSERT INTO "job" VALUES(2,'roll back web 1.0 (update 1)','SUCCESSFUL',NULL,'admin',NULL,NULL,0,NULL,1798264374567,1798264374567,NULL,1798264374984);
CREATE TABLE job_options (job_id BIGINT PRIMARY KEY REFERENCES job (id) ON DELETE CASCADE, options TEXT NOT NULL);
CREATE TABLE meta (name TEXT PRIMARY KEY, value TEXT NOT NULL);
INSERT INTO "meta" VALUES('schema','3');
CREATE TABLE permission (
  account TEXT NOT NULL REFERENCES account (name) ON DELETE CASCADE,
  cluster TEXT NOT NULL,                                           -- * means all
  role TEXT NOT NULL, PRIMARY KEY (account, cluster));
CREATE TABLE rollout (id BIGINT PRIMARY KEY, name TEXT NOT NULL, state TEXT NOT NULL, ended_at BIGINT, content TEXT NOT NULL);
INSERT INTO "rollout" VALUES(1,'web','ROLLING_BACK',NULL,'{"id":1,"name":"web","version":"1.0","kind":"archive","artifact":"aa5cf104d8102d1bae8d3b7a1e207d47b89445dce62a589a5fef549fded20555","services":[],"check":"true","ready":"1m","soak":"0s","every":"1m","timeout":"10m","no_rollback":false,"force":false,"state":"ROLLING_BACK","reason":"requested by admin","ticket":"c3d578ed508c48b9","author":"admin","parallel":1,"created_at":1798264370928,"succeeded_at":1798264373329,"ended_at":null}');
CREATE TABLE rollout_host (
  rollout_id BIGINT NOT NULL REFERENCES rollout (id) ON DELETE CASCADE, host TEXT NOT NULL, content TEXT NOT NULL,
  PRIMARY KEY (rollout_id, host));
INSERT INTO "rollout_host" VALUES(1,'h1','{"host":"h1","state":"owed","previous":null,"reason":"not connected","canary":true,"failed":false,"deferred":true,"failed_restores":0,"jobs":[]}');
INSERT INTO "rollout_host" VALUES(1,'h2','{"host":"h2","state":"restored","previous":null,"reason":null,"canary":false,"failed":false,"deferred":false,"failed_restores":0,"jobs":[2]}');
CREATE TABLE stage (
  job_id BIGINT NOT NULL REFERENCES job (id) ON DELETE CASCADE, number BIGINT NOT NULL, state TEXT NOT NULL,
  action TEXT NOT NULL,                                            -- JSON
  parallel BIGINT NOT NULL, tolerate BIGINT NOT NULL, wait BIGINT, timeout BIGINT NOT NULL,
  PRIMARY KEY (job_id, number));
INSERT INTO "stage" VALUES(1,1,'SUCCESSFUL','{"exec":{"command":["/proc/self/exe","step","prepare","[\"c3d578ed508c48b9\",{\"artifact\":\"aa5cf104d8102d1bae8d3b7a1e207d47b89445dce62a589a5fef549fded20555\",\"check\":\"true\",\"every\":\"1m\",\"force\":false,\"kind\":\"archive\",\"name\":\"web\",\"no_rollback\":false,\"ready\":\"1m\",\"services\":[],\"soak\":\"0s\",\"timeout\":\"10m\",\"version\":\"1.0\"}]"]}}',32,0,NULL,660000);
INSERT INTO "stage" VALUES(1,2,'SUCCESSFUL','{"exec":{"command":["/proc/self/exe","step","install","{\"name\":\"web\",\"ticket\":\"c3d578ed508c48b9\",\"version\":\"1.0\"}"]}}',1,0,NULL,2580000);
INSERT INTO "stage" VALUES(1,3,'SUCCESSFUL','{"exec":{"command":["/proc/self/exe","step","install","{\"name\":\"web\",\"ticket\":\"c3d578ed508c48b9\",\"version\":\"1.0\"}"]}}',1,0,NULL,2580000);
INSERT INTO "stage" VALUES(1,4,'SUCCESSFUL','{"exec":{"command":["/proc/self/exe","step","verify","{\"name\":\"web\",\"ticket\":\"c3d578ed508c48b9\",\"version\":\"1.0\"}"]}}',0,0,NULL,60000);
INSERT INTO "stage" VALUES(2,1,'SUCCESSFUL','{"exec":{"command":["/proc/self/exe","step","restore","{\"name\":\"web\",\"ticket\":\"c3d578ed508c48b9\",\"version\":\"1.0\"}"]}}',0,0,NULL,1320000);
CREATE TABLE task (
  job_id BIGINT NOT NULL, stage BIGINT NOT NULL, host TEXT NOT NULL, state TEXT NOT NULL, reason TEXT,
  order_number BIGINT, exit_code BIGINT, log_bytes BIGINT NOT NULL,
  start_by BIGINT, started_at BIGINT, deadline BIGINT, ended_at BIGINT, reported_at BIGINT,
  PRIMARY KEY (job_id, stage, host),
  FOREIGN KEY (job_id, stage) REFERENCES stage (job_id, number) ON DELETE CASCADE);
INSERT INTO "task" VALUES(1,1,'h1','SUCCESSFUL',NULL,1,0,52,1798264400928,1798264370928,1798265090928,1798264371588,1798264371588);
INSERT INTO "task" VALUES(1,1,'h2','SUCCESSFUL',NULL,1,0,52,1798264400928,1798264370928,1798265090928,1798264371647,1798264371647);
INSERT INTO "task" VALUES(1,2,'h1','SUCCESSFUL',NULL,2,0,99,1798264401647,1798264371647,1798267011647,1798264372207,1798264372207);
INSERT INTO "task" VALUES(1,3,'h2','SUCCESSFUL',NULL,2,0,99,1798264402207,1798264372207,1798267012207,1798264372842,1798264372842);
INSERT INTO "task" VALUES(1,4,'h1','SUCCESSFUL',NULL,3,0,19,1798264402842,1798264372842,1798264492842,1798264373329,1798264373329);
INSERT INTO "task" VALUES(1,4,'h2','SUCCESSFUL',NULL,3,0,19,1798264402842,1798264372842,1798264492842,1798264373294,1798264373294);
INSERT INTO "task" VALUES(2,1,'h2','SUCCESSFUL',NULL,4,0,53,1798264404567,1798264374567,1798265754567,1798264374984,1798264374984);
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
CREATE INDEX artifact_use_sha256 ON artifact_use (sha256, job_id);
CREATE INDEX rollout_name ON rollout (name, id);
COMMIT;
