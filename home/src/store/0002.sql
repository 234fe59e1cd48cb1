-- Version 2. The journal's id names this numbering of the readings. A provider has those up to the position.
CREATE TABLE journal (row INTEGER PRIMARY KEY CHECK (row = 1), id TEXT NOT NULL, position INTEGER NOT NULL);
