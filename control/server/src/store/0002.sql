-- Only jobs that have options have a row. The JSON includes their scripts, standard input and environment variables.
CREATE TABLE job_options (job_id BIGINT PRIMARY KEY REFERENCES job (id) ON DELETE CASCADE, options TEXT NOT NULL);
CREATE INDEX job_retry ON job (retry_of) WHERE retry_of IS NOT NULL;
