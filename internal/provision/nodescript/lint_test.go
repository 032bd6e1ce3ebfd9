package nodescript

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"dominion/internal/testing/fleettest/night"
)

// TestTraps: what is found in one script.
func TestTraps(t *testing.T) {
	for _, test := range []struct {
		name, script string
		want         []string // line, trap and a part of the text
	}{
		{"nothing", "", nil},
		{"the documentation's example", "echo echo hello world", nil},
		{"the documentation's other example", `if [ "x$DEBUG" != "x" -a "x$DEBUG" != "x0" ]; then` + "\n   echo echo DEBUG: I will only print this when debugging\nfi", nil},
		{"an escaped variable", `echo echo MASTER_ARCH=\$MASTER_ARCH`, nil},
		{
			"the documentation's warning", "echo \"REBOOT=`which reboot`\"\nif [ -n \"$REBOOT\" ]; then\n   /sbin/reboot\nfi",
			[]string{"2 overlord `which reboot` runs on the overlord", "3 unset $REBOOT is set only in the printed text", "4 overlord reboot runs on the overlord"},
		},
		{"a back-tick in output", "echo MASTER_ARCH=`uname -m`", []string{"2 overlord `uname -m` runs on the overlord"}},
		{"the other way to write it", `printf '%s\n' "$(uname -m)"`, []string{"2 overlord $(uname -m) runs"}},
		{"in single quotes", "echo '`uname` $(uname) $X ${Y}'", nil},
		{"escaped", "echo \"\\`uname\\` \\$(uname) \\${X} \\$Y\"", nil},
		{"not in output", "A=`uname`\nB=$(uname -m | tr a-z A-Z)\necho \"A=$A B=$B\"", nil},
		{"meant so", "echo `uname` # lint:ok, the overlord's", nil},
		{"a pipe away", "echo \"$(uname)\" | sed 's/^/x/'", nil},
		{"into a variable", "x=$(echo \"`uname`\")\necho $x", nil},
		{"to standard error", "echo `date` \"$(x)\" >&2\necho y 2>/dev/null", nil},
		{"a here-document", "cat <<EOF\n$NODENAME `date` $FOO\n\\$BAR\nEOF", []string{"3 overlord `date` runs", "3 unset $FOO is expanded on the overlord, where nothing sets it"}},
		{"a quoted here-document", "cat <<'EOF'\n$FOO `date` \"\nEOF\ncat <<\\E\n$BAR\nE\n", nil},
		{"a here-document with tabs", "if true; then\n\tcat <<-EOF\n\t$FOO\n\tEOF\n\techo $BAR\nfi", []string{"4 unset $FOO", "6 unset $BAR"}},
		{"two here-documents", "cat <<A <<B\n$ONE\nA\n$TWO\nB", []string{"3 unset $ONE", "5 unset $TWO"}},
		{"a here-document elsewhere", "cat <<EOF | tr a b\n`date`\nEOF", nil},
		{"what every script is given", "echo $STATE $NODENAME $VNFS $ENABLED $DEBUG $GROUPNAME $NODEID $IPADDR $STATEDIR $VNFSMETHOD $VNFSMASTER $VNFSPREFIX $PATH", nil},
		{"what is not", "cd $HOME\necho ${USER} \"${LANG%.*}\"", []string{
			"2 unset $HOME is not set in this script",
			"3 unset $USER is expanded", "3 unset $LANG",
		}},
		{"with a default", "echo ${X:-1} ${Y-2} ${Z:+3} ${Q:?no}\n: ${A:=1}; echo $A", nil},
		{"set before export", "A=1 export B=2\necho $A$B", nil},
		{"set in many ways", "export A=1 B; read C D; for e in a $A; do echo $A$B$C$D$e; done\nf() { local g=1; echo $g $1; }; readonly h=2; echo $h", nil},
		{"read in from elsewhere", ". /etc/default/x\necho $ANY", nil},
		{"but not what is printed", ". /etc/default/x\necho ANY=1\necho \"$ANY\"", []string{"4 unset $ANY is set only in the printed text"}},
		{"printed and set", "FOO=1\necho FOO=2\necho $FOO", nil},
		{"arguments", "echo $1 $$ \"$@\"", []string{"2 unset $1 is", "2 unset $$ is", "2 unset $@ is"}},
		{"arithmetic", "i=$((1 + (2 * 3)))\necho $i $((i + 1))", nil},
		{"a file of the overlord", "echo x > /etc/motd\ncat >>/etc/hosts <<E\nx\nE\necho y >/dev/null; echo z >/tmp/z; echo a 2>/etc/b", []string{"2 overlord > /etc/motd writes", "3 overlord > /etc/hosts writes"}},
		{"for the node only", "getfile vnfs/x\nmodprobe e1000 && kexec -l x\necho reboot", []string{"2 overlord getfile runs", "3 overlord modprobe runs", "3 overlord kexec runs"}},
		{"a pattern of case", "case $STATE in\nreboot|halt) echo a;;\n(kexec) echo b;;\n*) echo c;;\nesac", nil},
		{"words that are no commands", "for reboot in halt; do :; done\necho reboot; f=poweroff", nil},
		{"in a subshell", "(cd /; reboot)\nx=1", []string{"2 overlord reboot runs"}},
		{"the last command: &&", "echo a\n[ -n \"$DEBUG\" ] && echo b", []string{"3 status the last command " +
			"follows &&"}},
		{"the last command: && over two lines", "true &&\n\n  echo b", []string{"4 status the last command"}},
		{"the last command: ||", "[ -z \"$DEBUG\" ] || echo b", nil},
		{"the last command: && and ||", "[ -z \"$DEBUG\" ] && echo a || echo b", nil},
		{"the last command: test", "echo a\ntest -n \"$DEBUG\"\n\n# end", []string{"3 status the last command is test"}},
		{"the last command: grep", "cat /etc/hosts | grep x", []string{"2 status the last command is grep"}},
		{"the last command: exit", "exit 3", []string{"2 status the script ends with exit 3"}},
		{"the last command: exit 0", "[ -n \"$DEBUG\" ] && echo b\nexit 0", nil},
		{"the last command: exit with what it was", "exit $?", nil},
		{"the last command: in if", "if true; then\n  [ -n \"$DEBUG\" ] && echo b\nfi", []string{"3 status the last command"}},
		{"the last command: a condition", "if [ -n \"$DEBUG\" ]; then echo a; fi", nil},
		{"the last command: a function", "f() {\n  [ -n \"$DEBUG\" ]\n}", nil},
		{"bash", "[ \"$STATE\" == init ]; [ a = b ]\nexit 0", []string{"2 shell [ with == is understood by bash"}},
		{"echo and backslashes", "echo 'a\\nb'\necho \"\\\\r\" \\$A '\\x'\necho \\\\\\$file\nprintf 'a\\n'", []string{`2 shell echo interprets \n as an escape sequence in`, `3 shell echo interprets \r as an escape sequence in`}},
		{"a quote", "echo 'it", []string{"0 shell cannot be parsed as a shell script: line 2: a quote ' is not " +
			"closed"}},
		{"another quote", "echo \"it", []string{"0 shell cannot be parsed as a shell script: line 2: a quote \" is " +
			"not closed"}},
		{"a substitution", "echo $(it", []string{"0 shell cannot be parsed as a shell script: line 2: $( is not " +
			"closed"}},
		{"a parameter", "\necho ${it", []string{"0 shell cannot be parsed as a shell script: line 3: ${ is not " +
			"closed"}},
		{"too deep", "echo " + strings.Repeat("\"$(", 100), []string{"0 shell cannot be parsed as a shell script: " +
			"line 2: substitutions or other constructs are nested more than 64"}},
		{"line ends", "echo a\r\necho b\r\n", []string{"1 shell the script has DOS line endings"}},
		{"a missing fi", "if true; then\n  echo a", []string{"0 shell cannot be parsed as a shell script: line 2: `if`"}},
		{"Latin-1", "echo caf\xe9 `date`", []string{"2 overlord `date` runs"}},
		{"a here-document without an end", "cat <<EOF\n$FOO\n  EOF", []string{"3 unset $FOO"}},
		{"data after the end", "echo $FOO\nexit 0\n)'\x8b", []string{"2 unset $FOO"}},
		{"a mistake in the last command", "exit \"0\n\n", []string{"0 shell cannot be parsed as a shell script: " +
			"line 2"}},
		{"a subshell in a substitution", "echo $((a $1) | b) `c`", []string{"2 overlord $( (a $1) | b) runs", "2 overlord `c` runs"}},
		{"two subshells", "((reboot); b)", []string{"2 overlord reboot runs"}},
		{"after a function", "f() { echo $1; } &&\n  echo $2", []string{"3 unset $2", "3 status the last command " +
			"follows"}},
		{"the last command: case", "case $STATE in\n*) exit 1;;\nesac", nil},
		{"meant so, before a here-document", "cat <<E >/etc/x # lint:ok\n$FOO # lint:ok\nE", []string{"3 unset $FOO"}},
		{"what bash sets", "a[0]=1; b=(1); for ((i = 0; $i < $N; i++)); do echo $a $b ${!a}; done", []string{"2 unset $N"}},
		{"bash's functions", "function f { echo $1; return 1; }", nil},
		{"bash's other commands", "a < <(reboot)\n[[ -n $FOO ]]", []string{"2 overlord reboot", "3 unset $FOO", "3 status the last command is [["}},
		{"64 deep", "a=" + strings.Repeat("\"$(b ", 64) + "\n" + strings.Repeat(")\"", 64), nil},
		{"a comment does not go on", "echo a # x \\\nreboot", []string{"3 overlord reboot"}},
		{"a comment before fi", "if a; then echo $# # C:\\\nfi", []string{"2 unset $#"}},
		{"no comment", "echo \"# a # b\" ' #' \\\nreboot", nil},
		{"an apostrophe in a default", "echo \"${A:-it's unset}\"\nreboot", []string{"3 overlord reboot"}},
		{"keys", "declare -A a=([10.0.0.1]=a [/boot]=b\n[x:y]=c)\necho \"${a[x y]}\"\nreboot", []string{"5 overlord reboot"}},
		{"two negations", "! ! true\nreboot", []string{"3 overlord reboot"}},
		{"a dollar in a delimiter", "cat <<$X\na\n$X\nreboot", []string{"5 overlord reboot"}},
		{"a variable as an operator", "op=+; echo $((1 $op (2))) $(( ))", nil},
		{"a line goes on", "echo a \\\n  `date`\n", []string{"3 overlord `date`"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			text := "#!/bin/sh\n" + test.script
			found := lintShell("x", text, parseHead([]byte(text)))
			var got []string
			for _, f := range found {
				got = append(got, fmt.Sprintf("%d %s %s", f.Line, f.Trap, f.Text))
			}
			if len(got) != len(test.want) {
				t.Fatal(cmp.Diff(test.want, got))
			}
			for i := range got {
				if !strings.HasPrefix(got[i], test.want[i]) {
					t.Errorf("%s; want %s…", got[i], test.want[i])
				}
			}
		})
	}
}

// Each of these would fill the stack or take minutes without a limit.
func TestEndlessNestingIsRefused(t *testing.T) {
	for _, test := range []struct{ head, repeated, tail string }{
		{"", "( ", ""},
		{"", "{ ", ""},
		{"", "$(", ""},
		{"", "${a:-", ""},
		{"", "if a; then\n", ""},
		{"", "f() ", ""},
		{"", "time ", ""},
		{"", "cat <<E\n$(", ""},
		{"a=$((", "(", ""},
		{"a=$((", "!", ""},
		{"[[ ", "! ", ""},
		{"a=$((", "1+", "1))"},
		{"", "a|", "a"},
		{"if a; then b\n", "elif a; then b\n", "fi"},
	} {
		times := night.Or(2*maxTreeDepth, maxLint/len(test.repeated))
		src := test.head + strings.Repeat(test.repeated, times) + test.tail
		if _, err := readShell(src); !errors.Is(err, errShell) || !strings.HasSuffix(err.Error(), " deep") {
			t.Errorf("%+v: %v; want it refused as too deep", test, err)
		}
	}
}

// TestLint: what is found in a tree.
func TestLint(t *testing.T) {
	dir := t.TempDir()
	write := func(path string, mode os.FileMode, text string) {
		t.Helper()
		path = filepath.Join(dir, "nodescripts", path)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o600), os.Chmod(path, mode)); err != nil {
			t.Fatal(err)
		}
	}
	const good = "#!/bin/sh\necho echo a\n"
	for _, path := range []string{
		"init/all/00-a", "init/all/09-a", "init/all/95-a", "init/vnfs/v/10-a", "init/vnfs/v/80-a", "init/vnfs/v/99-a", "init/group/g/05-a", "init/node/n/95-a", "init/all/20-a~", "init/all/.20-a",
		"init/all/5-a", "init/all/100-a", "init/all/a", "init/all/20a", "init/all/20-", "init/all/97-a", "init/group/g/04-a", "init/node/n/00-a", "init/vnfs/v/05-a", "init/all/30-a b",
		"init/al/10-a", "init/group/10-lost", "README", "in it/all/10-a", "ready/all/10-a",
	} {
		write(path, 0o755, good)
	}
	write("init/all/40-mode", 0o644, good)
	write("init/all/41-mode", 0o600, "echo echo a\n")
	write("init/all/42-mode", 0o777, good)
	write("init/all/43-perl", 0o755, "#!/usr/bin/perl\nprint `date`;\n")
	write("init/all/44-big", 0o755, "#!/bin/sh\n"+strings.Repeat("#", 1<<20))
	write("ready/all/50-trap", 0o755, "#!/usr/bin/env bash\necho `date`\n")
	for name, to := range map[string]string{"60-out": "/bin/true", "61-none": "nosuch", "62-loop": "62-loop", "63-in": "00-a"} {
		if err := os.Symlink(to, filepath.Join(dir, "nodescripts/init/all", name)); err != nil {
			t.Fatal(err)
		}
	}
	lint := func(r Rules, state string) string {
		t.Helper()
		tree, err := Open(dir)
		if err != nil {
			t.Fatal(err)
		}
		defer tree.Close()
		found, err := tree.Lint(r, state)
		if err != nil {
			t.Fatal(err)
		}
		var b strings.Builder
		for _, f := range found {
			fmt.Fprintf(&b, "%s (%s)\n", f, f.Trap)
		}
		return b.String()
	}
	const digits = "the script's name does not begin with two digits and a hyphen; names are compared byte by byte, " +
		"so 9-x comes after 10-x (name)\n"
	want := "README: expected a directory for a state; this file never runs (place)\n" +
		"in it: this is not a valid state name, so the scripts in this directory never run (place)\n" +
		"init/al: expected all/, vnfs/, group/ or node/; nothing here runs (place)\n" +
		"init/all/100-a: " + digits + "init/all/20-: " + digits + "init/all/20a: " + digits +
		"init/all/40-mode: the script is not executable, so it does not run (mode)\n" +
		"init/all/41-mode: the script is not executable, so it does not run (mode)\n" +
		"init/all/42-mode: the script runs on the overlord, but is writable by users other than its owner " +
		"(-rwxrwxrwx) (mode)\n" +
		"init/all/44-big: the script is larger than 1048576 bytes, so it was not checked (shell)\n" +
		"init/all/5-a: " + digits +
		"init/all/60-out: the symbolic link points outside the state directory, and is not followed: /bin/true " +
		"(link)\n" +
		"init/all/61-none: the symbolic link is broken: nosuch (link)\n" +
		"init/all/62-loop: the symbolic link cannot be followed: too many levels of symbolic links (the limit is " +
		"40) (link)\n" +
		"init/all/97-a: the prefix 97 is reserved for the last steps of a VNFS (kexec or reboot); use 05-95 for " +
		"other scripts (number)\n" +
		"init/all/a: " + digits +
		"init/group/10-lost: the file is not in a subdirectory, so no node runs it (place)\n" +
		"init/group/g/04-a: the prefix 04 is reserved for initialisation scripts in all/; use 05-95 for other " +
		"scripts (number)\n" +
		"init/node/n/00-a: the prefix 00 is reserved for initialisation scripts in all/; use 05-95 for other " +
		"scripts (number)\n" +
		"init/vnfs/v/05-a: the prefix 05 is reserved for initialisation (00-09); VNFS scripts use 10-79, then 80-89 " +
		"for clean-up and 90-99 for the last steps (number)\n" +
		"ready/all/50-trap:2: `date` runs on the overlord while the script is generated; escape it to run it on the node (overlord)\n"
	if d := cmp.Diff(want, lint(Documented, "")); d != "" {
		t.Error(d)
	}
	got := lint(Perceus193, "init")
	for _, want := range []string{
		"init/all/30-a b: Perceus splits or expands this file name in a shell, so the file adds nothing to the " +
			"node's script (name)\n",
		"init/all/40-mode: the script is not executable, so it is sent to the node as it is (mode)\n",
		"init/all/41-mode: the script is not executable and has no #!/bin/sh line, so it adds nothing to the node's " +
			"script (mode)\n",
		"init/group/10-lost: the file is not in a subdirectory, so it runs only for nodes where that setting (such " +
			"as the group) is empty (place)\n",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("%s\nis without %s", got, want)
		}
	}
	if strings.Contains(got, "ready/") || strings.Contains(got, "README") {
		t.Errorf("%s is of other states too", got)
	}
	if err := os.RemoveAll(filepath.Join(dir, "nodescripts")); err != nil {
		t.Fatal(err)
	}
	if got := lint(Documented, ""); got != "" {
		t.Errorf("%q of nothing", got)
	}
}

// FuzzLint: any script is read or refused with one error, and all that is found lies within the script.
func FuzzLint(f *testing.F) {
	for _, s := range []string{
		"echo a", "cat <<E\n$x\nE\n", "a=`b`$(c \"${d:-'e}'}\")", "f() { g; }; (h) || i && j", "case x in a|b) c;; esac", "echo \\\n$((1+(2)))", "<<-\n", "<<A <<B\nA\nB", "2>&1 >x", "`\\``", "${#x} ${#} ${1}", "$", "\\", "\"$(\"`\"`\")\"",
	} {
		f.Add(s)
	}
	f.Add("a=(b [1]=$c); [[ $d =~ (e) ]] && f <(g) &>h; for ((i=0;;)); do let j=1; done; coproc k; function l { time; }")
	f.Add("echo $((a) | b) ${c/d/e} ${ e;}\nexit\n'")
	f.Fuzz(func(t *testing.T, src string) {
		read, err := readShell(src)
		if err != nil {
			if !errors.Is(err, errShell) {
				t.Fatalf("error %v does not wrap errShell", err)
			}
			return
		}
		for _, c := range read.commands {
			for _, w := range slices.Concat(c.assigns, c.words, c.targets, c.here) {
				for _, e := range w.uses {
					if e.line < w.line || e.line > strings.Count(src, "\n")+1 || e.name == "" {
						t.Fatalf("%+v is used outside of %+v", e, w)
					}
				}
			}
		}
		for _, found := range lintShell("x", src, parseHead([]byte(src))) {
			if found.Line < 0 || found.Line > strings.Count(src, "\n")+1 || found.Text == "" {
				t.Errorf("%+v", found)
			}
		}
	})
}

// TestReaderIsNoStricter: what a shell takes, the reader takes too.
func TestReaderIsNoStricter(t *testing.T) {
	for _, script := range []string{
		"echo 'a'\"b\"c\\ d $'e' ${f} ${g:-\"h i\"} $(j) $((1 + 2)) `k \\`l\\``",
		"x() { y; }; { z; }; (a; b) | c || d && e &",
		"cat <<'A'; cat <<-B\n`$(\nA\n\t$x \\$y '\n\tB\n",
		"case $a in (b|c) d ;; *) e ;; esac",
		"while read -r a b; do echo \"$a\"; done <<E\n1\nE\n",
		"if ! a; then b; elif c; then d; else e; fi >/dev/null 2>&1",
		"a=$(cat <<E\nx\nE\n)",
		"echo ${a#*'}'} ${b%%\\}*} \"${c:-}}\"",
		"echo $(case x in x) echo y;; esac)",
		"for a\ndo\n:\ndone",
		"echo a#b # it's",
		"f() # it's\n{ :; }",
	} {
		if err := exec.CommandContext(t.Context(), "sh", "-n", "-c", script).Run(); err != nil {
			t.Errorf("the shell itself refuses %q: %v", script, err)
		}
		if _, err := readShell(script); err != nil {
			t.Errorf("%q: %v", script, err)
		}
	}
}
