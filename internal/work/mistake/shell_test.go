package mistake_test

import (
	"strings"
	"testing"

	"dominion/internal/work/mistake"
)

// In these tables, commas separate the words of a command.

func TestShellSyntaxWithoutAShellIsFound(t *testing.T) {
	for _, command := range []string{
		"cd /tmp && secret", "cd,/tmp", "fstrim -a", "/bin/systemctl restart x", "/bin/sh /opt/x", "sh bin/x",
		"A=secret,backup", "~/bin/x", "$HOME/x", "a,&&,b", "a,|,b", "a,;,b", "a,>,/secret", "a,>>/secret", "a,2>&1",
		"test,-x,/a,&&,/a", "rm,-f,/secret/*.log", "cp,a,~/b", "mkdir,$HOME/a", "tar,cf,/b/$(date).tar,/etc",
		"grep,x,/log,|,mail", "systemctl,reload,ssh,&&,b", "grep,-q,x,log,&&,touch,a", `printf,%s\n,new,>,a`,
	} {
		got := mistake.FindShellSyntax(strings.Split(command, ","))
		if len(got) != 1 || strings.Contains(got[0], "secret") {
			t.Errorf("FindShellSyntax(%s) = %q; want one mistake, and no secret", command, got)
		}
	}
}

func TestWildcardIsFoundBehindAWrapper(t *testing.T) {
	for command, want := range map[string]int{
		"sudo rm -f /a/*.lock": 1, "nice rm /a/*": 1, "sudo -u root rm -rf /a/*": 1, "sudo -iu ann -- rm /a/*": 1,
		"nice -n 5 ionice -c 3 /bin/rm /a/*": 1, "env A=1 timeout 5m cp a ~/b": 1, "flock -n /run/l rm /a/*": 1,

		"sudo git rm *.log": 0, "sudo -u ann aws s3 cp a b --exclude *": 0, "nice find / -name *.log -exec rm {} ;": 0,
		"sudo ls -I *.log /a": 0, "env A=* rm /a": 0, "sudo watch a | b": 0, "sudo -u cat psql -c *": 0, "sudo -l": 0,
	} {
		if got := mistake.FindShellSyntax(strings.Fields(command)); len(got) != want {
			t.Errorf("FindShellSyntax(%s) = %q; want %d mistakes", command, got, want)
		}
	}
}

func TestBracesInAFileNameNeedBash(t *testing.T) {
	for _, command := range []string{"rm -f /a/{b,c}.lock", "sudo touch /a/{1..3}", "rm /a/{b,c}/*"} {
		if got := mistake.FindShellSyntax(strings.Fields(command)); len(got) != 1 || !strings.Contains(got[0], "=bash") {
			t.Errorf("FindShellSyntax(%s) = %q; want the advice to use bash", command, got)
		}
	}
	for _, command := range []string{"rm /a/{b}", `curl -d {"a":1,"b":2} h`} {
		if got := mistake.FindShellSyntax(strings.Fields(command)); got != nil {
			t.Errorf("FindShellSyntax(%s) = %q; want none", command, got)
		}
	}
}

func TestArgumentsThatOnlyLookLikeShellSyntaxPass(t *testing.T) {
	for _, command := range []string{
		"fstrim,-a", "/opt/My App/run", "sh,-c,a && b >/x", "sh,-c,>/log", "nice,find,/tmp,-name,*.log,-exec,rm,{},;",
		"cut,-d,|,/a", "grep,-c,>,/a", "tr,;,|", "ssh,h,a,&&,b", "timeout,5,ssh,h,a,|,b", "env,A=1,b", "test,a,>,b",
		"psql,-c,select * from a where b > 1;", "curl,https://example.org/?a=1&b=2", "awk,{print $(NF)},/a",
	} {
		if got := mistake.FindShellSyntax(strings.Split(command, ",")); got != nil {
			t.Errorf("FindShellSyntax(%s) = %q; want none", command, got)
		}
	}
}

func TestEscapedPercentIsAMistakeOnlyWhereTheShellKeepsIt(t *testing.T) {
	for script, want := range map[string]int{
		`a >$(date '+\%F')`: 1, `date -u +"\%F"`: 1, `a >"$(date +\%F)"`: 0, `date '+%F'`: 0,
	} {
		if got := mistake.FindCrontabEscapes(script); len(got) != want {
			t.Errorf("FindCrontabEscapes(%s) = %q; want %d", script, got, want)
		}
	}
}

func TestSyntaxThatOnlyBashHasIsFound(t *testing.T) {
	for _, script := range []string{
		"[[ -d x ]] && y", "ls a{b,c}", "for i in {1..3}; do x; done", "x &>/dev/null", "x >&log", "source env; x",
		"diff <(a) <(b)", "x <<<y", "echo $'a'", "echo -e a", `echo 'a\n'`, "a=(1 2)", "a+=1; x", "echo ${x/a/b}",
		"echo $RANDOM", "((i++))", "time x", "[ a == b ]", "set -o pipefail; x", "declare -i x", "ls [^a]*",
		"echo >/dev/tcp/a/1", "function f { x; }", "x |& y", "read -p x y", "kill -SIGHUP 1",
	} {
		if mistake.FindBashSyntax(script) == "" {
			t.Errorf("%s passes", script)
		}
	}
	for _, script := range []string{
		"ps ax | wc -l", "x >/dev/null 2>&1", "x >&2", "awk '{print $1,$2}' f", `find . -exec rm {} \;`, "grep '[^a]' f",
		`docker ps --format "{{.ID}},{{.Names}}"`, "export A=1; x", ". ./env", `printf 'a\n'`, "echo -n a", "[ a = b ]",
		"echo $((1+2)) ${x:-y} $(date)", "bash -c '[[ a ]]'", "while read -r x; do y; done", "if (",
	} {
		if found := mistake.FindBashSyntax(script); found != "" {
			t.Errorf("%s is refused for %s", script, found)
		}
	}
}

func FuzzBashSyntaxNamesNoArgument(f *testing.F) {
	f.Add("source secret; x &>secret")
	f.Fuzz(func(t *testing.T, script string) {
		if found := mistake.FindBashSyntax(script); len(found) > 30 {
			t.Errorf("%q has %q", script, found)
		}
	})
}
