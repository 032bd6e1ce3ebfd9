package ssh

import (
	"context"
	"errors"
	"fmt"
	"sync"
)

// maxRefusals limits the attempts with an unproven password, since many would lock a central account.
const maxRefusals = 3

// sudoProblem says why sudo cannot be used on a machine.
type sudoProblem string

func (p sudoProblem) Error() string { return string(p) }

const (
	errWrongPassword = sudoProblem("sudo rejected the password")
	errNoPassword    = sudoProblem("sudo requires a password; run this on a terminal, or use --sudo-password-file")
)

// Password is a sudo password that machines share. Until one machine has accepted it, only one
// machine at a time tries it.
type Password struct {
	// Ask asks the user, also after a refusal. If it is nil, Text is the only password.
	Ask func(ctx context.Context, machine string, again bool) (string, error)

	mu      sync.Mutex // guards the fields below, and is held during an attempt with an unproven password
	Text    string
	proven  bool
	refused int
}

// find returns a password that try has accepted.
func (p *Password) find(ctx context.Context, machine string, try func(password string) error) (string, error) {
	p.mu.Lock()
	if p.proven {
		p.mu.Unlock()
		return p.Text, try(p.Text) // a proven text does not change
	}
	defer p.mu.Unlock()
	for again := false; p.refused < maxRefusals; again = true {
		var err error
		if p.Ask != nil && p.Text == "" {
			if p.Text, err = p.Ask(ctx, machine, again); err != nil {
				return "", err
			}
		}
		if p.Text == "" {
			p.Ask = nil // the user has none
			return "", errNoPassword
		}
		if err = try(p.Text); !errors.Is(err, errWrongPassword) {
			p.proven = err == nil
			return p.Text, err
		}
		if p.refused++; p.Ask == nil || p.refused == maxRefusals {
			return "", err
		}
		p.Text = ""
	}
	return "", fmt.Errorf("the sudo password was refused %d times, and more attempts could lock the account", maxRefusals)
}
