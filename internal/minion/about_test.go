package minion

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/internal/minion/identity"
	. "dominion/internal/minion/miniontest"
	"dominion/internal/trust/pki"
)

func TestDescribeWorksBeforeAnOverlordIsConfigured(t *testing.T) {
	t.Parallel()
	c := configIn(t, NewFleet(t))
	a := Must[About](t)(Describe(t.Context(), c))
	if a.Name != "web1" || a.Listen != "" || a.Certs != nil || len(a.Facts) == 0 ||
		!slices.Contains(a.Modules, "test") {
		t.Errorf("Describe = %+v", a)
	}
	if Exists(c.State) {
		t.Error("Describe made the state directory")
	}
}

func TestDescribeShowsCertificatesAndAccessLists(t *testing.T) {
	t.Parallel()
	f := NewFleet(t)
	c := configIn(t, f)
	c.Listen, c.Func = "127.0.0.1:0", Func{Enabled: true, ACLDir: modulesDir(t)}
	file := filepath.Join(c.State, identity.DirCerts.Name, "dc1.crt")
	PutFile(t, file, string(pki.MarshalCerts(f.Chain(t, "web1", f.Alice.Key.Public(), time.Now())...)))
	PutFile(t, filepath.Join(c.State, identity.DirCerts.Name, "README"), "no certificate")
	PutFile(t, filepath.Join(c.Func.ACLDir, "a.acl"), "operator/alice = test.*\n")
	a := Must[About](t)(Describe(t.Context(), c))
	if len(a.Certs) != 1 || a.Certs[0].File != file || !strings.HasPrefix(a.Certs[0].Hash, "web1-") || len(a.ACL) != 1 {
		t.Errorf("certificates %+v and access lists %+v; want one of each", a.Certs, a.ACL)
	}
}

func TestDescribeReportsWhatItCannotRead(t *testing.T) {
	t.Parallel()
	f := NewFleet(t)
	for says, damage := range map[string]func(file string){
		"not a directory": func(file string) { PutFile(t, filepath.Dir(file), "") },
		"is a directory":  func(file string) { PutFolder(t, file) },
		"dc1.crt: ":       func(file string) { PutFile(t, file, "noise") },
		"is larger than":  func(file string) { PutFile(t, file, strings.Repeat("x", 1<<20+1)) },
		"no such file": func(file string) {
			WantNil(t, errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.Symlink("gone", file)))
		},
	} {
		c := configIn(t, f)
		damage(filepath.Join(c.State, identity.DirCerts.Name, "dc1.crt"))
		_, err := Describe(t.Context(), c)
		WantError(t, err, says)
	}
	_, err := Describe(Cancelled(t), configIn(t, f))
	WantError(t, err, "gather facts: "+context.Canceled.Error())
}
