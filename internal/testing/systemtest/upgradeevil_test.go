//go:build system

package systemtest_test

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"dominion/call"
	"dominion/client"
	"dominion/internal/deploy/upgrade"
	"dominion/internal/testing/fleettest/program"
)

// swapBlob makes the overlord serve other bytes for a file that it has.
func (s *site) swapBlob(signed, other []byte) {
	s.t.Helper()
	swapped := 0
	err := filepath.WalkDir(s.state, func(path string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Base(filepath.Dir(path)) != "blobs" || !bytes.Equal(readFile(s.t, path), signed) {
			return err
		}
		swapped++
		if err := os.Chmod(path, 0o600); err != nil {
			return err
		}
		return os.WriteFile(path, other, 0o600)
	})
	if err != nil || swapped != 1 {
		s.t.Fatalf("%d files of the overlord were swapped: %v", swapped, err)
	}
}

// Whoever holds the overlord alters the program, alters the order, replays it, and delivers an old one late.
func TestFleetUpgradeEvilOverlord(t *testing.T) {
	t.Parallel()
	s := newUpgradeSite(t, program.Today(t))
	s.add(s.binary, "")
	s.await(1)
	mark, ran := s.marks("ran")
	evil := []byte("#!/bin/sh\necho >>" + mark + "\n")
	signed := bytes.Repeat([]byte("#"), len(evil))
	file := s.executable("signed", signed)
	if _, err := s.conn.Send(t.Context(), file, client.SendOptions{}); err != nil {
		t.Fatal(err)
	}
	s.swapBlob(signed, evil)
	s.upgrade("m01", "--program", runtime.GOARCH+"="+file).exits(3).tells("not the one that the order names")

	order := func(program []byte) string {
		return fmt.Sprintf(`{"programs":{%q:"sha256:%x"},"manifest":"sha256:%064d","manifest_size":1}`, runtime.GOARCH, sha256.Sum256(program), 0)
	}
	heldBack := s.ordered(upgrade.MethodUpgrade, order(signed), "m01", time.Now(), time.Now().Add(time.Hour))
	good := s.another("good")
	s.upgrade("m01", "--program", good).exits(0)
	fresh := s.ordered(upgrade.MethodUpgrade, order(readFile(t, good)), "m01", time.Now(), time.Now().Add(time.Hour))

	thief := s.possess("overlord")
	altered := callOf(t, fresh, upgrade.MethodUpgrade, "m01")
	altered.Args = []byte(order(evil))
	if v := thief.send("m01", altered).wait(t); !strings.Contains(v.detail, "differ from those that operator/root "+
		"signed") {
		t.Errorf("an order with another digest: %v; want it refused", v)
	}
	for _, want := range []call.Code{call.OK, call.Repeated} {
		if v := thief.send("m01", callOf(t, fresh, upgrade.MethodUpgrade, "m01")).wait(t); v.code != want {
			t.Errorf("an order, and its replay: %v; want %v", v, want)
		}
	}
	if v := thief.send("m01", callOf(t, heldBack, upgrade.MethodUpgrade, "m01")).wait(t); !strings.Contains(v.detail, "this order is older than job") {
		t.Errorf("an order that was held back: %v; want it refused", v)
	}
	if ran() != 0 || !bytes.Equal(readFile(t, s.installed("m01")), readFile(t, good)) {
		t.Errorf("the overlord's program ran %d times, or is installed", ran())
	}
}
