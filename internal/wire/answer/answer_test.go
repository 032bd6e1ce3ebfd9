package answer

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"dominion/api/apipb"
	"dominion/call"
)

// A trail leads from an answer to one of its fields.
type trail []protoreflect.FieldDescriptor

func (tr trail) last() protoreflect.FieldDescriptor { return tr[len(tr)-1] }

func (tr trail) String() string {
	s := shortName(tr[0])
	for _, field := range tr[1:] {
		s += "." + string(field.Name())
	}
	return s
}

// listTrails returns each way to each field of the answers of all services.
func listTrails() (all []trail) {
	var descend func(d protoreflect.MessageDescriptor, above trail)
	descend = func(d protoreflect.MessageDescriptor, above trail) {
		for i := range d.Fields().Len() {
			field := d.Fields().Get(i)
			if slices.Contains(above, field) {
				continue
			}
			here := append(slices.Clone(above), field)
			all = append(all, here)
			if field.Message() != nil && !field.IsMap() {
				descend(field.Message(), here)
			}
		}
	}

	api := apipb.File_apipb_api_proto.Package()
	protoregistry.GlobalFiles.RangeFilesByPackage(api, func(file protoreflect.FileDescriptor) bool {
		for i := range file.Services().Len() {
			methods := file.Services().Get(i).Methods()
			for j := range methods.Len() {
				descend(methods.Get(j).Output(), nil)
			}
		}
		return true
	})
	return all
}

func isStringMap(field protoreflect.FieldDescriptor) bool {
	return field.IsMap() && field.MapKey().Kind() == protoreflect.StringKind &&
		field.MapValue().Kind() == protoreflect.StringKind
}

func TestEachStringFieldHasAKind(t *testing.T) {
	unused := declareFields()
	table := declareFields()
	for _, tr := range listTrails() {
		field := tr.last()
		message := shortName(field.ContainingMessage())
		r, declared := table[message][field.Name()]
		delete(unused[message], field.Name())

		switch {
		case field.IsMap():
			if !isStringMap(field) || r.key == nil || r.kind == nil || r.omittable {
				t.Errorf("%s must be a map of strings, with a plain mapOf in fields.go", shortName(field))
			}
		case field.Kind() == protoreflect.StringKind:
			if r.kind == nil || r.key != nil {
				t.Errorf("%s needs a kind in fields.go", shortName(field))
			}
		case declared && (r != rows || !field.IsList() || field.Message() == nil):
			t.Errorf("%s is no string, so it can only be marked as rows, if it is a list of messages", shortName(field))
		}
	}

	for message, rest := range unused {
		for field := range rest {
			t.Errorf("fields.go has %s.%s, which is in no answer", message, field)
		}
	}
}

// buildAnswer returns an answer that has only the field at the end of the trail. key is for a map.
func buildAnswer(t *testing.T, tr trail, key, value string) proto.Message {
	t.Helper()
	answerType, err := protoregistry.GlobalTypes.FindMessageByName(tr[0].ContainingMessage().FullName())
	if err != nil {
		t.Fatal(err)
	}
	top := answerType.New()

	m := top
	for _, field := range tr[:len(tr)-1] {
		if field.IsList() {
			m = m.Mutable(field).List().AppendMutable().Message()
		} else {
			m = m.Mutable(field).Message()
		}
	}

	switch field, v := tr.last(), protoreflect.ValueOfString(value); {
	case field.IsMap():
		m.Mutable(field).Map().Set(protoreflect.ValueOfString(key).MapKey(), v)
	case field.IsList():
		m.Mutable(field).List().Append(v)
	default:
		m.Set(field, v)
	}
	return top.Interface()
}

// Each hostile value contains the word "evil".
var (
	terminalSyntax = []string{"evil\x1b]0;x\a", "evil\u009b2J", "evil\x00", "evil\nHost=x"}
	programSyntax  = []string{
		"evil{{lookup('pipe','id')}}", "evil{%x%}", "evil$(id)", "evil`id`", "evil;id", "evil|id", "evil&id", "evil>x",
		"evil'", `evil"`, `evil\`, "../evil", "/evil", "a/../../evil", "-oProxyCommand=evil",
	}
)

func TestHostileSyntaxIsStoppedInEachField(t *testing.T) {
	table := declareFields()
	var reports []string
	c := &Checker{Report: func(line string) { reports = append(reports, line) }}

	try := func(tr trail, k *kind, hostile string, m proto.Message) {
		reports = nil
		err := c.Check(m)
		encoded, _ := proto.Marshal(m)
		passed := err == nil && strings.Contains(string(encoded), "evil")
		wantPassed := k == text.kind || k == hostPath.kind && !slices.Contains(terminalSyntax, hostile)
		if passed != wantPassed {
			t.Errorf("%s: %q passes: %t; want %t", tr, hostile, passed, wantPassed)
		}

		if err != nil {
			reports = append(reports, err.Error())
		}
		if !passed && (len(reports) != 1 || !hostPath.kind.accepts(reports[0])) {
			t.Errorf("%s: %q is reported as %q; want one printable line", tr, hostile, reports)
		}
	}

	for _, tr := range listTrails() {
		r := table[shortName(tr.last().ContainingMessage())][tr.last().Name()]
		for _, hostile := range slices.Concat(terminalSyntax, programSyntax) {
			if r.kind != nil {
				try(tr, r.kind, hostile, buildAnswer(t, tr, "key", hostile))
			}
			if r.key != nil {
				try(tr, r.key, hostile, buildAnswer(t, tr, hostile, ""))
			}
		}
	}
}

func TestKindsAcceptHonestValues(t *testing.T) {
	for r, values := range map[rule][]string{
		name:     {"web1", "WEB1.example.org", "10.0.0.1"},
		folded:   {"db1,web[01-40,42]", "rack[1-2]-n[01-40].example.org", "[1-20]"},
		route:    {"dc1", "dc1/rack1.example.org"},
		group:    {"web", "_db.eu-1", "-old", "netbox/Site_A"},
		method:   {"command.run", "my_module.do_2"},
		jobID:    {"019b7a2c-0000-7000-8000-000000000000"},
		labelKey: {"cost_centre"},
		word:     {"dominion.certificate-issuing-ca", "schedule-a..b", "_debian-12.1", "node_1.example.org", "0a1b"},
		actor:    {"root", "rule", "local/root", "operator/nagios.only.check.run", "alice@example.org"},
		keyword:  {"turning on", "perceus-1.9.3", "sub-overlords"},
		digest:   {"sha256:00ff", "sha256///a+b/c=", "0a"},
		pattern:  {"*", "web*, db[01-20]", "n[!1-3]?"},
		hostPath: {"/srv/my site/$state", "*", "50-mail (old).yaml"},
		address: {
			"10.0.0.1:51235", "[fe80::1%eth0.100]:1", ":51236", "::1", "10.0.0.0/8", "a.example.org:1,b_2:1",
			"AA:BB:CC:DD:EE:FF=none",
		},
	} {
		for _, value := range values {
			if !r.kind.accepts(value) {
				t.Errorf("%q is not taken for %s", value, r.kind.name)
			}
		}
	}
}

func TestOnlyTheInvalidPartIsLeftOut(t *testing.T) {
	for _, tc := range []struct {
		name      string
		got, want proto.Message
		report    string
	}{
		{
			name: "rows",
			got: &apipb.MinionsResponse{Minions: []*apipb.Minion{
				{Name: "{{a}}"}, {Name: "b"}, {Name: "c", Labels: map[string]string{"$x": "y"}}, {Name: "d"},
			}},
			want: &apipb.MinionsResponse{Minions: []*apipb.Minion{{Name: "b"}, {Name: "d"}}},
			report: `left out 2 invalid entries in the overlord's response; the first: ` +
				`"{{a}}" in Minion.name is not a valid machine name`,
		},
		{
			name:   "an entry in a row",
			got:    &apipb.TreeMinion{Via: "dc1", Groups: []string{"a", "b c", "d"}},
			want:   &apipb.TreeMinion{Via: "dc1", Groups: []string{"a", "d"}},
			report: `"b c" in TreeMinion.groups`,
		},
		{
			name:   "a field of a row",
			got:    &apipb.Minion{Name: "a", DialAddress: "$(id):1"},
			want:   &apipb.Minion{Name: "a"},
			report: `"$(id):1" in Minion.dial_address`,
		},
		{
			name:   "one of folded names",
			got:    &apipb.StatusResponse{AwayNames: `a[1,3],"b,c,{{d}}",e`},
			want:   &apipb.StatusResponse{AwayNames: "a[1,3],e"},
			report: "left out an invalid entry",
		},
		{
			name:   "a long value",
			got:    &apipb.SignCertResponse{Signed: []string{strings.Repeat("x", 1<<20)}},
			want:   &apipb.SignCertResponse{},
			report: `"` + strings.Repeat("x", 60) + `" in`,
		},
	} {
		t.Run(tc.name, func(t *testing.T) {
			var report string
			c := &Checker{Report: func(line string) { report += line }}
			if err := c.Check(tc.got); err != nil || !proto.Equal(tc.got, tc.want) {
				t.Errorf("Check leaves %v, %v; want %v", tc.got, err, tc.want)
			}
			if !strings.Contains(report, tc.report) {
				t.Errorf("Check reports %.300q; want %q in it", report, tc.report)
			}
		})
	}
}

func TestAnswerFailsIfItWouldBeWrongWithoutARow(t *testing.T) {
	const bad = "{{a}}"
	for what, m := range map[string]proto.Message{
		"an order's machines":  &apipb.ResolveResponse{Names: "a," + bad},
		"a maintenance":        &apipb.ResolveResponse{Maintenance: []*apipb.Maintenance{{Machines: bad}}},
		"a ping's count":       &apipb.PingEvent{Pongs: []*apipb.Pong{{Machine: bad}}},
		"a page of jobs":       &apipb.JobsResponse{Jobs: []*apipb.Job{{Job: bad}}},
		"an import's order":    &apipb.ImportNodesResponse{Nodes: []*apipb.ImportedNode{{Outcome: bad}}},
		"a conflict":           &apipb.FleetMap{Conflicts: []*apipb.MapConflict{{Name: bad}}},
		"a deep machine":       &apipb.MapNode{Below: []*apipb.MapNode{{Below: []*apipb.MapNode{{Name: bad}}}}},
		"a notice":             &apipb.StatusResponse{Notices: []*apipb.Notice{{Subject: bad}}},
		"an unreached machine": &apipb.CancelResponse{Unreached: []*apipb.Unreached{{Machines: bad}}},
		"an undeclared field":  &apipb.ResolveRequest{Target: "a"},
	} {
		err := new(Checker).Check(m)
		if call.CodeOf(err) != call.Internal || !strings.Contains(err.Error(), unreadable) {
			t.Errorf("%s: Check = %v; want an error", what, err)
		}
	}
}

func BenchmarkCheckMinions(b *testing.B) {
	m := new(apipb.MinionsResponse)
	for i := range 100_000 {
		m.Minions = append(m.Minions, &apipb.Minion{
			Name: fmt.Sprintf("web%d.example.org", i), Address: "192.0.2.1:40000",
			Fingerprint: "sha256:" + strings.Repeat("0a", 32),
		})
	}

	b.Run("100000", func(b *testing.B) {
		var c Checker
		for b.Loop() {
			if err := c.Check(m); err != nil {
				b.Fatal(err)
			}
		}
	})
}
