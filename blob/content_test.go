package blob_test

import (
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dominion/blob"
)

// sizeZero is what stat says about most files in /proc.
type sizeZero struct{ fs.FileInfo }

func (sizeZero) Size() int64 { return 0 }

func TestContentDoesNotWait(t *testing.T) {
	r, w, err := os.Pipe() // it lets a reader wait, as /proc/kmsg does
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	defer w.Close()
	w.WriteString("so far")
	c, err := blob.ContentOf(r, sizeZero{})
	if err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(c); err != nil || string(got) != "so far" || !c.Buffered {
		t.Errorf("content %q, %v, buffered %t", got, err, c.Buffered)
	}
}

func TestContentIsBounded(t *testing.T) {
	f, err := os.Create(filepath.Join(t.TempDir(), "endless"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	f.Truncate(1 << 30)
	if _, err := blob.ContentOf(f, sizeZero{}); err == nil || !strings.Contains(err.Error(), "larger than 64 MiB") {
		t.Errorf("ContentOf = %v", err)
	}
}
