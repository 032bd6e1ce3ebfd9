package guarded

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"dominion/internal/sys/process"
)

// A firewall has the kernel's tables from before a change. An undo restores only those that an action has touched,
// because other programs keep their rules there too. A nil firewall does nothing.
type firewall struct {
	before tables
	// saved has the tables of iptables in its own format. What nft prints of them cannot be loaded again.
	saved   tables
	touched map[string]bool
}

// tables has texts by family and name, as in "inet filter".
type tables map[string]string

// iptablesByFamily names the programs that may own a table.
var iptablesByFamily = map[string]string{"ip": "iptables-nft", "ip6": "ip6tables-nft"}

// saveFirewall returns nil if the machine does not show its rules.
func saveFirewall(ctx context.Context) *firewall {
	before, err := readTables(ctx)
	if err != nil {
		return nil
	}

	f := &firewall{before: before, saved: tables{}, touched: map[string]bool{}}
	for table := range before {
		family, name, _ := strings.Cut(table, " ")
		if iptablesByFamily[family] == "" {
			continue
		}
		text, err := runFirewallTool(ctx, "", iptablesByFamily[family]+"-save", "--table", name)
		if err == nil && strings.Contains(text, "\n*"+name+"\n") { // Otherwise it is incompatible with iptables.
			f.saved[table] = text
		}
	}
	return f
}

func readTables(ctx context.Context) (tables, error) {
	ruleset, err := runFirewallTool(ctx, "", "nft", "--stateless", "list", "ruleset")
	return splitTables(ruleset), err
}

// splitTables leaves out a table with an owner, which no other process can change.
func splitTables(ruleset string) tables {
	found := tables{}
	for _, text := range strings.Split("\n"+ruleset, "\ntable ")[1:] {
		name, _, _ := strings.Cut(text, " {")
		if !strings.Contains(text, "\n\tflags owner") {
			found[name] = "table " + strings.TrimSpace(text) + "\n"
		}
	}
	return found
}

func runFirewallTool(ctx context.Context, input, name string, args ...string) (string, error) {
	program, err := process.Find(name)
	if err != nil {
		return "", err
	}
	ctx, stop := context.WithTimeout(ctx, networkTime)
	defer stop()

	command := process.Tool(nil, program, args...)
	command.Stdin = []byte(input)
	out, err := process.System.Output(ctx, command)
	return string(out), err
}

// watch notes the tables that change while actions run.
func (f *firewall) watch(ctx context.Context, run func(context.Context) error) error {
	if f == nil {
		return run(ctx)
	}
	first, firstErr := readTables(ctx)
	err := run(ctx)
	last, lastErr := readTables(context.WithoutCancel(ctx))
	if firstErr != nil || lastErr != nil {
		return err
	}

	for _, table := range slices.AppendSeq(slices.Collect(maps.Keys(first)), maps.Keys(last)) {
		if first[table] != last[table] {
			f.touched[table] = true
		}
	}
	return err
}

// restore deletes the tables that the actions have added, and puts back those that they have changed or deleted.
func (f *firewall) restore(ctx context.Context) error {
	if f == nil {
		return nil
	}
	now, err := readTables(ctx)
	for _, table := range slices.Sorted(maps.Keys(f.touched)) {
		// firewalld has reloaded its table, and knows the handle of each rule.
		isManaged := table == "inet firewalld" && now[table] != ""
		if now[table] == f.before[table] || isManaged {
			continue
		}
		if failure := f.restoreTable(ctx, table); failure != nil {
			err = errors.Join(err, fmt.Errorf("restore the firewall's table %s: %w", table, failure))
		}
	}
	return err
}

func (f *firewall) restoreTable(ctx context.Context, table string) error {
	deletion := fmt.Sprintf("table %s\ndelete table %[1]s\n", table) // The first line makes sure that it exists.
	if f.saved[table] == "" {
		_, err := runFirewallTool(ctx, deletion+f.before[table], "nft", "-f", "-")
		return err
	}

	if _, err := runFirewallTool(ctx, deletion, "nft", "-f", "-"); err != nil {
		return err
	}
	family, _, _ := strings.Cut(table, " ")
	_, err := runFirewallTool(ctx, f.saved[table], iptablesByFamily[family]+"-restore")
	return err
}
