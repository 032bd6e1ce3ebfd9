//go:build system

package systemtest_test

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/program"
)

// The log tells where an order came from, in a form that the last release verifies, and can be searched up to a time.
func TestFleetAuditAddressAndUntil(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 1)
	alice := s.login("alice")
	s.root.run("call", "m01", "test.echo", "early").exits(0)
	alice.run("call", "m01", "test.echo", "late").exits(0)
	var list struct {
		Records []struct {
			Time            time.Time
			Detail, Address string
		}
	}
	orders := s.root.run("audit", "list", "--from", "0", "--action", "order", "-o", "json").exits(0)
	noError(t, json.Unmarshal(orders.out.Bytes(), &list))
	r := list.Records
	if len(r) != 2 || r[0].Address != "" || r[1].Address != "127.0.0.1" || r[1].Detail != "test.echo" {
		t.Fatalf("the orders are %+v; want one from the socket, and one from 127.0.0.1", r)
	}
	until := "--until=" + r[1].Time.Format(time.RFC3339Nano)
	for _, tt := range [][]string{
		{"early", "late", "audit", "list", until},
		{"early", "late", "job", "list", until, "--since=1d"},
		{"late", "early", "audit", "list", "--grep", "from 127.0.0.1$"},
	} {
		if out := s.root.run(tt[2:]...).exits(0).prints("text=" + tt[0]).out.String(); strings.Contains(out, "text="+tt[1]) {
			t.Errorf("%q prints the %s order:\n%s", tt[2:], tt[1], out)
		}
	}
	s.root.run("audit", "list", "--follow", until).exits(2).tells("cannot be used together")
	old := *s.root
	old.binary = program.LastRelease(t)
	old.run("audit", "verify", "--fleet").exits(0)
	old.do("audit list --action order -o json").prints(`"address": "127.0.0.1"`)

	// An operator is told that the overlord is down, without the URL of a request.
	s.overlord.stop()
	down := alice.run("minions").exits(1).tells("no overlord answers at")
	if strings.Contains(down.err.String(), "https:") {
		t.Errorf("the message has a URL: %s", down.err)
	}
}
