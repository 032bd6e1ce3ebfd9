//go:build system

package user

import (
	"os"
	"strings"
	"testing"

	"dominion/internal/modules/account/accounttest"
)

// usermod can fail after it has changed the account.
func TestFleetChangedDespiteError(t *testing.T) {
	m := machine{accounttest.Root(t)}
	m.says(t, "add", args{"name": "alice", "home": "/etc/login.defs", "no_home": true}, `"changed":true`)
	m.says(t, "modify", args{"name": "alice", "new_name": "al", "home": "/home/al", "move_home": true},
		`"name":"al","changed":true,"uid":1000}failed: the account was changed, but: usermod: exit 12`)
}

// A cut key that is in the file can be listed and removed. It never stands for the whole key.
func TestFleetCutKey(t *testing.T) {
	root := accounttest.Root(t)
	do := does(t, machine{Machine: root})
	whole, fingerprint := newKey(t, "")
	cut, ssh := whole[:len(whole)-8], root.Root+"/root/.ssh"
	if err := firstErr(os.MkdirAll(ssh, 0o700), os.WriteFile(ssh+"/authorized_keys", []byte(cut+"\n"), 0o600)); err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct{ method, key, want string }{
		{"keys", "", `"problem":"the key data is truncated`},
		{"key_add", cut, "line 1 is not a valid public key"},
		{"key_add", whole, `"keys":1`},
		{"key_remove", cut, `"changed":true`},
		{"key_remove", cut, "line 1 is not a valid public key"},
		{"key_remove", fingerprint[:40], "followed by 43 characters"},
		{"key_remove", "junk " + whole, `"keys":0`},
	} {
		in := args{"name": "root"}
		if test.key != "" {
			in["key"] = test.key
		}
		got, err := do(test.method, in)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, test.want) {
			t.Errorf("%s %q = %s; want %s", test.method, test.key, got, test.want)
		}
	}
}
