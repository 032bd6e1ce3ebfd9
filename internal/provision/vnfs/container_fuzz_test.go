package vnfs_test

import (
	"archive/tar"
	"bytes"
	"errors"
	"testing"

	"dominion/internal/provision/vnfs"
)

func tarOf(t testing.TB, namesAndContents ...string) []byte {
	t.Helper()
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for list := namesAndContents; len(list) > 0; list = list[2:] {
		err := w.WriteHeader(&tar.Header{Name: list[0], Mode: 0o755, Size: int64(len(list[1]))})
		if _, err2 := w.Write([]byte(list[1])); errors.Join(err, err2) != nil {
			t.Fatal(err, err2)
		}
	}
	w.Close()
	return b.Bytes()
}

func FuzzContainer(f *testing.F) {
	layer := string(tarOf(f, "init", "i", "etc/a", "a", "usr/b", "b", "usr/.wh.c", "", "etc/.wh..wh..opq", ""))
	f.Add("manifest.json", `[{"Config":"blobs/x/doc","Layers":["blobs/x/layer","blobs/x/layer"]}]`, `{"rootfs":{"diff_ids":["a","b"]}}`, layer)
	f.Add("index.json", `{"manifests":[{"digest":"x:doc"}]}`, `{"config":{"digest":"x:doc"},"layers":[{"digest":"x:layer"}]}`, layer)
	f.Add("index.json", `{"manifests":[{"digest":"x:doc"}]}`, `{"manifests":[{"digest":"x:doc"}]}`, "")
	f.Fuzz(func(t *testing.T, name, index, doc, layer string) {
		if name != "index.json" {
			name = "manifest.json"
		}
		s, _ := open(t)
		source := tarOf(t, name, index, "blobs/x/doc", doc, "blobs/x/layer", layer)
		c, err := s.Import(t.Context(), "x", vnfs.Import{Source: "-", Stdin: bytes.NewReader(source)})
		if names, _ := s.Names(); (err == nil) != (len(names) == 1) || err == nil && len(c.Scripts) == 0 && c.Size == 0 {
			t.Fatalf("%+v, %v, and the store has %q", c, err, names)
		}
	})
}
