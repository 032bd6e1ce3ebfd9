package jobview

import (
	"bufio"
	"bytes"
	"cmp"
	"io"
	"strings"
	"testing"

	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/ui"
)

// The results of a and b overtake their live output. That of b never comes.
func TestLiveLinesAreShownOnce(t *testing.T) {
	var out bytes.Buffer
	a := &cli.App{Stdout: bufio.NewWriter(&out), Output: cli.OutText, Getenv: func(string) string { return "" }}
	v := &View{App: a, Bar: new(ui.Progress), Aside: NewLiveWriter(io.Discard, io.Discard, false), Seen: LiveBytes{}}
	v.SetMethod("log.tail")
	err := cmp.Or(
		v.group(&client.Group{Names: []string{"a"}, Status: call.Answered, Output: []byte(`{"lines":1,"text":"shown\n"}`)}),
		v.group(&client.Group{Names: []string{"b"}, Status: call.Answered, Output: []byte(`{"lines":1,"text":"missed\n"}`)}),
		v.output(&client.Output{Machine: "a", Stream: "stdout", Data: []byte("shown\n")}),
		v.show(nil, v.Folder.Groups()), a.Flush())
	if got := out.String(); err != nil || strings.Contains(got, "shown") || !strings.Contains(got, "missed") {
		t.Errorf("the answers are %q, %v; want the line of b alone", got, err)
	}
}
