//go:build system

package account

import (
	"os/exec"
	"strings"
	"testing"
)

// Hashes are those of openssl, whatever the lengths.
func TestHashPassword(t *testing.T) {
	openssl, err := exec.LookPath("openssl")
	if err != nil {
		t.Skipf("SKIPPED %s: %v", t.Name(), err)
	}
	for _, password := range []string{"x", "Hello world!", "pä ss:wörd", strings.Repeat("a", 64), strings.Repeat("long ", 40)} {
		got, err := HashPassword(password)
		if err != nil {
			t.Fatal(err)
		}
		cmd := exec.Command(openssl, "passwd", "-6", "-salt", strings.Split(got, "$")[2], "-stdin")
		cmd.Stdin = strings.NewReader(password + "\n")
		want, err := cmd.Output()
		if err != nil {
			t.Fatal(err)
		}
		if got != strings.TrimSpace(string(want)) {
			t.Errorf("HashPassword(%q) = %s; want %s", password, got, want)
		}
	}
	for _, password := range []string{"", "a\nb", "a\x00", strings.Repeat("x", 513)} {
		if got, err := HashPassword(password); err == nil {
			t.Errorf("HashPassword(%q) = %s; want a refusal", password, got)
		}
	}
}
