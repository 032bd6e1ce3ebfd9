package assistant

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"strings"
	"testing"

	"dominion/call"
	"dominion/client"
)

const (
	hello = `{"jsonrpc":"2.0","id":1,"method":"initialize","params":{"protocolVersion":"2025-11-25","capabilities":{},` +
		`"clientInfo":{"name":"test","version":"1"}}}` + "\r\n" + `{"jsonrpc":"2.0","method":"notifications/initialized"}` + "\n"
	lastCall = `{"jsonrpc":"2.0","id":"last","method":"tools/call","params":{"name":"machines","arguments":{"target":"*"}}}`
)

func serveInput(t *testing.T, input string) string {
	t.Helper()
	server := &Server{Dial: func(context.Context) (*client.Conn, error) {
		return nil, call.Errorf(call.Unavailable, "no overlord")
	}}
	var out bytes.Buffer
	if err := server.Run(t.Context(), strings.NewReader(input), &out); err != nil {
		t.Errorf("Run = %v", err)
	}
	return out.String()
}

func TestServerOutlastsABadLineAndAnswersBeforeItsInputEnds(t *testing.T) {
	for line, want := range map[string]string{
		"garbage":                  `"id":null,"error":{"code":-32700`,
		`{"id":7,"method":"ping"}`: `"id":7,"error":{"code":-32600`,
		`{"jsonrpc":"2.0","id":{},"method":"ping"}`: `"id":null,"error":{"code":-32600`,
		"[]":                                  `"id":null,"error":{"code":-32600`,
		strings.Repeat(" ", 5<<20) + lastCall: "the limit is 2 MiB",
		" ":                                   "",
	} {
		out := serveInput(t, "\ufeff"+hello+line+"\n"+lastCall)
		if !strings.Contains(out, want) || strings.Count(out, "no overlord") != 1 {
			t.Errorf("after %.40q the server sent %.3000s; want %s, and the last call's answer", line, out, want)
		}
	}
}

func FuzzMessageFilter(f *testing.F) {
	f.Add(hello + "{\"id\":\r[1]}\n" + lastCall)
	f.Fuzz(func(t *testing.T, input string) {
		var refusals bytes.Buffer
		passed, err := io.ReadAll(newMessageFilter(strings.NewReader(input), &refusals))
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(string(passed) + refusals.String()) {
			if !json.Valid([]byte(line)) {
				t.Fatalf("%q is not JSON", line)
			}
		}
	})
}
