package upgrade

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dominion/call"
)

// folder writes files. A content that begins with an architecture gets the header of such a program.
func folder(t *testing.T, files map[string]string) string {
	t.Helper()
	const elf = "\x7fELF\x02\x01\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00\x02\x00"
	dir := t.TempDir()
	for name, content := range files {
		content = strings.NewReplacer("amd64", elf+"\x3e\x00", "arm64", elf+"\xb7\x00").Replace(content)
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(content), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestOwnPrograms(t *testing.T) {
	const lib = "lib/dominion/dominion-linux-"
	for name, c := range map[string]struct {
		files    map[string]string
		want     Programs
		outdated int
	}{
		"Linux":    {map[string]string{"bin/dominion": "amd64 v2", lib + "arm64": "arm64 v2"}, Programs{"amd64": "bin/dominion", "arm64": lib + "arm64"}, 0},
		"macOS":    {map[string]string{"bin/dominion": "Mach-O v2", lib + "amd64": "amd64 v2", lib + "arm64": "arm64 v2"}, Programs{"amd64": lib + "amd64", "arm64": lib + "arm64"}, 0},
		"checkout": {map[string]string{"bin/dominion": "amd64 v2", "bin/linux-arm64/dominion": "arm64 v2"}, Programs{"amd64": "bin/dominion", "arm64": "bin/linux-arm64/dominion"}, 0},
		"outdated": {map[string]string{"bin/dominion": "amd64 v2", lib + "arm64": "arm64 v1"}, Programs{"amd64": "bin/dominion"}, 1},
		"misnamed": {map[string]string{"bin/dominion": "Mach-O v2", lib + "arm64": "amd64 v2"}, Programs{}, 0},
	} {
		dir := folder(t, c.files)
		link := filepath.Join(t.TempDir(), "dominion")
		if err := os.Symlink(filepath.Join(dir, "bin/dominion"), link); err != nil {
			t.Fatal(err)
		}
		got, outdated := OwnPrograms(link, "v2")
		if !maps.EqualFunc(got, c.want, func(path, want string) bool { return strings.HasSuffix(path, "/"+want) }) || len(outdated) != c.outdated {
			t.Errorf("%s: OwnPrograms = %v, %v; want %v and %d outdated", name, got, outdated, c.want, c.outdated)
		}
	}
}

func TestAdd(t *testing.T) {
	t.Chdir(folder(t, map[string]string{
		"pack/bin/dominion": "amd64", "pack/lib/dominion/dominion-linux-arm64": "arm64", "a=b": "arm64", "script": "#!/bin/sh", "none/empty": "",
	}))
	for words, want := range map[string]string{
		"pack":               "amd64 arm64",
		"pack/bin":           "amd64 arm64",
		"a=b":                "arm64",
		"x86_64=script a=b":  "amd64 arm64",
		"script":             "not a Linux program",
		"amd64=a=b":          "is built for arm64",
		"pack a=b":           "already specified as the program for arm64",
		"none":               "contains no Dominion program",
		"amd64=none/empty":   "is not a program file",
		"amd64=/dev/null":    "is not a program file",
		"amd64=none/missing": "no such file",
	} {
		p, got := Programs{}, ""
		for _, word := range strings.Fields(words) {
			if err := p.Add(word); err != nil {
				got = err.Error()
			}
		}
		for _, arch := range []string{"amd64", "arm64"} {
			if p[arch] != "" {
				got += " " + arch
			}
		}
		if !strings.Contains(got, want) {
			t.Errorf("Add(%s) gives %q; want %q", words, got, want)
		}
	}
}

func TestCheckOrder(t *testing.T) {
	now := time.Now()
	last := Outcome{Installed: call.NewJobID(now).String()}
	if last.CheckOrder(call.NewJobID(now.Add(-time.Second))) == nil {
		t.Error("an order from before the last upgrade is accepted")
	}
	if err := errors.Join(last.CheckOrder(call.NewJobID(now.Add(time.Second))), Outcome{}.CheckOrder(call.NewJobID(now))); err != nil {
		t.Error(err)
	}
}

func TestLastWords(t *testing.T) {
	for said, want := range map[string]string{
		"":                  "ended",
		"first\nlast\n\n":   "ended: last",
		"first\nunfinished": "ended: unfinished",
		"first\npanic: broken\n\ngoroutine 1\nmain.main()\n": "ended: panic: broken",
	} {
		var w lastWords
		w.Write([]byte(said))
		if got := w.explain(errors.New("ended")).Error(); got != want {
			t.Errorf("after %q: %q; want %q", said, got, want)
		}
	}
}

// What a foreign file begins with, or a program prints, causes no panic and no long message.
func FuzzProgramBytes(f *testing.F) {
	f.Add([]byte("\x7fELF\x02\x01"))
	f.Add([]byte("panic: " + strings.Repeat("x", 2*maxWords)))
	f.Fuzz(func(t *testing.T, b []byte) {
		architectureOf(b)
		var w lastWords
		w.Write(b)
		if got := w.explain(errors.New("")).Error(); len(got) > maxWords+2 || strings.Contains(got, "\n") {
			t.Errorf("the message is %q", got)
		}
	})
}
