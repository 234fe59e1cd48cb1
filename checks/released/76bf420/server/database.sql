BEGIN TRANSACTION;
CREATE TABLE account (name TEXT PRIMARY KEY, password TEXT, created_at BIGINT NOT NULL);
INSERT INTO "account" VALUES('sample','$argon2id$v=19$m=19456,t=2,p=1$gzfi7z0G4gO1QP1cckUlkQ$Ur7HjyzEOx/V+7ZWlb4zEbvxKUie5MDTtGHboPnWE0k',1799136752266);
INSERT INTO "account" VALUES('helpdesk','$argon2id$v=19$m=19456,t=2,p=1$osZuHjRUkSNGkv3eZzrG4Q$y8Ep41prTzZM/7wXPIWKqHaKW6IpyeeFnElipW+WORA',1799136752328);
CREATE TABLE artifact (sha256 TEXT PRIMARY KEY, size BIGINT NOT NULL, uploaded_at BIGINT NOT NULL);
INSERT INTO "artifact" VALUES('4b76fcf047ba868db30581655ee9f5da76716922488b803869ecdfef4122ed53',9,1799136753717);
INSERT INTO "artifact" VALUES('32b13b870c5ab3de954499645332a885330cfa0eb45e1b55fd754e838759dd09',139,1799136753741);
INSERT INTO "artifact" VALUES('77dc60cb053da8e775d3629cad1daf3a459ad93049698f46f02bc2a95ae9f4c0',132,1799136754698);
INSERT INTO "artifact" VALUES('a68da9e95ac0fac655370bfbca8addb500d959ec5ca72be01d63911cc2972b99',132,1799136755165);
INSERT INTO "artifact" VALUES('14f173c0b35485825d867d778d633f21ecfe7b18210ffb95e49b73e649ca9896',10240,1799136755641);
INSERT INTO "artifact" VALUES('adbbee203466da104d569713919cd64c9224222cffe7f97ff85cf04d092f7bf6',1521,1799136755701);
CREATE TABLE artifact_uploader (
  sha256 TEXT NOT NULL REFERENCES artifact (sha256) ON DELETE CASCADE,
  account TEXT NOT NULL REFERENCES account (name) ON DELETE CASCADE,
  PRIMARY KEY (sha256, account));
INSERT INTO "artifact_uploader" VALUES('4b76fcf047ba868db30581655ee9f5da76716922488b803869ecdfef4122ed53','sample');
INSERT INTO "artifact_uploader" VALUES('32b13b870c5ab3de954499645332a885330cfa0eb45e1b55fd754e838759dd09','sample');
INSERT INTO "artifact_uploader" VALUES('77dc60cb053da8e775d3629cad1daf3a459ad93049698f46f02bc2a95ae9f4c0','sample');
INSERT INTO "artifact_uploader" VALUES('a68da9e95ac0fac655370bfbca8addb500d959ec5ca72be01d63911cc2972b99','sample');
INSERT INTO "artifact_uploader" VALUES('14f173c0b35485825d867d778d633f21ecfe7b18210ffb95e49b73e649ca9896','sample');
CREATE TABLE artifact_use (
  job_id BIGINT NOT NULL, stage BIGINT NOT NULL, sha256 TEXT NOT NULL, PRIMARY KEY (job_id, stage, sha256),
  FOREIGN KEY (job_id, stage) REFERENCES stage (job_id, number) ON DELETE CASCADE);
INSERT INTO "artifact_use" VALUES(4,2,'4b76fcf047ba868db30581655ee9f5da76716922488b803869ecdfef4122ed53');
INSERT INTO "artifact_use" VALUES(4,3,'32b13b870c5ab3de954499645332a885330cfa0eb45e1b55fd754e838759dd09');
INSERT INTO "artifact_use" VALUES(8,1,'77dc60cb053da8e775d3629cad1daf3a459ad93049698f46f02bc2a95ae9f4c0');
INSERT INTO "artifact_use" VALUES(9,1,'a68da9e95ac0fac655370bfbca8addb500d959ec5ca72be01d63911cc2972b99');
INSERT INTO "artifact_use" VALUES(10,1,'adbbee203466da104d569713919cd64c9224222cffe7f97ff85cf04d092f7bf6');
INSERT INTO "artifact_use" VALUES(10,1,'14f173c0b35485825d867d778d633f21ecfe7b18210ffb95e49b73e649ca9896');
CREATE TABLE batch (
  id BIGINT PRIMARY KEY, author TEXT NOT NULL, request_key TEXT, request_hash TEXT, list TEXT,
  content TEXT NOT NULL, progress TEXT NOT NULL, ended_at BIGINT, is_removed BIGINT NOT NULL,
  UNIQUE (author, request_key));
INSERT INTO "batch" VALUES(1,'sample','batch','encrypted:1:da323e9a400a140c:E8XoYIj1OoqxuEO5o/07+wrnvjPiQn6qtYNbfQs8I0AB8NizRaHkxFkEuIo4rl+WB5JNGieBJYLSYDxmkKyuqysJtFcBTdadYOA10sfHlONO47NjQzDqD9nci0U=','items 0eb5b8d6f81bc677da8a08567cc4fa9a06a57e9ec8da85ed73a7f62727996002','encrypted:1:da323e9a400a140c:3mLupFcuUcaDUoRa404WESBocGqvRUH7lqsiVfIuUSYzqrJjhYpvDijSJMHSRGKqVNN4YDDsD1aqb+vK9ykAR4oY61wsHK45oW8c7cPzvIXzSjL7mzbw+IwjiPzbbYZ9vTRCDYqY1lbJTclKwQVX5k8+zKoFgCtM0a+EErfh3vlxbTirl6lbRjJTu7IOMtxEkXF6/xSvEJvhAmIYQhyBBZlcG/Cu9p1P2ok2phCg5kV5XVnEW+Y3lAOFDoARH6cACYTMXF50cxqQTIdmokuf9xrOhit55D3KTY9GJhyVWaTq5zjSOgQnxZVNGQjJvgV0bGgSxcX3EOV9MrQ6K8mAtbRIO8e7wV2GqDh0reMG8eon00X9USI9xyAV5jMxTI1SzKfDragKAoLdB0oENPah+W5cwz3ieXH+CGotSB0StQ6YwIcEK06bJq8ABTyvtmuA2rFdYaW466YL5bNi+FOSTCmVK7w6hMkq06oBRD3jVnspPpz9YhR2WD4=','{"state":"SUCCESSFUL","reason":null,"pending":0,"running":0,"successful":1,"failed":0,"canceled":0,"next":1,"fresh":1,"cancelled_at":null,"ended_at":1799136754483}',1799136754483,0);
CREATE TABLE batch_cluster (
  batch_id BIGINT NOT NULL REFERENCES batch (id) ON DELETE CASCADE, cluster TEXT NOT NULL,
  PRIMARY KEY (batch_id, cluster));
INSERT INTO "batch_cluster" VALUES(1,'default');
CREATE TABLE batch_event (event_id BIGINT PRIMARY KEY, batch_id BIGINT NOT NULL);
INSERT INTO "batch_event" VALUES(52,1);
INSERT INTO "batch_event" VALUES(53,1);
CREATE TABLE batch_item (
  batch_id BIGINT NOT NULL, number BIGINT NOT NULL, state TEXT NOT NULL, job_id BIGINT NOT NULL, content TEXT NOT NULL,
  PRIMARY KEY (batch_id, number));
INSERT INTO "batch_item" VALUES(1,0,'SUCCESSFUL',7,'{"number":0,"item":"a","state":"SUCCESSFUL","reason":null,"job":7,"host":"h1","earlier_hosts":[]}');
CREATE TABLE batch_list (
  list TEXT NOT NULL, start BIGINT NOT NULL, saved_at BIGINT NOT NULL, items TEXT NOT NULL, PRIMARY KEY (list, start));
INSERT INTO "batch_list" VALUES('items 0eb5b8d6f81bc677da8a08567cc4fa9a06a57e9ec8da85ed73a7f62727996002',0,1799136754444,'["a"]');
CREATE TABLE component (host TEXT NOT NULL, name TEXT NOT NULL, content TEXT NOT NULL, PRIMARY KEY (host, name));
INSERT INTO "component" VALUES('h1','app','{"host":"h1","name":"app","version":"2.0","state":"healthy","reason":null,"update":null}');
CREATE TABLE event (
  id BIGINT PRIMARY KEY, at BIGINT NOT NULL, who TEXT NOT NULL, what TEXT NOT NULL,
  job_id BIGINT, host TEXT, detail TEXT NOT NULL);
INSERT INTO "event" VALUES(1,1799136752208,'admin','login.succeeded',NULL,NULL,'from 127.0.0.1');
INSERT INTO "event" VALUES(2,1799136752269,'admin','account.added',NULL,NULL,'sample: admin in *');
INSERT INTO "event" VALUES(3,1799136752333,'admin','account.added',NULL,NULL,'helpdesk: ');
INSERT INTO "event" VALUES(4,1799136752401,'sample','login.succeeded',NULL,NULL,'from 127.0.0.1');
INSERT INTO "event" VALUES(5,1799136752411,'sample','account.removed',NULL,NULL,'admin');
INSERT INTO "event" VALUES(6,1799136752489,'sample','login.succeeded',NULL,NULL,'from 127.0.0.1');
INSERT INTO "event" VALUES(7,1799136752505,'sample','token.added',NULL,NULL,'for the host h1 in the cluster default');
INSERT INTO "event" VALUES(8,1799136752542,'h1','host.enrolled',NULL,'h1','');
INSERT INTO "event" VALUES(9,1799136752568,'h1','host.connected',NULL,'h1','');
INSERT INTO "event" VALUES(10,1799136752734,'sample','token.added',NULL,NULL,'for the host h2 in the cluster default');
INSERT INTO "event" VALUES(11,1799136752776,'h2','host.enrolled',NULL,'h2','');
INSERT INTO "event" VALUES(12,1799136752824,'h2','host.connected',NULL,'h2','');
INSERT INTO "event" VALUES(13,1799136752954,'sample','token.added',NULL,NULL,'for sample, named nightly build');
INSERT INTO "event" VALUES(14,1799136752965,'sample','secret.set',NULL,NULL,'db for default');
INSERT INTO "event" VALUES(15,1799136752972,'sample','secret.set',NULL,NULL,'everywhere for all clusters');
INSERT INTO "event" VALUES(16,1799136752981,'sample','webhook.added',NULL,NULL,'gone: job.succeeded, backup.succeeded to http://127.0.215.252:28489');
INSERT INTO "event" VALUES(17,1799136752998,'sample','job.submitted',1,NULL,'');
INSERT INTO "event" VALUES(18,1799136752998,'server','job.started',1,NULL,'');
INSERT INTO "event" VALUES(19,1799136752998,'server','task.started',1,'h1','order 1');
INSERT INTO "event" VALUES(20,1799136753031,'server','task.ended',1,'h1','SUCCESSFUL');
INSERT INTO "event" VALUES(21,1799136753031,'server','job.ended',1,NULL,'SUCCESSFUL');
INSERT INTO "event" VALUES(22,1799136753236,'sample','job.submitted',2,NULL,'all options');
INSERT INTO "event" VALUES(23,1799136753236,'server','job.started',2,NULL,'');
INSERT INTO "event" VALUES(24,1799136753236,'server','task.started',2,'h1','order 2');
INSERT INTO "event" VALUES(25,1799136753275,'server','webhook.disabled',NULL,NULL,'gone: 127.0.215.252:28489 responds with 410 Gone: check the URL');
INSERT INTO "event" VALUES(26,1799136753289,'server','task.ended',2,'h1','FAILED: exit code 1');
INSERT INTO "event" VALUES(27,1799136753289,'server','job.ended',2,NULL,'FAILED: 1 of 1 hosts failed');
INSERT INTO "event" VALUES(28,1799136753470,'sample','job.submitted',3,NULL,'as root');
INSERT INTO "event" VALUES(29,1799136753470,'server','job.started',3,NULL,'');
INSERT INTO "event" VALUES(30,1799136753470,'server','task.started',3,'h1','order 3');
INSERT INTO "event" VALUES(31,1799136753520,'server','task.ended',3,'h1','SUCCESSFUL');
INSERT INTO "event" VALUES(32,1799136753520,'server','task.started',3,'h1','order 4');
INSERT INTO "event" VALUES(33,1799136753574,'server','task.ended',3,'h1','SUCCESSFUL');
INSERT INTO "event" VALUES(34,1799136753574,'server','task.started',3,'h1','order 5');
INSERT INTO "event" VALUES(35,1799136753604,'server','task.ended',3,'h1','SUCCESSFUL');
INSERT INTO "event" VALUES(36,1799136753604,'server','job.ended',3,NULL,'SUCCESSFUL');
INSERT INTO "event" VALUES(37,1799136753754,'sample','job.submitted',4,NULL,'steps');
INSERT INTO "event" VALUES(38,1799136753754,'server','job.started',4,NULL,'');
INSERT INTO "event" VALUES(39,1799136753754,'server','task.started',4,'h1','order 6');
INSERT INTO "event" VALUES(40,1799136753787,'server','task.ended',4,'h1','FAILED: exit code 1');
INSERT INTO "event" VALUES(41,1799136753787,'server','job.ended',4,NULL,'FAILED: stage 1 failed on 1 of 1 hosts');
INSERT INTO "event" VALUES(42,1799136753986,'sample','job.submitted',5,NULL,'');
INSERT INTO "event" VALUES(43,1799136753986,'server','job.started',5,NULL,'');
INSERT INTO "event" VALUES(44,1799136753986,'server','task.started',5,'h1','order 7');
INSERT INTO "event" VALUES(45,1799136754039,'server','task.ended',5,'h1','SUCCESSFUL');
INSERT INTO "event" VALUES(46,1799136754039,'server','job.ended',5,NULL,'SUCCESSFUL');
INSERT INTO "event" VALUES(47,1799136754218,'sample','job.submitted',6,NULL,'configure /srv/sample/files/short.conf');
INSERT INTO "event" VALUES(48,1799136754218,'server','job.started',6,NULL,'');
INSERT INTO "event" VALUES(49,1799136754218,'server','task.started',6,'h1','order 8');
INSERT INTO "event" VALUES(50,1799136754258,'server','task.ended',6,'h1','SUCCESSFUL');
INSERT INTO "event" VALUES(51,1799136754258,'server','job.ended',6,NULL,'SUCCESSFUL');
INSERT INTO "event" VALUES(52,1799136754449,'sample','batch.started',NULL,NULL,'batch 1: 1 × sh -c echo "$0 $COLOUR"; test -n "$PASSWORD" {}');
INSERT INTO "event" VALUES(53,1799136754483,'server','batch.ended',NULL,NULL,'batch 1: SUCCESSFUL');
INSERT INTO "event" VALUES(54,1799136754705,'sample','job.submitted',8,NULL,'update app 1.0');
INSERT INTO "event" VALUES(55,1799136754705,'server','job.started',8,NULL,'');
INSERT INTO "event" VALUES(56,1799136754705,'server','task.started',8,'h1','order 10');
INSERT INTO "event" VALUES(57,1799136754705,'sample','update.started',8,NULL,'app 1.0');
INSERT INTO "event" VALUES(58,1799136754909,'server','task.ended',8,'h1','SUCCESSFUL');
INSERT INTO "event" VALUES(59,1799136754909,'server','task.started',8,'h1','order 11');
INSERT INTO "event" VALUES(60,1799136754976,'h1','component.healthy',NULL,'h1','app 1.0');
INSERT INTO "event" VALUES(61,1799136754978,'server','task.ended',8,'h1','SUCCESSFUL');
INSERT INTO "event" VALUES(62,1799136754978,'server','task.started',8,'h1','order 12');
INSERT INTO "event" VALUES(63,1799136755007,'server','task.ended',8,'h1','SUCCESSFUL');
INSERT INTO "event" VALUES(64,1799136755007,'server','job.ended',8,NULL,'SUCCESSFUL');
INSERT INTO "event" VALUES(65,1799136755007,'server','update.ended',8,NULL,'SUCCESSFUL');
INSERT INTO "event" VALUES(66,1799136755173,'sample','job.submitted',9,NULL,'update app 2.0');
INSERT INTO "event" VALUES(67,1799136755173,'server','job.started',9,NULL,'');
INSERT INTO "event" VALUES(68,1799136755173,'server','task.started',9,'h1','order 13');
INSERT INTO "event" VALUES(69,1799136755173,'sample','update.started',9,NULL,'app 2.0');
INSERT INTO "event" VALUES(70,1799136755289,'server','task.ended',9,'h1','SUCCESSFUL');
INSERT INTO "event" VALUES(71,1799136755289,'server','task.started',9,'h1','order 14');
INSERT INTO "event" VALUES(72,1799136755369,'server','task.ended',9,'h1','SUCCESSFUL');
INSERT INTO "event" VALUES(73,1799136755369,'server','task.started',9,'h1','order 15');
INSERT INTO "event" VALUES(74,1799136755429,'server','task.ended',9,'h1','SUCCESSFUL');
INSERT INTO "event" VALUES(75,1799136755429,'server','job.ended',9,NULL,'SUCCESSFUL');
INSERT INTO "event" VALUES(76,1799136755429,'server','update.ended',9,NULL,'SUCCESSFUL');
INSERT INTO "event" VALUES(77,1799136755703,'sample','job.submitted',10,NULL,'service add pair');
INSERT INTO "event" VALUES(78,1799136755703,'server','job.started',10,NULL,'');
INSERT INTO "event" VALUES(79,1799136755703,'server','task.started',10,'h1','order 16');
INSERT INTO "event" VALUES(80,1799136755703,'server','task.started',10,'h2','order 1');
INSERT INTO "event" VALUES(81,1799136755703,'sample','service.started',10,NULL,'service add pair');
INSERT INTO "event" VALUES(82,1799136755857,'server','task.ended',10,'h2','SUCCESSFUL');
INSERT INTO "event" VALUES(83,1799136755912,'server','task.ended',10,'h1','SUCCESSFUL');
INSERT INTO "event" VALUES(84,1799136755912,'server','task.started',10,'h1','order 17');
INSERT INTO "event" VALUES(85,1799136755912,'server','task.started',10,'h2','order 2');
INSERT INTO "event" VALUES(86,1799136755965,'server','task.ended',10,'h1','SUCCESSFUL');
INSERT INTO "event" VALUES(87,1799136755966,'server','task.ended',10,'h2','SUCCESSFUL');
INSERT INTO "event" VALUES(88,1799136755966,'server','task.started',10,'h1','order 18');
INSERT INTO "event" VALUES(89,1799136755966,'server','task.started',10,'h2','order 3');
INSERT INTO "event" VALUES(90,1799136756038,'server','task.ended',10,'h1','SUCCESSFUL');
INSERT INTO "event" VALUES(91,1799136756039,'server','task.ended',10,'h2','SUCCESSFUL');
INSERT INTO "event" VALUES(92,1799136756039,'server','task.started',10,'h1','order 19');
INSERT INTO "event" VALUES(93,1799136756039,'server','task.started',10,'h2','order 4');
INSERT INTO "event" VALUES(94,1799136756048,'h1','service.healthy',NULL,'h1','pair keeper');
INSERT INTO "event" VALUES(96,1799136756093,'server','task.ended',10,'h2','SUCCESSFUL');
INSERT INTO "event" VALUES(95,1799136756092,'h2','service.healthy',NULL,'h2','pair keeper');
INSERT INTO "event" VALUES(97,1799136756100,'server','task.ended',10,'h1','SUCCESSFUL');
INSERT INTO "event" VALUES(98,1799136756100,'server','task.started',10,'h1','order 20');
INSERT INTO "event" VALUES(99,1799136756152,'server','task.ended',10,'h1','SUCCESSFUL');
INSERT INTO "event" VALUES(100,1799136756152,'server','task.started',10,'h1','order 21');
INSERT INTO "event" VALUES(101,1799136756234,'server','task.ended',10,'h1','SUCCESSFUL');
INSERT INTO "event" VALUES(102,1799136756234,'server','task.started',10,'h1','order 22');
INSERT INTO "event" VALUES(103,1799136756242,'h1','service.healthy',NULL,'h1','pair helper');
INSERT INTO "event" VALUES(104,1799136756275,'server','task.ended',10,'h1','SUCCESSFUL');
INSERT INTO "event" VALUES(105,1799136756275,'server','job.ended',10,NULL,'SUCCESSFUL');
INSERT INTO "event" VALUES(106,1799136756275,'server','service.ended',10,NULL,'add pair SUCCESSFUL');
INSERT INTO "event" VALUES(107,1799136757868,'sample','job.submitted',11,NULL,'apply selected patches');
INSERT INTO "event" VALUES(108,1799136757868,'server','job.started',11,NULL,'');
INSERT INTO "event" VALUES(109,1799136757868,'server','task.started',11,'h1','order 23');
INSERT INTO "event" VALUES(110,1799136757868,'sample','patch.started',11,NULL,'selected patches');
INSERT INTO "event" VALUES(111,1799136758364,'server','task.ended',11,'h1','SUCCESSFUL');
INSERT INTO "event" VALUES(112,1799136758364,'server','task.started',11,'h1','order 24');
INSERT INTO "event" VALUES(113,1799136759517,'server','task.ended',11,'h1','FAILED: pair cannot spare its member: safe.sh exited with code 1. Repair the service, or use --ignore-services');
INSERT INTO "event" VALUES(114,1799136759517,'server','job.ended',11,NULL,'FAILED: stage 2 failed on 1 of 1 hosts');
INSERT INTO "event" VALUES(116,1799136759517,'sample','job.submitted',12,NULL,'roll back selected patches (patch 11)');
INSERT INTO "event" VALUES(117,1799136759517,'server','job.started',12,NULL,'');
INSERT INTO "event" VALUES(118,1799136759517,'server','task.started',12,'h1','order 25');
INSERT INTO "event" VALUES(115,1799136759517,'server','patch.rolling_back',11,NULL,'h1: pair cannot spare its member: safe.sh exited with code 1. Repair the service, or use --ignore-services');
INSERT INTO "event" VALUES(119,1799136759566,'server','task.ended',12,'h1','SUCCESSFUL');
INSERT INTO "event" VALUES(120,1799136759566,'server','job.ended',12,NULL,'SUCCESSFUL');
INSERT INTO "event" VALUES(121,1799136759566,'server','patch.ended',11,NULL,'ROLLED_BACK: h1: pair cannot spare its member: safe.sh exited with code 1. Repair the service, or use --ignore-services');
INSERT INTO "event" VALUES(122,1799136759618,'sample','job.submitted',13,NULL,'apply selected patches');
INSERT INTO "event" VALUES(123,1799136759618,'server','job.started',13,NULL,'');
INSERT INTO "event" VALUES(124,1799136759618,'server','task.started',13,'h1','order 26');
INSERT INTO "event" VALUES(125,1799136759618,'sample','patch.started',13,NULL,'selected patches');
INSERT INTO "event" VALUES(126,1799136760002,'server','task.ended',13,'h1','SUCCESSFUL');
INSERT INTO "event" VALUES(127,1799136760002,'server','task.started',13,'h1','order 27');
INSERT INTO "event" VALUES(128,1799136760482,'server','task.ended',13,'h1','SUCCESSFUL');
INSERT INTO "event" VALUES(129,1799136760482,'server','task.started',13,'h1','order 28');
INSERT INTO "event" VALUES(130,1799136760553,'server','task.ended',13,'h1','SUCCESSFUL');
INSERT INTO "event" VALUES(131,1799136760553,'server','job.ended',13,NULL,'SUCCESSFUL');
INSERT INTO "event" VALUES(132,1799136760553,'server','patch.ended',13,NULL,'SUCCESSFUL');
INSERT INTO "event" VALUES(133,1799136760690,'sample','job.submitted',14,NULL,'apply tested patches');
INSERT INTO "event" VALUES(134,1799136760690,'server','job.started',14,NULL,'');
INSERT INTO "event" VALUES(135,1799136760690,'server','task.started',14,'h2','order 5');
INSERT INTO "event" VALUES(136,1799136760690,'sample','patch.started',14,NULL,'tested patches');
INSERT INTO "event" VALUES(137,1799136760957,'server','task.ended',14,'h2','SUCCESSFUL');
INSERT INTO "event" VALUES(138,1799136760957,'server','task.started',14,'h2','order 6');
INSERT INTO "event" VALUES(139,1799136761017,'server','task.ended',14,'h2','SUCCESSFUL');
INSERT INTO "event" VALUES(140,1799136761017,'server','task.started',14,'h2','order 7');
INSERT INTO "event" VALUES(141,1799136761055,'server','task.ended',14,'h2','SUCCESSFUL');
INSERT INTO "event" VALUES(142,1799136761055,'server','job.ended',14,NULL,'SUCCESSFUL');
INSERT INTO "event" VALUES(143,1799136761055,'server','patch.ended',14,NULL,'SUCCESSFUL');
INSERT INTO "event" VALUES(144,1799136761142,'sample','job.submitted',15,NULL,'apply selected patches');
INSERT INTO "event" VALUES(145,1799136761142,'server','job.started',15,NULL,'');
INSERT INTO "event" VALUES(146,1799136761142,'server','task.started',15,'h2','order 8');
INSERT INTO "event" VALUES(147,1799136761142,'sample','patch.started',15,NULL,'selected patches');
INSERT INTO "event" VALUES(148,1799136761529,'server','task.ended',15,'h2','SUCCESSFUL');
INSERT INTO "event" VALUES(149,1799136761529,'server','task.started',15,'h2','order 9');
INSERT INTO "event" VALUES(150,1799136762041,'server','task.ended',15,'h2','SUCCESSFUL');
INSERT INTO "event" VALUES(151,1799136762041,'server','task.started',15,'h2','order 10');
INSERT INTO "event" VALUES(152,1799136762082,'server','task.ended',15,'h2','SUCCESSFUL');
INSERT INTO "event" VALUES(153,1799136762082,'server','job.ended',15,NULL,'SUCCESSFUL');
INSERT INTO "event" VALUES(154,1799136762082,'server','patch.ended',15,NULL,'SUCCESSFUL');
INSERT INTO "event" VALUES(156,1799136762181,'sample','job.submitted',16,NULL,'check the rollback of selected patches (patch 15)');
INSERT INTO "event" VALUES(157,1799136762181,'server','job.started',16,NULL,'');
INSERT INTO "event" VALUES(158,1799136762181,'server','task.started',16,'h2','order 11');
INSERT INTO "event" VALUES(155,1799136762181,'sample','patch.rolling_back',15,NULL,'requested by sample');
INSERT INTO "event" VALUES(159,1799136762233,'server','task.ended',16,'h2','SUCCESSFUL');
INSERT INTO "event" VALUES(160,1799136762233,'server','job.ended',16,NULL,'SUCCESSFUL');
INSERT INTO "event" VALUES(161,1799136762233,'sample','job.submitted',17,NULL,'roll back selected patches (patch 15)');
INSERT INTO "event" VALUES(162,1799136762233,'server','job.started',17,NULL,'');
INSERT INTO "event" VALUES(163,1799136762233,'server','task.started',17,'h2','order 12');
INSERT INTO "event" VALUES(164,1799136762766,'server','task.ended',17,'h2','SUCCESSFUL');
INSERT INTO "event" VALUES(165,1799136762766,'server','job.ended',17,NULL,'SUCCESSFUL');
INSERT INTO "event" VALUES(166,1799136762766,'server','patch.ended',15,NULL,'ROLLED_BACK: requested by sample');
INSERT INTO "event" VALUES(167,1799136762901,'sample','job.submitted',18,NULL,'search for patches');
INSERT INTO "event" VALUES(168,1799136762901,'server','job.started',18,NULL,'');
INSERT INTO "event" VALUES(169,1799136762901,'server','task.started',18,'h2','order 13');
INSERT INTO "event" VALUES(170,1799136763198,'server','task.ended',18,'h2','SUCCESSFUL');
INSERT INTO "event" VALUES(171,1799136763198,'server','job.ended',18,NULL,'SUCCESSFUL');
INSERT INTO "event" VALUES(172,1799136763239,'sample','job.submitted',19,NULL,'service stop pair');
INSERT INTO "event" VALUES(173,1799136763239,'server','job.started',19,NULL,'');
INSERT INTO "event" VALUES(174,1799136763239,'server','task.started',19,'h1','order 29');
INSERT INTO "event" VALUES(175,1799136763239,'sample','service.started',19,NULL,'service stop pair');
INSERT INTO "event" VALUES(176,1799136763350,'h1','service.stopped',NULL,'h1','pair helper');
INSERT INTO "event" VALUES(177,1799136763358,'server','task.ended',19,'h1','SUCCESSFUL');
INSERT INTO "event" VALUES(178,1799136763358,'server','task.started',19,'h1','order 30');
INSERT INTO "event" VALUES(179,1799136763358,'server','task.started',19,'h2','order 14');
INSERT INTO "event" VALUES(180,1799136763442,'h1','service.stopped',NULL,'h1','pair keeper');
INSERT INTO "event" VALUES(181,1799136763447,'server','task.ended',19,'h1','SUCCESSFUL');
INSERT INTO "event" VALUES(182,1799136763463,'h2','service.stopped',NULL,'h2','pair keeper');
INSERT INTO "event" VALUES(183,1799136763466,'server','task.ended',19,'h2','SUCCESSFUL');
INSERT INTO "event" VALUES(184,1799136763466,'server','job.ended',19,NULL,'SUCCESSFUL');
INSERT INTO "event" VALUES(185,1799136763466,'server','service.ended',19,NULL,'stop pair SUCCESSFUL');
INSERT INTO "event" VALUES(186,1799136763530,'sample','schedule.added',NULL,NULL,'greet: runs at 30 2 * * * in Europe/Berlin as sample, up to 2h late');
INSERT INTO "event" VALUES(187,1799136763561,'sample','schedule.paused',NULL,NULL,'greet: paused');
INSERT INTO "event" VALUES(188,1799136763583,'sample','schedule.allowed',NULL,NULL,'greet: helpdesk may run it');
INSERT INTO "event" VALUES(189,1799136763618,'sample','schedule.added',NULL,NULL,'tested: runs on request as sample');
INSERT INTO "event" VALUES(190,1799136763653,'sample','schedule.added',NULL,NULL,'new-hosts: runs on request as sample');
INSERT INTO "event" VALUES(191,1799136763676,'sample','webhook.added',NULL,NULL,'chat: job.failed to http://127.0.215.252:28489');
INSERT INTO "event" VALUES(192,1799136763702,'sample','job.submitted',20,NULL,'greet nobody');
INSERT INTO "event" VALUES(193,1799136763702,'server','job.started',20,NULL,'');
INSERT INTO "event" VALUES(194,1799136763702,'server','task.started',20,'h1','order 31');
INSERT INTO "event" VALUES(195,1799136763705,'sample','schedule.started',20,NULL,'greet: started job 20 with who=nobody');
INSERT INTO "event" VALUES(196,1799136763751,'server','task.ended',20,'h1','FAILED: exit code 1');
INSERT INTO "event" VALUES(197,1799136763751,'server','job.ended',20,NULL,'FAILED: stage 1 failed on 1 of 1 hosts');
INSERT INTO "event" VALUES(198,1799136763966,'server','webhook.set_aside',NULL,NULL,'chat: event 197: 127.0.215.252:28489 responds with 422 Unprocessable Entity');
INSERT INTO "event" VALUES(199,1799136764143,'sample','webhook.changed',NULL,NULL,'chat: job.failed to http://127.0.215.252:28489');
INSERT INTO "event" VALUES(200,1799136765122,'server','server.backed_up',NULL,NULL,'the backup of 2027-01-05 08:12:44 UTC, with the jobs up to 20');
CREATE TABLE host (
  name TEXT PRIMARY KEY, cluster TEXT NOT NULL, machine TEXT NOT NULL UNIQUE, key_hash TEXT NOT NULL UNIQUE,
  labels TEXT NOT NULL, facts TEXT NOT NULL,                       -- JSON
  next_order BIGINT NOT NULL, seen_order BIGINT NOT NULL, gossip_address TEXT NOT NULL,
  enrolled_at BIGINT NOT NULL, seen_at BIGINT NOT NULL);
INSERT INTO "host" VALUES('h1','default','sample-machine-1','3138bb9bc78df27c473ecfd1410f7bd45ebac1f59cf3ff9cfe4db77aab7aedd3','{}','{"agent":"0.1.4","architecture":"x86_64","compares":true,"components":[{"name":"app","reason":null,"state":"healthy","version":"2.0"}],"disk_bytes":270553174016,"disk_free_bytes":80428326912,"files":1,"kernel":"6.1.0","load":2.43408203125,"membership":true,"memory_bytes":25273528320,"options":2,"previous":{"889f2cc0e17b77b2":"1.0","bb73a395f5d93f88":"packages"},"processors":2,"report":{"stays_up":true,"ticket":"bb73a395f5d93f88"},"services":[{"detail":"","fingerprint":"01a7ae5558d97b793e1ad973b18348374bd7b3100cc9b87c72f45aa283cb1ac9","role":"helper","service":"pair","settings_version":1,"state":"stopped"},{"detail":"","fingerprint":"01a7ae5558d97b793e1ad973b18348374bd7b3100cc9b87c72f45aa283cb1ac9","role":"keeper","service":"pair","settings_version":1,"state":"stopped"}],"stack_format":3,"stacks":1,"stdout_only":1,"steps":1,"system":"Debian GNU/Linux 12 (bookworm)","unchanged":[],"updates":3,"uptime_seconds":731}',32,31,'127.0.215.252:28401',1799136752542,1799136763724);
INSERT INTO "host" VALUES('h2','default','sample-machine-2','4f2e8d65483c641648cdb374ae9d8abd368d269e4ddffe092a8237b8162cddd6','{}','{"agent":"0.1.4","architecture":"x86_64","compares":true,"components":[],"disk_bytes":270553174016,"disk_free_bytes":80428331008,"files":1,"kernel":"6.1.0","load":2.43408203125,"membership":true,"memory_bytes":25273528320,"options":2,"pending":{"checked_at":1799136763158,"old_files_checked":true,"outdated":false,"packages":[{"architecture":"all","kept_back":true,"name":"lib","new":"3","old":"2","security":false},{"architecture":"all","name":"site","new":"2","old":"1","security":false},{"architecture":"all","name":"tool","new":"2","no_old_file":true,"old":"1","phased":true,"security":false}],"problem":null},"previous":{"79ce4a69ef0d3143":"packages"},"processors":2,"report":{"different_files":[{"path":"/etc/site.conf","reason":"somebody has changed it after the update"}],"kept":["lib"],"leads":["pair"],"ticket":"79ce4a69ef0d3143","warnings":["lib stays, since somebody has installed, changed or held it after the update"]},"services":[{"detail":"","fingerprint":"01a7ae5558d97b793e1ad973b18348374bd7b3100cc9b87c72f45aa283cb1ac9","role":"keeper","service":"pair","settings_version":1,"state":"stopped"}],"stack_format":3,"stacks":1,"stdout_only":1,"steps":1,"system":"Debian GNU/Linux 12 (bookworm)","unchanged":[],"updates":3,"uptime_seconds":731}',15,14,'127.0.215.252:28402',1799136752776,1799136763466);
CREATE TABLE inbox_answer (
  event_id BIGINT PRIMARY KEY REFERENCES event (id) ON DELETE CASCADE,
  source TEXT NOT NULL, message TEXT NOT NULL, request_key TEXT NOT NULL,
  status BIGINT NOT NULL, detail TEXT NOT NULL);
CREATE TABLE inbox_position (source TEXT NOT NULL, name TEXT NOT NULL, value TEXT NOT NULL, PRIMARY KEY (source, name));
INSERT INTO "inbox_position" VALUES('webhook','b7a9a8ac10d6ec76','15');
INSERT INTO "inbox_position" VALUES('webhook','79fdb27ee20a54c6','197');
INSERT INTO "inbox_position" VALUES('backup','last','1799136764169');
CREATE TABLE job (
  id BIGINT PRIMARY KEY, name TEXT NOT NULL, state TEXT NOT NULL, reason TEXT, author TEXT NOT NULL,
  request_key TEXT, request_hash TEXT, exclusive BIGINT NOT NULL, retry_of BIGINT,
  created_at BIGINT NOT NULL, started_at BIGINT, cancelled_at BIGINT, ended_at BIGINT, batch_id BIGINT, is_removed BIGINT NOT NULL DEFAULT 0,
  UNIQUE (author, request_key));
INSERT INTO "job" VALUES(1,'','SUCCESSFUL',NULL,'sample','plain','encrypted:1:da323e9a400a140c:oTIwuaDB3+nLRFuhwDHbcMVTv7EAZXdgZzXMtQKcIC9jDNwYjGiZQUvM5JIX4f+8Jtch5sCX+rJb/iHQKd6idnCU9OvwE7fCaYVc+0mBR5qfvRo9BvKUHPJv1LA=',0,NULL,1799136752998,1799136752998,NULL,1799136753031,NULL,0);
INSERT INTO "job" VALUES(2,'all options','FAILED','1 of 1 hosts failed','sample','options','encrypted:1:da323e9a400a140c:yIt12twmagy0kCSmrp/SM2o4bJa3Xn1UKJ3p11GmhWKKza4zst/g9hb5LGR7XpPX8Hb0CFQEbOe2o4HQjb5k8P7LrggVDB+2MH0aTaITZfMC+78r+FbmrA3WssM=',1,NULL,1799136753236,1799136753236,NULL,1799136753289,NULL,0);
INSERT INTO "job" VALUES(3,'as root','SUCCESSFUL',NULL,'sample','accounts','encrypted:1:da323e9a400a140c:7By6/4p5zHTxnJR2kqJk2lKMi0GmpL8HZMH/d7jsTY1Wc/BC19E8OyGhMvsP8+mPFvF+c+28bX2l+WaLkiRvjc2GZS2kbaHUbpqb3uDCP4OkzFwHFjEZurwzRPI=',1,NULL,1799136753470,1799136753470,NULL,1799136753604,NULL,0);
INSERT INTO "job" VALUES(4,'steps','FAILED','stage 1 failed on 1 of 1 hosts','sample','steps','encrypted:1:da323e9a400a140c:aXEVFZVi+pSnbezmYTapzOLc27gB5P7JfCFTPZOr6lYW9tX1gbadeD2HdCZR2H0r97kBUNrv/BRXnRCy+hIwhIEmpljSMndDgMt3w5M+Zh0Zqkhy1CGNHGBhMKo=',1,NULL,1799136753754,1799136753754,NULL,1799136753787,NULL,0);
INSERT INTO "job" VALUES(5,'','SUCCESSFUL',NULL,'sample','fetch','encrypted:1:da323e9a400a140c:KuSAX2bk0z8LCoXNNlBpXgSqnU4vm1ox5BAHbMnmN8IHg2Ji8zbHNtk+8YGE9lp8GfHadONkHVWYfxADT/qg7m2L+bF/rT9gtUGenBmloLVxjh19aa9YTsu6CyI=',0,NULL,1799136753986,1799136753986,NULL,1799136754039,NULL,0);
INSERT INTO "job" VALUES(6,'configure /srv/sample/files/short.conf','SUCCESSFUL',NULL,'sample','short','encrypted:1:da323e9a400a140c:I49QenatvoZFM3dwI9JnU1a0VEfvpmqOdXTx6DkjggMleCnz37E7Ib0ywFc5Vekj25qNz95Ri0G/iPHR31DTWhM6g28rPf0Y2OeDVPsouMgngf8W2OTnN/0zGx4=',1,NULL,1799136754218,1799136754218,NULL,1799136754258,NULL,0);
INSERT INTO "job" VALUES(7,'batch 1 item 0','SUCCESSFUL',NULL,'sample',NULL,NULL,0,NULL,1799136754450,1799136754450,NULL,1799136754483,1,0);
INSERT INTO "job" VALUES(8,'update app 1.0','SUCCESSFUL',NULL,'sample','app-1.0','encrypted:1:da323e9a400a140c:C1zXMXlc/VXWg3Yrmf3N9j6a94fizqW9JsLZZgF8hJZb50eztTMQhlQ11zuJVJy3CTWPvCoMFtAx/Jza3P7/KyOxBLE7WLQ+371cw+yztlL3M0nZP7Za0KR1Gug=',1,NULL,1799136754705,1799136754705,NULL,1799136755007,NULL,0);
INSERT INTO "job" VALUES(9,'update app 2.0','SUCCESSFUL',NULL,'sample','app-2.0','encrypted:1:da323e9a400a140c:IGNcpWz7s0pbaA3J9196o0lgiuaEzbJ2zdTXCy1RM3QR/8lJGH2kYL3mvxCnulfF8xnv/pNjyR2IXJmPB3ZCRb83eL02NGFuFGD0TqDIiUaCQgZxk5joVptA2Kc=',1,NULL,1799136755173,1799136755173,NULL,1799136755429,NULL,0);
INSERT INTO "job" VALUES(10,'service add pair','SUCCESSFUL',NULL,'sample','service','encrypted:1:da323e9a400a140c:jd6xZoJM3NKzCA7LNKrdM2daxZFet4XmLPSk1pU6yuaAC0d2Dva8vQUenGfKj/wL6epXEkPlen94nEzw3yL0EQHOlC/l8vLYnux8+xfaeDOxFo8fxJqHmlP8tLI=',1,NULL,1799136755703,1799136755703,NULL,1799136756275,NULL,0);
INSERT INTO "job" VALUES(11,'apply selected patches','FAILED','stage 2 failed on 1 of 1 hosts','sample','auto-96977ad195354984c71c7a408399b97d','encrypted:1:da323e9a400a140c:+kcwba0Oae//ChSp5eP477tziWLulJB28gf03cWCYlUOlZsHXGLRmK2eyd1EqOwyONdbmGRybn3FC4qv0KMI59VOt4PSdiTg07ORHxwyTsdSy6hrPkHQQThp3JA=',1,NULL,1799136757868,1799136757868,NULL,1799136759517,NULL,0);
INSERT INTO "job" VALUES(12,'roll back selected patches (patch 11)','SUCCESSFUL',NULL,'sample',NULL,NULL,0,NULL,1799136759517,1799136759517,NULL,1799136759566,NULL,0);
INSERT INTO "job" VALUES(13,'apply selected patches','SUCCESSFUL',NULL,'sample','patch','encrypted:1:da323e9a400a140c:AM8dKB3D+WaAq03mMBlz5zXSYjggjfUVjA8bBLuMgWwpGGf560M9pltbZ+RepNy9ibqq8uPlED+Fz+dKI5S/6wkIHLM87nCvOKeZn1etEnlwuLl1E1wEh82fgAQ=',1,NULL,1799136759618,1799136759618,NULL,1799136760553,NULL,0);
INSERT INTO "job" VALUES(14,'apply tested patches','SUCCESSFUL',NULL,'sample','like','encrypted:1:da323e9a400a140c:awTjF4zf/2PPOBQnOWYE9l+Ua+6MzynvjP+FjRs/6qxY0Ggqk7Bnlk4+sr46Qm66z2+Z+IiV0hmlsIfgQn/6hWJXhpx3S7K+4Gg45tjQdg/SUbkKRcNlVojXdH4=',1,NULL,1799136760690,1799136760690,NULL,1799136761055,NULL,0);
INSERT INTO "job" VALUES(15,'apply selected patches','SUCCESSFUL',NULL,'sample','auto-ca688e594879b29a43efd0ff46a0e239','encrypted:1:da323e9a400a140c:Gqj/lqdRj+vlAEawML47xAqo31Dg/Nplw7jKtufN4iKbAe5AyEDqThHGIu10GacA3GljJjOdw5uZ+QjSdQ3rS+Jxm4sQYg2Qa/i4HbKuCbYV7ZAy9rQjdC6PoaQ=',1,NULL,1799136761142,1799136761142,NULL,1799136762082,NULL,0);
INSERT INTO "job" VALUES(16,'check the rollback of selected patches (patch 15)','SUCCESSFUL',NULL,'sample',NULL,NULL,0,NULL,1799136762181,1799136762181,NULL,1799136762233,NULL,0);
INSERT INTO "job" VALUES(17,'roll back selected patches (patch 15)','SUCCESSFUL',NULL,'sample',NULL,NULL,0,NULL,1799136762233,1799136762233,NULL,1799136762766,NULL,0);
INSERT INTO "job" VALUES(18,'search for patches','SUCCESSFUL',NULL,'sample','auto-8d0a6a6efabfa37fea8af3d8f505aa70','encrypted:1:da323e9a400a140c:wslh6xXPBbmshA4y7Gisq8UWXnhu1Ht9ooZvAW0FZ4SZn1fQzn8q1bO7fGMN5rfB+3H+ErG6kX9qJV1xcz4qjbsdt9QwOsWlcpNuY2jVxJ7pklROZwIfjhVoYbQ=',0,NULL,1799136762901,1799136762901,NULL,1799136763198,NULL,0);
INSERT INTO "job" VALUES(19,'service stop pair','SUCCESSFUL',NULL,'sample','auto-ffb23a0e6d38e44a04988a60bedb2e23','encrypted:1:da323e9a400a140c:uQbgfhhZFJ7SZXi7I80VFmomxCEJihCFVaS5U64ul13utLhMK+lQynO7T/z0qlWST2znq6iZYsnl+RUCz/o/Txed3pr7FBdKQgNz7ZV1Wv8+vsSTjYHxk/AHoo4=',1,NULL,1799136763239,1799136763239,NULL,1799136763466,NULL,0);
INSERT INTO "job" VALUES(20,'greet nobody','FAILED','stage 1 failed on 1 of 1 hosts','sample','schedule-MVdQirh6W6d3KmNKhvqV_A-run-4bd83e6dcda7eb579c31ff8de818b8daf25d0c888070905f656abf315403fa16','encrypted:1:da323e9a400a140c:Vws0B6Z6QwdSXiVk4PpfInMaBf4ImYqIk5f3syDK1/J38HwxdDO8r/HrO7M8/+RmIBUOnSOmvsg24/9IPy4AMZKx419Gd3oGUr/6MmxvQewNNX59c7w4Yy0R55k=',0,NULL,1799136763702,1799136763702,NULL,1799136763751,NULL,0);
CREATE TABLE job_options (job_id BIGINT PRIMARY KEY REFERENCES job (id) ON DELETE CASCADE, options TEXT NOT NULL);
INSERT INTO "job_options" VALUES(2,'encrypted:1:da323e9a400a140c:A01CPYBL6fc0KP+ALNuOyvGO9hyXdOo1H7kB3jkDpzATAC9bGqyNe1Y+3rg4eZxuxpYhbcEPtmE6ou/oe0cglShax3TcibjyN3a0ufJJHx6MAX2B3z6wt43HCEJvbA1eLs+zXO822gmHxdAe1mSz0iZTjqZITbGvUpUGGzIymYYrwM6o/4EVDR7aomOaOsjfSM6mD5pNNJHRc1DhemV9gGnw3+FHui/yQJC61gWhXeG8Me+31ItMRTMM4O92gpovwJ8JsY73PBqntR3LbBrFv/5fLnULP0tJ/968f5zG1pSUDPaFsvW2RhnaF2wJDuFuPe8KosfqC1W/YKhYm3KsJugrZz2DFfDqLi7mAiB7HFUO6Khvq8UZ7BWYuw1JpA/RGoKU/Nja9VnGXO0A/kojUiAzKcfMM3WcFFk1nWBGxwKcLT2ZNRJ0L7zhTX/kMtGcjBGeliWlSKYGH5M9NPne7llkSqGRcOOGLPZ8dKw3qckwyA==');
INSERT INTO "job_options" VALUES(3,'encrypted:1:da323e9a400a140c:0qwuSRa+otcoSZQEapGVWdY8N9rwknPEA2ly/EzD95VtTcOTWdy+b85kHLUn6WLQ7KEbcgUmarv2dScd30ywtyvignpn/QtM0JTqIi2xSDmnxwFuXmu8jhhwPOpBns5qqby2dx9+h0wUZlTK7TuufRHfQl4O/dMOjBVB4RDpW7/HmgZJ+k2L5wgomQm6gPhVP2MOLW2btf8cknM=');
INSERT INTO "job_options" VALUES(4,'{"stages":[{"name":"gate"},{},{},{},{}]}');
INSERT INTO "job_options" VALUES(7,'encrypted:1:da323e9a400a140c:oI9/F79jPHIlpF0KNX45Fijdp/gVoJFCTQL+FFiQzyPwTIAKLwxaDcKM+JHHTfYeI+QqEji9K8LBskDxQqZdrGxvcCffF93NxpOO6pNBXN/PP7Q5ecbDbhNdIJZKbv4RW9Hy715nZ1Vaa8czSlIeQaJ9YFpYsKF7dQ==');
INSERT INTO "job_options" VALUES(10,'{"stages":[{"host":{"secrets":{"HEARSAY_SECRET_PASSWORD":"db"}}},{},{},{},{},{},{}]}');
INSERT INTO "job_options" VALUES(18,'{"keep_going":true}');
INSERT INTO "job_options" VALUES(20,'encrypted:1:da323e9a400a140c:OiKiVD0ND559IPL794yvIoz24EtCt5PD/cugqUpf39M7Fvyzg+2ncblUF3nMERoSUxqSDJRPxCSSNC1LG1f2X936mRO23/N6v9/5xjR2No0lrViT7JkyVzhz4wa7zp3PZYlXxV3sfP6bWP+InWFU54eC/uPLXYT+eK2tvkxfv4RCeDFovExY4pPu3WvUD6wUjz5Z0Daxog==');
CREATE TABLE meta (name TEXT PRIMARY KEY, value TEXT NOT NULL);
INSERT INTO "meta" VALUES('schema','6');
INSERT INTO "meta" VALUES('keys','da323e9a400a140c');
INSERT INTO "meta" VALUES('last_token','6');
CREATE TABLE permission (
  account TEXT NOT NULL REFERENCES account (name) ON DELETE CASCADE,
  cluster TEXT NOT NULL,                                           -- * means all
  role TEXT NOT NULL, PRIMARY KEY (account, cluster));
INSERT INTO "permission" VALUES('sample','*','admin');
CREATE TABLE rollout (id BIGINT PRIMARY KEY, name TEXT NOT NULL, state TEXT NOT NULL, ended_at BIGINT, content TEXT NOT NULL);
INSERT INTO "rollout" VALUES(8,'app','SUCCESSFUL',1799136755007,'{"id":8,"name":"app","version":"1.0","kind":"archive","artifact":"77dc60cb053da8e775d3629cad1daf3a459ad93049698f46f02bc2a95ae9f4c0","into":"/srv/sample/opt","shared":["var"],"no_downgrade":true,"skip_newer":true,"services":[],"check":null,"ready":"1m","soak":"0s","every":"1m","timeout":"10m","no_rollback":false,"force":false,"state":"SUCCESSFUL","reason":null,"ticket":"323924e76e0dae19","author":"sample","parallel":1,"ignore_services":true,"unchanged":false,"created_at":1799136754705,"succeeded_at":1799136755007,"ended_at":1799136755007}');
INSERT INTO "rollout" VALUES(9,'app','SUCCESSFUL',1799136755429,'{"id":9,"name":"app","version":"2.0","kind":"archive","artifact":"a68da9e95ac0fac655370bfbca8addb500d959ec5ca72be01d63911cc2972b99","into":"/srv/sample/opt","shared":["var"],"no_downgrade":true,"skip_newer":true,"services":[],"check":null,"ready":"1m","soak":"0s","every":"1m","timeout":"10m","no_rollback":false,"force":false,"state":"SUCCESSFUL","reason":null,"ticket":"889f2cc0e17b77b2","author":"sample","parallel":1,"unchanged":false,"created_at":1799136755173,"succeeded_at":1799136755429,"ended_at":1799136755429}');
INSERT INTO "rollout" VALUES(11,'_patches','ROLLED_BACK',1799136759566,'{"id":11,"name":"_patches","version":"selected","kind":"patch","repack":true,"patch":{"packages":["web"],"security":false,"exclude":[],"restart":[],"restart_stale":false,"no_refresh":false,"manager":null},"services":[],"check":null,"ready":"1s","soak":"0s","every":"1m","timeout":"30m","no_rollback":false,"force":false,"state":"ROLLED_BACK","reason":"h1: pair cannot spare its member: safe.sh exited with code 1. Repair the service, or use --ignore-services","ticket":"2abbd9cf23fb9baf","author":"sample","parallel":1,"unchanged":false,"packages":[{"system":"debian 12","name":"web","architecture":"all","old":"1","new":"2","security":false}],"created_at":1799136757868,"succeeded_at":null,"ended_at":1799136759566}');
INSERT INTO "rollout" VALUES(13,'_patches','SUCCESSFUL',1799136760553,'{"id":13,"name":"_patches","version":"selected","kind":"patch","repack":true,"no_needrestart":true,"patch":{"packages":["web"],"security":false,"exclude":[],"restart":[],"restart_stale":false,"no_refresh":false,"manager":null,"reboot":"needed"},"services":[],"check":null,"ready":"1m","soak":"0s","every":"1m","timeout":"30m","no_rollback":false,"force":false,"state":"SUCCESSFUL","reason":null,"ticket":"bb73a395f5d93f88","author":"sample","parallel":1,"unchanged":false,"packages":[{"system":"debian 12","name":"web","architecture":"all","old":"1","new":"2","security":false}],"created_at":1799136759618,"succeeded_at":1799136760553,"ended_at":1799136760553}');
INSERT INTO "rollout" VALUES(14,'_patches','SUCCESSFUL',1799136761055,'{"id":14,"name":"_patches","version":"selected","kind":"patch","patch":{"packages":[],"security":false,"exclude":[],"restart":[],"restart_stale":false,"no_refresh":false,"manager":null,"like":{"patch":13},"tested":{"debian 12":{"web":"2"}}},"services":[],"check":null,"ready":"1m","soak":"0s","every":"1m","timeout":"30m","no_rollback":false,"force":false,"state":"SUCCESSFUL","reason":null,"ticket":"cefece129462a842","author":"sample","parallel":1,"unchanged":true,"created_at":1799136760690,"succeeded_at":1799136761055,"ended_at":1799136761055}');
INSERT INTO "rollout" VALUES(15,'_patches','ROLLED_BACK',1799136762766,'{"id":15,"name":"_patches","version":"selected","kind":"patch","patch":{"packages":["lib","site"],"security":false,"exclude":[],"restart":[],"restart_stale":false,"no_refresh":false,"manager":null},"services":[],"check":null,"ready":"1m","soak":"0s","every":"1m","timeout":"30m","no_rollback":false,"force":false,"state":"ROLLED_BACK","reason":"requested by sample","ticket":"79ce4a69ef0d3143","author":"sample","parallel":1,"unchanged":false,"packages":[{"system":"debian 12","name":"lib","architecture":"all","old":"1","new":"2","security":false},{"system":"debian 12","name":"site","architecture":"all","old":"1","new":"2","security":false}],"created_at":1799136761142,"succeeded_at":1799136762082,"ended_at":1799136762766}');
CREATE TABLE rollout_host (
  rollout_id BIGINT NOT NULL REFERENCES rollout (id) ON DELETE CASCADE, host TEXT NOT NULL, content TEXT NOT NULL,
  PRIMARY KEY (rollout_id, host));
INSERT INTO "rollout_host" VALUES(8,'h1','{"host":"h1","state":"updated","previous":null,"reason":null,"canary":true,"unchanged":false,"failed":false,"deferred":false,"failed_restores":0,"jobs":[]}');
INSERT INTO "rollout_host" VALUES(9,'h1','{"host":"h1","state":"updated","previous":"1.0","reason":null,"canary":true,"unchanged":false,"failed":false,"deferred":false,"failed_restores":0,"jobs":[]}');
INSERT INTO "rollout_host" VALUES(11,'h1','{"host":"h1","state":"restored","previous":"packages","reason":null,"canary":true,"unchanged":false,"failed":true,"deferred":false,"failed_restores":0,"jobs":[12],"packages":[0],"services":["pair"],"declined":true}');
INSERT INTO "rollout_host" VALUES(13,'h1','{"host":"h1","state":"updated","previous":"packages","reason":null,"canary":true,"unchanged":false,"failed":false,"deferred":false,"failed_restores":0,"jobs":[],"packages":[0],"services":["pair"],"stays_up":true}');
INSERT INTO "rollout_host" VALUES(14,'h2','{"host":"h2","state":"updated","previous":"packages","reason":null,"canary":true,"unchanged":true,"failed":false,"deferred":false,"failed_restores":0,"jobs":[],"packages":[],"services":["pair"],"leads":["pair"]}');
INSERT INTO "rollout_host" VALUES(15,'h2','{"host":"h2","state":"restored","previous":"packages","reason":null,"canary":true,"unchanged":false,"failed":false,"deferred":false,"failed_restores":0,"jobs":[17],"packages":[0,1],"services":["pair"],"warnings":["lib stays, since somebody has installed, changed or held it after the update"],"kept":["lib"],"different_files":[{"path":"/etc/site.conf","reason":"somebody has changed it after the update"}],"leads":["pair"]}');
CREATE TABLE schedule (name TEXT PRIMARY KEY, content TEXT NOT NULL);
INSERT INTO "schedule" VALUES('greet','{"format":3,"value":{"name":"greet","id":"MVdQirh6W6d3KmNKhvqV_A","kind":"job","takes_parameters":true,"owner":"sample","owner_since":1799136752266,"clusters":["default"],"timing":{"cron":"30 2 * * *","zone":"Europe/Berlin"},"catch_up":"2h","paused":true,"saved_at":1799136763530,"progress":{"cursor":1799136763561,"taken":[],"claim":null,"last_run":{"at":1799136763705,"job":20},"last_skip":null}}}');
INSERT INTO "schedule" VALUES('tested','{"format":1,"value":{"name":"tested","id":"M_BPPDgz1cHxP95z7fhedw","kind":"patch","owner":"sample","owner_since":1799136752266,"clusters":["default"],"timing":null,"paused":false,"saved_at":1799136763618,"progress":{"cursor":1799136763618,"taken":[],"claim":null,"last_run":null,"last_skip":null}}}');
INSERT INTO "schedule" VALUES('new-hosts','{"format":1,"value":{"name":"new-hosts","id":"nurBfxl_R5NEQYdMoBXROw","kind":"sync","owner":"sample","owner_since":1799136752266,"clusters":["default"],"timing":null,"paused":false,"saved_at":1799136763652,"progress":{"cursor":1799136763652,"taken":[],"claim":null,"last_run":null,"last_skip":null}}}');
CREATE TABLE schedule_artifact (
  name TEXT NOT NULL REFERENCES schedule (name) ON DELETE CASCADE, sha256 TEXT NOT NULL, PRIMARY KEY (sha256, name));
CREATE TABLE schedule_event (
  event_id BIGINT NOT NULL REFERENCES event (id) ON DELETE CASCADE, cluster TEXT NOT NULL, schedule_id TEXT NOT NULL,
  PRIMARY KEY (event_id, cluster));
INSERT INTO "schedule_event" VALUES(186,'default','MVdQirh6W6d3KmNKhvqV_A');
INSERT INTO "schedule_event" VALUES(187,'default','MVdQirh6W6d3KmNKhvqV_A');
INSERT INTO "schedule_event" VALUES(188,'default','MVdQirh6W6d3KmNKhvqV_A');
INSERT INTO "schedule_event" VALUES(189,'default','M_BPPDgz1cHxP95z7fhedw');
INSERT INTO "schedule_event" VALUES(190,'default','nurBfxl_R5NEQYdMoBXROw');
INSERT INTO "schedule_event" VALUES(195,'default','MVdQirh6W6d3KmNKhvqV_A');
CREATE TABLE schedule_grantee (
  name TEXT NOT NULL REFERENCES schedule (name) ON DELETE CASCADE,
  account TEXT NOT NULL REFERENCES account (name) ON DELETE CASCADE,
  schedule_id TEXT NOT NULL, PRIMARY KEY (name, account));
INSERT INTO "schedule_grantee" VALUES('greet','helpdesk','MVdQirh6W6d3KmNKhvqV_A');
CREATE TABLE schedule_work (name TEXT PRIMARY KEY REFERENCES schedule (name) ON DELETE CASCADE, work TEXT NOT NULL);
INSERT INTO "schedule_work" VALUES('greet','encrypted:1:da323e9a400a140c:FDIHXQomPtCL5lm8uW3I6uFJo1epUQZLlrFfsMCVbBtcLIEmaLY2oWNXZR53miPvduBWH4Q2xgIHt9k53Lwe0Mkonek15f33W+v9qMeyQTcejebGARGUVnvTN56D/rNg7yj4cc5DGEjLq6PgopR65ZZ1XeuqaDHIdsh2J7qk0iUNXaqPjbDR9KZJnfcDtmzJtMs3j64ev2C15VScxqhp5osMKgJoLMeSI3Auy0l+346nlVkWEZim/SN3b3JjMYani5JkwMfaR7nP1jJcSxjy0LHO5tgm/lyKunDF7MZNyfwSsTjFIrfpl/y6ujpXftVg4YG7qSK3zSag2yFlgkyuIqe9hGpx+gNK64ApWLJuQgZdMl/B3K21ANU6BAQfQBqjKKtnfJQL006EQEAcHjLLf2zc+8nRgqT0OXpmHLDYmb7sSc6OfLpDsKH7/bss/Ql5ooAzCo2WZdzjOlJdVp76WLS0X6ZRBY3nl3zyjR2KZXKjs0Ba3aN5gl2y3eJDKeI3c/CKGkyipxeSFuWwZfaH+FHGYvZDYYWyFYUWuuQykuYpOV+bW0DNqw/rDcbir90xVkvEPfGJDgSXNl8/wXpJQT258phuGeM2GJnqJ7tzzeQRVFkETQ/HZTvb5dzxGp6/AxYo17+nJTR8jgr2oy/oZ+64YJnLrTNj0854qaqumaKsEb2PeDnbJ+MF49wb');
INSERT INTO "schedule_work" VALUES('tested','encrypted:1:da323e9a400a140c:OBX53YBaqZufnZWjUTo+YNLf2PfPMOWIZeeq9anHBVlKuAxuBGJsH9FpnnHpeU4/a9rUN4y0Mrw/xreBWSYrFkqWc7IxLQgX12EJaNTL7EpXWfvG5I7liBpbqD+BblNVWz5E5mLnsE7muxLoRSyA5F4zN/Ue1h0grvxYUrwxXHx75+9f7iiGE45zZGmC8lPWV5h/ymRMdWfXqspB07xwLqzX3LfxtElP25Z/gEELkPCR4sh8Ib9Xwd2HAzbcDwtSa3mjLoWKEZdg3MLU7i5XQB4v9E/176L5E33AtGx3JasT2BR8Vyv9TubTBAqqgXkQDzcUHMO/HgymZhq6KXAjAwIQ6ZySCtFu78nkIY8+WvmO6diAXFX/fhEv79JgnNdL/QqfdA5QMUamJgZU/sftokDbsxxl/18aITxGxuproaWyaKUc+2a9hlHkz+Xpkn2eUwYLLqSvyQxXlhTVdzfjTV8x8PocIshm73vg/8ezhrz+cabEpF3dMC8GCI4JOEnxN/YGlkdW2Yaw9E7cXjry+WmCK5yxkK6gBkM7EYoqOgATaa39MLL162temycajYvmaw==');
INSERT INTO "schedule_work" VALUES('new-hosts','encrypted:1:da323e9a400a140c:AJa4/oYsybUmNwW93CcDCSPMHZ+hmPhDZ4koNGVQlhjozzbAsuBd/rn5Dm7UOK+sH2CArKipTfiIkKMuX2JBco4OmE+80PJHvHlPR368M1GmcEwLjyx2xvvJV4/KUc5ZC5xqQQg6y1ZHSRcgTt1txPV6cgJfvA5W4UGP04NKnfoVNcpTVbdKzRXjp3UOKS5fOgv94VeCZi6TvUO3EOgDCQdcD+GwTVv1t5edugIk1a8rug==');
CREATE TABLE secret (
  name TEXT PRIMARY KEY, clusters TEXT NOT NULL, value TEXT NOT NULL,
  updated_at BIGINT NOT NULL, updated_by TEXT NOT NULL);
INSERT INTO "secret" VALUES('db','["default"]','encrypted:1:da323e9a400a140c:TBEnSKvntazVQ5dGneFCbYj4bwBH7u7n8mYYJxWBs0hB4Fyk1gc/svio6w==',1799136752965,'sample');
INSERT INTO "secret" VALUES('everywhere','["*"]','encrypted:1:da323e9a400a140c:ftBECepE8MJbALCV05qm2MFfxluy3OcwvszoYVrCOfJR/w==',1799136752972,'sample');
CREATE TABLE service (cluster TEXT NOT NULL, name TEXT NOT NULL, content TEXT NOT NULL, PRIMARY KEY (cluster, name));
INSERT INTO "service" VALUES('default','pair','{"cluster":"default","name":"pair","wanted":"stopped","members":[{"host":"h1","role":"keeper","id":1,"address":"127.0.215.252","initialised":true,"offset":0},{"host":"h2","role":"keeper","id":2,"address":"127.0.215.252","initialised":true,"offset":1},{"host":"h1","role":"helper","id":3,"address":"127.0.215.252","initialised":true,"offset":2}],"uses":{},"deployment":{"version":{"number":1,"recipe":{"stack":{"manifest":{"name":"pair","version":"1","format":3,"description":"Roles that share their scripts","needs":[],"package":false,"untested":false,"settings":{"word":"hello"},"role":[{"name":"keeper","min":1,"max":null,"grow":false,"user":"root","stop_signal":"SIGUSR1","user_in_demo":true,"scripts":["leader","leave"],"shared_scripts":true},{"name":"helper","min":0,"max":null,"grow":false,"user":null,"shrink":true,"optional":true,"leave_by":"keeper","shared_scripts":true}]},"artifact":"14f173c0b35485825d867d778d633f21ecfe7b18210ffb95e49b73e649ca9896"},"package":null,"env_file":null,"secrets":{"PASSWORD":"db"},"chosen":{"word":"größe"}},"author":"sample","created_at":1799136755682},"config":"adbbee203466da104d569713919cd64c9224222cffe7f97ff85cf04d092f7bf6","fingerprints":{"h1/helper":"01a7ae5558d97b793e1ad973b18348374bd7b3100cc9b87c72f45aa283cb1ac9","h1/keeper":"01a7ae5558d97b793e1ad973b18348374bd7b3100cc9b87c72f45aa283cb1ac9","h2/keeper":"01a7ae5558d97b793e1ad973b18348374bd7b3100cc9b87c72f45aa283cb1ac9"},"revisions":{}},"last_version":1,"revision":10,"first_operation":10,"operation":19,"established":true}');
CREATE TABLE service_artifact (
  cluster TEXT NOT NULL, name TEXT NOT NULL, sha256 TEXT NOT NULL, PRIMARY KEY (sha256, cluster, name),
  FOREIGN KEY (cluster, name) REFERENCES service (cluster, name) ON DELETE CASCADE);
INSERT INTO "service_artifact" VALUES('default','pair','adbbee203466da104d569713919cd64c9224222cffe7f97ff85cf04d092f7bf6');
INSERT INTO "service_artifact" VALUES('default','pair','14f173c0b35485825d867d778d633f21ecfe7b18210ffb95e49b73e649ca9896');
CREATE TABLE service_operation (
  id BIGINT PRIMARY KEY, cluster TEXT NOT NULL, name TEXT NOT NULL, ended_at BIGINT, content TEXT NOT NULL);
INSERT INTO "service_operation" VALUES(10,'default','pair',1799136756275,'{"id":10,"cluster":"default","service":"pair","kind":"add","state":"SUCCESSFUL","reason":null,"author":"sample","ticket":"e12d6df3b2a4d4b0","manner":{"ready":"1m","soak":"0s","timeout":"10m","force":false,"skip_absent":false},"target":{"version":{"number":1,"recipe":{"stack":{"manifest":{"name":"pair","version":"1","format":3,"description":"Roles that share their scripts","needs":[],"package":false,"untested":false,"settings":{"word":"hello"},"role":[{"name":"keeper","min":1,"max":null,"grow":false,"user":"root","stop_signal":"SIGUSR1","user_in_demo":true,"scripts":["leader","leave"],"shared_scripts":true},{"name":"helper","min":0,"max":null,"grow":false,"user":null,"shrink":true,"optional":true,"leave_by":"keeper","shared_scripts":true}]},"artifact":"14f173c0b35485825d867d778d633f21ecfe7b18210ffb95e49b73e649ca9896"},"package":null,"env_file":null,"secrets":{"PASSWORD":"db"},"chosen":{"word":"größe"}},"author":"sample","created_at":1799136755682},"config":"adbbee203466da104d569713919cd64c9224222cffe7f97ff85cf04d092f7bf6","fingerprints":{"h1/helper":"01a7ae5558d97b793e1ad973b18348374bd7b3100cc9b87c72f45aa283cb1ac9","h1/keeper":"01a7ae5558d97b793e1ad973b18348374bd7b3100cc9b87c72f45aa283cb1ac9","h2/keeper":"01a7ae5558d97b793e1ad973b18348374bd7b3100cc9b87c72f45aa283cb1ac9"},"revisions":{}},"changes":{},"skipped":[],"debts":[],"deferred":false,"rollbacks":[],"created_at":1799136755703,"ended_at":1799136756275}');
INSERT INTO "service_operation" VALUES(19,'default','pair',1799136763466,'{"id":19,"cluster":"default","service":"pair","kind":"stop","state":"SUCCESSFUL","reason":null,"author":"sample","ticket":"e92b81c0b0199713","manner":{"ready":"1m","soak":"10s","timeout":"10m","force":false,"skip_absent":false},"target":{"version":{"number":1,"recipe":{"stack":{"manifest":{"name":"pair","version":"1","format":3,"description":"Roles that share their scripts","needs":[],"package":false,"untested":false,"settings":{"word":"hello"},"role":[{"name":"keeper","min":1,"max":null,"grow":false,"user":"root","stop_signal":"SIGUSR1","user_in_demo":true,"scripts":["leader","leave"],"shared_scripts":true},{"name":"helper","min":0,"max":null,"grow":false,"user":null,"shrink":true,"optional":true,"leave_by":"keeper","shared_scripts":true}]},"artifact":"14f173c0b35485825d867d778d633f21ecfe7b18210ffb95e49b73e649ca9896"},"package":null,"env_file":null,"secrets":{"PASSWORD":"db"},"chosen":{"word":"größe"}},"author":"sample","created_at":1799136755682},"config":"adbbee203466da104d569713919cd64c9224222cffe7f97ff85cf04d092f7bf6","fingerprints":{"h1/helper":"01a7ae5558d97b793e1ad973b18348374bd7b3100cc9b87c72f45aa283cb1ac9","h1/keeper":"01a7ae5558d97b793e1ad973b18348374bd7b3100cc9b87c72f45aa283cb1ac9","h2/keeper":"01a7ae5558d97b793e1ad973b18348374bd7b3100cc9b87c72f45aa283cb1ac9"},"revisions":{}},"changes":{},"skipped":[],"debts":[],"deferred":false,"rollbacks":[],"created_at":1799136763239,"ended_at":1799136763466}');
CREATE TABLE service_version (
  cluster TEXT NOT NULL, name TEXT NOT NULL, number BIGINT NOT NULL, content TEXT NOT NULL,
  PRIMARY KEY (cluster, name, number),
  FOREIGN KEY (cluster, name) REFERENCES service (cluster, name) ON DELETE CASCADE);
INSERT INTO "service_version" VALUES('default','pair',1,'{"number":1,"recipe":{"stack":{"manifest":{"name":"pair","version":"1","format":3,"description":"Roles that share their scripts","needs":[],"package":false,"untested":false,"settings":{"word":"hello"},"role":[{"name":"keeper","min":1,"max":null,"grow":false,"user":"root","stop_signal":"SIGUSR1","user_in_demo":true,"scripts":["leader","leave"],"shared_scripts":true},{"name":"helper","min":0,"max":null,"grow":false,"user":null,"shrink":true,"optional":true,"leave_by":"keeper","shared_scripts":true}]},"artifact":"14f173c0b35485825d867d778d633f21ecfe7b18210ffb95e49b73e649ca9896"},"package":null,"env_file":null,"secrets":{"PASSWORD":"db"},"chosen":{"word":"größe"}},"author":"sample","created_at":1799136755682}');
CREATE TABLE stack (
  name TEXT NOT NULL, version TEXT NOT NULL, number BIGINT NOT NULL, sha256 TEXT NOT NULL, content TEXT NOT NULL,
  PRIMARY KEY (name, version));
INSERT INTO "stack" VALUES('pair','1',1,'14f173c0b35485825d867d778d633f21ecfe7b18210ffb95e49b73e649ca9896','{"manifest":{"name":"pair","version":"1","format":3,"description":"Roles that share their scripts","needs":[],"package":false,"untested":false,"settings":{"word":"hello"},"role":[{"name":"keeper","min":1,"max":null,"grow":false,"user":"root","stop_signal":"SIGUSR1","user_in_demo":true,"scripts":["leader","leave"],"shared_scripts":true},{"name":"helper","min":0,"max":null,"grow":false,"user":null,"shrink":true,"optional":true,"leave_by":"keeper","shared_scripts":true}]},"artifact":"14f173c0b35485825d867d778d633f21ecfe7b18210ffb95e49b73e649ca9896"}');
CREATE TABLE stage (
  job_id BIGINT NOT NULL REFERENCES job (id) ON DELETE CASCADE, number BIGINT NOT NULL, state TEXT NOT NULL,
  action TEXT NOT NULL,                                            -- JSON
  parallel BIGINT NOT NULL, tolerate BIGINT NOT NULL, wait BIGINT, timeout BIGINT NOT NULL, kind TEXT NOT NULL DEFAULT 'exec',
  PRIMARY KEY (job_id, number));
INSERT INTO "stage" VALUES(1,1,'SUCCESSFUL','{"exec":{"command":["echo","größe"]}}',0,0,NULL,3600000,'exec');
INSERT INTO "stage" VALUES(2,1,'FAILED','{"exec":{"command":["report.sh","first"]}}',1,0,45000,300000,'exec');
INSERT INTO "stage" VALUES(3,1,'SUCCESSFUL','{"exec":{"command":["sh","-c","echo \"$SIZE\"; od -An -tx1"],"env_file":"/srv/sample/files/env"}}',2,1,NULL,3600000,'exec');
INSERT INTO "stage" VALUES(3,2,'SUCCESSFUL','encrypted:1:da323e9a400a140c:SPXO8eLYyKjR3ai5xyMwSA9IVno0fBPKX7APIqKuYP3V14iw7Mj+NSbGOT1RsFkqEMN2HKz3dhEUGsmFPMQ9yYwDrptbfrQBmRLw6tdHzKbF9ZwzbMkXMZSjI57b8U8y8TcVCU8phbiURiwaJ7M35m11LLBf6CL9z4V3RiUY',0,0,NULL,3600000,'file');
INSERT INTO "stage" VALUES(3,3,'SUCCESSFUL','encrypted:1:da323e9a400a140c:/4J+Fr+5cq7GFq/5ZVL6iwnxiu0NtM36C5ELo/rVGfzZe7chlsXJ41jfxwhzN5YL30S/9QLN7lhXdR2m7C542KKBcskXXPDo/XhOtDrTLdwqGPRL3AQy/ntMWyU+RsuxoWgmPaMZLQKiREJWLFvw',0,0,NULL,3600000,'file');
INSERT INTO "stage" VALUES(4,1,'FAILED','{"exec":{"command":["sh","-c","test -e \"$HEARSAY_TASK/../../../repaired\""]}}',0,0,NULL,3600000,'exec');
INSERT INTO "stage" VALUES(4,2,'CANCELED','{"exec":{"command":["/proc/self/exe","step","put","{\"artifact\":\"4b76fcf047ba868db30581655ee9f5da76716922488b803869ecdfef4122ed53\",\"file\":{\"check\":\"true\",\"mode\":\"600\",\"to\":\"/srv/sample/files/bin/blob\"},\"parents\":true}"]}}',0,0,NULL,3600000,'exec');
INSERT INTO "stage" VALUES(4,3,'CANCELED','{"exec":{"command":["/proc/self/exe","step","put","{\"artifact\":\"32b13b870c5ab3de954499645332a885330cfa0eb45e1b55fd754e838759dd09\",\"delete\":true,\"exclude\":[\"*.tmp\"],\"file\":{\"to\":\"/srv/sample/files/site\"},\"folder\":true,\"outside_links\":true}"]}}',0,0,NULL,3600000,'exec');
INSERT INTO "stage" VALUES(4,4,'CANCELED','{"exec":{"command":["/proc/self/exe","step","get","{\"path\":\"/srv/sample/files/bin/blob\"}"]}}',0,0,NULL,3600000,'exec');
INSERT INTO "stage" VALUES(4,5,'CANCELED','{"exec":{"command":["/proc/self/exe","step","get","{\"exclude\":[\"*.log\"],\"path\":\"/srv/sample/files/site\",\"recursive\":true}"]}}',0,0,NULL,3600000,'exec');
INSERT INTO "stage" VALUES(5,1,'SUCCESSFUL','{"exec":{"command":["/proc/self/exe","step","get","{\"path\":\"/srv/sample/files/env\"}"]}}',0,0,NULL,3600000,'exec');
INSERT INTO "stage" VALUES(6,1,'SUCCESSFUL','encrypted:1:da323e9a400a140c:TUWzd7PuqIxloEnQKyYLdOrRQhhn3i41uuW0M4+HvwckMQDj+3WyFq4ZIG2cqREvBRlhjNVCc65imdN9rTGy92hmefu0wwEYeXQqpeUW4SLqK1NjaVTIyGUeNXCBGQ==',0,0,NULL,3600000,'file');
INSERT INTO "stage" VALUES(7,1,'SUCCESSFUL','{"exec":{"command":["env","HEARSAY_ITEM=a","sh","-c","echo \"$0 $COLOUR\"; test -n \"$PASSWORD\"","a"]}}',0,0,NULL,3600000,'exec');
INSERT INTO "stage" VALUES(8,1,'SUCCESSFUL','{"exec":{"command":["/proc/self/exe","step","prepare","[\"323924e76e0dae19\",{\"artifact\":\"77dc60cb053da8e775d3629cad1daf3a459ad93049698f46f02bc2a95ae9f4c0\",\"check\":null,\"every\":\"1m\",\"force\":false,\"into\":\"/srv/sample/opt\",\"kind\":\"archive\",\"name\":\"app\",\"no_downgrade\":true,\"no_rollback\":false,\"ready\":\"1m\",\"services\":[],\"shared\":[\"var\"],\"skip_newer\":true,\"soak\":\"0s\",\"timeout\":\"10m\",\"version\":\"1.0\"}]"]}}',32,0,NULL,660000,'exec');
INSERT INTO "stage" VALUES(8,2,'SUCCESSFUL','{"exec":{"command":["/proc/self/exe","step","install","{\"members\":{\"ignore\":true,\"indispensable\":{},\"out_of_turn\":[],\"takes_turns\":true,\"yields_if_leader\":false},\"name\":\"app\",\"ticket\":\"323924e76e0dae19\",\"version\":\"1.0\"}"]}}',1,0,NULL,2580000,'exec');
INSERT INTO "stage" VALUES(8,3,'SUCCESSFUL','{"exec":{"command":["/proc/self/exe","step","verify","{\"members\":{\"ignore\":true,\"indispensable\":{},\"out_of_turn\":[],\"takes_turns\":true,\"yields_if_leader\":false},\"name\":\"app\",\"ticket\":\"323924e76e0dae19\",\"version\":\"1.0\"}"]}}',0,0,NULL,60000,'exec');
INSERT INTO "stage" VALUES(9,1,'SUCCESSFUL','{"exec":{"command":["/proc/self/exe","step","prepare","[\"889f2cc0e17b77b2\",{\"artifact\":\"a68da9e95ac0fac655370bfbca8addb500d959ec5ca72be01d63911cc2972b99\",\"check\":null,\"every\":\"1m\",\"force\":false,\"into\":\"/srv/sample/opt\",\"kind\":\"archive\",\"name\":\"app\",\"no_downgrade\":true,\"no_rollback\":false,\"ready\":\"1m\",\"services\":[],\"shared\":[\"var\"],\"skip_newer\":true,\"soak\":\"0s\",\"timeout\":\"10m\",\"version\":\"2.0\"}]"]}}',32,0,NULL,660000,'exec');
INSERT INTO "stage" VALUES(9,2,'SUCCESSFUL','{"exec":{"command":["/proc/self/exe","step","install","{\"members\":{\"ignore\":false,\"indispensable\":{},\"out_of_turn\":[],\"takes_turns\":true,\"yields_if_leader\":false},\"name\":\"app\",\"ticket\":\"889f2cc0e17b77b2\",\"version\":\"2.0\"}"]}}',1,0,NULL,2580000,'exec');
INSERT INTO "stage" VALUES(9,3,'SUCCESSFUL','{"exec":{"command":["/proc/self/exe","step","verify","{\"members\":{\"ignore\":false,\"indispensable\":{},\"out_of_turn\":[],\"takes_turns\":true,\"yields_if_leader\":false},\"name\":\"app\",\"ticket\":\"889f2cc0e17b77b2\",\"version\":\"2.0\"}"]}}',0,0,NULL,60000,'exec');
INSERT INTO "stage" VALUES(10,1,'SUCCESSFUL','{"exec":{"command":["/proc/self/exe","step","service","{\"config\":\"adbbee203466da104d569713919cd64c9224222cffe7f97ff85cf04d092f7bf6\",\"manner\":{\"force\":false,\"ready\":\"1m\",\"skip_absent\":false,\"soak\":\"0s\",\"timeout\":\"10m\"},\"operation\":\"add\",\"package\":null,\"pass\":\"all\",\"restart\":false,\"role\":\"\",\"service\":\"pair\",\"stack\":\"14f173c0b35485825d867d778d633f21ecfe7b18210ffb95e49b73e649ca9896\",\"ticket\":\"e12d6df3b2a4d4b0\",\"verb\":\"prepare\"}"]}}',32,0,NULL,1800000,'exec');
INSERT INTO "stage" VALUES(10,2,'SUCCESSFUL','{"exec":{"command":["/proc/self/exe","step","service","{\"config\":\"adbbee203466da104d569713919cd64c9224222cffe7f97ff85cf04d092f7bf6\",\"manner\":{\"force\":false,\"ready\":\"1m\",\"skip_absent\":false,\"soak\":\"0s\",\"timeout\":\"10m\"},\"operation\":\"add\",\"package\":null,\"pass\":\"all\",\"restart\":false,\"role\":\"keeper\",\"service\":\"pair\",\"stack\":\"14f173c0b35485825d867d778d633f21ecfe7b18210ffb95e49b73e649ca9896\",\"ticket\":\"e12d6df3b2a4d4b0\",\"verb\":\"init\"}"]}}',0,0,NULL,1200000,'exec');
INSERT INTO "stage" VALUES(10,3,'SUCCESSFUL','{"exec":{"command":["/proc/self/exe","step","service","{\"config\":\"adbbee203466da104d569713919cd64c9224222cffe7f97ff85cf04d092f7bf6\",\"manner\":{\"force\":false,\"ready\":\"1m\",\"skip_absent\":false,\"soak\":\"0s\",\"timeout\":\"10m\"},\"operation\":\"add\",\"package\":null,\"pass\":\"all\",\"restart\":false,\"role\":\"keeper\",\"service\":\"pair\",\"stack\":\"14f173c0b35485825d867d778d633f21ecfe7b18210ffb95e49b73e649ca9896\",\"ticket\":\"e12d6df3b2a4d4b0\",\"verb\":\"replace\"}"]}}',0,0,NULL,720000,'exec');
INSERT INTO "stage" VALUES(10,4,'SUCCESSFUL','{"exec":{"command":["/proc/self/exe","step","service","{\"config\":\"adbbee203466da104d569713919cd64c9224222cffe7f97ff85cf04d092f7bf6\",\"manner\":{\"force\":false,\"ready\":\"1m\",\"skip_absent\":false,\"soak\":\"0s\",\"timeout\":\"10m\"},\"operation\":\"add\",\"package\":null,\"pass\":\"all\",\"restart\":false,\"role\":\"keeper\",\"service\":\"pair\",\"stack\":\"14f173c0b35485825d867d778d633f21ecfe7b18210ffb95e49b73e649ca9896\",\"ticket\":\"e12d6df3b2a4d4b0\",\"verb\":\"await\"}"]}}',0,0,NULL,720000,'exec');
INSERT INTO "stage" VALUES(10,5,'SUCCESSFUL','{"exec":{"command":["/proc/self/exe","step","service","{\"config\":\"adbbee203466da104d569713919cd64c9224222cffe7f97ff85cf04d092f7bf6\",\"manner\":{\"force\":false,\"ready\":\"1m\",\"skip_absent\":false,\"soak\":\"0s\",\"timeout\":\"10m\"},\"operation\":\"add\",\"package\":null,\"pass\":\"all\",\"restart\":false,\"role\":\"helper\",\"service\":\"pair\",\"stack\":\"14f173c0b35485825d867d778d633f21ecfe7b18210ffb95e49b73e649ca9896\",\"ticket\":\"e12d6df3b2a4d4b0\",\"verb\":\"init\"}"]}}',0,0,NULL,1200000,'exec');
INSERT INTO "stage" VALUES(10,6,'SUCCESSFUL','{"exec":{"command":["/proc/self/exe","step","service","{\"config\":\"adbbee203466da104d569713919cd64c9224222cffe7f97ff85cf04d092f7bf6\",\"manner\":{\"force\":false,\"ready\":\"1m\",\"skip_absent\":false,\"soak\":\"0s\",\"timeout\":\"10m\"},\"operation\":\"add\",\"package\":null,\"pass\":\"all\",\"restart\":false,\"role\":\"helper\",\"service\":\"pair\",\"stack\":\"14f173c0b35485825d867d778d633f21ecfe7b18210ffb95e49b73e649ca9896\",\"ticket\":\"e12d6df3b2a4d4b0\",\"verb\":\"replace\"}"]}}',0,0,NULL,720000,'exec');
INSERT INTO "stage" VALUES(10,7,'SUCCESSFUL','{"exec":{"command":["/proc/self/exe","step","service","{\"config\":\"adbbee203466da104d569713919cd64c9224222cffe7f97ff85cf04d092f7bf6\",\"manner\":{\"force\":false,\"ready\":\"1m\",\"skip_absent\":false,\"soak\":\"0s\",\"timeout\":\"10m\"},\"operation\":\"add\",\"package\":null,\"pass\":\"all\",\"restart\":false,\"role\":\"helper\",\"service\":\"pair\",\"stack\":\"14f173c0b35485825d867d778d633f21ecfe7b18210ffb95e49b73e649ca9896\",\"ticket\":\"e12d6df3b2a4d4b0\",\"verb\":\"await\"}"]}}',0,0,NULL,720000,'exec');
INSERT INTO "stage" VALUES(11,1,'SUCCESSFUL','{"exec":{"command":["/proc/self/exe","step","prepare","[\"2abbd9cf23fb9baf\",{\"check\":null,\"every\":\"1m\",\"force\":false,\"kind\":\"patch\",\"name\":\"_patches\",\"no_rollback\":false,\"patch\":{\"exclude\":[],\"manager\":null,\"no_refresh\":false,\"packages\":[\"web\"],\"restart\":[],\"restart_stale\":false,\"security\":false},\"ready\":\"1s\",\"repack\":true,\"services\":[],\"soak\":\"0s\",\"timeout\":\"30m\",\"version\":\"selected\"}]"]}}',32,0,NULL,4872000,'exec');
INSERT INTO "stage" VALUES(11,2,'FAILED','{"exec":{"command":["/proc/self/exe","step","install","{\"members\":{\"ignore\":false,\"indispensable\":{},\"out_of_turn\":[],\"takes_turns\":true,\"yields_if_leader\":false},\"name\":\"_patches\",\"ticket\":\"2abbd9cf23fb9baf\",\"version\":\"selected\"}"]}}',1,0,NULL,13287000,'exec');
INSERT INTO "stage" VALUES(11,3,'CANCELED','{"exec":{"command":["/proc/self/exe","step","verify","{\"members\":{\"ignore\":false,\"indispensable\":{},\"out_of_turn\":[],\"takes_turns\":true,\"yields_if_leader\":false},\"name\":\"_patches\",\"ticket\":\"2abbd9cf23fb9baf\",\"version\":\"selected\"}"]}}',0,0,NULL,3072000,'exec');
INSERT INTO "stage" VALUES(12,1,'SUCCESSFUL','{"exec":{"command":["/proc/self/exe","step","restore","{\"name\":\"_patches\",\"ticket\":\"2abbd9cf23fb9baf\",\"version\":\"selected\"}"]}}',0,0,NULL,6673000,'exec');
INSERT INTO "stage" VALUES(13,1,'SUCCESSFUL','{"exec":{"command":["/proc/self/exe","step","prepare","[\"bb73a395f5d93f88\",{\"check\":null,\"every\":\"1m\",\"force\":false,\"kind\":\"patch\",\"name\":\"_patches\",\"no_needrestart\":true,\"no_rollback\":false,\"patch\":{\"exclude\":[],\"manager\":null,\"no_refresh\":false,\"packages\":[\"web\"],\"reboot\":\"needed\",\"restart\":[],\"restart_stale\":false,\"security\":false},\"ready\":\"1m\",\"repack\":true,\"services\":[],\"soak\":\"0s\",\"timeout\":\"30m\",\"version\":\"selected\"}]"]}}',32,0,NULL,5580000,'exec');
INSERT INTO "stage" VALUES(13,2,'SUCCESSFUL','{"exec":{"command":["/proc/self/exe","step","install","{\"members\":{\"ignore\":false,\"indispensable\":{},\"out_of_turn\":[],\"takes_turns\":true,\"yields_if_leader\":false},\"name\":\"_patches\",\"ticket\":\"bb73a395f5d93f88\",\"version\":\"selected\"}"]}}',1,0,NULL,14880000,'exec');
INSERT INTO "stage" VALUES(13,3,'SUCCESSFUL','{"exec":{"command":["/proc/self/exe","step","verify","{\"members\":{\"ignore\":false,\"indispensable\":{},\"out_of_turn\":[],\"takes_turns\":true,\"yields_if_leader\":false},\"name\":\"_patches\",\"ticket\":\"bb73a395f5d93f88\",\"version\":\"selected\"}"]}}',0,0,NULL,3780000,'exec');
INSERT INTO "stage" VALUES(14,1,'SUCCESSFUL','{"exec":{"command":["/proc/self/exe","step","prepare","[\"cefece129462a842\",{\"check\":null,\"every\":\"1m\",\"force\":false,\"kind\":\"patch\",\"name\":\"_patches\",\"no_rollback\":false,\"patch\":{\"exclude\":[],\"like\":{\"patch\":13},\"manager\":null,\"no_refresh\":false,\"packages\":[],\"restart\":[],\"restart_stale\":false,\"security\":false,\"tested\":{\"debian 12\":{\"web\":\"2\"}}},\"ready\":\"1m\",\"services\":[],\"soak\":\"0s\",\"timeout\":\"30m\",\"version\":\"selected\"}]"]}}',32,0,NULL,4620000,'exec');
INSERT INTO "stage" VALUES(14,2,'SUCCESSFUL','{"exec":{"command":["/proc/self/exe","step","install","{\"members\":{\"ignore\":false,\"indispensable\":{},\"out_of_turn\":[],\"takes_turns\":true,\"yields_if_leader\":false},\"name\":\"_patches\",\"ticket\":\"cefece129462a842\",\"version\":\"tested\"}"]}}',1,0,NULL,12960000,'exec');
INSERT INTO "stage" VALUES(14,3,'SUCCESSFUL','{"exec":{"command":["/proc/self/exe","step","verify","{\"members\":{\"ignore\":false,\"indispensable\":{},\"out_of_turn\":[],\"takes_turns\":true,\"yields_if_leader\":false},\"name\":\"_patches\",\"ticket\":\"cefece129462a842\",\"version\":\"tested\"}"]}}',0,0,NULL,2820000,'exec');
INSERT INTO "stage" VALUES(15,1,'SUCCESSFUL','{"exec":{"command":["/proc/self/exe","step","prepare","[\"79ce4a69ef0d3143\",{\"check\":null,\"every\":\"1m\",\"force\":false,\"kind\":\"patch\",\"name\":\"_patches\",\"no_rollback\":false,\"patch\":{\"exclude\":[],\"manager\":null,\"no_refresh\":false,\"packages\":[\"lib\",\"site\"],\"restart\":[],\"restart_stale\":false,\"security\":false},\"ready\":\"1m\",\"services\":[],\"soak\":\"0s\",\"timeout\":\"30m\",\"version\":\"selected\"}]"]}}',32,0,NULL,4620000,'exec');
INSERT INTO "stage" VALUES(15,2,'SUCCESSFUL','{"exec":{"command":["/proc/self/exe","step","install","{\"members\":{\"ignore\":false,\"indispensable\":{},\"out_of_turn\":[],\"takes_turns\":true,\"yields_if_leader\":false},\"name\":\"_patches\",\"ticket\":\"79ce4a69ef0d3143\",\"version\":\"selected\"}"]}}',1,0,NULL,12960000,'exec');
INSERT INTO "stage" VALUES(15,3,'SUCCESSFUL','{"exec":{"command":["/proc/self/exe","step","verify","{\"members\":{\"ignore\":false,\"indispensable\":{},\"out_of_turn\":[],\"takes_turns\":true,\"yields_if_leader\":false},\"name\":\"_patches\",\"ticket\":\"79ce4a69ef0d3143\",\"version\":\"selected\"}"]}}',0,0,NULL,2820000,'exec');
INSERT INTO "stage" VALUES(16,1,'SUCCESSFUL','{"exec":{"command":["/proc/self/exe","step","checkrestore","{\"name\":\"_patches\",\"ticket\":\"79ce4a69ef0d3143\",\"version\":\"selected\"}"]}}',0,0,NULL,1860000,'exec');
INSERT INTO "stage" VALUES(17,1,'SUCCESSFUL','{"exec":{"command":["/proc/self/exe","step","restore","{\"name\":\"_patches\",\"ticket\":\"79ce4a69ef0d3143\",\"version\":\"selected\"}"]}}',0,0,NULL,6480000,'exec');
INSERT INTO "stage" VALUES(18,1,'SUCCESSFUL','{"exec":{"command":["/proc/self/exe","step","scan","{\"manager\":null,\"no_refresh\":false}"]}}',32,0,5000,600000,'exec');
INSERT INTO "stage" VALUES(19,1,'SUCCESSFUL','{"exec":{"command":["/proc/self/exe","step","service","{\"config\":\"adbbee203466da104d569713919cd64c9224222cffe7f97ff85cf04d092f7bf6\",\"manner\":{\"force\":false,\"ready\":\"1m\",\"skip_absent\":false,\"soak\":\"10s\",\"timeout\":\"10m\"},\"operation\":\"stop\",\"package\":null,\"pass\":\"all\",\"restart\":false,\"role\":\"helper\",\"service\":\"pair\",\"stack\":\"14f173c0b35485825d867d778d633f21ecfe7b18210ffb95e49b73e649ca9896\",\"ticket\":\"e92b81c0b0199713\",\"verb\":\"stop\"}"]}}',0,0,NULL,730000,'exec');
INSERT INTO "stage" VALUES(19,2,'SUCCESSFUL','{"exec":{"command":["/proc/self/exe","step","service","{\"config\":\"adbbee203466da104d569713919cd64c9224222cffe7f97ff85cf04d092f7bf6\",\"manner\":{\"force\":false,\"ready\":\"1m\",\"skip_absent\":false,\"soak\":\"10s\",\"timeout\":\"10m\"},\"operation\":\"stop\",\"package\":null,\"pass\":\"all\",\"restart\":false,\"role\":\"keeper\",\"service\":\"pair\",\"stack\":\"14f173c0b35485825d867d778d633f21ecfe7b18210ffb95e49b73e649ca9896\",\"ticket\":\"e92b81c0b0199713\",\"verb\":\"stop\"}"]}}',0,0,NULL,730000,'exec');
INSERT INTO "stage" VALUES(20,1,'FAILED','{"exec":{"command":["sh","-c","echo \"hello $WHO $TICKET ${#PIN} $PASSWORD\"; test \"$WHO\" != nobody"]}}',0,0,NULL,3600000,'exec');
CREATE TABLE task (
  job_id BIGINT NOT NULL, stage BIGINT NOT NULL, host TEXT NOT NULL, state TEXT NOT NULL, reason TEXT,
  order_number BIGINT, exit_code BIGINT, log_bytes BIGINT NOT NULL,
  start_by BIGINT, started_at BIGINT, deadline BIGINT, ended_at BIGINT, reported_at BIGINT,
  PRIMARY KEY (job_id, stage, host),
  FOREIGN KEY (job_id, stage) REFERENCES stage (job_id, number) ON DELETE CASCADE);
INSERT INTO "task" VALUES(1,1,'h1','SUCCESSFUL',NULL,1,0,8,1799136782998,1799136752998,1799140412998,1799136753031,1799136753031);
INSERT INTO "task" VALUES(2,1,'h1','FAILED','exit code 1',2,1,33,1799136798236,1799136753236,1799137113236,1799136753289,1799136753289);
INSERT INTO "task" VALUES(3,1,'h1','SUCCESSFUL',NULL,3,0,13,1799136783470,1799136753470,1799140413470,1799136753520,1799136753520);
INSERT INTO "task" VALUES(3,2,'h1','SUCCESSFUL',NULL,4,0,29,1799136783520,1799136753520,1799140413520,1799136753574,1799136753574);
INSERT INTO "task" VALUES(3,3,'h1','SUCCESSFUL',NULL,5,0,98,1799136783574,1799136753574,1799140413574,1799136753604,1799136753604);
INSERT INTO "task" VALUES(4,1,'h1','FAILED','exit code 1',6,1,0,1799136783754,1799136753754,1799140413754,1799136753787,1799136753787);
INSERT INTO "task" VALUES(4,2,'h1','CANCELED','stage 1 failed',NULL,NULL,0,NULL,NULL,NULL,1799136753787,NULL);
INSERT INTO "task" VALUES(4,3,'h1','CANCELED','stage 1 failed',NULL,NULL,0,NULL,NULL,NULL,1799136753787,NULL);
INSERT INTO "task" VALUES(4,4,'h1','CANCELED','stage 1 failed',NULL,NULL,0,NULL,NULL,NULL,1799136753787,NULL);
INSERT INTO "task" VALUES(4,5,'h1','CANCELED','stage 1 failed',NULL,NULL,0,NULL,NULL,NULL,1799136753787,NULL);
INSERT INTO "task" VALUES(5,1,'h1','SUCCESSFUL',NULL,7,0,14,1799136783986,1799136753986,1799140413986,1799136754039,1799136754039);
INSERT INTO "task" VALUES(6,1,'h1','SUCCESSFUL',NULL,8,0,29,1799136784218,1799136754218,1799140414218,1799136754258,1799136754258);
INSERT INTO "task" VALUES(7,1,'h1','SUCCESSFUL',NULL,9,0,6,1799136784450,1799136754450,1799140414450,1799136754483,1799136754483);
INSERT INTO "task" VALUES(8,1,'h1','SUCCESSFUL',NULL,10,0,52,1799136784705,1799136754705,1799137474705,1799136754909,1799136754909);
INSERT INTO "task" VALUES(8,2,'h1','SUCCESSFUL',NULL,11,0,122,1799136784909,1799136754909,1799139394909,1799136754978,1799136754978);
INSERT INTO "task" VALUES(8,3,'h1','SUCCESSFUL',NULL,12,0,19,1799136784978,1799136754978,1799136874978,1799136755007,1799136755007);
INSERT INTO "task" VALUES(9,1,'h1','SUCCESSFUL',NULL,13,0,89,1799136785173,1799136755173,1799137475173,1799136755289,1799136755289);
INSERT INTO "task" VALUES(9,2,'h1','SUCCESSFUL',NULL,14,0,122,1799136785289,1799136755289,1799139395289,1799136755369,1799136755369);
INSERT INTO "task" VALUES(9,3,'h1','SUCCESSFUL',NULL,15,0,19,1799136785369,1799136755369,1799136875369,1799136755429,1799136755429);
INSERT INTO "task" VALUES(10,1,'h1','SUCCESSFUL',NULL,16,0,100,1799136785703,1799136755703,1799138615703,1799136755912,1799136755912);
INSERT INTO "task" VALUES(10,1,'h2','SUCCESSFUL',NULL,1,0,61,1799136785703,1799136755703,1799138615703,1799136755857,1799136755857);
INSERT INTO "task" VALUES(10,2,'h1','SUCCESSFUL',NULL,17,0,0,1799136785912,1799136755912,1799138015912,1799136755965,1799136755965);
INSERT INTO "task" VALUES(10,2,'h2','SUCCESSFUL',NULL,2,0,0,1799136785912,1799136755912,1799138015912,1799136755966,1799136755966);
INSERT INTO "task" VALUES(10,3,'h1','SUCCESSFUL',NULL,18,0,33,1799136785966,1799136755966,1799137535966,1799136756038,1799136756038);
INSERT INTO "task" VALUES(10,3,'h2','SUCCESSFUL',NULL,3,0,33,1799136785966,1799136755966,1799137535966,1799136756039,1799136756039);
INSERT INTO "task" VALUES(10,4,'h1','SUCCESSFUL',NULL,19,0,8,1799136786039,1799136756039,1799137536039,1799136756100,1799136756100);
INSERT INTO "task" VALUES(10,4,'h2','SUCCESSFUL',NULL,4,0,8,1799136786039,1799136756039,1799137536039,1799136756093,1799136756093);
INSERT INTO "task" VALUES(10,5,'h1','SUCCESSFUL',NULL,20,0,0,1799136786100,1799136756100,1799138016100,1799136756152,1799136756152);
INSERT INTO "task" VALUES(10,6,'h1','SUCCESSFUL',NULL,21,0,33,1799136786152,1799136756152,1799137536152,1799136756234,1799136756234);
INSERT INTO "task" VALUES(10,7,'h1','SUCCESSFUL',NULL,22,0,8,1799136786234,1799136756234,1799137536234,1799136756275,1799136756275);
INSERT INTO "task" VALUES(11,1,'h1','SUCCESSFUL',NULL,23,0,3318,1799136787868,1799136757868,1799141689868,1799136758364,1799136758364);
INSERT INTO "task" VALUES(11,2,'h1','FAILED','pair cannot spare its member: safe.sh exited with code 1. Repair the service, or use --ignore-services',24,NULL,178,1799136788364,1799136758364,1799150105364,1799136759517,1799136759517);
INSERT INTO "task" VALUES(11,3,'h1','CANCELED','stage 2 failed',NULL,NULL,0,NULL,NULL,NULL,1799136759517,NULL);
INSERT INTO "task" VALUES(12,1,'h1','SUCCESSFUL',NULL,25,0,33,1799136789517,1799136759517,1799143492517,1799136759566,1799136759566);
INSERT INTO "task" VALUES(13,1,'h1','SUCCESSFUL',NULL,26,0,3276,1799136789618,1799136759618,1799142399618,1799136760002,1799136760002);
INSERT INTO "task" VALUES(13,2,'h1','SUCCESSFUL',NULL,27,0,654,1799136790002,1799136760002,1799151700002,1799136760482,1799136760482);
INSERT INTO "task" VALUES(13,3,'h1','SUCCESSFUL',NULL,28,0,21,1799136790482,1799136760482,1799140600482,1799136760553,1799136760553);
INSERT INTO "task" VALUES(14,1,'h2','SUCCESSFUL',NULL,5,0,3244,1799136790690,1799136760690,1799141440690,1799136760957,1799136760957);
INSERT INTO "task" VALUES(14,2,'h2','SUCCESSFUL',NULL,6,0,48,1799136790957,1799136760957,1799149780957,1799136761017,1799136761017);
INSERT INTO "task" VALUES(14,3,'h2','SUCCESSFUL',NULL,7,0,21,1799136791017,1799136761017,1799139641017,1799136761055,1799136761055);
INSERT INTO "task" VALUES(15,1,'h2','SUCCESSFUL',NULL,8,0,3295,1799136791142,1799136761142,1799141441142,1799136761529,1799136761529);
INSERT INTO "task" VALUES(15,2,'h2','SUCCESSFUL',NULL,9,0,869,1799136791529,1799136761529,1799149781529,1799136762041,1799136762041);
INSERT INTO "task" VALUES(15,3,'h2','SUCCESSFUL',NULL,10,0,21,1799136792041,1799136762041,1799139642041,1799136762082,1799136762082);
INSERT INTO "task" VALUES(16,1,'h2','SUCCESSFUL',NULL,11,0,55,1799136792181,1799136762181,1799138682181,1799136762233,1799136762233);
INSERT INTO "task" VALUES(17,1,'h2','SUCCESSFUL',NULL,12,0,850,1799136792233,1799136762233,1799143302233,1799136762766,1799136762766);
INSERT INTO "task" VALUES(18,1,'h2','SUCCESSFUL',NULL,13,0,3218,1799136767901,1799136762901,1799137422901,1799136763198,1799136763198);
INSERT INTO "task" VALUES(19,1,'h1','SUCCESSFUL',NULL,29,0,8,1799136793239,1799136763239,1799137553239,1799136763358,1799136763358);
INSERT INTO "task" VALUES(19,2,'h1','SUCCESSFUL',NULL,30,0,8,1799136793358,1799136763358,1799137553358,1799136763447,1799136763447);
INSERT INTO "task" VALUES(19,2,'h2','SUCCESSFUL',NULL,14,0,8,1799136793358,1799136763358,1799137553358,1799136763466,1799136763466);
INSERT INTO "task" VALUES(20,1,'h1','FAILED','exit code 1',31,1,25,1799136793702,1799136763702,1799140423702,1799136763751,1799136763751);
CREATE TABLE token (
  hash TEXT PRIMARY KEY, id BIGINT NOT NULL UNIQUE,
  purpose TEXT NOT NULL,                                           -- login, join, or removed: the key of a removed host
  account TEXT REFERENCES account (name) ON DELETE CASCADE,
  cluster TEXT, host TEXT, uses_left BIGINT, expires_at BIGINT NOT NULL, name TEXT, last_used_at BIGINT);
INSERT INTO "token" VALUES('a14791aee8bb9b4b82824b9d290e9600514f47b6d5631749b3750a8a553796b7',6,'api','sample',NULL,NULL,NULL,1806912752954,'nightly build',1799136752959);
CREATE TABLE webhook (name TEXT PRIMARY KEY, id TEXT NOT NULL, content TEXT NOT NULL);
INSERT INTO "webhook" VALUES('gone','b7a9a8ac10d6ec76','encrypted:1:da323e9a400a140c:Zdtc1LkRNoYN+Wm24vrA304NkYMYZwOX/ONHLQK6z4bUDckUiGzKOCW5YxX+DRgz+s8wGQeKQ7T2Rrfw2zYXvhK80deaEJUN0OwD9wcz+a47Y95H2OtrKIF9MOGNHoannhPayV1g8fukbqq01bzmLd2rhNSo//hmbMZMn8YyKXYvslOlieTbR9l+rAlp3Dj7q9IaU66OUK21GcfwT8N20WhcWM7bZ2kmxqVXnx7857N0bIWko2OqrU9KEERVmeEE9w4lY3DuUrpBmhem3GhX3n8FZ754Z6YgU5w6X2dVrwg3jyFlarA87kUbtY5j5RxikGUDI0pKh8YeaijQfH51pbh3fH0tXgKAHha8YLDx6e2q0M3xcWi+RP5Ne4yrMrDCSTF6Amyvq+B3ItFteed/pR08DG1FPA1lfIuQ/KMeFwzrs/CQJi2YywGTtdZFuBXOB4VuKF+ptU3Ls6gVf0yZagHnr6a6UbdBkOtVDCo4bSYUXwHECteR4CIDQzhHAWlMpnoApDrJMcr2AgVkXOP7bP0L0M+ymerdvD5LPNFtbnl2uehwXj+t2LS6zQUYzjjj1bdebli+0dyd4o7AhbuZHtudKg4QD2trCPhuJ0N0rvnCXY95yX0CXQB13Vm3za5qb2K6XQwX7ALA');
INSERT INTO "webhook" VALUES('chat','79fdb27ee20a54c6','encrypted:1:da323e9a400a140c:s6xxDr4UdbgTVtgFA1wSGLHzcxcSg06+z88vvChdoKEedGOghxJG+uxI1qvjNo9m6f8i7/ulKp7Ftasn1bJe6sMalah16Tx918xFRXPmsxU29ocMClvrUyl4Xdj+qdiMOT8U5FyB7xQvAxBGmoXmsBaTA9FCTM8Q7Oe84fqlZyXEdaQ1wVXR158SxFQJ7MRbKDI9MFBO6Hjt4qVlNSVzEQxkLHwChIj80e7gRANGpBHcsi5c9IkyNjib+o4AmntbnTWIBeGV9p1hJXFLeXVBhxYHAa9iRA2+y/34DxihtYVxBRhDmxavhOVsHJxmto0OE72gsqmKtaHs+OQZk7e/S5S0xgnn/I8o9pf3P8+TrohGoK2/KSLYUQ0sfiPUvJP6Wa/pPWWebv/K9+++p0BrSXG3f796YQmglIbicrapeoE+IDszYgSHJIJH8+Hy9RXxGfK8XF+i9QTFq+oulSIOTMcWg9As8FTAMpAvSHSLIC/wgsNDNWnfO72hAnLIJKK+6F9DFgchXNbyhBU8PlHvxwtdRnTWe+3x9Yx9utF8WtW+JEg00N+hGCkCO/YJFzMXl/Ofn5uawoidOAYYADk1WONh9AtTdQ==');
CREATE TABLE webhook_set_aside (
  webhook TEXT NOT NULL REFERENCES webhook (name) ON DELETE CASCADE, event_id BIGINT NOT NULL,
  kind TEXT NOT NULL, event_at BIGINT NOT NULL, summary TEXT NOT NULL,
  data TEXT NOT NULL,                                              -- JSON
  refused_at BIGINT NOT NULL, refusal TEXT NOT NULL, PRIMARY KEY (webhook, event_id));
INSERT INTO "webhook_set_aside" VALUES('chat',197,'job.failed',1799136763751,'Job 20 (greet nobody) of sample in the schedule greet failed on h1','{"author":"sample","event":197,"host_count":1,"hosts":["h1"],"job":20,"name":"greet nobody","page":"/#/jobs/20","schedule":"greet"}',1799136763965,'127.0.215.252:28489 responds with 422 Unprocessable Entity');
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
CREATE INDEX schedule_event_schedule ON schedule_event (schedule_id, event_id);
CREATE INDEX schedule_grantee_account ON schedule_grantee (account, schedule_id);
CREATE INDEX job_schedule_key ON job (request_key) WHERE request_key LIKE 'schedule-%';
CREATE INDEX job_is_retry ON job (id) WHERE retry_of IS NOT NULL;
CREATE INDEX event_restore ON event (at) WHERE what = 'server.restored';
COMMIT;
