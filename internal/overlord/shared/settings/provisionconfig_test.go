package settings

import (
	"strings"
	"testing"

	"dominion/internal/text/config"
)

func TestProvisionConfig(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"provision: {enabled: true}": "",
		"provision: {enabled: true, approve: all, states: [init, ready, halt]}":                                                     "",
		"provision: {approve: [{mac: '52:54:*', network: 10.0.0.0/8}], rules: perceus-1.9.3, on_failure: ignore, shell: /bin/bash}": "",
		"provision: {vnfs: {method: nfs, master: m, prefix: /x}, names: 'node##', first_number: 1, listen: '127.0.0.1:0'}":          "",
		"provision: {rules: perceus}":                                 "provision.rules: ",
		"provision: {on_failure: carry-on}":                           "provision.on_failure: ",
		"provision: {shell: bash}":                                    "provision.shell: ",
		"provision: {states: [ready]}":                                "provision.states: the state init is required",
		"provision: {states: [init, ../x]}":                           "provision.states: ",
		"provision: {vnfs: {method: ftp}}":                            "provision.vnfs.method: ",
		"provision: {listen: here}":                                   "provision.listen: ",
		"provision: {legacy_listen: ':987'}":                          "",
		"provision: {legacy_listen: '98765'}":                         "provision.legacy_listen: ",
		"provision: {names: node}":                                    "provision.names: ",
		"provision: {approve: some}":                                  `overlord.yaml:1: key "approve": invalid value "some"`,
		"provision: {approve: [{}]}":                                  "to approve every node, use approve: all",
		"provision: {approve: [{mac: '52:[54'}]}":                     "is not a valid glob",
		"provision: {approve: [{network: 10.0.0.1}]}":                 "is not a valid network",
		"provision:\n  approve:\n    - {mac: '*'}\n    - {nets: x}\n": `overlord.yaml:4: key "nets": unknown`,
		"provision: {colour: red}":                                    "colour",
	} {
		c, err := config.Parse[Config]("overlord.yaml", []byte(text))
		if err == nil {
			c.State, c.Name = t.TempDir(), "x"
			err = c.Check()
		}
		if want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: %v; want %q", text, err, want)
		}
	}
}
