package funccmd

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"dominion/internal/cli"
	"dominion/internal/text/shellword"
)

// The names of Func's small programs.
const (
	funcDownHosts = "func-down-hosts"
	funcGrep      = "func-grep"
	funcFindUser  = "func-find-user"
	funcPsCompare = "func-ps-compare"
	funcListVMs   = "func-list-vms-per-host"
	funcMyName    = "func-whatsmyname"
)

func (a *app) downHostsRoot() *cobra.Command {
	cmd, _ := a.funcToolRoot(&cobra.Command{
		Use:   funcDownHosts,
		Short: "List machines that do not answer",
		Long: `Call test.ping, and print each machine that does not answer on its own line. The
exit status is 0 even if there are such machines.`,
		Example: `  # List all machines that do not answer
  func-down-hosts
  # Check the web servers for three seconds
  func-down-hosts --host 'web*' --timeout 3`,
		Args: cli.Args(0, 0, "options only"),
	}, 10, func(ctx context.Context, t *funcTool, _ []string) error {
		t.down.ignore = true
		target, err := t.target(ctx)
		if err != nil {
			return err
		}
		values, err := t.ask(ctx, target, "test.ping")
		if err != nil {
			return err
		}
		for _, name := range slices.Sorted(maps.Keys(values)) {
			if values[name] == any(1) {
				continue
			}
			if err := t.line("%s", name); err != nil {
				return err
			}
		}
		return nil
	})
	return cmd
}

func (a *app) funcGrepRoot() *cobra.Command {
	var options string
	cmd, t := a.funcToolRoot(&cobra.Command{
		Use:   funcGrep + " PATTERN PATH...",
		Short: "Search files on machines",
		Long: `Run /bin/grep on machines, and print each line after the machine's name. The
machine expands *, ? and [a-z] in a PATH. No shell interprets anything else.` + toolHelp,
		Example: `  # Search one file
  func-grep root /etc/passwd
  # Pass options to grep
  func-grep --grep-options '-i -l' 'permit root' '/etc/ssh/*.conf'`,
		Args: cli.Args(2, -1, "a pattern and a path"),
	}, 300, func(ctx context.Context, t *funcTool, words []string) error {
		command := grepCommand(options, words[0], words[1:])
		if err := t.line("%s", command); err != nil {
			return err
		}
		values, err := t.call(ctx, "command.run", command)
		if err != nil {
			return err
		}
		return t.grepped(values)
	})
	t.reads = true
	cmd.Flags().StringVar(&options, "grep-options", "-n", "`OPTIONS` for grep, separated by spaces")
	return cmd
}

// grepped prints grep's output, each line after its machine's name.
func (t *funcTool) grepped(values map[string]any) error {
	for _, name := range slices.Sorted(maps.Keys(values)) {
		r := commandOf(values[name])
		for line := range strings.Lines(r.out) {
			if err := t.line("%s:%s", name, strings.TrimSuffix(line, "\n")); err != nil {
				return err
			}
		}
		if r.code > 1 || r.code < 0 { // 1: nothing was found
			t.wrong(name, "grep", r.errors)
		}
	}
	return nil
}

// grepCommand returns a shell command in which everything is quoted except the globs in paths.
func grepCommand(options, pattern string, paths []string) string {
	words := []string{"/bin/grep"}
	for _, o := range strings.Fields(options) {
		words = append(words, quoted(o, ""))
	}
	if strings.HasPrefix(pattern, "-") {
		words = append(words, "-e")
	}
	words = append(words, quoted(pattern, ""))
	for _, p := range paths {
		if strings.HasPrefix(p, "-") {
			p = "./" + p
		}
		words = append(words, quoted(p, "*?[]!^"))
	}
	return strings.Join(words, " ")
}

// quoted quotes a word for a shell, but leaves the ASCII characters in plain unquoted.
func quoted(word, plain string) string {
	if word == "" {
		return "''"
	}
	var b strings.Builder
	for word != "" {
		n := strings.IndexAny(word, plain)
		if n == 0 {
			b.WriteByte(word[0])
			word = word[1:]
			continue
		}
		if n < 0 {
			n = len(word)
		}
		part := word[:n]
		if strings.ContainsFunc(part, special) {
			part = shellword.Enclose(part)
		}
		b.WriteString(part)
		word = word[n:]
	}
	return b.String()
}

// special reports whether r may have a meaning to a shell.
func special(r rune) bool {
	return (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') && (r < '0' || r > '9') && !strings.ContainsRune("_-./:,+@%", r)
}

func (a *app) findUserRoot() *cobra.Command {
	cmd, _ := a.funcToolRoot(&cobra.Command{
		Use:   funcFindUser + " NAME",
		Short: "Find processes of a user",
		Long: `Print the processes that process.grep finds for a name, each after the machine's
name. Lines that contain "func" are omitted.` + toolHelp,
		Example: `  # Find alice's processes on the login machines
  func-find-user alice --host 'login*'`,
		Args: cli.Args(1, 1, "a user's name"),
	}, 300, func(ctx context.Context, t *funcTool, words []string) error {
		values, err := t.call(ctx, "process.grep", words[0])
		if err != nil {
			return err
		}
		for _, name := range slices.Sorted(maps.Keys(values)) {
			for _, line := range linesIn(values[name]) {
				if strings.Contains(line, "func") {
					continue
				}
				if err := t.line("%s:%s", name, line); err != nil {
					return err
				}
			}
		}
		return nil
	})
	return cmd
}

// linesIn flattens the answer of a module's grep, which is keyed by method, into lines.
func linesIn(v any) []string {
	var out []string
	found, _ := v.(map[string]any)
	for _, method := range slices.Sorted(maps.Keys(found)) {
		list, _ := found[method].([]any)
		for _, item := range list {
			out = append(out, strings.Join(wordsIn(item), " "))
		}
	}
	return out
}

// wordsIn returns the elements of a list as strings. Any other value counts as a list of one.
func wordsIn(v any) []string {
	list, ok := v.([]any)
	if !ok {
		list = []any{v}
	}
	out := make([]string, len(list))
	for i, e := range list {
		out[i] = textOf(e)
	}
	return out
}

func (a *app) psCompareRoot() *cobra.Command {
	cmd, _ := a.funcToolRoot(&cobra.Command{
		Use:   funcPsCompare + " HOST1 HOST2",
		Short: "Compare the processes of two machines",
		Long:  "Print the commands that run on only one of two machines." + toolHelp,
		Example: `  # Compare two machines
  func-ps-compare web1 web2`,
		Args: func(_ *cobra.Command, words []string) error {
			if len(words) != 2 {
				return cli.Usagef("Must specify exactly two hosts to compare")
			}
			return nil
		},
	}, 10, func(ctx context.Context, t *funcTool, words []string) error {
		values, err := t.ask(ctx, trimTarget(strings.Join(words, ";")), "process.info", "axw")
		if err != nil {
			return err
		}
		if len(values) != 2 {
			return cli.Usagef("Must specify exactly two hosts to compare")
		}
		if t.dropErrors(values); t.failed {
			return nil // dropErrors has printed the errors
		}
		names := slices.Sorted(maps.Keys(values))
		if !strings.EqualFold(names[0], words[0]) {
			slices.Reverse(names)
		}
		first, second := commandsIn(values[names[0]]), commandsIn(values[names[1]])
		if err := t.onlyOn(names[0], names[1], first, second); err != nil {
			return err
		}
		return t.onlyOn(names[1], names[0], second, first)
	})
	return cmd
}

// commandsIn returns the commands in the output of ps axw: the text after PID, TTY, STAT and TIME.
func commandsIn(v any) map[string]bool {
	out := make(map[string]bool)
	list, _ := v.([]any)
	for _, line := range list {
		if words := wordsIn(line); len(words) > 4 && words[0] != "PID" {
			out[strings.Join(words[4:], " ")] = true
		}
	}
	return out
}

func (t *funcTool) onlyOn(one, other string, here, there map[string]bool) error {
	if err := t.line("Processes running on %s not on %s", one, other); err != nil {
		return err
	}
	for _, command := range slices.Sorted(maps.Keys(here)) {
		if there[command] {
			continue
		}
		if err := t.line("%s", command); err != nil {
			return err
		}
	}
	return t.a.Text("\n")
}

func (a *app) listVMsRoot() *cobra.Command {
	cmd, _ := a.funcToolRoot(&cobra.Command{
		Use:   funcListVMs,
		Short: "List virtual machines",
		Long: `Print HOST:VM:STATE:AUTOSTART for each virtual machine. The hosts need the
custom module virt from examples/modules.` + toolHelp,
		Example: `  # List the guests of some hosts
  func-list-vms-per-host --host 'kvm*'`,
		Args: cli.Args(0, 0, "options only"),
	}, 30, func(ctx context.Context, t *funcTool, _ []string) error {
		modules, err := t.call(ctx, "system.list_modules")
		if err != nil {
			return err
		}
		maps.DeleteFunc(modules, func(_ string, v any) bool {
			list, _ := v.([]any)
			return !slices.Contains(list, any("virt"))
		})
		if len(modules) == 0 {
			return nil
		}
		t.hosts, t.hostsFrom = slices.Sorted(maps.Keys(modules)), ""
		t.plain = true // every version of the module has this answer
		values, err := t.call(ctx, "virt.list_vms")
		if err != nil {
			return err
		}
		for _, name := range slices.Sorted(maps.Keys(values)) {
			answer, _ := values[name].(map[string]any)
			vms, _ := answer["vms"].([]any)
			for _, vm := range vms {
				info, _ := vm.(map[string]any)
				if info["name"] == "Domain-0" { // Xen's word for the machine itself
					continue
				}
				if err := t.line("%s:%s:%s:%s", name, textOrUnknown(info["name"]), vmState(info["state"]), vmStarts(info["autostart"])); err != nil {
					return err
				}
			}
		}
		return nil
	})
	return cmd
}

// vmState returns Func's word for a libvirt state.
func vmState(v any) string {
	switch s := textOf(v); s {
	case "no state", "idle":
		return "running"
	case "in shutdown", "shut off":
		return "shutdown"
	default:
		return textOrUnknown(s)
	}
}

// vmStarts formats a virtual machine's autostart flag as 1 or 0.
func vmStarts(v any) string {
	switch v {
	case true:
		return "1"
	case false:
		return "0"
	}
	return textOrUnknown(v)
}

// textOrUnknown returns a value as text, or "?" if it is empty.
func textOrUnknown(v any) string {
	if s := textOf(v); s != "" {
		return s
	}
	return "?"
}

func (a *app) myNameRoot() *cobra.Command {
	cmd, t := a.funcToolRoot(&cobra.Command{
		Use:   funcMyName,
		Short: "Find machines whose host name differs from their certificate",
		Long: `Ask machines for their full host name, and print those whose certificate has
another name.` +
			toolHelp,
		Example: "  # Check all machines\n  func-whatsmyname",
		Args:    cli.Args(0, 0, "options only"),
	}, 10, func(ctx context.Context, t *funcTool, _ []string) error {
		values, err := t.call(ctx, "command.run", "/bin/hostname -f")
		if err != nil {
			return err
		}
		for _, name := range slices.Sorted(maps.Keys(values)) {
			r := commandOf(values[name])
			host := strings.TrimSpace(r.out)
			switch {
			case r.code != 0:
				t.wrong(name, "hostname", r.errors)
			case !strings.EqualFold(host, name):
				if err := t.line("mismatch puppetname:%s does not match host known name: %s", name, host); err != nil {
					return err
				}
			}
		}
		return nil
	})
	t.reads = true
	return cmd
}
