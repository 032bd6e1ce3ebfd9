package file

import (
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
)

func TestAppendLosesNoLineOfAnotherWriter(t *testing.T) {
	dir := tree(t)
	put(t, dir+"/log", "")
	const script = `while read -r line; do echo "$line"; done >>"$0"`
	writer := exec.CommandContext(t.Context(), "sh", "-c", script, dir+"/log")
	feed, err := writer.StdinPipe()
	must(t, err)
	must(t, writer.Start())

	var want []string
	for i := range 100 {
		theirs := fmt.Sprintf("theirs %d\n", i)
		ours := fmt.Sprintf("ours %d\n", i)
		want = append(want, theirs, ours)
		_, err := io.WriteString(feed, theirs)
		must(t, err)
		args := fmt.Sprintf(`{"path":"$D/log","content":%q,"once":%t}`, ours, i%2 == 0)
		steps(t, dir, step{"append", args, `"changed":true`, ""})
	}
	must(t, feed.Close())
	must(t, writer.Wait())

	log := get(t, dir+"/log")
	for _, line := range want {
		if n := strings.Count(log, line); n != 1 {
			t.Errorf("the log has %q %d times; want once", line, n)
		}
	}
}

func TestAppendKeepsModeAndHardLinks(t *testing.T) {
	dir := tree(t)
	put(t, dir+"/f", "a\n")
	must(t, os.Chmod(dir+"/f", 0o640))
	must(t, os.Link(dir+"/f", dir+"/link"))
	steps(t, dir,
		step{"append", `{"path":"$D/f","content":"x\n","dry_run":true}`, `"no_diff":`, ""},
		step{"append", `{"path":"$D/f","content":"b\n","new_mode":"0600","diff":true}`, `+b\n`, ""},
	)
	info, err := os.Stat(dir + "/f")
	must(t, err)
	if got := get(t, dir+"/link"); got != "a\nb\n" || info.Mode() != fs.FileMode(0o640) {
		t.Errorf("the link has %q, and the file the mode %s; want both lines, and 0640", got, info.Mode())
	}
}

func TestAppendLeavesNoPartOfAFailedWrite(t *testing.T) {
	const size = 1 << 30 // The limit holds for the whole process, so it must be beyond all other files.
	dir := tree(t)
	put(t, dir+"/f", "")
	must(t, os.Truncate(dir+"/f", size))
	var usual syscall.Rlimit
	must(t, syscall.Getrlimit(syscall.RLIMIT_FSIZE, &usual))
	must(t, syscall.Setrlimit(syscall.RLIMIT_FSIZE, &syscall.Rlimit{Cur: size + 2, Max: usual.Max}))
	defer func() { must(t, syscall.Setrlimit(syscall.RLIMIT_FSIZE, &usual)) }()

	steps(t, dir,
		step{"append", `{"path":"$D/f","content":"line\n","exact":true}`, "", "0 of 5 bytes written"},
		step{"stat", `{"path":"$D/f"}`, fmt.Sprintf(`"size":%d`, size), ""},
	)
}
