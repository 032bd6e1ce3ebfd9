package sshagent

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/agent"

	"dominion/internal/trust/pki"
)

func FuzzParseKey(f *testing.F) {
	private, _ := pki.NewKey()
	public, _ := ssh.NewPublicKey(private.Public())
	line := ssh.MarshalAuthorizedKey(public)
	if _, err := ParseKey(bytes.Repeat(line, 2)); err == nil {
		f.Error("one of two keys was chosen")
	}
	f.Add(line)
	f.Add(line[:60])
	f.Fuzz(func(t *testing.T, text []byte) {
		key, err := ParseKey(text)
		if err != nil {
			if !errors.Is(err, ErrKey) {
				t.Fatal(err)
			}
			return
		}
		again, err := ParseKey(key.Marshal())
		if err != nil || pki.Fingerprint(again.Public()) != pki.Fingerprint(key.Public()) {
			t.Fatalf("the key does not come back: %v", err)
		}
	})
}

func TestEachFailureToFindTheKeyPointsToAnotherAgent(t *testing.T) {
	t.Chdir(t.TempDir()) // The path of a socket must be short.
	ln, err := new(net.ListenConfig).Listen(t.Context(), "unix", "empty")
	if err != nil {
		t.Fatal(err)
	}
	var serving sync.WaitGroup
	defer serving.Wait()
	defer ln.Close()
	serving.Go(func() {
		if conn, err := ln.Accept(); err == nil {
			defer conn.Close()
			_ = agent.ServeAgent(agent.NewKeyring(), conn) // It ends when the client hangs up.
		}
	})

	private, _ := pki.NewKey()
	public, _ := ssh.NewPublicKey(private.Public())
	for socket, want := range map[string]string{
		"": "is not set", "gone": "does not answer",
		"empty": "does not have the key",
	} {
		t.Setenv("SSH_AUTH_SOCK", socket)
		got := fmt.Sprint((&Key{public}).CheckLoaded())
		if !strings.Contains(got, want) || !strings.Contains(got, "IdentityAgent, set SSH_AUTH_SOCK") {
			t.Errorf("with the socket %q: %s", socket, got)
		}
	}
}
