package event

import "testing"

func TestRewordedTextKeepsItsValues(t *testing.T) {
	for _, tt := range []struct {
		a, b string
		want bool
	}{
		{"the clock has jumped", "the clock changed", true},
		{"web1: /etc/a is no file", `"/etc/a" is not a file (on web1).`, true},
		{"/etc/a is no file", "/etc/b is not a file", false},
		{"it fails on web1", "it failed on web1, web2", false},
		{"it fails on web1, web2, web…", "it failed on web1, web2, web3", true},
		{"it fails on web1, web2, web…", "it failed on web1, web3", false},
	} {
		if IsReworded(tt.a, tt.b) != tt.want || IsReworded(tt.b, tt.a) != tt.want {
			t.Errorf("IsReworded(%q, %q) is not %t in both directions", tt.a, tt.b, tt.want)
		}
	}
}
