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

ALTER TABLE provision_nodes ADD COLUMN asked_key TEXT NOT NULL DEFAULT '';
ALTER TABLE provision_nodes ADD COLUMN was_provisioned BIGINT NOT NULL DEFAULT 0;
-- Each of these shows that a node got its init script or its token. A boot by Perceus's protocol has no cards.
UPDATE provision_nodes SET was_provisioned = 1 WHERE boot <> 'local' AND (
    state = 'init' OR ended_state = 'init'
    OR name IN (SELECT node FROM provision_nonces WHERE claimed_ms > 0 OR outcome = 'finished' OR cards = '')
    OR 'booted/' || name IN (SELECT m.name FROM meta m WHERE m.value LIKE '%"at":"2%')
);
