//go:build system

package provisiond

import (
	"crypto/rand"
	"net/http"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"dominion/internal/provision/vnfs"
	"dominion/internal/testing/fleettest/smalldisk"
)

// example returns what an example script prints, with the functions of 00-init that it uses.
func example(t *testing.T, name string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "../../../examples/nodescripts/init/all/"+name)
	cmd.Env = append(os.Environ(), "VNFS=deb", "NODENAME=n1")
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	return "say() { echo \"$*\"; }\nfail() { echo \"failed: $*\" >&2; exit 1; }\nDESTDIR=$DIR\n" + string(out)
}

// importCapsule returns the directory of a capsule whose file usr/big has the given content.
func importCapsule(t *testing.T, big []byte) string {
	t.Helper()
	source, w := t.TempDir(), world{t: t}
	for _, dir := range []string{"etc", "usr"} {
		os.Mkdir(filepath.Join(source, dir), 0o755)
	}
	w.write(filepath.Join(source, "usr/big"), big)
	if err := os.WriteFile(filepath.Join(source, "init"), []byte("init"), 0o755); err != nil {
		t.Fatal(err)
	}
	s, err := vnfs.Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if _, err := s.Import(t.Context(), "deb", vnfs.Import{Source: source}); err != nil {
		t.Fatal(err)
	}
	return filepath.Join(s.Dir(), "vnfs/deb")
}

func TestUnpack(t *testing.T) {
	big := make([]byte, 1<<20)
	rand.Read(big)
	capsule, other := importCapsule(t, big), importCapsule(t, big[1:])
	w := newWorld(t)
	w.script = sends(example(t, "20-capsule"))
	// from serves files from the directory that pick names, and cuts each reply after 300 kB.
	from := func(pick func(r *http.Request) string) http.HandlerFunc {
		return func(rw http.ResponseWriter, r *http.Request) {
			b, err := os.ReadFile(filepath.Join(pick(r), path.Base(r.URL.Path)))
			if err != nil {
				http.NotFound(rw, r)
				return
			}
			serves(b, 300_000)(rw, r)
		}
	}
	unless := func(is func(r *http.Request) bool, dir string) http.HandlerFunc {
		return from(func(r *http.Request) string {
			if is(r) {
				return dir
			}
			return capsule
		})
	}
	manifest := func(r *http.Request) bool { return strings.HasSuffix(r.URL.Path, ".manifest") }
	resumed := func(r *http.Request) bool { return r.Header.Get("Range") != "" }
	tmp := func(t *testing.T) string { return t.TempDir() }
	disk := func(size string) func(*testing.T) string {
		return func(t *testing.T) string { return smalldisk.New(t, size) }
	}
	for name, x := range map[string]struct {
		files http.HandlerFunc
		dir   func(*testing.T) string
		exit  int
		says  string
	}{
		"whole":              {unless(manifest, capsule), tmp, 0, "5 files unpacked and verified"},
		"no room for a copy": {unless(manifest, capsule), disk("1100k"), 0, "5 files unpacked and verified"},
		"no room":            {unless(manifest, capsule), disk("900k"), 1, "the files of the image need 2 MiB"},
		"no manifest":        {unless(manifest, "/nonexistent"), tmp, 0, "has no manifest"},
		"another manifest": {unless(manifest, other), tmp, 1, "failed: vnfs-unpack: vnfs/deb: rootfs.tar.gz: " +
			"the content does not match"},
		"replaced in the middle": {unless(resumed, other), tmp, 1, "the file changed during the download"},
		"no capsule":             {nil, tmp, 1, "fetch rootfs.tar.gz: file does not exist"},
	} {
		t.Run(name, func(t *testing.T) {
			w.files, w.dir = x.files, x.dir(t)
			o := w.provisiond("-", "init")
			if o.exit != x.exit || !strings.Contains(o.out+o.errors, x.says) {
				t.Fatalf("%+v; want exit status %d and %q", o, x.exit, x.says)
			}
			if x.exit == 0 && w.read(filepath.Join(w.dir, "usr/big")) != string(big) {
				t.Error("the file has other bytes")
			}
		})
	}
	w.dir, w.script = t.TempDir(), sends("vnfs-unpack '"+capsule+"' $DIR")
	if o := w.provisiond("-", "init"); o.exit != 0 || !strings.Contains(o.out, "verified") {
		t.Errorf("from a local directory: %+v", o)
	}
}

// The example 50-hostname gives every kind of image its name servers, and writes through no link.
func TestExampleResolver(t *testing.T) {
	if _, err := exec.LookPath("busybox"); err != nil {
		t.Skip("SKIPPED busybox is missing; tools/setup.sh installs it")
	}
	const dhcp = "search a.test b.test\nnameserver 192.0.2.1\nnameserver 192.0.2.2\n"
	const stub = "ln -s ../run/systemd/resolve/stub-resolv.conf etc/resolv.conf; "
	const enable = "d=etc/systemd/system/sysinit.target.wants; mkdir -p $d; ln -s /lib/x $d/systemd-resolved.service; "
	const configured = "link\n[Resolve]\nDomains=a.test b.test\nDNS=192.0.2.1\nDNS=192.0.2.2\n"
	for image, want := range map[string]string{
		"":                            "",
		"echo old >etc/resolv.conf; ": "",
		stub:                          "",
		enable:                        "",
		stub + enable:                 configured,
		"ln -s $DIR/../outside etc/resolv.conf; ln -s $DIR/../outside etc/hostname; ": "",
	} {
		base := t.TempDir()
		script := strings.NewReplacer("-s /etc/resolv.conf", "-s ../dhcp", "</etc/resolv.conf", "<../dhcp").Replace(example(t, "50-hostname"))
		cmd := exec.CommandContext(t.Context(), "busybox", "sh", "-c", "printf %s \"$DHCP\" >dhcp; mkdir -p root/etc; cd root; "+image+script+
			"cat etc/hostname etc/resolv.conf; if [ -L etc/resolv.conf ]; then echo link; cat etc/systemd/resolved.conf.d/*; fi; ls ..")
		cmd.Dir, cmd.Env = base, append(os.Environ(), "DIR="+base+"/root", "DHCP="+dhcp)
		if out, err := cmd.CombinedOutput(); err != nil || string(out) != "n1\n"+dhcp+want+"dhcp\nroot\n" {
			t.Errorf("after %q: %v: %s", image, err, out)
		}
	}
}
