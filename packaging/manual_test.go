package packaging_test

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/box"
	"dominion/internal/testing/fleettest/program"
	"dominion/internal/testing/repotest/pagetest"
)

// A step is a command of a page, or the text of a fenced block.
type step struct {
	host    string // from a prompt such as db1$
	text    string
	fenced  bool
	section string // the last heading of the second level before it
	block   int    // It counts the blocks of the page.
	ends    bool   // It is the last command of a block that the page shows the output of.
	shows   string // It is that output.
}

// These are the groups of the expression block.
const (
	groupLanguage = iota + 1
	groupFile
	groupCommands
	groupOutputFence
	groupOutput
)

var (
	// A page has its commands in indented blocks. Fenced blocks are files, or with the language text an output.
	// An output that follows commands directly is theirs.
	block  = regexp.MustCompile("(?ms)^```(\\w*)\n(.*?)^```$|^\n((?:    [^\n]*\n)+)(\n```text\n(.*?)^```$)?")
	prompt = regexp.MustCompile(`^(\w+)\$ +`)
	// An open command has a quote without its partner, or ends with a backslash or a pipe.
	openCommand = regexp.MustCompile(`(?s)^(?:[^'"#]|'[^']*'|"[^"]*")*(?:'[^']*|[\\|]\n)$`)
)

func readPage(t *testing.T, page string) string {
	t.Helper()
	text, err := os.ReadFile("../" + page)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// blocksOf returns the matches of block on a page, with the names of packages for this machine.
func blocksOf(t *testing.T, page string) [][]string {
	t.Helper()
	names := strings.NewReplacer("amd64", runtime.GOARCH, "dominion-*.x86_64.rpm", rpm())
	return block.FindAllStringSubmatch(names.Replace(readPage(t, page)), -1)
}

// blockWith returns the first block of commands on a page that contains a text.
func blockWith(t *testing.T, page, text string) string {
	t.Helper()
	for _, b := range blocksOf(t, page) {
		if strings.Contains(b[groupCommands], text) {
			return b[groupCommands]
		}
	}
	t.Fatalf("%s has no command with %q", page, text)
	return ""
}

func stepsOf(t *testing.T, page string) (steps []step) {
	t.Helper()
	text := readPage(t, page)
	places := block.FindAllStringIndex(text, -1)
	for i, b := range blocksOf(t, page) {
		sections := strings.Split(text[:places[i][0]], "\n## ")
		section, _, _ := strings.Cut(sections[len(sections)-1], "\n")
		if b[groupFile] != "" && b[groupLanguage] != "text" {
			steps = append(steps, step{text: b[groupFile], fenced: true, block: i, section: section})
		}
		for _, s := range commandsOf(b[groupCommands]) {
			s.block, s.section = i, section
			steps = append(steps, s)
		}
		if b[groupOutputFence] != "" {
			steps[len(steps)-1].ends, steps[len(steps)-1].shows = true, b[groupOutput]
		}
	}
	return steps
}

func commandsOf(script string) (steps []step) {
	open := ""
	for line := range strings.Lines(script) {
		if open += strings.TrimLeft(line, " \t"); openCommand.MatchString(open) {
			continue
		}
		s := step{text: strings.TrimSpace(open)}
		if m := prompt.FindStringSubmatch(s.text); m != nil {
			s.host, s.text = m[1], s.text[len(m[0]):]
		}
		if open = ""; s.text != "" {
			steps = append(steps, s)
		}
	}
	return steps
}

// A page lists what its reader does besides typing. A command without a note must end with exit status 0.
type page struct {
	path   string
	only   string          // the one section to follow here, if it needs another fleet than the rest
	except string          // the section that another entry follows
	on     string          // the reader's host, if it is not dc1
	before string          // commands that prepare the page
	after  string          // commands that tidy up for the next pages
	night  bool            // only make night has the time for it
	by     string          // the test that runs these steps instead
	notes  map[string]note // by a text that only one step of the page has
}

// skips reports whether a step is in a section that this entry leaves to another.
func (p page) skips(s step) bool {
	return s.section == p.except || (p.only != "" && s.section != p.only)
}

// steps returns the steps of the page, and the notes by the index of their step.
func (p page) steps(t *testing.T) ([]step, map[int]note) {
	t.Helper()
	steps, notes := slices.DeleteFunc(stepsOf(t, p.path), p.skips), map[int]note{}
	for text, n := range p.notes {
		has := func(s step) bool { return strings.Contains(s.text+"\n", text) }
		i := slices.IndexFunc(steps, has)
		if i < 0 || slices.ContainsFunc(steps[i+1:], has) {
			t.Errorf("%s: the note %q must fit exactly one step", p.path, text)
		}
		if notes[i] = n; i >= 0 && n.by != "" && steps[i].ends {
			t.Errorf("%s: no test compares the output of %s", p.path, steps[i].text)
		}
	}
	return steps, notes
}

// A note describes one step. Its scripts run on the step's host, unless a line has a prompt.
type note struct {
	on       string
	before   string
	after    string   // a fenced block needs this script, and is in the file "block"
	dialogue []string // in turns: a text to wait for, and the keys to type then
	status   int
	says     string                    // in the output of the command, or for a fenced block of its script
	varies   string                    // an expression for text in the block's output that differs between runs
	install  string                    // these hosts paste the install line that the command prints
	reboots  string                    // these hosts go down, and the test starts them again
	first    func(*testing.T, *reader) // it does what no command on a host can
	by       string                    // the test or make target that runs this step instead
}

// A reader has a shell on each host. Root's shells work in one shared folder, so a token file needs no copying.
type reader struct {
	network *box.Network
	boxes   map[string]*box.Box
	shells  map[string]*terminal
	folder  string
}

// newReader boots hosts in the order of their addresses, 192.0.2.1 and so on, and logs the user in.
func newReader(t *testing.T, user string, hosts ...string) *reader {
	t.Helper()
	// debootstrap does not find python3-cffi-backend by itself.
	n := box.NewNetwork(t, "bookworm", "ansible-core", "python3-cffi-backend", "busybox-static", "dnf", "dnsmasq", "git", "ipmitool", "openipmi", "jq",
		"linux-image-cloud-"+runtime.GOARCH, "make", "monitoring-plugins-basic", "nginx", "openssh-server", "postgresql", "procps", "python3-pip", "rsync", "sqlite3",
		"debootstrap", "ipxe", "xz-utils")
	r := &reader{network: n, boxes: map[string]*box.Box{}, shells: map[string]*terminal{}, folder: t.TempDir()}
	source := program.Source(t)
	goEnv := strings.Split(here(t, "go env GOROOT GOMODCACHE GOCACHE GOFLAGS"), "\n")
	n.Shared = append([]string{r.folder, source}, goEnv[:3]...)
	n.Disabled = []string{"dnsmasq.service", "nginx.service", "openipmi.service", "postgresql.service", "ssh.service"}
	here(t, fmt.Sprintf("cp -r testdata/manual/. ../examples ../contrib %s/* '%s'; cd '%[2]s'; rpmbuild --quiet -bb -D \"_topdir $PWD/rpm\" sh.spec", dist, r.folder))
	env := []string{
		"WORK=" + r.folder, "SOURCE=" + source, "HOME=" + map[string]string{"root": "/root", "admin": "/home/admin"}[user], "TERM=xterm", "LANG=C.UTF-8", "PAGER=cat", "NO_COLOR=1",
		"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:" + goEnv[0] + "/bin", "GOMODCACHE=" + goEnv[1], "GOCACHE=" + goEnv[2], "GOFLAGS=" + goEnv[3],
		"GOTOOLCHAIN=local", // GOROOT has the Go that runs this test, and no other can be fetched
	}
	for _, host := range hosts {
		r.boxes[host] = n.Add(host)
		r.boxes[host].Do("env", "-C", r.folder, "sh", "-c", "sh machine.sh "+strings.Join(hosts, " "))
		r.shells[host] = &terminal{t: t, box: r.boxes[host], user: user, env: env}
	}
	return r
}

// script runs commands that must succeed, and returns their output.
func (r *reader) script(t *testing.T, host, script string) (out string) {
	t.Helper()
	for _, s := range commandsOf(script) {
		out += r.shells[cmp.Or(s.host, host)].enter(t, s.text, 0, nil, nil)
	}
	return out
}

func (r *reader) follow(t *testing.T, p page) {
	t.Helper()
	steps, notes := p.steps(t)
	home := cmp.Or(p.on, "dc1")
	r.script(t, home, p.before)
	printed, varies := map[int]string{}, map[int][]string{} // by block
	for i, s := range steps {
		n := notes[i]
		if n.first != nil {
			n.first(t, r)
		}
		if n.by == "" && p.by == "" {
			printed[s.block] += r.take(t, cmp.Or(s.host, n.on, home), s, n)
		}
		if t.Failed() {
			return // The next steps build on this one.
		}
		if n.varies != "" {
			varies[s.block] = append(varies[s.block], n.varies)
		}
		if s.ends {
			compareOutput(t, p.path, s, renderScreen(printed[s.block]), strings.Join(varies[s.block], "|"))
		}
	}
	r.script(t, home, p.after)
}

// healthWait matches a wait that would only make the reading minutes longer. The simulated fleets wait in full.
var healthWait = regexp.MustCompile(`--healthy-for \d+[sm]`)

// take does one step, and returns its output.
func (r *reader) take(t *testing.T, host string, s step, n note) (out string) {
	t.Helper()
	r.script(t, host, n.before)
	if s.fenced {
		if err := os.WriteFile(filepath.Join(r.folder, "block"), []byte(s.text), 0o644); err != nil || n.after == "" {
			t.Fatalf("no script uses this block (%v):\n%s", err, s.text)
		}
		out = r.script(t, host, n.after)
	} else {
		line := healthWait.ReplaceAllString(s.text, "--healthy-for 1s")
		out = r.shells[host].enter(t, line, n.status, n.dialogue, func() { r.bootIfDown(n.reboots) })
		r.script(t, host, n.after)
	}
	if !strings.Contains(out, n.says) {
		t.Errorf("%s$ %s\ndoes not say %q:\n%s", host, s.text, n.says, out)
	}
	if strings.Contains(out, "likely mistake") {
		t.Errorf("%s$ %s\nwarns of a mistake:\n%s", host, s.text, out)
	}
	for other := range strings.FieldsSeq(n.install) {
		r.script(t, other, installLine.FindString(out))
	}
	return out
}

func (r *reader) bootIfDown(hosts string) {
	for host := range strings.FieldsSeq(hosts) {
		select {
		case <-r.boxes[host].Ended():
			r.network.Boot(r.boxes[host])
			r.shells[host].screen = nil
		default:
		}
	}
}

func TestStoryFitsEveryPage(t *testing.T) {
	t.Parallel()
	pages := slices.Concat(guides(), story())
	for _, p := range pages {
		p.steps(t)
	}
	for _, path := range pagetest.Written(t, "../docs") {
		path = path[len("../"):]
		if path == "docs/develop/release.md" { // release_test.go follows it.
			continue
		}
		for _, s := range stepsOf(t, path) {
			if !slices.ContainsFunc(pages, func(p page) bool { return p.path == path && !p.skips(s) }) {
				t.Errorf("the story lacks the section %q of %s", s.section, path)
				break
			}
		}
	}
}
