package vnfs_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"dominion/internal/provision/vnfs"
)

const fetchesImage = "nodescripts/init/10-vnfs=echo getfile vnfs/$VNFS/vnfs.img"

func TestPerceusCapsuleGetsItsImageOrIsRefused(t *testing.T) {
	const gzip, root = "\x1f\x8b", "rootfs/etc,rootfs/usr,rootfs/init=x"
	for name, c := range map[string]struct{ files, wantImage, wantError string }{
		"empty":             {files: "vnfs.img=," + root, wantImage: gzip},
		"missing":           {files: fetchesImage + "," + root, wantImage: gzip},
		"complete":          {files: fetchesImage + ",vnfs.img=own," + root, wantImage: "own"},
		"empty, no root":    {files: "vnfs.img=,rootfs", wantError: "import the root file system"},
		"missing, no root":  {files: fetchesImage, wantError: "import the root file system"},
		"it needs no image": {files: "nodescripts/init/10-nfs=echo mount"},
	} {
		s, dir := open(t)
		_, err := s.Import(t.Context(), "a", vnfs.Import{Source: tree(t, t.TempDir(), strings.Split(c.files, ",")...)})
		if (err != nil) != (c.wantError != "") || !strings.Contains(fmt.Sprint(err), c.wantError) {
			t.Errorf("%s: Import = %v; want %q", name, err, c.wantError)
		} else if c.wantImage != "" && !strings.HasPrefix(read(t, dir, "vnfs/a/vnfs.img"), c.wantImage) {
			t.Errorf("%s: vnfs.img does not begin with %q", name, c.wantImage)
		}
	}
}

func TestExportedPerceusCapsuleKeepsItsImageOrWarns(t *testing.T) {
	for image, wantWarning := range map[string]bool{"": false, "own": true} {
		s, dir := open(t)
		source := tree(t, t.TempDir(), fetchesImage, "vnfs.img="+image, "rootfs/etc", "rootfs/usr", "rootfs/tmp",
			"rootfs/init=x")
		sh(t, source, "chmod 1777 rootfs/tmp")
		var notes string
		note := func(format string, args ...any) { notes += fmt.Sprintf(format, args...) }
		if _, err := s.Import(t.Context(), "a", vnfs.Import{Source: source, Note: note}); err != nil {
			t.Fatal(err)
		}
		var exported bytes.Buffer
		if err := s.ExportPerceus(t.Context(), "a", &exported); err != nil {
			t.Fatal(err)
		}
		if _, err := s.Import(t.Context(), "b", vnfs.Import{Source: "-", Stdin: &exported, Note: note}); err != nil {
			t.Fatal(err)
		}

		isSame := read(t, dir, "vnfs/a/vnfs.img") == read(t, dir, "vnfs/b/vnfs.img")
		hasWarning := strings.Contains(notes, "lost its file owners")
		if hasWarning != wantWarning || isSame == wantWarning {
			t.Errorf("with the image %q, the copy has the same one: %t; the notes are %q", image, isSame, notes)
		}
	}
}
