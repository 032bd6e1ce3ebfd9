-- A cause of '?' is in the words of the detail.
ALTER TABLE results ADD COLUMN cause TEXT NOT NULL DEFAULT '?';

-- What the built-in changes of a job set, sealed, and when the order was due.
CREATE TABLE job_settings (
    job      BYTEA  NOT NULL PRIMARY KEY,
    due_us   BIGINT NOT NULL,
    settings BYTEA  NOT NULL
);
CREATE INDEX job_settings_due ON job_settings (due_us);

-- origin is the job with which a series of reruns began.
CREATE TABLE job_reruns (
    job    BYTEA NOT NULL PRIMARY KEY,
    origin BYTEA NOT NULL
);
CREATE INDEX job_reruns_origin ON job_reruns (origin);
