package eventstore

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// closingEvidence says for each part that stores events itself why a restart cannot make it close one wrongly.
var closingEvidence = map[string]string{
	"certs":      "it reads the certificates from the store",
	"cleanups":   "a step's result, or an operator's command",
	"eventstore": "a machine's report or removal; notices wait for Core.IsSettled",
	"presence":   "a session or an answer; clones are loaded; the refusal of most machines waits for Core.IsSettled",
	"scheduler":  "a run's result, or the plan from stored schedules and receipts",

	"provisioning":    "a boot, a power command, or a change of the node",
	"rosterapprovals": "the stored state of a request, or the age of an alarm",
}

func TestEachPartClosesItsEventsOnEvidence(t *testing.T) {
	raises := regexp.MustCompile(`[eE]vents\.(Raise|Sync)\(|\.(RaiseOwn|AddEvent|AddNewEvent)\(`)
	files, err := filepath.Glob("../../*/*/*.go")
	if err != nil || len(files) == 0 {
		t.Fatal(files, err)
	}

	for _, file := range files {
		if strings.HasSuffix(file, "_test.go") || closingEvidence[filepath.Base(filepath.Dir(file))] != "" {
			continue
		}

		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if raises.Match(text) {
			t.Errorf("%s stores events; use Part.Notices, or see Keeper.Raise and add it to closingEvidence", file)
		}
	}
}
