package simtest

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"mvdan.cc/sh/v3/shell"

	"dominion/internal/testing/fleettest/night"
	"dominion/target"
)

// ownedComparisons have the commands about what a site owns. Each row runs for one machine at each level, and web1
// is enrolled at the top. The lines have the quotes of a shell, and may begin with one of these words:
//
//	fails:   the top must fail if it prints lines for sites; they are then run there
//	leaves:  the same for a pattern or a list, with which the top may also succeed
//	home:    the line runs at the machine's own overlord, and only its output about that machine is compared
//	above:   the line runs at the overlord above that one
//	waiting: a machine of that name asks the machine's own overlord for a certificate
var ownedComparisons = []comparison{
	{commands: "label remove", lines: []string{
		"home: label set $MACHINE $ID=low", "fails: label remove $MACHINE $ID --dry-run", "label list -o json",
		"above: label set $MACHINE $ID=middle other=yes", "label set web1 $ID=top",
		"fails: label remove $MACHINE,web1 $ID other", "label list -o json",
		"label set $MACHINE $ID=top", "label remove $MACHINE $ID -o json", "label list -o json",
	}},
	{commands: "group set, group remove, group delete", lines: []string{
		"home: group add $ID $MACHINE", "above: group add $ID $MACHINE", "group add $ID $MACHINE,web9",
		"fails: group remove $ID $MACHINE", "group show $ID -o json",
		"home: group add $ID $MACHINE", "fails: group remove $ID '*!web9'", "group show $ID -o json",
		"home: group add $ID $MACHINE",
		"leaves: group set $ID web9", "group show $ID -o json",
		"fails: group delete $ID", "group list -o json", "group delete $ID",
		"home: group set $ID $MACHINE", "fails: group delete $ID", "group list -o json",
	}},
	{commands: "maintenance", lines: []string{
		"home: maintenance set $MACHINE --for 1h --reason $ID", "home: maintenance set $MACHINE --at 20:00 --for 1h",
		"fails: maintenance remove $MACHINE", "maintenance list -o json",
		"maintenance cancel $MACHINE --at 21:00", "fails: maintenance cancel $MACHINE --at 20:00",
		"maintenance list -o json",
		"home: maintenance set $MACHINE --at 20:00 --for 1h", "fails: maintenance cancel $MACHINE",
		"maintenance list -o json",
	}},

	{commands: "cert list", lines: []string{
		"fails: cert list $MACHINE", "leaves: cert list 'web[1-9],db*'", "leaves: cert list",
	}},
	{commands: "cert pending, cert sign, cert reject", lines: []string{
		"waiting: web5$N", "waiting: web6$N",
		"leaves: cert pending 'web?$N'", "leaves: cert sign web5$N", "leaves: cert reject web6$N",
		"leaves: cert pending 'web?$N'", "leaves: cert list 'web?$N'",
	}},
	{commands: "token create", lines: []string{
		"fails: token create --name $MACHINE --replace --ttl 2h --label 'room=a b' --network 10.0.0.0/8 --to $ID",
		"home: token list -o json", "token create --name $MACHINE --to $ID", "token create --name web99 --replace",
	}},
	{commands: "machines set", lines: []string{
		"fails: machines set $MACHINE address=127.0.0.1:9", "home: machines $MACHINE --fields name,dial_address -o json",
		"fails: machines set $MACHINE address=", "home: machines $MACHINE --fields name,dial_address -o json",
	}},
	{commands: "move", lines: []string{"fails: move $ADDRESS $MACHINE --dry-run"}},

	{commands: clusterCommands, lines: []string{
		"home: cluster set-master $MACHINE", "home: cluster set-master $OTHER",
		"fails: cluster candidate remove $MACHINE", "home: cluster show -o json",
		"fails: cluster node set $MACHINE --primary 192.0.2.$N --role drained", "home: cluster show -o json",
		"fails: cluster node set $MACHINE --role regular", "fails: cluster candidate add $MACHINE",
		"home: cluster show -o json",
		"fails: cluster set-master $MACHINE", "home: cluster show -o json",
		"fails: cluster node remove $MACHINE",
	}},

	{commands: "node add, node set, node approve, node retry, node replace", lines: []string{
		"fails: node add 52:54:00:00:00:0$N $MACHINE --boot local --group rack --enabled=false --debug 2",
		"home: node show $MACHINE -o json",
		"fails: node set $MACHINE,web1 'desc=a b' enabled=true", "home: node show $MACHINE -o json",
		"fails: node set @rack debug=4", "home: node show $MACHINE -o json",
		"leaves: node set '*' debug=3", "home: node show $MACHINE -o json",
		"fails: node approve $MACHINE", "fails: node retry $MACHINE",
		"fails: node replace $MACHINE 52:54:00:00:01:0$N", "home: node show $MACHINE -o json",
	}},
	{commands: "node list, node show, node status, node summary, node watch", lines: []string{
		"leaves: node list", "leaves: node list 'db*,web*'", "fails: node show $MACHINE",
		"fails: node status $MACHINE,web1",
		"fails: node summary $MACHINE", "fails: node watch $MACHINE --once",
	}},
	{commands: "node power status, node power on, node power off, node power cycle", lines: []string{
		"fails: node power status $MACHINE", "fails: node power on $MACHINE --dry-run",
		"fails: node power off $MACHINE --yes-count 1", "leaves: node power cycle '*' -x db4 --dry-run",
	}},
	{commands: "nodescript show, nodescript explain", lines: []string{
		"fails: nodescript show $MACHINE init", "fails: nodescript explain $MACHINE init",
	}},
	{commands: "perceus node, perceus group", lines: []string{
		"fails: perceus -y node set debug 7 web1 $MACHINE", "home: node show $MACHINE -o json",
		"fails: perceus node status $MACHINE", "leaves: perceus node list", "leaves: perceus group nodelist rack",
	}},
	{commands: "node remove", lines: []string{"fails: node remove $MACHINE", "leaves: node list"}},

	// These rows are the last, because the machines leave.
	{commands: "cert revoke", lines: []string{
		"fails: cert revoke web5$N --reason 'disk sold'", "machines --fields name -o json",
	}},
	{commands: "machines remove", lines: []string{
		"fails: machines remove $MACHINE --reason sold", "machines --fields name -o json",
	}},
}

const clusterCommands = `cluster set-master, cluster candidate add, cluster candidate remove, cluster node set,
	cluster node remove`

// The flat fleet is also the specification of the lines that the top prints for its sites.
func TestLinesForSitesCompleteACommandAtTheTop(t *testing.T) {
	random := rand.New(rand.NewPCG(night.Seed(t), 0))
	l := drawLayout(random)
	for l.parent["site3"] != "site1" || l.parent["web9"] != topName {
		l = drawLayout(random)
	}
	l.maintenances = nil // Which of two periods ends depends on the overlord that has them.

	var flat, tree [][]outcome
	var cases []comparedCase
	for _, row := range ownedComparisons {
		for _, machine := range []string{"web1", "db2", "db4"} { // They are at the top, at site1 and at site3.
			cases = append(cases, comparedCase{row: row, machine: machine, id: fmt.Sprint("case", len(cases))})
		}
	}
	for isTree, outcomes := range map[bool]*[][]outcome{false: &flat, true: &tree} {
		simulate(t, func(_ *testing.T, top *site) {
			top.enableProvisioning()
			*outcomes = startComparedFleet(top, l, isTree).playOwned(cases)
		})
	}
	if t.Failed() {
		return
	}

	t.Logf("the layout:\n%s", l)
	for i, c := range cases {
		compareOutcomes(t, c, flat[i], tree[i])
	}
}

func (f *comparedFleet) playOwned(cases []comparedCase) (outcomes [][]outcome) {
	for _, c := range cases {
		tr := &trial{comparedFleet: f, comparedCase: c}
		var some []outcome
		for _, line := range c.row.lines {
			some = append(some, tr.playOwnedLine(line))
		}
		outcomes = append(outcomes, some)
	}
	return outcomes
}

func (tr *trial) playOwnedLine(line string) outcome {
	machine := tr.comparedCase.machine
	home := tr.layout.parent[machine]
	values := map[string]string{
		"MACHINE": machine, "ID": tr.id, "N": machine[len(machine)-1:], "ADDRESS": tr.overlords[home].Address,
		"OTHER": tr.findNeighbour(machine),
	}
	line = os.Expand(line, func(name string) string { return values[name] })

	how, rest, _ := strings.Cut(line, ": ")
	switch how {
	case "waiting":
		tr.overlords[home].minion(rest)
		tr.overlords[home].root.sees("cert pending", rest)
		return outcome{line: line}
	case "home":
		return tr.observeOwned(tr.overlords[home].tryQuoted(rest), machine)
	case "above":
		return tr.observeOwned(tr.overlords[cmp.Or(tr.layout.parent[home], topName)].tryQuoted(rest), machine)
	case "fails", "leaves":
		return tr.followLines(rest, how == "fails")
	}
	return tr.observeOwned(tr.tryQuoted(line), "")
}

// findNeighbour returns another machine of a machine's overlord if there is one, or else that machine.
func (tr *trial) findNeighbour(machine string) string {
	for _, name := range tr.layout.machines {
		if name != machine && tr.layout.parent[name] == tr.layout.parent[machine] {
			return name
		}
	}
	return machine
}

// tryQuoted is root.try for a line as a shell reads it.
func (s *site) tryQuoted(line string) *command {
	words, err := shell.Fields(line, func(string) string { return "" })
	noError(s.t, err)
	return s.root.try("", words...)
}

// tryAtSite runs a line as root on a site's host. An order needs an operator, because a site has no key that signs.
func (tr *trial) tryAtSite(s *site, line string) *command {
	if strings.HasPrefix(line, "move ") {
		return tr.users["alice:"].try(line, "--context", "alice", "--overlord", s.Address)
	}
	return s.tryQuoted(line)
}

// observeOwned returns the status and the JSON of a command. If machine is not empty, only its objects count.
func (tr *trial) observeOwned(c *command, machine string) outcome {
	seen := observation{Status: c.status}
	if !strings.HasSuffix(c.line, "json") {
		return outcome{line: c.line, told: c.err.String(), seen: seen}
	}

	for _, value := range decode[any](c) {
		if machine != "" {
			value = selectObjects(value, machine)
		}
		seen.Output = append(seen.Output, tr.flatten("", value)...)
	}
	if len(seen.Output) == 0 && machine != "" {
		tr.t.Errorf("nothing about %s: %s", machine, c)
	}
	return outcome{line: c.line, told: c.err.String(), seen: seen}
}

// selectObjects returns the objects at any depth that have a name.
func selectObjects(value any, name string) (found []any) {
	switch value := value.(type) {
	case map[string]any:
		if value["name"] == name {
			return []any{value}
		}
		for _, key := range slices.Sorted(maps.Keys(value)) {
			found = append(found, selectObjects(value[key], name)...)
		}
	case []any:
		for _, inner := range value {
			found = append(found, selectObjects(inner, name)...)
		}
	}
	return found
}

var (
	lineForSites = regexp.MustCompile(`(?:the site|is kept at) ([^\s;]+)[^;\n]*; run there: dominion ([^;\n]*)`)
	// denials are the ways in which commands say that a machine does not exist.
	denials = regexp.MustCompile(`unknown group|no node has|no node matches|knows no node|not found on the overlord|has no node|no machine|not enrolled|` +
		`does not exist|no request for|(machine|group) \S+ not found|no group`)
)

// followLines runs a line at the top, and then each line that it prints at the site that it names. The outcome has the
// machines that all of them print, and the status of those at the sites if there are any.
func (tr *trial) followLines(line string, mustFail bool) outcome {
	c := tr.tryQuoted(line)
	told, printed := c.err.String(), c.out.String()
	lines := lineForSites.FindAllStringSubmatch(told, -1)
	if len(lines) > 0 && (mustFail && c.status == 0 || denials.MatchString(told)) {
		tr.t.Errorf("a false success or a misleading refusal: %s", c)
	}

	var statuses []int
	for _, match := range lines {
		sites, err := target.Expand(match[1])
		noError(tr.t, err)
		for _, name := range sites {
			there := tr.tryAtSite(tr.overlords[name], match[2])
			if !lineForSites.MatchString(there.err.String()) { // Otherwise a site above it follows.
				statuses = append(statuses, there.status)
			}
			told += name + ": " + there.String() + "\n"
			printed += there.out.String()
		}
	}

	// A line for all sites, or with a pattern, need find nothing at some of them.
	seen := observation{Status: c.status}
	if len(statuses) > 0 && mustFail {
		seen.Status = slices.Max(statuses)
	} else if len(statuses) > 0 {
		seen.Status = min(c.status, slices.Min(statuses))
	}
	if !changesEntries.MatchString(line) {
		seen.Output = findMachines(tr.t, printed)
	}
	return outcome{line: c.line, told: told, seen: seen}
}

// changesEntries matches the lines whose output differs with the overlord. The lines after them compare the state.
var changesEntries = regexp.MustCompile(`^(label|group|maintenance|cert revoke|machines remove) `)
