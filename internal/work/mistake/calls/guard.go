package calls

import (
	"encoding/json"
	"strings"

	"dominion/internal/text/lazyregexp"
	"dominion/internal/work/callargs"
	"dominion/internal/work/steps"
)

var (
	// hiddenStatus matches the end of a line whose exit status is not that of its check.
	hiddenStatus = lazyregexp.New(`(?:[^|]\| *(?:cat|head|tail|tee)\b[^|&;]*|(?:\|\||;) *(?:true|:|echo\b[^|&;]*))$`)
	// unitChange matches a command that reloads or restarts a unit.
	unitChange = lazyregexp.New(`\bsystemctl +(?:reload|restart)\b`)
	// agentRestart matches a command that takes the agent down.
	agentRestart = lazyregexp.New(`\b(?:restart|stop) +dominion-minion\b`)
)

// checkGuard reports the arguments of a guarded change that guard less than they seem to.
func (c *argumentCheck) checkGuard(args []byte) {
	var g callargs.Guard
	if json.Unmarshal(args, &g) != nil {
		return
	}
	c.checkEmpty("validate", "nothing is checked; specify a command, or omit the field")
	c.checkEmpty("apply", "the change is not put into force; specify a command, or omit the field")

	if hiddenStatus().MatchString(strings.TrimSpace(g.Validate)) && !strings.Contains(g.Validate, "pipefail") {
		c.add("the last command of validate always succeeds, so a bad file would pass; remove that command")
	}
	if unitChange().MatchString(g.Validate) {
		c.add("validate also runs if no file has changed, and is not repeated after an undo; use reload or restart " +
			"for the unit")
	}
	if strings.Contains(g.Apply, "%s") && !strings.Contains(g.Apply, "printf") && !strings.Contains(g.Apply, "date") {
		c.add("only validate replaces %s, so apply gets it as text; write the file's path")
	}
	if agentRestart().MatchString(g.Apply) || runsReboot(g.Apply) {
		c.add("apply stops the agent, which then undoes the unfinished change; restart in a separate order or step")
	}
}

func runsReboot(line string) bool {
	with, _ := json.Marshal(map[string]string{"script": line}) // A string always encodes.
	return (&steps.Step{Call: "command.shell", With: with}).RunsReboot()
}
