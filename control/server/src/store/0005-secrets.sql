-- The next start encrypts the secrets in existing rows, and deletes this row when no clear text is left.
INSERT INTO meta SELECT 'clear_text', '1' WHERE EXISTS (SELECT 1 FROM job);
-- A job that `is_removed` is hidden and has no stages. Its row keeps its number and the key of its request in use.
ALTER TABLE job ADD COLUMN is_removed BIGINT NOT NULL DEFAULT 0;
-- The name of the action, whose JSON may be encrypted.
ALTER TABLE stage ADD COLUMN kind TEXT NOT NULL DEFAULT 'exec';
UPDATE stage SET kind = 'file' WHERE action LIKE '{"file"%';
UPDATE stage SET kind = 'reboot' WHERE action LIKE '{"reboot"%';
