package policy

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestAbsentPolicyHasNothingToReport(t *testing.T) {
	t.Parallel()
	var p *Policy
	if p.Digest() != "" || p.Explain(named("ann"), "cert.sign") != "" || p.Unknown(nil, nil) != nil ||
		p.UnknownGroups() != nil || p.SharedActions([]string{"rules"}) != nil ||
		p.Grants([]string{"command.run"}, []string{"web1"}) != nil {
		t.Error("an absent policy has a digest, an explanation, a warning or a grant")
	}
}

func TestUnreadablePolicyDeniesAllAndSaysWhy(t *testing.T) {
	t.Parallel()
	p := DenyAll("the file is damaged")
	if got := p.Explain(named("ann"), "test.ping"); p.Allow(named("ann"), "test.ping", "web1") || got != "; the file is damaged" {
		t.Errorf("it allows a call, or explains %q", got)
	}
}

func TestDigestTellsAnAbsentPolicyFromAnEmptyOne(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "policy.yaml")
	if got, err := DigestOf(path); got != "" || err != nil {
		t.Errorf("without a file, DigestOf = %q, %v", got, err)
	}
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if got, err := DigestOf(path); got == "" || got != parse(t, "").Digest() || err != nil {
		t.Errorf("with an empty file, DigestOf = %q, %v", got, err)
	}
	if _, err := DigestOf(filepath.Join(path, "below")); !errors.Is(err, syscall.ENOTDIR) {
		t.Errorf("below a file, DigestOf = %v; want %v", err, syscall.ENOTDIR)
	}
}
