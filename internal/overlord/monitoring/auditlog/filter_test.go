package auditlog

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"dominion/api/apipb"
	"dominion/api/auditpb"
)

func TestFilterAcceptsWhatOnlyAnotherReleaseWrites(t *testing.T) {
	t.Parallel()
	o := newScene(t)
	asked := &apipb.AuditListRequest{Action: "former.action", Actor: "former"}
	wantError(t, o.checkFilter(t.Context(), asked), "unknown action")
	o.record(t, asked.Action)
	wantError(t, o.checkFilter(t.Context(), asked), "invalid actor")
	must(t, o.Storage.Record(t.Context(), &auditpb.Record{Actor: asked.Actor, Action: "order"}))
	must(t, o.checkFilter(t.Context(), asked))
}

// The test finds the actions that the source has in a record's literal, or in a constant.
func TestFilterKnowsTheActionsOfTheSource(t *testing.T) {
	t.Parallel()
	written := regexp.MustCompile(`(?:\bAction:|\.Action =|\b[aA]ction[A-Z]\w* +=) +"([a-z.-]*[a-z])"`)
	known := strings.Fields(actions)
	check := func(path string, _ fs.DirEntry, err error) error {
		isTest := strings.HasSuffix(path, "_test.go") || strings.HasSuffix(filepath.Dir(path), "test")
		if err != nil || isTest || !strings.HasSuffix(path, ".go") {
			return err
		}
		source, err := os.ReadFile(path)
		for _, found := range written.FindAllStringSubmatch(string(source), -1) {
			if !slices.Contains(known, found[1]) {
				t.Errorf("%s writes the action %q; add it to actions", path, found[1])
			}
		}
		return err
	}
	for _, dir := range []string{"overlord", "provision", "store", "wire/enrol", "../audit"} {
		must(t, filepath.WalkDir("../../../"+dir, check))
	}
}
