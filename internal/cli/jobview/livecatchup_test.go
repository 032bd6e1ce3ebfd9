package jobview

import (
	"bytes"
	"cmp"
	"strings"
	"testing"

	"dominion/client"
	"dominion/internal/front/ui"
)

func TestResultCompletesLiveOutput(t *testing.T) {
	const long = `{"stdout":"one\nt","stdout_cut":100,"stdout_tail":"ken\nend"}`
	for _, test := range []struct{ name, result, live, want, folded string }{
		{"all was shown", `{"stdout":"one\n"}`, "one\n", "one", "one"},
		{"the tail joins", `{"stdout":"one\nt","stdout_cut":3,"stdout_tail":"wo\n"}`, "on", "one|two", "one|two"},
		{"a gap", long, "one\n", "one|t|[97 bytes left out]|end", "one|t|(97 more bytes of output were not kept)|end"},
		{
			"no tail", `{"stdout":"one\n","stdout_cut":9}`, "one\n",
			"one|[9 bytes left out]", "one|(9 more bytes of output were not kept)",
		},
		{"a false tail", `{"stdout":"one\n","stdout_tail":"too long"}`, "", "one", "one"},
		{"stderr", `{"stderr_cut":2,"stderr_tail_base64":"/wo="}`, "", `\xff`, `stderr: \xff`},
	} {
		var out bytes.Buffer
		l := NewLiveWriter(&out, &out, false)
		l.expect(&client.Group{Names: []string{"a"}, Output: []byte(test.result)})
		err := cmp.Or(l.write("a", "stdout", []byte(test.live), 0), l.end())
		if want := "a: " + strings.ReplaceAll(test.want, "|", "\na: ") + "\n"; err != nil || out.String() != want {
			t.Errorf("%s: live output is %q, %v; want %q", test.name, &out, err, want)
		}
		if got := strings.Join(ui.RunLines([]byte(test.result)), "|"); got != test.folded {
			t.Errorf("%s: folded output is %q; want %q", test.name, got, test.folded)
		}
	}
}
