package packaging_test

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

func TestManualPicksTheNewestArchiveAfterAMove(t *testing.T) {
	// The former host's tag sorts last, and its archive was copied last.
	const fetch = `mkdir backups
		touch -t 202701010000 backups/dc-1-55dd9042-20270103T152524Z.tar.gz.age
		touch -t 202701020000 backups/dc-1-55dd9042-20270102T152524Z.tar.gz.age
		touch -t 202701030000 backups/dc-1-d7f3897e-20270103T152420Z.tar.gz.age
		printf '%s\n' `
	const want = "backups/dc-1-55dd9042-20270103T152524Z.tar.gz.age"

	for _, page := range []string{"docs/start/production.md", "docs/operate/backup.md"} {
		text, err := os.ReadFile("../" + page)
		if err != nil {
			t.Fatal(err)
		}
		archive := regexp.MustCompile(`scp -q (.*) backup-key admin@spare:`).FindSubmatch(text)
		if archive == nil {
			t.Fatalf("%s has no line that copies an archive", page)
		}

		shell := exec.CommandContext(t.Context(), "sh", "-c", fetch+string(archive[1]))
		shell.Dir = t.TempDir()
		out, err := shell.CombinedOutput()
		if got := strings.TrimSpace(string(out)); err != nil || got != want {
			t.Errorf("%s: %s = %q, %v; want %s", page, archive[1], got, err, want)
		}
	}
}
