-- `content` is the encrypted JSON of a webhook. Its position is the row of `inbox_position` with its `id` as the name.
CREATE TABLE webhook (name TEXT PRIMARY KEY, id TEXT NOT NULL, content TEXT NOT NULL);
