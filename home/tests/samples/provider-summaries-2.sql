-- A dump of a provider's database, without its certificate. Its readings are deleted, and its summaries have version 2.
PRAGMA foreign_keys = OFF;
BEGIN TRANSACTION;
CREATE TABLE home_activity (
    home TEXT PRIMARY KEY REFERENCES home_homes ON DELETE CASCADE, at BIGINT NOT NULL, bus TEXT NOT NULL, program TEXT,
    backlog BIGINT, rate DOUBLE PRECISION, held TEXT, lost BIGINT NOT NULL
);
INSERT INTO "home_activity" VALUES('sample',1799077010894,'27601@1799077009968','0.1.4',9,NULL,NULL,0);
CREATE TABLE home_commands (
    home TEXT NOT NULL REFERENCES home_homes ON DELETE CASCADE, id TEXT NOT NULL, device TEXT NOT NULL,
    point TEXT NOT NULL, value TEXT NOT NULL, at BIGINT NOT NULL, expires_at BIGINT NOT NULL, state TEXT NOT NULL,
    issuer TEXT NOT NULL, reason TEXT, due BIGINT NOT NULL, PRIMARY KEY (home, id)
);
CREATE TABLE home_cursors (home TEXT PRIMARY KEY, journal TEXT NOT NULL, last BIGINT NOT NULL);
INSERT INTO "home_cursors" VALUES('sample.aba5e647b07c','b54a576145a1097e9c14ca8e238465a4',10);
CREATE TABLE home_homes (
    name TEXT PRIMARY KEY, id TEXT NOT NULL, region TEXT NOT NULL, password_hash TEXT NOT NULL,
    version BIGINT NOT NULL, catalog_boot TEXT NOT NULL, catalog_n BIGINT NOT NULL,
    settings TEXT NOT NULL, catalog TEXT NOT NULL
);
INSERT INTO "home_homes" VALUES('sample','sample.aba5e647b07c','default','e5d8b331ad3bbd4aa00524cce499244eca5496ac9f5212583be1ab240dcfb138',1,'fea098462f7f1b1c',6,'{"version":1,"labels":{},"rules":{},"keys":{"abb38ab23f2ee89d9f978587811e0bdbd96cea621ed9cb625b2a1b1ea3e9dc19":{"name":"owner","role":"owner"}}}','{"oven":{"sensor.energy":{"class":"energy","component":"sensor","counter":"increasing","device":"oven","device_name":"Oven","name":"Energy","point":"sensor.energy","reports":true,"type":"number","unit":"Wh","writable":false}},"plug":{"sensor.power":{"component":"sensor","device":"plug","device_name":"plug","name":"power","point":"sensor.power","reports":true,"type":"number","unit":"W","writable":false},"switch.relay":{"component":"switch","device":"plug","device_name":"plug","name":"Relay","point":"switch.relay","reports":true,"type":"bool","writable":true}}}');
CREATE TABLE home_keys (
    hash TEXT PRIMARY KEY, home TEXT NOT NULL REFERENCES home_homes ON DELETE CASCADE
);
INSERT INTO "home_keys" VALUES('abb38ab23f2ee89d9f978587811e0bdbd96cea621ed9cb625b2a1b1ea3e9dc19','sample');
CREATE TABLE home_progress (
    series BIGINT PRIMARY KEY REFERENCES home_series ON DELETE CASCADE, until BIGINT NOT NULL, progress TEXT NOT NULL
);
INSERT INTO "home_progress" VALUES(1,1799077010979,'{"oldest":1799077010456,"until":1799077010979,"meter":{"last":{"at":1799077010978,"number":104000.0,"level":104000.0,"former":null,"first_step":null},"interrupted":null,"recent":{"steps":[[1799077010456,0,100000.0,0.0,null],[1799077010510,53,101000.0,1000.0,0.0],[1799077010565,55,102000.0,1000.0,1000.0],[1799077010620,55,103000.0,1000.0,2000.0],[1799077010676,56,103500.0,500.0,3000.0],[1799077010978,302,104000.0,500.0,3500.0]],"falls":0}},"units":[{"at":1799077010674,"unit":"Wh","factor":1000.0,"since":1799076600000}]}');
INSERT INTO "home_progress" VALUES(2,1799077010136,'{"oldest":1799077010135,"until":1799077010136,"meter":{"last":{"at":1799077010135,"number":0.25,"level":0.25,"former":null,"first_step":null},"interrupted":null,"recent":{"steps":[[1799077010135,0,0.25,0.0,null]],"falls":0}}}');
INSERT INTO "home_progress" VALUES(3,1799077010129,'{"oldest":1799077010128,"until":1799077010129,"meter":{"last":{"at":1799077010128,"number":0.0,"level":0.0,"former":null,"first_step":null},"interrupted":null,"recent":{"steps":[[1799077010128,0,0.0,0.0,null]],"falls":0}}}');
CREATE TABLE home_readings (
    series BIGINT NOT NULL, at BIGINT NOT NULL, flag BIGINT, number DOUBLE PRECISION, text TEXT,
    PRIMARY KEY (series, at)
) WITHOUT ROWID;
CREATE TABLE home_secrets (name TEXT PRIMARY KEY, secret TEXT NOT NULL);
INSERT INTO "home_secrets" VALUES('operator-key','437921d2fd84cf5bb2d75cc6774007fb');
INSERT INTO "home_secrets" VALUES('module/e5d8b331ad3bbd4aa00524cce499244eca5496ac9f5212583be1ab240dcfb138','f84d6044e9e998c541a17786c08d4641f6bf5a73ab49c515d9b3b49ffa355491');
INSERT INTO "home_secrets" VALUES('level/sample.aba5e647b07c','3');
INSERT INTO "home_secrets" VALUES('size/sample.aba5e647b07c','{"at":1799077013012,"bytes":290,"cursor":["b54a576145a1097e9c14ca8e238465a4",10],"readings":10}');
CREATE TABLE home_series (
    id INTEGER PRIMARY KEY AUTOINCREMENT, home TEXT NOT NULL, device TEXT NOT NULL, point TEXT NOT NULL, UNIQUE (home, device, point)
);
INSERT INTO "home_series" VALUES(1,'sample.aba5e647b07c','oven','sensor.energy');
INSERT INTO "home_series" VALUES(2,'sample.aba5e647b07c','plug','sensor.power');
INSERT INTO "home_series" VALUES(3,'sample.aba5e647b07c','plug','switch.relay');
CREATE TABLE home_summaries (
    series BIGINT NOT NULL REFERENCES home_series ON DELETE CASCADE, day BIGINT NOT NULL, hours TEXT NOT NULL,
    PRIMARY KEY (series, day)
);
INSERT INTO "home_summaries" VALUES(1,1799020800000,'GLRZAyK2WQMHAAAABIcBMzMzMzMz8z8zMzMzM1cKf5qZmZkZYQlBAAAAAABAr0AAAAAAACRWABi0WQMitlkDAAAAABCBAQAAAAAAAPh/AAAAAABAr0AAAAAAACRWAA==');
INSERT INTO "home_summaries" VALUES(2,1799020800000,'17JZA9eyWQMBAAAABAUAAAAAAAAA0D8AAAAAAADQPw==');
INSERT INTO "home_summaries" VALUES(3,1799020800000,'0LJZA9CyWQMBAAAABAAA');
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
