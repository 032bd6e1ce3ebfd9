// Package modules has the modules of Func under their old names, with the arguments
// and answers that its programs know. Most of their methods are put together of the
// machine's own (Env.Call), so that there is one way to do each thing; the shapes are
// all that is here. docs/modules/func.md lists them.
package modules

import "dominion/internal/func/funcd"

// All returns every module with Func's shape. Reading it shows what runs. fleet is what is
// below the machine; nil: nothing.
func All(fleet Fleet) []funcd.Module {
	return append(
		funcd.Trial(),
		certmastermod(fleet),
		command(),
		copyfile(),
		cpu(),
		delegationModule(),
		disk(),
		factModule(),
		filetracker(),
		getargs(),
		getfile(),
		hardware(),
		mount(),
		nagiosCheck(),
		networktest(),
		overlord(fleet),
		portinfo(),
		process(),
		pullfile(),
		reboot(),
		rpms(),
		service(),
		sysctl(),
		users(),
		yumcmd(),
	)
}
