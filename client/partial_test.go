package client_test

import (
	"testing"

	"dominion/call"
	"dominion/client"
)

func TestPartialAnswersFoldOnlyIfADigestProvesThemEqual(t *testing.T) {
	const proven = `{"stdout":"x","stdout_cut":9,"stdout_whole_sha256":"aa"}`
	for name, c := range map[string]struct {
		output string
		cut    uint64
		groups int
	}{
		"whole":                    {`{"stdout":"\"cut\":1"}`, 0, 1},
		"truncated with a digest":  {proven, 0, 1},
		"truncated without one":    {`{"stdout":"x","stdout_cut":9}`, 0, 3},
		"one of two has a digest":  {`{"stdout_cut":9,"stdout_whole_sha256":"aa","stderr_cut":9}`, 0, 3},
		"a list that is not whole": {`{"packages":[],"cut":9}`, 0, 3},
		"abridged":                 {`{"answer_sha256":"aa","exit":0}`, 9, 1},
		"abridged and truncated":   {`{"answer_sha256":"aa","stdout_cut":9}`, 9, 3},
		"removed":                  {"", 9, 2},
	} {
		var f client.Folder
		for _, names := range [][]string{{"a", "b"}, {"c"}} {
			f.Add(&client.Group{Names: names, Status: call.Answered, Output: []byte(c.output), Cut: c.cut})
		}
		if got := len(f.Groups()); got != c.groups {
			t.Errorf("%s: %d groups; want %d", name, got, c.groups)
		}
	}
}
