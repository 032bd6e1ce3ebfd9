package client_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dominion/blob"
	"dominion/call"
	"dominion/client"
	"dominion/internal/work/callargs"
	"dominion/target"
)

func dialTarget(t *testing.T, f *fakeOverlord, expr string) *client.Client {
	t.Helper()
	c, err := client.New(t.Context(), expr, client.Options{Endpoint: client.Endpoint{State: f.state(t)}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func TestTooManyDifferentFilesAreRefusedWithAWayToSplit(t *testing.T) {
	t.Parallel()
	names, _ := target.Expand("m[0001-2001]")
	source := filepath.Join(t.TempDir(), "name")
	if err := os.WriteFile(source, []byte("{{ .name }}"), 0o600); err != nil {
		t.Fatal(err)
	}

	_, err := dialTarget(t, newFake(t, names...), "m*").SendEach(t.Context(), source, client.Each{Template: true}, client.SendOptions{})
	if call.CodeOf(err) != call.Invalid || !strings.Contains(err.Error(), "into m[0001-2000] and the rest") {
		t.Errorf("SendEach returns %v", err)
	}
}

func TestMachineThatJoinsAfterTheRenderingStopsTheOrder(t *testing.T) {
	t.Parallel()
	in := callargs.PutIn{Path: "/etc/motd", Manifests: map[string]string{"web[1,2]": callargs.FormatManifest(blob.Digest{}, 1)}}
	args, _ := callargs.Encode(in)
	list := `{"steps":[{"call":"copy.put","with":` + string(args) + `}]}`
	for method, args := range map[string][]byte{callargs.MethodPut: args, client.MethodSteps: []byte(list)} {
		if err := client.CheckManifests(method, args, []string{"web2"}); err != nil {
			t.Errorf("%s for a machine with files: %v", method, err)
		}
		err := client.CheckManifests(method, args, []string{"web1", "web2", "web3"})
		if call.CodeOf(err) != call.Conflict || !strings.Contains(err.Error(), "for web3,") {
			t.Errorf("%s for a new machine: %v", method, err)
		}
	}
}
