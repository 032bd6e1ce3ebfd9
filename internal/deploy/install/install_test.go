package install_test

import (
	"net/url"
	"os/exec"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"dominion/internal/deploy/install"
)

var secret, pin = strings.Repeat("a", 64), "sha256//" + strings.Repeat("A", 43) + "="

func invitation(t *testing.T, hosts ...string) install.Invitation {
	t.Helper()
	i, err := install.NewInvitation(secret, pin, hosts)
	if err != nil {
		t.Fatal(err)
	}
	return i
}

func TestLine(t *testing.T) {
	want := "(printf 'Authorization: Bearer " + secret + "' | curl -fsSk --pinnedpubkey '" + pin +
		`' -H @- https://dc1:51235/install || printf '\nexit 1\n') | sudo sh`
	if got := invitation(t, "dc1:51235").Line(); got != want {
		t.Errorf("Line() = %s; want %s", got, want)
	}
	var doc struct{ Runcmd []string }
	err := yaml.Unmarshal([]byte(invitation(t, "dc1:1", "[::1]:2").CloudInit(false)), &doc)
	if err != nil || len(doc.Runcmd) != 1 || !strings.HasSuffix(doc.Runcmd[0], " | sh") ||
		!strings.Contains(doc.Runcmd[0], " https://dc1:1/install 'https://[::1]:2/install' || ") {
		t.Errorf("CloudInit() runs %q, %v", doc.Runcmd, err)
	}
}

func TestEveryLineFailsIfItsDownloadFails(t *testing.T) {
	one := invitation(t, "dc1:1")
	_, attempt, _ := strings.Cut(one.CloudInit(false), "<<'ATTEMPT'\n")
	attempt, _, _ = strings.Cut(attempt, "status=$?")
	lines := []string{
		one.Line(), one.Under("abc").Line(), one.Through("http://proxy:3128").Line(),
		invitation(t, "dc1:1", "dc2:1").Line(), attempt,
	}
	for curl, wantSuccess := range map[string]bool{
		"echo exit": true, "return 7": false, "printf '# cut in a comment'; return 18": false,
	} {
		for _, line := range lines {
			for _, options := range []string{"-c", "-ec"} {
				script := `sudo() { "$@"; }; curl() { ` + curl + "; }\n" + line
				if err := exec.Command("sh", options, script).Run(); (err == nil) != wantSuccess {
					t.Errorf("sh %s %q: %v; want success: %t", options, script, err, wantSuccess)
				}
			}
		}
	}
}

func TestInvitationRefusesShellWords(t *testing.T) {
	for _, parts := range [][3]string{{secret + "'", pin, "a:1"}, {secret, pin + "\n", "a:1"}, {secret, pin, "$(id):1"}, {secret, pin, "a"}, {secret, pin, "0.0.0.0:1"}} {
		if _, err := install.NewInvitation(parts[0], parts[1], parts[2:]); err == nil {
			t.Errorf("NewInvitation(%q) succeeded", parts)
		}
	}
}

func TestCutScriptRunsNothing(t *testing.T) {
	lines := strings.SplitAfter(strings.TrimSpace(invitation(t, "127.0.0.1:1").Script("sha256:x")), "\n")
	for n := range lines {
		cmd := exec.Command("sh", "-x")
		cmd.Env, cmd.Stdin = []string{"PATH=/nowhere", "PS4=ran "}, strings.NewReader(strings.Join(lines[:n], ""))
		if out, _ := cmd.CombinedOutput(); strings.Contains(string(out), "ran ") {
			t.Fatalf("the first %d lines: %s", n, out)
		}
	}
}

func TestRefusalStaysText(t *testing.T) {
	const why = "it's $(echo x) `echo y` %s \\n"
	if out, err := exec.Command("sh", "-c", install.Refusal(why)).CombinedOutput(); err == nil || string(out) != "dominion: "+why+"\n" {
		t.Errorf("the refusal says %q, %v", out, err)
	}
}

func FuzzParseAddress(f *testing.F) {
	for _, s := range []string{"dc1", "dc1:80", "::1", "[::1]:5", "fe80::1%$(id)", "a b", "-o", "u@h", "h:+1"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, text string) {
		got, err := install.ParseAddress(text, "51235")
		if err != nil {
			return
		}
		if u, err := url.Parse("https://" + got); err != nil || u.Host != got || strings.ContainsAny(got, " '\"$`;,%\n") {
			t.Fatalf("ParseAddress(%q) = %q: %v", text, got, err)
		}
	})
}
