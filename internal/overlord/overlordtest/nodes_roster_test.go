package overlordtest_test

import (
	"encoding/json"
	"testing"

	"dominion/internal/overlord/overlordtest"
	"dominion/internal/provision/wire"
	rt "dominion/internal/trust/roster/rostertest"
)

func TestNodeJoinsUnderTheRoster(t *testing.T) {
	t.Parallel()
	s := newSite(t, nil)
	v := rt.First(s.Pin, "{operators: '*', methods: '*', targets: '*'}")
	if _, err := s.Conn.ProposeRoster(t.Context(), nil, v); err != nil {
		t.Fatal(err)
	}
	m := s.Metal(overlordtest.MAC1, "", nil)
	m.Boot()
	s.Approve("n0000")
	m.Boot()

	var j wire.Joining
	if err := json.Unmarshal(m.Post("join", wire.Request{}).Body, &j); err != nil || j.Roster != v.Digest {
		t.Errorf("the node gets the roster %q, %v; want %s", j.Roster, err, v.Digest)
	}
}
