-- The variables that `host import` gave a host, as encrypted JSON. A host without any has no row.
CREATE TABLE host_variables (host TEXT PRIMARY KEY REFERENCES host (name) ON DELETE CASCADE, content TEXT NOT NULL);
