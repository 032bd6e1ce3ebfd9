package blob_test

import (
	"crypto/sha256"
	"errors"
	"io"
	"io/fs"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dominion/blob"
	"dominion/call"
)

func TestFollowerReadsAnUploadAsItArrives(t *testing.T) {
	const first, rest = "the first part", "\x00\x00 and the rest"
	const size = int64(len(first + rest))
	id, digest := blob.UploadID{1}, blob.Digest(sha256.Sum256([]byte(first+rest)))
	for name, c := range map[string]struct {
		then func(*testing.T, *blob.Store, io.Closer)
		want string
		code call.Code
	}{
		"committed": {func(t *testing.T, s *blob.Store, _ io.Closer) {
			_, err := s.Receive(t.Context(), id, int64(len(first)), strings.NewReader(rest))
			if err = errors.Join(err, s.Commit(id, digest, size)); err != nil {
				t.Error(err)
			}
		}, first + rest, call.OK},
		"dropped": {func(_ *testing.T, s *blob.Store, _ io.Closer) { _ = s.Commit(id, digest, size) }, first, call.NotFound},
		"stalled": {func(t *testing.T, s *blob.Store, _ io.Closer) {
			body, sender := io.Pipe()
			time.AfterFunc(time.Minute, func() { sender.Close() })
			_, _ = s.Receive(t.Context(), id, int64(len(first)), body)
		}, first, call.Unavailable},
		"abandoned": {func(*testing.T, *blob.Store, io.Closer) {}, first, call.Failed},
		"resumed 10 s after a break": {func(t *testing.T, s *blob.Store, _ io.Closer) {
			for _, more := range []string{"", rest} {
				time.Sleep(10 * time.Second)
				_, _ = s.Receive(t.Context(), id, int64(len(first)), strings.NewReader(more))
			}
		}, first + rest, call.OK},
		"closed": {func(_ *testing.T, _ *blob.Store, r io.Closer) { r.Close() }, first, call.Internal},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, err := blob.Open(t.TempDir(), blob.Options{})
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()
			if _, err := s.Follow(id, size); !errors.Is(err, fs.ErrNotExist) {
				t.Fatalf("Follow before the upload: %v", err)
			}
			if _, err := s.Receive(t.Context(), id, 0, strings.NewReader(first)); err != nil {
				t.Fatal(err)
			}
			r, err := s.Follow(id, size)
			if err != nil {
				t.Fatal(err)
			}
			defer r.Close()
			done := make(chan struct{})
			go func() {
				defer close(done)
				if got, err := io.ReadAll(r); string(got) != c.want || call.CodeOf(err) != c.code {
					t.Errorf("%s: read %q, %v; want %q, %v", name, got, err, c.want, c.code)
				}
			}()
			synctest.Wait()
			c.then(t, s, r)
			<-done
		})
	}
}

func TestAbandonedUploadIsAwaitedOnlyOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := blob.Open(t.TempDir(), blob.Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		id := blob.UploadID{1}
		s.Receive(t.Context(), id, 0, strings.NewReader("a"))
		failsAfter := func(want time.Duration) {
			r, _ := s.Follow(id, 2)
			defer r.Close()
			began := time.Now()
			if _, err := io.ReadAll(r); call.CodeOf(err) != call.Failed || time.Since(began).Truncate(time.Second) != want {
				t.Errorf("%v after %s; want a failure after %s", err, time.Since(began), want)
			}
		}
		time.AfterFunc(time.Second, func() { s.Receive(t.Context(), id, 1, strings.NewReader("")) })
		failsAfter(16 * time.Second)
		failsAfter(0)
		s.Received(id) // The command is repeated.
		failsAfter(15 * time.Second)
	})
}
