//go:build system

package user

import (
	"encoding/base64"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// realKeys returns the data of a key of each type that sshd takes.
func realKeys(t *testing.T) map[string][]byte {
	t.Helper()
	if _, err := exec.LookPath("ssh-keygen"); err != nil {
		t.Skipf("SKIPPED %s: %v (Debian: openssh-client)", t.Name(), err)
	}
	keys := map[string][]byte{}
	for _, args := range []string{"ed25519", "rsa -b 1024", "ecdsa -b 256", "ecdsa -b 384", "ecdsa -b 521", "dsa"} {
		out, err := exec.Command("sh", "-c", `ssh-keygen -q -N "" -f "$0" -t `+args+` && cat "$0.pub"`, t.TempDir()+"/key").Output()
		if err != nil && args == "dsa" {
			continue // OpenSSH 10 has none
		}
		k, err := parseKey(strings.TrimSpace(string(out)))
		if err != nil {
			t.Fatalf("ssh-keygen -t %s: %q, %v", args, out, err)
		}
		keys[k.kind], _ = base64.StdEncoding.DecodeString(k.blob)
	}
	// ssh-keygen makes these only with a security key.
	for _, plain := range []string{"ssh-ed25519", "ecdsa-sha2-nistp256"} {
		kind, fields := "sk-"+plain+"@openssh.com", splitFields(keys[plain])
		fields[0] = []byte(kind)
		keys[kind] = encodeKey(append(fields, []byte("ssh:"))...)
	}
	keys["rsa-sha2-512"] = keys["ssh-rsa"]
	return keys
}

// ssh-keygen is the oracle for whole keys, and for keys that are cut, extended or damaged.
func TestKeysAgainstSSHKeygen(t *testing.T) {
	var lines []string
	for kind, data := range realKeys(t) {
		add := func(data []byte) { lines = append(lines, kind+" "+base64.StdEncoding.EncodeToString(data)) }
		for n := range len(data) + 1 {
			add(data[:n])
		}
		fields := splitFields(data)
		add(append(encodeKey(fields...), 0))
		add(encodeKey(append(fields, nil)...))
		if kind != "ssh-dss" && !strings.HasPrefix(kind, "sk-") {
			last := len(fields) - 1
			fields[last] = fields[last][:len(fields[last])-2]
			add(encodeKey(fields...))
		}
	}
	file := t.TempDir() + "/keys"
	if err := os.WriteFile(file, []byte(strings.Join(lines, "\n")+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command("ssh-keygen", "-l", "-f", file).Output()
	if err != nil {
		t.Fatal(err)
	}
	taken := 0
	for _, line := range lines {
		if k, err := parseNewKey(line); err == nil {
			if taken++; !strings.Contains(string(out), k.fingerprint()) {
				t.Errorf("ssh-keygen refuses %q", line)
			}
		}
	}
	if want := strings.Count(string(out), "\n"); taken != want || taken < 8 {
		t.Errorf("%d keys were taken; ssh-keygen takes\n%s", taken, out)
	}
}
