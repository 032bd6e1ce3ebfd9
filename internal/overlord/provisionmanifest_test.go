package overlord_test

import (
	"net/http"
	"testing"
)

// A sub-overlord's own image without a manifest must not be checked against the manifest of its parent's image.
func TestProvisionManifestStaysWithItsImage(t *testing.T) {
	t.Parallel()
	top := newTopSite(t, true)
	low := newSiteBelow(t, top, top, "low")
	top.put("vnfs/own/rootfs.manifest", "of the top", 0o600)
	top.put("vnfs/shared/rootfs.manifest", "of the top", 0o600)
	low.put("vnfs/own/rootfs.tar.gz", "of low", 0o600)
	m := low.booted(mac1, "127.0.2.1")
	for capsule, want := range map[string]int{"own": http.StatusNotFound, "shared": http.StatusOK} {
		if a := m.file(http.MethodGet, "vnfs/"+capsule+"/rootfs.manifest", nil); a.status != want {
			t.Errorf("the manifest of %s: %v; want status %d", capsule, a, want)
		}
	}
}
