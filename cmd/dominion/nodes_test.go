package main

import (
	"encoding/json"
	"os"
	"regexp"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"dominion/internal/provision/bmc/bmctest"
)

// cmdBMC runs "bmc VARIABLE": a Redfish BMC. VARIABLE_PIN is its pin, and the file password has its password.
func cmdBMC(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: bmc VARIABLE")
	}
	b := bmctest.Redfish(ts.Value(testKey{}).(testing.TB), nil)
	ts.Setenv(args[0], b.URL)
	ts.Setenv(args[0]+"_PIN", b.Pin)
	ts.Check(os.WriteFile(ts.MkAbs("password"), []byte(bmctest.Password+"\r\n"), 0o600))
}

// cmdReports runs "reports FILE WORD…": provisiond reports on the boot whose iPXE script is in FILE.
func cmdReports(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: reports FILE WORD…")
	}
	word := make(map[string]string)
	for _, m := range regexp.MustCompile(`dominion\.(\w+)=(\S+)`).FindAllStringSubmatch(ts.ReadFile(args[0]), -1) {
		word[m[1]] = m[2]
	}
	session, err := json.Marshal(map[string]any{"hwaddr": []string{word["mac"]}, "state": "init", "nonce": word["nonce"], "pin": word["pin"], "servers": []string{word["server"]}})
	ts.Check(err)
	ts.Check(os.WriteFile(ts.MkAbs("session"), session, 0o600))
	ts.Setenv("DOMINION_SESSION", ts.MkAbs("session"))
	ts.Check(ts.Exec("provisiond", append([]string{"--report"}, args[1:]...)...))
}
