package perceussite

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"dominion/internal/provision/nodefile"
)

const usualDir = "var/lib/perceus/"

func findInputs(t *testing.T, s *Site) *Inputs {
	in, err := s.FindInputs(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return in
}

func joinNames(nodes []string) string {
	return strings.Join(slices.Compact(slices.Sorted(slices.Values(nodes))), ",")
}

func TestConfigurationIsFoundFromEitherDirectory(t *testing.T) {
	for _, place := range usualPlaces() {
		root := makeTree(t, map[string]string{
			place + "/nodescripts/x":    "",
			"etc/perceus/perceus.conf":  "\ufeffvnfs transfer method = http\r\nVNFS  transfer method = 'nfs', x # y\r\nnew = secret\r\nodd\r\ndatabase pass = secret",
			"etc/perceus/defaults.conf": "# a comment\nNode Name = c###\n",
		})
		for _, dir := range []string{root, root + place, root + place + "/"} {
			s, err := Open(dir, nil)
			if err != nil {
				t.Fatal(err)
			}
			if got := s.ClaimSetting("vnfs transfer method"); got != "nfs" || !s.HasConfig {
				t.Errorf("Open(%s): the method is %q; want nfs", dir, got)
			}
			var got string
			for _, k := range s.UnclaimedKeys() {
				got += k.Name + ":" + k.Effect + ";"
			}
			isNamed := strings.HasPrefix(got, "new:;line 4:;database pass:no effect") && strings.Contains(got, `"c###"`)
			if !isNamed || strings.Contains(got, "secret") {
				t.Errorf("Open(%s): the other keys are %s", dir, got)
			}
		}
	}
}

func TestInputsAreFollowedThroughIncludes(t *testing.T) {
	s := openSite(t, map[string]string{
		usualDir + "nodescripts/init/all/10":     "#!/bin/sh\n# /etc/perceus/comment\n. ${STATEDIR}modules/m/lib\ncat /etc/perceus/users /dev/sda",
		usualDir + "nodescripts/init/node/n2/20": "#!/nosuch/perl\nopen F, \"$ENV{STATEDIR}/database/x\"; `echo >/site/log`",
		usualDir + "modules/m/lib":               "cat \"/etc/perceus/state/$KIND/x\"",
		usualDir + "vnfs/v/config":               "source /etc/perceus/nodes/$NODENAME/vnfs.config",
		"etc/perceus/nodes/N1/vnfs.config":       ". /site/disks",
		"site/disks":                             "",
		"site/log":                               "",
		"dev/sda":                                "",
	})
	in := findInputs(t, s)
	for name, want := range map[string]string{
		"/etc/perceus/comment": "", "/etc/perceus/state/a/b": "n1,n2", "/etc/perceus/nodes": "n1", "/etc/perceus/nodes/n2": "",
		"database": "n2", "tftp": "", "modules/m/lib": "n1,n2", "vnfs/v/vnfs.img": "n1", "nodescripts/init/node/n2/30": "n2",
	} {
		if got := joinNames(in.FindUsers(name)); got != want {
			t.Errorf("FindUsers(%s) = %q; want %q", name, got, want)
		}
	}
	want := []string{"n1 they name /site/disks, which only the old master has", "n2 they need /nosuch/perl, which this host lacks"}
	if got := reasons(s.CompareHost(in, t.TempDir())); !slices.Equal(got, want) {
		t.Errorf("CompareHost = %q; want %q", got, want)
	}
	if got := joinNames(in.Renamed["$STATEDIR/vnfs/v/config"]); got != "n1" {
		t.Errorf("renamed: %v; want n1 for the settings of its capsule", in.Renamed)
	}
}

func TestInputsWithoutAPathAreFound(t *testing.T) {
	for script, want := range map[string]string{
		"#!/bin/sh\nperl -e 'print getpwent'":     "/etc/passwd, which is different on this host",
		"getent group wheel":                      "/etc/group, which is different on this host",
		"cat ~root/dominion-test":                 "/root/dominion-test, which only the old master has",
		"echo $(dominion-test $NODENAME)":         "they run dominion-test, which only the old master has",
		"echo getfile vnfs/$VNFS/rootfs//boot/vm": "the directory rootfs of the capsule v",

		"echo \\$(dominion-test a); echo dominion-test $(cat x) `nosuch`": "",
	} {
		s := openSite(t, map[string]string{
			usualDir + "nodescripts/init/node/N1/10": script, usualDir + "vnfs/v/config": "",
			"etc/passwd": "", "etc/group": "", "root/dominion-test": "", "usr/bin/dominion-test": "",
		})
		got := strings.Join(reasons(s.CompareHost(findInputs(t, s), t.TempDir())), "\n")
		if !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%q: %q; want %q", script, got, want)
		}
	}
}

func TestDownloadsAreFoundInURLs(t *testing.T) {
	const script = "wget http://$VNFSMASTER/perceus/files/a http://${VNFSMASTER}/ks/b http://$VNFSMASTER/perceus/$1"
	if got := findMentions([]byte(script)).downloads; !slices.Equal(got, []string{"files", "ks"}) {
		t.Errorf("downloads = %q; want files and ks", got)
	}
}

func TestBootMenusAreCarriedOverOrNamed(t *testing.T) {
	const own, choice = "01-52-54-00-00-00-01", "default menu.c32\nlabel perceus\nlabel local\n"
	for _, c := range []struct {
		menus      map[string]string
		local, odd string
	}{
		{map[string]string{"default": choice}, "", ""},
		{map[string]string{"default": choice + " MENU DEFAULT\n", own: "default perceus"}, "n2", ""},
		{map[string]string{own: "DEFAULT local\r\n"}, "n1", ""},
		{map[string]string{own: "default memtest"}, "", "n1"},
		{map[string]string{own: choice, "0A00": choice}, "", "n2"},
	} {
		files := map[string]string{usualDir + "nodescripts/x": ""}
		for name, text := range c.menus {
			files[usualDir+menuDir+name] = text
		}
		s := openSite(t, files)
		var local, odd []string
		for _, n := range s.Nodes {
			if n.Fields[nodefile.Boot] == "local" {
				local = append(local, n.Name)
			}
		}
		for _, d := range s.Menus {
			odd = append(odd, d.Nodes...)
		}
		if joinNames(local) != c.local || joinNames(odd) != c.odd {
			t.Errorf("%q: %q boot from disk and %q differ; want %q and %q", c.menus, local, odd, c.local, c.odd)
		}
	}
}

func TestRepeatedCopyKeepsWhatScriptsChanged(t *testing.T) {
	s := openSite(t, map[string]string{
		usualDir + "nodescripts/x": "", "etc/perceus/perceus.conf": "", "etc/perceus/ready/N1": "", "etc/perceus/reinit/n2": "",
		"etc/perceus/reinit/n3": "", "etc/perceus/count": "1", "etc/perceus/disk": "a",
	})
	old, etc := s.root+"/etc/perceus/", t.TempDir()+"/perceus/"
	to := Target{Dir: t.TempDir()}
	copyEtc := func(want map[string]Outcome, wantStale string) {
		t.Helper()
		plan, _, err := s.PlanEtc(findInputs(t, s))
		if err != nil {
			t.Fatal(err)
		}
		outcomes, stale, err := to.CopyEtc(t.Context(), etc, plan.Files)
		if err != nil || joinNames(stale) != wantStale {
			t.Fatalf("stale files %q, %v; want %q", stale, err, wantStale)
		}
		for name, outcome := range want {
			at := slices.IndexFunc(plan.Files, func(f File) bool { return f.Name == name })
			if at < 0 || outcomes[at] != outcome {
				t.Errorf("%s is file %d, and the outcomes are %v; want %v", name, at, outcomes, outcome)
			}
		}
	}
	copyEtc(map[string]Outcome{"ready/N1": Copied, "ready/n1": Copied, "reinit/n2": Copied}, "")
	if err := errors.Join(os.Remove(etc+"reinit/n2"), os.WriteFile(etc+"count", []byte("2"), 0o600),
		os.Remove(old+"reinit/n3"), os.WriteFile(old+"ready/n2", nil, 0o600), os.WriteFile(old+"disk", []byte("b"), 0o600),
	); err != nil {
		t.Fatal(err)
	}
	copyEtc(map[string]Outcome{"reinit/n2": Newer, "count": Newer, "ready/n2": Copied, "disk": Kept}, "reinit/n3")
	to.Replace = true
	copyEtc(map[string]Outcome{"reinit/n2": Newer, "count": Newer, "ready/n2": Same, "disk": Copied}, "reinit/n3")
	if exists(etc + "reinit/n2") {
		t.Error("the request to reinstall n2 has come back")
	}

	// Without the record, this is a directory that somebody copied by hand, and that scripts have used.
	to.Replace = false
	if err := os.Remove(etc + ".imported"); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		copyEtc(map[string]Outcome{"reinit/n2": Kept, "disk": Same}, "")
	}
}

func FuzzReadOldMaster(f *testing.F) {
	f.Add("#!/bin/sh\n. ${STATEDIR}a/$VNFS/* >/b\ngetfile c/d\na = b # c\ndefault menu.c32\nmenu default")
	f.Fuzz(func(t *testing.T, text string) {
		findDefaultLabel(text)
		for _, k := range parseKeys("f", text) {
			if strings.Contains(k.Name+k.value, "\n") {
				t.Errorf("the key %+v has several lines", k)
			}
		}
		m := findMentions([]byte(text))
		for _, name := range m.included {
			if !slices.Contains(m.paths, name) {
				t.Errorf("%q is included, but not among the paths", name)
			}
			new(inputFinder).expandPath(name)
		}
	})
}
