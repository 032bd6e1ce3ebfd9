package cli

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestShortHelpFitsHoweverLongTheTextsAre(t *testing.T) {
	long := strings.Repeat("word ", 60)
	for _, size := range []int{1, 8, 20, 60, 500} {
		examples := strings.Repeat("  # "+long+"\n  big\n", size)
		cmd := &cobra.Command{Use: "big " + long, Short: "Be big", Example: examples}
		for i := range size {
			cmd.Flags().Bool(fmt.Sprint("flag-", i), false, long)
		}

		p := &helpPage{width: maxHelpWidth}
		p.writeShortHelp(cmd)
		help := p.String()
		if strings.Count(help, "\n") > 40 || regexp.MustCompile(`.{81}`).MatchString(help) {
			t.Errorf("the help for %d flags does not fit 40 lines of 80 columns:\n%s", size, help)
		}
		if n := strings.Count(help, "--flag-"); n != min(size, shortHelpFlags) {
			t.Errorf("the help for %d flags has %d of them:\n%s", size, n, help)
		}
	}
}

func TestShortHelpKeepsTheFirstClauseAndTheDefault(t *testing.T) {
	for text, want := range map[string]string{
		"wait; more":                     "wait",
		"wait. More (default 5m)":        "wait (default 5m)",
		"use DIR (or X; default /); end": "use DIR (or X; default /)",
		"read a.yaml (or X; default /)":  "read a.yaml (or X; default /)",
	} {
		p := &helpPage{width: shortHelpWidth}
		p.writeShortFlags([]helpRow{{name: "--a", text: text}}, 1)
		if !strings.HasSuffix(p.String(), "--a  "+want+"\n") {
			t.Errorf("%q becomes %q; want %q", text, p.String(), want)
		}
	}
}
