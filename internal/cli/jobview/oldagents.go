package jobview

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/text/errtext"
	"dominion/module"
)

const escapedNames = "names that are not UTF-8"

// newerFields are the fields of copy's and command's methods that a release refuses.
var newerFields = []struct{ name, feature string }{
	{"diff", "--diff"},
	{"mode", "--mode"},
	{"owner", "--owner=USER:GROUP"},
	{"group", "--owner=USER:GROUP"},
	{"escaped", escapedNames},
	{"login", "--login"},
	{"delete", "--delete"},
	{"spare", "--delete"},
	{"max_delete", "--max-delete"},
	{"exclude", "--exclude-files"},
	{"match", "wildcards"},
}

// CheckOverlordKnows returns an error if the arguments use a field that the overlord's schema lacks.
func CheckOverlordKnows(s module.Schema, arguments []byte) error {
	var given map[string]json.RawMessage
	if err := json.Unmarshal(arguments, &given); err != nil {
		return fmt.Errorf("cannot parse the order's arguments: %w", err)
	}
	for _, f := range newerFields {
		if _, known := s.Field(f.name); !known && given[f.name] != nil {
			return fmt.Errorf("the overlord is too old for %s; upgrade it", f.feature)
		}
	}
	return nil
}

// ExplainOldAgents adds the cause to the error of a job that old agents have refused.
func ExplainOldAgents(err error) error {
	e, ok := errors.AsType[*cli.ExitError](err)
	if !ok {
		return err
	}
	for _, f := range newerFields {
		if strings.Contains(err.Error(), errtext.NoField+strconv.Quote(f.name)) {
			return cli.ExitWith(e.Code, fmt.Sprintf("%v\nan agent that rejects the field %q is too old for %s and "+
				"has done nothing; upgrade it", err, f.name, f.feature))
		}
	}
	if strings.Contains(err.Error(), errtext.NewerManifest) {
		return cli.ExitWith(e.Code, fmt.Sprintf("%v\nthe agent, or an overlord above it, is too old for %s; upgrade it", err, escapedNames))
	}
	return err
}

// TellTooOld explains the answer of agents that lack the order's method.
func (o *Ordering) TellTooOld() {
	if slices.ContainsFunc(o.View.Folder.Groups(), func(g *client.Group) bool { return g.Code == call.NotFound }) {
		o.View.Tell("agents that do not have %s are too old; run dominion upgrade, then try again", o.Request.Method)
	}
}
