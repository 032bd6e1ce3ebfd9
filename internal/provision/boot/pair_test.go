package boot

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// pairOf returns files whose version can be read.
func pairOf(t *testing.T, version string) Pair {
	var b bytes.Buffer
	a := newArchive(&b)
	a.file("lib/modules/"+version+"/modules.dep", 0o644, nil)
	return Pair{Version: version, Kernel: []byte(bzImage(version)), Initramfs: zipped(t, b.Bytes())}
}

// versionsIn returns the versions of the kernel and the initramfs in a directory.
func versionsIn(t *testing.T, dir string) string {
	t.Helper()
	p, err := bootDir(dir).read(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return p.Version + "+" + initramfsVersion(bytes.NewReader(p.Initramfs))
}

// plainPair returns a state directory with two plain files in boot/, as administrators and older releases
// leave it.
func plainPair(t *testing.T, more tree) string {
	old := pairOf(t, "1")
	return string(tree{"boot/kernel": string(old.Kernel), "boot/initramfs": string(old.Initramfs), "boot/memtest": "x"}.with(more).write(t, ""))
}

func TestInstallReplacesBoth(t *testing.T) {
	statedir := plainPair(t, tree{"boot/pairs/interrupted/kernel": "half"})
	dir := filepath.Join(statedir, "boot")
	for n := 2; n <= 4; n++ {
		if n == 4 { // an administrator moves a file there
			if err := replaceFile(filepath.Join(dir, "kernel"), pairOf(t, "3").Kernel); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := pairOf(t, fmt.Sprint(n)).Install(t.Context(), statedir, ""); err != nil {
			t.Fatal(err)
		}
		pairs, _ := os.ReadDir(filepath.Join(dir, "pairs"))
		got := fmt.Sprint(versionsIn(t, dir), " ", versionsIn(t, filepath.Join(dir, "previous")), " ", len(pairs))
		if want := fmt.Sprintf("%d+%[1]d %d+%[2]d 2", n, n-1); got != want {
			t.Errorf("current, previous and number of pairs are %s; want %s", got, want)
		}
	}
	if _, err := os.Stat(filepath.Join(dir, "memtest")); err != nil {
		t.Error(err)
	}
}

// stepContext lets a function decide each time whether the context has ended.
type stepContext struct {
	context.Context //nolint:containedctx // it is a context
	step            func() error
}

func (c stepContext) Err() error  { return c.step() }
func (stepContext) Value(any) any { return nil }

func TestInterruptedInstallChangesNothing(t *testing.T) {
	for steps := 0; ; steps++ {
		statedir, left := plainPair(t, nil), steps
		dir, copied := filepath.Join(statedir, "boot"), filepath.Join(statedir, "copy")
		_, err := pairOf(t, "2").Install(stepContext{t.Context(), func() error {
			if left--; left < 0 {
				return context.Canceled
			}
			return nil
		}}, statedir, copied)
		_, copyErr := os.Stat(copied)
		if got, want := versionsIn(t, dir), map[bool]string{true: "2+2", false: "1+1"}[err == nil]; got != want || (copyErr == nil) != (err == nil) {
			t.Fatalf("after %d steps and %v the files are %s, and the copy gives %v; want %s", steps, err, got, copyErr, want)
		}
		if err == nil && steps == 0 {
			t.Fatal("nothing interrupts it")
		}
		if err == nil {
			return
		}
	}
}

func TestFailedInstallChangesNothing(t *testing.T) {
	for name, tt := range map[string]struct {
		files tree
		copy  string
	}{
		"no room for pairs":       {files: tree{"boot/pairs": "a file"}},
		"previous is a directory": {files: tree{"boot/previous/x": "x"}},
		"the copy has no place":   {copy: "/nosuch/kernel"},
	} {
		statedir := plainPair(t, tt.files)
		if _, err := pairOf(t, "2").Install(t.Context(), statedir, tt.copy); err == nil || versionsIn(t, filepath.Join(statedir, "boot")) != "1+1" {
			t.Errorf("%s: %v, or the files have changed", name, err)
		}
	}
}

func TestConcurrentInstalls(t *testing.T) {
	statedir := plainPair(t, nil)
	var wg sync.WaitGroup
	for n := range 4 {
		p := pairOf(t, fmt.Sprint(n+2))
		wg.Go(func() {
			if _, err := p.Install(t.Context(), statedir, ""); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	if kernel, initramfs, _ := strings.Cut(versionsIn(t, filepath.Join(statedir, "boot")), "+"); kernel != initramfs || kernel < "2" {
		t.Errorf("the kernel is %q and the initramfs %q", kernel, initramfs)
	}
}

// A capsule with one file of its own still boots after the shared pair changes.
func TestInstallCompletesCapsules(t *testing.T) {
	statedir := plainPair(t, tree{
		"vnfs/k/kernel": bzImage("1"), "vnfs/i/initramfs": string(pairOf(t, "1").Initramfs),
		"vnfs/new/kernel": bzImage("2"), "vnfs/other/kernel": bzImage("9"), "vnfs/none/rootfs.tar": "x",
	})
	notes, err := pairOf(t, "2").Install(t.Context(), statedir, "")
	if err != nil || len(notes) != 3 || !strings.Contains(notes[2], "capsule other has its own kernel of version 9, which does not match") {
		t.Errorf("%v, notes %q", err, notes)
	}
	for capsule, want := range map[string]string{"k": "1+1", "i": "1+1", "new": "2+", "other": "9+", "none": "+"} {
		if got := versionsIn(t, filepath.Join(statedir, "vnfs", capsule)); got != want {
			t.Errorf("capsule %s has %s; want %s", capsule, got, want)
		}
	}
}

func TestWriteFiles(t *testing.T) {
	dir := filepath.Join(plainPair(t, nil), "boot")
	kernel, initramfs, p := filepath.Join(dir, "kernel"), filepath.Join(dir, "initramfs"), pairOf(t, "2")
	for _, names := range [][2]string{{initramfs, "/nosuch/kernel"}, {"/nosuch/initramfs", kernel}, {dir, kernel}, {initramfs, dir}, {kernel, kernel}} {
		_, err := p.WriteFiles(t.Context(), names[0], names[1])
		if entries, _ := os.ReadDir(dir); err == nil || versionsIn(t, dir) != "1+1" || len(entries) != 3 {
			t.Errorf("%v: %v, and the directory has %s in %v", names, err, versionsIn(t, dir), entries)
		}
	}
	if notes, err := p.WriteFiles(t.Context(), initramfs, ""); err != nil || len(notes) != 1 {
		t.Errorf("an initramfs beside another kernel: %v, notes %q", err, notes)
	}
	if _, err := pairOf(t, "3").WriteFiles(t.Context(), initramfs, kernel); err != nil || versionsIn(t, dir) != "3+3" {
		t.Errorf("%v, and the directory has %s", err, versionsIn(t, dir))
	}
}
