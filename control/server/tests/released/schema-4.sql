-- A dump of schema 4, without accounts and tokens: a service with three settings versions, an open batch, and a refusal
-- of the drop folder.
PRAGMA foreign_keys = OFF;
BEGIN TRANSACTION;
CREATE TABLE account (name TEXT PRIMARY KEY, password TEXT, created_at BIGINT NOT NULL);
CREATE TABLE artifact (sha256 TEXT PRIMARY KEY, size BIGINT NOT NULL, uploaded_at BIGINT NOT NULL);
INSERT INTO "artifact" VALUES('9b3458aba45ff0d61982e901e1b2025afe1c94313d50837fe3a4bf9517029c7a',8192,1798311796463);
INSERT INTO "artifact" VALUES('e74d7ea71053d4c6465a1213d3b1b90e3e9d473ccb4ba8afd4b864f4b5c06b0d',758,1798311796584);
INSERT INTO "artifact" VALUES('570166d758cb08c7659c4184197b4bb5280c77524b6299a077b63f1e7ce1a3b6',762,1798311798007);
INSERT INTO "artifact" VALUES('d7d75fa6ced448d3c25e9f48e656c98119c4b1a152a9067788d6b165559cb60d',755,1798311799539);
CREATE TABLE artifact_uploader (
  sha256 TEXT NOT NULL REFERENCES artifact (sha256) ON DELETE CASCADE,
  account TEXT NOT NULL REFERENCES account (name) ON DELETE CASCADE,
  PRIMARY KEY (sha256, account));
CREATE TABLE artifact_use (
  job_id BIGINT NOT NULL, stage BIGINT NOT NULL, sha256 TEXT NOT NULL, PRIMARY KEY (job_id, stage, sha256),
  FOREIGN KEY (job_id, stage) REFERENCES stage (job_id, number) ON DELETE CASCADE);
INSERT INTO "artifact_use" VALUES(1,1,'e74d7ea71053d4c6465a1213d3b1b90e3e9d473ccb4ba8afd4b864f4b5c06b0d');
INSERT INTO "artifact_use" VALUES(1,1,'9b3458aba45ff0d61982e901e1b2025afe1c94313d50837fe3a4bf9517029c7a');
INSERT INTO "artifact_use" VALUES(2,1,'570166d758cb08c7659c4184197b4bb5280c77524b6299a077b63f1e7ce1a3b6');
INSERT INTO "artifact_use" VALUES(2,1,'9b3458aba45ff0d61982e901e1b2025afe1c94313d50837fe3a4bf9517029c7a');
INSERT INTO "artifact_use" VALUES(3,1,'d7d75fa6ced448d3c25e9f48e656c98119c4b1a152a9067788d6b165559cb60d');
INSERT INTO "artifact_use" VALUES(3,1,'9b3458aba45ff0d61982e901e1b2025afe1c94313d50837fe3a4bf9517029c7a');
CREATE TABLE batch (
  id BIGINT PRIMARY KEY, author TEXT NOT NULL, request_key TEXT, request_hash TEXT, list TEXT,
  content TEXT NOT NULL, progress TEXT NOT NULL, ended_at BIGINT, is_removed BIGINT NOT NULL,
  UNIQUE (author, request_key));
INSERT INTO "batch" VALUES(1,'admin','auto-e095da48e7499e92aae3919ef45b8068','05a9be7fd72232ef46838200a47759bb41160128489895b6b001c82202515fae','items f18892559a9f6f88806189d694c32a7e1d3fb28017416bd860c6e2371b97f96c','{"id":1,"author":"admin","command":["sleep","{}"],"hosts":{"h1":"demo","h2":"demo"},"count":5,"list":"items f18892559a9f6f88806189d694c32a7e1d3fb28017416bd860c6e2371b97f96c","retries":0,"timeout":"1h","created_at":1798311801306}','{"state":"RUNNING","reason":null,"pending":1,"running":2,"successful":2,"failed":0,"canceled":0,"next":4,"fresh":4,"cancelled_at":null,"ended_at":null}',NULL,0);
CREATE TABLE batch_cluster (
  batch_id BIGINT NOT NULL REFERENCES batch (id) ON DELETE CASCADE, cluster TEXT NOT NULL,
  PRIMARY KEY (batch_id, cluster));
INSERT INTO "batch_cluster" VALUES(1,'demo');
CREATE TABLE batch_event (event_id BIGINT PRIMARY KEY, batch_id BIGINT NOT NULL);
INSERT INTO "batch_event" VALUES(81,1);
CREATE TABLE batch_item (
  batch_id BIGINT NOT NULL, number BIGINT NOT NULL, state TEXT NOT NULL, job_id BIGINT NOT NULL, content TEXT NOT NULL,
  PRIMARY KEY (batch_id, number));
INSERT INTO "batch_item" VALUES(1,0,'SUCCESSFUL',5,'{"number":0,"item":"0","state":"SUCCESSFUL","reason":null,"job":5,"host":"h1","earlier_hosts":[]}');
INSERT INTO "batch_item" VALUES(1,1,'SUCCESSFUL',6,'{"number":1,"item":"0","state":"SUCCESSFUL","reason":null,"job":6,"host":"h2","earlier_hosts":[]}');
INSERT INTO "batch_item" VALUES(1,2,'RUNNING',7,'{"number":2,"item":"999","state":"RUNNING","reason":null,"job":7,"host":"h2","earlier_hosts":[]}');
INSERT INTO "batch_item" VALUES(1,3,'RUNNING',8,'{"number":3,"item":"998","state":"RUNNING","reason":null,"job":8,"host":"h1","earlier_hosts":[]}');
CREATE TABLE batch_list (
  list TEXT NOT NULL, start BIGINT NOT NULL, saved_at BIGINT NOT NULL, items TEXT NOT NULL, PRIMARY KEY (list, start));
INSERT INTO "batch_list" VALUES('items f18892559a9f6f88806189d694c32a7e1d3fb28017416bd860c6e2371b97f96c',0,1798311801295,'["0","0","999","998","0"]');
CREATE TABLE component (host TEXT NOT NULL, name TEXT NOT NULL, content TEXT NOT NULL, PRIMARY KEY (host, name));
CREATE TABLE event (
  id BIGINT PRIMARY KEY, at BIGINT NOT NULL, who TEXT NOT NULL, what TEXT NOT NULL,
  job_id BIGINT, host TEXT, detail TEXT NOT NULL);
INSERT INTO "event" VALUES(1,1798311795986,'admin','token.added',NULL,NULL,'for the host h1 in the cluster demo');
INSERT INTO "event" VALUES(2,1798311796007,'admin','token.added',NULL,NULL,'for the host h2 in the cluster demo');
INSERT INTO "event" VALUES(3,1798311796098,'h1','host.enrolled',NULL,'h1','');
INSERT INTO "event" VALUES(4,1798311796201,'h2','host.enrolled',NULL,'h2','');
INSERT INTO "event" VALUES(5,1798311796307,'h1','host.connected',NULL,'h1','');
INSERT INTO "event" VALUES(6,1798311796357,'h2','host.connected',NULL,'h2','');
INSERT INTO "event" VALUES(7,1798311796591,'admin','job.submitted',1,NULL,'service add hello');
INSERT INTO "event" VALUES(8,1798311796591,'server','job.started',1,NULL,'');
INSERT INTO "event" VALUES(9,1798311796591,'server','task.started',1,'h1','order 1');
INSERT INTO "event" VALUES(10,1798311796591,'server','task.started',1,'h2','order 1');
INSERT INTO "event" VALUES(11,1798311796591,'admin','service.started',1,NULL,'service add hello');
INSERT INTO "event" VALUES(12,1798311797131,'server','task.ended',1,'h1','SUCCESSFUL');
INSERT INTO "event" VALUES(13,1798311797131,'server','task.ended',1,'h2','SUCCESSFUL');
INSERT INTO "event" VALUES(14,1798311797131,'server','task.started',1,'h1','order 2');
INSERT INTO "event" VALUES(15,1798311797131,'server','task.started',1,'h2','order 2');
INSERT INTO "event" VALUES(16,1798311797245,'server','task.ended',1,'h2','SUCCESSFUL');
INSERT INTO "event" VALUES(17,1798311797263,'server','task.ended',1,'h1','SUCCESSFUL');
INSERT INTO "event" VALUES(18,1798311797263,'server','task.started',1,'h1','order 3');
INSERT INTO "event" VALUES(19,1798311797263,'server','task.started',1,'h2','order 3');
INSERT INTO "event" VALUES(20,1798311797452,'server','task.ended',1,'h1','SUCCESSFUL');
INSERT INTO "event" VALUES(21,1798311797511,'server','task.ended',1,'h2','SUCCESSFUL');
INSERT INTO "event" VALUES(22,1798311797511,'server','task.started',1,'h1','order 4');
INSERT INTO "event" VALUES(23,1798311797511,'server','task.started',1,'h2','order 4');
INSERT INTO "event" VALUES(24,1798311797524,'h1','service.unhealthy',NULL,'h1','hello web: check.sh exited with code 7: curl: (7) Failed to connect to 127.0.0.1 port 38080 after 4 ms: Couldn''t connect to server');
INSERT INTO "event" VALUES(26,1798311797823,'server','task.ended',1,'h1','SUCCESSFUL');
INSERT INTO "event" VALUES(25,1798311797823,'h1','service.healthy',NULL,'h1','hello web: Hello from h1');
INSERT INTO "event" VALUES(27,1798311797893,'h2','service.healthy',NULL,'h2','hello web: Hello from h2');
INSERT INTO "event" VALUES(28,1798311797895,'server','task.ended',1,'h2','SUCCESSFUL');
INSERT INTO "event" VALUES(29,1798311797895,'server','job.ended',1,NULL,'SUCCESSFUL');
INSERT INTO "event" VALUES(30,1798311797895,'server','service.ended',1,NULL,'SUCCESSFUL');
INSERT INTO "event" VALUES(31,1798311798019,'admin','job.submitted',2,NULL,'service set hello');
INSERT INTO "event" VALUES(32,1798311798019,'server','job.started',2,NULL,'');
INSERT INTO "event" VALUES(33,1798311798019,'server','task.started',2,'h1','order 5');
INSERT INTO "event" VALUES(34,1798311798019,'server','task.started',2,'h2','order 5');
INSERT INTO "event" VALUES(35,1798311798019,'admin','service.started',2,NULL,'service set hello');
INSERT INTO "event" VALUES(36,1798311798199,'server','task.ended',2,'h1','SUCCESSFUL');
INSERT INTO "event" VALUES(37,1798311798216,'server','task.ended',2,'h2','SUCCESSFUL');
INSERT INTO "event" VALUES(38,1798311798216,'server','task.started',2,'h1','order 6');
INSERT INTO "event" VALUES(39,1798311798216,'server','task.started',2,'h2','order 6');
INSERT INTO "event" VALUES(40,1798311798320,'server','task.ended',2,'h1','SUCCESSFUL');
INSERT INTO "event" VALUES(41,1798311798348,'server','task.ended',2,'h2','SUCCESSFUL');
INSERT INTO "event" VALUES(42,1798311798348,'server','task.started',2,'h1','order 7');
INSERT INTO "event" VALUES(43,1798311798803,'server','task.ended',2,'h1','SUCCESSFUL');
INSERT INTO "event" VALUES(44,1798311798803,'server','task.started',2,'h2','order 7');
INSERT INTO "event" VALUES(45,1798311799269,'server','task.ended',2,'h2','SUCCESSFUL');
INSERT INTO "event" VALUES(46,1798311799269,'server','task.started',2,'h1','order 8');
INSERT INTO "event" VALUES(47,1798311799269,'server','task.started',2,'h2','order 8');
INSERT INTO "event" VALUES(48,1798311799390,'server','task.ended',2,'h2','SUCCESSFUL');
INSERT INTO "event" VALUES(49,1798311799409,'server','task.ended',2,'h1','SUCCESSFUL');
INSERT INTO "event" VALUES(50,1798311799409,'server','job.ended',2,NULL,'SUCCESSFUL');
INSERT INTO "event" VALUES(51,1798311799409,'server','service.ended',2,NULL,'SUCCESSFUL');
INSERT INTO "event" VALUES(52,1798311799547,'admin','job.submitted',3,NULL,'service set hello');
INSERT INTO "event" VALUES(53,1798311799547,'server','job.started',3,NULL,'');
INSERT INTO "event" VALUES(54,1798311799547,'server','task.started',3,'h1','order 9');
INSERT INTO "event" VALUES(55,1798311799547,'server','task.started',3,'h2','order 9');
INSERT INTO "event" VALUES(56,1798311799547,'admin','service.started',3,NULL,'service set hello');
INSERT INTO "event" VALUES(57,1798311799688,'server','task.ended',3,'h1','SUCCESSFUL');
INSERT INTO "event" VALUES(58,1798311799720,'server','task.ended',3,'h2','SUCCESSFUL');
INSERT INTO "event" VALUES(59,1798311799720,'server','task.started',3,'h1','order 10');
INSERT INTO "event" VALUES(60,1798311799720,'server','task.started',3,'h2','order 10');
INSERT INTO "event" VALUES(61,1798311799837,'server','task.ended',3,'h2','SUCCESSFUL');
INSERT INTO "event" VALUES(62,1798311799848,'server','task.ended',3,'h1','SUCCESSFUL');
INSERT INTO "event" VALUES(63,1798311799848,'server','task.started',3,'h1','order 11');
INSERT INTO "event" VALUES(64,1798311800599,'server','task.ended',3,'h1','FAILED: not healthy: run.sh exited with code 1: socket.gaierror: [Errno -8] Servname not supported for ai_socktype');
INSERT INTO "event" VALUES(65,1798311800599,'server','job.ended',3,NULL,'FAILED: stage 3 failed on 1 of 2 hosts');
INSERT INTO "event" VALUES(67,1798311800599,'admin','job.submitted',4,NULL,'roll back service hello (job 3)');
INSERT INTO "event" VALUES(68,1798311800599,'server','job.started',4,NULL,'');
INSERT INTO "event" VALUES(69,1798311800599,'server','task.started',4,'h1','order 12');
INSERT INTO "event" VALUES(70,1798311800599,'server','task.started',4,'h2','order 11');
INSERT INTO "event" VALUES(66,1798311800599,'server','service.rolling_back',3,NULL,'h1: not healthy: run.sh exited with code 1: socket.gaierror: [Errno -8] Servname not supported for ai_socktype');
INSERT INTO "event" VALUES(71,1798311800743,'server','task.ended',4,'h2','SUCCESSFUL');
INSERT INTO "event" VALUES(72,1798311800764,'server','task.ended',4,'h1','SUCCESSFUL');
INSERT INTO "event" VALUES(73,1798311800764,'server','task.started',4,'h1','order 13');
INSERT INTO "event" VALUES(74,1798311801006,'server','task.ended',4,'h1','SUCCESSFUL');
INSERT INTO "event" VALUES(75,1798311801006,'server','task.started',4,'h2','order 12');
INSERT INTO "event" VALUES(76,1798311801110,'server','task.ended',4,'h2','SUCCESSFUL');
INSERT INTO "event" VALUES(77,1798311801110,'server','job.ended',4,NULL,'SUCCESSFUL');
INSERT INTO "event" VALUES(78,1798311801110,'server','service.ended',3,NULL,'ROLLED_BACK: h1: not healthy: run.sh exited with code 1: socket.gaierror: [Errno -8] Servname not supported for ai_socktype');
INSERT INTO "event" VALUES(79,1798311801192,'admin','host.labelled',NULL,'h1','');
INSERT INTO "event" VALUES(80,1798311801245,'admin','host.labelled',NULL,'h2','');
INSERT INTO "event" VALUES(81,1798311801306,'admin','batch.started',NULL,NULL,'batch 1: 5 × sleep {}');
INSERT INTO "event" VALUES(82,1798311801911,'admin','inbox.refused',NULL,NULL,'drop, key drop-1798311801153-94a17225c8b2493c6af26ac16b78c906: the message is not JSON: expected ident at line 1 column 2');
CREATE TABLE host (
  name TEXT PRIMARY KEY, cluster TEXT NOT NULL, machine TEXT NOT NULL UNIQUE, key_hash TEXT NOT NULL UNIQUE,
  labels TEXT NOT NULL, facts TEXT NOT NULL,                       -- JSON
  next_order BIGINT NOT NULL, seen_order BIGINT NOT NULL, gossip_address TEXT NOT NULL,
  enrolled_at BIGINT NOT NULL, seen_at BIGINT NOT NULL);
INSERT INTO "host" VALUES('h1','demo','h1','544e2954b82e2adda729c9a7298b2787c4cef90dd1a6ebe362b93e76ff3f5568','{"slots":"1"}','{"agent":"0.1.0","architecture":"x86_64","components":[],"disk_bytes":270553174016,"disk_free_bytes":63148793856,"kernel":"6.18.44-fc-v5701","load":7.80126953125,"memory_bytes":25276125184,"options":1,"previous":{},"processors":2,"services":[{"detail":"Grüße from h1","fingerprint":"04387c62c17a508a865a3e506f9ebbc63a96379782b8bd3e5c7e7639fede2365","role":"web","service":"hello","settings_version":2,"state":"healthy"}],"stacks":1,"steps":1,"system":"Debian GNU/Linux 12 (bookworm)","unchanged":[],"uptime_seconds":4574}',16,15,'127.0.0.1:59136',1798311796098,1798311801510);
INSERT INTO "host" VALUES('h2','demo','h2','feddf5c735b63c3dd2de33d7853fc5b835a350da4cd8650aded11f9a014c3d15','{"slots":"1"}','{"agent":"0.1.0","architecture":"x86_64","components":[],"disk_bytes":270553174016,"disk_free_bytes":63148732416,"kernel":"6.18.44-fc-v5701","load":7.80126953125,"memory_bytes":25276125184,"options":1,"previous":{},"processors":2,"services":[{"detail":"Grüße from h2","fingerprint":"687ebd69267a6a25713e85d38d647ece72bd526804079c32b7cf6c4eba4fc335","role":"web","service":"hello","settings_version":2,"state":"healthy"}],"stacks":1,"steps":1,"system":"Debian GNU/Linux 12 (bookworm)","unchanged":[],"uptime_seconds":4574}',15,14,'127.0.0.1:52977',1798311796201,1798311801479);
CREATE TABLE inbox_answer (
  event_id BIGINT PRIMARY KEY REFERENCES event (id) ON DELETE CASCADE,
  source TEXT NOT NULL, message TEXT NOT NULL, request_key TEXT NOT NULL,
  status BIGINT NOT NULL, detail TEXT NOT NULL);
INSERT INTO "inbox_answer" VALUES(82,'drop','drop-1798311801153-94a17225c8b2493c6af26ac16b78c906','drop-1798311801153-94a17225c8b2493c6af26ac16b78c906',400,'the message is not JSON: expected ident at line 1 column 2');
CREATE TABLE inbox_position (source TEXT NOT NULL, name TEXT NOT NULL, value TEXT NOT NULL, PRIMARY KEY (source, name));
INSERT INTO "inbox_position" VALUES('drop','since','1798311795852');
INSERT INTO "inbox_position" VALUES('drop','since-event','0');
CREATE TABLE job (
  id BIGINT PRIMARY KEY, name TEXT NOT NULL, state TEXT NOT NULL, reason TEXT, author TEXT NOT NULL,
  request_key TEXT, request_hash TEXT, exclusive BIGINT NOT NULL, retry_of BIGINT,
  created_at BIGINT NOT NULL, started_at BIGINT, cancelled_at BIGINT, ended_at BIGINT, batch_id BIGINT,
  UNIQUE (author, request_key));
INSERT INTO "job" VALUES(1,'service add hello','SUCCESSFUL',NULL,'admin','auto-17d5703b3b56983a91bb8c21e2f6b16f','e17e348eec4ea3fd8b261eb4cfdf7c37fef335fdbc3caae7545c006f2e1d3da7',1,NULL,1798311796591,1798311796591,NULL,1798311797895,NULL);
INSERT INTO "job" VALUES(2,'service set hello','SUCCESSFUL',NULL,'admin','auto-dc3cce3864f0e4cb174326ccf5e389f8','ab208ef5750dc08184c793c0236ca15d44ab96d12ff92b0c5f984676a4cefef9',1,NULL,1798311798019,1798311798019,NULL,1798311799409,NULL);
INSERT INTO "job" VALUES(3,'service set hello','FAILED','stage 3 failed on 1 of 2 hosts','admin','auto-bf228f4bde9822965e65061391520531','53fafa7d5e06ed013ae0556675cdec6b2c68668eb955e365c8b29e7fe017bf04',1,NULL,1798311799547,1798311799547,NULL,1798311800599,NULL);
INSERT INTO "job" VALUES(4,'roll back service hello (job 3)','SUCCESSFUL',NULL,'admin',NULL,NULL,0,NULL,1798311800599,1798311800599,NULL,1798311801110,NULL);
INSERT INTO "job" VALUES(5,'batch 1 item 0','SUCCESSFUL',NULL,'admin',NULL,NULL,0,NULL,1798311801307,1798311801307,NULL,1798311801441,1);
INSERT INTO "job" VALUES(6,'batch 1 item 1','SUCCESSFUL',NULL,'admin',NULL,NULL,0,NULL,1798311801307,1798311801307,NULL,1798311801423,1);
INSERT INTO "job" VALUES(7,'batch 1 item 2','RUNNING',NULL,'admin',NULL,NULL,0,NULL,1798311801423,1798311801423,NULL,NULL,1);
INSERT INTO "job" VALUES(8,'batch 1 item 3','RUNNING',NULL,'admin',NULL,NULL,0,NULL,1798311801441,1798311801441,NULL,NULL,1);
CREATE TABLE job_options (job_id BIGINT PRIMARY KEY REFERENCES job (id) ON DELETE CASCADE, options TEXT NOT NULL);
CREATE TABLE meta (name TEXT PRIMARY KEY, value TEXT NOT NULL);
INSERT INTO "meta" VALUES('schema','4');
CREATE TABLE permission (
  account TEXT NOT NULL REFERENCES account (name) ON DELETE CASCADE,
  cluster TEXT NOT NULL,                                           -- * means all
  role TEXT NOT NULL, PRIMARY KEY (account, cluster));
CREATE TABLE rollout (id BIGINT PRIMARY KEY, name TEXT NOT NULL, state TEXT NOT NULL, ended_at BIGINT, content TEXT NOT NULL);
CREATE TABLE rollout_host (
  rollout_id BIGINT NOT NULL REFERENCES rollout (id) ON DELETE CASCADE, host TEXT NOT NULL, content TEXT NOT NULL,
  PRIMARY KEY (rollout_id, host));
CREATE TABLE service (cluster TEXT NOT NULL, name TEXT NOT NULL, content TEXT NOT NULL, PRIMARY KEY (cluster, name));
INSERT INTO "service" VALUES('demo','hello','{"cluster":"demo","name":"hello","wanted":"running","members":[{"host":"h1","role":"web","id":1,"address":"127.0.0.1","initialised":true},{"host":"h2","role":"web","id":2,"address":"127.0.0.1","initialised":true}],"uses":{},"deployment":{"version":{"number":2,"recipe":{"stack":{"manifest":{"name":"greeter","version":"1","description":"A web server with one page","needs":[],"package":false,"untested":false,"settings":{"greeting":"Hello","port":18080},"role":[{"name":"web","min":1,"max":null,"grow":true,"user":null}]},"artifact":"9b3458aba45ff0d61982e901e1b2025afe1c94313d50837fe3a4bf9517029c7a"},"package":null,"env_file":null,"chosen":{"greeting":"Grüße","port":38080}},"author":"admin","created_at":1798311797983},"config":"570166d758cb08c7659c4184197b4bb5280c77524b6299a077b63f1e7ce1a3b6","fingerprints":{"h1/web":"04387c62c17a508a865a3e506f9ebbc63a96379782b8bd3e5c7e7639fede2365","h2/web":"687ebd69267a6a25713e85d38d647ece72bd526804079c32b7cf6c4eba4fc335"},"revisions":{}},"last_version":3,"revision":2,"first_operation":1,"operation":3,"established":true}');
CREATE TABLE service_artifact (
  cluster TEXT NOT NULL, name TEXT NOT NULL, sha256 TEXT NOT NULL, PRIMARY KEY (sha256, cluster, name),
  FOREIGN KEY (cluster, name) REFERENCES service (cluster, name) ON DELETE CASCADE);
INSERT INTO "service_artifact" VALUES('demo','hello','e74d7ea71053d4c6465a1213d3b1b90e3e9d473ccb4ba8afd4b864f4b5c06b0d');
INSERT INTO "service_artifact" VALUES('demo','hello','9b3458aba45ff0d61982e901e1b2025afe1c94313d50837fe3a4bf9517029c7a');
INSERT INTO "service_artifact" VALUES('demo','hello','570166d758cb08c7659c4184197b4bb5280c77524b6299a077b63f1e7ce1a3b6');
CREATE TABLE service_operation (
  id BIGINT PRIMARY KEY, cluster TEXT NOT NULL, name TEXT NOT NULL, ended_at BIGINT, content TEXT NOT NULL);
INSERT INTO "service_operation" VALUES(1,'demo','hello',1798311797895,'{"id":1,"cluster":"demo","service":"hello","kind":"add","state":"SUCCESSFUL","reason":null,"author":"admin","ticket":"47905320d71ecafb","manner":{"ready":"1m","soak":"10s","timeout":"10m","force":false,"skip_absent":false},"target":{"version":{"number":1,"recipe":{"stack":{"manifest":{"name":"greeter","version":"1","description":"A web server with one page","needs":[],"package":false,"untested":false,"settings":{"greeting":"Hello","port":18080},"role":[{"name":"web","min":1,"max":null,"grow":true,"user":null}]},"artifact":"9b3458aba45ff0d61982e901e1b2025afe1c94313d50837fe3a4bf9517029c7a"},"package":null,"env_file":null,"chosen":{"port":38080}},"author":"admin","created_at":1798311796559},"config":"e74d7ea71053d4c6465a1213d3b1b90e3e9d473ccb4ba8afd4b864f4b5c06b0d","fingerprints":{"h1/web":"3f8bbd40eed2b7912f169c16aa6bc3c87a4df2ef0f0a43a947843ea3cbf915fb","h2/web":"9b0f030d9f2b88451b20760a34820ca021f6dcf8422c7fddd293bddf9cb280ec"},"revisions":{}},"changes":{},"skipped":[],"debts":[],"deferred":false,"rollbacks":[],"created_at":1798311796591,"ended_at":1798311797895}');
INSERT INTO "service_operation" VALUES(2,'demo','hello',1798311799409,'{"id":2,"cluster":"demo","service":"hello","kind":"set","state":"SUCCESSFUL","reason":null,"author":"admin","ticket":"b35d86849a4df78e","manner":{"ready":"1m","soak":"0s","timeout":"10m","force":false,"skip_absent":false},"target":{"version":{"number":2,"recipe":{"stack":{"manifest":{"name":"greeter","version":"1","description":"A web server with one page","needs":[],"package":false,"untested":false,"settings":{"greeting":"Hello","port":18080},"role":[{"name":"web","min":1,"max":null,"grow":true,"user":null}]},"artifact":"9b3458aba45ff0d61982e901e1b2025afe1c94313d50837fe3a4bf9517029c7a"},"package":null,"env_file":null,"chosen":{"greeting":"Grüße","port":38080}},"author":"admin","created_at":1798311797983},"config":"570166d758cb08c7659c4184197b4bb5280c77524b6299a077b63f1e7ce1a3b6","fingerprints":{"h1/web":"04387c62c17a508a865a3e506f9ebbc63a96379782b8bd3e5c7e7639fede2365","h2/web":"687ebd69267a6a25713e85d38d647ece72bd526804079c32b7cf6c4eba4fc335"},"revisions":{}},"changes":{"greeting":["Hello","Grüße"]},"skipped":[],"debts":[],"deferred":false,"rollbacks":[],"created_at":1798311798019,"ended_at":1798311799409}');
INSERT INTO "service_operation" VALUES(3,'demo','hello',1798311801110,'{"id":3,"cluster":"demo","service":"hello","kind":"set","state":"ROLLED_BACK","reason":"h1: not healthy: run.sh exited with code 1: socket.gaierror: [Errno -8] Servname not supported for ai_socktype","author":"admin","ticket":"947297ecbe801403","manner":{"ready":"1m","soak":"10s","timeout":"10m","force":false,"skip_absent":false},"target":{"version":{"number":3,"recipe":{"stack":{"manifest":{"name":"greeter","version":"1","description":"A web server with one page","needs":[],"package":false,"untested":false,"settings":{"greeting":"Hello","port":18080},"role":[{"name":"web","min":1,"max":null,"grow":true,"user":null}]},"artifact":"9b3458aba45ff0d61982e901e1b2025afe1c94313d50837fe3a4bf9517029c7a"},"package":null,"env_file":null,"chosen":{"greeting":"Grüße","port":-1}},"author":"admin","created_at":1798311799518},"config":"d7d75fa6ced448d3c25e9f48e656c98119c4b1a152a9067788d6b165559cb60d","fingerprints":{"h1/web":"9f4bf5b99d282fba7af937393d28b4762f926443d9207ac4b4cd4fa418cc4101","h2/web":"a561385b02fd77ddb8cd9dd1094bf7fbaf2d0823033cec38419abcf3595da761"},"revisions":{}},"changes":{"port":[38080,-1]},"skipped":[],"debts":[],"deferred":false,"rollbacks":[4],"created_at":1798311799547,"ended_at":1798311801110}');
CREATE TABLE service_version (
  cluster TEXT NOT NULL, name TEXT NOT NULL, number BIGINT NOT NULL, content TEXT NOT NULL,
  PRIMARY KEY (cluster, name, number),
  FOREIGN KEY (cluster, name) REFERENCES service (cluster, name) ON DELETE CASCADE);
INSERT INTO "service_version" VALUES('demo','hello',1,'{"number":1,"recipe":{"stack":{"manifest":{"name":"greeter","version":"1","description":"A web server with one page","needs":[],"package":false,"untested":false,"settings":{"greeting":"Hello","port":18080},"role":[{"name":"web","min":1,"max":null,"grow":true,"user":null}]},"artifact":"9b3458aba45ff0d61982e901e1b2025afe1c94313d50837fe3a4bf9517029c7a"},"package":null,"env_file":null,"chosen":{"port":38080}},"author":"admin","created_at":1798311796559}');
INSERT INTO "service_version" VALUES('demo','hello',2,'{"number":2,"recipe":{"stack":{"manifest":{"name":"greeter","version":"1","description":"A web server with one page","needs":[],"package":false,"untested":false,"settings":{"greeting":"Hello","port":18080},"role":[{"name":"web","min":1,"max":null,"grow":true,"user":null}]},"artifact":"9b3458aba45ff0d61982e901e1b2025afe1c94313d50837fe3a4bf9517029c7a"},"package":null,"env_file":null,"chosen":{"greeting":"Grüße","port":38080}},"author":"admin","created_at":1798311797983}');
INSERT INTO "service_version" VALUES('demo','hello',3,'{"number":3,"recipe":{"stack":{"manifest":{"name":"greeter","version":"1","description":"A web server with one page","needs":[],"package":false,"untested":false,"settings":{"greeting":"Hello","port":18080},"role":[{"name":"web","min":1,"max":null,"grow":true,"user":null}]},"artifact":"9b3458aba45ff0d61982e901e1b2025afe1c94313d50837fe3a4bf9517029c7a"},"package":null,"env_file":null,"chosen":{"greeting":"Grüße","port":-1}},"author":"admin","created_at":1798311799518}');
CREATE TABLE stack (
  name TEXT NOT NULL, version TEXT NOT NULL, number BIGINT NOT NULL, sha256 TEXT NOT NULL, content TEXT NOT NULL,
  PRIMARY KEY (name, version));
INSERT INTO "stack" VALUES('greeter','1',1,'9b3458aba45ff0d61982e901e1b2025afe1c94313d50837fe3a4bf9517029c7a','{"manifest":{"name":"greeter","version":"1","description":"A web server with one page","needs":[],"package":false,"untested":false,"settings":{"greeting":"Hello","port":18080},"role":[{"name":"web","min":1,"max":null,"grow":true,"user":null}]},"artifact":"9b3458aba45ff0d61982e901e1b2025afe1c94313d50837fe3a4bf9517029c7a"}');
CREATE TABLE stage (
  job_id BIGINT NOT NULL REFERENCES job (id) ON DELETE CASCADE, number BIGINT NOT NULL, state TEXT NOT NULL,
  action TEXT NOT NULL,                                            -- JSON
  parallel BIGINT NOT NULL, tolerate BIGINT NOT NULL, wait BIGINT, timeout BIGINT NOT NULL,
  PRIMARY KEY (job_id, number));
INSERT INTO "stage" VALUES(1,1,'SUCCESSFUL','{"exec":{"command":["/proc/self/exe","step","service","{\"config\":\"e74d7ea71053d4c6465a1213d3b1b90e3e9d473ccb4ba8afd4b864f4b5c06b0d\",\"manner\":{\"force\":false,\"ready\":\"1m\",\"skip_absent\":false,\"soak\":\"10s\",\"timeout\":\"10m\"},\"package\":null,\"restart\":false,\"role\":\"\",\"service\":\"hello\",\"stack\":\"9b3458aba45ff0d61982e901e1b2025afe1c94313d50837fe3a4bf9517029c7a\",\"ticket\":\"47905320d71ecafb\",\"verb\":\"prepare\"}"]}}',32,0,NULL,1800000);
INSERT INTO "stage" VALUES(1,2,'SUCCESSFUL','{"exec":{"command":["/proc/self/exe","step","service","{\"config\":\"e74d7ea71053d4c6465a1213d3b1b90e3e9d473ccb4ba8afd4b864f4b5c06b0d\",\"manner\":{\"force\":false,\"ready\":\"1m\",\"skip_absent\":false,\"soak\":\"10s\",\"timeout\":\"10m\"},\"package\":null,\"restart\":false,\"role\":\"web\",\"service\":\"hello\",\"stack\":\"9b3458aba45ff0d61982e901e1b2025afe1c94313d50837fe3a4bf9517029c7a\",\"ticket\":\"47905320d71ecafb\",\"verb\":\"init\"}"]}}',0,0,NULL,1200000);
INSERT INTO "stage" VALUES(1,3,'SUCCESSFUL','{"exec":{"command":["/proc/self/exe","step","service","{\"config\":\"e74d7ea71053d4c6465a1213d3b1b90e3e9d473ccb4ba8afd4b864f4b5c06b0d\",\"manner\":{\"force\":false,\"ready\":\"1m\",\"skip_absent\":false,\"soak\":\"10s\",\"timeout\":\"10m\"},\"package\":null,\"restart\":false,\"role\":\"web\",\"service\":\"hello\",\"stack\":\"9b3458aba45ff0d61982e901e1b2025afe1c94313d50837fe3a4bf9517029c7a\",\"ticket\":\"47905320d71ecafb\",\"verb\":\"replace\"}"]}}',0,0,NULL,730000);
INSERT INTO "stage" VALUES(1,4,'SUCCESSFUL','{"exec":{"command":["/proc/self/exe","step","service","{\"config\":\"e74d7ea71053d4c6465a1213d3b1b90e3e9d473ccb4ba8afd4b864f4b5c06b0d\",\"manner\":{\"force\":false,\"ready\":\"1m\",\"skip_absent\":false,\"soak\":\"10s\",\"timeout\":\"10m\"},\"package\":null,\"restart\":false,\"role\":\"web\",\"service\":\"hello\",\"stack\":\"9b3458aba45ff0d61982e901e1b2025afe1c94313d50837fe3a4bf9517029c7a\",\"ticket\":\"47905320d71ecafb\",\"verb\":\"await\"}"]}}',0,0,NULL,730000);
INSERT INTO "stage" VALUES(2,1,'SUCCESSFUL','{"exec":{"command":["/proc/self/exe","step","service","{\"config\":\"570166d758cb08c7659c4184197b4bb5280c77524b6299a077b63f1e7ce1a3b6\",\"manner\":{\"force\":false,\"ready\":\"1m\",\"skip_absent\":false,\"soak\":\"0s\",\"timeout\":\"10m\"},\"package\":null,\"restart\":false,\"role\":\"\",\"service\":\"hello\",\"stack\":\"9b3458aba45ff0d61982e901e1b2025afe1c94313d50837fe3a4bf9517029c7a\",\"ticket\":\"b35d86849a4df78e\",\"verb\":\"prepare\"}"]}}',32,0,NULL,1800000);
INSERT INTO "stage" VALUES(2,2,'SUCCESSFUL','{"exec":{"command":["/proc/self/exe","step","service","{\"config\":\"570166d758cb08c7659c4184197b4bb5280c77524b6299a077b63f1e7ce1a3b6\",\"manner\":{\"force\":false,\"ready\":\"1m\",\"skip_absent\":false,\"soak\":\"0s\",\"timeout\":\"10m\"},\"package\":null,\"restart\":false,\"role\":\"web\",\"service\":\"hello\",\"stack\":\"9b3458aba45ff0d61982e901e1b2025afe1c94313d50837fe3a4bf9517029c7a\",\"ticket\":\"b35d86849a4df78e\",\"verb\":\"repair\"}"]}}',0,0,NULL,720000);
INSERT INTO "stage" VALUES(2,3,'SUCCESSFUL','{"exec":{"command":["/proc/self/exe","step","service","{\"config\":\"570166d758cb08c7659c4184197b4bb5280c77524b6299a077b63f1e7ce1a3b6\",\"manner\":{\"force\":false,\"ready\":\"1m\",\"skip_absent\":false,\"soak\":\"0s\",\"timeout\":\"10m\"},\"package\":null,\"restart\":false,\"role\":\"web\",\"service\":\"hello\",\"stack\":\"9b3458aba45ff0d61982e901e1b2025afe1c94313d50837fe3a4bf9517029c7a\",\"ticket\":\"b35d86849a4df78e\",\"verb\":\"change\"}"]}}',1,0,NULL,720000);
INSERT INTO "stage" VALUES(2,4,'SUCCESSFUL','{"exec":{"command":["/proc/self/exe","step","service","{\"config\":\"570166d758cb08c7659c4184197b4bb5280c77524b6299a077b63f1e7ce1a3b6\",\"manner\":{\"force\":false,\"ready\":\"1m\",\"skip_absent\":false,\"soak\":\"0s\",\"timeout\":\"10m\"},\"package\":null,\"restart\":false,\"role\":\"web\",\"service\":\"hello\",\"stack\":\"9b3458aba45ff0d61982e901e1b2025afe1c94313d50837fe3a4bf9517029c7a\",\"ticket\":\"b35d86849a4df78e\",\"verb\":\"verify\"}"]}}',0,0,NULL,720000);
INSERT INTO "stage" VALUES(3,1,'SUCCESSFUL','{"exec":{"command":["/proc/self/exe","step","service","{\"config\":\"d7d75fa6ced448d3c25e9f48e656c98119c4b1a152a9067788d6b165559cb60d\",\"manner\":{\"force\":false,\"ready\":\"1m\",\"skip_absent\":false,\"soak\":\"10s\",\"timeout\":\"10m\"},\"package\":null,\"restart\":false,\"role\":\"\",\"service\":\"hello\",\"stack\":\"9b3458aba45ff0d61982e901e1b2025afe1c94313d50837fe3a4bf9517029c7a\",\"ticket\":\"947297ecbe801403\",\"verb\":\"prepare\"}"]}}',32,0,NULL,1800000);
INSERT INTO "stage" VALUES(3,2,'SUCCESSFUL','{"exec":{"command":["/proc/self/exe","step","service","{\"config\":\"d7d75fa6ced448d3c25e9f48e656c98119c4b1a152a9067788d6b165559cb60d\",\"manner\":{\"force\":false,\"ready\":\"1m\",\"skip_absent\":false,\"soak\":\"10s\",\"timeout\":\"10m\"},\"package\":null,\"restart\":false,\"role\":\"web\",\"service\":\"hello\",\"stack\":\"9b3458aba45ff0d61982e901e1b2025afe1c94313d50837fe3a4bf9517029c7a\",\"ticket\":\"947297ecbe801403\",\"verb\":\"repair\"}"]}}',0,0,NULL,730000);
INSERT INTO "stage" VALUES(3,3,'FAILED','{"exec":{"command":["/proc/self/exe","step","service","{\"config\":\"d7d75fa6ced448d3c25e9f48e656c98119c4b1a152a9067788d6b165559cb60d\",\"manner\":{\"force\":false,\"ready\":\"1m\",\"skip_absent\":false,\"soak\":\"10s\",\"timeout\":\"10m\"},\"package\":null,\"restart\":false,\"role\":\"web\",\"service\":\"hello\",\"stack\":\"9b3458aba45ff0d61982e901e1b2025afe1c94313d50837fe3a4bf9517029c7a\",\"ticket\":\"947297ecbe801403\",\"verb\":\"change\"}"]}}',1,0,NULL,730000);
INSERT INTO "stage" VALUES(3,4,'CANCELED','{"exec":{"command":["/proc/self/exe","step","service","{\"config\":\"d7d75fa6ced448d3c25e9f48e656c98119c4b1a152a9067788d6b165559cb60d\",\"manner\":{\"force\":false,\"ready\":\"1m\",\"skip_absent\":false,\"soak\":\"10s\",\"timeout\":\"10m\"},\"package\":null,\"restart\":false,\"role\":\"web\",\"service\":\"hello\",\"stack\":\"9b3458aba45ff0d61982e901e1b2025afe1c94313d50837fe3a4bf9517029c7a\",\"ticket\":\"947297ecbe801403\",\"verb\":\"verify\"}"]}}',0,0,NULL,730000);
INSERT INTO "stage" VALUES(4,1,'SUCCESSFUL','{"exec":{"command":["/proc/self/exe","step","service","{\"config\":\"d7d75fa6ced448d3c25e9f48e656c98119c4b1a152a9067788d6b165559cb60d\",\"manner\":{\"force\":false,\"ready\":\"1m\",\"skip_absent\":false,\"soak\":\"10s\",\"timeout\":\"10m\"},\"package\":null,\"restart\":false,\"role\":\"web\",\"service\":\"hello\",\"stack\":\"9b3458aba45ff0d61982e901e1b2025afe1c94313d50837fe3a4bf9517029c7a\",\"ticket\":\"947297ecbe801403\",\"verb\":\"undo-failed\"}"]}}',0,2,NULL,730000);
INSERT INTO "stage" VALUES(4,2,'SUCCESSFUL','{"exec":{"command":["/proc/self/exe","step","service","{\"config\":\"d7d75fa6ced448d3c25e9f48e656c98119c4b1a152a9067788d6b165559cb60d\",\"manner\":{\"force\":false,\"ready\":\"1m\",\"skip_absent\":false,\"soak\":\"10s\",\"timeout\":\"10m\"},\"package\":null,\"restart\":false,\"role\":\"web\",\"service\":\"hello\",\"stack\":\"9b3458aba45ff0d61982e901e1b2025afe1c94313d50837fe3a4bf9517029c7a\",\"ticket\":\"947297ecbe801403\",\"verb\":\"undo\"}"]}}',1,2,NULL,730000);
INSERT INTO "stage" VALUES(5,1,'SUCCESSFUL','{"exec":{"command":["env","HEARSAY_ITEM=0","sleep","0"]}}',0,0,NULL,3600000);
INSERT INTO "stage" VALUES(6,1,'SUCCESSFUL','{"exec":{"command":["env","HEARSAY_ITEM=0","sleep","0"]}}',0,0,NULL,3600000);
INSERT INTO "stage" VALUES(7,1,'RUNNING','{"exec":{"command":["env","HEARSAY_ITEM=999","sleep","999"]}}',0,0,NULL,3600000);
INSERT INTO "stage" VALUES(8,1,'RUNNING','{"exec":{"command":["env","HEARSAY_ITEM=998","sleep","998"]}}',0,0,NULL,3600000);
CREATE TABLE task (
  job_id BIGINT NOT NULL, stage BIGINT NOT NULL, host TEXT NOT NULL, state TEXT NOT NULL, reason TEXT,
  order_number BIGINT, exit_code BIGINT, log_bytes BIGINT NOT NULL,
  start_by BIGINT, started_at BIGINT, deadline BIGINT, ended_at BIGINT, reported_at BIGINT,
  PRIMARY KEY (job_id, stage, host),
  FOREIGN KEY (job_id, stage) REFERENCES stage (job_id, number) ON DELETE CASCADE);
INSERT INTO "task" VALUES(1,1,'h1','SUCCESSFUL',NULL,1,0,58,1798311826591,1798311796591,1798313656591,1798311797131,1798311797131);
INSERT INTO "task" VALUES(1,1,'h2','SUCCESSFUL',NULL,1,0,58,1798311826591,1798311796591,1798313656591,1798311797131,1798311797131);
INSERT INTO "task" VALUES(1,2,'h1','SUCCESSFUL',NULL,2,0,0,1798311827131,1798311797131,1798313057131,1798311797263,1798311797263);
INSERT INTO "task" VALUES(1,2,'h2','SUCCESSFUL',NULL,2,0,0,1798311827131,1798311797131,1798313057131,1798311797245,1798311797245);
INSERT INTO "task" VALUES(1,3,'h1','SUCCESSFUL',NULL,3,0,33,1798311827263,1798311797263,1798312587263,1798311797452,1798311797452);
INSERT INTO "task" VALUES(1,3,'h2','SUCCESSFUL',NULL,3,0,33,1798311827263,1798311797263,1798312587263,1798311797511,1798311797511);
INSERT INTO "task" VALUES(1,4,'h1','SUCCESSFUL',NULL,4,0,23,1798311827511,1798311797511,1798312587511,1798311797823,1798311797823);
INSERT INTO "task" VALUES(1,4,'h2','SUCCESSFUL',NULL,4,0,23,1798311827511,1798311797511,1798312587511,1798311797895,1798311797895);
INSERT INTO "task" VALUES(2,1,'h1','SUCCESSFUL',NULL,5,0,36,1798311828019,1798311798019,1798313658019,1798311798199,1798311798199);
INSERT INTO "task" VALUES(2,1,'h2','SUCCESSFUL',NULL,5,0,36,1798311828019,1798311798019,1798313658019,1798311798216,1798311798216);
INSERT INTO "task" VALUES(2,2,'h1','SUCCESSFUL',NULL,6,0,0,1798311828216,1798311798216,1798312578216,1798311798320,1798311798320);
INSERT INTO "task" VALUES(2,2,'h2','SUCCESSFUL',NULL,6,0,0,1798311828216,1798311798216,1798312578216,1798311798348,1798311798348);
INSERT INTO "task" VALUES(2,3,'h1','SUCCESSFUL',NULL,7,0,58,1798311828348,1798311798348,1798312578348,1798311798803,1798311798803);
INSERT INTO "task" VALUES(2,3,'h2','SUCCESSFUL',NULL,7,0,58,1798311828803,1798311798803,1798312578803,1798311799269,1798311799269);
INSERT INTO "task" VALUES(2,4,'h1','SUCCESSFUL',NULL,8,0,25,1798311829269,1798311799269,1798312579269,1798311799409,1798311799409);
INSERT INTO "task" VALUES(2,4,'h2','SUCCESSFUL',NULL,8,0,25,1798311829269,1798311799269,1798312579269,1798311799390,1798311799390);
INSERT INTO "task" VALUES(3,1,'h1','SUCCESSFUL',NULL,9,0,36,1798311829547,1798311799547,1798313659547,1798311799688,1798311799688);
INSERT INTO "task" VALUES(3,1,'h2','SUCCESSFUL',NULL,9,0,36,1798311829547,1798311799547,1798313659547,1798311799720,1798311799720);
INSERT INTO "task" VALUES(3,2,'h1','SUCCESSFUL',NULL,10,0,0,1798311829720,1798311799720,1798312589720,1798311799848,1798311799848);
INSERT INTO "task" VALUES(3,2,'h2','SUCCESSFUL',NULL,10,0,0,1798311829720,1798311799720,1798312589720,1798311799837,1798311799837);
INSERT INTO "task" VALUES(3,3,'h1','FAILED','not healthy: run.sh exited with code 1: socket.gaierror: [Errno -8] Servname not supported for ai_socktype',11,NULL,884,1798311829848,1798311799848,1798312589848,1798311800599,1798311800599);
INSERT INTO "task" VALUES(3,3,'h2','CANCELED','stage 3 failed',NULL,NULL,0,NULL,NULL,NULL,1798311800599,NULL);
INSERT INTO "task" VALUES(3,4,'h1','CANCELED','stage 3 failed',NULL,NULL,0,NULL,NULL,NULL,1798311800599,NULL);
INSERT INTO "task" VALUES(3,4,'h2','CANCELED','stage 3 failed',NULL,NULL,0,NULL,NULL,NULL,1798311800599,NULL);
INSERT INTO "task" VALUES(4,1,'h1','SUCCESSFUL',NULL,12,0,0,1798311830599,1798311800599,1798312590599,1798311800764,1798311800764);
INSERT INTO "task" VALUES(4,1,'h2','SUCCESSFUL',NULL,11,0,0,1798311830599,1798311800599,1798312590599,1798311800743,1798311800743);
INSERT INTO "task" VALUES(4,2,'h1','SUCCESSFUL',NULL,13,0,25,1798311830764,1798311800764,1798312590764,1798311801006,1798311801006);
INSERT INTO "task" VALUES(4,2,'h2','SUCCESSFUL',NULL,12,0,36,1798311831006,1798311801006,1798312591006,1798311801110,1798311801110);
INSERT INTO "task" VALUES(5,1,'h1','SUCCESSFUL',NULL,14,0,0,1798311831307,1798311801307,1798315461307,1798311801441,1798311801441);
INSERT INTO "task" VALUES(6,1,'h2','SUCCESSFUL',NULL,13,0,0,1798311831307,1798311801307,1798315461307,1798311801423,1798311801423);
INSERT INTO "task" VALUES(7,1,'h2','RUNNING',NULL,14,NULL,0,1798311831423,1798311801423,1798315461423,NULL,NULL);
INSERT INTO "task" VALUES(8,1,'h1','RUNNING',NULL,15,NULL,0,1798311831441,1798311801441,1798315461441,NULL,NULL);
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
CREATE INDEX batch_list_age ON batch_list (list, saved_at);
CREATE INDEX batch_item_unfinished ON batch_item (batch_id, number) WHERE state <> 'SUCCESSFUL';
CREATE INDEX job_plain ON job (id) WHERE batch_id IS NULL;
CREATE INDEX job_batch ON job (batch_id, id) WHERE batch_id IS NOT NULL;
CREATE INDEX inbox_answer_message ON inbox_answer (source, message);
CREATE INDEX service_operation_name ON service_operation (cluster, name, id);
COMMIT;
