package delegation

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"dominion/internal/sys/fileop"
	"dominion/internal/text/errtext"
	"dominion/internal/text/input"
)

const (
	fileMode = 0o644 // as in Func: names are no secret, and the state directory is private anyway
	// staleAfter is the age at which the temporary file of a Save is removed. No running Save takes that
	// long.
	staleAfter = time.Hour
)

// Load reads a map file with Parse. The file may have any line ends, and may be UTF-16 with a byte-order
// mark. The error wraps fs.ErrNotExist if the file is missing, and ErrMap if it holds no valid map.
func Load(path string) (Map, error) {
	text, err := read(path)
	if err != nil {
		return Map{}, fmt.Errorf("read map: %w", err)
	}
	m, err := parseFile(text)
	if err != nil {
		return Map{}, fmt.Errorf("read map %s: %w%s", path, err, errtext.MapAdvice)
	}
	return m, nil
}

// parseFile is Parse for the bytes of a file that an editor may have saved.
func parseFile(b []byte) (Map, error) {
	if len(b) > MaxFile { // read cut it, and decoding could make it fit
		return Parse(b)
	}
	text, err := input.Text(b)
	if err != nil {
		return Map{}, faultf("%v", err)
	}
	return Parse(text)
}

func read(path string) ([]byte, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0) // opening a FIFO would block
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if info, err := f.Stat(); err != nil {
		return nil, err
	} else if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file; specify the path of the map file", path)
	}
	return io.ReadAll(io.LimitReader(f, MaxFile+1)) // one more, for Parse to refuse
}

// Save writes a map file atomically and durably: it writes a temporary file, syncs it and renames it. It
// replaces a symlink at path instead of following it. It refuses a map of more than MaxNodes places with
// ErrMap, because Load could not read it.
func Save(path string, m Map) error {
	if n := m.Count().Places; n > MaxNodes {
		return fmt.Errorf("write map %s: %w", path, faultf("the map has %d entries (the limit is %d); rebuild it "+
			"without the machines that no longer exist: dominion map build", n, MaxNodes))
	}
	text := m.Append(nil)
	if len(text) > MaxFile {
		return fmt.Errorf("write map %s: %w", path, faultf("the map is too large: %d bytes (the limit is %d)",
			len(text), MaxFile))
	}
	if err := replace(path, text); err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("write map %s: %w; create the directory first", path, err)
		}
		return fmt.Errorf("write map %s: %w", path, err)
	}
	return nil
}

func replace(path string, text []byte) error {
	prefix := "." + filepath.Base(path) + ".new-"
	sweep(filepath.Dir(path), prefix)
	return fileop.Cause(fileop.File{Name: path, Mode: fileMode, DraftPrefix: prefix}.Write(text))
}

// sweep removes the temporary files of killed Saves, on a best-effort basis.
func sweep(dir, prefix string) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return
	}
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), prefix) || !e.Type().IsRegular() {
			continue
		}
		if info, err := e.Info(); err == nil && time.Since(info.ModTime()) > staleAfter {
			_ = os.Remove(filepath.Join(dir, e.Name()))
		}
	}
}
