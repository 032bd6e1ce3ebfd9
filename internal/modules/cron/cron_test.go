package cron

import (
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"

	"dominion/internal/sys/closedfile"
)

// TestList works on a tree with the rules of cronie.
func TestList(t *testing.T) {
	root := t.TempDir()
	for name, text := range map[string]string{
		"etc/crontab":                    "SHELL=/bin/sh\n# m h dom mon dow user command\n17 *\t* * *\troot    cd / && run-parts --report /etc/cron.hourly\n@reboot web /bin/start\nnonsense\n",
		"etc/cron.d/backup":              "MAILTO = \"x\"\n*/5 0-3 * * 1,2 backup /usr/bin/backup --all % x\n",
		"etc/cron.d/backup.rpmsave":      "* * * * * root /bin/old\n",
		"etc/cron.d/.placeholder":        "",
		"etc/cron.daily/logrotate":       "#!/bin/sh\n",
		"etc/cron.weekly/0x":             "#!/bin/sh\n",
		"var/spool/cron/crontabs/alice":  "0 4 * * * tar czf home.tgz .\n",
		"var/spool/cron/bob":             "@daily   /home/bob/x\n",
		"etc/cron.d/large":               strings.Repeat("#", maxFile+1),
		"etc/cron.monthly/sub/not-a-job": "",
	} {
		file := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			t.Fatal(err)
		}
		mode := os.FileMode(0o644)
		if strings.HasPrefix(text, "#!") {
			mode = 0o755
		}
		if err := os.WriteFile(file, []byte(text), mode); err != nil {
			t.Fatal(err)
		}
	}
	if err := syscall.Mkfifo(filepath.Join(root, "var/spool/cron/crontabs/eve"), 0o600); err != nil {
		t.Fatal(err)
	}
	got, err := at(root).list(t.Context(), nil, ListIn{})
	want := []Job{
		{"/etc/cron.d/backup", 2, "backup", "*/5 0-3 * * 1,2", "/usr/bin/backup --all % x"},
		{"/etc/cron.daily/logrotate", 0, "root", "daily", "/etc/cron.daily/logrotate"},
		{"/etc/cron.weekly/0x", 0, "root", "weekly", "/etc/cron.weekly/0x"},
		{"/etc/crontab", 3, "root", "17 * * * *", "cd / && run-parts --report /etc/cron.hourly"},
		{"/etc/crontab", 4, "web", "@reboot", "/bin/start"},
		{"/var/spool/cron/bob", 1, "bob", "@daily", "/home/bob/x"},
		{"/var/spool/cron/crontabs/alice", 1, "alice", "0 4 * * *", "tar czf home.tgz ."},
	}
	if d := cmp.Diff(want, got.Jobs); d != "" || err != nil {
		t.Errorf("%v (-want +got):\n%s", err, d)
	}
	for _, want := range []string{"/etc/crontab:5: the line is neither a job nor a variable", "/etc/cron.d/large: " +
		"the file is larger than", "crontabs/eve: ", "cron: the daemon is not installed"} {
		found := false
		for _, p := range got.Problems {
			found = found || strings.Contains(p, want)
		}
		if !found {
			t.Errorf("no problem %q in %q", want, got.Problems)
		}
	}
	if got, err = at(root).list(t.Context(), nil, ListIn{User: "alice"}); err != nil || len(got.Jobs) != 1 {
		t.Errorf("alice's: %+v, %v", got, err)
	}
	if got, err = at(t.TempDir()).list(t.Context(), nil, ListIn{}); err != nil || len(got.Jobs)+len(got.Problems) > 0 {
		t.Errorf("a machine without cron: %+v, %v", got, err)
	}
}

// TestCronie: cronie takes names with dots, but Debian's run-parts does not.
func TestCronie(t *testing.T) {
	for release, want := range map[string]string{
		"os-release":     "/etc/cron.d/nightly.cron /etc/cron.daily/backup.sh /var/spool/cron/tabs/j.doe", // SUSE
		"debian_version": "/etc/cron.d/nightly.cron /var/spool/cron/tabs/j.doe",
	} {
		cmd := exec.Command("sh", "-ec", `umask 077; mkdir -p etc/cron.d etc/cron.daily var/spool/cron/tabs usr/sbin; touch usr/sbin/crond etc/$0
echo '@daily root true' >etc/cron.d/nightly.cron; echo '@daily true' >var/spool/cron/tabs/j.doe; install /dev/null etc/cron.daily/backup.sh`, release)
		cmd.Dir = t.TempDir()
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		got, err := at(cmd.Dir).list(t.Context(), nil, ListIn{})
		var files []string
		for _, j := range got.Jobs {
			files = append(files, j.File)
		}
		if err != nil || strings.Join(files, " ") != want {
			t.Errorf("%s: %+v, %v; want %s", release, got, err, want)
		}
	}
}

// FuzzLine: a job has a schedule, a user and a command.
func FuzzLine(f *testing.F) {
	f.Add("17 * * * * root cd /", true)
	f.Add("@daily x", false)
	f.Add("1-5/2,~ */3 30 feb sun-2 x", false)
	f.Add("A = b", false)
	f.Fuzz(func(t *testing.T, line string, system bool) {
		user := "alice"
		if system {
			user = ""
		}
		for _, d := range []dialect{{true}, {false}} {
			j, ok, err := d.parseLine(line+"\n", user)
			if ok && (err != nil || j.Schedule == "" || j.User == "" || len(j.Command) > maxCommand) {
				t.Errorf("parseLine(%q) = %+v, %v", line, j, err)
			}
		}
	})
}

func TestClosedCrontabMarksTheResultAndShowsNoPassword(t *testing.T) {
	root := t.TempDir()
	err := os.MkdirAll(root+"/var/spool/cron", 0o700)
	if err == nil {
		err = os.WriteFile(root+"/var/spool/cron/bob", []byte("5 3 * * * mysqldump -uroot -pSECRET shop\n"), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}

	result, err := closedfile.RunMarked(t.Context(), func(ctx context.Context) ([]byte, error) {
		jobs, _ := at(root).list(ctx, nil, ListIn{})
		return json.Marshal(jobs)
	})
	isMasked := strings.Contains(string(result), "mysqldump") && !strings.Contains(string(result), "SECRET")
	if err != nil || !isMasked || !closedfile.Shown.IsIn(result) {
		t.Errorf("got %s, %v; want the mark, and the command without its password", result, err)
	}
}
