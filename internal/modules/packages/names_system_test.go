//go:build system

package packages

import (
	"testing"

	"dominion/internal/testing/fleettest/night"
)

func TestFleetProvidedNames(t *testing.T) {
	eachManager(t, func(t *testing.T, name string, r repo) {
		if name == "dnf" {
			night.Only(t) // Each start of dnf takes half a second.
		}
		provides := extras{control: "Provides: vim, editor\n"}
		r.addWith(t, pkg{"vim-enhanced", "1", ""}, provides)
		r.add(t, pkg{"editor", "1", ""})
		r.says(t, "install", names("vim").and("refresh"), `"changes":[{"name":"vim-enhanced"`, succeeds)
		r.says(t, "installed", names("vim", "vim:"+r.arch()), `"provided_by":"vim-enhanced"}],"all":true`)
		r.says(t, "installed", names("vim:s390x"), `"all":false`)

		r.addWith(t, pkg{"vim-enhanced", "2", ""}, provides)
		r.says(t, "install", names("vim").and("refresh"), `"changed":false`+succeeds)
		r.says(t, "install", names("editor"), `"changes":[{"name":"editor"`, succeeds)
		r.says(t, "upgrade", names("vim"), `"from":"1`+r.rel+`","to":"2`+r.rel+`"}]`+succeeds)

		const refusal = `failed: no package "vim" is installed; that name is only provided by vim-enhanced`
		r.says(t, "remove", names("vim").and("dry_run"), refusal)
		r.says(t, "remove", names("editor", "vim"), `"changed":false`, refusal)
		r.says(t, "remove", names("vim", "vim-enhanced"), `"changes":[{"name":"vim-enhanced"`, succeeds)
		r.says(t, "remove", names("vim"), `"changed":false`+succeeds)
		r.says(t, "upgrade", names("opensll"), `"warning":"not installed: opensll"`+succeeds)
		r.says(t, "remove", names("editor", "dry_run"), `"changed":false`, "use dry_run=true")
	})
}

func TestFleetNameWithAVersionRemovesOneKernel(t *testing.T) {
	eachManager(t, func(t *testing.T, name string, r repo) {
		if name == "apt" {
			r.add(t, pkg{"kern", "1", ""})
			r.says(t, "install", names("kern").and("refresh"), succeeds)
			r.says(t, "remove", names("kern-1"), `"changed":false`+succeeds) // To apt, that is another name.
			return
		}
		if name == "dnf" {
			night.Only(t)
		}

		several := extras{kernel: true}
		r.addWith(t, pkg{"kern", "1", ""}, several)
		r.says(t, "install", names("kern-1"), succeeds)
		r.addWith(t, pkg{"kern", "2", ""}, several)
		for _, a := range []args{{"dry_run": true}, {}} {
			r.says(t, "upgrade", a.and("refresh"), `"changes":[{"name":"kern","arch":"noarch","to":"2-1"}]`+succeeds)
		}

		r.says(t, "installed", names("kern-1", "kern-2-1.noarch"), `"all":true`)
		r.says(t, "remove", names("kern-1-1"), `"changes":[{"name":"kern","arch":"noarch","from":"1-1"}]`+succeeds)
	})
}
