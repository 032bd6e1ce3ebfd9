// Overlay writes changed copies of files of Go's package time into a folder and prints
// the path of an overlay with which `go build -overlay` makes any program one whose
// clock a test can move: see package clock. The program's own code is not changed.
// Go refuses the overlay if GOROOT is in its module cache; tools/overlay-goroot.sh prints one that is not.
//
//	go build -overlay "$(go run ./internal/testing/fleettest/clock/overlay FOLDER)" ./cmd/dominion
package main

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: overlay FOLDER")
		os.Exit(2)
	}
	path, err := write(os.Args[1])
	if err != nil {
		fmt.Fprintln(os.Stderr, "overlay:", err)
		os.Exit(1)
	}
	fmt.Println(path)
}

// change is a text of package time that stands there so many times, and another in its place.
type change struct {
	old, with string
	times     int
}

func changes() map[string][]change {
	return map[string][]change{
		"time.go": {
			{"subMono(runtimeNano()-startNano, t.ext)", "subMono(runtimeNano()+passed()-startNano, t.ext)", 1},
			{"subMono(t.ext, runtimeNano()-startNano)", "subMono(t.ext, runtimeNano()+passed()-startNano)", 1},
			{"func Now() Time {", "func Now() Time { return moved(unmoved()) }\n\nfunc unmoved() Time {", 1},
		},
		"sleep.go": {
			{"newTimer(when(d), 0, sendTime, c, syncTimer(c))", "newTimer(when(divided(d)), 0, sendTime, c, syncTimer(c))", 1},
			{"w := when(d)", "w := when(divided(d))", 1},
		},
		"tick.go": {
			{"newTimer(when(d), int64(d), sendTime, c, syncTimer(c))", "newTimer(when(divided(d)), int64(divided(d)), sendTime, c, syncTimer(c))", 1},
			{"when(d), int64(d))", "when(divided(d)), int64(divided(d)))", 1},
		},
	}
}

// added is one more file of package time. The file that is named by the environment has
// three numbers, as package clock describes them.
const added = `package time

import (
	"syscall"
	"unsafe"
)

var clock *[3]int64

func init() {
	path, there := syscall.Getenv("DOMINION_TEST_CLOCK")
	if !there {
		return
	}
	fd, err := syscall.Open(path, syscall.O_RDONLY|syscall.O_CLOEXEC, 0)
	if err != nil {
		panic("DOMINION_TEST_CLOCK: " + path + ": " + err.Error())
	}
	b, err := syscall.Mmap(fd, 0, 24, syscall.PROT_READ, syscall.MAP_SHARED)
	if err != nil {
		panic("DOMINION_TEST_CLOCK: " + path + ": " + err.Error())
	}
	_ = syscall.Close(fd)
	clock = (*[3]int64)(unsafe.Pointer(&b[0]))
}

func passed() int64 {
	if clock == nil {
		return 0
	}
	return clock[0]
}

func moved(t Time) Time {
	if clock == nil {
		return t
	}
	t = t.Add(Duration(clock[0]))
	if wrong := clock[1]; wrong != 0 {
		ext := t.ext
		if t = t.Add(Duration(wrong)); t.wall&hasMonotonic != 0 {
			t.ext = ext
		}
	}
	return t
}

func divided(d Duration) Duration {
	if clock == nil || clock[2] <= 1 || d < 5*Minute {
		return d
	}
	return max(d/Duration(clock[2]), 700*Millisecond)
}
`

func write(folder string) (path string, err error) {
	if folder, err = filepath.Abs(folder); err != nil {
		return "", err
	}
	if err := os.MkdirAll(folder, 0o750); err != nil {
		return "", err
	}
	out, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		return "", fmt.Errorf("go env GOROOT: %w", err)
	}
	source := filepath.Join(strings.TrimSpace(string(out)), "src", "time")
	replace := make(map[string]string)
	keep := func(name, text string) error {
		copied := filepath.Join(folder, name)
		replace[filepath.Join(source, name)] = copied
		return os.WriteFile(copied, []byte(text), 0o600)
	}
	for name, list := range changes() {
		b, err := os.ReadFile(filepath.Join(source, name))
		if err != nil {
			return "", err
		}
		text := string(b)
		for _, c := range list {
			if n := strings.Count(text, c.old); n != c.times {
				return "", fmt.Errorf("this Go has %q %d times in %s and not %d; changes() must follow it", c.old, n, name, c.times)
			}
			text = strings.ReplaceAll(text, c.old, c.with)
		}
		if err := keep(name, text); err != nil {
			return "", err
		}
	}
	if err := keep("movedclock.go", added); err != nil {
		return "", err
	}
	b, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	path = filepath.Join(folder, "overlay.json")
	return path, os.WriteFile(path, b, 0o600)
}
