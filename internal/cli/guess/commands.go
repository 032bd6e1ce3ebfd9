package guess

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// A row gives the same advice for each of its words.
type row struct {
	words  string // words has spaces between them; "*" stands for any word.
	advice string // advice is a command without "dominion", or a sentence that begins with "for" or "there".
}

const (
	useAnsible = "there are no playbooks or states in Dominion; to run a list of commands: dominion steps FILE " +
		"TARGET; " +
		"for Ansible through Dominion, see docs/daily/shell.md"
	addMachine = "for a command line that enrols a machine: dominion token create --install; " +
		"for an installation over ssh: dominion install HOST"
)

// topCommands has the first words that are no commands.
var topCommands = []row{
	{"list ls inventory-list fleet servers nodeattr", "machines"},
	{"facts fact grains gather info show describe", "machines show TARGET"},
	{"offline down unreachable away", "machines --offline"},
	{"cmd command execute sh bash adhoc pdsh pssh clush", "run TARGET -- COMMAND"},
	{"ssh terminal tty attach", "shell MACHINE"},
	{"scp rsync sync push put upload deploy send pdcp", "copy FILE TARGET:PATH"},
	{"pull get download collect rcopy", "fetch TARGET:PATH DIR"},
	{"tunnel port-forward portforward proxy", "forward LOCAL:MACHINE:PORT"},
	{"tail journal journalctl syslog", "logs TARGET"},
	{"service services systemctl systemd restart start stop", "call TARGET service.restart SERVICE"},
	{"package pkg apt yum dnf", "call TARGET package.install PACKAGE"},
	{"update updates patch patches", "for packages: dominion call TARGET package.upgrade; " +
		"for agents: dominion upgrade TARGET"},
	{"reboot", "call TARGET reboot.now"},
	{"disk df disks", "call TARGET disk.usage"},
	{"ps process processes", "call TARGET process.list"},
	{"uptime", "run TARGET -- uptime"},
	{"top htop stats monitor", "watch TARGET"},
	{"metrics prometheus grafana exporter", "for the load of machines: dominion watch TARGET; " +
		"for Prometheus and Grafana, see docs/operate/metrics.md"},
	{"bundle support support-bundle diag diagnose diagnostics sosreport", "status --bundle FILE"},
	{"ephemeral autoscale autoscaling", "token create --cloud-init --ephemeral 15m"},
	{"user users", "for accounts on machines: dominion call TARGET user.list; " +
		"for people who give orders: dominion operator list"},
	{"role roles rbac acl permissions access rights", "policy show"},
	{"key keys salt-key accept", "for pending certificate requests: dominion cert pending; to accept one: dominion " +
		"cert sign NAME"},
	{"add join enrol enroll register bootstrap onboard", addMachine},
	{"remove rm delete decommission deregister", "machines remove NAME"},
	{"uninstall", "for uninstalling the agent, see docs/operate/machines.md; after that, remove the machine from " +
		"the fleet: dominion machines remove NAME"},
	{"rename mv", "machines rename OLD NEW"},
	{"revoke", "cert revoke NAME"},
	{"history tasks runs", "job list"},
	{"cancel kill abort", "job cancel ID"},
	{"retry rerun", "job rerun ID"},
	{"results result output", "job results ID"},
	{"cron crontab timer timers", "schedule set NAME TARGET --cron SPEC -- COMMAND"},
	{"rollout rolling canary batch", "help rollouts"},
	{"alerts problems incidents warnings", "for open problems: dominion events --open; " +
		"for alert destinations: dominion alert list"},
	{"notify notification notifications webhook slack", "alert add KIND URL"},
	{"health doctor", "status"},
	{"ui web gui dashboard", "console"},
	{"server master serve init", "setup overlord"},
	{"drain mute", "maintenance set TARGET --for 2h"},
	{"contexts context", "login list"},
	{"doc docs manual ansible-doc", "for methods: dominion modules; for commands: dominion help --all"},
	{"playbook play apply state highstate ansible-playbook", useAnsible},
	{"vault pillar secret secrets", "there is no secret store in Dominion; to keep arguments out of logs, use " +
		"--private"},
	{"salt ansible", "call TARGET MODULE.METHOD"},
}

// subcommands has the guessed subcommands, by the command before them.
var subcommands = map[string][]row{
	"alert": {
		{"silence mute", "maintenance set TARGET --for 2h"},
		{"ack acknowledge resolve close", "there is no way to acknowledge an event; it closes when its cause is " +
			"resolved; " +
			"to silence a machine: dominion maintenance set TARGET --for 2h"},
		{"rule rules", "rule list"},
	},
	"audit":  {{"log logs search tail", "audit list"}},
	"backup": {{"restore", "restore FILE"}, {"add begin create new now run start", "backup FILE"}},
	"cert": {
		{"accept approve add", "cert sign NAME"},
		{"remove delete rm", "cert revoke NAME"},
	},
	"cluster candidate": {{"list ls show", "cluster show"}},
	"cluster node":      {{"list ls show", "cluster show"}},
	"config": {
		{"validate test verify lint", "config check"},
		{"reload", "reload"},
		{"set edit", "for a change, edit overlord.yaml or minion.yaml in /etc/dominion; then run: dominion config check"},
	},
	"group": {
		{"rm del", "for the whole group: dominion group delete NAME; " +
			"for some of its machines: dominion group remove NAME MEMBERS"},
		{"members", "group show NAME"},
	},
	"job": {
		{"kill stop abort remove delete rm", "job cancel ID"},
		{"log logs output result lookup", "job results ID"},
		{"status", "job show ID"},
		{"follow attach wait tail", "job watch ID"},
		{"retry", "job rerun ID"},
		{"active running", "job list --open"},
	},
	"login":    {{"remove delete rm", "logout CONTEXT"}},
	"machines": {{"add create new join enrol enroll register", addMachine}, {"facts grains", "machines show TARGET"}},
	"minion": {
		{"list ls status", "machines"},
		{"show info", "machines show TARGET"},
		{"remove delete rm", "machines remove NAME"},
		{"rename", "machines rename OLD NEW"},
		{"add", addMachine},
	},
	"module":     {{"doc docs help", "modules MODULE"}},
	"nodescript": {{"list ls", "nodescript explain NODE STATE"}},
	"operator":   {{"revoke disable", "operator remove NAME"}},
	"policy": {
		{"test try simulate", "policy check OPERATOR TARGET METHOD"},
		{"set add edit", "for changes to the policy, edit policy.yaml in the overlord's state directory; " +
			"see docs/security/policy.md; check the file with dominion config check FILE; apply it with dominion reload"},
	},
	"request": {{"list ls", "approve"}, {"show", "approve ID --show"}, {"remove delete cancel", "reject ID"}},
	"setup":   {{"server master", "setup overlord"}, {"agent machine client", "setup minion"}},
	"status": {{"*", "for a machine: dominion machines show TARGET; " +
		"for a service: dominion call TARGET service.status SERVICE"}},
	"vnfs": {{"add create", "vnfs import SOURCE"}},
}

func findAdvice(rows []row, word string) string {
	for _, r := range rows {
		if slices.Contains(strings.Fields(r.words), strings.ToLower(word)) || r.words == "*" && !isOption(word) {
			return r.advice
		}
	}
	return ""
}

// Command returns advice for the words after "dominion", of which the first is no command, or "".
func Command(words []string) string {
	if len(words) == 0 {
		return ""
	}
	advice := cmp.Or(translateLine(words), fillOneValue(findAdvice(topCommands, words[0]), words[1:]))
	return formatAdvice(keepDryRun(advice, words))
}

// Subcommand returns advice for the words after a command, of which the first is none of its subcommands, or "".
func Subcommand(command string, words []string) string {
	return formatAdvice(fillOneValue(findAdvice(subcommands[command], words[0]), words[1:]))
}

// formatAdvice turns advice into the end of an error message.
func formatAdvice(advice string) string {
	if advice == "" || isSentence(advice) {
		return advice
	}
	return "try: dominion " + advice
}

func isSentence(advice string) bool {
	return strings.HasPrefix(advice, "for ") || strings.HasPrefix(advice, "there ")
}

// ListAdvice returns the advice of all tables as users read it, so that a test can try each command.
func ListAdvice() (all []string) {
	for _, rows := range slices.AppendSeq([][]row{topCommands, methods, states, beginnings}, maps.Values(subcommands)) {
		for _, r := range rows {
			all = append(all, formatAdvice(r.advice))
		}
	}
	return append(slices.AppendSeq(all, maps.Values(forms)), showFacts)
}
