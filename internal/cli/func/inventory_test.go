package funccmd

import "testing"

// A machine says how its methods are called; git would look into a directory .git.
func TestPlace(t *testing.T) {
	for method, want := range map[string]string{
		"rpms.inventory":         "web1/rpms/inventory",
		"iptables.port.drop_to":  "web1/iptables.port/drop_to",
		".git.config":            "",
		"..x":                    "",
		"a/../../etc.passwd":     "",
		"virt..git":              "",
		"inventory":              "",
		"test.in ventory":        "",
		"test.inventory\n.git.x": "",
	} {
		if got, ok := answerFile("web1", method); got != want || ok != (want != "") {
			t.Errorf("place(%q) = %q, %v; want %q", method, got, ok, want)
		}
	}
}
