package provisioning

import (
	"io"
	"strings"
	"testing"
	"time"

	"dominion/blob"
	"dominion/call"
	"dominion/internal/overlord/orders/files"
	"dominion/internal/overlord/shared/core"
)

func TestSiteAloneServesTheLastWholePair(t *testing.T) {
	t.Parallel()
	s, parent := newIdleScene(t), new(fakeParent)
	blobs, err := blob.Open(t.TempDir(), blob.Options{})
	s.must(err)
	defer blobs.Close()
	s.Parent, s.files = &core.Parent{Name: "top"}, &files.Service{Blobs: blobs}
	a := s.above
	a.agent = func() parentAgent { return parent }

	read := func(name string) string {
		r, err := a.look(t.Context(), name, 0, true)
		if err != nil {
			return err.Error()
		}
		body, err := r.Open(t.Context())
		s.must(err)
		defer body.Close()
		content, err := io.ReadAll(body)
		s.must(err)
		return string(content)
	}
	offer := func(name, content string) {
		*parent = fakeParent{content: content, size: int64(len(content))}
		a.forget(name)
		_, err := a.look(t.Context(), name, 0, true)
		s.must(err)
	}

	for _, name := range []string{"boot/kernel", "boot/initramfs"} {
		offer(name, "old "+name)
		read(name)
	}
	parent.err = call.Errorf(call.NotFound, "none")
	read("boot/absent")
	read("vnfs/made-up/kernel")
	s.must(a.keepServed(t.Context()))

	offer("boot/kernel", "new kernel")
	read("boot/kernel")
	offer("boot/initramfs", "never fetched")
	s.must(a.keepServed(t.Context()))
	blobs.DropUnused(time.Now().Add(time.Hour))

	parent.err = call.Errorf(call.NoSession, "away")
	clear(a.known)
	a.served, _, err = metaServed.Get(t.Context(), s.Storage.DB)
	s.must(err)

	a.unpin() // A new process has no pins, and may find its disk full before any task has run.
	a.unpin = func() {}
	a.pinned = time.Time{}
	s.must(s.Part().Load(t.Context()))
	blobs.DropUnused(time.Now().Add(time.Hour))
	for name, want := range map[string]string{
		"boot/kernel": "old boot/kernel", "boot/initramfs": "old boot/initramfs",
		"boot/absent": "does not exist", "vnfs/made-up/kernel": "is currently unreachable",
	} {
		if got := read(name); !strings.Contains(got, want) {
			t.Errorf("%s is %q; want %q", name, got, want)
		}
	}
}
