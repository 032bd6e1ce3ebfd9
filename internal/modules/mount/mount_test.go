package mount

import (
	"strings"
	"testing"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func testMachine(dir string) machine { return machine{fstab: dir + "/fstab"} }

const fstab = "# a comment\nUUID=1-2 / ext4 defaults 0 1\n/dev/sdb1\t/my\\040data xfs\ttofs\nsw none swap sw 0 0\n"

func FuzzReplace(f *testing.F) {
	f.Add([]byte(fstab), "/dev/x y", "/z#")
	f.Fuzz(func(t *testing.T, old []byte, source, path string) {
		if source == "" || path == "" || strings.ContainsAny(source+path, "\x00\n\r") || strings.HasPrefix(source, "#") {
			return
		}
		e := Entry{source, path, "ext4", "defaults", 0, 2}
		got, err := replace(old, e, e.line(), nil)
		if err != nil {
			return
		}
		if again, err := replace(got, e, e.line(), nil); err != nil || string(again) != string(got) {
			t.Fatalf("replace(%q) = %q, %v; want it unchanged", got, again, err)
		}
	})
}
