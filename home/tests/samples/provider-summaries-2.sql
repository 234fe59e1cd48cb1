-- A dump of a provider's backup, without its certificate. Its readings are deleted, and its summaries have version 2.
PRAGMA foreign_keys = OFF;
BEGIN TRANSACTION;
CREATE TABLE files (name TEXT PRIMARY KEY, text TEXT NOT NULL);
CREATE TABLE home_activity (
    home TEXT PRIMARY KEY REFERENCES home_homes ON DELETE CASCADE, at BIGINT NOT NULL, bus TEXT NOT NULL, program TEXT,
    backlog BIGINT, rate DOUBLE PRECISION, held TEXT, lost BIGINT NOT NULL
);
INSERT INTO "home_activity" VALUES('sample',1799079232536,'24155@1799079231697','0.1.4',9,NULL,NULL,0);
CREATE TABLE home_commands (
    home TEXT NOT NULL REFERENCES home_homes ON DELETE CASCADE, id TEXT NOT NULL, device TEXT NOT NULL,
    point TEXT NOT NULL, value TEXT NOT NULL, at BIGINT NOT NULL, expires_at BIGINT NOT NULL, state TEXT NOT NULL,
    issuer TEXT NOT NULL, reason TEXT, due BIGINT NOT NULL, PRIMARY KEY (home, id)
);
CREATE TABLE home_cursors (home TEXT PRIMARY KEY, journal TEXT NOT NULL, last BIGINT NOT NULL);
INSERT INTO "home_cursors" VALUES('sample.85dcd32f17c3','9d88dd1c260c62d0fce358a489a52ad1',10);
CREATE TABLE home_homes (
    name TEXT PRIMARY KEY, id TEXT NOT NULL, region TEXT NOT NULL, password_hash TEXT NOT NULL,
    version BIGINT NOT NULL, catalog_boot TEXT NOT NULL, catalog_n BIGINT NOT NULL,
    settings TEXT NOT NULL, catalog TEXT NOT NULL
);
INSERT INTO "home_homes" VALUES('sample','sample.85dcd32f17c3','default','adc6b352df4813c6163a7556bfaed5b3e9b377b61eca7123dcbce256d88d127c',1,'4ec2781c73743110',6,'{"version":1,"labels":{},"rules":{},"keys":{"cb1ee2e28bcccae08329c557accbd2763b8f40542802bec4da063c93df737bfa":{"name":"owner","role":"owner"}}}','{"oven":{"sensor.energy":{"class":"energy","component":"sensor","counter":"increasing","device":"oven","device_name":"Oven","name":"Energy","point":"sensor.energy","reports":true,"type":"number","unit":"Wh","writable":false}},"plug":{"sensor.power":{"component":"sensor","device":"plug","device_name":"plug","name":"power","point":"sensor.power","reports":true,"type":"number","unit":"W","writable":false},"switch.relay":{"component":"switch","device":"plug","device_name":"plug","name":"Relay","point":"switch.relay","reports":true,"type":"bool","writable":true}}}');
CREATE TABLE home_keys (
    hash TEXT PRIMARY KEY, home TEXT NOT NULL REFERENCES home_homes ON DELETE CASCADE
);
INSERT INTO "home_keys" VALUES('cb1ee2e28bcccae08329c557accbd2763b8f40542802bec4da063c93df737bfa','sample');
CREATE TABLE home_progress (
    series BIGINT PRIMARY KEY REFERENCES home_series ON DELETE CASCADE, until BIGINT NOT NULL, progress TEXT NOT NULL
);
INSERT INTO "home_progress" VALUES(1,1799079232605,'{"oldest":1799079232091,"until":1799079232605,"meter":{"last":{"at":1799079232604,"number":104000.0,"level":104000.0,"former":null,"first_step":null},"interrupted":null,"recent":{"steps":[[1799079232091,0,100000.0,0.0,null],[1799079232143,51,101000.0,1000.0,0.0],[1799079232194,51,102000.0,1000.0,1000.0],[1799079232245,51,103000.0,1000.0,2000.0],[1799079232299,54,103500.0,500.0,3000.0],[1799079232604,305,104000.0,500.0,3500.0]],"falls":0}},"units":[{"at":1799079232297,"unit":"Wh","factor":1000.0,"since":1799078400000}]}');
INSERT INTO "home_progress" VALUES(2,1799079231779,'{"oldest":1799079231778,"until":1799079231779,"meter":{"last":{"at":1799079231778,"number":0.25,"level":0.25,"former":null,"first_step":null},"interrupted":null,"recent":{"steps":[[1799079231778,0,0.25,0.0,null]],"falls":0}}}');
INSERT INTO "home_progress" VALUES(3,1799079231776,'{"oldest":1799079231775,"until":1799079231776,"meter":{"last":{"at":1799079231775,"number":0.0,"level":0.0,"former":null,"first_step":null},"interrupted":null,"recent":{"steps":[[1799079231775,0,0.0,0.0,null]],"falls":0}}}');
CREATE TABLE home_readings (
    series BIGINT NOT NULL, at BIGINT NOT NULL, flag BIGINT, number DOUBLE PRECISION, text TEXT,
    PRIMARY KEY (series, at)
) WITHOUT ROWID;
CREATE TABLE home_secrets (name TEXT PRIMARY KEY, secret TEXT NOT NULL);
INSERT INTO "home_secrets" VALUES('operator-key','4794d78a9bf04459e368f788373fdd32');
INSERT INTO "home_secrets" VALUES('module/adc6b352df4813c6163a7556bfaed5b3e9b377b61eca7123dcbce256d88d127c','835519ce92818a4ea421327bf03ac3cf53704d56130d69464a862115931412b2');
INSERT INTO "home_secrets" VALUES('level/sample.85dcd32f17c3','3');
INSERT INTO "home_secrets" VALUES('size/sample.85dcd32f17c3','{"at":1799079234714,"bytes":290,"cursor":["9d88dd1c260c62d0fce358a489a52ad1",10],"readings":10}');
CREATE TABLE home_series (
    id INTEGER PRIMARY KEY AUTOINCREMENT, home TEXT NOT NULL, device TEXT NOT NULL, point TEXT NOT NULL, UNIQUE (home, device, point)
);
INSERT INTO "home_series" VALUES(1,'sample.85dcd32f17c3','oven','sensor.energy');
INSERT INTO "home_series" VALUES(2,'sample.85dcd32f17c3','plug','sensor.power');
INSERT INTO "home_series" VALUES(3,'sample.85dcd32f17c3','plug','switch.relay');
CREATE TABLE home_summaries (
    series BIGINT NOT NULL REFERENCES home_series ON DELETE CASCADE, day BIGINT NOT NULL, hours TEXT NOT NULL,
    PRIMARY KEY (series, day)
);
INSERT INTO "home_summaries" VALUES(1,1799020800000,'W5p7A1ycewMHAAAAAR8AMzMzMzMz8z8zMzMzM1cKf5qZmZkZYQlBAAAAAABAr0AAAAAAACRWAFuaewNcnHsDAAAAABAZAAAAAAAAAPh/AAAAAABAr0AAAAAAACRWAA==');
INSERT INTO "home_summaries" VALUES(2,1799020800000,'Ipl7AyKZewMBAAAAAQUAAAAAAAAA0D8AAAAAAADQPw==');
INSERT INTO "home_summaries" VALUES(3,1799020800000,'H5l7Ax+ZewMBAAAAAQAA');
CREATE TABLE home_versions (part TEXT PRIMARY KEY, version BIGINT NOT NULL);
INSERT INTO "home_versions" VALUES('registry',1);
INSERT INTO "home_versions" VALUES('activity',1);
INSERT INTO "home_versions" VALUES('series',1);
INSERT INTO "home_versions" VALUES('summaries',1);
CREATE INDEX home_keys_by_home ON home_keys (home);
CREATE INDEX home_commands_by_time ON home_commands (home, at);
CREATE INDEX home_open_commands ON home_commands (home, due) WHERE state IN ('accepted', 'sent');
DELETE FROM "sqlite_sequence";
INSERT INTO "sqlite_sequence" VALUES('home_series',6);
COMMIT;
