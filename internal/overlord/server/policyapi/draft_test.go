package policyapi

import (
	"strings"
	"testing"

	"dominion/api/apipb"
	"dominion/call"
)

func TestDraftNeedsBothRightsAndIsBounded(t *testing.T) {
	s := newSite(t, lines+`- {operators: lead, methods: overlord.policy, targets: "*"}`)
	const line = "- {operators: '*', methods: '*', targets: 'db*'}\n"
	previews := NewPolicyPreview(s.API)
	for _, tt := range []struct {
		by, target, draft string
		want              call.Code
	}{
		{"admin", "db1", line, call.OK},
		{"ann", "db1", line, call.Denied},
		{"lead", "db1", line, call.Denied},
		{"admin", "db[1-20000]", strings.Repeat(line, 1000), call.TooMany},
		{"admin", "db1", strings.Repeat("#", 1<<20+1), call.Invalid},
	} {
		check := &apipb.CheckPolicyRequest{Target: tt.target, Method: "test.ping"}
		resp, err := previews.PreviewPolicy(s.as(tt.by),
			&apipb.PreviewPolicyRequest{Check: check, Draft: []byte(tt.draft)})
		if call.CodeOf(err) != tt.want || err == nil && !resp.Verdicts[0].Allowed {
			t.Errorf("%s on %s: %v, %v; want %v", tt.by, tt.target, resp, err, tt.want)
		}
	}
}
