-- A dump of a provider's backup, without its certificate. Its home is suspended, and in an unfinished move.
PRAGMA foreign_keys = OFF;
BEGIN TRANSACTION;
CREATE TABLE files (name TEXT PRIMARY KEY, text TEXT NOT NULL);
CREATE TABLE home_activity (
    home TEXT PRIMARY KEY REFERENCES home_homes ON DELETE CASCADE, at BIGINT NOT NULL, bus TEXT NOT NULL, program TEXT,
    backlog BIGINT, rate DOUBLE PRECISION, held TEXT, lost BIGINT NOT NULL
);
INSERT INTO "home_activity" VALUES('sample',1798709753188,'18226@1798709750749','0.1.0',0,1.39414459271061530465e+00,NULL,0);
CREATE TABLE home_commands (
    home TEXT NOT NULL REFERENCES home_homes ON DELETE CASCADE, id TEXT NOT NULL, device TEXT NOT NULL,
    point TEXT NOT NULL, value TEXT NOT NULL, at BIGINT NOT NULL, expires_at BIGINT NOT NULL, state TEXT NOT NULL,
    issuer TEXT NOT NULL, reason TEXT, due BIGINT NOT NULL, PRIMARY KEY (home, id)
);
INSERT INTO "home_commands" VALUES('sample','c1','plug','switch.relay','true',1798709752150,1798709762150,'confirmed','owner',NULL,1798709764150);
CREATE TABLE home_cursors (home TEXT PRIMARY KEY, journal TEXT NOT NULL, last BIGINT NOT NULL);
INSERT INTO "home_cursors" VALUES('sample.440bb92debdc','72587b3e99dee7b366e1ecf4ac645572',4);
CREATE TABLE home_homes (
    name TEXT PRIMARY KEY, id TEXT NOT NULL, region TEXT NOT NULL, password_hash TEXT NOT NULL,
    version BIGINT NOT NULL, catalog_boot TEXT NOT NULL, catalog_n BIGINT NOT NULL,
    settings TEXT NOT NULL, catalog TEXT NOT NULL
);
INSERT INTO "home_homes" VALUES('sample','sample.440bb92debdc','default','f2c069bda55a3e04e728d818c6dbaeea09edb2db83a59189644b86ce97a6d5c9',1,'181b09c14ead3617',8,'{"version":1,"labels":{},"rules":{},"keys":{"8b847912fcf0b997ddbd8e4a64942416ec0010163a0c41f6370f2b5e441cd8ca":{"name":"owner","role":"owner"}}}','{"plug":{"sensor.power":{"component":"sensor","device":"plug","device_name":"plug","name":"power","point":"sensor.power","reports":true,"type":"number","unit":"W","writable":false},"switch.relay":{"component":"switch","device":"plug","device_name":"plug","name":"Relay","point":"switch.relay","reports":true,"type":"bool","writable":true}}}');
CREATE TABLE home_keys (
    hash TEXT PRIMARY KEY, home TEXT NOT NULL REFERENCES home_homes ON DELETE CASCADE
);
INSERT INTO "home_keys" VALUES('8b847912fcf0b997ddbd8e4a64942416ec0010163a0c41f6370f2b5e441cd8ca','sample');
CREATE TABLE home_progress (
    series BIGINT PRIMARY KEY REFERENCES home_series ON DELETE CASCADE, until BIGINT NOT NULL, progress TEXT NOT NULL
);
INSERT INTO "home_progress" VALUES(1,1798709751510,'{"meter":{"interrupted":null,"last":{"at":1798709751509,"first_step":null,"former":null,"level":0.75,"number":0.75}},"oldest":1798709751129,"replay":"among","until":1798709751510}');
INSERT INTO "home_progress" VALUES(2,1798709752182,'{"meter":{"interrupted":null,"last":{"at":1798709752181,"first_step":1.0,"former":null,"level":1.0,"number":1.0}},"oldest":1798709751105,"until":1798709752182}');
CREATE TABLE home_readings (
    series BIGINT NOT NULL, at BIGINT NOT NULL, flag BIGINT, number DOUBLE PRECISION, text TEXT,
    PRIMARY KEY (series, at)
) WITHOUT ROWID;
INSERT INTO "home_readings" VALUES(1,1798709751129,NULL,0.25,NULL);
INSERT INTO "home_readings" VALUES(1,1798709751509,NULL,0.75,NULL);
INSERT INTO "home_readings" VALUES(2,1798709751105,0,NULL,NULL);
INSERT INTO "home_readings" VALUES(2,1798709752181,1,NULL,NULL);
CREATE TABLE home_secrets (name TEXT PRIMARY KEY, secret TEXT NOT NULL);
INSERT INTO "home_secrets" VALUES('operator-key','346eb010f63fad5743236dd263721f88');
INSERT INTO "home_secrets" VALUES('module/f2c069bda55a3e04e728d818c6dbaeea09edb2db83a59189644b86ce97a6d5c9','3ec12d3aab90f2c777fb899745a38aa1df06459ad67f7a51d089569175f45d1d');
INSERT INTO "home_secrets" VALUES('level/sample.440bb92debdc','2');
INSERT INTO "home_secrets" VALUES('resync/sample.440bb92debdc','["72587b3e99dee7b366e1ecf4ac645572",3]');
INSERT INTO "home_secrets" VALUES('size/sample.440bb92debdc','{"at":1798709753893,"bytes":232,"cursor":["72587b3e99dee7b366e1ecf4ac645572",4],"readings":4}');
INSERT INTO "home_secrets" VALUES('move/sample.440bb92debdc','{"error":"the history store of the region eu (InfluxDB) is not available: it has reached its max-series-per-database, so a module with a new point keeps its readings. The operator must raise that setting or move homes to another region, and can limit homes with --quota-points","from":"default","phase":{"copy":{"cursor":["72587b3e99dee7b366e1ecf4ac645572",4]}},"position":{"days":0,"next_day":0,"next_reading":0,"point":["",""],"readings":0},"to":"eu"}');
INSERT INTO "home_secrets" VALUES('place/series:eu:19b8d28d','127.0.0.1:39317/home');
INSERT INTO "home_secrets" VALUES('suspended/sample.440bb92debdc','');
CREATE TABLE home_series (
    id INTEGER PRIMARY KEY AUTOINCREMENT, home TEXT NOT NULL, device TEXT NOT NULL, point TEXT NOT NULL, UNIQUE (home, device, point)
);
INSERT INTO "home_series" VALUES(1,'sample.440bb92debdc','plug','sensor.power');
INSERT INTO "home_series" VALUES(2,'sample.440bb92debdc','plug','switch.relay');
CREATE TABLE home_summaries (
    series BIGINT NOT NULL REFERENCES home_series ON DELETE CASCADE, day BIGINT NOT NULL, hours TEXT NOT NULL,
    PRIMARY KEY (series, day)
);
INSERT INTO "home_summaries" VALUES(1,1798675200000,'WTUPAtU2DwICAAAABIcAAAAAAAAA0D8AAAAAAAA4AAAAAAAAAPA/AAAAAAAA4D8=');
INSERT INTO "home_summaries" VALUES(2,1798675200000,'QTUPAnU5DwICAAAABIYAAAAAAAAA8D8AAAAAAADwPwAAAAAAAPA/');
CREATE TABLE home_versions (part TEXT PRIMARY KEY, version BIGINT NOT NULL);
INSERT INTO "home_versions" VALUES('registry',1);
INSERT INTO "home_versions" VALUES('activity',1);
INSERT INTO "home_versions" VALUES('series',1);
INSERT INTO "home_versions" VALUES('summaries',1);
CREATE INDEX home_keys_by_home ON home_keys (home);
CREATE INDEX home_commands_by_time ON home_commands (home, at);
CREATE INDEX home_open_commands ON home_commands (home, due) WHERE state IN ('accepted', 'sent');
DELETE FROM "sqlite_sequence";
INSERT INTO "sqlite_sequence" VALUES('home_series',7);
COMMIT;
