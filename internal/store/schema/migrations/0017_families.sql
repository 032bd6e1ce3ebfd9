-- Each family of keys leaves the table meta for a table of its own. The values keep their text.

CREATE TABLE booted_rows (id TEXT NOT NULL PRIMARY KEY, value TEXT NOT NULL);
INSERT INTO booted_rows SELECT substr(name, 8), value FROM meta WHERE substr(name, 1, 7) = 'booted/';
DELETE FROM meta WHERE substr(name, 1, 7) = 'booted/';

CREATE TABLE bound_rows (id TEXT NOT NULL PRIMARY KEY, value TEXT NOT NULL);
INSERT INTO bound_rows SELECT substr(name, 7), value FROM meta WHERE substr(name, 1, 6) = 'bound/';
DELETE FROM meta WHERE substr(name, 1, 6) = 'bound/';

CREATE TABLE ephemeral_rows (id TEXT NOT NULL PRIMARY KEY, value TEXT NOT NULL);
INSERT INTO ephemeral_rows SELECT substr(name, 11), value FROM meta WHERE substr(name, 1, 10) = 'ephemeral/';
DELETE FROM meta WHERE substr(name, 1, 10) = 'ephemeral/';

CREATE TABLE ephemeral_below_rows (id TEXT NOT NULL PRIMARY KEY, value TEXT NOT NULL);
INSERT INTO ephemeral_below_rows SELECT substr(name, 17), value FROM meta WHERE substr(name, 1, 16) = 'ephemeral_below/';
DELETE FROM meta WHERE substr(name, 1, 16) = 'ephemeral_below/';

CREATE TABLE ephemeral_request_rows (id TEXT NOT NULL PRIMARY KEY, value TEXT NOT NULL);
INSERT INTO ephemeral_request_rows SELECT substr(name, 19), value FROM meta WHERE substr(name, 1, 18) = 'ephemeral_request/';
DELETE FROM meta WHERE substr(name, 1, 18) = 'ephemeral_request/';

CREATE TABLE ephemeral_token_rows (id TEXT NOT NULL PRIMARY KEY, value TEXT NOT NULL);
INSERT INTO ephemeral_token_rows SELECT substr(name, 17), value FROM meta WHERE substr(name, 1, 16) = 'ephemeral_token/';
DELETE FROM meta WHERE substr(name, 1, 16) = 'ephemeral_token/';

CREATE TABLE events_rows (id TEXT NOT NULL PRIMARY KEY, value TEXT NOT NULL);
INSERT INTO events_rows SELECT substr(name, 8), value FROM meta WHERE substr(name, 1, 7) = 'events/';
DELETE FROM meta WHERE substr(name, 1, 7) = 'events/';

CREATE TABLE former_site_rows (id TEXT NOT NULL PRIMARY KEY, value TEXT NOT NULL);
INSERT INTO former_site_rows SELECT substr(name, 13), value FROM meta WHERE substr(name, 1, 12) = 'former_site/';
DELETE FROM meta WHERE substr(name, 1, 12) = 'former_site/';

CREATE TABLE forwarded_rows (id TEXT NOT NULL PRIMARY KEY, value TEXT NOT NULL);
INSERT INTO forwarded_rows SELECT substr(name, 11), value FROM meta WHERE substr(name, 1, 10) = 'forwarded/';
DELETE FROM meta WHERE substr(name, 1, 10) = 'forwarded/';

CREATE TABLE health_rows (id TEXT NOT NULL PRIMARY KEY, value TEXT NOT NULL);
INSERT INTO health_rows SELECT substr(name, 8), value FROM meta WHERE substr(name, 1, 7) = 'health/';
DELETE FROM meta WHERE substr(name, 1, 7) = 'health/';

CREATE TABLE held_rows (id TEXT NOT NULL PRIMARY KEY, value TEXT NOT NULL);
INSERT INTO held_rows SELECT substr(name, 6), value FROM meta WHERE substr(name, 1, 5) = 'held/';
DELETE FROM meta WHERE substr(name, 1, 5) = 'held/';

CREATE TABLE holder_rows (id TEXT NOT NULL PRIMARY KEY, value TEXT NOT NULL);
INSERT INTO holder_rows SELECT substr(name, 8), value FROM meta WHERE substr(name, 1, 7) = 'holder/';
DELETE FROM meta WHERE substr(name, 1, 7) = 'holder/';

CREATE TABLE kept_marks_rows (id TEXT NOT NULL PRIMARY KEY, value TEXT NOT NULL);
INSERT INTO kept_marks_rows SELECT substr(name, 12), value FROM meta WHERE substr(name, 1, 11) = 'kept_marks/';
DELETE FROM meta WHERE substr(name, 1, 11) = 'kept_marks/';

CREATE TABLE late_claim_rows (id TEXT NOT NULL PRIMARY KEY, value TEXT NOT NULL);
INSERT INTO late_claim_rows SELECT substr(name, 12), value FROM meta WHERE substr(name, 1, 11) = 'late_claim/';
DELETE FROM meta WHERE substr(name, 1, 11) = 'late_claim/';

CREATE TABLE listed_rows (id TEXT NOT NULL PRIMARY KEY, value TEXT NOT NULL);
INSERT INTO listed_rows SELECT substr(name, 8), value FROM meta WHERE substr(name, 1, 7) = 'listed/';
DELETE FROM meta WHERE substr(name, 1, 7) = 'listed/';

CREATE TABLE log_rows (id TEXT NOT NULL PRIMARY KEY, value TEXT NOT NULL);
INSERT INTO log_rows SELECT substr(name, 5), value FROM meta WHERE substr(name, 1, 4) = 'log/';
DELETE FROM meta WHERE substr(name, 1, 4) = 'log/';

CREATE TABLE maintenance_rows (id TEXT NOT NULL PRIMARY KEY, value TEXT NOT NULL);
INSERT INTO maintenance_rows SELECT substr(name, 13), value FROM meta WHERE substr(name, 1, 12) = 'maintenance/';
DELETE FROM meta WHERE substr(name, 1, 12) = 'maintenance/';

CREATE TABLE outages_rows (id TEXT NOT NULL PRIMARY KEY, value TEXT NOT NULL);
INSERT INTO outages_rows SELECT substr(name, 9), value FROM meta WHERE substr(name, 1, 8) = 'outages/';
DELETE FROM meta WHERE substr(name, 1, 8) = 'outages/';

CREATE TABLE owed_rows (id TEXT NOT NULL PRIMARY KEY, value TEXT NOT NULL);
INSERT INTO owed_rows SELECT substr(name, 6), value FROM meta WHERE substr(name, 1, 5) = 'owed/';
DELETE FROM meta WHERE substr(name, 1, 5) = 'owed/';

CREATE TABLE own_cert_rows (id TEXT NOT NULL PRIMARY KEY, value TEXT NOT NULL);
INSERT INTO own_cert_rows SELECT substr(name, 10), value FROM meta WHERE substr(name, 1, 9) = 'own_cert/';
DELETE FROM meta WHERE substr(name, 1, 9) = 'own_cert/';

CREATE TABLE partners_rows (id TEXT NOT NULL PRIMARY KEY, value TEXT NOT NULL);
INSERT INTO partners_rows SELECT substr(name, 10), value FROM meta WHERE substr(name, 1, 9) = 'partners/';
DELETE FROM meta WHERE substr(name, 1, 9) = 'partners/';

CREATE TABLE power_rows (id TEXT NOT NULL PRIMARY KEY, value TEXT NOT NULL);
INSERT INTO power_rows SELECT substr(name, 7), value FROM meta WHERE substr(name, 1, 6) = 'power/';
DELETE FROM meta WHERE substr(name, 1, 6) = 'power/';

CREATE TABLE recovered_rows (id TEXT NOT NULL PRIMARY KEY, value TEXT NOT NULL);
INSERT INTO recovered_rows SELECT substr(name, 11), value FROM meta WHERE substr(name, 1, 10) = 'recovered/';
DELETE FROM meta WHERE substr(name, 1, 10) = 'recovered/';

CREATE TABLE redacted_rows (id TEXT NOT NULL PRIMARY KEY, value TEXT NOT NULL);
INSERT INTO redacted_rows SELECT substr(name, 10), value FROM meta WHERE substr(name, 1, 9) = 'redacted/';
DELETE FROM meta WHERE substr(name, 1, 9) = 'redacted/';

CREATE TABLE rename_rows (id TEXT NOT NULL PRIMARY KEY, value TEXT NOT NULL);
INSERT INTO rename_rows SELECT substr(name, 8), value FROM meta WHERE substr(name, 1, 7) = 'rename/';
DELETE FROM meta WHERE substr(name, 1, 7) = 'rename/';

CREATE TABLE request_rows (id TEXT NOT NULL PRIMARY KEY, value TEXT NOT NULL);
INSERT INTO request_rows SELECT substr(name, 9), value FROM meta WHERE substr(name, 1, 8) = 'request/';
DELETE FROM meta WHERE substr(name, 1, 8) = 'request/';

CREATE TABLE restart_rows (id TEXT NOT NULL PRIMARY KEY, value TEXT NOT NULL);
INSERT INTO restart_rows SELECT substr(name, 9), value FROM meta WHERE substr(name, 1, 8) = 'restart/';
DELETE FROM meta WHERE substr(name, 1, 8) = 'restart/';

CREATE TABLE roster_rows (id TEXT NOT NULL PRIMARY KEY, value TEXT NOT NULL);
INSERT INTO roster_rows SELECT substr(name, 8), value FROM meta WHERE substr(name, 1, 7) = 'roster/';
DELETE FROM meta WHERE substr(name, 1, 7) = 'roster/';

CREATE TABLE rules_rows (id TEXT NOT NULL PRIMARY KEY, value TEXT NOT NULL);
INSERT INTO rules_rows SELECT substr(name, 7), value FROM meta WHERE substr(name, 1, 6) = 'rules/';
DELETE FROM meta WHERE substr(name, 1, 6) = 'rules/';

CREATE TABLE schedule_slots_rows (id TEXT NOT NULL PRIMARY KEY, value TEXT NOT NULL);
INSERT INTO schedule_slots_rows SELECT substr(name, 16), value FROM meta WHERE substr(name, 1, 15) = 'schedule_slots/';
DELETE FROM meta WHERE substr(name, 1, 15) = 'schedule_slots/';

CREATE TABLE site_rows (id TEXT NOT NULL PRIMARY KEY, value TEXT NOT NULL);
INSERT INTO site_rows SELECT substr(name, 6), value FROM meta WHERE substr(name, 1, 5) = 'site/';
DELETE FROM meta WHERE substr(name, 1, 5) = 'site/';

CREATE TABLE site_confirmed_rows (id TEXT NOT NULL PRIMARY KEY, value TEXT NOT NULL);
INSERT INTO site_confirmed_rows SELECT substr(name, 16), value FROM meta WHERE substr(name, 1, 15) = 'site_confirmed/';
DELETE FROM meta WHERE substr(name, 1, 15) = 'site_confirmed/';

CREATE TABLE site_records_rows (id TEXT NOT NULL PRIMARY KEY, value TEXT NOT NULL);
INSERT INTO site_records_rows SELECT substr(name, 14), value FROM meta WHERE substr(name, 1, 13) = 'site_records/';
DELETE FROM meta WHERE substr(name, 1, 13) = 'site_records/';

CREATE TABLE sso_account_rows (id TEXT NOT NULL PRIMARY KEY, value TEXT NOT NULL);
INSERT INTO sso_account_rows SELECT substr(name, 13), value FROM meta WHERE substr(name, 1, 12) = 'sso-account/';
DELETE FROM meta WHERE substr(name, 1, 12) = 'sso-account/';

CREATE TABLE sso_name_rows (id TEXT NOT NULL PRIMARY KEY, value TEXT NOT NULL);
INSERT INTO sso_name_rows SELECT substr(name, 10), value FROM meta WHERE substr(name, 1, 9) = 'sso-name/';
DELETE FROM meta WHERE substr(name, 1, 9) = 'sso-name/';

CREATE TABLE stops_rows (id TEXT NOT NULL PRIMARY KEY, value TEXT NOT NULL);
INSERT INTO stops_rows SELECT substr(name, 7), value FROM meta WHERE substr(name, 1, 6) = 'stops/';
DELETE FROM meta WHERE substr(name, 1, 6) = 'stops/';

CREATE TABLE sub_rows (id TEXT NOT NULL PRIMARY KEY, value TEXT NOT NULL);
INSERT INTO sub_rows SELECT substr(name, 5), value FROM meta WHERE substr(name, 1, 4) = 'sub/';
DELETE FROM meta WHERE substr(name, 1, 4) = 'sub/';

CREATE TABLE token_teams_rows (id TEXT NOT NULL PRIMARY KEY, value TEXT NOT NULL);
INSERT INTO token_teams_rows SELECT substr(name, 13), value FROM meta WHERE substr(name, 1, 12) = 'token_teams/';
DELETE FROM meta WHERE substr(name, 1, 12) = 'token_teams/';

CREATE TABLE unsent_rows (id TEXT NOT NULL PRIMARY KEY, value TEXT NOT NULL);
INSERT INTO unsent_rows SELECT substr(name, 8), value FROM meta WHERE substr(name, 1, 7) = 'unsent/';
DELETE FROM meta WHERE substr(name, 1, 7) = 'unsent/';
