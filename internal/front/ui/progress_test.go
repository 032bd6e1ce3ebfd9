package ui

import (
	"testing"

	"dominion/call"
)

func TestProgressLine(t *testing.T) {
	c := call.Counts{Targeted: 40, Answered: 11, Failed: 1}
	if got, want := progressLine(c, "web[13-40]", 80), "12/40: 11 ok, 1 failed, 28 pending: web[13-40]"; got != want {
		t.Errorf("progressLine = %q; want %q", got, want)
	}
	if got, want := progressLine(c, "web[13-40]\x1b", 10), "12/40: 11…"; got != want {
		t.Errorf("progressLine = %q; want %q", got, want)
	}
	if got, want := progressLine(call.Counts{Answered: 2, Unreachable: 1}, "", 80), "2 ok, 1 no response"; got != want {
		t.Errorf("without a total, progressLine = %q; want %q", got, want)
	}
}
