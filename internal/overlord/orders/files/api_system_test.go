//go:build system

package files

import (
	"net/http"
	"strings"
	"testing"

	"dominion/blob"
	"dominion/internal/testing/fleettest/smalldisk"
)

func TestDiskThatFillsDuringAnUploadIsNamed(t *testing.T) {
	t.Parallel()
	sv := newService(t)
	must(t, sv.Close())
	var err error
	sv.Blobs, err = blob.Open(smalldisk.New(t, "64k"), blob.Options{}) // It does not watch the free space.
	must(t, err)
	defer sv.Close()
	got := ask(t, sv, root, http.MethodPut, anUpload+"?offset=0", strings.NewReader(strings.Repeat("x", 1<<20)))
	if !strings.Contains(got, "the overlord's disk is full") {
		t.Errorf("the answer is %s", got)
	}
}
