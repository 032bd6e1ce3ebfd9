package simtest

import (
	"encoding/base64"
	"encoding/csv"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// writeLong returns a file that does not fit into a result, with all that a format has to escape.
func (s *site) writeLong(name, extra string) (path, content string) {
	var text strings.Builder
	for i := range 40_000 {
		fmt.Fprintf(&text, "%d, \"größe\" \\ € \n\n", i)
	}
	content = text.String() + extra
	return s.write(name, content), content
}

type printedRow struct {
	Machine string
	Result  struct {
		Stdout, Stderr string
		Base64         string `json:"stdout_base64"`
		Cut            int    `json:"stdout_cut"`
	}
}

func TestLongOutputIsWholeInEachFormat(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(1)
		low := s.sub("low")
		low.minion("low-1")
		low.Await(1)
		s.bubble.Settle()
		file, content := s.writeLong("long", "no newline")
		indented := "    " + strings.ReplaceAll(content, "\n\n", "\n\n    ") + "\n"

		for target, heading := range map[string]string{"m01": "m01:", "low-1": "low-1:", "m01,low-1": "low-1,m01 (2):"} {
			if got := s.root.do("run "+target+" -- cat", file).out.String(); got != heading+"\n"+indented {
				t.Errorf("%s: the text has %d bytes, and begins with %.80q", target, len(got), got)
			}
		}

		s.bubble.Pass(time.Millisecond) // Jobs of one millisecond have no order.
		rows := decode[printedRow](s.root.do("run m01,low-1 -o jsonl --", "cat "+file+"; cat "+file+" >&2"))
		document := s.root.do("job results -o json " + s.findNewestJob())
		rows = append(rows, decode[struct{ Results []printedRow }](document)[0].Results...)
		isWhole := func(r printedRow) bool { return r.Result.Stdout == content && r.Result.Stderr == content }
		if n := len(slices.DeleteFunc(rows, func(r printedRow) bool { return !isWhole(r) || r.Result.Cut > 0 })); n != 4 {
			t.Errorf("%d of 4 results in JSON are whole", n)
		}

		table, err := csv.NewReader(strings.NewReader(s.root.do("run low-1 -o csv -- cat", file).out.String())).ReadAll()
		if err != nil || len(table) != 2 || table[1][slices.Index(table[0], "result.stdout")] != content {
			t.Errorf("the table has %d rows and lacks the output; error %v", len(table), err)
		}
	})
}

func TestBinaryOutputFailsOnlyWhereItIsEscaped(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(1)
		file, content := s.writeLong("long", "\xff")
		for _, name := range []string{file, s.write("short", "a\x00b")} {
			s.root.try("run m01 -- cat", name).exits(1).tells("binary", "--raw")
			s.root.do("run m01 -q -- cat", name).silent()
		}
		s.root.do("run m01 -- cat", s.write("meter", "1%\r100%\x1b[0m\n"))

		coded := decode[printedRow](s.root.do("run m01 -o jsonl -- cat", file))[0].Result.Base64
		raw := s.root.do("run m01 --raw -- cat", file).out.String()
		if coded != base64.StdEncoding.EncodeToString([]byte(content)) || raw != content {
			t.Errorf("JSON has %d bytes of base64, and --raw %d bytes; the file has %d", len(coded), len(raw), len(content))
		}
	})
}

func TestOutputThatIsGoneFailsAndLeavesNoNoticeInTheData(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(1)
		file, _ := s.writeLong("long", "the end\n")
		s.root.do("run m01 -- cat", file)
		job := s.findNewestJob()
		kept, _ := filepath.Glob(s.path("*/outputs/*"))
		if len(kept) != 1 {
			t.Fatalf("the machine keeps %q; want one file", kept)
		}
		if info, _ := os.Stat(kept[0]); info.Mode() != 0o600 {
			t.Errorf("the output has the mode %v", info.Mode())
		}

		noError(t, os.WriteFile(kept[0], []byte("other"), 0o600))
		s.root.ends(1, "job results "+job).tells("m01: ", "bytes of stdout are missing").prints("the end").lacks("bytes")
		s.bubble.Pass(time.Hour + time.Minute)
		s.root.ends(1, "job results -o json "+job).tells("for an hour").prints("stdout_cut")
		if _, err := os.Stat(kept[0]); err == nil {
			t.Error("the machine still has the output")
		}
	})
}

func TestLongOutputOutlastsARestartOfTheOverlord(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(1)
		file, content := s.writeLong("long", "")
		s.root.do("run m01 -- cat", file)
		job := s.findNewestJob()

		s.restart()
		if got := decode[printedRow](s.root.do("job results -o jsonl " + job))[0].Result.Stdout; got != content {
			t.Errorf("the output has %d bytes; want %d", len(got), len(content))
		}
	})
}
