package client_test

import (
	"bytes"
	"log"
	"strings"
	"testing"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/testing/fleettest"
)

func TestOrderReachesAsFarAsTheOverlordSays(t *testing.T) {
	for _, tt := range []struct {
		name              string
		opt               client.Options
		overlordDelegates bool
		want              bool
	}{
		{name: "one fleet", overlordDelegates: true, want: true},
		{name: "an overlord that keeps orders to its own machines"},
		{name: "Direct", opt: client.Options{Direct: true}, overlordDelegates: true},
		{name: "Delegate", opt: client.Options{Delegate: true}, want: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := newFake(t)
			f.delegate = tt.overlordDelegates
			f.resolve = func(r *apipb.ResolveRequest) (*apipb.ResolveResponse, error) {
				if r.GetDelegate() != tt.want {
					t.Errorf("the target is resolved with delegate %t; want %t", r.GetDelegate(), tt.want)
				}
				return &apipb.ResolveResponse{Names: "web1"}, nil
			}

			job, err := newClient(t, f, "web*", tt.opt).Call(t.Context(), "test.ping", nil)
			if err != nil {
				t.Fatal(err)
			}
			defer job.Close()
			if got := f.calls[0].GetDelegate(); got != tt.want {
				t.Errorf("the order is sent with delegate %t; want %t", got, tt.want)
			}
		})
	}
}

func TestNoticesAreLoggedByDefault(t *testing.T) {
	var logged bytes.Buffer
	defer log.SetOutput(log.Writer())
	log.SetOutput(&logged)

	f := newFake(t)
	f.resolve = func(*apipb.ResolveRequest) (*apipb.ResolveResponse, error) {
		return &apipb.ResolveResponse{Names: "web1", Unjudged: "web2"}, nil
	}
	job, err := newClient(t, f, "web*", client.Options{}).Call(t.Context(), "test.ping", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer job.Close()
	if want := "cannot be evaluated for them: web2"; !strings.Contains(logged.String(), want) {
		t.Errorf("the log is %q; want %q", &logged, want)
	}
}

func TestLikelyMistakeIsRefusedUnlessForced(t *testing.T) {
	conn := fleettest.New(t, 1).Conn
	conn.OnNotice(func(string) {})
	ctx := t.Context()
	parse := func(text string) *client.Steps {
		s, err := conn.ParseSteps(ctx, "steps.yaml", strings.NewReader(text))
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	finish := func(job *client.Job, err error) error {
		if err == nil {
			_, err = job.ByMachine()
		}
		return err
	}
	schedule := func(c *client.Client) error {
		_, err := c.SetSchedule(ctx, "s", client.ScheduleTimes{Cron: "@monthly", Zone: "UTC"}, parse("- run: [sleep, 0]"))
		return err
	}
	change := func(c *client.Client) error {
		return finish(c.Call(ctx, "command.run", map[string]any{"argv": []string{"true"}}))
	}
	read := func(c *client.Client) error { return finish(c.Call(ctx, "test.ping", nil)) }
	compare := func(c *client.Client) error {
		return finish(c.RunSteps(ctx, parse(`[{id: a, run: [echo, on]}, {run: [id], if: steps.a.stdout != "on"}]`)))
	}

	for _, tt := range []struct {
		name, exclude string
		order         func(*client.Client) error
		refusal       string // refusal is empty if the order must pass.
	}{
		{name: "a correct change", order: change},
		{name: "a read", exclude: "m10", order: read},
		{name: "a change", exclude: "m10", order: change, refusal: "did you mean m01?"},
		{name: "a schedule", exclude: "m10", order: schedule, refusal: "did you mean m01?"},
		{name: "a step", order: compare, refusal: "trim()"},
	} {
		for _, isForced := range []bool{false, true} {
			c, err := conn.Target("m*", client.Options{Exclude: tt.exclude, Force: isForced})
			if err != nil {
				t.Fatal(err)
			}

			err = tt.order(c)
			mustPass := isForced || tt.refusal == ""
			isRefused := call.CodeOf(err) == call.Invalid && strings.Contains(err.Error(), tt.refusal)
			if mustPass && err != nil || !mustPass && !isRefused {
				t.Errorf("%s with Force %t gives %v; the refusal is %q", tt.name, isForced, err, tt.refusal)
			}
		}
	}
}
