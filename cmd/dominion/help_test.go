package main

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"dominion/internal/cli"
	"dominion/internal/minion"
	"dominion/internal/testing/repotest/pagetest"
	"dominion/module"
)

// reporter returns the function that reports a fault in the help of the command with this path.
func reporter(t *testing.T, path string) func(format string, args ...any) {
	return func(format string, args ...any) { t.Errorf("%s: %s", path, fmt.Sprintf(format, args...)) }
}

func newApp() *cli.App { return cli.NewApp(program(), os.Stdin, os.Stdout, os.Stderr, os.Getenv) }

// visible returns a command and all below it that help shows.
func visible(c *cobra.Command) []*cobra.Command {
	all := []*cobra.Command{c}
	for _, sub := range c.Commands() {
		if !sub.Hidden {
			all = append(all, visible(sub)...)
		}
	}
	return all
}

func helpOf(t *testing.T, c *cobra.Command) string {
	t.Helper()
	var b strings.Builder
	c.SetOut(&b)
	if err := c.Help(); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

// section returns the lines of a help text from the title that begins so to the next empty line.
func section(help, title string) string {
	_, rest, _ := strings.Cut(help, "\n\n"+title)
	rest, _, _ = strings.Cut(rest, "\n\n")
	return rest + "\n"
}

func TestMainHelpFitsOneScreenAndNamesEachCommandOnce(t *testing.T) {
	root := newApp().Root()
	help := helpOf(t, root)
	if n := strings.Count(help, "\n"); n > 40 || regexp.MustCompile(`.{81}`).MatchString(help) {
		t.Errorf("the help has %d lines; want at most 40, of 80 columns:\n%s", n, help)
	}

	common, more := section(help, "Common commands:"), section(help, "More commands")
	if n := strings.Count(common, "\n  "); n < 8 || n > 13 || strings.Index(help, "Common commands:") > 300 {
		t.Errorf("the help should begin with some ten commands, and has %d:\n%s", n, help)
	}
	more = regexp.MustCompile(`(?m)^.*:$|^  \S.*?  `).ReplaceAllString(more, "") // These are titles.
	for _, c := range root.Commands() {
		n := strings.Count(common, "\n  "+c.Name()+"  ")
		for word := range strings.FieldsSeq(more) {
			if word == c.Name() {
				n++
			}
		}
		if !c.Hidden && n != 1 {
			t.Errorf("%s is listed %d times", c.Name(), n)
		}
	}
}

// printMain returns the standard output of a command line that succeeds.
func printMain(t *testing.T, words ...string) string {
	t.Helper()
	var out strings.Builder
	a := newApp()
	a.Width = func() int { return 80 }
	a.Stdout.Reset(&out)
	if code := a.Main(t.Context(), words); code != 0 {
		t.Fatalf("%s exits with %d", words, code)
	}
	return out.String()
}

func TestShortHelpFitsOneScreenAndExplainsAtMostTenFlags(t *testing.T) {
	tooWide := regexp.MustCompile(`.{81}`)
	for _, c := range visible(newApp().Root())[1:] {
		if c.DisableFlagParsing { // It has the options of an older program.
			continue
		}
		report := reporter(t, c.CommandPath())
		help := printMain(t, append(strings.Fields(c.CommandPath())[1:], "-h")...)
		if strings.Count(help, "\n") > 40 || tooWide.MatchString(help) {
			report("-h should fit 40 lines of 80 columns:\n%s", help)
		}

		wanted := []string{c.Short, c.CommandPath() + " --help"}
		var flags []string
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if !f.Hidden && f.Name != "help" {
				flags = append(flags, "--"+f.Name)
			}
		})
		explained := regexp.MustCompile(`(?m)^  (-., |    )--\S+.*  \S`).FindAllString(help, -1)
		if len(flags) <= 8 {
			wanted = append(wanted, flags...)
		} else if len(explained) == 0 || len(explained) > 10 {
			report("-h explains %d flags:\n%s", len(explained), help)
		}
		for _, sub := range c.Commands() {
			if !sub.Hidden {
				wanted = append(wanted, "\n  "+sub.Name()+" ")
			}
		}
		for _, text := range wanted {
			if !strings.Contains(help, text) {
				report("-h lacks %q:\n%s", text, help)
			}
		}
	}
}

func TestLongHelpStaysWhole(t *testing.T) {
	run, _, _ := newApp().Root().Find([]string{"run"})
	for _, line := range []string{"run --help", "help run", "run -h --help"} {
		help := printMain(t, strings.Fields(line)...)
		if !strings.Contains(help, run.Long) || !strings.Contains(help, run.Example) {
			t.Errorf("%s lacks the description or the examples:\n%s", line, help)
		}
	}
}

func TestHelpAllListsEverything(t *testing.T) {
	help := printedHelp(t, "--all")
	for _, c := range visible(newApp().Root())[1:] {
		if name := strings.TrimPrefix(c.CommandPath(), "dominion "); strings.Count(help, "\n  "+name+"  ") != 1 {
			t.Errorf("%s is not listed once", name)
		}
	}
	for title, name := range map[string]string{
		"Network boot:": "vnfs", "Ganeti confd:": "confd", "Help topics": "statuses", "Global flags:": "-o,",
	} {
		if !strings.Contains(section(help, title), "\n  "+name+" ") {
			t.Errorf("%s is not under %q", name, title)
		}
	}
}

func TestHelpIsShort(t *testing.T) {
	const maxShort, maxLine, maxLong = 66, 100, 45
	oneLine := regexp.MustCompile(`^[A-Z].*[^.]$`)
	for _, c := range visible(newApp().Root()) {
		report := reporter(t, c.CommandPath())
		if len([]rune(c.Short)) > maxShort || !oneLine.MatchString(c.Short) {
			report("%q: write at most %d characters, with a capital and no full stop", c.Short, maxShort)
		}
		if n := strings.Count(c.Long, "\n"); n >= maxLong {
			report("the description has %d lines; move details to a page or a help topic", n+1)
		}
		for line := range strings.Lines(helpOf(t, c)) {
			if len([]rune(line)) > maxLine+1 || strings.Contains(line, "0m0s") {
				report("too long, or a duration in Go's form: %s", line)
			}
		}
	}
}

// Each example has a comment line above it, and the program accepts its command, flags and arguments.
func TestExamples(t *testing.T) {
	commands := visible(newApp().Root())
	for _, n := range program().Names() {
		if n.Root != nil && n.Name != "perceus" { // its help is that of Perceus
			commands = append(commands, visible(n.Root(newApp()))...)
		}
	}
	for _, c := range commands {
		checkExamples(c.Example, reporter(t, c.CommandPath()))
	}
	for _, topic := range topics {
		help := printedHelp(t, topic)
		if !strings.Contains(help, "\n\nExamples:\n") {
			t.Fatalf("help %s has no examples:\n%s", topic, help)
		}
		checkExamples(section(help, "Examples:"), reporter(t, "dominion help "+topic))
	}
}

var topics = []string{"targets", "rollouts", "statuses", "backups"}

func checkExamples(examples string, report func(string, ...any)) {
	above := ""
	for line := range strings.Lines(strings.ReplaceAll(examples, "\\\n", " ")) {
		if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
			if !strings.HasPrefix(above, "# ") {
				report("no comment line above the example %q", line)
			}
			if err := parseExample(line); err != nil {
				report("example %q: %v", line, err)
			}
		}
		above = line
	}
}

var shellWord = regexp.MustCompile(`'[^']*'|"[^"]*"|[|;<>()]|[^\s|;<>()]+`)

// parseExample checks the first dominion command of a shell line, without running it.
func parseExample(line string) error {
	c, err := parseCommand(line)
	if c == nil || err != nil {
		return err
	}
	if err := c.ValidateArgs(c.Flags().Args()); err != nil || c.CommandPath() != "dominion call" {
		return err
	}
	return checkCall(c.Flags().Args()[1], c.Flags().Args()[2:], strings.Contains(line, "--args"))
}

var builtIn = sync.OnceValues(func() (*module.Table, error) { return module.NewTable(minion.Modules(nil, nil)) })

// checkCall checks the method of a built-in module, and its arguments unless a file or the shell provides them.
func checkCall(method string, words []string, byFlag bool) error {
	table, err := builtIn()
	if err != nil {
		return err
	}
	name, _, _ := strings.Cut(method, ".")
	schemas := slices.DeleteFunc(table.Schemas(), func(s module.Schema) bool { return !strings.HasPrefix(s.Name, name+".") })
	at := slices.IndexFunc(schemas, func(s module.Schema) bool { return s.Name == method })
	switch {
	case len(schemas) > 0 && at < 0:
		return fmt.Errorf("there is no method %s", method)
	case at < 0 || byFlag || slices.ContainsFunc(words, func(w string) bool { return strings.Contains(w, "=@") || strings.Contains(w, "$") }):
		return nil
	}
	for i := range words {
		words[i] = strings.Trim(words[i], `'"`)
	}
	_, err = module.ParseArgs(schemas[at], words)
	return err
}

// sharedRoot serves all calls of parseCommand. A tree of commands takes megabytes, and cobra never frees one.
var sharedRoot = sync.OnceValue(func() *cobra.Command { return newApp().Root() })

// parseCommand returns the first dominion command of a shell line with its flags parsed, or nil. The command is valid
// until the next call.
func parseCommand(line string) (*cobra.Command, error) {
	args := shellWord.FindAllString(line, -1)
	at := slices.Index(args, "dominion")
	if at < 0 || at > 0 && !strings.Contains("|;( sudo exec {", args[at-1]) && !strings.HasSuffix(args[at-1], "$") && !strings.Contains(args[at-1], "=") && args[at-1] != "&&" {
		return nil, nil
	}
	args = args[at+1:]
	if end := slices.IndexFunc(args, func(w string) bool { return strings.Contains("|;<>()", w) || w == "#" || w == "&&" || w == "&" }); end >= 0 {
		args = args[:end]
	}
	root := sharedRoot()
	if len(args) > 0 && slices.Contains(root.ValidArgs, args[0]) { // An older program has its own grammar.
		return nil, nil
	}
	words := args
	root.InitDefaultHelpCmd()
	c, args, err := root.Find(args)
	if err != nil || c.DisableFlagParsing {
		return nil, err
	}
	for above := c; above.HasParent(); above = above.Parent() {
		isShow := above.Name() == "list" && slices.Contains(words, "show")
		if !slices.Contains(words, above.Name()) && !isShow {
			return c, fmt.Errorf("it uses another name of %s, and the manual teaches one", above.CommandPath())
		}
	}
	c.InitDefaultHelpFlag()
	c.InheritedFlags() // adds them to Flags
	c.Flags().VisitAll(func(f *pflag.Flag) { f.Changed = false })
	err = c.Flags().ParseAll(args, func(f *pflag.Flag, _ string) error {
		f.Changed = true
		typed := func(w string) bool {
			return w == "--"+f.Name || strings.HasPrefix(w, "--"+f.Name+"=") || f.Shorthand != "" && w[0] == '-' && w[1:] != "" && w[1] != '-' && strings.Contains(w, f.Shorthand)
		}
		if f.Hidden || !slices.ContainsFunc(args, typed) {
			return fmt.Errorf("it uses a hidden or old name of --%s", f.Name)
		}
		return nil
	})
	return c, err
}

func TestParseExample(t *testing.T) {
	for line, good := range map[string]bool{
		"(umask 077; dominion token create --name 'a b' --ttl 7d > token)": true,
		"dominion token create --for 1h":                                   false,
		"dominion version --context lab":                                   false,
		"dominion call web1 service.restrat nginx":                         false,
		"dominion call web1 disk.usage over=much":                          false,
		"dominion minions":                                                 false,
		"dominion job ls":                                                  false,
		"dominion job nosuch":                                              false,
		"dominion ping a --nosuch":                                         false,
		"sudo dominion call web1":                                          false,
	} {
		if err := parseExample(line); (err == nil) != good {
			t.Errorf("parseExample(%q) = %v", line, err)
		}
	}
}

// Flags name their values and defaults, and have the same short form and group everywhere.
func TestFlagsInHelp(t *testing.T) {
	short := map[string]string{"timeout": "t", "quiet": "q", "follow": "f", "exclude": "x"}
	groups := map[string]string{"hosts-from": "Which machines", "canary": "Stages", "fold": "Output:", "wait-for": "Waiting:"}
	for _, c := range visible(newApp().Root()) {
		report, help := reporter(t, c.CommandPath()), helpOf(t, c)
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if f.Hidden {
				return
			}
			value, usage := pflag.UnquoteUsage(f)
			if want, ok := short[f.Name]; ok && f.Shorthand != want && (c.CommandPath() != "dominion run" || f.Name != "timeout") {
				report("--%s needs the short form -%s", f.Name, want)
			}
			if value != strings.ToUpper(value) || value == "MANY" || value == "NUMBER" {
				report("--%s takes %q; name the value in capitals and back quotes, a number as `N`", f.Name, value)
			}
			unset := f.DefValue == "" || f.DefValue == "0s"
			if (f.Value.Type() == "duration" || f.Name == "log-level") && unset && !strings.Contains(usage, "(default") {
				report("--%s does not state its default", f.Name)
			}
			if title, ok := groups[f.Name]; ok && !strings.Contains(section(help, title), "--"+f.Name+" ") {
				report("--%s is not under %q", f.Name, title)
			}
		})
	}
}

func TestRemovedFlagsNameTheirReplacement(t *testing.T) {
	for _, tt := range []struct{ command, removed, advice string }{
		{"call", "--limit", "--max-machines"},
		{"ping", "--limit", "--max-machines"},
		{"machines", "--limit", "--max-machines"},
		{"watch", "--limit", "--max-machines"},
		{"module push", "--limit", "--max-machines"},
		{"confd serve", "--limit", "--rate"},
		{"machines", "--away", "--offline"},
		{"group set", "--live", "--dynamic"},
		{"token create", "--for", "--ttl"},
		{"operator add", "--for", "--ttl"},
		{"import func", "--for", "--ttl"},
		{"boot dhcp-config", "--for", "--server"},
		{"nodescript show", "--time", "--timeout"},
		{"login", "--name", "--context"},
		{"schedule set", "--diff", "--dry-run"},
		{"copy", "--checksum", "omit it"},
		{"upgrade", "--upload-dir", "omit it"},
	} {
		c, _, err := newApp().Root().Find(strings.Fields(tt.command))
		if err != nil {
			t.Fatal(err)
		}
		err = c.ParseFlags([]string{tt.removed + "=0"})
		if advice := cli.SuggestFlag(c, err); !strings.Contains(advice, tt.advice) {
			t.Errorf("dominion %s %s: %v%s; want the advice %q", tt.command, tt.removed, err, advice, tt.advice)
		}
	}
}

// A second name works, and help lists only the first.
func TestSecondNamesAreHidden(t *testing.T) {
	for _, tt := range []struct{ command, old, shown string }{
		{"schedule", "stop", "remove"},
		{"map build", "-o", "--onlyalive"},
		{"node", "delete", "remove"},
		{"vnfs", "delete", "remove"},
	} {
		c, _, err := newApp().Root().Find(strings.Fields(tt.command))
		if err != nil {
			t.Fatal(err)
		}
		report, help := reporter(t, c.CommandPath()), helpOf(t, c)
		has := func(name string) bool { return regexp.MustCompile(`\s` + name + `[ ,]`).MatchString(help) }
		if has(tt.old) || !has(tt.shown) {
			report("help should show %s and not %s", tt.shown, tt.old)
		}
		if sub, _, _ := c.Find([]string{tt.old}); tt.old[0] != '-' && sub == c {
			t.Errorf("dominion %s %s is gone", tt.command, tt.old)
		} else if err := c.ParseFlags([]string{tt.old + "=0"}); tt.old[0] == '-' && err != nil {
			t.Errorf("dominion %s %s: %v", tt.command, tt.old, err)
		}
	}
}

func TestIgnoredGlobalFlagsAreHidden(t *testing.T) {
	for command, want := range map[string]bool{
		"demo": false, "version": false, "completion bash": false, "vnfs list": false, "nodescript lint": false, "overlord": false,
		"confd serve": false, "confd query master": false, "minion reset": false, "store copy": false,
		"call": true, "hook add": true, "job list": true, "nodescript show": true, "cluster instance add": true,
	} {
		c, _, err := newApp().Root().Find(strings.Fields(command))
		if err != nil {
			t.Fatal(err)
		}
		global := section(helpOf(t, c), "Global flags:")
		for _, flag := range []string{"--context", "--overlord"} {
			if strings.Contains(global, flag) != want {
				t.Errorf("dominion %s: help offers %s: %t; want %t", command, flag, !want, want)
			}
			if err := c.ParseFlags([]string{flag, "lab"}); err != nil {
				t.Errorf("dominion %s: %v", command, err)
			}
		}
	}
}

// The program accepts the commands of the manual. A command within a sentence may lack its arguments.
func TestCommandsOfTheManual(t *testing.T) {
	pages := pagetest.Written(t, "../../docs")
	inline := regexp.MustCompile("`((?:sudo )?dominion [^`]*)`")
	for _, page := range append(pages, "../../README.md", "../../examples/README.md") {
		b, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		text := strings.ReplaceAll(string(b), "\\\n", " ")
		for line := range strings.Lines(text) {
			if strings.HasPrefix(line, "    ") && !strings.Contains(line, "`") {
				if err := parseExample(line); err != nil {
					t.Errorf("%s: %s: %v", page, strings.TrimSpace(line), err)
				}
			}
		}
		for _, m := range inline.FindAllStringSubmatch(text, -1) {
			c, err := parseCommand(m[1])
			if c != nil && err == nil && c.HasSubCommands() && !strings.Contains(m[1], "help") {
				err = c.ValidateArgs(c.Flags().Args())
			}
			if _, lacksValue := errors.AsType[*pflag.ValueRequiredError](err); err != nil && !lacksValue {
				t.Errorf("%s: %s: %v", page, m[0], err)
			}
		}
	}
}
