package simtest

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"dominion/internal/cli"
	"dominion/internal/cli/demo"
	"dominion/internal/cli/mcpserver"
	"dominion/internal/cli/webconsole"
)

// comparison is a row of commands that must do the same in a tree and in a flat fleet.
type comparison struct {
	commands string // commands names the commands that the row stands for, with commas.
	tries    int    // tries is the number of random targets in each round; zero means one.

	// lines are typed in turn, by root or by the operator before a colon. trial.expand lists their variables, and
	// trial.play the lines that are no commands. After "names", only the machines in the output are compared.
	lines []string
}

const rulesAndAlerts = "rule set, rule list, rule sign, rule remove, events, events close, alert add"

var comparisons = []comparison{
	{commands: "run", tries: 12, lines: []string{"run $TARGET $FILTERS -o json --shell -- $SCRIPT"}},
	{commands: "run", tries: 4, lines: []string{
		"run $TARGET $FILTERS --batch 1 --order-by $KEY --during-maintenance -o json -- sh $DIR/append.sh $ID",
	}},
	{commands: "run", lines: []string{"run $TARGET $FILTERS --dry-run -o json -- true"}},
	{commands: "call", tries: 3, lines: []string{"call $TARGET $FILTERS test.ping -o json"}},
	{commands: "script", lines: []string{"script script.sh $TARGET $FILTERS -o json"}},
	{commands: "steps", lines: []string{"steps steps.yaml $TARGET $FILTERS -o json"}},
	{commands: "copy", lines: []string{"copy script.sh $TARGET:$DIR/copied $FILTERS --dry-run -o json"}},
	{commands: "fetch", lines: []string{"fetch $TARGET:$DIR/script.sh $ID $FILTERS -o json"}},
	{commands: "logs", lines: []string{"logs $TARGET $DIR/script.sh $FILTERS -o json"}},
	{commands: "watch", lines: []string{"names watch $TARGET memory $FILTERS --count 1 -o jsonl"}},
	{commands: "ping", tries: 3, lines: []string{"ping $TARGET $FILTERS -o json"}},
	{commands: "machines", tries: 6, lines: []string{
		"machines $TARGET $FILTERS --fields name,state,groups,labels,facts.site.tier -o json",
	}},
	{commands: "ssh-config", tries: 2, lines: []string{"names ssh-config $TARGET"}},
	{commands: "module push, module list, module remove", lines: []string{
		"module push $TARGET $FILTERS -x site* hello.sh --during-maintenance -o json",
		"call $TARGET $FILTERS -x site* hello.say -o json",
		"module list $TARGET $FILTERS -x site* -o json",
		"module remove $TARGET $FILTERS -x site* hello --dry-run -o json",
	}},

	{commands: "label list", tries: 2, lines: []string{"label list -o json", "label list $TARGET $FILTERS -o json"}},
	{commands: "label set, label remove", tries: 2, lines: []string{
		"label set $TARGET $FILTERS $ID=yes -o json",
		"names machines --where has(labels.$ID) --fields name -o json",
		"label remove $TARGET $FILTERS $ID -o json", "label list -o json",
	}},
	{commands: "label import", lines: []string{
		"label import labels.csv --enrolled -o json", "label list -o json", "label remove * room -o json",
	}},
	{commands: "group list", lines: []string{"group list -o json"}},
	{commands: "group show", tries: len(groupNames), lines: []string{"group show $GROUP -o json"}},
	{commands: "group set, group add, group remove, group delete", lines: []string{
		"group set $ID web* -o json", "group add $ID db[2,4] -o json", "group remove $ID *3 -o json",
		"call @$ID test.ping -o json", "group delete $ID", "group list -o json",
	}},
	{commands: "maintenance", tries: 2, lines: []string{
		"maintenance list -o json",
		"maintenance list $TARGET $FILTERS -o json",
		"dave: maintenance set $TARGET $FILTERS --until 22:00 --reason $ID -o json",
		"run * -o json --shell -- $SCRIPT",
		"dave: maintenance set $TARGET $FILTERS --for 1s --reason $ID", "pass 5s",
	}},

	// The lists get patterns, because they exit with 3 for a site's machine that is given by name or by a group.
	{commands: "job list, job show, job results, job watch, job rerun, audit list", tries: 2, lines: []string{
		"run $TARGET $FILTERS -o json -- false",
		"job list $MACHINE* --limit 5 -o json", "names job show $JOB -o json", "job results $JOB -o json",
		"job watch $JOB -o json", "job rerun $JOB -o json -- true",
		"audit list --machine $MACHINE* --action order --limit 3 -o json",
	}},
	{commands: "schedule set, schedule show, schedule run, schedule sign, schedule remove", tries: 3, lines: []string{
		"names schedule set $ID $TARGET $FILTERS -x site* --every 10s -o json --shell -- $SCRIPT",
		"pass 15s",
		"names schedule show $ID -o json",
		"schedule run $ID --overlap -o json", "schedule run $ID @$GROUP --overlap -o json",
		"names schedule sign $ID -o json", "names schedule remove $ID",
	}},
	{commands: rulesAndAlerts, tries: 4, lines: []string{
		"alert add webhook $URL --stored --config overlord.yaml --name $ID --group $OTHER",
		"rule set @$GROUP $ID --when true --every 1s", "pass 10s",
		"rule list @$GROUP -o json", "rule sign @$GROUP",
		"names events *!site* --open -o json", "names events $TARGET!site* --open -o json", "alerts",
		"names events close $TARGET!site* $ID",
		"rule remove @$GROUP $ID", "alert remove $ID --config overlord.yaml", "pass 15s",
		"names events *!site* --open -o json",
	}},
	{commands: "policy check", tries: 3, lines: []string{
		"policy check alice $MACHINES command.shell -o json", "alice: run $MACHINES -o json --shell -- $SCRIPT",
		"policy check bob $MACHINES command.shell -o json", "bob: run $MACHINE -o json --shell -- $SCRIPT",
		"policy check carol $MACHINES command.shell -o json", "carol: run $MACHINE -o json --shell -- $SCRIPT",
	}},

	// This row is the last, because the machine keeps its new name.
	{commands: "machines rename", lines: []string{
		"names machines rename $MACHINE ${MACHINE}7",
		"machines ${MACHINE}7 --fields name,groups,labels -o json",
	}},
}

// comparedPolicy only excludes by labels and groups. To include by them is an intended difference.
const comparedPolicy = `
- {operators: alice, methods: "*", targets: "*!@prod"}
- {operators: bob, methods: "*", targets: "*", when: '!has(labels.rack)'}
- {operators: carol, methods: "*", targets: "*!@pool"}
- {operators: dave, methods: "@admin", targets: "*"}
- {operators: "*", read: "*", targets: "*"}
`

// differences are intended. docs/reference/names.md shows this table.
var differences = []struct{ commands, subject, inTree string }{
	{subject: "the policy", inTree: "a site's labels and groups can take a right away, but never give one"},
	{
		subject: "a site's host",
		inTree:  "needs [its name](#the-host-of-a-site) in a policy line or target that excludes machines",
	},
	{subject: "a site's dynamic group", inTree: "has only machines below that site"},
	{subject: "schedules and shared rules", inTree: "do not run on a sub-overlord's own host"},
	{subject: "a site that does not answer", inTree: "can leave machines [unknown](#while-a-site-does-not-answer)"},
	{subject: "output", inTree: "also shows routes, and the site that has set a label, group or maintenance"},
	{subject: "what a site owns", inTree: "can be changed only there; [the command says how](#what-a-site-owns)"},
	{
		subject: "lists of jobs, tokens, schedules, rules and audit records",
		inTree:  "cover one overlord, and name the sites that they omit",
	},
	{subject: "cluster data", inTree: "cover the machines of one overlord"},
	{commands: "move", inTree: "without a target, tells the sites, whose machines need no new address"},
	{commands: "map route", inTree: "shows the sub-overlords on the way"},
	{commands: "audit explain, audit verify", inTree: "cover one overlord, and name the site of another machine"},
	{subject: "Func's programs", inTree: "need their own `--delegate`, as in Func, and name the machines that they omit"},
}

// needProcesses are compared by TestFleetTreeAnswersEveryClientAsAFlatFleet in systemtest.
const needProcesses = `changes, check, connect, console, forward, inventory, job replay, request, roster adopt,
	shell, upgrade`

// takeNoTarget name no machine of the fleet. The target of install consists of hosts for ssh.
const takeNoTarget = `alert list, alert remove, alert set, alert test, approve, audit recover, audit redact, audit show,
	backup, backup list, backup verify, boot build-initramfs, boot dhcp-config,
	cluster export, cluster import, cluster instance add, cluster instance list, cluster instance remove,
	cluster instance set, cluster key rotate, cluster key show, cluster show,
	confd query candidate-pips, confd query collectors, confd query config, confd query instance-disks,
	confd query instance-ips, confd query master, confd query master-fields, confd query node-drbd,
	confd query node-instances, confd query node-pips, confd query node-role, confd query ping,
	confd query pip-by-instance-ip, confd serve, config check, demo, import func, import perceus, install,
	job cancel, job pause, job resume, links, login, logout, man, map build, map diff, map show, mcp check, mcp setup,
	machines confirm, minion, minion reset, modules, node import, nodescript install, nodescript lint,
	operator add, operator admit, operator list, operator remove, overlord health, pin, policy show,
	provisiond, recover, reject, reload, restore, roster edit, roster forget, roster init, roster move, roster publish,
	roster show, roster sign, roster status, schedule list, schedule pause, schedule resume,
	setup minion, setup overlord, status, store copy, store upgrade, token list, token revoke, version,
	vnfs clone, vnfs export, vnfs import, vnfs list, vnfs remove, vnfs unpack, whoami,
	alert send, completion bash, completion fish, completion zsh, upgrade-step jobs,
	upgrade-step check, upgrade-step version,
	perceus configure, perceus contact, perceus info, perceus init, perceus module, perceus vnfs`

func splitCommands(list string) (commands []string) {
	for command := range strings.SplitSeq(list, ",") {
		if command = strings.TrimSpace(command); command != "" {
			commands = append(commands, command)
		}
	}
	return commands
}

// listUsages returns the usage line of each command that does something, by the command's name.
func listUsages() map[string]string {
	program, free := newProgram()
	defer free()
	program.Parts = append(program.Parts, demo.Part(), mcpserver.Part(), webconsole.Part())

	usages := make(map[string]string)
	var visit func(parent *cobra.Command)
	visit = func(parent *cobra.Command) {
		for _, cmd := range parent.Commands() {
			visit(cmd)
			onlyLeadsOn := cmd.HasSubCommands() && strings.TrimSuffix(cmd.Use, " COMMAND") == cmd.Name()
			if !onlyLeadsOn && cmd.Name() != "simtest" {
				usages[strings.TrimPrefix(cmd.CommandPath(), "dominion ")] = cmd.Use
			}
		}
	}
	visit(cli.NewApp(program, os.Stdin, os.Stdout, os.Stderr, func(string) string { return "" }).Root())
	return usages
}

func TestEveryCommandHasARowInTheComparisonOfFleets(t *testing.T) {
	listed := splitCommands(needProcesses + "," + takeNoTarget)
	for _, row := range slices.Concat(comparisons, ownedComparisons) {
		for _, command := range splitCommands(row.commands) {
			if !strings.Contains(strings.Join(row.lines, "\n"), command+" ") {
				t.Errorf("the row of %q has no line with that command", command)
			}
			listed = append(listed, command)
		}
	}
	for _, d := range differences {
		listed = append(listed, splitCommands(d.commands)...)
	}

	usages := listUsages()
	for command := range usages {
		if !slices.Contains(listed, command) {
			t.Errorf("dominion %s has no row; add it to comparisons, or to a list below them", command)
		}
	}
	for _, command := range listed {
		if usages[command] == "" {
			t.Errorf("a row names %q, which is not a command", command)
		}
	}

	machines := regexp.MustCompile(`TARGET|MACHINE|GROUP|MEMBERS`)
	for _, command := range splitCommands(takeNoTarget) {
		if command != "install" && machines.MatchString(usages[command]) {
			t.Errorf("dominion %s takes a target: %s", command, usages[command])
		}
	}
}

func TestManualShowsTheIntendedDifferences(t *testing.T) {
	table := "\n\n| what | in a tree |\n|---|---|\n"
	for _, d := range differences {
		if d.commands != "" {
			d.subject = "`" + strings.Join(splitCommands(d.commands), "`, `") + "`"
		}
		table += fmt.Sprintf("| %s | %s |\n", d.subject, d.inTree)
	}

	page, err := os.ReadFile("../../../docs/reference/names.md")
	noError(t, err)
	if !strings.Contains(string(page), table+"\n") {
		t.Errorf("docs/reference/names.md lacks this table:%s", table)
	}
}
