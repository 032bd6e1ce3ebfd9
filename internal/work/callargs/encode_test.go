package callargs_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"dominion/internal/work/callargs"
)

func TestEncodeRefusesTextThatItWouldChange(t *testing.T) {
	type embedded struct {
		Path *string `json:"path,omitempty"`
	}
	type fields struct {
		embedded
		Skipped string `json:"-"`
		Data    []byte `json:"data"`
	}
	const bad = "caf\xe9"
	for _, tt := range []struct {
		args any
		want string
	}{
		{args: map[string]any{"argv": []string{"rm", bad}}, want: `field "argv": the text is not valid UTF-8`},
		{args: map[string]any{"env": map[string]string{bad: "a"}}, want: `field "env": the text is not valid UTF-8`},
		{args: &fields{embedded: embedded{Path: new(bad)}}, want: `field "path": the text is not valid UTF-8`},
		{args: fields{Skipped: bad, Data: []byte(bad)}, want: `{"data":"Y2Fm6Q=="}`},
		{args: map[string]any{"a": "<é\ufffd", "b": nil, "c": json.RawMessage("1")}, want: "{\"a\":\"<é\ufffd\","},
	} {
		b, err := callargs.Encode(tt.args)
		if got := fmt.Sprint(string(b), err); !strings.Contains(got, tt.want) {
			t.Errorf("Encode(%#v) = %s; want %s", tt.args, got, tt.want)
		}
	}
}
