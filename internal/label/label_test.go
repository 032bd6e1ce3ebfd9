package label_test

import (
	"fmt"
	"strings"
	"testing"

	"dominion/internal/label"
)

func TestBadLabelsAreRefusedWithTheirReason(t *testing.T) {
	var many []string
	for i := range label.PerMachine + 1 {
		many = append(many, fmt.Sprintf("k%d=v", i))
	}
	longest := strings.Repeat("k", label.MaxKey) + "=" + strings.Repeat("v", label.MaxValue)
	for words, want := range map[string]string{
		"rack": "write KEY=VALUE", "=a": "cannot be a key", "1st=a": "begin with a letter", "in=a": "word of conditions",
		"a=1|a=2": "two values", "a= b": "a blank", "a=b\nc": "invisible", "a=\u202eb": "invisible", "a=\xff": "UTF-8",
		"k" + longest: "64 bytes", longest + "v": "256 bytes", strings.Join(many, "|"): "65 labels",
	} {
		if _, err := label.Parse(strings.Split(words, "|")); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Parse(%.40q) = %v; want %q", words, err, want)
		}
	}
	if _, err := label.Parse(append(many[2:], longest)); err != nil {
		t.Errorf("labels at the limits: %v", err)
	}
}

var tables = map[string]string{
	"name,rack\nweb1,a3":                            "map[web1:rack=a3]",
	"\ufeffName;Rack;\r\nWEB1; a3 ;\r\n;;\r\n":      "map[web1:rack=a3]",
	"sep=;\n# racks\nlabels.rack;hostname\na3;web1": "map[web1:rack=a3]",
	"name\track\tenv\rweb1\t\tprod\rweb1\ta3":       "map[web1:env=prod rack=a3]",
	"host,name,Owner Team\nh1,vm1,\"Büro, b=c\"":    `map[vm1:host=h1 owner_team="Büro, b=c"]`,

	"web1,a3":                      "the first line must name the columns",
	"name,rack\n":                  "gives no machine a label",
	"name,rack,Rack\nweb1,a,b":     "two columns have the key rack",
	"name,größe\nweb1,a":           "column 2:",
	"sep=,\nname,rack\n\nweb1,a,b": `line 4: the column of "b" has no heading`,
	"name,rack\n,a":                "line 2:",
	"name,rack\nweb1,\"a":          "line 2",

	"name,rack\nweb1," + strings.Repeat("a", 256): "line 2: the value of rack has 256 bytes",
}

func TestTablesAreReadAsPeopleSaveThem(t *testing.T) {
	for text, want := range tables {
		if got, err := label.ReadTable([]byte(text)); !strings.Contains(fmt.Sprint(got, err), want) {
			t.Errorf("ReadTable(%.60q) = %v, %v; want %s", text, got, err, want)
		}
	}
}

func FuzzReadTable(f *testing.F) {
	for text := range tables {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		machines, _ := label.ReadTable(text)
		for name, set := range machines {
			if err := set.Check(); err != nil || name == "" || len(set) == 0 {
				t.Errorf("%q gives %q the labels %v: %v", text, name, set, err)
			}
		}
	})
}
