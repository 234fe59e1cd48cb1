-- An account or token that a restore has brought back opens nothing until an admin confirms it.
ALTER TABLE account ADD COLUMN is_held BIGINT NOT NULL DEFAULT 0;
ALTER TABLE token ADD COLUMN is_held BIGINT NOT NULL DEFAULT 0;
-- JSON, once two machines have used the host's key.
ALTER TABLE host ADD COLUMN clone TEXT;
-- The cluster that the row's host was in, once the host has left it. Until then it is the host's own.
ALTER TABLE task ADD COLUMN former_cluster TEXT;
ALTER TABLE event ADD COLUMN former_cluster TEXT;
-- The rows from before a host's earlier moves are left to those who see all clusters.
UPDATE task SET former_cluster = '*'
  FROM (SELECT host, max(at) AS at FROM event
        WHERE what = 'host.labelled' AND detail LIKE 'moved from the cluster %' GROUP BY host) AS moved
  WHERE task.host = moved.host AND task.ended_at <= moved.at;
UPDATE event SET former_cluster = '*'
  FROM (SELECT host, max(id) AS id FROM event
        WHERE what = 'host.labelled' AND detail LIKE 'moved from the cluster %' GROUP BY host) AS moved
  WHERE event.host = moved.host AND event.id < moved.id;
