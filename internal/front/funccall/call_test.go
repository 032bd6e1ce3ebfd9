package funccall_test

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"dominion/api/apipb"
	"dominion/api/apipb/apipbconnect"
	"dominion/call"
	"dominion/client"
	"dominion/internal/front/funccall"
	"dominion/internal/func/python"
	"dominion/internal/testing/fleettest"
)

func TestCall(t *testing.T) {
	f := fleettest.New(t, 2)
	never := []any{"AND", []any{[]any{"os", "no such system"}}}
	always := []any{"AND", []any{[]any{"NOT", []any{"AND", []any{[]any{"facts.os", "x"}}}}}}
	text := strings.Repeat("x", 40)
	for _, c := range []struct {
		name   string
		target string
		method string
		args   []any
		facts  any
		want   string
	}{
		{"one value for each machine", "*", "test.add", []any{"1", "2"}, nil, "{'m01': '12', 'm02': '12'}"},
		{
			"values keep their types", "m01", "echo.run_list",
			[]any{[]any{1, 2.0, true, nil, "ä\x1b", []byte{0xff}, []byte("b\x00"), []byte("c"), map[string]any{"a": 1}}},
			nil,
			`{'m01': [1, 2.0, True, None, 'ä\x1b', b'\xff', b'b\x00', b'c', {'a': 1}]}`,
		},
		{"too large in base64", "m01", "copyfile.checksum", []any{bytes.Repeat([]byte("x"), 450<<10)}, nil, "{'m01': '"},
		{"a command", "m01", "command.run", []any{"printf '%s' " + text + "; exit 3"}, nil, "{'m01': [3, '" + text + "', '']}"},
		{"a machine's own method", "m01", "file.stat", []any{"/etc"}, nil, "'kind': 'directory'"},
		{"what every module has", "m01", "command.module_version", nil, nil, "{'m01': '"},
		{"what every module has, of an own one", "m01", "file.list_methods", nil, nil, "'module_description'"},
		{"what every module has, and nothing else", "m01", "func_module.module_description", nil, nil, "{'m01': 'No Description provided'}"},
		{"an exception", "m01", "test.explode", nil, nil, "{'m01': ['REMOTE_ERROR', 'exceptions.Exception', "},
		{"too few arguments", "m01", "test.add", nil, nil, "['REMOTE_ERROR', 'exceptions.TypeError', 'add() takes 2 arguments (0 given)', "},
		{"a name that nobody knows", "m01;gone", "test.ping", nil, nil, "{'gone': ['REMOTE_ERROR', 'socket.error', "},
		{"no such method", "*", "test.nosuch", nil, nil, "'m02': ['REMOTE_ERROR', " +
			"'func.minion.codes.InvalidMethodException', 'no machine has the method test.nosuch'"},
		{"no such module", "m01", "nosuch.add", nil, nil, "{'m01': ['REMOTE_ERROR', 'func.minion.codes.ModuleNotFoundException', "},
		{"no such module, of what all have", "m01", "nosuch.list_methods", nil, nil, "'func.minion.codes.ModuleNotFoundException'"},
		{"no module", "m01", "add", nil, nil, "'func.minion.codes.ModuleNotFoundException'"},
		{"facts that match", "*", "test.add", []any{1, 2}, always, "{'m01': 3, 'm02': 3}"},
		{"facts that do not", "*", "test.add", []any{1, 2}, never, "{}"},
		{"facts before a machine's own method", "*", "file.stat", []any{"/etc"}, always, "'m02': {"},
		{"facts that keep it from running", "*", "file.stat", []any{"/etc"}, never, "{}"},
		{"facts that nobody has", "m01", "test.ping", nil, []any{"AND", []any{[]any{"no.fact", 1}}}, "'None existing Fact method or tag required no.fact'"},
	} {
		t.Run(c.name, func(t *testing.T) {
			values, err := funccall.Call(t.Context(), f.Conn, c.target, funccall.Options{Facts: c.facts}, c.method, c.args...)
			if err != nil {
				t.Fatal(err)
			}
			if got := python.Repr(values); !strings.Contains(got, c.want) || len(c.want) < 5 && got != c.want {
				t.Errorf("%s%v = %s; want %s", c.method, c.args, got, c.want)
			}
		})
	}
	if _, err := funccall.Call(t.Context(), f.Conn, "nobody*", funccall.Options{}, "test.ping"); call.CodeOf(err) != call.NoMatch {
		t.Errorf("a target without machines: %v; want the code NoMatch", err)
	}
}

// countingFleet adds up the bytes of the schemas that a connection fetches.
type countingFleet struct {
	apipbconnect.FleetServiceClient
	bytes int
}

func (c *countingFleet) Modules(ctx context.Context, r *apipb.ModulesRequest) (*apipb.ModulesResponse, error) {
	resp, err := c.FleetServiceClient.Modules(ctx, r)
	c.bytes += len(resp.GetModules())
	return resp, err
}

func TestCallFetchesOnlyTheSchemasThatItUses(t *testing.T) {
	f := fleettest.New(t, 1)
	counter := &countingFleet{FleetServiceClient: f.Conn.Fleet}
	f.Conn.Fleet = counter
	for _, c := range []struct {
		method string
		args   []any
		most   int
	}{
		{"test.ping", nil, 1000},
		{"system.listMethods", nil, 1000},
		{"file.stat", []any{"/etc"}, 60_000},
	} {
		counter.bytes = 0
		values, err := funccall.Call(t.Context(), f.Conn, "m01", funccall.Options{}, c.method, c.args...)
		if err != nil || funccall.IsError(values["m01"]) {
			t.Fatalf("%s: %v, %v", c.method, values, err)
		}
		if counter.bytes == 0 || counter.bytes > c.most {
			t.Errorf("%s fetches %d bytes of schemas; want some, and at most %d", c.method, counter.bytes, c.most)
		}
	}
}

func TestWatch(t *testing.T) {
	f := fleettest.New(t, 1)
	job, err := funccall.Start(t.Context(), f.Conn, "*", funccall.Options{}, "test.echo", "there")
	if err != nil {
		t.Fatal(err)
	}
	defer job.Close()
	again, err := funccall.Watch(t.Context(), f.Conn, job.ID, client.WatchOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer again.Close()
	for _, j := range []*funccall.Job{job, again} {
		values, err := j.Values()
		if got := fmt.Sprint(values, err); got != "map[m01:there] <nil>" {
			t.Errorf("the job gave %s", got)
		}
	}
}

func TestFormat(t *testing.T) {
	v := map[string]any{"web1": []any{0, "a\x1b", 2.0}}
	for f, want := range map[funccall.Format]string{
		funccall.Pretty: `{'web1': [0, 'a\x1b', 2.0]}`,
		funccall.Raw:    `{'web1': [0, 'a\x1b', 2.0]}`,
		funccall.JSON:   `{"web1": [0, "a\u001b", 2.0]}`,
		funccall.XML: "<params><param><value><struct><member><name>web1</name><value><array><data><value><int>0</int></value>" +
			"<value><base64>YRs=</base64></value><value><double>2</double></value></data></array></value></member></struct></value></param>" +
			"<param><value><string></string></value></param></params>",
	} {
		got, err := f.Text(v)
		if err != nil || strings.ReplaceAll(got, "\n", "") != want {
			t.Errorf("%s: %s, %v; want %s", f, got, err, want)
		}
	}
	if got, err := funccall.XML.Text("a\u009b\u202eb"); err != nil || !strings.Contains(got, "<string>a&#155;&#8238;b</string>") {
		t.Errorf("xmlrpc shows a terminal what it could act on: %q, %v", got, err)
	}
	if _, err := funccall.XML.Text(map[string]any{"web1": 1 << 40}); err == nil {
		t.Error("a number that XML-RPC cannot carry was written")
	}
	if got := []bool{funccall.IsError([]any{"REMOTE_ERROR", "x"}), funccall.IsError("REMOTE_ERROR"), funccall.IsError([]any{})}; !slices.Equal(got, []bool{true, false, false}) {
		t.Errorf("IsError = %v", got)
	}
}

func TestStepsFetchOnlyTheModulesThatTheyCall(t *testing.T) {
	f := fleettest.New(t, 0)
	counter := &countingFleet{FleetServiceClient: f.Conn.Fleet}
	f.Conn.Fleet = counter
	if _, err := f.Conn.ParseSteps(t.Context(), "s.yaml", strings.NewReader("- call: test.ping\n- run: [id]")); err != nil {
		t.Fatal(err)
	}
	if counter.bytes == 0 || counter.bytes > 30_000 {
		t.Errorf("two steps fetch %d bytes of schemas; want some, and at most 30,000", counter.bytes)
	}

	_, err := f.Conn.ParseSteps(t.Context(), "s.yaml", strings.NewReader("- call: servise.restart"))
	if err == nil || !strings.Contains(err.Error(), "did you mean service.restart?") {
		t.Errorf("a misspelt module gives %v; want a suggestion", err)
	}
}
