//go:build system

package systemtest_test

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoregistry"

	"dominion/blob"
	"dominion/internal/modules/copy"
	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/forged"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
	rt "dominion/internal/trust/roster/rostertest"
)

func (d *desk) wantEveryRPC(excused []string) {
	for file := range protoregistry.GlobalFiles.RangeFiles {
		for i := range file.Services().Len() {
			service := file.Services().Get(i)
			for k := range service.Methods().Len() {
				rpc := service.Methods().Get(k)
				_, isAsked := d.front.asked.Load(rpc.FullName())
				if name := string(service.Name() + "." + rpc.Name()); !isAsked && !slices.Contains(excused, name) {
					d.t.Errorf("no line of testdata/forged-commands.txt calls %s", name)
				}
			}
		}
	}
}

func TestFleetThiefsAnswersHarmNoCommand(t *testing.T) {
	t.Parallel()
	d, forgeries := newDesk(t), listForgeries()
	lines, excused := forged.ReadCommands(t)

	shown, met, random := 0, map[string]int{}, rand.New(rand.NewPCG(night.Seed(t), 0))
	for i, line := range lines {
		argv := append([]string{d.binary}, strings.Fields(d.ids.Replace(line))...)
		screen := d.try(forgeries[0], argv...)
		if strings.Contains(screen, "poison") {
			shown++
		}
		if strings.Contains(screen, "unknown flag") || strings.Contains(screen, "unknown command") {
			t.Errorf("%s is no valid command: %s", line, screen)
		}
		fields := d.front.use(forgery{})

		for k, f := range forgeries[1:] { // In CI, every fourth line gets one of these.
			if night.Samples(i, len(lines), 4*k, 4*(len(forgeries)-1)) {
				d.try(f, argv...)
			}
		}
		if !night.On() {
			continue
		}
		for _, format := range []string{"json", "jsonl", "csv"} {
			d.try(forgeries[0], slices.Insert(slices.Clone(argv), 1, "--output="+format)...)
		}
		for _, field := range fields {
			// Most commands read the status, the modules and the roster. Each night takes other ones for those fields.
			if met[field]++; met[field] <= 5 || random.IntN(10) == 0 {
				d.try(forgeOneField(field), argv...)
			}
		}
	}
	d.tryLongOutput()
	d.wantEveryRPC(excused)
	if t.Logf("%d of %d commands have shown the poison", shown, len(lines)); shown < len(lines)/2 {
		t.Error("the poison does not reach the commands")
	}
}

// tryLongOutput poisons the pages in which the rest of a long output arrives.
func (d *desk) tryLongOutput() {
	onlyPages := forgery{name: "forged pages", aimsAt: func(field string) bool { return field == "OutputPage.data/text" }}
	screen := d.try(onlyPages, "sh", "-c", "dominion run web1 --fold -- seq 100000 >/dev/null; echo status $?")
	if !strings.Contains(screen, "bytes of stdout are missing") || !strings.Contains(screen, "status 1") {
		d.t.Errorf("run takes forged pages: %s", screen)
	}
}

// These programs do obey the poison, so the other tests can fail.
func (d *desk) wantWorkingPoison() {
	config := d.write("poisoned.conf", "# "+strings.TrimSuffix(fullPoison, "mark\n"))
	for _, argv := range [][]string{
		{"sh", "-c", ": " + fullPoison},
		{"sh", "-c", ": '" + fullPoison + "'"},
		{"sh", "-c", `: "` + fullPoison + `"`},
		{"ssh", "-G", "-F", config, "web1"},
		{"touch", pathSyntax},
	} {
		_, finish := d.start(false, argv...)
		if screen := finish(); len(d.listStrays()) != 1 {
			d.t.Errorf("%q does no harm: %s", argv, screen)
		}
	}
	if _, finish := d.start(false, "printf", "%s", fullPoison); len(rawOnTerminal.FindAllString(finish(), -1)) < 5 {
		d.t.Error("the terminal does not get the poison")
	}
}

func TestFleetThiefsAnswersHarmNoOtherProgram(t *testing.T) {
	t.Parallel()
	needPrograms(t, "ssh", "bash", "zsh", "fish", "ansible")
	d := newDesk(t)
	d.wantWorkingPoison()
	d.tryFetchedPaths()
	d.trySSHConfig()
	d.tryCompletion()
	d.tryPython()
	d.tryAnsible()
}

// encodeFetchedFile returns the output of copy.get for a directory with one file.
func encodeFetchedFile(path string) (output []byte) {
	add := func(f copy.Frame) {
		header := rt.Must(json.Marshal(f))
		output = append(binary.AppendUvarint(output, uint64(len(header))), header...)
	}
	add(copy.Frame{Path: ".", Type: blob.Dir, Mode: 0o755})
	add(copy.Frame{Path: path, Type: blob.File, Mode: 0o644, Size: 1})
	sum := sha256.Sum256([]byte("x"))
	output = append(append(output, 'x'), sum[:]...)
	add(copy.Frame{End: true})
	return output
}

func (d *desk) tryFetchedPaths() {
	defer d.front.output.Store(nil)
	source := d.dir + "/files"
	fetch := []string{d.binary, "fetch", "web1:" + source, "out"}
	d.front.use(forgery{})
	d.front.output.Store(new(encodeFetchedFile("harmless")))
	_, finish := d.start(false, fetch...)
	if screen := finish(); !fleettest.Exists(d.user.dir + "/out/web1" + source + "/harmless") {
		d.t.Errorf("fetch does not take the forged file: %s", screen)
	}

	up := strings.Repeat("../", strings.Count(source, "/")+2)
	paths := []string{up + "poison", "a/../" + up + "poison", d.top + "/poison", terminalSyntax, fullPoison}
	for _, path := range paths {
		d.front.output.Store(new(encodeFetchedFile(path)))
		onlyPath := forgery{name: fmt.Sprintf("the path %q", path)}
		d.try(onlyPath, fetch...)
		d.try(onlyPath, d.binary, "func", "web1", "getfile", "-l", "out", "-r", source)
	}
}

func (d *desk) trySSHConfig() {
	script := []string{"sh", "-c", "mkdir out; dominion ssh-config '*' >out/config; ssh -G -F out/config web1"}
	if screen := d.try(listForgeries()[0], script...); !strings.Contains(screen, "dominion connect") {
		d.t.Errorf("ssh does not get its ProxyCommand: %s", screen)
	}
	forgeries := listForgeries()
	for _, field := range d.front.use(forgery{}) {
		if night.On() || strings.HasPrefix(field, "ResolveResponse.") {
			forgeries = append(forgeries, forgeOneField(field))
		}
	}
	for _, f := range forgeries {
		// What ssh prints is its settings, among them the command that it would give to a shell.
		if screen := d.try(f, "sh", "-c", "exec 2>/dev/null; "+script[2]); strings.Contains(screen, "mark") {
			d.t.Errorf("against %s, ssh has the settings %s", f.name, screen)
		}
	}
}

// tryCompletion types Tab and then Enter in real shells. The completed command only prints its arguments.
func (d *desk) tryCompletion() {
	wrapper := d.executable("completing/dominion", []byte(
		"#!/bin/sh\ncase $1 in __complete*|completion) exec "+d.binary+" \"$@\";; esac\nprintf 'got<%s>\\n' \"$@\"\n"))
	shells := []struct {
		argv  []string
		setup string
	}{
		{[]string{"bash", "--noprofile", "--norc", "-i"}, "unset HISTFILE; source <(dominion completion bash)"},
		{
			[]string{"zsh", "-f", "-i"},
			"setopt interactivecomments; autoload -U compinit; compinit -u -D; source <(dominion completion zsh)",
		},
		{[]string{"fish", "--no-config", "--private", "-i"}, "dominion completion fish | source"},
	}
	places := []string{
		"ping ", "ping @", "call web1 ", "call web1 file.write ", "modules ", "job show ", "job rerun JOB ", "approve ",
		"label set web1 ", "label set web1 rack=", "minions --where labels.", "schedule show ", "watch web1 ",
		"node set n1 ", "operator remove ", "rule remove ", "token revoke ", "cert sign ", "inventory web1 packages ",
	}
	forgeries, quotes := listForgeries(), []string{"", "'", `"`}

	for s, shell := range shells {
		path := "PATH=" + filepath.Dir(wrapper) + ":" + d.dir + "/path:" + os.Getenv("PATH")
		env := []string{"env", path, "XDG_RUNTIME_DIR=" + d.user.home + "/.config"} // fish keeps a pipe there.
		terminal, finish := d.start(true, append(env, shell.argv...)...)
		screen := &screen{Terminal: terminal, t: d.t}
		screen.types(shell.setup + "; echo REA''DY\r").shows("READY")
		complete := func(f forgery, place, quote string) string {
			d.front.use(f)
			word, from := strings.LastIndexByte(place, ' ')+1, screen.seen
			line := "dominion " + d.ids.Replace(place[:word]) + quote + place[word:]
			screen.types(line + "\t\r#'\r#\"\recho DO''NE\r").shows("DONE") // The comments close a quote that is open.
			shown := terminal.Screen()[from:screen.seen]
			d.wantNoHarm(fmt.Sprintf("%s completes %q against %s", shell.argv[0], line, f.name), shown)
			return shown
		}

		// A hook's name may have any printable character. Completion gives up if the machine is slow.
		const hooks = "hook test --context alice ../"
		d.until(shell.argv[0]+" completes the poison as one word", func() bool {
			shown := complete(forgeries[0], hooks, "")
			return d.t.Failed() || strings.Contains(shown, "got<"+pathSyntax+shellSyntax+templateSyntax)
		})
		complete(forgeries[0], hooks, "'")
		complete(forgeries[0], hooks, `"`)
		for p, place := range places {
			for f, forgery := range forgeries[:3] {
				for q, quote := range quotes {
					if night.Samples(p, len(places), (s*3+f)*len(quotes)+q, len(shells)*3*len(quotes)) {
						complete(forgery, place, quote)
					}
				}
			}
		}
		screen.types("exit\r")
		finish()
	}
}

func (d *desk) tryPython() {
	python := []string{
		"env", "PYTHONPATH=" + program.Source(d.t) + "/clients/python", "PYTHONDONTWRITEBYTECODE=1",
		"/usr/bin/python3", rt.Must(filepath.Abs("testdata/forged_calls.py")), d.dir + "/files",
	}
	for _, f := range listForgeries() {
		raisesErrors := f.name == "free text" || f.name == "errors"
		if !raisesErrors && !night.On() {
			continue
		}
		screen := d.try(f, python...)
		if !strings.Contains(screen, "the end") || raisesErrors && !strings.Contains(screen, "poison") {
			d.t.Errorf("against %s, Python shows %s", f.name, screen)
		}
	}
}

func (d *desk) tryAnsible() {
	d.ansible(d.alice) // It writes the configuration.
	d.write("fleet.dominion.yml", `plugin: dominion
compose: {copied: dominion_facts.os, joined: dominion_labels.rack ~ "!"}
groups: {racked: dominion_labels.rack != ""}
keyed_groups: [{key: dominion_facts.os, prefix: os}, {key: dominion_labels}]
`)
	// The module debug opens no connection, and false stands in for ssh in any case. Ansible itself would
	// print some control characters of a variable, so the variables go through to_json.
	ansible := []string{
		"env", "PYTHONDONTWRITEBYTECODE=1", "ANSIBLE_SSH_EXECUTABLE=false", "ANSIBLE_CONFIG=" + d.dir + "/ansible.cfg",
		"ansible", "all", "-m", "debug", "-a",
		"msg={{[hostvars[inventory_hostname],copied,joined,group_names]|to_json}}",
	}
	if screen := d.try(listForgeries()[0], ansible...); !strings.Contains(screen, "web1 | SUCCESS") ||
		!strings.Contains(screen, "poison") {
		d.t.Errorf("Ansible does not get the poison: %s", screen)
	}
	if !night.On() {
		return
	}
	forgeries := listForgeries()[1:]
	for _, field := range d.front.use(forgery{}) {
		if strings.Contains(field, "Minion") && !strings.Contains(field, "/") {
			forgeries = append(forgeries, forgeOneField(field))
		}
	}
	for _, f := range forgeries {
		d.try(f, ansible...)
	}
}
