//go:build system

package systemtest_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/clock"
	"dominion/internal/testing/fleettest/program"
)

func TestFleetKeyStaysInSoftHSM(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("softhsm2-util"); err != nil {
		t.Skip("softhsm2 is missing")
	}
	dir, now := t.TempDir(), clock.New(t, 1)
	env := []string{"SOFTHSM2_CONF=" + dir + "/conf", "SSH_AUTH_SOCK=" + dir + "/agent", now.Env()}
	s := newSite(t, program.Clock(t), env...)
	s.up("--autosign", "m*")
	s.minion("m01")
	old := *s
	old.binary = program.LastRelease(t)
	old.minion("m02")
	agent := s.process("ssh-agent", "ssh-agent", "-D", "-a", dir+"/agent")
	s.until("ssh-agent listens", func() bool { return fleettest.Exists(dir + "/agent") })
	s.shell("export " + env[0] + " " + env[1] + `; module=/usr/lib/softhsm/libsofthsm2.so
mkdir tokens; echo "directories.tokendir = $PWD/tokens" >$SOFTHSM2_CONF
softhsm2-util --init-token --free --label ann --pin 1234 --so-pin 1234
pkcs11-tool --module $module --login --pin 1234 --keypairgen --key-type EC:prime256v1 --id 01
printf '#!/bin/sh\necho 1234\n' >pin; chmod +x pin
SSH_ASKPASS=$PWD/pin SSH_ASKPASS_REQUIRE=force ssh-add -s $module; ssh-add -L >token.pub
ssh-keygen -q -N '' -t ed25519 -f edwards; ssh-keygen -q -N '' -t ecdsa -f unloaded`)

	ann, token := s.user("ann"), s.write("ann.token", s.root.do("operator add ann").out.String())
	login := func(key string) *command {
		return ann.run("login", "--overlord", s.address, "--pin", s.pin, "--token-file", token, "--key", key, "ann")
	}
	login("edwards.pub").exits(2).tells("ssh-keygen -t ecdsa")
	login("unloaded").exits(2).tells("private key")
	login("unloaded.pub").exits(1).tells("ssh-agent does not have the key")
	login("token.pub").exits(0)
	s.await(2)
	ann.do("run * -- echo signed").prints("(2)", "signed")
	ann.onTerminal("run", "-t", "m01", "--shell", "--", "echo $((6*7))").shows("42")
	ann.do("rule set * never --when false")
	ann.do("schedule set rare m01 --every 300d -- true")

	cert := filepath.Join(ann.home, ".config/dominion/ann/cert.pem")
	before, _ := os.ReadFile(cert)
	now.Wrong(25 * 24 * time.Hour)
	ann.do("whoami").prints("key in ssh-agent")
	if after, _ := os.ReadFile(cert); string(after) == string(before) {
		t.Error("the certificate was not renewed")
	}
	ann.do("call m01 test.ping")
	s.shell("! grep -r 'PRIVATE KEY' " + ann.home)
	agent.kill()
	ann.run("status").exits(1).tells("ssh-agent")
}
