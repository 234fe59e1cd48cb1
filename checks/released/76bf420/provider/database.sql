BEGIN TRANSACTION;
CREATE TABLE home_activity (
    home TEXT PRIMARY KEY REFERENCES home_homes ON DELETE CASCADE, at BIGINT NOT NULL, bus TEXT NOT NULL, program TEXT,
    backlog BIGINT, rate DOUBLE PRECISION, held TEXT, lost BIGINT NOT NULL
);
INSERT INTO "home_activity" VALUES('sample',1799136857748,'30019@1799136847598','0.1.4',0,0.0,NULL,1799136857748);
CREATE TABLE home_commands (
    home TEXT NOT NULL REFERENCES home_homes ON DELETE CASCADE, id TEXT NOT NULL, device TEXT NOT NULL,
    point TEXT NOT NULL, value TEXT NOT NULL, at BIGINT NOT NULL, expires_at BIGINT NOT NULL, state TEXT NOT NULL,
    issuer TEXT NOT NULL, reason TEXT, due BIGINT NOT NULL, PRIMARY KEY (home, id)
);
INSERT INTO "home_commands" VALUES('sample','leave-1','virtual:mode','value','"away"',1799136779838,1799136789838,'confirmed','owner',NULL,1799136791838);
INSERT INTO "home_commands" VALUES('sample','rule-2cef46546ae9189d-1','heater','switch.power','true',1799136779843,1799136789843,'confirmed','rule:away',NULL,1799136791855);
INSERT INTO "home_commands" VALUES('sample','warm-1','virtual:target','value','21.5',1799136780015,1799136790015,'confirmed','owner',NULL,1799136792015);
CREATE TABLE home_cursors (home TEXT PRIMARY KEY, journal TEXT NOT NULL, last BIGINT NOT NULL);
INSERT INTO "home_cursors" VALUES('sample.5f22dcf7c4f6','d7ec05b94ac99782ec8a65cfeff54a1e',52);
CREATE TABLE home_homes (
    name TEXT PRIMARY KEY, id TEXT NOT NULL, region TEXT NOT NULL, password_hash TEXT NOT NULL,
    version BIGINT NOT NULL, catalog_boot TEXT NOT NULL, catalog_n BIGINT NOT NULL,
    settings TEXT NOT NULL, catalog TEXT NOT NULL
);
INSERT INTO "home_homes" VALUES('sample','sample.5f22dcf7c4f6','default','3b43a1d288ea1567bb2437991ea7bf228485d332c044a598ffb841f551c3975f',1799136779611,'62d14f14a7cdfe46',1,'{"version":1799136779611,"labels":{},"rules":{"full":{"when":{"device":"tank","point":"sensor.level","above":90},"then":{"device":"virtual:target","point":"value","value":5}}},"keys":{"9748032e641b71635808931c53e2615961ddcd07ce0d64d5a3bb5af7339c3c4d":{"name":"owner","role":"owner"}},"revoked":["0000000000000000000000000000000000000000000000000000000000000000"],"extended":{"origin":1799136775349,"scenes":{"night":{"set":[{"device":"virtual:target","point":"value","value":16}]}},"channels":{"log":{"webhook":"http://127.0.215.251:28489/log","token":"sample-channel-token-1","alerts":["alarm"]}},"place":{"zone":"Europe/Berlin"}},"level3":{"origin":1799136775362,"rules":{"away":{"when":{"device":"virtual:mode","point":"value","is":"away"},"then":{"device":"heater","point":"switch.power","value":true},"keep":true,"restore":true,"linger":1000,"priority":true},"warmer":{"when":[{"device":"heater","point":"sensor.load","above":2000},{"any":[{"device":"attic","point":"sensor.temperature","lost":true},{"device":"attic","point":"sensor.temperature","below":5}]}],"then":{"device":"virtual:target","point":"value","step":0.5},"min_interval":0,"paused":true}},"rule_titles":{"away":"Frost guard"},"scene_titles":{"night":"Good night"},"virtual_points":{"heating":{"unit":"kWh","class":"energy","compute":"energy","inputs":[{"device":"heater","point":"sensor.load","unit":"W"}]},"hot":{"type":"bool","template":"{{ a > 1500 }}","inputs":[{"device":"heater","point":"sensor.load","unit":"W"}]},"kitchen":{"title":"Küche","unit":"kWh","class":"subtotal","compute":"sum","inputs":[{"device":"oven","point":"sensor.energy","unit":"kWh"},{"device":"dryer","point":"sensor.energy","unit":"kWh"}],"counter":"increasing"},"mode":{"title":"Mode","type":"text","options":["home","away","night"],"initial":"home"},"target":{"type":"number","unit":"°C","class":"temperature","min":5,"max":25,"step":0.5,"initial":19}},"devices":{"attic":{"points":{"sensor.temperature":{"silence_max":10000}}},"heater":{"favourite":true},"sink":{"points":{"binary_sensor.wet":{"alarm":"moisture"}}}},"channels":{"log":{"repeat":60000,"all_clear":true,"offline":true}},"heartbeat":{"url":"http://127.0.215.251:28490/alive","interval":3600000},"energy":{"setup":{"meters":[{"device":"grid","point":"sensor.energy","role":"import","unit":"kWh"},{"device":"oven","point":"sensor.energy","role":"consumer","unit":"kWh"}],"price":0.25,"export_price":0.125,"currency":"EUR"},"corrections":{"holiday":{"device":"oven","point":"sensor.energy","unit":"kWh","made_at":1799136779610,"from":1788307200000,"to":1788393600000,"kind":{"amount":{"amount":2.5}}},"spike":{"device":"grid","point":"sensor.energy","unit":"kWh","made_at":1799136779580,"from":1799136774091,"to":1799136774092,"kind":{"discard":{"value":500.0,"quarters":[{"start":1799136000000,"amounts":{"net":8.0,"plain":8.0,"checked":8.0},"seen":{"net":8.0,"plain":508.0,"checked":8.0}}],"counted_until":1799136775180}}}}}}}','{"attic":{"sensor.temperature":{"component":"sensor","device":"attic","device_name":"Attic","name":"Temperature","point":"sensor.temperature","reports":true,"type":"number","unit":"°C","writable":false}},"dryer":{"sensor.energy":{"class":"energy","component":"sensor","counter":"increasing","device":"dryer","device_name":"Dryer","name":"Energy","point":"sensor.energy","reports":true,"type":"number","unit":"Wh","writable":false}},"grid":{"sensor.energy":{"class":"energy","component":"sensor","counter":"increasing","device":"grid","device_name":"Grid","name":"Energy","point":"sensor.energy","reports":true,"type":"number","unit":"Wh","writable":false}},"hall":{"binary_sensor.smoke":{"class":"smoke","component":"binary_sensor","device":"hall","device_name":"Hall","name":"Smoke","point":"binary_sensor.smoke","reports":true,"type":"bool","writable":false}},"heater":{"sensor.load":{"class":"power","component":"sensor","device":"heater","device_name":"Heater","name":"Load","point":"sensor.load","reports":true,"type":"number","unit":"W","writable":false},"switch.power":{"component":"switch","device":"heater","device_name":"Heater","name":"Power","point":"switch.power","reports":true,"type":"bool","writable":true}},"oven":{"sensor.energy":{"class":"energy","component":"sensor","counter":"increasing","device":"oven","device_name":"Oven","name":"Energy","point":"sensor.energy","reports":true,"type":"number","unit":"kWh","writable":false}},"sink":{"binary_sensor.wet":{"component":"binary_sensor","device":"sink","device_name":"Sink","name":"Wet","point":"binary_sensor.wet","reports":true,"type":"bool","writable":false}},"tank":{"sensor.level":{"component":"sensor","device":"tank","device_name":"Tank","name":"Level","point":"sensor.level","reports":true,"type":"number","unit":"m³","writable":false}},"virtual:heating":{"value":{"class":"energy","component":"sensor","counter":"increasing","device":"virtual:heating","device_name":"heating","name":"heating","point":"value","reports":true,"type":"number","unit":"kWh","writable":false}},"virtual:hot":{"value":{"component":"binary_sensor","device":"virtual:hot","device_name":"hot","name":"hot","point":"value","reports":true,"type":"bool","writable":false}},"virtual:kitchen":{"value":{"class":"subtotal","component":"sensor","counter":"increasing","device":"virtual:kitchen","device_name":"Küche","name":"Küche","point":"value","reports":true,"type":"number","unit":"kWh","writable":false}},"virtual:mode":{"value":{"component":"select","device":"virtual:mode","device_name":"Mode","name":"Mode","options":["home","away","night"],"point":"value","reports":true,"type":"text","writable":true}},"virtual:target":{"value":{"class":"temperature","component":"number","device":"virtual:target","device_name":"target","max":25.0,"min":5.0,"name":"target","point":"value","reports":true,"step":0.5,"type":"number","unit":"°C","writable":true}}}');
CREATE TABLE home_keys (
    hash TEXT PRIMARY KEY, home TEXT NOT NULL REFERENCES home_homes ON DELETE CASCADE
);
INSERT INTO "home_keys" VALUES('9748032e641b71635808931c53e2615961ddcd07ce0d64d5a3bb5af7339c3c4d','sample');
CREATE TABLE home_progress (
    series BIGINT PRIMARY KEY REFERENCES home_series ON DELETE CASCADE, until BIGINT NOT NULL, progress TEXT NOT NULL
);
INSERT INTO "home_progress" VALUES(4,1799133307653,'{"oldest":null,"until":1799133307653,"meter":{"last":null,"interrupted":null,"recent":{"steps":[],"falls":0}}}');
INSERT INTO "home_progress" VALUES(1,1799133307653,'{"oldest":1788264002304,"until":1799133307653,"meter":{"last":{"at":1788264003084,"number":6000.0,"level":6000.0,"former":null,"first_step":null},"interrupted":null,"recent":{"steps":[[1788264002304,0,4000.0,0.0,null],[1788264002459,155,5000.0,1000.0,0.0],[1788264002924,465,5500.0,500.0,1000.0],[1788264003084,160,6000.0,500.0,1500.0]],"falls":0}},"units":[{"at":1788264002617,"unit":"Wh","factor":1000.0,"since":1788264000000}]}');
INSERT INTO "home_progress" VALUES(10,1799133307653,'{"oldest":null,"until":1799133307653,"meter":{"last":null,"interrupted":null,"recent":{"steps":[],"falls":0}}}');
INSERT INTO "home_progress" VALUES(7,1799133307653,'{"oldest":null,"until":1799133307653,"meter":{"last":null,"interrupted":null,"recent":{"steps":[],"falls":0}}}');
INSERT INTO "home_progress" VALUES(5,1799133307653,'{"oldest":null,"until":1799133307653,"meter":{"last":null,"interrupted":null,"recent":{"steps":[],"falls":0}}}');
INSERT INTO "home_progress" VALUES(3,1799133307653,'{"oldest":null,"until":1799133307653,"meter":{"last":null,"interrupted":null,"recent":{"steps":[],"falls":0}}}');
INSERT INTO "home_progress" VALUES(2,1799133307653,'{"oldest":1788264001526,"until":1799133307653,"meter":{"last":{"at":1788264002148,"number":103.0,"level":103.0,"former":null,"first_step":null},"interrupted":null,"recent":{"steps":[[1788264001526,0,100.0,0.0,null],[1788264001840,156,101.0,1.0,0.0],[1788264001993,153,102.0,1.0,1.0],[1788264002148,155,103.0,1.0,2.0]],"falls":0}}}');
INSERT INTO "home_progress" VALUES(8,1799133307653,'{"oldest":null,"until":1799133307653,"meter":{"last":null,"interrupted":null,"recent":{"steps":[],"falls":0}}}');
INSERT INTO "home_progress" VALUES(6,1799133307653,'{"oldest":null,"until":1799133307653,"meter":{"last":null,"interrupted":null,"recent":{"steps":[],"falls":0}}}');
INSERT INTO "home_progress" VALUES(12,1799133307653,'{"oldest":null,"until":1799133307653,"meter":{"last":null,"interrupted":null,"recent":{"steps":[],"falls":0}}}');
INSERT INTO "home_progress" VALUES(13,1799133307653,'{"oldest":null,"until":1799133307653,"meter":{"last":null,"interrupted":null,"recent":{"steps":[],"falls":0}}}');
INSERT INTO "home_progress" VALUES(14,1799133307653,'{"oldest":null,"until":1799133307653,"meter":{"last":null,"interrupted":null,"recent":{"steps":[],"falls":0}}}');
INSERT INTO "home_progress" VALUES(15,1799133307653,'{"oldest":null,"until":1799133307653,"meter":{"last":null,"interrupted":null,"recent":{"steps":[],"falls":0}}}');
INSERT INTO "home_progress" VALUES(16,1799133307653,'{"oldest":null,"until":1799133307653,"meter":{"last":null,"interrupted":null,"recent":{"steps":[],"falls":0}}}');
CREATE TABLE home_readings (
    series BIGINT NOT NULL, at BIGINT NOT NULL, flag BIGINT, number DOUBLE PRECISION, text TEXT,
    PRIMARY KEY (series, at)
) WITHOUT ROWID;
INSERT INTO "home_readings" VALUES(1,1799136773624,NULL,7000.0,NULL);
INSERT INTO "home_readings" VALUES(2,1799136773468,NULL,104.0,NULL);
INSERT INTO "home_readings" VALUES(2,1799136782336,NULL,105.0,NULL);
INSERT INTO "home_readings" VALUES(2,1799136782492,NULL,2.0,NULL);
INSERT INTO "home_readings" VALUES(3,1799136771010,0,NULL,NULL);
INSERT INTO "home_readings" VALUES(3,1799136779855,1,NULL,NULL);
INSERT INTO "home_readings" VALUES(4,1799136772393,NULL,12.0,NULL);
INSERT INTO "home_readings" VALUES(5,1799136771474,NULL,0.0,NULL);
INSERT INTO "home_readings" VALUES(5,1799136780021,NULL,1800.0,NULL);
INSERT INTO "home_readings" VALUES(5,1799136782179,NULL,0.0,NULL);
INSERT INTO "home_readings" VALUES(6,1799136771934,NULL,40.0,NULL);
INSERT INTO "home_readings" VALUES(6,1799136782649,NULL,NULL,'hearsay:unit L m³');
INSERT INTO "home_readings" VALUES(6,1799136782957,NULL,0.04,NULL);
INSERT INTO "home_readings" VALUES(7,1799136773314,0,NULL,NULL);
INSERT INTO "home_readings" VALUES(7,1799136783892,1,NULL,NULL);
INSERT INTO "home_readings" VALUES(8,1799136772854,0,NULL,NULL);
INSERT INTO "home_readings" VALUES(8,1799136783736,1,NULL,NULL);
INSERT INTO "home_readings" VALUES(10,1799136773778,NULL,10.0,NULL);
INSERT INTO "home_readings" VALUES(10,1799136773937,NULL,11.0,NULL);
INSERT INTO "home_readings" VALUES(10,1799136774091,NULL,500.0,NULL);
INSERT INTO "home_readings" VALUES(10,1799136774245,NULL,12.0,NULL);
INSERT INTO "home_readings" VALUES(10,1799136774400,NULL,13.0,NULL);
INSERT INTO "home_readings" VALUES(10,1799136774556,NULL,14.0,NULL);
INSERT INTO "home_readings" VALUES(10,1799136774711,NULL,15.0,NULL);
INSERT INTO "home_readings" VALUES(10,1799136774868,NULL,16.0,NULL);
INSERT INTO "home_readings" VALUES(10,1799136775024,NULL,17.0,NULL);
INSERT INTO "home_readings" VALUES(10,1799136775180,NULL,18.0,NULL);
INSERT INTO "home_readings" VALUES(10,1799136783117,NULL,NULL,'hearsay:unit kWh Wh');
INSERT INTO "home_readings" VALUES(10,1799136783422,NULL,18500.0,NULL);
INSERT INTO "home_readings" VALUES(10,1799136783576,NULL,19000.0,NULL);
INSERT INTO "home_readings" VALUES(12,1799136775428,NULL,0.0,NULL);
INSERT INTO "home_readings" VALUES(12,1799136835459,NULL,0.001079,NULL);
INSERT INTO "home_readings" VALUES(13,1799136775445,0,NULL,NULL);
INSERT INTO "home_readings" VALUES(13,1799136780021,1,NULL,NULL);
INSERT INTO "home_readings" VALUES(13,1799136782179,0,NULL,NULL);
INSERT INTO "home_readings" VALUES(14,1799136775412,NULL,111.0,NULL);
INSERT INTO "home_readings" VALUES(14,1799136782336,NULL,112.0,NULL);
INSERT INTO "home_readings" VALUES(14,1799136782492,NULL,114.0,NULL);
INSERT INTO "home_readings" VALUES(15,1799136775378,NULL,NULL,'home');
INSERT INTO "home_readings" VALUES(15,1799136779843,NULL,NULL,'away');
INSERT INTO "home_readings" VALUES(16,1799136775402,NULL,19.0,NULL);
INSERT INTO "home_readings" VALUES(16,1799136780019,NULL,21.5,NULL);
CREATE TABLE home_secrets (name TEXT PRIMARY KEY, secret TEXT NOT NULL);
INSERT INTO "home_secrets" VALUES('operator-key','sample-operator-key-1');
INSERT INTO "home_secrets" VALUES('notices/offer','{"after":40000,"allowed":["127.0.215.251:28489"],"at":1799136907669}');
INSERT INTO "home_secrets" VALUES('module/3b43a1d288ea1567bb2437991ea7bf228485d332c044a598ffb841f551c3975f','7a1aceae8c418ebee039d9ee14b7fc1c81799eba59a23bc8d6083fa4348c15c5');
INSERT INTO "home_secrets" VALUES('level/sample.5f22dcf7c4f6','3');
INSERT INTO "home_secrets" VALUES('size/sample.5f22dcf7c4f6','{"at":1799136839424,"bytes":1700,"cursor":["d7ec05b94ac99782ec8a65cfeff54a1e",52],"readings":52}');
INSERT INTO "home_secrets" VALUES('outage/sample.5f22dcf7c4f6','{"channels":{"log":{"awaits_return":true,"delivered_at":null,"due":1799136912676,"error":"the server responded with the status 503: it is tried again","failures":1,"waiting":{"at":1799136857748,"id":"offline-1799136857748","kind":"offline","text":"The provider has not heard from your home since 2027-01-05 09:14. Check its power and its internet connection: until it is back, alarms may not reach you.","times":1,"title":"Home offline"}}},"full_at":1799140502658,"offline_since":1799136857748}');
CREATE TABLE home_series (
    id INTEGER PRIMARY KEY AUTOINCREMENT, home TEXT NOT NULL, device TEXT NOT NULL, point TEXT NOT NULL, UNIQUE (home, device, point)
);
INSERT INTO "home_series" VALUES(1,'sample.5f22dcf7c4f6','dryer','sensor.energy');
INSERT INTO "home_series" VALUES(2,'sample.5f22dcf7c4f6','oven','sensor.energy');
INSERT INTO "home_series" VALUES(3,'sample.5f22dcf7c4f6','heater','switch.power');
INSERT INTO "home_series" VALUES(4,'sample.5f22dcf7c4f6','attic','sensor.temperature');
INSERT INTO "home_series" VALUES(5,'sample.5f22dcf7c4f6','heater','sensor.load');
INSERT INTO "home_series" VALUES(6,'sample.5f22dcf7c4f6','tank','sensor.level');
INSERT INTO "home_series" VALUES(7,'sample.5f22dcf7c4f6','hall','binary_sensor.smoke');
INSERT INTO "home_series" VALUES(8,'sample.5f22dcf7c4f6','sink','binary_sensor.wet');
INSERT INTO "home_series" VALUES(10,'sample.5f22dcf7c4f6','grid','sensor.energy');
INSERT INTO "home_series" VALUES(12,'sample.5f22dcf7c4f6','virtual:heating','value');
INSERT INTO "home_series" VALUES(13,'sample.5f22dcf7c4f6','virtual:hot','value');
INSERT INTO "home_series" VALUES(14,'sample.5f22dcf7c4f6','virtual:kitchen','value');
INSERT INTO "home_series" VALUES(15,'sample.5f22dcf7c4f6','virtual:mode','value');
INSERT INTO "home_series" VALUES(16,'sample.5f22dcf7c4f6','virtual:target','value');
CREATE TABLE home_summaries (
    series BIGINT NOT NULL REFERENCES home_series ON DELETE CASCADE, day BIGINT NOT NULL, hours TEXT NOT NULL,
    PRIMARY KEY (series, day)
);
INSERT INTO "home_summaries" VALUES(1,1788220800000,'ADeTAgw6kwIEAAAAAQ8AAAAAAAAAEEAAAAAAAHCnAAAAAACAesZAAAAAAABAn0A=');
INSERT INTO "home_summaries" VALUES(2,1788220800000,'9jOTAmQ2kwIFAAAAAR8AMzMzMzMz8z8zMzMzM/OqfzMzMzMzc3lAAAAAAAAACEAAAAAAAMBRAPYzkwJkNpMCAAAAABAZAAAAAAAAAPh/AAAAAAAACEAAAAAAAMBRAA==');
CREATE TABLE home_versions (part TEXT PRIMARY KEY, version BIGINT NOT NULL);
INSERT INTO "home_versions" VALUES('registry',1);
INSERT INTO "home_versions" VALUES('activity',1);
INSERT INTO "home_versions" VALUES('series',1);
INSERT INTO "home_versions" VALUES('summaries',1);
CREATE INDEX home_keys_by_home ON home_keys (home);
CREATE INDEX home_commands_by_time ON home_commands (home, at);
CREATE INDEX home_open_commands ON home_commands (home, due) WHERE state IN ('accepted', 'sent');
DELETE FROM "sqlite_sequence";
INSERT INTO "sqlite_sequence" VALUES('home_series',33);
COMMIT;
