//go:build system

package systemtest_test

import (
	"io"
	"net/http"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// A capsule has arguments for its own kernel. After an upgrade, its nodes boot with both.
func TestFleetUpgradeKeepsCapsules(t *testing.T) {
	storedCase{name: "capsules", since: "0.5.0", fill: fillCapsules, check: checkCapsules}.run(t)
}

var macOfCapsule = map[string]string{"v1": "52:54:00:00:00:01", "v2": "52:54:00:00:00:02"}

func fillCapsules(f *storedFleet) {
	f.startTop(provisioning)
	f.shell("mkdir -p image/etc image/sbin image/usr; install /bin/true image/sbin/init")
	for capsule, mac := range macOfCapsule {
		f.root.do("vnfs import", filepath.Join(f.dir, "image"), capsule, "--kernel-args", "capsule="+capsule,
			"--kernel", f.write("kernel", "kernel of "+capsule),
			"--initramfs", f.write("initramfs", "initramfs of "+capsule))
		f.root.do("node add " + mac + " node-" + capsule + " --vnfs " + capsule)
	}
	f.shell("rm -r image kernel initramfs")
	f.notes.Values = f.values("vnfs list", "node list")
}

func checkCapsules(f *storedFleet) {
	f.upgradeTop()
	f.wantValues(f.values("vnfs list", "node list"))
	for capsule, mac := range macOfCapsule {
		f.wantBootOf(capsule, mac)
	}
}

// wantBootOf follows a node's boot script as iPXE does.
func (s *site) wantBootOf(capsule, mac string) {
	s.t.Helper()
	address := strings.TrimSpace(string(readFile(s.t, filepath.Join(s.state, "boot_address"))))
	script := fetchBootFile(s.t, "http://"+address+"/boot/ipxe?mac="+mac)
	if !regexp.MustCompile(`(?m)^kernel .* capsule=` + capsule + ` `).MatchString(script) {
		s.t.Fatalf("the script of %s lacks the kernel arguments of %s:\n%s", mac, capsule, script)
	}

	for _, file := range []string{"kernel", "initramfs"} {
		path := regexp.MustCompile(`/boot/` + file + `\S*`).FindString(script)
		if got, want := fetchBootFile(s.t, "http://"+address+path), file+" of "+capsule; got != want {
			s.t.Errorf("the %s of %s is %q; want %q", file, mac, got, want)
		}
	}
}

func fetchBootFile(t *testing.T, url string) string {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	noError(t, err)
	resp, err := http.DefaultClient.Do(req)
	noError(t, err)
	defer resp.Body.Close()

	body, err := io.ReadAll(resp.Body)
	noError(t, err)
	return string(body)
}
