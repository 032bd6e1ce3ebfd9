package label_test

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"

	"dominion/internal/machine/label"
)

func describeTable(text string, options label.TableOptions) string {
	table, err := label.ReadTable([]byte(text), options)
	return fmt.Sprint(table.Labels, table.Skipped, table.Notes, table.Mistakes, err)
}

var tables = map[string]string{
	"name,rack\nweb1,a3":                            "map[web1:rack=a3] [] [] []",
	"\ufeffName;Rack;\r\nWEB1; a3 ;\r\n;;\r\n":      "map[web1:rack=a3] [] [] []",
	"sep=;\n# racks\nlabels.rack;hostname\na3;web1": "map[web1:rack=a3] [] [] []",
	"name\track\tenv\rweb1\t\tprod\rweb1\ta3":       "map[web1:env=prod rack=a3]",
	"host,name,Owner Team\nh1,vm1,\"Büro, b=c\"":    `map[vm1:host=h1 owner_team="Büro, b=c"]`,
	"Racks;\n\nname;rack\nweb1;a\nname;rack":        "map[web1:rack=a] [] [the header is in line 3",
	"name\nname,rack\nweb1,a":                       "map[web1:rack=a] [] [the header is in line 2",

	"name,Position (U),Größe,a - b\nweb1,1,2,3": "map[web1:a___b=3 grosse=2 position_u=1]",
	"name,2nd,In,棚\nweb1,1,2,3":                 `map[web1:column_2nd=1 column_4=3 column_in=2] [] [the column "棚" gets`,

	"name,rack,Rack\nweb1,,b":                        "map[web1:rack=b]",
	"name,a,b\nweb1,\"x\n y\",x\u00a0y\u3000z\u200b": `map[web1:a="x y" b="x y z"]`,
	"name,a\nweb1,x  y":                              `map[web1:a="x  y"]`,
	"name,a\nweb1,-":                                 "map[web1:a=-] [] [] [a cell that contains only a dash",

	"name,a\nweb1,\"x\ny\"\nzoë,1":   `] [line 4 is skipped: "zoë" is not a valid machine name: it contains "ë"]`,
	"a,name\n1,web1\n# old\n#2,web2": "map[web1:a=1] [line 4 is skipped: the line begins with #",
	"name,rack\n,a":                  "line 2 is skipped",

	"key,value,count,machines\na,'=1,2,\"w[1,2]\"\nb,2,1,w2": "map[w1:a==1 w2:a==1 b=2]",
	"name,state,labels.state,owner\nw1,connected,new,ann":    "map[w1:owner=ann state=new] [] [Dominion's own",
	"name,state,labels\nw1,new,gpu":                          "map[w1:labels=gpu state=new]",
	"name,facts.os,facts.disks\nw1,debian,[{}]":              `map[w1:facts_os=debian] [] [the column "facts.disks"`,

	"machine,status,reason,result.os\nw1,answered,,x\nw2,failed,,y": "map[w1:result_os=x] [line 3 is skipped",
	"machine,name,value,stale,unknown\nw1,xz-utils,5,,\nw2,,,,old":  "map[w1:xz_utils=5] [line 3 is skipped",
	"machine,name,version\nw1,bash,5":                               "choose one with --name-column",

	"web1,a3":                      "the first line must name the columns",
	"box,role\nw1,host\nw2,vm":     "the first line must name the columns",
	"name,rack\n":                  "does not set a label on any machine",
	"name,rack,Rack\nweb1,a,b":     "two columns have the key rack",
	"name,gr\xf6\xdfe\nweb1,a":     "save the file as UTF-8",
	"sep=,\nname,rack\n\nweb1,a,b": `line 4: the column that contains "b" has no heading`,
	"name,rack\nweb1,\"a":          "line 2: a double quote",
	"name,a\nw1,19\"\nw2,\u202e":   "inside it\nline 3: the value",

	"name" + strings.Repeat(",a", 1024):           "line 1: the table has 1025 columns (the limit is 1024)",
	"name,rack\nweb1," + strings.Repeat("a", 256): "line 2: the value of rack is too long: 256 bytes",
}

func TestTablesAreReadAsPeopleSaveThem(t *testing.T) {
	for text, want := range tables {
		if got := describeTable(text, label.TableOptions{}); !strings.Contains(got, want) {
			t.Errorf("ReadTable(%.60q) = %s; want %s", text, got, want)
		}
	}
}

func TestOptionsChooseColumnsAndRemoveLabels(t *testing.T) {
	choose := func(columns ...string) label.TableOptions { return label.TableOptions{Columns: columns} }
	remove := label.TableOptions{RemoveEmpty: true}
	for _, tt := range []struct {
		text    string
		options label.TableOptions
		want    string
	}{
		{"name,A (1),B (2),C,D\nw1,1,2,3,\xff", choose("name", "a (1)", "b_2", "x=4"), "map[w1:a_1=1 b_2=2 x=3]"},
		{"name,rack\nw1,1", choose("rakc"), "did you mean rack?"},
		{"name,rack\nw1,1", choose("A=rack"), "is not a valid label key"},
		{"name,Server\nann,w1", label.TableOptions{NameColumn: "server"}, "map[w1:name=ann]"},
		{"name,a,b,c\nw1,,-,'-", remove, "map[w1:a= b= c=-] [] [] []"},
		{"name,a,b\nw1,1,\nw1,,2", remove, "map[w1:a=1 b=2]"},
		{"name,labels\nw1,a=1\nw2,", remove, "map[w1:a=1 w2:a=]"},
		{"name,a,b\nw1,1", remove, "line 2: the row has only 2 of 3 cells"},
		{"machine,status,reason,result.a\nw1,answered,,1\nw2,unreachable,,", remove, "map[w1:result_a=1]"},
	} {
		if got := describeTable(tt.text, tt.options); !strings.Contains(got, tt.want) {
			t.Errorf("ReadTable(%q, %+v) = %s; want %s", tt.text, tt.options, got, tt.want)
		}
	}
}

func TestHugeTablesAreRefusedInLittleMemory(t *testing.T) {
	var wide strings.Builder
	wide.WriteString("name")
	for i := range label.PerMachine {
		fmt.Fprintf(&wide, ",k%d", i)
	}
	for i := range label.MaxChanges/label.PerMachine + 1 {
		fmt.Fprintf(&wide, "\nw%d%s", i, strings.Repeat(",x", label.PerMachine))
	}

	for _, tt := range []struct{ text, want string }{
		{wide.String(), "more than 2000000 labels"},
		{"name,a\nw1" + strings.Repeat(",", 4<<20), "line 2: the row has more than"},
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		got := describeTable(tt.text, label.TableOptions{})
		runtime.ReadMemStats(&after)

		if used := (after.TotalAlloc - before.TotalAlloc) >> 20; !strings.Contains(got, tt.want) || used > 100 {
			t.Errorf("ReadTable(%.20q) = %.200s, with %d MiB; want %s", tt.text, got, used, tt.want)
		}
	}
}

func TestOnlyOneColumnOfATableNamesMachines(t *testing.T) {
	isMachine := func(name string) bool { return name == "host" }
	for text, want := range map[string]string{
		"w[1-2], host\nw3":                           "[host w1 w2 w3] []",
		"name\nw1":                                   "[w1] []",
		"name,labels.backup\nw1,w2":                  "[w1] []",
		"machine,name\nw1,bash":                      "[w1] []",
		"key,value,count,machines\na,b,2,\"w[1,2]\"": "[w1 w2] []",
		"Name;Rack\nw1;a\nPanel w2;a":                "[w1] [line 3 is skipped",
	} {
		if got := fmt.Sprint(label.ReadMachines(text, isMachine)); !strings.HasPrefix(got, want) {
			t.Errorf("ReadMachines(%q) = %s; want %s", text, got, want)
		}
	}
}

func FuzzReadTable(f *testing.F) {
	for text := range tables {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		if names, _, err := label.ReadMachines(string(text), nil); err == nil && slices.Contains(names, "") {
			t.Errorf("%q has the machines %q", text, names)
		}
		table, _ := label.ReadTable(text, label.TableOptions{})
		for name, set := range table.Labels {
			if err := set.Check(); err != nil || name == "" || len(set) == 0 {
				t.Errorf("%q gives %q the labels %v: %v", text, name, set, err)
			}
		}
	})
}
