package nodescript

import (
	"bytes"
	_ "embed" // the scripts of our own
	"errors"
	"fmt"
	"io/fs"
	"os"

	"dominion/internal/sys/fileop"
)

var (
	//go:embed init/00-init
	initBegin []byte
	//go:embed init/90-finish
	initFinish []byte
)

// The standard script that begins the state init has these names, in Dominion and in Perceus.
const (
	firstScript        = "00-init"
	perceusFirstScript = "00-init.sh"
)

func isFirstScript(name string) bool { return name == firstScript || name == perceusFirstScript }

// Installed is a built-in script, and what Install did with it.
type Installed struct {
	Path string // relative to nodescripts/
	Did  Did
}

// Did is what Install did with a script.
type Did string

// The outcomes of Install.
const (
	Wrote     Did = "wrote"     // it was missing
	Unchanged Did = "unchanged" // it was up to date
	Replaced  Did = "replaced"  // a different file was there, and replace was set
	Kept      Did = "kept"      // a different file is there
)

// Install writes the built-in scripts init/all/00-init and init/all/90-finish below STATEDIR, which it
// creates if need be. It keeps a different file of the same name unless replace is set. Each file is
// written atomically.
func Install(statedir string, replace bool) ([]Installed, error) {
	if err := os.MkdirAll(statedir, 0o700); err != nil {
		return nil, fmt.Errorf("install node scripts: %w", err)
	}
	t, err := Open(statedir)
	if err != nil {
		return nil, fmt.Errorf("install node scripts: %w", err)
	}
	defer t.Close()
	const folder = scripts + "/init/all"
	if err := t.root.MkdirAll(folder, 0o755); err != nil {
		return nil, fmt.Errorf("install node scripts: %w", err)
	}
	_, lacksOwn := t.root.Lstat(folder + "/" + firstScript)
	if _, err := t.root.Lstat(folder + "/" + perceusFirstScript); err == nil && lacksOwn != nil {
		return nil, fmt.Errorf("init/all has Perceus's %s, so nodes would run two sets of standard scripts; nothing "+
			"was written; to use Dominion's, first remove Perceus's", perceusFirstScript)
	}

	var all []Installed
	for _, s := range []struct {
		name string
		text []byte
	}{{firstScript, initBegin}, {"90-finish", initFinish}} {
		did, err := install(t.root, folder+"/"+s.name, s.text, replace)
		if err != nil {
			return all, fmt.Errorf("install node script %s: %w", s.name, err)
		}
		all = append(all, Installed{"init/all/" + s.name, did})
	}
	return all, nil
}

func install(root *os.Root, path string, text []byte, replace bool) (Did, error) {
	did := Wrote
	info, err := root.Lstat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return "", err
	case info.Mode().IsRegular() && info.Size() == int64(len(text)) && info.Mode().Perm() == 0o755:
		old, err := root.ReadFile(path)
		if err != nil {
			return "", err
		}
		if bytes.Equal(old, text) {
			return Unchanged, nil
		}
		fallthrough
	default:
		if !replace {
			return Kept, nil
		}
		did = Replaced
	}
	if err := (fileop.File{Root: root, Name: path, Mode: 0o755}).Write(text); err != nil {
		return "", err
	}
	return did, nil
}
