package nextstart

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestUnitNeedsItsProgramAndEnvironment(t *testing.T) {
	for _, c := range []struct{ file, text, want string }{
		{"etc/a.service.d/x.conf", "Nice=5", ""},
		{"etc/a.service.d/x.conf", "EnvironmentFile=/missing", "EnvironmentFile of a.service"},
		{"etc/a.service.d/x.conf", "EnvironmentFile=-/missing\n#ExecStart=/missing", ""},
		{"etc/a.service.d/x.conf", "EnvironmentFile=/etc/%i\nEnvironmentFile=/etc/passwd", ""},
		{"etc/a.service.d/x.conf", "ExecStartPre=/missing\nExecStartPre=\n", ""},
		{"etc/a.service", "ExecStart=/etc/passwd minion", "ExecStart of a.service"},
		{"lib/a.service", "ExecStart=/missing", ""}, // The file in etc hides it.
	} {
		top := t.TempDir()
		for _, f := range [][2]string{{"etc/a.service", "ExecStart=/bin/sh"}, {c.file, c.text}} {
			path := filepath.Join(top, f[0])
			made := os.MkdirAll(filepath.Dir(path), 0o700)
			if err := errors.Join(made, os.WriteFile(path, []byte("[Service]\n"+f[1]), 0o600)); err != nil {
				t.Fatal(err)
			}
		}

		err := unit{name: "a.service", dirs: []string{top + "/lib", top + "/etc"}}.check(t.Context())
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("with %q in %s: %v; want %q", c.text, c.file, err, c.want)
		}
	}
}
