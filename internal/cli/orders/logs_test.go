package orders

import (
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
)

func TestLogsBecomesACallOfTheJournalOrOfAFile(t *testing.T) {
	now := time.Date(2027, 1, 5, 4, 30, 0, 0, time.UTC)
	for _, tt := range []struct {
		flags        logFlags
		source, want string
	}{
		{logFlags{lines: 100}, "", "log.journal lines=100"},
		{logFlags{lines: 5}, "/var/log/a=b", "log.tail path=/var/log/a=b lines=5"},
		{logFlags{since: "today", boot: true}, "nginx", "log.journal lines=100000 unit=nginx boot=true since=4h30m0s"},
		{logFlags{since: "03:00", until: "03:30"}, "", "log.journal lines=100000 since=1h30m0s until=1h0m0s"},
		{logFlags{since: "04:00", until: "05:00"}, "", "log.journal lines=100000 since=30m0s"},
		{logFlags{lines: 100, until: "2h"}, "", "log.journal lines=100 until=2h0m0s"},
		{
			logFlags{since: "now", grep: "oom", priority: "err"},
			"", "log.journal lines=100000 grep=oom priority=err since=1s",
		},
	} {
		words, err := tt.flags.buildCall(new(cobra.Command), tt.source, now)
		if got := strings.Join(words, " "); got != tt.want || err != nil {
			t.Errorf("buildCall(%+v, %q) = %q, %v; want %q", tt.flags, tt.source, got, err, tt.want)
		}
	}
}

func TestSinceKeepsAGivenNumberOfLogLines(t *testing.T) {
	f := logFlags{since: "1h"}
	cmd := new(cobra.Command)
	cmd.Flags().IntVar(&f.lines, "lines", 100, "")
	if err := cmd.Flags().Set("lines", "5"); err != nil {
		t.Fatal(err)
	}
	if words, err := f.buildCall(cmd, "", time.Now()); err != nil || words[1] != "lines=5" {
		t.Errorf("buildCall with --lines 5 = %q, %v; want lines=5", words, err)
	}
}
