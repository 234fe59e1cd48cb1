-- A dump of a backup of version 1, without its certificate. version-1.json has what its module showed.
PRAGMA user_version = 1;
BEGIN TRANSACTION;
CREATE TABLE commands (
    n INTEGER PRIMARY KEY, id TEXT NOT NULL UNIQUE, device TEXT NOT NULL, point TEXT NOT NULL, value NOT NULL,
    at INTEGER NOT NULL, expires_at INTEGER NOT NULL, state TEXT NOT NULL, issuer TEXT NOT NULL, reason TEXT
);
INSERT INTO "commands" VALUES(1,'confirmed','lamp','switch.power',1,1798347936025,1798347946025,'confirmed','visitor',NULL);
INSERT INTO "commands" VALUES(2,'expired','lamp','switch.power',0,1798347936027,1798347935027,'expired','owner','its deadline passed before it could be published');
INSERT INTO "commands" VALUES(3,'unconfirmed','zigbee2mqtt_0x00aa000000000001','light.light.brightness',40.0,1798347936029,1798347936328,'unconfirmed','owner','the device did not report the value in time, but it may have acted');
CREATE TABLE descriptions (n INTEGER PRIMARY KEY, topic TEXT NOT NULL UNIQUE, payload BLOB NOT NULL);
INSERT INTO "descriptions" VALUES(1,'tasmota/discovery/02AA00000008/config',CAST('{"ip": "127.0.0.1", "dn": "Kettle", "fn": ["Kettle", null, null, null, null, null, null, null], "hn": "kettle-0001", "mac": "02AA00000008", "md": "Generic", "ty": 0, "if": 0, "ofln": "Offline", "onln": "Online", "state": ["OFF", "ON", "TOGGLE", "HOLD"], "sw": "14.2.0", "t": "kettle", "ft": "%prefix%/%topic%/", "tp": ["cmnd", "stat", "tele"], "rl": [1, 0, 0, 0, 0, 0, 0, 0], "swc": [-1, -1, -1, -1, -1, -1, -1, -1], "swn": [null, null, null, null, null, null, null, null], "btn": [0, 0, 0, 0, 0, 0, 0, 0], "so": {"4": 0, "11": 0, "13": 0, "17": 0, "20": 0, "30": 0, "68": 0, "73": 0, "82": 0, "114": 0, "117": 0}, "lk": 0, "lt_st": 0, "sho": [], "ver": 1}' AS BLOB));
INSERT INTO "descriptions" VALUES(2,'tasmota/discovery/02AA00000008/sensors',CAST('{"sn": {"Time": "1970-01-01T00:00:09", "ENERGY": {"TotalStartTime": "2024-05-01T10:00:00", "Total": 41.25, "Power": 0, "Voltage": 229}}, "ver": 1}' AS BLOB));
INSERT INTO "descriptions" VALUES(3,'hearsay/shelly/washer/rpc',CAST('{"result":{"input:0":{"state":{}},"switch:0":{"aenergy":{"total":{}},"apower":{},"output":{},"voltage":{}},"sys":{"wakeup_period":null}},"src":"shellyplus1pm-02aa0000000b"}' AS BLOB));
INSERT INTO "descriptions" VALUES(4,'homeassistant/light/0x00aa000000000001/light/config',CAST('{"device": {"identifiers": ["zigbee2mqtt_0x00aa000000000001"], "name": "Desk lamp"}, "availability": [{"topic": "zigbee2mqtt/bridge/state", "value_template": "{{ value_json.state }}"}], "unique_id": "0x00aa000000000001_light_zigbee2mqtt", "state_topic": "zigbee2mqtt/Desk lamp", "schema": "json", "brightness": true, "brightness_scale": 254, "supported_color_modes": ["color_temp"], "min_mireds": 200, "max_mireds": 450, "command_topic": "zigbee2mqtt/Desk lamp/set"}' AS BLOB));
INSERT INTO "descriptions" VALUES(5,'homeassistant/switch/lamp/power/config',CAST('{"stat_t": "lamp/power", "dev": {"ids": "lamp", "name": "The lamp"}, "cmd_t": "lamp/power/set"}' AS BLOB));
INSERT INTO "descriptions" VALUES(6,'homeassistant/sensor/meter/level/config',CAST('{"stat_t": "meter/level", "dev": {"ids": "meter", "name": "The meter"}, "unit_of_meas": "L"}' AS BLOB));
INSERT INTO "descriptions" VALUES(7,'homeassistant/sensor/meter/note/config',CAST('{"stat_t": "meter/note", "dev": {"ids": "meter", "name": "The meter"}}' AS BLOB));
CREATE TABLE files (name TEXT PRIMARY KEY, text TEXT NOT NULL);
INSERT INTO "files" VALUES('owner-key','sample-owner-key
');
INSERT INTO "files" VALUES('mqtt-password','sample-password
');
CREATE TABLE points (
    id INTEGER PRIMARY KEY, device TEXT NOT NULL, point TEXT NOT NULL,
    value, at INTEGER, stored_value, stored_at INTEGER
);
INSERT INTO "points" VALUES(1,'02AA00000008','sensor.ENERGY.Power',1830.0,1798347935685,1830.0,1798347935685);
INSERT INTO "points" VALUES(2,'02AA00000008','sensor.ENERGY.Total',41.25,1798347935685,41.25,1798347935685);
INSERT INTO "points" VALUES(3,'02AA00000008','sensor.ENERGY.Voltage',229.0,1798347935685,229.0,1798347935685);
INSERT INTO "points" VALUES(4,'02AA00000008','switch.1',1,1798347935664,1,1798347935642);
INSERT INTO "points" VALUES(5,'shellyplus1pm-02aa0000000b','input.0',0,1798347935729,0,1798347935729);
INSERT INTO "points" VALUES(6,'shellyplus1pm-02aa0000000b','switch.0',0,1798347935774,0,1798347935774);
INSERT INTO "points" VALUES(7,'shellyplus1pm-02aa0000000b','switch.0.apower',2.5,1798347935752,2.5,1798347935752);
INSERT INTO "points" VALUES(8,'shellyplus1pm-02aa0000000b','switch.0.voltage',231.2,1798347935729,231.2,1798347935729);
INSERT INTO "points" VALUES(9,'shellyplus1pm-02aa0000000b','switch.0.aenergy',5120.5,1798347935729,5120.5,1798347935729);
INSERT INTO "points" VALUES(10,'zigbee2mqtt_0x00aa000000000001','light.light',1,1798347935861,1,1798347935840);
INSERT INTO "points" VALUES(11,'zigbee2mqtt_0x00aa000000000001','light.light.brightness',100.0,1798347935861,100.0,1798347935861);
INSERT INTO "points" VALUES(12,'zigbee2mqtt_0x00aa000000000001','light.light.color_temp',250.0,1798347935840,250.0,1798347935840);
INSERT INTO "points" VALUES(13,'meter','sensor.level',2.5,1798347935908,2.5,1798347935908);
INSERT INTO "points" VALUES(14,'meter','sensor.note','it''s größer',1798347935952,'it''s größer',1798347935952);
INSERT INTO "points" VALUES(15,'gone','sensor.level',7.0,1798347935974,7.0,1798347935974);
INSERT INTO "points" VALUES(16,'lamp','switch.power',1,1798347936026,1,1798347936026);
CREATE TABLE readings (n INTEGER PRIMARY KEY AUTOINCREMENT, point INTEGER NOT NULL, at INTEGER NOT NULL, value NOT NULL);
INSERT INTO "readings" VALUES(1,4,1798347935620,0);
INSERT INTO "readings" VALUES(2,4,1798347935642,1);
INSERT INTO "readings" VALUES(3,1,1798347935685,1830.0);
INSERT INTO "readings" VALUES(4,2,1798347935685,41.25);
INSERT INTO "readings" VALUES(5,3,1798347935685,229.0);
INSERT INTO "readings" VALUES(6,5,1798347935729,0);
INSERT INTO "readings" VALUES(7,6,1798347935729,1);
INSERT INTO "readings" VALUES(8,7,1798347935729,61.5);
INSERT INTO "readings" VALUES(9,8,1798347935729,231.2);
INSERT INTO "readings" VALUES(10,9,1798347935729,5120.5);
INSERT INTO "readings" VALUES(11,7,1798347935752,2.5);
INSERT INTO "readings" VALUES(12,6,1798347935774,0);
INSERT INTO "readings" VALUES(13,10,1798347935840,1);
INSERT INTO "readings" VALUES(14,11,1798347935840,50.0);
INSERT INTO "readings" VALUES(15,12,1798347935840,250.0);
INSERT INTO "readings" VALUES(16,11,1798347935861,100.0);
INSERT INTO "readings" VALUES(17,13,1798347935887,3.0);
INSERT INTO "readings" VALUES(18,13,1798347935908,2.5);
INSERT INTO "readings" VALUES(19,14,1798347935930,'42');
INSERT INTO "readings" VALUES(20,14,1798347935952,'it''s größer');
INSERT INTO "readings" VALUES(21,15,1798347935974,7.0);
INSERT INTO "readings" VALUES(22,16,1798347935995,0);
INSERT INTO "readings" VALUES(23,16,1798347936026,1);
CREATE TABLE retained (topic TEXT PRIMARY KEY, payload BLOB NOT NULL);
INSERT INTO "retained" VALUES('tasmota/discovery/02AA00000008/config',CAST('{"ip": "127.0.0.1", "dn": "Kettle", "fn": ["Kettle", null, null, null, null, null, null, null], "hn": "kettle-0001", "mac": "02AA00000008", "md": "Generic", "ty": 0, "if": 0, "ofln": "Offline", "onln": "Online", "state": ["OFF", "ON", "TOGGLE", "HOLD"], "sw": "14.2.0", "t": "kettle", "ft": "%prefix%/%topic%/", "tp": ["cmnd", "stat", "tele"], "rl": [1, 0, 0, 0, 0, 0, 0, 0], "swc": [-1, -1, -1, -1, -1, -1, -1, -1], "swn": [null, null, null, null, null, null, null, null], "btn": [0, 0, 0, 0, 0, 0, 0, 0], "so": {"4": 0, "11": 0, "13": 0, "17": 0, "20": 0, "30": 0, "68": 0, "73": 0, "82": 0, "114": 0, "117": 0}, "lk": 0, "lt_st": 0, "sho": [], "ver": 1}' AS BLOB));
INSERT INTO "retained" VALUES('tasmota/discovery/02AA00000008/sensors',CAST('{"sn": {"Time": "1970-01-01T00:00:09", "ENERGY": {"TotalStartTime": "2024-05-01T10:00:00", "Total": 41.25, "Power": 0, "Voltage": 229}}, "ver": 1}' AS BLOB));
INSERT INTO "retained" VALUES('tele/kettle/LWT',CAST('Online' AS BLOB));
INSERT INTO "retained" VALUES('washer/online',CAST('true' AS BLOB));
INSERT INTO "retained" VALUES('zigbee2mqtt/bridge/state',CAST('{"state": "online"}' AS BLOB));
INSERT INTO "retained" VALUES('homeassistant/light/0x00aa000000000001/light/config',CAST('{"device": {"identifiers": ["zigbee2mqtt_0x00aa000000000001"], "name": "Desk lamp"}, "availability": [{"topic": "zigbee2mqtt/bridge/state", "value_template": "{{ value_json.state }}"}], "unique_id": "0x00aa000000000001_light_zigbee2mqtt", "state_topic": "zigbee2mqtt/Desk lamp", "schema": "json", "brightness": true, "brightness_scale": 254, "supported_color_modes": ["color_temp"], "min_mireds": 200, "max_mireds": 450, "command_topic": "zigbee2mqtt/Desk lamp/set"}' AS BLOB));
INSERT INTO "retained" VALUES('homeassistant/switch/lamp/power/config',CAST('{"stat_t": "lamp/power", "dev": {"ids": "lamp", "name": "The lamp"}, "cmd_t": "lamp/power/set"}' AS BLOB));
INSERT INTO "retained" VALUES('homeassistant/sensor/meter/level/config',CAST('{"stat_t": "meter/level", "dev": {"ids": "meter", "name": "The meter"}, "unit_of_meas": "L"}' AS BLOB));
INSERT INTO "retained" VALUES('homeassistant/sensor/meter/note/config',CAST('{"stat_t": "meter/note", "dev": {"ids": "meter", "name": "The meter"}}' AS BLOB));
INSERT INTO "retained" VALUES('notes/1',CAST('it''s größer' AS BLOB));
CREATE TABLE settings (id INTEGER PRIMARY KEY CHECK (id = 1), json TEXT NOT NULL);
INSERT INTO "settings" VALUES(1,'{"version":1798347936032,"labels":{"lamp":{"name":"Küche \"oben\"","room":"Hall"}},"rules":{"empty":{"when":{"device":"meter","point":"sensor.level","below":0},"then":{"device":"lamp","point":"switch.power","value":false}},"full":{"when":{"device":"meter","point":"sensor.level","above":100},"then":{"device":"lamp","point":"switch.power","value":true}},"note":{"when":{"device":"meter","point":"sensor.note","is":"x"},"then":{"device":"lamp","point":"switch.power","value":true}}},"keys":{"62f141fc34ee1c4a5fa26b2fb770d578eda91c836144e5ce88c255891ed0b2b8":{"name":"visitor","role":"guest","devices":["lamp"],"expires_at":1798952736022},"9cf7c218628531ed0c6dc88e54dc3c555af65a4f6dc793512bbeb52382b780f8":{"name":"owner","role":"owner"},"b37e545a0653af92ea324ee139919080c9aa41692ea6490ff1bc443262b2361f":{"name":"second","role":"member"}}}');
CREATE TABLE wills (client TEXT PRIMARY KEY, topic TEXT NOT NULL, payload BLOB NOT NULL);
CREATE UNIQUE INDEX readings_by_time ON readings (point, at);
CREATE INDEX commands_by_time ON commands (at);
CREATE INDEX commands_by_device ON commands (device);
CREATE INDEX open_commands ON commands (state) WHERE state = 'sent';
DELETE FROM "sqlite_sequence";
INSERT INTO "sqlite_sequence" VALUES('readings',23);
COMMIT;
