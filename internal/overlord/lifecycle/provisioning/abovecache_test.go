package provisioning

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dominion/blob"
	"dominion/call"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/provision"
	"dominion/internal/wire/session"
)

// fakeParent has the same content for every file. Like a real one, it sends only what was looked up since its start.
type fakeParent struct {
	content string
	size    int64
	err     error // This answers the lookups.
	granted bool
	asked   int
}

var parentsMtime = time.UnixMilli(1_700_000_000_000)

func digestOfText(text string) blob.Digest { return sha256.Sum256([]byte(text)) }

func (p *fakeParent) Ask(_ context.Context, _ string, _, result any) error {
	p.asked, p.granted = p.asked+1, p.err == nil
	*result.(*session.ProvisionFileResult) = session.ProvisionFileResult{
		Digest: digestOfText(p.content).String(), Size: p.size, MtimeMs: parentsMtime.UnixMilli(),
	}
	return p.err
}

func (p *fakeParent) Pull(context.Context, string, []byte, string) (io.ReadCloser, error) {
	if !p.granted {
		return nil, call.Errorf(call.Denied, "not granted")
	}
	return io.NopCloser(strings.NewReader(p.content)), nil
}

func filesOf(t *testing.T, p *fakeParent) *parentFiles {
	ns := &Service{Core: &core.Core{Life: t.Context(), Parent: &core.Parent{Name: "top"}}}
	t.Cleanup(ns.Background.Wait)
	a := newParentFiles(ns)
	a.agent = func() parentAgent { return p }
	return a
}

func TestAnswerOfTheParentIsCachedButNoFailure(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		parent    fakeParent
		want      string
		wantAsked int
	}{
		{fakeParent{}, "<nil>", 1},
		{fakeParent{err: call.Errorf(call.NotFound, "none")}, fs.ErrNotExist.Error(), 1},
		{fakeParent{err: call.Errorf(call.NoSession, "away")}, "overlord/top is currently unreachable", 2},
		{fakeParent{size: -1}, "size or digest: -1 bytes", 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			a := filesOf(t, &c.parent)
			for range 2 {
				r, err := a.look(t.Context(), "image", 0, false)
				if !strings.Contains(fmt.Sprint(err), c.want) || err == nil && !r.Mod.Equal(parentsMtime) {
					t.Errorf("look = %v, %v; want %q", r, err, c.want)
				}
			}
			if c.parent.asked != c.wantAsked {
				t.Errorf("for %q the parent was asked %d times; want %d", c.want, c.parent.asked, c.wantAsked)
			}
		})
	}
}

func TestLookupsAtTheParentAreLimited(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a := filesOf(t, new(fakeParent))
		if _, err := a.look(t.Context(), "image", call.MaxHops+1, false); call.CodeOf(err) != call.Invalid {
			t.Errorf("a question that goes in a circle: %v; want invalid", err)
		}
		for i := range maxAbove {
			a.known[fmt.Sprint(i)] = &aboveReply{until: time.Now().Add(aboveFor)}
		}
		if _, err := a.look(t.Context(), "image", 0, false); call.CodeOf(err) != call.Busy {
			t.Errorf("with a full cache: %v; want busy", err)
		}
		time.Sleep(2 * aboveFor)
		if _, err := a.look(t.Context(), "image", 0, false); err != nil || len(a.known) != 1 {
			t.Errorf("later: %v, with %d cached answers; want one", err, len(a.known))
		}
	})
}

func TestOnlyAChangedKernelExpiresTheAnswerAboutItsInitramfs(t *testing.T) {
	t.Parallel()
	const kernel = "boot/kernel"
	for content, wantAsked := range map[string]int{"old": 3, "new": 4} {
		synctest.Test(t, func(t *testing.T) {
			p := &fakeParent{content: "old"}
			a := filesOf(t, p)
			look := func(name string) {
				if _, err := a.look(t.Context(), name, 0, false); err != nil {
					t.Fatal(err)
				}
			}
			look(kernel)
			time.Sleep(aboveFor)
			initramfs := provision.BootPartner(kernel)
			look(initramfs)
			p.content = content
			look(kernel)
			if look(initramfs); p.asked != wantAsked {
				t.Errorf("with the %s kernel the parent was asked %d times; want %d", content, p.asked, wantAsked)
			}
		})
	}
}

func TestFileIsLookedUpAgainIfTheParentHasForgottenItsPermission(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		later      fakeParent
		want       string
		wantCached bool
	}{
		{fakeParent{content: "new", granted: true}, "<nil>", true},
		{fakeParent{content: "old"}, "<nil>", true},
		{fakeParent{content: "new"}, "content of image has changed", false},
		{fakeParent{err: call.Errorf(call.NotFound, "none")}, "image no longer exists", false},
		{fakeParent{err: call.Errorf(call.Busy, "too many")}, "too many", true},
	} {
		p := &fakeParent{content: "old"}
		a := filesOf(t, p)
		r, err := a.look(t.Context(), "image", 0, false)
		if err != nil {
			t.Fatal(err)
		}
		*p = c.later
		_, err = a.pull(t.Context(), "image", 0, r.Sum, 0)
		if cached := a.known["image"] != nil; !strings.Contains(fmt.Sprint(err), c.want) || cached != c.wantCached {
			t.Errorf("pull = %v, and the answer is cached: %t; want %q, %t", err, cached, c.want, c.wantCached)
		}
	}
}

func TestSubOverlordGetsAFileOnlyWithItsAuditRecord(t *testing.T) {
	t.Parallel()
	s := newIdleScene(t)
	open := func(path string) error {
		body, _, err := s.OpenBelow(t.Context(), "dc1", path, digestOfText("content"))
		if err != nil {
			return err
		}
		return body.Close()
	}
	s.wantError("without provisioning", open("image"), call.Unavailable, noProvisioning)
	_, err := s.describeFile(t.Context(), "dc1", []byte(`{"path":"image"}`))
	s.wantError("a lookup without provisioning", err, call.NotFound, "is not enabled on overlord/")
	s.configure()
	s.must(s.Open())
	s.putFile("image", "content")
	s.wantError("a script", open("nodescripts/x"), call.Denied, "nodes are not allowed")
	s.faults.Sweep(t, "OpenBelow", func() error { return open("image") })
	if r, err := s.describeFile(t.Context(), "dc1", []byte(`{"path":"image"}`)); err != nil || r.MtimeMs == 0 {
		t.Errorf("the file is described as %v, %v; want its time too", r, err)
	}
}
