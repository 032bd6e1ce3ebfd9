package where

import (
	"regexp"
	"strings"
	"testing"

	"dominion/internal/modules/facts"
	"dominion/internal/modules/metric"
	"dominion/module"
)

// listLanguages returns a function that compiles a condition, for each place that has conditions.
func listLanguages(t *testing.T) map[string]func(string) error {
	t.Helper()
	table, err := module.NewTable([]module.Module{metric.Module})
	if err != nil {
		t.Fatal(err)
	}
	read, _ := table.Lookup("metric.read")
	output := []module.Field{
		{Name: "stdout", Type: "string"}, {Name: "exit", Type: "int"}, {Name: "changed", Type: "bool"},
	}
	step := NewFields([]module.Field{
		{Name: "facts", Type: "object", Fields: facts.Schema()},
		{Name: "name", Type: "string"},
		{Name: "steps", Type: "object", Fields: []module.Field{{Name: "up", Type: "object", Fields: output}}},
		{Name: "status", Type: "object"},
		{Name: "failed", Type: "bool"},
		{Name: "result", Type: "object", Fields: output},
	})
	return map[string]func(string) error{
		"where":  keepError(New(facts.Schema()).Compile),
		"rule":   keepError(NewFigures(read.Schema().Output).Compile),
		"step":   keepError(step.Compile),
		"policy": keepError(NewCalls(map[string]string{"name": "string", "timeout": "duration"}).Compile),
		"roster": keepError(NewRosterCalls().Compile),
	}
}

func keepError[T any](compile func(string) (T, error)) func(string) error {
	return func(text string) error {
		_, err := compile(text)
		return err
	}
}

// plausibleMistakes has, for each language, conditions that it refuses and their corrections. An empty correction
// says that no guess would be sound.
var plausibleMistakes = map[string]map[string]string{
	"where": {
		`role == "web"`:                       `labels.role == "web"`,
		`role = web`:                          `labels.role == "web"`,
		`labels.role = web`:                   `labels.role == "web"`,
		`os == debian and memory_gb > 4`:      `facts.os == "debian" && facts.memory_gb > 4`,
		`memory > 64`:                         `facts.memory_gb > 64`,
		`fact.os == "x"`:                      `facts.os == "x"`,
		`facts.hostname == fact.os`:           `facts.hostname == facts.os`,
		`has(facts.kernl)`:                    `has(facts.kernel)`,
		`name == web-1.example.com`:           `name == "web-1.example.com"`,
		`name in (a, b)`:                      `name in ["a", "b"]`,
		`name not in ("a", "b")`:              `!(name in ["a", "b"])`,
		`not name == "a" or name is "b"`:      `!(name == "a") || name == "b"`,
		`web in groups`:                       `"web" in groups`,
		`group == "web"`:                      `"web" in groups`,
		`groups != "web"`:                     `!("web" in groups)`,
		`!groups.contains("web")`:             `!("web" in groups)`,
		`name contains "web"`:                 `name.contains("web")`,
		`name =~ "^web"`:                      `name.matches("^web")`,
		`name.startswith(web)`:                `name.startsWith("web")`,
		`len(name) > 3`:                       `size(name) > 3`,
		`name.matches("^w\d\d")`:              `name.matches("^w\\d\\d")`,
		`facts.cpu > 4`:                       `facts.cpu.count > 4`,
		`facts.disks.mount == "/"`:            `facts.disks.exists(x, x.mount == "/")`,
		`booted_at > "2027-01-05"`:            `facts.booted_at > timestamp("2027-01-05T00:00:00Z")`,
		`facts["os"] == "x"`:                  `facts.os == "x"`,
		`facts.memory_gb > "64"`:              `facts.memory_gb > 64`,
		`facts.memory_gb between 4 and 8`:     `facts.memory_gb >= 4 && facts.memory_gb <= 8`,
		`facts.version == 12`:                 `facts.version == "12"`,
		`kernel >= 6.10`:                      `version(facts.kernel) >= version("6.10")`,
		`facts.kernel == 6.1.0`:               `facts.kernel == "6.1.0"`,
		`labels.is > 9`:                       `int(labels.is) > 9`,
		`pkg("a") && os == "é" && nme == "b"`: `pkg("a") && facts.os == "é" && name == "b"`,
		"name == 'a' ||\n  os == 'b'":         `name == "a" || facts.os == "b"`,

		`memory > 1073741824`: "", `memory > 90%`: "", `ansible_distribution == "Debian"`: "",
		``: "", `disk > 90`: "", `state == "lost"`: "", `facts.ram > 4`: "", `facts.memory_gb > 4G`: "", `facts.os`: "",
		`facts.memory_gb == much`: "", `name like "web%"`: "", `name == "a" || "b"`: "", `name == "a" name == "b"`: "",
		`name ==`: "", `(name == "a"`: "", `name == "a`: "", `name == “a”`: "", `labels > 1`: "", `labels`: "",
		`groups.web == true`: "", `name.exists(x, x)`: "", `groups.exists("web")`: "", `has(name)`: "",
		`groups.filter(g, g) == []`: "", `name.matches("(")`: "", `name.startsWith(1)`: "",
		`size() > 1`: "", `!name`: "", `name in "web"`: "", `name == null`: "", `int("a") > 1`: "",
		`facts.booted_at > "monday"`: "", `facts{}`: "",
		`pkg(openssl)`: "", `pkg("a*")`: "", `pkg("a") < 3.0`: "", `pkg("a") < "v3"`: "", `pkg("a").size() > 1`: "",
		`facts.kernel < version("6")`: "", `version(facts.kernel) < version(6)`: "",
		`name ? true : false`: "", `if name == "a"`: "", `facts.site.bays`: "", `facts.os == b"a"`: "",
	},
	"rule": {
		`disk > 90`:                `disk.exists(x, disk[x].percent > 90)`,
		`disk.percent > 90`:        `disk.exists(x, disk[x].percent > 90)`,
		`disk.free_bytes < 1000`:   `disk.exists(x, disk[x].free_bytes < 1000)`,
		`disk.usage > 90`:          `disk.exists(x, disk[x].percent > 90)`,
		`disk["/"] > 90`:           `disk["/"].percent > 90`,
		`disk[/srv].percent > 90%`: `disk["/srv"].percent > 90`,
		`memory > 90`:              `memory.percent > 90`,
		`mem > 90% or 4 < load`:    `memory.percent > 90 || 4 < load.m1`,
		`cpu.usr > "90"`:           `cpu.user > 90`,
		`load.m1 == 1`:             `load.m1 == 1.0`,
		`load.m1 / cpu.count > 2`:  `load.m1 / double(cpu.count) > 2`,

		`memory`: "", `memory > "full"`: "", `disk["/"].free_bytes < 1GB`: "", `uptime < 5m`: "", `temperature > 70`: "",
		`memory > 1GB`:         "",
		`facts.os == "debian"`: "", `disk[0].percent > 1`: "", `memory.percent => 90`: "", `uptime.seconds > 1`: "",
	},
	"step": {
		`exit == 0`:                `result.exit == 0`,
		`up.changed == True`:       `steps.up.changed == true`,
		`steps.up.changd`:          `steps.up.changed`,
		`result == 0`:              `result.exit == 0`,
		`result.stdout > 5`:        `int(result.stdout.trim()) > 5`,
		`result.stdout == 5`:       `result.stdout.trim() == "5"`,
		`failed == "true"`:         `failed == true`,
		`result.stdout.strip() ==`: "", `steps.up`: "", `status.up == "ok"`: "",
		`status == "ok"`: "", `role == "web"`: "",
	},
	"policy": {
		`args.name == nginx`:  `args.name == "nginx"`,
		`arg.name = "a"`:      `args.name == "a"`,
		`args.timeout < "5m"`: `args.timeout < duration("5m")`,
		`count < "5"`:         `count < 5`,

		`name == "a"`: "", `count < many`: "", `now > 9`: "", `now.getHours("Berlin") > 9`: "", `args == "a"`: "",
		`now < timestamp("monday")`: "", `args.timeout < duration("1d")`: "", `args.name.matches("(")`: "",
	},
	"roster": {`args.name.lower() == "a"`: "", `labels.version > 1`: "", `args.name.trim() == "a"`: ""},
}

var (
	suggestedCondition = regexp.MustCompile(`(did you mean|example of a condition): (.*)$`)
	compilerWords      = regexp.MustCompile(`\b(u?int|double|bool|dyn|bytes|overload|macro|undeclared|container|` +
		`comprehension|token|mismatched|extraneous|google|null_type)\b[^(]|` +
		`\b(list|map|type)\(|//|/facts|_[^\w\s]+_|@|EOF|%!|\n`)
)

// Each mistake is tried in every language, since people carry their habits from one to another.
func TestErrorsSuggestOnlyWhatCompiles(t *testing.T) {
	for language, compile := range listLanguages(t) {
		for _, mistakes := range plausibleMistakes {
			for text := range mistakes {
				err := compile(text)
				if err == nil {
					continue
				}
				if m := suggestedCondition.FindStringSubmatch(err.Error()); m != nil && compile(m[2]) != nil {
					t.Errorf("%s: the suggestion for %s does not compile: %v", language, text, err)
				}
				if word := compilerWords.FindString(err.Error()); word != "" {
					t.Errorf("%s: the error for %s has the compiler's %q: %v", language, text, word, err)
				}
			}
		}
	}
}

func TestErrorsSuggestWhatWasMeant(t *testing.T) {
	for language, compile := range listLanguages(t) {
		for text, want := range plausibleMistakes[language] {
			err := compile(text)
			if err == nil {
				t.Errorf("%s: %s compiles", language, text)
				continue
			}
			t.Logf("%s: %s\n\t%v", language, text, err)
			if _, got, _ := strings.Cut(err.Error(), "did you mean: "); got != want {
				t.Errorf("%s: the correction of %s is %q; want %q", language, text, got, want)
			}
		}
	}
}

func TestErrorsMentionQuotesOnlyWhereTheyAreMissing(t *testing.T) {
	isMissing := map[string]bool{
		`name == web-1.example.com`: true, `web in groups`: true, `facts.kernel == 6.1.0`: true, `name == "a`: true,
		`name == “a”`: true, `pkg(openssl)`: true, `pkg("a") < 3.0`: true, `disk[/srv].percent > 90%`: true,
		`args.name == nginx`: true,
	}
	for language, compile := range listLanguages(t) {
		for text := range plausibleMistakes[language] {
			if err := compile(text); err != nil && strings.Contains(err.Error(), "quote") != isMissing[text] {
				t.Errorf("%s: %s: %v; want a mention of quotes: %t", language, text, err, isMissing[text])
			}
		}
	}
}

func TestComparedObjectHasItsFieldsNamed(t *testing.T) {
	compile := listLanguages(t)["rule"]
	for text, want := range map[string]string{`disk > 90`: "inodes_percent", `memory > "full"`: "available_bytes"} {
		if err := compile(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v; want the field %s", text, err, want)
		}
	}
}

func TestErrorNamesTheVariableThatItsAdviceWouldLeaveUnknown(t *testing.T) {
	err := listLanguages(t)["where"](`disk > 90%`)
	if err == nil || !strings.Contains(err.Error(), `omit the %; also: unknown variable "disk"`) {
		t.Errorf("the error is %v; want both problems", err)
	}
}
