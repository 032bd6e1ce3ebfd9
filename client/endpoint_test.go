package client_test

import (
	"errors"
	"io/fs"
	"path/filepath"
	"testing"

	"dominion/client"
)

func TestEnvironmentPicksTheFleet(t *testing.T) {
	for _, tt := range []struct {
		state, context string
		want           client.Endpoint
	}{
		{},
		{state: "/srv/staging", want: client.Endpoint{State: "/srv/staging"}},
		{context: "staging", want: client.Endpoint{Context: "staging"}},
		{state: "/srv/staging", context: "other", want: client.Endpoint{State: "/srv/staging"}},
	} {
		t.Setenv("DOMINION_STATE", tt.state)
		t.Setenv("DOMINION_CONTEXT", tt.context)
		if got := client.EndpointFromEnv(); got != tt.want {
			t.Errorf("EndpointFromEnv() with %q and %q = %+v; want %+v", tt.state, tt.context, got, tt.want)
		}
	}
}

func TestMissingContextInEnvironmentIsAnError(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	t.Setenv("DOMINION_STATE", "")
	t.Setenv("DOMINION_CONTEXT", "staging")
	if _, err := client.Dial(t.Context(), client.Endpoint{}); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Dial() = %v; want the error of a missing context", err)
	}
}

// Dial sends nothing, so this test reaches no overlord.
func TestZeroEndpointObeysTheEnvironment(t *testing.T) {
	staging := t.TempDir()
	other := t.TempDir()
	t.Setenv("DOMINION_STATE", staging)
	for endpoint, state := range map[client.Endpoint]string{{}: staging, {State: other}: other} {
		conn, err := client.Dial(t.Context(), endpoint)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if want := filepath.Join(state, client.Socket); conn.Where() != want {
			t.Errorf("Dial(%+v) leads to %q; want %q", endpoint, conn.Where(), want)
		}
	}
}
