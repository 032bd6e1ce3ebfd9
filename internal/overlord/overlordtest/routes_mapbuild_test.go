package overlordtest_test

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"dominion/client"
	"dominion/internal/overlord/overlordtest"
	"dominion/internal/store/faulttest"
	"dominion/internal/testing/fleettest"
)

func TestFailedOrDryBuildWritesNoMap(t *testing.T) {
	t.Parallel()
	f := fleettest.New(t, 0)
	f.Faults.FailAll("routes.(*mapBuild).finish")
	_, err := f.Conn.BuildMap(t.Context(), client.MapOptions{})
	if err == nil || !strings.Contains(err.Error(), faulttest.Text) {
		t.Errorf("a build that cannot be audited: %v; want the fault", err)
	}
	f.Faults.Mend()
	build(t, f, client.MapOptions{Dry: true})
	var audited []string
	for _, r := range overlordtest.AuditRecords(t, f.Conn) {
		if r.Action == "map.build" {
			audited = append(audited, r.Detail)
		}
	}
	want := []string{"0 machines, 0 of them overlords; not written here"}
	if !slices.Equal(audited, want) || fleettest.Exists(filepath.Join(f.State, "map")) {
		t.Errorf("audited %q; want %q, and no file", audited, want)
	}
}
