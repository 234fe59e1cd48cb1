-- The messages that a webhook has set aside. A row has the whole message, because it may outlive its event.
CREATE TABLE webhook_set_aside (
  webhook TEXT NOT NULL REFERENCES webhook (name) ON DELETE CASCADE, event_id BIGINT NOT NULL,
  kind TEXT NOT NULL, event_at BIGINT NOT NULL, summary TEXT NOT NULL,
  data TEXT NOT NULL,                                              -- JSON
  refused_at BIGINT NOT NULL, refusal TEXT NOT NULL, PRIMARY KEY (webhook, event_id));
