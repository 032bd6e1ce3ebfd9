package cron

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"dominion/module"
)

// at returns a machine on which the test's user is root, and each user but ghost exists.
func at(root string) machine {
	return machine{root, os.Getuid(), func(_ context.Context, _ *module.Env, name string) (int, bool) { return os.Getuid(), name != "ghost" }}
}

// lineCases has lines of a system table, and a part of the problem that each cron has with them.
var lineCases = []struct{ line, debian, cronie string }{
	{"0-59/5,07 */2 1,31 JAN-dec 7 root true\n", "", ""},
	{"*/90 * 29 2 * root true\n", "", ""},
	{"0 0 30 2 mon root true\n", "", ""},
	{"0 0 30 2 * root true\n", "never runs", "never runs"},
	{"0 22-2 * * * root true\n", "never runs", "never runs"},
	{"60 * * * * root true\n", "not a valid minute", "not a valid minute"},
	{"0-60/7 * * * * root true\n", "not a valid minute", "not a valid minute"},
	{"*/0 * * * * root true\n", "not a valid minute", "not a valid minute"},
	{"5/10 * * * * root true\n", "not a valid minute", "not a valid minute"},
	{"1, * * * * root true\n", "not a valid minute", "not a valid minute"},
	{"-1 * * * * root true\n", "not a valid minute", ""},
	{"~ * * * * root true\n", "not a valid minute", ""},
	{"1~5 * * * * root true\n", "", ""},
	{"* 24 * * * root true\n", "not a valid hour", "not a valid hour"},
	{"* * 0 * * root true\n", "not a valid day", "not a valid day"},
	{"* * ? * * root true\n", "not a valid day", "not a valid day"},
	{"* * * 13 * root true\n", "not a valid month", "not a valid month"},
	{"* * * * 8 root true\n", "not a valid day", "not a valid day"},
	{"* * * * monday root true\n", "not a valid day", "not a valid day"},
	{"* * * * 5#2 root true\n", "", "not a valid day"},
	{"@Daily root true\n", "not one of", "not one of"},
	{"@daily ghost true\n", "unknown user", "unknown user"},
	{"* * * * * root\n", "neither", "neither"},
	{"* * * * * root true", "does not end with a newline", "does not end with a newline"},
	{"* * * * * root true\r\n", "", ""},
	{"@daily root " + strings.Repeat("x", 998) + "\n", "", ""},
	{"@daily root " + strings.Repeat("x", 999) + "\n", "998 bytes", ""},
	{"# the end", "", ""},
	{"\r\n", "Windows", "Windows"},
	{"A=b", "does not end with a newline", "does not end with a newline"},
	{"a.b = 'c d' \n", "", ""},
	{"A=\n", "value", ""},
	{"A=\"b\n", "value", "value"},
	{"A=\"b\" # c\n", "value", "value"},
	{"export A=b\n", "neither", "neither"},
}

// fileCases has files with one job and mode 0600, a command that changes the file $f, and the problems.
var fileCases = []struct{ file, change, debian, cronie string }{
	{"etc/cron.d/a.cron", ":", "the file name", ""},
	{"etc/cron.d/a~", ":", "the file name", "the file name"},
	{"etc/cron.d/open", "chmod 664 $f", "writable by group or others", "writable by group or others"},
	{"etc/cron.d/executable", "chmod 755 $f", "", "its mode"},
	{"etc/cron.d/hard", "ln $f etc/hard", "hard links", ""},
	{"etc/cron.d/soft", "mv $f etc; ln -s ../soft $f", "", ""},
	{"etc/cron.d/dangling", "ln -sf nothing $f", "missing file", "missing file"},
	{"etc/cron.d/foreign", "chown 77 $f", "wrong owner", "wrong owner"},
	{"etc/cron.d/foreign-link", "mv $f etc; ln -s ../foreign-link $f; chown -h 77 $f", "symbolic link", "not followed"}, // the agent does not read it
	{"var/spool/cron/crontabs/root", ":", "", ""},
	{"var/spool/cron/crontabs/ghost", ":", "unknown user", "unknown user"},
	{"var/spool/cron/crontabs/bin", "chmod 644 $f", "its mode", ""},
	{"var/spool/cron/crontabs/sys", "sed -i '/^sys:/s/::$/:1:/' etc/shadow", "expired", "expired"},
	{"var/spool/cron/daemon", ":", "not in", ""},
	{"etc/cron.hourly/good", "chmod 755 $f", "", ""},
	{"etc/cron.hourly/plain", ":", "not executable", "not executable"},
	{"etc/cron.hourly/a.sh", "chmod 755 $f", "the file name", ""},
	{"etc/cron.hourly/denied", "chmod 755 $f; echo denied >etc/cron.hourly/jobs.deny", "", "jobs.deny"},
}

// A sample is a file whose first job appends the file's name to /tmp/ran.
type sample struct {
	file, problem string
	runs          bool // its first job
}

// samples returns all cases, and a script that writes them below the working directory.
func samples(d dialect) (all []sample, script string) {
	script = "umask 077; mkdir -p etc/cron.d etc/cron.hourly var/spool/cron/crontabs\n"
	add := func(file, more, change, debian, problem string) {
		if d.debian {
			problem = debian
		}
		head := "@reboot "
		if strings.Contains(file, "cron.d") {
			head += "root "
		} else if strings.Contains(file, "hourly") {
			head = "#!/bin/sh\n"
		}
		script += fmt.Sprintf("f=%s; printf %%s '%secho /%[1]s >>/tmp/ran\n%[3]s' >$f; %s\n", file, head, strings.ReplaceAll(more, "'", `'\''`), change)
		all = append(all, sample{"/" + file, problem, problem == "" || more != "" && (!d.debian || problem == "never runs")})
	}
	for i, c := range lineCases {
		add(fmt.Sprint("etc/cron.d/line", i), c.line, ":", c.debian, c.cronie)
	}
	for _, c := range fileCases {
		if os.Getuid() == 0 || !strings.Contains(c.change, "chown") {
			add(c.file, "", c.change, c.debian, c.cronie)
		}
	}
	return all, script
}

func TestLeftOut(t *testing.T) {
	for release, d := range map[string]dialect{"debian_version": {true}, "fedora-release": {false}} {
		all, script := samples(d)
		cmd := exec.Command("sh", "-ec", "mkdir -m 755 etc; echo sys:x:1:::::: >etc/shadow; : >etc/"+release+"\n"+script)
		cmd.Dir = t.TempDir()
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		got, err := at(cmd.Dir).list(t.Context(), nil, ListIn{})
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range all {
			problem := ""
			if i := slices.IndexFunc(got.Problems, func(p string) bool { return strings.HasPrefix(p, s.file+":") }); i >= 0 {
				problem = got.Problems[i]
			}
			listed := slices.ContainsFunc(got.Jobs, func(j Job) bool { return j.File == s.file })
			if listed != s.runs || !strings.Contains(problem, s.problem) || s.problem == "" && problem != "" {
				t.Errorf("%s: listed %v, problem %q; want %+v", release, listed, problem, s)
			}
		}
	}
}
