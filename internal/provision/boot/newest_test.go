package boot_test

import (
	"slices"
	"strings"
	"testing"

	"dominion/internal/provision/boot"
)

func TestNewestKernelIsNoDebugKernel(t *testing.T) {
	for _, list := range []string{ // The first of each list is wanted.
		"6.1.0-10-amd64 6.1.0-9-amd64",
		"6.12.48+deb13-amd64 6.12.9+deb13-amd64 6.1.0-50-amd64",
		"6.12.48+deb13+1-amd64 6.12.48+deb13-amd64",
		"6.1.0-40-amd64 6.1.0-40-cloud-amd64 6.1.0-40-rt-amd64",
		"6.1.0-41-cloud-amd64 6.1.0-40-amd64",
		"6.8.0-101-generic 6.8.0-94-generic",
		"5.14.0-427.13.1.el9_4.x86_64 5.14.0-427.el9.x86_64 5.14.0-70.30.1.el9_0.x86_64",
		"5.14.0-427.el9.aarch64 5.14.0-427.el9.aarch64+64k 5.14.0-503.el9.aarch64+debug",
		"3.10.0-957.el7.x86_64 3.10.0-1160.el7.x86_64.debug",
		"6.4.0-150600.23.25-default 6.4.0-150600.23.7-default 6.4.0-150600.23.30-debug",
		"6.13.0 6.13.0-rc7",
		"6.2.0+debug 6.1.0+debug",
	} {
		versions := strings.Fields(list)
		want := versions[0]
		for range 2 {
			if got := boot.PickNewest(versions); got != want {
				t.Errorf("PickNewest(%q) = %s; want %s", versions, got, want)
			}
			slices.Reverse(versions)
		}
	}
}
