package overlordtest_test

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/blob"
	"dominion/call"
	"dominion/internal/overlord/overlordtest"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/provision/wire"
	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/freeport"
	"dominion/internal/wire/session"
)

// newSiteBelow starts an overlord below another one, that provisions as well; root
// has the root's key.
func newSiteBelow(t testing.TB, root, above *overlordtest.Site, name string) *overlordtest.Site {
	t.Helper()
	resp, err := root.Conn.Admin.CreateToken(t.Context(), &apipb.CreateTokenRequest{Name: name, Role: "overlord"})
	if err != nil {
		t.Fatal(err)
	}
	s := &overlordtest.Site{Statedir: filepath.Join(t.TempDir(), name+".files")}
	cfg := fleettest.Config()
	cfg.Name, cfg.Parent, cfg.Pin, cfg.Token = name, above.Address, above.Pin, resp.Token
	cfg.State = filepath.Join(t.TempDir(), name)
	cfg.MetricsListen = freeport.Address(t, "tcp")
	cfg.Provision = settings.ProvisionConfig{Enabled: true, Statedir: s.Statedir, Listen: "127.0.0.1:0"}
	s.Metrics = cfg.MetricsListen
	s.Fleet = fleettest.Start(t, cfg)
	above.Until(name+" is connected", func() bool {
		r, err := above.Conn.Fleet.Minions(t.Context(), &apipb.MinionsRequest{Target: name})
		return err == nil && len(r.Minions) == 1 && r.Minions[0].Connected
	})
	return s
}

// newTopSite is newSite whose metrics can be read.
func newTopSite(t testing.TB, enabled bool) *overlordtest.Site {
	t.Helper()
	s := &overlordtest.Site{Statedir: filepath.Join(t.TempDir(), "top.files"), Metrics: freeport.Address(t, "tcp")}
	cfg := fleettest.Config()
	cfg.MetricsListen = s.Metrics
	cfg.Provision = settings.ProvisionConfig{Enabled: enabled, Statedir: s.Statedir, Listen: "127.0.0.1:0"}
	s.Fleet = fleettest.Start(t, cfg)
	return s
}

// blobsSent is how many bytes of files an overlord has sent down.
func blobsSent(s *overlordtest.Site) int64 {
	s.T.Helper()
	resp, err := http.Get("http://" + s.Metrics + "/metrics")
	if err != nil {
		s.T.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		s.T.Fatal(err)
	}
	m := regexp.MustCompile(`(?m)^dominion_blob_sent_bytes_total (\S+)$`).FindSubmatch(b)
	if m == nil {
		s.T.Fatalf("no metric: %s", b)
	}
	v, err := strconv.ParseFloat(string(m[1]), 64)
	if err != nil {
		s.T.Fatal(err)
	}
	return int64(v)
}

func putBytes(s *overlordtest.Site, name string, data []byte) {
	s.T.Helper()
	s.Put(name, string(data), 0o644)
}

func randomBytes(seed byte, n int) []byte {
	b := make([]byte, n)
	rand.NewChaCha8([32]byte{seed}).Read(b)
	return b
}

// Three overlords, one below the other: a file of the top is had by nodes of all,
// and each of them sends it once. What an overlord has itself wins.
func TestProvisionFilesFromAbove(t *testing.T) {
	t.Parallel()
	top := newTopSite(t, true)
	mid := newSiteBelow(t, top, top, "mid")
	low := newSiteBelow(t, top, mid, "low")
	image := randomBytes(1, 3<<20+17)
	putBytes(top, "vnfs/v/vnfs.img", image)
	putBytes(top, "empty", nil)
	top.Put("mine", "of the top", 0o644)
	mid.Put("mine", "of mid", 0o644)
	top.Put("nodescripts/init/all/10-x", "#!/bin/sh\necho password\n", 0o755)
	secret := filepath.Join(filepath.Dir(top.Statedir), "secret")
	if err := os.WriteFile(secret, []byte("SECRET"), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(secret, filepath.Join(top.Statedir, "out")); err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	nodes := make([]*overlordtest.Metal, 8)
	for i := range nodes {
		nodes[i] = low.Booted(fmt.Sprintf("52:54:00:00:00:%02X", i), fmt.Sprintf("127.0.2.%d", i+1))
	}
	for _, m := range nodes {
		wg.Go(func() {
			a := m.File(http.MethodGet, "vnfs/v/vnfs.img", nil)
			if a.Status != 200 || !bytes.Equal(a.Body, image) || a.Header.Get("Digest") != digestOf(image) || !strings.HasPrefix(a.Header.Get("Etag"), `"sha256:`) {
				t.Errorf("%s: %d, %d bytes, %v", m.HWAddr, a.Status, len(a.Body), a.Header)
			}
		})
	}
	wg.Wait()
	for name, s := range map[string]*overlordtest.Site{"top": top, "mid": mid} {
		if n := blobsSent(s); n != int64(len(image)) {
			t.Errorf("%s sent %d bytes; want %d", name, n, len(image))
		}
	}
	top.WantAudited("node.file", fmt.Sprintf("overlord/mid mid vnfs/v/vnfs.img, %d bytes", len(image)))
	mid.WantAudited("node.file", "overlord/low low vnfs/v/vnfs.img")
	low.WantAudited("node.file", "node/n0000 n0000 vnfs/v/vnfs.img to 127.0.2.1")
	m := nodes[0]
	part := m.File(http.MethodGet, "vnfs/v/vnfs.img", http.Header{"Range": {"bytes=1000000-1000099"}})
	if part.Status != 206 || !bytes.Equal(part.Body, image[1000000:1000100]) {
		t.Errorf("a part: %v", part)
	}
	if a := m.File(http.MethodHead, "vnfs/v/vnfs.img", nil); a.Status != 200 || a.Header.Get("Content-Length") != fmt.Sprint(len(image)) || a.Header.Get("Digest") != digestOf(image) {
		t.Errorf("head: %v %v", a, a.Header)
	}
	if a := m.File(http.MethodGet, "empty", nil); a.Status != 200 || len(a.Body) != 0 {
		t.Errorf("empty: %v", a)
	}
	if a := m.File(http.MethodGet, "mine", nil); a.Status != 200 || string(a.Body) != "of mid" {
		t.Errorf("what mid has itself: %v", a)
	}
	for path, want := range map[string]int{"nosuch": 404, "vnfs": 404, "nodescripts/init/all/10-x": 403, "../secret": 403, "out": 404, "out/x": 404} {
		a := m.File(http.MethodGet, path, nil)
		m.WantRefusal(path, want, a)
		if bytes.Contains(a.Body, []byte("SECRET")) {
			t.Errorf("%s: %v", path, a)
		}
	}
	// A kernel of a capsule that is not here, and one of a capsule that is.
	top.Put("vnfs/v/kernel", "its kernel", 0o644)
	low.Put("boot/kernel", "common kernel", 0o644)
	low.Put("vnfs/w/vnfs.img", "x", 0o644)
	top.Put("vnfs/w/kernel", "another", 0o644)
	for path, want := range map[string]string{"kernel/v": "its kernel", "kernel/w": "common kernel", "kernel/none": "common kernel"} {
		resp, err := m.Plain.Get("http://" + low.BootAddress() + "/boot/" + path)
		if err != nil {
			t.Fatal(err)
		}
		b, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		if err != nil || string(b) != want {
			t.Errorf("%s: %q, %v; want %q", path, b, err, want)
		}
	}
}

// The overlord above changes a file in a way that it does not notice, or wants to
// deceive: nobody gets other bytes for a digest as a whole file.
func TestProvisionLyingAbove(t *testing.T) {
	t.Parallel()
	top := newTopSite(t, true)
	mid := newSiteBelow(t, top, top, "mid")
	image := randomBytes(2, 3<<20)
	putBytes(top, "image", image)
	old := time.Now().Add(-time.Hour)
	path := filepath.Join(top.Statedir, "image")
	if err := os.Chtimes(path, old, old); err != nil {
		t.Fatal(err)
	}
	n := top.Booted(overlordtest.MAC1, "")
	if a := n.File(http.MethodGet, "image", nil); a.Status != 200 || !bytes.Equal(a.Body, image) { // it knows the digest now
		t.Fatal(a.Status)
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt([]byte("lies"), 1<<20); err != nil {
		t.Fatal(err)
	}
	f.Close()
	if err := os.Chtimes(path, old, old); err != nil {
		t.Fatal(err)
	}
	m := mid.Booted(overlordtest.MAC2, "127.0.3.1")
	for range 3 {
		status, b, err := tryFile(m, "image")
		if err == nil || len(b) >= len(image) {
			t.Fatalf("status %d, %d of %d bytes, %v", status, len(b), len(image), err)
		}
	}
	left, err := os.ReadDir(filepath.Join(mid.State, "blobs"))
	if err != nil || len(left) != 0 {
		t.Errorf("it was kept: %v, %v", left, err)
	}
	// It tells the truth again.
	if err := os.Chtimes(path, time.Now(), time.Now()); err != nil {
		t.Fatal(err)
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	mid.Until("the file is had", func() bool {
		status, b, err := tryFile(m, "image")
		return err == nil && status == 200 && bytes.Equal(b, want)
	})
}

// tryFile asks for a file; the answer may break off.
func tryFile(m *overlordtest.Metal, path string) (status int, body []byte, err error) {
	m.Site.T.Helper()
	req, err := http.NewRequestWithContext(m.Site.T.Context(), http.MethodGet, "https://"+m.Site.Address+wire.Path+"files/"+path, nil)
	if err != nil {
		return 0, nil, err
	}
	req.Header.Set("Authorization", m.Authorization())
	resp, err := m.Secure.Do(req)
	if err != nil {
		return 0, nil, err
	}
	defer resp.Body.Close()
	body, err = io.ReadAll(resp.Body)
	return resp.StatusCode, body, err
}

// An overlord that does not provision gives nothing, and nobody gets what he may not.
func TestProvisionFilesDenied(t *testing.T) {
	t.Parallel()
	top := newTopSite(t, false)
	if err := os.MkdirAll(top.Statedir, 0o755); err != nil {
		t.Fatal(err)
	}
	top.Put("image", "image", 0o644)
	mid := newSiteBelow(t, top, top, "mid")
	m := mid.Booted(overlordtest.MAC1, "")
	m.WantRefusal("a top that does not provision", 404, m.File(http.MethodGet, "image", nil))

	f := newTopSite(t, true)
	f.Put("image", "image", 0o644)
	f.Put("other", "another", 0o644)
	sub := overlordtest.StartSub(t, f.Fleet, "sub")
	sub.Down()
	s := overlordtest.Pose(t, f.Fleet, sub)
	ask := func(s *session.Session, method, args string) error {
		if method == session.MethodBlob {
			p, err := s.Pull(t.Context(), method, []byte(args), session.BlobStream)
			if err == nil {
				_, err = io.ReadAll(p)
				p.Close()
			}
			return err
		}
		_, err := s.Call(t.Context(), method, []byte(args))
		return err
	}
	image, other := blob.Digest(sumOf("image")), blob.Digest(sumOf("another"))
	read := func(d blob.Digest, offset int) string { return fmt.Sprintf(`{"digest": %q, "offset": %d}`, d, offset) }
	for _, x := range []struct {
		what, method, args string
		want               call.Code
	}{
		{"bytes that nobody allowed", session.MethodBlob, read(image, 0), call.Denied},
		{"the file", session.MethodProvisionFile, `{"path": "image"}`, call.OK},
		{"its bytes", session.MethodBlob, read(image, 0), call.OK},
		{"the rest", session.MethodBlob, read(image, 3), call.OK},
		{"nothing of it", session.MethodBlob, read(image, 5), call.OK},
		{"beyond its end", session.MethodBlob, read(image, 6), call.Invalid},
		{"before it", session.MethodBlob, read(image, -1), call.Invalid},
		{"another one's", session.MethodBlob, read(other, 0), call.Denied},
		{"with a job", session.MethodBlob, fmt.Sprintf(`{"digest": %q, "job": "0190a1b2-0000-7000-8000-000000000000"}`, image), call.Denied},
		{"no digest", session.MethodBlob, `{"digest": "image"}`, call.Invalid},
		{"no JSON", session.MethodBlob, `{`, call.Invalid},
		{"no JSON of a file", session.MethodProvisionFile, `{`, call.Invalid},
		{"no path", session.MethodProvisionFile, `{}`, call.Denied},
		{"a path out", session.MethodProvisionFile, `{"path": "../secret"}`, call.Denied},
		{"a script", session.MethodProvisionFile, `{"path": "nodescripts/x"}`, call.Denied},
		{"a long path", session.MethodProvisionFile, `{"path": "` + strings.Repeat("x", 5000) + `"}`, call.Invalid},
		{"a circle", session.MethodProvisionFile, `{"path": "image", "hops": 16}`, call.Invalid},
		{"no file", session.MethodProvisionFile, `{"path": "nosuch"}`, call.NotFound},
	} {
		if err := ask(s, x.method, x.args); call.CodeOf(err) != x.want {
			t.Errorf("%s: %v; want code %v", x.what, err, x.want)
		}
	}
	f.Put("image", "IMAGE", 0o644)
	if err := ask(s, session.MethodBlob, read(image, 0)); call.CodeOf(err) != call.NotFound {
		t.Errorf("what was replaced: %v", err)
	}
	web := new(overlordtest.FakeMinion)
	web.Connect(t, f.Fleet, "m01")
	if err := ask(web.Session, session.MethodProvisionFile, `{"path": "image"}`); call.CodeOf(err) != call.NotFound {
		t.Errorf("a minion looks for a file: %v", err)
	}
	if err := ask(web.Session, session.MethodBlob, read(image, 0)); call.CodeOf(err) != call.Denied {
		t.Errorf("a minion asks for bytes: %v", err)
	}
}
