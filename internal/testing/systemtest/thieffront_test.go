//go:build system

package systemtest_test

import (
	"bytes"
	"crypto/tls"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"dominion/api/apipb"
	"dominion/internal/trust/roster"
	rt "dominion/internal/trust/roster/rostertest"
)

// lieTo returns the flags that lead a person to a server with the overlord's key. It hides the roster, and replaces a
// text in the real overlord's answers by another of the same length.
func (s *site) lieTo(u *user, old, lie string) string {
	conn := u.dial()
	key, cert, _ := conn.Signer()
	transport := &http.Transport{TLSClientConfig: &tls.Config{
		InsecureSkipVerify: true, Certificates: []tls.Certificate{{Certificate: [][]byte{cert}, PrivateKey: key}},
	}}
	front := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.URL.Scheme, r.URL.Host = "https", s.address
		r.Header.Del("Accept-Encoding") // A long answer would be compressed.
		resp, err := transport.RoundTrip(r)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadGateway)
			return
		}
		defer resp.Body.Close()
		body, _ := io.ReadAll(resp.Body)
		w.Header().Set("Content-Type", resp.Header.Get("Content-Type"))
		w.Header().Set(apipb.LevelHeader, resp.Header.Get(apipb.LevelHeader))
		w.WriteHeader(resp.StatusCode)
		w.Write(bytes.ReplaceAll(body, []byte(old), []byte(lie)))
	}))
	chain := [][]byte{s.certs("tls.crt")[0].Raw, s.certs("ca/root.crt")[0].Raw}
	front.TLS = &tls.Config{Certificates: []tls.Certificate{{Certificate: chain, PrivateKey: s.key("tls.key")}}}
	front.StartTLS()
	s.t.Cleanup(front.Close)
	return " --context " + conn.ContextName() + " --overlord " + front.Listener.Addr().String()
}

func TestFleetThiefCannotMisleadThoseWhoSign(t *testing.T) {
	t.Parallel()
	s := newRosterSite(t, guardedLines)
	try := func(u *user, line, old, lie string) *command {
		return u.run(strings.Fields(line + s.lieTo(u, old, lie))...)
	}
	// A bare word would fill another field, as it does for an operator who knows no roster.
	try(s.login("dave"), "modules file.write", `"name":"path"`, `"name":"evil"`).exits(0).prints("evil")
	c := try(s.bob, "call db1 file.write --async "+s.dir+"/b text", `"name":"path"`, `"name":"evil"`).exits(0)
	s.alice.do("approve --show " + c.awaitRequest()).prints(`path      "` + s.dir)

	s.root.do("group set db db1,web1")
	s.root.do("group set other db1,web1")
	s.bob.run("call", "@db", "test.ping").exits(1).tells("matches web1, but the roster's groups disagree")
	s.bob.do("call @other test.ping").tells("signing for db1,web1")

	id := s.alice.do("copy --async --comment truth " + s.write("a", "harmful") + " web1:" + s.dir + "/shadow").
		awaitRequest()
	for _, lie := range [][2]string{{"shadow", "shells"}, {"web1", "web2"}, {"truth", "false"}, {"harmful", "helpful"}} {
		try(s.bob, "approve --yes "+id, lie[0], lie[1]).tells("not match the signature")
	}
	try(s.bob, "approve --yes "+id, "copy.put", "copy.get").exits(2).tells("does not verify")
	s.bob.do("approve --show " + id).lacks("approved by")

	draft := s.publish(rt.Seal(rt.Next(s.version, "quorum", "1").Text, "alice"))
	s.bob.run("roster", "sign", "--yes", roster.DigestOf(nil)).exits(1).tells("the current draft does not have the " +
		"digest")
	try(s.bob, "roster sign --yes "+draft.Digest, "quorum: 1", "quorum: 2").exits(1).tells("may be compromised")

	// He enrols a machine of his own under a name that the keeper knows.
	safe := s.loginPerson("safe")
	safe.do("run -t db1 -- true")
	s.agents["db1"].stop()
	s.root.do("minions remove db1")
	s.shell("rm -r db1")
	_, token := s.token("token", "--name", "db1", "--replace")
	s.minion("db1", "--token-file", token)
	s.await(2)
	safe.run("run", "-t", "db1", "--", "true").tells("impersonating the machine")
}
