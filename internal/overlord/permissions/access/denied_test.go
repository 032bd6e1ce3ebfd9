package access

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dominion/audit"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/methods"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
)

func opened(t *testing.T) *Control {
	t.Helper()
	co := coretest.Open(t)
	m, err := methods.New(co)
	if err != nil {
		t.Fatal(err)
	}
	return New(co, m)
}

// An operator who leaves at once is on the log all the same.
func TestDenialIsRecordedWithoutItsCaller(t *testing.T) {
	t.Parallel()
	o := opened(t)
	before := o.Storage.LogSize()
	ctx, leave := context.WithCancel(t.Context())
	leave()
	for range 20 { // without the fix each has an even chance
		o.AuditDenied(ctx, caller.Caller{Identity: pki.Identity{Role: pki.Operator, Name: "eve"}}, "operator.add", "mallory", "policy")
	}
	if n := o.Storage.LogSize() - before; n != 20 {
		t.Errorf("%d denials on the log; want 20", n)
	}
}

// Who is denied chooses how much he asks for, and neither fills the disk nor
// stays off the log by it.
func TestDenialOfALargeRequest(t *testing.T) {
	t.Parallel()
	o := opened(t)
	before := o.Storage.LogSize()
	eve := caller.Caller{Identity: pki.Identity{Role: pki.Operator, Name: "eve"}}
	for _, size := range []int{1 << 20, audit.MaxRecord} { // the latter fits into no record
		long := strings.Repeat("x", size)
		o.AuditDenied(t.Context(), eve, "cert.sign", long, "policy")
		o.AuditDenied(t.Context(), eve, "test.ping", "job", "policy, for "+long)
	}
	n := 0
	for row, err := range o.Storage.DB.LogRows(t.Context(), before, o.Storage.LogSize()) {
		if err != nil {
			t.Fatal(err)
		}
		if n++; len(row.Leaf) > 5000 {
			t.Errorf("a record of %d bytes", len(row.Leaf))
		}
	}
	if n != 4 {
		t.Errorf("%d denials on the log; want 4", n)
	}
}

// A policy that disappears does not open everything while the overlord runs.
func TestPolicyThatIsGone(t *testing.T) {
	t.Parallel()
	o := opened(t)
	file := filepath.Join(o.Dir.Path(), statedir.Policy)
	if err := os.WriteFile(file, []byte("[]\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := o.LoadPolicy(); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	if err := o.LoadPolicy(); err == nil || o.Policy().Allow(policy.Subject{Name: "eve"}, "test.ping", "m01") {
		t.Errorf("loadPolicy = %v, and everything is allowed", err)
	}
}
