package statedir

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"dominion/internal/trust/pki"
)

func TestOnlyKeysAndAStoreMakeADirectoryUsed(t *testing.T) {
	for name, isUsed := range map[string]bool{
		Policy: false, RootKey: true, RootCert: true, IssuingKey: true, TLSKey: true, TLSCert: true, LogKey: true,
		Store: true,
	} {
		dir, err := pki.OpenDir(filepath.Join(t.TempDir(), "state"))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { dir.Close() })
		if err := errors.Join(dir.Root().MkdirAll("ca", 0o700), dir.Root().WriteFile(name, nil, 0o600)); err != nil {
			t.Fatal(err)
		}

		err = RequireFresh(dir, "join")
		if (err != nil) != isUsed || isUsed && !strings.Contains(err.Error(), "("+name+"); --join") {
			t.Errorf("with %s: %v; want a refusal that names file and flag: %t", name, err, isUsed)
		}
	}
}
