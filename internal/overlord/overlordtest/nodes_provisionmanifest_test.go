package overlordtest_test

import (
	"net/http"
	"testing"

	"dominion/internal/overlord/overlordtest"
)

// A sub-overlord's own image without a manifest must not be checked against the manifest of its parent's image.
func TestProvisionManifestStaysWithItsImage(t *testing.T) {
	t.Parallel()
	top := newTopSite(t, true)
	low := newSiteBelow(t, top, top, "low")
	top.Put("vnfs/own/rootfs.manifest", "of the top", 0o600)
	top.Put("vnfs/shared/rootfs.manifest", "of the top", 0o600)
	low.Put("vnfs/own/rootfs.tar.gz", "of low", 0o600)
	m := low.Booted(overlordtest.MAC1, "127.0.2.1")
	for capsule, want := range map[string]int{"own": http.StatusNotFound, "shared": http.StatusOK} {
		if a := m.File(http.MethodGet, "vnfs/"+capsule+"/rootfs.manifest", nil); a.Status != want {
			t.Errorf("the manifest of %s: %v; want status %d", capsule, a, want)
		}
	}
}
