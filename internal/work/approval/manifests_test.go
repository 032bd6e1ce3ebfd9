package approval

import (
	"crypto/sha256"
	"fmt"
	"io"
	"strings"
	"testing"

	"dominion/blob"
	"dominion/call"
	"dominion/internal/trust/roster"
	"dominion/internal/work/callargs"
)

func TestApproverReadsTheFilesOfEachMachine(t *testing.T) {
	t.Parallel()
	files := make(map[blob.Digest][]byte)
	store := func(content []byte) blob.Digest {
		files[sha256.Sum256(content)] = content
		return sha256.Sum256(content)
	}
	in := callargs.PutIn{Path: "/etc/motd", Manifests: make(map[string]string)}
	for machines, text := range map[string]string{"db1": "good", "web[1,2]": "evil"} {
		entry := blob.Entry{Path: ".", Type: blob.File, Mode: 0o644, Size: 4, Digest: new(store([]byte(text)))}
		manifest, _ := (&blob.Manifest{Entries: []blob.Entry{entry}, Salt: text}).Append(nil)
		in.Manifests[machines] = callargs.FormatManifest(store(manifest), len(manifest))
	}
	args, _ := callargs.Encode(in)

	r := Request{Evidence: roster.Unsigned(roster.Order, "a"), Order: new(call.Order), Method: callargs.MethodPut, Args: args}
	d, err := r.Describe(func(digest blob.Digest, _ int64, to io.Writer) error {
		_, err := to.Write(files[digest])
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	ofDB, ofWeb, _ := strings.Cut(fmt.Sprint(d.Rows), "only for web[1,2]")
	if !strings.Contains(ofDB, "only for db1") || !strings.Contains(ofDB, "[good]") || !strings.Contains(ofWeb, "[evil]") {
		t.Errorf("the approver reads %v", d.Rows)
	}
	if len(d.Files) != len(files) {
		t.Errorf("the request names %d files; want %d", len(d.Files), len(files))
	}
}
