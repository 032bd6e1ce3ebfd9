package hook

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"dominion/internal/sys/process"
)

// Problems describes the programs that look like hooks of these points, and would not run.
func (r *Runner) Problems(points ...string) (out []string) {
	checkAbove := sync.OnceValue(func() error {
		_, err := r.safe(r.dir)
		return err
	})
	checkPoint := func(dir string) (there bool, _ error) {
		if _, err := os.Lstat(dir); errors.Is(err, fs.ErrNotExist) { // All missing points have the same answer.
			return false, checkAbove()
		}
		return r.safe(dir)
	}

	for _, point := range points {
		dir := filepath.Join(r.dir, point)
		if there, err := checkPoint(dir); err != nil {
			out = append(out, "hooks cannot run: "+err.Error())
			continue
		} else if !there {
			continue
		}
		entries, _ := os.ReadDir(dir) // Run reports a directory that cannot be read.
		for _, e := range entries {
			if why := problemOf(filepath.Join(dir, e.Name())); why != "" {
				out = append(out, why)
			}
		}
	}
	strays, _ := r.Strays(points...) // The loop has reported a directory that is not usable.
	for _, name := range strays {
		out = append(out, filepath.Join(r.dir, name)+" never runs; move it into the directory of a hook point")
	}
	return slices.Compact(out)
}

func problemOf(file string) string {
	if !Counts(filepath.Base(file)) {
		return ""
	}
	if !runs(file) {
		if isScript(file) {
			return file + " never runs; make it executable, or end its name with ~ to switch it off"
		}
		return ""
	}
	real, err := filepath.EvalSymlinks(file)
	if err == nil {
		_, err = process.SafeFile(real)
	}
	if err != nil {
		return fmt.Sprintf("%s cannot run: %v", file, err)
	}
	return ""
}

// isScript tells a program from the notes and data that may lie beside it.
func isScript(file string) bool {
	if info, err := os.Stat(file); err != nil || !info.Mode().IsRegular() {
		return false
	}
	f, err := os.Open(file)
	if err != nil {
		return false
	}
	defer f.Close()
	var head [2]byte
	_, err = io.ReadFull(f, head[:])
	return err == nil && string(head[:]) == "#!"
}
