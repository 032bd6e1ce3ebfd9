package policy

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/internal/machine/label"
	"dominion/module"
)

var testSchemas = []module.Schema{
	{Name: "service.restart", Fields: []module.Field{
		{Name: "name", Type: "string", Required: true},
		{Name: "dry_run", Type: "bool"},
		{Name: "wait", Type: "duration", Default: "5s"},
	}},
	{Name: "file.write", Fields: []module.Field{{Name: "path", Type: "string"}, {Name: "content", Type: "bytes"}}},
	{Name: "command.run", Fields: []module.Field{{Name: "argv", Type: "[]string"}}},
	{Name: "func.service_restart", Effect: module.Change, Fields: []module.Field{{Name: "args", Type: "string"}}},
	{Name: "func.test_ping", Effect: module.Read},
	{Name: "site.peek", Effect: module.Read},
}

func withSchemas(t *testing.T, text string) *Policy {
	t.Helper()
	p, err := Parse([]byte(text))
	if err == nil {
		err = p.CheckArguments(testSchemas)
	}
	if err != nil {
		t.Fatal(err)
	}
	return p.WithSchemas(func(method string) []module.Schema {
		return slices.DeleteFunc(slices.Clone(testSchemas), func(s module.Schema) bool { return s.Name != method })
	})
}

func named(name string) Subject { return Subject{Name: name} }

func TestConditionSeesDecodedArguments(t *testing.T) {
	noon := time.Date(2027, 7, 1, 12, 0, 0, 0, time.UTC)
	for _, test := range []struct {
		when, method, args string
		want               bool
	}{
		{`args.name == "nginx"`, "service.restart", `{"name":"ngin\u0078"}`, true},
		{`args.name != "cron"`, "service.restart", `{"name":"cro\u006e"}`, false},
		{`args.name == "nginx"`, "service.restart", `{"name":"cron","name":"nginx"}`, false},
		{`args.name == "nginx"`, "service.restart", `{"name":"nginx","Name":"cron"}`, false},
		{`args.dry_run`, "service.restart", `{"name":"a","dry_run":true}`, true},
		{`!args.dry_run && args.wait == duration("5s")`, "service.restart", `{"name":"a"}`, true},
		{`args.content == "a"`, "file.write", `{"content":{"base64":"YQ=="}}`, true},
		{`args.name != "cron"`, "file.write", `{}`, false},
		{`args.name == "nginx"`, "func.service_restart", `{"args":"[\"nginx\"]"}`, true},
		{`args.name != "cron"`, "func.service_restart", `{"args":"[\" cro\\u006e\"]"}`, false},
		{`count <= 2 && now.getHours("Europe/Berlin") == 14`, "file.write", `{}`, true},
		{`count < 2`, "file.write", `{}`, false},
		{`!has(labels.frozen)`, "file.write", `{}`, false},
	} {
		p := withSchemas(t, "- {operators: ann, methods: 'service.*,file.*', targets: '*', when: '"+test.when+"'}")
		d := p.Decide(Request{Who: named("ann"), Count: 2, At: noon}, CallOf(test.method, []byte(test.args)), []string{"a"})
		if got := d.Denied == nil; got != test.want || !got && len(d.Unmet) != 1 {
			t.Errorf("%s for %s: %+v; want allowed: %t", test.when, test.args, d, test.want)
		}
	}
}

func TestLinesCoverOnlyTheirPeopleAndMethods(t *testing.T) {
	p := withSchemas(t, `
- {team: Web, members: "ann,*-web,sso.guest"}
- {teams: "db,web", methods: "@read-only", targets: "*"}
- {operators: bob, methods: service.restart, targets: "*"}`)
	for _, test := range []struct {
		who    Subject
		method string
		want   bool
	}{
		{named("ann"), "service.status", true},
		{named("ann"), "func.test_ping", true},
		{named("ann"), "file.read", false},
		{named("ann"), "log.tail", false},
		{named("ann"), "site.peek", false},
		{named("ann"), "func.service_restart", false},
		{named("ann"), "groups.set", false},
		{named("web"), "test.ping", false},
		{named("my-web"), "test.ping", true},
		{Subject{"sso.my-web", nil, true}, "test.ping", false},
		{Subject{"sso.guest", nil, true}, "test.ping", true},
		{Subject{"sso.eve", []string{"db"}, true}, "test.ping", true},
		{named("bob"), "func.service_restart", false}, // A released line gains nothing.
	} {
		if got := p.Allow(test.who, test.method, "a"); got != test.want {
			t.Errorf("Allow(%v, %s) = %t", test.who, test.method, got)
		}
	}
}

func TestWrongLineIsRefusedWithItsNumber(t *testing.T) {
	const restart = "teams: a, methods: service.restart, targets: a, when: "
	for keys, want := range map[string]string{
		restart + `''`: "empty", restart + `'args.name = "a"'`: "==", restart + `'args.nme == "a"'`: "args.name?",
		restart + `'args.name > 3'`: "when", restart + `args.name`: "not true or false", restart + `'name == "a"'`: "args, count",
		restart + `'now < timestamp("2027-01-01")'`: "timestamp", restart + `'args.name.matches("(")'`: "when",
		restart + `'now.getHours("Berlin") > 1'`: "Europe/Berlin", restart + `'true', read: jobs`: "cannot have the key when",
		"team: a, methods: a.b, targets: a": "use teams", "teams: 'a*', read: jobs, targets: a": "not a valid " +
			"team name",
		"teams: a, operators: b, read: jobs, targets: a": "a separate line", "teams: a, read: job, targets: a": "jobs",
		"teams: a, read: jobs": "targets", "teams: a, login: 31d": "30d", "teams: a, login: 1d, targets: a": "its own",
	} {
		p, err := Parse([]byte("\n- {" + keys + "}"))
		if err == nil {
			err = p.CheckArguments(testSchemas)
		}
		if text := fmt.Sprint(err); !errors.Is(err, ErrPolicy) || !strings.Contains(text, "line 2") || !strings.Contains(text, want) {
			t.Errorf("%s: %v; want %q", keys, err, want)
		}
	}
}

func TestWeakConditionsGetAWarning(t *testing.T) {
	got := withSchemas(t, `
- {teams: a, methods: file.write, targets: a, when: 'args.path.startsWith("/srv/")'}
- {teams: a, methods: file.write, targets: a, when: 'args.path == "/etc/motd"'}
- {teams: a, methods: command.*, targets: a, when: 'args.argv == ["id"]'}`).Unknown(testSchemas, nil)
	if len(got) != 2 || !strings.Contains(got[0], "line 2: a condition on part of a path") || !strings.Contains(got[1], "line 4") {
		t.Errorf("the warnings are %q", got)
	}
}

func TestDecisionForManyEqualsThatForEach(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	pick := func(all ...string) string { return all[r.IntN(len(all))] }
	for range 100 {
		labels, text := make(map[string]label.Set), ""
		var machines []string
		for _, i := range r.Perm(20) {
			machines = append(machines, fmt.Sprint("m", i))
			labels[fmt.Sprint("m", i)] = label.Set{pick("a", "b"): pick("1", "2"), pick("b", "c"): pick("1", "")}
		}
		for range 3 {
			text += fmt.Sprintf("- {operators: ann, methods: a.b, targets: '%s', when: '%s'}\n", pick("*", "m1*", "m?"),
				pick(`labels.a == "1"`, `labels["b"] != "1"`, `"c" in labels`, `size(labels) == 1`, `!has(labels.b)`,
					`labels.a == labels.b`, `labels.exists(k, labels[k] == "2")`, "true", "false"))
		}
		p := withSchemas(t, text).WithLabels(func(m string) label.Set { return labels[m] })
		want := slices.DeleteFunc(slices.Clone(machines), func(m string) bool { return p.Allow(named("ann"), "a.b", m) })
		if got := p.AllowAll(named("ann"), "a.b", machines); !slices.Equal(got, want) {
			t.Fatalf("%sdenies %v; want %v", text, got, want)
		}
	}
}

func TestViewHasOnlyWhatLinesGive(t *testing.T) {
	const orders = `
- {operators: ann, methods: test.ping, targets: a}
- {operators: ann, methods: token.create, targets: "*"}
- {operators: ann, methods: "*", targets: "*", when: 'labels.team == "web"'}`
	if withSchemas(t, orders).ViewOf(named("ann")).HasAny(BareFacts) {
		t.Error("ann reads facts without a line for it")
	}
	p := withSchemas(t, orders+`
- {operators: ann, read: facts, targets: b}
- {operators: ann, read: outputs, targets: c}
- {operators: ann, read: "*", targets: "*!@gone"}
- {operators: bob, read: "facts, jobs, outputs", targets: "*"}`)
	for reading, want := range map[Reading]string{Names: "abc", Facts: "b", Jobs: "c", Outputs: "c", Everything: ""} {
		if got := p.ViewOf(named("ann")).Select(reading, []string{"d", "c", "b", "a"}); strings.Join(got, "") != want {
			t.Errorf("Select(%d) = %q; want %s", reading, got, want)
		}
	}
	if p.ViewOf(named("bob")) != nil || p.ViewOf(named("eve")).HasAny(Names) || DenyAll("").ViewOf(named("bob")) == nil {
		t.Error("want everything for bob, and nothing for eve or without the file")
	}
}

func TestConditionOnLabelsShowsOnlyItsMachines(t *testing.T) {
	labels := map[string]label.Set{"a": {"team": "web"}, "b": {"team": "db"}}
	p := withSchemas(t, `
- {operators: bob, read: "*", targets: "*"}
- {operators: ann, methods: "*", targets: "*", when: 'count < 9 && labels.team == "web"'}`)
	view := p.WithLabels(func(m string) label.Set { return labels[m] }).ViewOf(named("ann"))
	if got := view.Select(Names, []string{"a", "b", "c"}); !slices.Equal(got, []string{"a"}) || view.Has(Facts, "a") {
		t.Errorf("ann sees %q", got)
	}
}

func TestTimingKnowsWhenADecisionChanges(t *testing.T) {
	labels := map[string]label.Set{"a": {"env": "test"}, "b": {"env": "prod"}}
	for _, when := range []string{
		`now.getHours() < 9`, `now.getHours() < 9 && labels.env == "test"`, `now.getHours() < 9 || labels.env == "test"`,
		`now.getHours() < (labels.env == "test" ? 12 : 6)`, `count > 5 && now.getHours() < 9`,
	} {
		p := withSchemas(t, "- {operators: ann, methods: a.b, targets: '*', when: '"+when+"'}").
			WithLabels(func(m string) label.Set { return labels[m] })
		at := func(hour int) time.Time { return time.Date(2027, 1, 1, hour, 0, 0, 0, time.UTC) }
		decide := func(hour int) Decision {
			return p.Decide(Request{Who: named("ann"), Count: 2, At: at(hour)}, Call{Method: "a.b"}, []string{"a", "b"})
		}
		for i := range 24 * 24 {
			first, second := decide(i/24), decide(i%24)
			if got := first.Timing.IsSameAt(at(i%24), time.Time{}); got != slices.Equal(first.Denied, second.Denied) {
				t.Fatalf("%s from %d to %d o'clock: IsSameAt = %t", when, i/24, i%24, got)
			}
		}
	}
}

func FuzzCondition(f *testing.F) {
	f.Add(`args.name in ["a"] && labels["b"] == "" || now.getHours("+01:00") < count`, `{"name":"a"}`)
	f.Add(`[labels, args][0].all(k, k in args)`, `{"args":"[1]"}`)
	f.Fuzz(func(t *testing.T, when, args string) {
		p, err := Parse(fmt.Appendf(nil, `- {operators: ann, methods: "*", targets: a, when: %q}`, when))
		if err != nil {
			if !errors.Is(err, ErrPolicy) {
				t.Fatal(err)
			}
			return
		}
		p = p.WithSchemas(func(string) []module.Schema { return testSchemas })
		d := p.Decide(Request{Who: named("ann")}, CallOf("func.service_restart", []byte(args)), []string{"a", "b"})
		if !slices.Contains(d.Denied, "b") {
			t.Fatal("a condition has widened the targets")
		}
	})
}
