package guess

import "slices"

// forms has the commands whose usage line does not show how to do what users try with them.
var forms = map[string]string{
	"alert add": "for an alert destination: dominion alert add KIND URL; " +
		"for a rule that raises alerts: dominion rule set GROUP NAME --when CONDITION",
	"cert list": "for certificates: dominion cert list; for pending requests: dominion cert pending",
	"group add": "for a list of machines: dominion group add NAME MEMBERS; " +
		"for a condition: dominion group set NAME TARGET --dynamic --where CONDITION",
	"operator add": "for the login: dominion operator add NAME; " +
		"its rights are set in the policy, see docs/security/policy.md",
	"schedule set": "for a command: dominion schedule set NAME TARGET --cron '0 3 * * *' -- COMMAND; " +
		"for a local script: dominion schedule set NAME TARGET --cron SPEC --stdin FILE -- sh",
}

// Form returns advice for a command that has refused its flags or the number of its arguments, or "".
func Form(command string) string { return forms[command] }

const showFacts = "for the operating system, hardware and other facts: dominion machines show TARGET"

// InventorySection returns advice for a word that users take for a section of the inventory, or "".
func InventorySection(word string) string {
	if slices.Contains([]string{"os", "facts", "grains", "hardware", "cpu", "memory", "disks", "network"}, word) {
		return showFacts
	}
	return ""
}
