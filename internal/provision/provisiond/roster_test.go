package provisiond

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestRosterReachesTheMinionsConfiguration(t *testing.T) {
	digest := "sha256:" + strings.Repeat("a", 64)
	answer := func(roster string) []byte {
		return fmt.Appendf(nil, `{"token":"ab","pin":%q,"overlords":["x:1"],"name":"n1","roster":%q}`, digest, roster)
	}
	if _, err := parseJoin(answer("a; b")); err == nil {
		t.Error("parseJoin accepts a roster that a shell would run")
	}
	for _, roster := range []string{digest, ""} {
		j, err := parseJoin(answer(roster))
		if err != nil {
			t.Fatal(err)
		}
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, "join"), joinFile(j), 0o600); err != nil {
			t.Fatal(err)
		}
		node := exec.CommandContext(t.Context(), "sh", "-c", `mkdir "$DESTDIR/usr"
			sh ../../../examples/nodescripts/init/all/60-minion | sh; cat "$DESTDIR/etc/dominion/minion.yaml"`)
		node.Env = append(os.Environ(), "DESTDIR="+dir, "DOMINION_JOIN="+filepath.Join(dir, "join"))
		config, err := node.Output()
		if has := strings.Contains(string(config), "roster: "+roster); err != nil || has != (roster != "") {
			t.Errorf("with the roster %q, minion.yaml is %q, %v", roster, config, err)
		}
	}
}
