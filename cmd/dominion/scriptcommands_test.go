package main

import (
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"dominion/api/apipb"
	"dominion/internal/minion"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/freeport"
	"dominion/internal/testing/fleettest/oldsite"
)

// cmdWatched runs "watched NAME FILE": a minion more, with the configuration in the
// file, whose rules must find something: it returns when the overlord has been told.
func cmdWatched(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: watched NAME FILE")
	}
	f := ts.Value(fleetKey{}).(*scriptFleet)
	cfg, err := minion.LoadConfig(ts.MkAbs(args[1]))
	ts.Check(err)
	resp, err := f.Conn.Admin.CreateToken(f.T.Context(), &apipb.CreateTokenRequest{Name: args[0]})
	ts.Check(err)
	cfg.Token = resp.Token
	f.minions[args[0]] = f.Enrol(args[0], cfg)
	f.Until("the overlord has events of "+args[0], func() bool {
		stream, err := f.Conn.Events.Events(f.T.Context(), &apipb.EventsRequest{Open: true})
		ts.Check(err)
		defer stream.Close()
		found := false
		for stream.Receive() {
			for _, e := range stream.Msg().GetEvents() {
				found = found || e.GetMachine() == args[0]
			}
		}
		return found
	})
}

// running returns how many jobs run.
func (f *scriptFleet) running() string {
	resp, err := f.Conn.Fleet.Status(f.T.Context(), &apipb.StatusRequest{})
	if err != nil {
		f.T.Fatal(err)
	}
	return strconv.FormatUint(resp.GetRunningJobs(), 10)
}

// cmdSite runs "site FILE": an overlord that provisions as the YAML in FILE says,
// on a port of its own. BOOT is its address for firmware.
func cmdSite(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 1 || len(args) > 2 {
		ts.Fatalf("usage: site FILE [STATEDIR]")
	}
	cfg, err := settings.LoadConfig(ts.MkAbs(args[0]))
	ts.Check(err)
	cfg.Provision.Enabled, cfg.Provision.Listen = true, "127.0.0.1:0"
	if len(args) == 2 {
		cfg.Provision.Statedir = ts.MkAbs(args[1])
	}
	f := ts.Value(fleetKey{}).(*scriptFleet)
	f.Fleet = fleettest.Start(ts.Value(testKey{}).(testing.TB), cfg)
	boot, err := os.ReadFile(filepath.Join(f.State, "boot_address"))
	ts.Check(err)
	ts.Setenv("DOMINION_STATE", f.State)
	ts.Setenv("ADDR", f.Address)
	ts.Setenv("BOOT", strings.TrimSpace(string(boot)))
}

// cmdBoots runs "boots MAC FILE [ADDRESS]": a machine boots by network, from an
// address of loopback; FILE is the script that it gets.
func cmdBoots(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 || len(args) > 3 {
		ts.Fatalf("usage: boots MAC FILE [ADDRESS]")
	}
	dialer := new(net.Dialer)
	if len(args) == 3 {
		dialer.LocalAddr = &net.TCPAddr{IP: net.ParseIP(args[2])}
	}
	tr := &http.Transport{DialContext: dialer.DialContext}
	defer tr.CloseIdleConnections()
	resp, err := (&http.Client{Transport: tr}).Get("http://" + ts.Getenv("BOOT") + "/boot/ipxe?mac=" + args[0])
	ts.Check(err)
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	ts.Check(err)
	ts.Check(os.WriteFile(ts.MkAbs(args[1]), b, 0o600))
}

// cmdOldSite runs "oldsite DIR": the / of an old overlord of Func.
func cmdOldSite(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: oldsite DIR")
	}
	oldsite.New(ts.Value(testKey{}).(testing.TB), ts.MkAbs(args[0]))
}

// cmdFace runs "face NAME TOKENFILE ACLDIR": a minion more, which answers Func's programs
// at $FACE as the access lists say.
func cmdFace(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 3 {
		ts.Fatalf("usage: face NAME TOKENFILE ACLDIR")
	}
	f := ts.Value(fleetKey{}).(*scriptFleet)
	addr := freeport.Address(f.T, "tcp")
	f.minions[args[0]] = f.Enrol(args[0], minion.Config{
		State: ts.MkAbs("state-" + args[0]), TokenFile: ts.MkAbs(args[1]), Listen: addr, Overlords: []string{f.Address},
		Func: minion.Func{Enabled: true, ACLDir: ts.MkAbs(args[2])},
	})
	ts.Setenv("FACE", addr)
}
