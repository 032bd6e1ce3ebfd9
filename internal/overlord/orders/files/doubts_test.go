package files

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The test sees whether the overlord has read a file again by damaging it.
func TestOnlyAFileOfAnUnconfirmedOrderIsVerified(t *testing.T) {
	t.Parallel()
	for confirmed, wantKept := range map[string]bool{"this order": true, "another order": false} {
		sv, d := newService(t), digestOf("data")
		ask(t, sv, root, http.MethodPut, anUpload+"?offset=0", strings.NewReader("data"))
		ask(t, sv, root, http.MethodPost, anUpload+"?size=4&digest="+d.String(), nil)
		copies := Copies{{b: sv.openSection(root.Name), manifest: d, size: 4}}
		f, _, err := copies.Open(t.Context(), root.Identity, d, "this order")
		must(t, err)
		f.Close()
		copies.Confirm(confirmed)

		cached, _ := filepath.Glob(filepath.Join(sv.Dir.Path(), dirBlobs, "*"))
		must(t, os.WriteFile(cached[0], []byte("DATA"), 0o600))
		got := ask(t, sv, root, http.MethodGet, "blobs/"+d.String(), nil)
		if strings.Contains(got, `"all":true`) != wantKept {
			t.Errorf("after %s has succeeded, the overlord answers %s", confirmed, got)
		}
	}
}
