package where_test

import (
	"errors"
	"strings"
	"testing"

	"dominion/internal/machine/where"
	"dominion/module"
)

var figures = []module.Field{
	{Name: "cpu", Type: "object", Fields: []module.Field{{Name: "user", Type: "float"}, {Name: "iowait", Type: "float"}}},
	{Name: "disk", Type: "map[string]object", Fields: []module.Field{{Name: "percent", Type: "int"}, {Name: "free_bytes", Type: "int"}}},
	{Name: "uptime", Type: "float"},
}

const sample = `{"cpu": {"user": 12.5}, "disk": {"/": {"percent": 93, "free_bytes": 5}, "/srv": {"percent": 10, "free_bytes": 7}}, "uptime": 60, "other": 1}`

func TestFigures(t *testing.T) {
	l := where.NewFigures(figures)
	for _, c := range []struct{ text, want, names string }{
		{`disk["/"].percent > 90`, `true: disk["/"].percent = 93`, "disk:/"},
		{`disk["/srv"].percent > 90 || cpu.user >= 12`, `true: disk["/srv"].percent = 10, cpu.user = 12.5`, "cpu disk:/srv"},
		{`disk["/srv"].percent > 90 && cpu.user > 1`, `false: disk["/srv"].percent = 10`, "cpu disk:/srv"},
		{`disk["/none"].percent > 90`, "lacks: no such key: /none", "disk:/none"},
		{`cpu.iowait > 90`, "lacks: no such key: iowait", "cpu"},
		{`uptime < 100`, "true: uptime = 60", "uptime"},
		{`disk.exists(m, disk[m].percent > 90)`, `true: disk[m].percent = 93`, "disk"},
		{`has(cpu.iowait) && cpu.iowait > 1`, "false: ", "cpu"},
	} {
		e, err := l.Compile(c.text)
		if err != nil {
			t.Errorf("%s: %v", c.text, err)
			continue
		}
		holds, figures, lacks, err := e.Judge(t.Context(), []byte(sample))
		got := "false: " + figures
		if holds {
			got = "true: " + figures
		}
		if lacks != nil {
			got = "lacks: " + lacks.Error()
		}
		if err != nil || got != c.want {
			t.Errorf("%s is %q, %v; want %q", c.text, got, err, c.want)
		}
		if names := strings.Join(e.Names(), " "); names != c.names {
			t.Errorf("%s needs %q; want %q", c.text, names, c.names)
		}
	}
}

func TestFiguresRefuse(t *testing.T) {
	l := where.NewFigures(figures)
	for text, want := range map[string]string{
		"":                        `disk["/"].percent > 90`,
		"cpu.usr > 1":             "unknown metric cpu.usr (character 4); did you mean: cpu.user > 1",
		"facts.os == 'x'":         "available: cpu, disk, uptime",
		"cpu.user":                "is a decimal number",
		`disk["/"].percent > "a"`: "cannot apply",
	} {
		_, err := l.Compile(text)
		if !errors.Is(err, where.ErrCondition) || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "--where") {
			t.Errorf("Compile(%q): %v; want %q", text, err, want)
		}
	}
}
