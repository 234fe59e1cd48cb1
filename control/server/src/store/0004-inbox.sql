-- How far the server has read or written an outside service. Each source chooses its names and the form of its values.
CREATE TABLE inbox_position (source TEXT NOT NULL, name TEXT NOT NULL, value TEXT NOT NULL, PRIMARY KEY (source, name));
-- The answers to messages that started no job: refusals and repeated keys.
CREATE TABLE inbox_answer (
  event_id BIGINT PRIMARY KEY REFERENCES event (id) ON DELETE CASCADE,
  source TEXT NOT NULL, message TEXT NOT NULL, request_key TEXT NOT NULL,
  status BIGINT NOT NULL, detail TEXT NOT NULL);                   -- as in HTTP
CREATE INDEX inbox_answer_message ON inbox_answer (source, message);
