package access

import (
	"testing"
	"time"

	"dominion/internal/machine/label"
	"dominion/internal/store"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
)

func TestTokenIsJudgedByThePolicyInForce(t *testing.T) {
	t.Parallel()
	h := newHost(t)
	h.writePolicy(`
- {operators: alice, methods: token.create, targets: "*"}
- {teams: ops, methods: "@admin", targets: "*"}
- {operators: carol, methods: token.create, targets: "*", when: 'now < timestamp("2020-01-01T00:00:00Z")'}`)
	must(t, h.restart())

	early := time.Date(2019, 1, 1, 0, 0, 0, 0, time.UTC)
	for id, tt := range map[string]struct {
		token enrol.Token
		lost  string
	}{
		"kept":      {token: enrol.Token{CreatedBy: "operator/alice"}},
		"root":      {token: enrol.Token{CreatedBy: "local/root"}},
		"node":      {token: enrol.Token{CreatedBy: "node/n1"}},
		"team":      {token: enrol.Token{CreatedBy: "operator/sso.erin", Teams: []string{"ops"}, Role: pki.Operator}},
		"in time":   {token: enrol.Token{CreatedBy: "operator/carol", Created: early}},
		"too late":  {enrol.Token{CreatedBy: "operator/carol", Created: time.Now()}, "carol no longer has the right token.create"},
		"no line":   {enrol.Token{CreatedBy: "operator/bob"}, "bob no longer has the right token.create"},
		"labels":    {enrol.Token{CreatedBy: "operator/alice", Labels: label.Set{"a": "b"}}, "alice no longer has the right groups.set"},
		"operator":  {enrol.Token{CreatedBy: "operator/alice", Role: pki.Operator}, "alice no longer has the right operator.add"},
		"site":      {enrol.Token{CreatedBy: "operator/alice", Role: pki.Overlord}, "alice no longer has the right overlord.add"},
		"lost team": {enrol.Token{CreatedBy: "operator/sso.dan", Teams: []string{"dev"}}, "sso.dan no longer has the right token.create"},
	} {
		tt.token.ID = id
		copy(tt.token.Hash[:], id)
		must(t, h.Storage.DB.Update(t.Context(), func(tx *store.Tx) error { return tx.PutToken(t.Context(), tt.token) }))
		stored, err := h.Storage.DB.Token(t.Context(), id)
		must(t, err)
		if lost, err := h.JudgeToken(t.Context(), &h.Storage.DB.Reader, stored); lost != tt.lost || err != nil {
			t.Errorf("%s: JudgeToken = %q, %v; want %q", id, lost, err, tt.lost)
		}
	}
}
