package main

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"dominion/internal/func/python"
	"dominion/internal/machine/label"
	"dominion/internal/minion"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/targeting/groupsource"
	"dominion/internal/provision/nodefile"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/text/input"
	"dominion/internal/trust/policy"
	"dominion/internal/trust/roster"
	"dominion/internal/trust/roster/rostertest"
	"dominion/internal/work/steps"
	"dominion/module"
)

// A yamlReader takes a file whose last key lacks its value. That key is indented by four spaces.
type yamlReader struct {
	start     string
	read      func(text string) error
	isCommand bool
}

func listYAMLReaders(t *testing.T) map[string]yamlReader {
	save := func(text string) string {
		path := filepath.Join(t.TempDir(), "file.yaml")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	methods := make(map[string][]module.Schema)
	for _, s := range rostertest.Must(module.NewTable(minion.Modules(nil, nil))).Schemas() {
		methods[s.Name] = append(methods[s.Name], s)
	}

	readSteps := func(text string) error {
		f, err := steps.ReadFile("file.yaml", strings.NewReader(text), steps.MethodsIn(methods))
		if err == nil && f.Mistakes != nil {
			return errors.New(f.Mistakes[0])
		}
		return err
	}
	readAgent := func(text string) error {
		c, err := minion.LoadConfig(save(text))
		return cmp.Or(err, c.Misread)
	}
	const line = "  - operators: bob\n    methods: command.run\n    targets: db1\n    when:"
	const node = "nodes:\n  n1:\n    network devices: {a: {hwaddr: '52:54:00:00:00:01'}}\n"
	people := fmt.Sprintf("serial: 1\nroots: sha256:%064d\nquorum: 1\nkeepers: bob\npeople: {bob: [%s]}\npolicy:\n", 0,
		rostertest.KeyOf("bob"))

	return map[string]yamlReader{
		"a step's condition": {start: "  - run: a\n    if:", read: readSteps},
		"a step's command":   {start: "  - run:", read: readSteps, isCommand: true},
		"a step's file": {
			start: "- call: file.write\n  with:\n    path: /a\n    content:", read: readSteps, isCommand: true,
		},
		"a rule's condition": {start: "events:\n  - name: a\n    when:", read: readAgent},
		"a rule's plugin":    {start: "events:\n  - name: a\n    check:", read: readAgent, isCommand: true},
		"an allowed plugin":  {start: "checks:\n    commands:", read: readAgent, isCommand: true},
		"policy": {start: line, read: func(text string) error {
			p, err := policy.Parse([]byte(text))
			return cmp.Or(err, p.Misread())
		}},
		"roster": {start: people + line, read: func(text string) error {
			r, err := roster.Parse([]byte(text))
			if err != nil {
				return err
			}
			return r.Misread
		}},
		"overlord.yaml": {start: "hooks:\n    dir:", read: func(text string) error {
			c, err := settings.LoadConfig(save(text))
			c.Hooks.Dir = "/hooks"
			return cmp.Or(err, c.Check())
		}},
		"func-transmit": {start: "    clients:", read: func(text string) error {
			_, err := python.ReadYAML([]byte(text))
			return err
		}},
		"Warewulf": {start: node + "    comment:", read: func(text string) error {
			_, err := nodefile.Read(nodefile.File{Name: "file.yaml", Text: []byte(text)})
			return err
		}},
	}
}

func TestEveryYAMLReaderRefusesWhatItWouldMisread(t *testing.T) {
	const bang, joined = "begins with ! in quotes", "YAML joins the lines"
	const comment = "comment would hide the lines"
	for name, reader := range listYAMLReaders(t) {
		for _, tt := range []struct {
			value, want string
			line        int // line counts from the key's.
		}{
			{value: " ! (1 == 2)", want: bang},
			{value: " !(1==2)", want: bang},
			{value: " &a ! (1 == 2)", want: bang},
			{value: "\n      ! (1 == 2)", want: bang, line: 1},
			{value: " |\n      1 == 1\n      \t== true\n\n\n\tx: y", want: "character 1 is a tab", line: 5},
			{value: " 1 == 1\n---\na: b", want: "second YAML document", line: 1},
			{value: "\n      1 ==\n      1", want: joined},
			{value: " '1 ==\n      1'", want: joined},

			{value: " >\n      1 == 1 // why\n      && 1 == 2", want: comment},
			{value: " 1 == 1 // why\n      && 1 == 2", want: comment},

			{value: " |\n      1 == 1 // why\n      && 1 == 2"},
			{value: " >\n      1 == 1 &&\n      1 == 2 // why && how"},
			{value: " >\n      'a //b' == \"http://c\"\n      && 1 == 2"},
			{value: " 1 != 2 # !"},
			{value: ` "! (1 == 2)"`},
			{value: "\n      1 == 1"},
			{value: " >-\n      ! (1 ==\n      2)"},
			{value: " |-\n      1 ==\n      1"},
		} {
			isCondition := strings.HasSuffix(reader.start, "when:") || strings.HasSuffix(reader.start, "if:")
			if strings.Contains(tt.value, "//") && !isCondition {
				continue
			}
			if tt.want == joined && !reader.isCommand {
				tt.want = ""
			}
			line := strings.Count(reader.start, "\n") + 1 + tt.line
			err := reader.read(reader.start + tt.value + "\n")
			got := fmt.Sprint(err)
			namesLine := strings.Contains(got, fmt.Sprintf("%d: ", line)) || tt.want == joined
			isExplained := strings.Contains(got, tt.want) && namesLine
			if (err == nil) != (tt.want == "") || err != nil && !isExplained {
				t.Errorf("%s with %q: %v; want %q in line %d", name, tt.value, err, tt.want, line)
			}
		}
	}
}

func TestSignedRosterOpensWithoutItsMisreadLines(t *testing.T) {
	const lines = "{operators: alice, methods: '*', targets: '*'}, {operators: bob, methods: '*', targets: ! db1}"
	v, err := roster.Open(rostertest.First(fmt.Sprintf("sha256:%064d", 0), lines).Encode())
	if err != nil {
		t.Fatal(err)
	}

	allows := func(name string) bool { return v.Policy.Allow(policy.Subject{Name: name}, "test.ping", "db1") }
	if !allows("alice") || allows("bob") || v.Misread == nil {
		t.Errorf("alice: %v, bob: %v, with %v; want only alice allowed", allows("alice"), allows("bob"), v.Misread)
	}
}

func isTestMachine(name string) bool {
	return slices.Contains([]string{"web1", "web2", "db1", "mail", "proxy", "node", "sum"}, name)
}

// listTableReaders returns functions that give the machines of a file.
func listTableReaders(t *testing.T) map[string]func(text string) ([]string, error) {
	return map[string]func(string) ([]string, error){
		"--hosts-from": func(text string) ([]string, error) {
			names, _, err := label.ReadMachines(text, isTestMachine)
			return names, err
		},
		"a group's program": func(text string) ([]string, error) {
			dir := t.TempDir()
			program := "#!/bin/sh\ncat <<'END'\n" + text + "\nEND\n"
			if err := cmp.Or(os.Chmod(dir, 0o700), os.WriteFile(dir+"/cmdb", []byte(program), 0o700)); err != nil {
				t.Fatal(err)
			}
			sources := groupsource.New(groupsource.Options{Dir: dir, Timeout: wait.Patience, IsMachine: isTestMachine})
			return sources.Members(t.Context(), "cmdb", "web")
		},
		"label import": func(text string) ([]string, error) {
			table, err := label.ReadTable([]byte(text), label.TableOptions{IsMachine: isTestMachine})
			return slices.Sorted(maps.Keys(table.Labels)), err
		},
		"node import": func(text string) (names []string, _ error) {
			list, err := nodefile.Read(nodefile.File{Name: "line", Text: []byte(text)})
			for _, n := range list.Nodes {
				names = append(names, n.Name)
			}
			return slices.Sorted(slices.Values(names)), err
		},
	}
}

func TestEveryTableReaderFindsTheSameMachines(t *testing.T) {
	const rows = ",mac\nweb1,52:54:00:00:00:01\n"
	const second = "web2,52:54:00:00:00:02"
	tables := map[string]string{
		"name" + rows + "\n" + second:                    `^\[web1 web2\] <nil>`,
		"name" + rows + "name,mac\n" + second:            `^\[web1 web2\] <nil>`,
		"Rack 3\n\nname" + rows:                          `^\[web1\] <nil>`,
		"name" + rows + "# total,2":                      `^\[web1\] <nil>|line 3: the line begins with #`,
		"name" + rows + "node,52:54:00:00:00:02":         `^\[node web1\] <nil>`,
		"name" + rows + "sum,52:54:00:00:00:02":          `^\[sum web1\] <nil>`,
		"box" + rows:                                     `line.1.* headings of a table|first line must name`,
		"name" + rows + "\nname,rack\nweb2,a3":           `line.4: "name" looks like the heading of a second table`,
		"name" + rows + "rack,name\na3,web2":             `line.3: "rack" looks like the heading of a second table`,
		"name" + rows + "host,group\nweb2,a3":            `line.3: "host" looks like the heading of a second table`,
		"name" + rows + "Total,1":                        `line.3: "Total" looks like a total`,
		"name" + rows + "\nGrand total: 1,":              `line.4: "Grand total: 1" looks like a total`,
		"name" + rows + "#N/A,52:54:00:00:00:02":         `line.3: "#N/A" is a spreadsheet's error value`,
		"mac,name\n52:54:00:00:00:01,web1\n,#REF!":       `line.3: "#REF!" is a spreadsheet's error value`,
		"Host Name;mac\nweb1;52:54:00:00:00:01\nSumme;1": `line.3: "Summe" looks like a total`,
	}
	for _, heading := range input.ListNameHeadings() {
		if !isTestMachine(heading) {
			tables[heading+rows] = `^\[web1\] <nil>`
		}
	}

	for name, read := range listTableReaders(t) {
		for text, want := range tables {
			if got := fmt.Sprint(read(text)); !regexp.MustCompile(want).MatchString(got) {
				t.Errorf("%s of %q = %s; want %s", name, text, got, want)
			}
		}
	}
}

func TestLabelsGoToNoHostOfAGuest(t *testing.T) {
	const guests = "VM,State,Host\nweb1,on,db1"
	if names, err := listTableReaders(t)["label import"](guests); err == nil {
		t.Errorf("labels for %v; want a refusal", names)
	}

	table, err := label.ReadTable([]byte(guests), label.TableOptions{IsMachine: isTestMachine, NameColumn: "Host"})
	if err != nil || table.Labels["db1"] == nil {
		t.Errorf("with the column Host: %v, %v; want labels for db1", table.Labels, err)
	}
}

func TestListsPassAndTablesAreNoLists(t *testing.T) {
	const headings = "looks like the headings of a table"
	readers := listTableReaders(t)
	for text, want := range map[string]string{
		"web1 web2\ndb1":              "[db1 web1 web2] <nil>",
		"# the web tier, a\nweb[1-2]": "[web1 web2] <nil>",
		"mail, proxy\ndb1 # old":      "[db1 mail proxy] <nil>",
		"gone mail\n\nproxy lost\nx":  "[gone lost mail proxy x] <nil>",
		"gone1 gone2\nweb1":           "[gone1 gone2 web1] <nil>",
		"gone lost":                   "[gone lost] <nil>",
		"node\nweb1\nsum":             "[node sum web1] <nil>",
		"node,mail\nweb1,db1":         "[db1 mail node web1] <nil>",
		"server,replaces\nweb1,db1":   "[web1] <nil>",
		"# the server list\nweb1,db1": "[db1 web1] <nil>",
		"rack,host\na3,web1":          "[web1] <nil>",
		"peer,name\ndb1,web1":         "[web1] <nil>",

		"#,name,backup\n1,web1,db1":  "line 1 " + headings,
		"# name,peer\nweb1,db1":      "line 1 " + headings,
		"VM,State,Host\nweb1,on,db1": `line 2: both the columns "VM" and "Host" have machines`,

		"box,replaces\nweb1,db1":          "line 1 " + headings,
		"box\treplaces\nweb1\tdb1":        "line 1 " + headings,
		"box;replaces\nweb1;db1":          "line 1 " + headings,
		"Plan\nbox  replaces\nweb1  db1":  "line 2 " + headings,
		"HOST  MAIL\nweb1  db1":           "line 1 " + headings,
		"web1 web2\n\nbox replaces\ndb1":  "line 3 " + headings,
		"node,replaces\nweb1,db1":         "line 1 has both machines and headings",
		"web1\n\nname,rack\nweb2,a3":      "line 3: \"name\" looks like the heading of a second table",
		"name,a\nweb1,x\n\nbox,b\nweb2,y": "line 4: \"box\" looks like the heading of a second table",
		"web1\nTotal 1":                   "line 2: \"Total\" looks like a total",
		"web1\n#N/A":                      "line 2: \"#N/A\" is a spreadsheet's error value",

		"name" + strings.Repeat(",a", 1024): "line 1: the table has 1025 columns (the limit is 1024)",
	} {
		for _, name := range []string{"--hosts-from", "a group's program"} {
			if got := fmt.Sprint(readers[name](text)); !strings.Contains(got, want) {
				t.Errorf("%s of %.60q = %s; want %s", name, text, got, want)
			}
		}
	}
}
