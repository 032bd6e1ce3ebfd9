package client_test

import (
	"os/user"
	"path/filepath"
	"testing"

	"dominion/client"
)

func TestContextsAreFoundWithoutHome(t *testing.T) {
	me, err := user.Current()
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("HOME", "")
	t.Setenv("XDG_CONFIG_HOME", "")
	want := filepath.Join(me.HomeDir, ".config/dominion")
	if got, err := client.ContextsDir(); got != want || err != nil {
		t.Errorf("ContextsDir() = %q, %v; want %q", got, err, want)
	}
}
