package ssh

import (
	"bufio"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"dominion/call"
)

func TestWrongPasswordIsTriedThreeTimes(t *testing.T) {
	p := &Password{Text: "wrong"}
	tried := 0 // attempts with an unproven password do not overlap
	var all sync.WaitGroup
	for range 50 {
		all.Go(func() {
			if _, err := p.find(t.Context(), "web1", func(string) error { tried++; return errWrongPassword }); err == nil {
				t.Error("find() succeeded")
			}
		})
	}
	all.Wait()
	if tried != maxRefusals {
		t.Errorf("the password was tried %d times; want %d", tried, maxRefusals)
	}
}

func TestPasswordIsAskedUntilOneMachineAcceptsIt(t *testing.T) {
	typed := []string{"wrong", "right"}
	p := &Password{Ask: func(context.Context, string, bool) (text string, _ error) {
		text, typed = typed[0], typed[1:]
		return text, nil
	}}
	for _, has := range []string{"right", "other", "other", "other", "other", "right"} {
		_, err := p.find(t.Context(), "web1", func(text string) error { return map[bool]error{false: errWrongPassword}[text == has] })
		if (err == nil) != (has == "right") {
			t.Errorf("find() for a machine with the password %q = %v", has, err)
		}
	}
}

// A script stands in for ssh, because a real server drops connections by chance.
func TestDroppedLoginIsRepeated(t *testing.T) {
	program := filepath.Join(t.TempDir(), "ssh")
	script := `[ -e "$0.ran" ] && echo 'root@web1: Permission denied (publickey).' && exit 255
: >"$0.ran"; echo 'kex_exchange_identification: read: Connection reset by peer'; exit 255`
	if err := os.WriteFile(program, []byte("#!/bin/sh\n"+script), 0o700); err != nil {
		t.Fatal(err)
	}
	in := &Installer{Program: program, ConnectTimeout: time.Hour}
	if r := in.Install(t.Context(), Machine{Address: "web1"}); r.Status != call.Unreachable || !strings.Contains(r.Reason, "login was refused") {
		t.Errorf("Install() = %+v; want the reason of the second login", r)
	}
}

func FuzzAnswer(f *testing.F) {
	f.Add("noise\n{\"changes\":[\"x\"]}\n" + marker + " 0\n")
	f.Add("curl: (7) no after 3 ms\ndominion: no overlord\n" + marker + " 1\n")
	f.Add(strings.Repeat("a\n", 2*maxLines) + strings.Repeat("b", 3*maxLine))
	f.Fuzz(func(t *testing.T, text string) {
		status, lines, err := readAnswer(bufio.NewReaderSize(strings.NewReader(text), maxLine))
		if err != nil && !errors.Is(err, errClosed) || len(lines) > maxLines {
			t.Fatalf("%d lines, %v", len(lines), err)
		}
		_, err = outcome(status, lines)
		if err == nil && status != 0 {
			t.Fatalf("exit status %d counts as a success", status)
		}
		for _, reason := range []error{err, sudoError(lines), loginError(lines)} {
			if reason != nil && len(reason.Error()) > 2*maxReason {
				t.Fatalf("a reason of %d bytes", len(reason.Error()))
			}
		}
	})
}

func TestLoginErrorKeepsItsCauseAtAJumpHost(t *testing.T) {
	for said, want := range map[string]error{
		changedKeyWarning:                  errChangedKey,
		"REVOKED HOST KEY":                 errRevokedKey,
		"Permission denied (publickey)":    errRefused,
		"Too many authentication failures": errRefused,
		"kex_exchange_identification":      errDropped,
	} {
		for _, lines := range [][]string{{said}, {said, "Connection closed by UNKNOWN port 65535"}} {
			if err := loginError(lines); !errors.Is(err, want) {
				t.Errorf("loginError(%q) = %v; want %v", lines, err, want)
			}
		}
	}
}
