package guess_test

import (
	"strings"
	"testing"

	"dominion/internal/cli/guess"
)

// split cuts a line at spaces. Two underscores stand for a space inside an argument.
func split(line string) (words []string) {
	for word := range strings.FieldsSeq(line) {
		words = append(words, strings.ReplaceAll(word, "__", " "))
	}
	return words
}

func checkCommands(t *testing.T, wants map[string]string) {
	t.Helper()
	for line, want := range wants {
		if got := strings.TrimPrefix(guess.Command(split(line)), "try: dominion "); got != want {
			t.Errorf("Command(%s) = %q; want %q", line, got, want)
		}
	}
}

func TestLinesOfOtherToolsAreTranslated(t *testing.T) {
	checkCommands(t, map[string]string{
		"* test.ping":                    "call '*' test.ping",
		"salt web* pkg.install nginx":    "call 'web*' package.install nginx",
		"web1 service.restart nginx":     "call web1 service.restart nginx",
		"web1 cmd.run echo__it's":        `run web1 --shell -- 'echo it'\''s'`,
		"salt-run manage.down":           "machines --offline",
		"ansible all -m ping":            "ping '*'",
		"web -a df__-h":                  "run web --shell -- 'df -h'",
		"db -m ansible.builtin.setup":    "call db facts.all",
		"db -m no_such_module":           "modules",
		"clush -bw web[1-3] uname -r":    "run 'web[1-3]' --shell -- 'uname -r'",
		"-b -g db uptime":                "run '@db' --shell -- uptime",
		"-a --copy motd":                 "copy FILE TARGET:PATH",
		"service.restart web1 nginx":     "call TARGET service.restart",
		"ssh web1":                       "shell web1",
		"pnig web1.example.org":          "",
		"pnig test.example.org":          "",
		"--nosuch":                       "",
		"salt":                           "call TARGET MODULE.METHOD",
		"restart nginx web1":             "call TARGET service.restart SERVICE",
		"web1 cp.get_file salt://a /tmp": "copy FILE TARGET:PATH",
	})
}

func TestSuggestionWritesWholeLinesAsSaltDoes(t *testing.T) {
	checkCommands(t, map[string]string{
		"salt * file.append /f 10.0.0.1__a": "call '*' file.append /f '10.0.0.1 a' once=true",
		"salt * file.append /f one two":     "call TARGET file.append PATH LINE once=true",
		"all -m lineinfile -a line=a":       "call TARGET file.append PATH LINE once=true",
		"salt * file.write /f @daily__a":    `call '*' file.write /f '@daily a'$'\n'`,
	})
}

func TestSuggestionIsNeverTheOppositeAction(t *testing.T) {
	checkCommands(t, map[string]string{
		"web -m package -a name=nginx__state=absent":  "call TARGET package.remove PACKAGE",
		"web -m user -a name=bob__state=absent":       "call TARGET user.remove NAME",
		"web -m service -a name=nginx__state=stopped": "call TARGET service.stop SERVICE",
		"web -m service -a name=nginx__enabled=no":    "call TARGET service.disable SERVICE",
		"salt-key -a web1":                            "cert sign NAME",
		"salt-key -d web1":                            "machines remove NAME",
		"ansible web --list-hosts":                    "machines TARGET",
		"get nodes":                                   "machines",
	})
}

func TestSuggestionHasPlaceholdersIfAWordWouldBeLost(t *testing.T) {
	const run, install = "run TARGET --shell -- COMMAND", "call TARGET package.install PACKAGE"
	checkCommands(t, map[string]string{
		"* pkg.install nginx test=True":    install + " --dry-run",
		"* pkg.install test=True":          install + " --dry-run",
		"* pkg.upgrade nginx":              "call TARGET package.upgrade",
		"* service.stop nginx test=True":   "call TARGET service.stop --dry-run",
		"* system.reboot -b 1":             "call TARGET reboot.now",
		"all -m apt -a name=nginx":         install,
		"all -m reboot --check":            "call TARGET reboot.now --dry-run",
		"all -a reboot --limit web1":       run,
		"all -a rm__-r__cache__chdir=/srv": run,
		"all -a rm__/srv/*":                run,
		"all:!db -a reboot":                run,
		"-w web[12] reboot":                run,
		"all -a reboot --check":            "run TARGET --shell --dry-run -- COMMAND",
		"-a -x db1 reboot":                 run,
		"-a reboot -x db1":                 run,
		"-w web1 -w web2 uptime":           run,
		"reboot web1 --dry-run":            "call TARGET reboot.now --dry-run",
	})
}

func TestTargetsOfOtherToolsGetTheirForm(t *testing.T) {
	for word, want := range map[string]string{
		"env=prod":    `--where 'labels.env == "prod"'`,
		"G@os:Debian": "facts.os",
		"root@web1":   "web1 --user root",
		"web:!db":     "'@web,@db!web3'",
		"a[1:2]:!db1": "'a[1-2]!db1'",
		"~web.*":      `name.matches("web.*")`,
		"web[01:20]":  "'web[01-20]'",
	} {
		if got := guess.Target(word); !strings.Contains(got, want) {
			t.Errorf("Target(%q) = %q; want %s in it", word, got, want)
		}
	}
	if got := guess.Target("web_1"); got != "" {
		t.Errorf("Target(web_1) = %q; want no advice", got)
	}
}

func FuzzCommand(f *testing.F) {
	for _, line := range []string{"all -m", "-w", "-b", "salt * cmd.run a", "a -a", "-g a b", "ansible -m"} {
		f.Add(line)
	}
	f.Fuzz(func(t *testing.T, line string) {
		advice := guess.Command(strings.Split(line, " "))
		if advice != "" && !strings.Contains(advice, "dominion ") && !strings.HasPrefix(advice, "there ") {
			t.Errorf("Command(%q) = %q, which names no command", line, advice)
		}
	})
}
