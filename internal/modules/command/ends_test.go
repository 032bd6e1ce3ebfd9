package command

import (
	"encoding/base64"
	"encoding/json"
	"strings"
	"testing"

	"dominion/internal/work/printed"
)

func TestEndOfLongOutputIsKept(t *testing.T) {
	const (
		head  = `head -c 393216 /dev/zero | tr '\0' x; `
		worst = `head -c 500000 /dev/zero | tr '\0' '\377'; head -c 50000 /dev/zero`
	)
	zeros := strings.Repeat("\x00", tailStdout)
	euros := "\n" + strings.Repeat("€\n", 8191) + "ab"
	coded := base64.StdEncoding.EncodeToString([]byte("\xff\xfe"))
	for _, test := range []struct{ name, script, stdout, coded, stderr string }{
		{"short", "echo a; echo b >&2", "", "", ""},
		{"just too long", head + "echo end", "end\n", "", ""},
		{"not UTF-8", head + `printf '\377\376'`, "", coded, ""},
		{"a split character", head + `yes € | head -c 40000; printf ab`, euros, "", ""},
		{"the largest result", worst + "; (" + worst + ") >&2", zeros, "", zeros[:tailStderr]},
	} {
		out, err := runJSON(t, t.Context(), nil, "shell", sh(test.script))
		var r printed.Result
		if err != nil || json.Unmarshal([]byte(out), &r) != nil || len(out) > 1<<20 {
			t.Fatalf("%s: an answer of %d bytes, error %v", test.name, len(out), err)
		}
		if r.StdoutTail != test.stdout || r.StdoutTailBase64 != test.coded || r.StderrTail != test.stderr {
			t.Errorf("%s: the tails are %.20q (%d bytes), %.20q and %.20q; want %.20q (%d bytes), %q and %.20q",
				test.name, r.StdoutTail, len(r.StdoutTail), r.StdoutTailBase64, r.StderrTail,
				test.stdout, len(test.stdout), test.coded, test.stderr)
		}
	}
}
