//go:build system

package vnfs_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"dominion/internal/provision/vnfs"
)

// What is exported is imported again, and by hand packed tars, too.
func TestExport(t *testing.T) {
	s, dir := open(t)
	source := tree(t, t.TempDir(), "kernel=k", "nodescripts/init/10-x=y", "doc->kernel")
	sh(t, chroot(t, addInit), `tar -czf "$1/rootfs.tar.gz" .`, source)
	if _, err := s.Import(t.Context(), "a", vnfs.Import{Source: source}); err != nil {
		t.Fatal(err)
	}
	for i, c := range []vnfs.Compression{vnfs.Zstd, vnfs.Gzip, vnfs.Plain} {
		var b bytes.Buffer
		if err := s.Export(t.Context(), "a", &b, c); err != nil {
			t.Fatal(err)
		}
		file, name := filepath.Join(t.TempDir(), "a.tar"), fmt.Sprintf("b%d", i)
		if err := os.WriteFile(file, b.Bytes(), 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := s.Import(t.Context(), name, vnfs.Import{Source: file})
		if err != nil {
			t.Fatal(err)
		}
		if got.Image != "vnfs/"+name+"/rootfs.tar.gz" || read(t, dir, got.Kernel) != "k" || read(t, dir, "vnfs", name, "doc") != "k" || len(got.Scripts) != 1 {
			t.Errorf("%+v", got)
		}
	}
	for name, how := range map[string]string{"bz": "-cjf", "gz": "-czf", "none": "-cf"} {
		file := filepath.Join(t.TempDir(), name)
		if out, err := exec.Command("tar", how, file, "-C", source, ".").CombinedOutput(); err != nil {
			if name == "bz" {
				t.Skipf("SKIPPED no bzip2: %s", out)
			}
			t.Fatalf("%v: %s", err, out)
		}
		if _, err := s.Import(t.Context(), name, vnfs.Import{Source: file}); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := s.Export(t.Context(), "nosuch", new(bytes.Buffer), vnfs.Plain); !errors.Is(err, vnfs.ErrNone) {
		t.Errorf("export of none: %v", err)
	}
}
