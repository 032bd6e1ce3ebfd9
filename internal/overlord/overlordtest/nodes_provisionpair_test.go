package overlordtest_test

import (
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"dominion/internal/overlord/overlordtest"
	"dominion/internal/provision/boot"
	"dominion/internal/testing/fleettest/wait"
)

// installPair installs files that hold their kind and a version.
func installPair(t *testing.T, s *overlordtest.Site, version string) {
	t.Helper()
	if _, err := (boot.Pair{Kernel: []byte("kernel " + version), Initramfs: []byte("initramfs " + version)}).Install(t.Context(), s.Statedir, ""); err != nil {
		t.Fatal(err)
	}
}

// pairURLs returns the addresses of the kernel and the initramfs in a node's iPXE script.
func pairURLs(t *testing.T, m *overlordtest.Metal) (kernel, initramfs string) {
	t.Helper()
	script := m.Boot()
	urls := regexp.MustCompile(`http://\S+/boot/(kernel|initramfs)\S*`).FindAllString(script, -1)
	if len(urls) != 2 {
		t.Fatalf("the script is %s", script)
	}
	return urls[0], urls[1]
}

// fetchBoot returns a boot file, or "" if the overlord refuses it.
func fetchBoot(t *testing.T, m *overlordtest.Metal, url string) string {
	t.Helper()
	resp, err := m.Plain.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		return ""
	}
	return string(b)
}

// A node that has loaded one file of a pair gets the other file of that pair, or none.
func TestProvisionPairReplacedDuringBoot(t *testing.T) {
	t.Parallel()
	s := newSite(t, nil)
	s.Put("boot/kernel", "kernel 1", 0o644)
	s.Put("boot/initramfs", "initramfs 1", 0o644)
	m := s.Metal(overlordtest.MAC1, "", nil)
	m.Boot() // registers the node
	s.Approve("n0000")
	kernel, initramfs := pairURLs(t, m)
	if got := fetchBoot(t, m, kernel); got != "kernel 1" {
		t.Errorf("the kernel is %q", got)
	}
	installPair(t, s, "2")
	if got := fetchBoot(t, m, initramfs); got != "initramfs 1" {
		t.Errorf("after one build the node gets %q; want initramfs 1", got)
	}
	installPair(t, s, "3")
	if got := fetchBoot(t, m, initramfs); got != "" {
		t.Errorf("after two builds the node gets %q; want a refusal", got)
	}
	if plain, _, _ := strings.Cut(initramfs, "?"); fetchBoot(t, m, plain) != "initramfs 3" {
		t.Errorf("%s is not the newest file", plain)
	}
}

// A sub-overlord caches each lookup by itself, and still never names halves of two pairs.
func TestProvisionPairFromAbove(t *testing.T) {
	t.Parallel()
	top := newTopSite(t, true)
	low := newSiteBelow(t, top, top, "low")
	installPair(t, top, "1")
	first := low.Metal(overlordtest.MAC1, "", nil)
	wait.Until(t, "the kernel comes from above", func() bool {
		return fetchBoot(t, first, "http://"+low.BootAddress()+"/boot/kernel") == "kernel 1"
	})
	installPair(t, top, "2")
	m := low.Metal(overlordtest.MAC2, "", nil)
	m.Boot()
	low.Approve("n0000")
	kernel, initramfs := pairURLs(t, m)
	if got, want := fmt.Sprint(fetchBoot(t, m, kernel), ", ", fetchBoot(t, m, initramfs)), "kernel 2, initramfs 2"; got != want {
		t.Errorf("the node gets %s; want %s", got, want)
	}
}
