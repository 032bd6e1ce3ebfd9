package sharedrules

import (
	"testing"

	"dominion/call"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantCode(t *testing.T, what string, err error, want call.Code) {
	t.Helper()
	if call.CodeOf(err) != want {
		t.Errorf("%s: %v; want the code %v", what, err, want)
	}
}
