package sshagent

import (
	"context"
	"fmt"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/agent"
)

// ListKeys returns the agent's keys in the wire format. Without an agent there are none.
func ListKeys() (wire []string) {
	_ = withAgent(listTime, func(a agent.ExtendedAgent) error {
		keys, err := a.List()
		for _, key := range keys {
			wire = append(wire, string(key.Blob))
		}
		return err
	})
	return wire
}

// SignData signs with a key of any type, which is given in the wire format. RSA uses SHA-512.
func SignData(ctx context.Context, wire, data []byte) (*ssh.Signature, error) {
	public, err := ssh.ParsePublicKey(wire)
	if err != nil {
		return nil, err
	}
	var flags agent.SignatureFlags
	if public.Type() == ssh.KeyAlgoRSA {
		flags = agent.SignatureFlagRsaSha512
	}
	var signature *ssh.Signature
	done := make(chan error, 1)
	go func() { // It ends within signTime. Ctrl-C must not wait that long for a touch.
		done <- withAgent(signTime, func(a agent.ExtendedAgent) (err error) {
			signature, err = a.SignWithFlags(public, data, flags)
			return err
		})
	}()
	select {
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	case err = <-done:
	}
	if err != nil {
		return nil, fmt.Errorf("ssh-agent could not sign (%v); is the security key plugged in and unlocked?", err)
	}
	return signature, nil
}
