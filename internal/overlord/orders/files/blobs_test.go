package files

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"dominion/api/fleetpb"
	"dominion/blob"
	"dominion/call"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/bundle"
	"dominion/internal/wire/session"
	"dominion/internal/wire/session/sessiontest"
)

const cacheSize = 10_000 // bytes

// newService returns the Sender of an open Service, which needs no store.
func newService(t *testing.T) *Sender {
	t.Helper()
	dir, err := pki.OpenDir(filepath.Join(t.TempDir(), "state"))
	must(t, err)
	var cfg settings.Config
	cfg.Blobs.Max, cfg.Blobs.KeepFree = cacheSize, 1
	co := core.New(cfg, dir, slog.New(slog.DiscardHandler))
	co.Life = t.Context()
	sv := New(co, access.New(co, nil))
	must(t, sv.Close()) // A start that fails early closes a Service that was never opened.
	must(t, sv.Open())
	sv.FinishMigration()
	t.Cleanup(func() { co.Background.Wait(); sv.Close(); dir.Close() })
	return NewSender(sv, func(call.JobID, pki.Identity) []*Copy { return nil }, nil)
}

func digestOf(content string) blob.Digest { return sha256.Sum256([]byte(content)) }

// nodeFile is a file of provisioning.
type nodeFile struct {
	io.Reader
	io.Seeker
}

func (nodeFile) Close() error { return nil }

// grantFile lets the peer low read a file that claims to have size bytes.
func grantFile(sv *Sender, f nodeFile, size int64) string {
	sv.openNodeFile = func(context.Context, string, string, blob.Digest) (io.ReadSeekCloser, int64, error) {
		return f, size, nil
	}
	sv.Grant("low", "/vmlinuz", digestOf("kernel"))
	return digestOf("kernel").String()
}

func fileOf(content string) nodeFile {
	r := strings.NewReader(content)
	return nodeFile{r, r}
}

func pull(t *testing.T, s *session.Session, in any) (string, error) {
	t.Helper()
	args, err := json.Marshal(in)
	must(t, err)
	p, err := s.Pull(t.Context(), session.MethodBlob, args, session.BlobStream)
	if err != nil {
		return "", err
	}
	defer p.Close()
	b, err := io.ReadAll(p)
	return string(b), err
}

func TestOnlyTheGrantedSubOverlordReadsANodeFile(t *testing.T) {
	t.Parallel()
	sv := newService(t)
	d := grantFile(sv, fileOf("kernel"), 6)
	_, low := sessiontest.Link(t, "overlord/low", nil, sv.ServeBlob)
	if got, err := pull(t, low, session.BlobArgs{Digest: d, Offset: 2}); got != "rnel" || err != nil {
		t.Errorf("from an offset: %q, %v", got, err)
	}
	for _, tt := range []struct {
		name string
		in   any
		want call.Code
	}{
		{"broken arguments", map[string]any{"digest": d, "offset": "x"}, call.Invalid},
		{"no digest", session.BlobArgs{Digest: "x"}, call.Invalid},
		{"beyond the end", session.BlobArgs{Digest: d, Offset: 7}, call.Invalid},
		{"before the start", session.BlobArgs{Digest: d, Offset: -1}, call.Invalid},
		{"another file", session.BlobArgs{Digest: digestOf("other").String()}, call.Denied},
		{"another file after it", session.BlobArgs{Digest: d, More: []string{digestOf("x").String()}}, call.Denied},
		{"no digest after it", session.BlobArgs{Digest: d, More: []string{"x"}}, call.Invalid},
		{"too many", session.BlobArgs{Digest: d, More: slices.Repeat([]string{d}, bundle.MaxMore+1)}, call.Invalid},
	} {
		_, err := pull(t, low, tt.in)
		wantCode(t, tt.name, err, tt.want)
	}
	for _, peer := range []string{"overlord/other", "minion/low"} {
		_, far := sessiontest.Link(t, peer, nil, sv.ServeBlob)
		_, err := pull(t, far, session.BlobArgs{Digest: d})
		wantCode(t, peer, err, call.Denied)
	}
}

type brokenSeeker struct{}

func (brokenSeeker) Seek(int64, int) (int64, error) { return 0, call.Errorf(call.Failed, "no seeking") }

func TestFileThatBreaksOffIsNotTakenForWhole(t *testing.T) {
	t.Parallel()
	sv := newService(t)
	_, low := sessiontest.Link(t, "overlord/low", nil, sv.ServeBlob)
	for _, tt := range []struct {
		file nodeFile
		code call.Code
		text string
	}{
		{fileOf("ker"), call.Unavailable, "whole file: unexpected EOF"},
		{nodeFile{iotest.ErrReader(call.Errorf(call.Denied, "withdrawn")), fileOf("")}, call.Denied, "withdrawn"},
		{nodeFile{fileOf("kernel"), brokenSeeker{}}, call.Failed, "no seeking"},
	} {
		_, err := pull(t, low, session.BlobArgs{Digest: grantFile(sv, tt.file, 6)})
		if call.CodeOf(err) != tt.code || !strings.Contains(err.Error(), tt.text) {
			t.Errorf("got %v; want %v with %q", err, tt.code, tt.text)
		}
	}
}

func TestSendingEndsWhenThePeerLeaves(t *testing.T) {
	t.Parallel()
	sv, calls := newService(t), make(chan uint64, 1)
	onCall := func(_ *session.Session, id uint64, _ *fleetpb.Call) { calls <- id }
	near, far := sessiontest.Link(t, "overlord/low", nil, onCall)
	go func() {
		if p, err := far.Pull(t.Context(), session.MethodBlob, nil, session.BlobStream); err == nil {
			p.Close()
		}
	}()
	id, file := <-calls, bytes.NewReader(make([]byte, 4*session.MaxWindow))
	stream, err := near.Open(t.Context(), id, session.BlobStream)
	must(t, err)
	wantCode(t, "it closes the stream", sv.send(stream, file, file.Size()), call.Cancelled)
	if file.Len() == 0 {
		t.Error("the file was read to its end")
	}
	near.Close(call.OK, "it leaves")
	granted, _ := json.Marshal(session.BlobArgs{Digest: grantFile(sv, fileOf("kernel"), 6)})
	if err := sv.sendRequested(t.Context(), near, id, granted); call.CodeOf(err) != call.NoSession {
		t.Error("a file was sent without a session")
	}
}

func TestPeerHasItsShareOfTransfers(t *testing.T) {
	t.Parallel()
	sv := newService(t)
	for peer, share := range map[string]int{"minion/web1": maxSendingOne, "overlord/low": maxSendingSub} {
		near, far := sessiontest.Link(t, peer, nil, sv.ServeBlob)
		var leave func()
		for range share {
			var err error
			leave, err = sv.acquireStream(near.Peer())
			must(t, err)
		}
		_, err := pull(t, far, "no arguments")
		wantCode(t, peer+" beyond its share", err, call.Busy)
		leave()
		_, err = pull(t, far, "no arguments")
		wantCode(t, peer+" within its share", err, call.Invalid)
	}
}

func TestGrantsExpireAndAreBounded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sv := &Service{grants: make(map[grantKey]grant)}
		has := func(peer string) bool { _, ok := sv.granted(peer, blob.Digest{}); return ok }
		fill := func() {
			for i := len(sv.grants); i < maxGrants; i++ {
				sv.Grant(fmt.Sprint(i), "/f", blob.Digest{})
			}
		}
		sv.Grant("early", "/f", blob.Digest{})
		time.Sleep(grantLife + time.Second)
		if fill(); has("early") {
			t.Error("a grant outlives its hour")
		}
		if sv.Grant("late", "/f", blob.Digest{}); !has("late") || !has("1") || len(sv.grants) != maxGrants {
			t.Errorf("%d grants; want that only the expired one has made room", len(sv.grants))
		}
		if sv.Grant("last", "/f", blob.Digest{}); !has("last") || len(sv.grants) > maxGrants {
			t.Errorf("%d grants, and the last is %t", len(sv.grants), has("last"))
		}
	})
}

func TestDiskOfUnknownSizeDoesNotLimitTheCache(t *testing.T) {
	t.Parallel()
	if spare := (blobDisk{dir: filepath.Join(t.TempDir(), "missing")}).Spare(); spare < blob.DefaultMax {
		t.Errorf("Spare = %d", spare)
	}
}

func TestSmallCacheWorksOnALargeDiskWithLessThanATenthFree(t *testing.T) {
	t.Parallel()
	const gib = 1 << 30
	for name, tt := range map[string]struct{ keepFree, free, used, want int64 }{
		"a tenth stays free":               {free: 150 * gib, want: 50 * gib},
		"an empty cache gets a start":      {free: 20 * gib, want: smallCache},
		"a small cache gets the rest":      {free: 20 * gib, used: 100 << 20, want: smallCache - 100<<20},
		"a large cache has to shrink":      {free: 20 * gib, used: 2 * gib, want: smallCache - 2*gib},
		"the last gigabyte gives little":   {free: gib + 5, want: leastCache},
		"the store keeps half of the rest": {free: 3 << 20, want: 1 << 20},
		"the setting has no exception":     {keepFree: 21 * gib, free: 20 * gib, want: -gib},
	} {
		if got := (blobDisk{keepFree: tt.keepFree}).computeSpare(tt.free, 1000*gib, tt.used); got != tt.want {
			t.Errorf("%s: %d bytes are spare; want %d", name, got, tt.want)
		}
	}
}
