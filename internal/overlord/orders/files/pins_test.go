package files

import (
	"context"
	"encoding/json"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dominion/blob"
	"dominion/call"
	"dominion/internal/deploy/upgrade"
	"dominion/internal/trust/pki"
	"dominion/internal/work/callargs"
	"dominion/internal/work/job"
	"dominion/internal/work/steps"
)

func upload(t *testing.T, sv *Sender, content string) blob.Digest {
	t.Helper()
	_, err := sv.Blobs.Receive(t.Context(), blob.UploadID{1}, 0, strings.NewReader(content))
	must(t, err)
	must(t, sv.Blobs.For(findSigner(nil)).Commit(blob.UploadID{1}, digestOf(content), int64(len(content))))
	return digestOf(content)
}

// manifestOf returns the manifest of a directory with one file.
func manifestOf(t *testing.T, content string) string {
	t.Helper()
	text, err := (&blob.Manifest{Entries: []blob.Entry{
		{Path: ".", Type: blob.Dir, Mode: 0o755},
		{Path: "f", Type: blob.File, Mode: 0o644, Size: int64(len(content)), Digest: new(digestOf(content))},
	}}).Append(nil)
	must(t, err)
	return string(text)
}

func planOf(t *testing.T, method string, in any) *job.Plan {
	t.Helper()
	args, err := json.Marshal(in)
	must(t, err)
	return &job.Plan{Order: &call.Order{Method: method}, Request: job.Request{Spec: job.Spec{Args: args}}}
}

func beginCopy(t *testing.T, sv *Sender, manifest string) *Copy {
	t.Helper()
	in := callargs.PutIn{Manifest: digestOf(manifest).String(), ManifestSize: int64(len(manifest))}
	return sv.BeginAll(t.Context(), planOf(t, callargs.MethodPut, in)).Copies[0]
}

// readAs reads a file as a machine of the copy does.
func readAs(t *testing.T, c *Copy, d blob.Digest) (string, error) {
	sv := NewSender(c.b.Service, func(call.JobID, pki.Identity) []*Copy { return []*Copy{c} }, nil)
	machine := pki.Identity{Role: pki.Minion, Name: "web1"}
	f, _, err := sv.openFor(t.Context(), machine, d, call.NewJobID(time.Now()).String())
	if err != nil {
		return "", err
	}
	defer f.Close()
	b, err := io.ReadAll(f)
	return string(b), err
}

func TestOnlyOrdersThatNameAFileHaveACopy(t *testing.T) {
	t.Parallel()
	sv, d := newService(t), digestOf("text").String()
	for name, tt := range map[string]struct {
		method string
		in     any
		want   bool
	}{
		"a copy":               {callargs.MethodPut, callargs.PutIn{Manifest: d, ManifestSize: 4}, true},
		"a large script":       {callargs.MethodScript, callargs.ScriptIn{Digest: d, Size: 4}, true},
		"a script in an order": {callargs.MethodScript, callargs.ScriptIn{Digest: d, Content: []byte("text")}, false},
		"another method":       {"test.ping", callargs.PutIn{Manifest: d}, false},
		"no digest":            {callargs.MethodPut, callargs.PutIn{Manifest: "x"}, false},
		"a negative size":      {callargs.MethodPut, callargs.PutIn{Manifest: d, ManifestSize: -1}, false},
		"a huge manifest":      {callargs.MethodPut, callargs.PutIn{Manifest: d, ManifestSize: blob.MaxManifest + 1}, false},
	} {
		c := sv.BeginAll(t.Context(), planOf(t, tt.method, tt.in)).Copies
		if c.End(); (c != nil) != tt.want || len(sv.copies) > 0 {
			t.Errorf("%s: BeginAll = %v, and %d copies are left", name, c, len(sv.copies))
		}
	}
}

func TestFilesStayUntilTheirLastJobEnds(t *testing.T) {
	t.Parallel()
	sv, manifest := newService(t), manifestOf(t, "text")
	d := upload(t, sv, "text")
	upload(t, sv, manifest)
	first, second := beginCopy(t, sv, manifest), beginCopy(t, sv, manifest)
	if got, err := readAs(t, first, d); got != "text" || err != nil {
		t.Fatalf("the file: %q, %v", got, err)
	}
	later := time.Now().Add(time.Hour)
	if first.End(); sv.Blobs.DropUnused(later) != 0 {
		t.Error("the files of an open job can be evicted")
	}
	if second.End(); sv.Blobs.DropUnused(later) != 2 {
		t.Error("files stay pinned after their last job")
	}
}

func TestFilesArePinnedBeforeAMachineAsks(t *testing.T) {
	t.Parallel()
	manifest := manifestOf(t, "text")
	in := map[string]any{"path": "/srv/x", "manifest": digestOf(manifest), "manifest_size": len(manifest)}
	for method, args := range map[string]any{
		callargs.MethodPut:    in,
		upgrade.MethodUpgrade: in,
		steps.Method:          map[string]any{"steps": []any{map[string]any{"call": callargs.MethodPut, "with": in}}},
	} {
		sv := newService(t)
		upload(t, sv, "text")
		upload(t, sv, manifest)
		sv.BeginAll(t.Context(), planOf(t, method, args))
		if n := sv.Blobs.DropUnused(time.Now().Add(time.Hour)); n != 0 {
			t.Errorf("%s: %d files of a waiting order can be evicted", method, n)
		}
	}
}

func TestMachineLearnsWhyAFileIsMissing(t *testing.T) {
	t.Parallel()
	sv, manifest := newService(t), manifestOf(t, "text")
	c := beginCopy(t, sv, manifest)
	_, err := readAs(t, c, digestOf("text"))
	wantCode(t, "the manifest is gone", err, call.NotFound)
	upload(t, sv, manifest)
	_, err = readAs(t, c, digestOf("text"))
	wantCode(t, "the file is gone", err, call.NotFound)
	upload(t, sv, "no manifest\n")
	_, err = readAs(t, beginCopy(t, sv, "no manifest\n"), digestOf("text"))
	wantCode(t, "a broken manifest", err, call.Invalid)
}

func TestRedactionSparesTheFilesOfOpenAndRecentJobs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sv, manifest := newService(t), manifestOf(t, "open")
		if text := sv.DescribeCache(); text != nil {
			t.Errorf("an empty cache is described as %q", text)
		}
		upload(t, sv, "secret")
		upload(t, sv, manifest)
		open := upload(t, sv, "open")
		beginCopy(t, sv, manifest) // No machine has asked for its file yet.
		closed := time.Now()
		time.Sleep(time.Minute)
		upload(t, sv, "secret, and used again")
		time.Sleep(longestOrder + time.Minute)
		recent := upload(t, sv, "recent")

		ctx, leave := context.WithCancel(t.Context())
		if leave(); sv.DropFilesOf(ctx, closed) != 0 {
			t.Error("files are dropped although the manifests may not have been read")
		}
		if n := sv.DropFilesOf(t.Context(), closed); n != 2 || len(sv.DescribeCache()) != 1 {
			t.Errorf("%d files are dropped, and the cache is described as %q; want both secrets", n, sv.DescribeCache())
		}
		for _, d := range []blob.Digest{open, recent} {
			if _, ok := sv.Blobs.For(findSigner(nil)).Has(d); !ok {
				t.Errorf("%s is gone", d)
			}
		}
	})
}
