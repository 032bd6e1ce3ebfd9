//go:build system

package funcd

import (
	"fmt"
	"math/rand/v2"
	"os/exec"
	"strings"
	"testing"
)

// backwards says that a range may end before it begins.
func backwards(p string) bool {
	for i := 1; i+1 < len(p); i++ {
		if p[i] == '-' && p[i-1] > p[i+1] {
			return true
		}
	}
	return false
}

// Python's fnmatch is the oracle.
func TestMatchIsPythons(t *testing.T) {
	python, err := exec.LookPath("python3")
	if err != nil {
		t.Skip("SKIPPED: python3 is not installed")
	}
	r := rand.New(rand.NewPCG(1, 2))
	text := func(letters string, n int) string {
		b := make([]byte, r.IntN(n))
		for i := range b {
			b[i] = letters[r.IntN(len(letters))]
		}
		return string(b)
	}
	var in strings.Builder
	var mine []byte
	for range 20_000 {
		p, s := text("ab.-*?[]!", 9), text("ab.-]!", 7)
		if backwards(p) { // Python makes of [b-a!] any character; we take it for !
			continue
		}
		fmt.Fprintf(&in, "%s\t%s\n", p, s)
		c := byte('0')
		if match(p, s) {
			c = '1'
		}
		mine = append(mine, c)
	}
	cmd := exec.CommandContext(t.Context(), python, "-W", "ignore", "-c", `
import sys, fnmatch
for l in sys.stdin.read().splitlines():
    p, s = l.split("\t")
    sys.stdout.write("01"[fnmatch.fnmatchcase(s, p)])`)
	cmd.Stdin = strings.NewReader(in.String())
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(in.String(), "\n")
	for i := range mine {
		if mine[i] != out[i] {
			t.Fatalf("match(%q) = %c; Python says %c", lines[i], mine[i], out[i])
		}
	}
	long := strings.Repeat("a", 5000)
	if match(strings.Repeat("*a", 2000)+"b", long) {
		t.Error("it matched")
	}
}
