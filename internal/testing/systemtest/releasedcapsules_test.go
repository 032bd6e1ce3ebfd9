//go:build system

package systemtest_test

import (
	"io"
	"net/http"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/program"
)

// Since 0.5.0, a capsule has arguments for its own kernel. After an upgrade, its nodes boot with both.
func TestFleetUpgradeKeepsCapsules(t *testing.T) {
	t.Parallel()
	eachReleaseAndStore(t, program.ReleasesSince(t, program.Release050), testStoredCapsules)
}

func testStoredCapsules(t *testing.T, released string, flags ...string) {
	s := newSite(t, released)
	config := s.write("overlord.yaml", provisioning+"hooks: {dir: "+t.TempDir()+"}\n")
	s.up(append(flags, "--config", config)...)
	s.shell("mkdir -p image/etc image/sbin image/usr; install /dev/null image/sbin/init")
	nodes := map[string]string{"v1": "52:54:00:00:00:01", "v2": "52:54:00:00:00:02"}
	for capsule, mac := range nodes {
		s.root.do("vnfs import", filepath.Join(s.dir, "image"), capsule, "--kernel-args", "capsule="+capsule,
			"--kernel", s.write("kernel", "kernel of "+capsule),
			"--initramfs", s.write("initramfs", "initramfs of "+capsule))
		s.root.do("node add " + mac + " node-" + capsule + " --vnfs " + capsule)
	}
	s.shell("rm -r image kernel initramfs")
	lists := []string{"vnfs list", "node list"}
	before := s.values(lists)

	s.overlord.stop()
	s.install(program.Today(t))
	s.up()
	s.wantValues(before, s.values(lists))
	for capsule, mac := range nodes {
		s.wantBootOf(capsule, mac)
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
