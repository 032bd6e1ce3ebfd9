package pgurl_test

import (
	"strings"
	"testing"

	"dominion/internal/store/pgurl"
)

func TestCheckURLRefuses(t *testing.T) {
	t.Parallel()
	for _, parameter := range []string{
		"gssencmode=require", "requiressl=1", "replication=database", "sslcrl=/etc/crl.pem", "sslcrldir=/etc/crl", "requirepeer=postgres",
		"oauth_issuer=x", "scram_client_key=x", "ssl_max_protocol_version=TLSv1.1", "ssl_min_protocol_version=3",
		"hostaddr=db1", "hostaddr=192.0.2.1,192.0.2.2", "host=@postgres", "target_session_attrs=standby", "target_session_attrs=read-only",
		"sslmod=require", "ssl_mode=require", "connect_timout=3", "currentSchema=x", "pgbouncer=true", "connection_limit=1", "pool_max_conns=4",
	} {
		name, _, _ := strings.Cut(parameter, "=")
		if err := pgurl.CheckURL("postgres://dominion@db1/dominion?" +
			parameter); err == nil || !strings.Contains(err.Error(), "database URL: "+name) {
			t.Errorf("CheckURL with %s = %v; want an error that names %s", parameter, err, name)
		}
	}
	for _, place := range []string{
		"postgres://dominion:secret@db1/d?user=a@b", "postgres://dominion:secret/x?a=b@db1/d", "postgres://dominion:12/secret@db1/d",
		"postgres://a@b:secret@db1/d", "postgres://db1/d?user=a@b&password=secret", "postgres://db1/d?sslpassword=secret",
	} {
		if err := pgurl.CheckURL(place); err == nil || !strings.Contains(err.Error(), "contains a password") || strings.Contains(err.Error(), "secret") {
			t.Errorf("CheckURL(%s) = %v; want a refusal without the password", place, err)
		}
	}
}
