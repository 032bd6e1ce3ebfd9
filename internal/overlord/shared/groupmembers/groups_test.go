package groupmembers

import (
	"encoding/json"
	"strings"
	"testing"

	"dominion/internal/machine/label"
	"dominion/internal/machine/partial"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/wire/session"
	"dominion/target"
)

// copyOfSite has a machine for each way in which a mark can reach a site. The site has enrolled one more since.
const copyOfSite = `{"version": "1",
"catalogue": {"above": [
	{"name": "top", "groups": {"pool": {}, "prod": {"target": "*", "where": "'env' in labels && labels.env == 'prod'"},
		"bare": {"target": "*", "where": "!has(labels.env)"}, "named": {"target": "n*"}}},
	{"name": "middle", "groups": {"pool": {}}}]},
"records": [
	{"machines": "plain,own"},
	{"machines": "top", "above": [{"author": "top", "labels": {"env": "prod"}, "groups": ["pool"]}]},
	{"machines": "middle", "above": [{"author": "middle", "labels": {"env": "prod"}, "groups": ["pool"]}]},
	{"machines": "overruled", "above": [
		{"author": "top", "labels": {"env": "test"}}, {"author": "middle", "labels": {"env": "prod"}}]},
	{"machines": "moved", "aside": [{"author": "former", "labels": {"env": "prod"}, "groups": ["pool"]}]},
	{"machines": "withheld", "partial": true}]}`

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestEachMachineOfASiteIsInOutOrUnknown(t *testing.T) {
	co := coretest.Open(t)
	machines := strings.Fields("middle moved new overruled own plain top withheld")
	co.Fleet.Load(machines, nil)
	coretest.SetGroup(t, co, "pool", "own")
	labels := []storage.LabelChange{{Machines: []string{"own", "overruled"}, Set: label.Set{"env": "prod"}}}
	_, err := co.Storage.ChangeLabels(t.Context(), "operator/alice", labels, false)
	noError(t, err)

	var page session.DirectoryResult
	noError(t, json.Unmarshal([]byte(copyOfSite), &page))
	records, err := new(directory.Records).Apply([]session.DirectoryResult{page}, directory.MaxCopy)
	noError(t, err)
	c, err := directory.NewCopy(records, nil)
	noError(t, err)
	co.Directory.SetCopy(c)

	rights := NewRights(co.Directory.Now(), co.Storage, machines)
	for _, tt := range []struct{ target, in, unknown string }{
		{"@prod", "middle own top", "new withheld"},
		{"*!@prod", "overruled plain", "new withheld"},
		{"@pool", "middle own top", "new withheld"},
		{"*!@pool", "overruled plain", "new withheld"},
		{"@bare", "plain", "new withheld"},
		{"@named", "new", ""},
		{"@named!@pool", "", "new"},
		{"@named,@pool", "middle new own top", "withheld"},
		{"m*&@prod", "middle", ""},
	} {
		e, err := target.Parse(tt.target)
		noError(t, err)
		groups := make(map[string]partial.Group)
		for _, name := range e.Groups() {
			groups[name] = rights.FindGroup(name)
		}

		got, err := partial.Resolve(e, machines, groups)
		in, unknown := strings.Join(got.In.List(), " "), strings.Join(got.Unknown.List(), " ")
		if in != tt.in || unknown != tt.unknown || err != nil {
			t.Errorf("%s has %q, and perhaps %q, %v; want %q and %q", tt.target, in, unknown, err, tt.in, tt.unknown)
		}
	}
}
