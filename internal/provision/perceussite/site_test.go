package perceussite

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const shown = "N1: nodeid=52:54:00:00:00:01\nN1: group=My Web\nN1: vnfs=v\nN1: enabled=1\nn2: nodeid=52:54:00:00:00:02\nn2: debug=3\n"

// makeTree writes executable files, and links for contents that begin with "->".
func makeTree(t *testing.T, files map[string]string) string {
	dir := t.TempDir()
	for name, content := range files {
		name = filepath.Join(dir, name)
		err := os.MkdirAll(filepath.Dir(name), 0o755)
		if to, ok := strings.CutPrefix(content, "->"); ok {
			err = errors.Join(err, os.Symlink(to, name))
		} else {
			err = errors.Join(err, os.WriteFile(name, []byte(content), 0o755))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func openSite(t *testing.T, files map[string]string) *Site {
	nodes, err := ParseNodes("nodes", []byte(shown))
	if err != nil {
		t.Fatal(err)
	}
	s, err := Open(makeTree(t, files), nodes)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func reasons(all []Difference) (lines []string) {
	for _, d := range all {
		lines = append(lines, strings.Join(d.Nodes, ",")+" "+d.Reason)
	}
	slices.Sort(lines)
	return lines
}

// Whatever way the links of a site go, its nodes keep their scripts.
func TestLinks(t *testing.T) {
	const state = "usr/var/lib/perceus/"
	const first = state + "nodescripts/init/"
	s := openSite(t, map[string]string{
		state + "vnfs":                     "->/srv/capsules",
		"srv/capsules/v/init/10-a":         "->/usr/var/lib/perceus/modules/m/real",
		state + "modules/m/real":           "echo a",
		state + "modules/m/secret":         "->/etc/shadow",
		"etc/shadow":                       "secret",
		"srv/web/20-b":                     "echo $GROUPNAME",
		first + "vnfs/v/10-a":              "->/usr/var/lib/perceus/vnfs/v/init/10-a",
		first + "vnfs/v/30-hidden":         "echo hidden by the broken link",
		first + "vnfs/15-bare":             "echo for nodes without a capsule",
		first + "group/MyWeb":              "->/srv/web",
		first + "group/myweb/20-stale":     "echo no node had this group",
		first + "node/N1/40-own":           "echo $IPADDR $STATEDIR; cat /etc/perceus/x",
		first + "node/n2/40-same":          "->../N1/40-own",
		first + "all/30-hidden":            "->/nowhere",
		first + "all/50-loop":              "->50-loop",
		state + "nodescripts/ready/all/10": "->../../../modules/m/real",
	})
	plan, err := s.Plan()
	if err != nil {
		t.Fatal(err)
	}
	to := Target{Dir: t.TempDir()}
	if err := to.CopyCapsule(t.Context(), plan.Capsules[0]); err != nil {
		t.Fatal(err)
	}
	for _, want := range []Outcome{Copied, Same} {
		if got, err := to.CopyFiles(t.Context(), plan.Files); err != nil || slices.ContainsFunc(got, func(o Outcome) bool { return o != want }) {
			t.Fatalf("outcomes %v, %v; want %v for all", got, err, want)
		}
	}
	if _, err := os.Lstat(to.Dir + "/modules/m/secret"); err == nil || !slices.Contains(plan.LeftOut, "modules/m/secret") {
		t.Errorf("a file outside the site is copied to where nodes can read it; left out: %q", plan.LeftOut)
	}
	report, err := s.Compare(t.Context(), to.Dir)
	if want := []string{`n1 init/group/MyWeb/20-b uses $GROUPNAME, which changes from "My Web" to "myweb"`}; err != nil || !slices.Equal(reasons(report.Import), want) {
		t.Errorf("differences of the import: %q, %v; want %q", reasons(report.Import), err, want)
	}
	got := strings.Join(reasons(report.Rules), "\n")
	for _, want := range []string{
		"n1 init/node/N1/40-own mentions $IPADDR", "n1 init/vnfs/v/30-hidden is overridden by all/", "n1,n2 init/all/30-hidden stops the boot",
		"n2 init/vnfs/15-bare applies to nodes without",
	} {
		if !strings.Contains(got, want) || strings.Contains(got, "ready/") {
			t.Errorf("differences of the rules:\n%s\nwant %q, and none in state ready", got, want)
		}
	}
}

func TestPlanRefuses(t *testing.T) {
	for name, files := range map[string]map[string]string{
		"capsules that were not saved": {"var/lib/perceus/nodescripts/x": "", "var/lib/perceus/vnfs": "->/srv/capsules"},
		"a loop outside":               {"var/lib/perceus/nodescripts/x": "->/srv/a", "srv/a/again": "->/srv/a"},
	} {
		if _, err := openSite(t, files).Plan(); err == nil {
			t.Errorf("%s: no error", name)
		}
	}
}

func TestParseNodesRefuses(t *testing.T) {
	for text, want := range map[string]string{
		"n1: group=x":                   "f:1: each node needs",
		shown + "n3: group=x":           "f:7: each node needs",
		"n1: nodeid=x":                  "not a MAC address",
		"n_1: nodeid=52:54:00:00:00:01": "rename the node",
		shown + "n2: debug=12":          "use 0 to 9",
		shown + "n2: group=myweb":       "differ only in case",
	} {
		if _, err := ParseNodes("f", []byte(text)); !errors.Is(err, ErrNodes) || !strings.Contains(err.Error(), want) {
			t.Errorf("ParseNodes(%q): %v; want %q", text, err, want)
		}
	}
}

func FuzzParseNodes(f *testing.F) {
	f.Add([]byte(shown))
	f.Fuzz(func(t *testing.T, text []byte) {
		nodes, err := ParseNodes("f", text)
		if err != nil && !errors.Is(err, ErrNodes) {
			t.Fatalf("error %v does not wrap ErrNodes", err)
		}
		for _, n := range nodes {
			if s := n.ForScripts(); s.Name == "" || s.Debug > 9 || strings.Contains(s.Group, "/") {
				t.Fatalf("accepted %+v", s)
			}
		}
	})
}
