package orders

import (
	"strings"
	"testing"

	"dominion/internal/cli/streams"
)

func TestRunArguments(t *testing.T) {
	for _, tt := range []struct {
		name   string
		f      runFlags
		in     string
		method string
		want   string
	}{
		{"plain", runFlags{}, "", "command.run", `{"argv":["echo","<a>"]}`},
		{"shell", runFlags{shell: shellFlag{isOn: true}, process: streams.ProcessFlags{Dir: "/x", User: "u"}}, "", "command.shell", `{"dir":"/x","script":"echo <a>","user":"u"}`},
		{"environment", runFlags{process: streams.ProcessFlags{Env: []string{"A=1=2", "B="}}}, "", "command.run", `{"argv":["echo","<a>"],"env":{"A":"1=2","B":""}}`},
		{"text", runFlags{stdin: "-"}, "hé\n", "command.run", `{"argv":["echo","<a>"],"stdin":"hé\n"}`},
		{"bytes", runFlags{stdin: "-"}, "\xff", "command.run", `{"argv":["echo","<a>"],"stdin":{"base64":"/w=="}}`},
		{"controls", runFlags{stdin: "-"}, "\x00\x01\x02\x03", "command.run", `{"argv":["echo","<a>"],"stdin":{"base64":"AAECAw=="}}`},
	} {
		t.Run(tt.name, func(t *testing.T) {
			method, got, err := tt.f.arguments(t.Context(), strings.NewReader(tt.in), []string{"echo", "<a>"})
			if err != nil || method != tt.method || string(got) != tt.want {
				t.Errorf("arguments = %s %s, %v; want %s %s", method, got, err, tt.method, tt.want)
			}
		})
	}
}
