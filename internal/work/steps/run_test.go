package steps_test

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"dominion/call"
	"dominion/internal/work/steps"
)

// machine is a Host whose shell knows the commands fail, hang and flood. Any other succeeds.
type machine struct {
	ran    []string
	marks  []steps.Mark
	full   error
	denied error
	during func(*steps.Run) // It is called in each step.
}

const room = 10_000

func (m *machine) do(t *testing.T, p *steps.Plan) (statuses string, output []byte, err error) {
	r := steps.NewRun(p, nil)
	r.Attach(steps.Host{
		Name: "m1", Room: room, Progress: io.Discard, Record: func(string, steps.Outcome) {},
		Allow: func() error { return m.denied },
		Save:  func(mark steps.Mark) error { m.marks = append(m.marks, mark); return m.full },
		Call: func(ctx context.Context, _ string, args []byte, _ func([]byte) error) ([]byte, error) {
			var in struct{ Script string }
			_ = json.Unmarshal(args, &in)
			if m.ran = append(m.ran, in.Script); m.during != nil {
				m.during(r)
			}
			switch in.Script {
			case "fail":
				return []byte(`{"exit":1}`), errors.New("exit 1")
			case "hang":
				<-ctx.Done()
			case "flood":
				return []byte(`{"exit":7,"stdout":"` + strings.Repeat("ä\\n", room) + `end"}`), nil
			}
			return []byte(`{"exit":0}`), ctx.Err()
		},
	}, m.marks)
	output, err = r.Do(t.Context())
	for _, o := range steps.ParseResult(output).Steps {
		statuses += string(o.Status) + ","
	}
	return strings.TrimSuffix(statuses, ","), output, err
}

func TestWhichStepsFollow(t *testing.T) {
	for text, want := range map[string]string{
		"[{run: fail}, {run: a}, {run: b, always: true}]":                         "failed,not run,ok",
		"[{run: hang}, {run: fail, always: true}, {run: b, always: true}]":        "failed,failed,ok",
		"[{run: fail, id: x, may_fail: true}, {run: a, if: steps.x.exit == 1}]":   "failed,ok",
		"[{run: a}, {run: undo, always: true, if: failed}]":                       "ok,skipped",
		"[{run: fail}, {run: undo, always: true, if: failed}]":                    "failed,ok",
		"[{run: a, id: x, if: name == 'm2'}, {run: b, if: steps.x.stdout != ''}]": "skipped,skipped",
		"[{run: a, id: x, if: name == 'm2'}, {run: b, if: steps.x.exit == 0}]":    "skipped,skipped",
		"[{run: a, until: result.exit == 1}, {run: b}]":                           "failed,not run",
		"[{run: flood, id: x}, {run: a, if: steps.x.exit == 7}]":                  "ok,ok",
		"[{run: flood, id: x}, {run: a, if: steps.x.stdout != ''}]":               "ok,failed",
	} {
		p := read(t, text).Plan
		synctest.Test(t, func(t *testing.T) {
			if got, output, _ := new(machine).do(t, p); got != want || len(output) > room {
				t.Errorf("%s: %s in %d bytes; want %s", text, got, len(output), want)
			}
		})
	}
}

func TestRetryRepeatsEachSecond(t *testing.T) {
	p := read(t, "[{call: test.ping, until: result.ok, retry: 2m}]").Plan
	synctest.Test(t, func(t *testing.T) {
		var m machine
		if _, _, err := m.do(t, p); len(m.ran) != 121 || !strings.Contains(call.DetailOf(err), "after 2m") {
			t.Errorf("%d calls: %v", len(m.ran), err)
		}
	})
}

const drained = "[{run: a}, {run: b}, {run: c}, {run: undrain, always: true}]"

func TestNoStepRunsTwiceAfterACrash(t *testing.T) {
	var whole machine
	if _, _, err := whole.do(t, read(t, drained).Plan); err != nil {
		t.Fatal(err)
	}
	for n, want := range []string{"undrain", "undrain", "undrain", ""} {
		next := machine{marks: slices.Clone(whole.marks[:n+1])}
		got, _, err := next.do(t, read(t, drained).Plan)
		if strings.Join(next.ran, " ") != want || call.CodeOf(err) != call.Unknown ||
			strings.Split(got, ",")[n] != "unknown" {
			t.Errorf("after a crash in step %d, %v ran: %s, %v", n+1, next.ran, got, err)
		}
	}
}

func TestTroubleDuringTheFirstStep(t *testing.T) {
	for want, trouble := range map[string]func(*machine, *steps.Run){
		"failed,not run,not run,ok": func(_ *machine, r *steps.Run) { r.Stop(steps.Stop{Code: call.Cancelled}) },
		"failed,not run,not run,not run": func(_ *machine, r *steps.Run) {
			r.Stop(steps.Stop{Code: call.Cancelled, Final: true})
		},
		"ok,not run,not run,not run": func(m *machine, _ *steps.Run) { m.denied = call.Errorf(call.Revoked, "gone") },
		"ok,failed,not run,ok":       func(m *machine, _ *steps.Run) { m.full = errors.New("no space") },
	} {
		m := new(machine)
		m.during = func(r *steps.Run) { trouble(m, r) }
		if got, _, err := m.do(t, read(t, drained).Plan); got != want || err == nil || slices.Contains(m.ran, "b") {
			t.Errorf("%v ran: %s, %v; want %s", m.ran, got, err, want)
		}
	}
}

func TestUndoRunsExactlyIfTheListFails(t *testing.T) {
	for rest, fails := range map[string]bool{"]": false, ", {run: b}]": true} {
		m := machine{during: func(r *steps.Run) { r.Stop(steps.Stop{Code: call.Timeout}) }}
		_, _, err := m.do(t, read(t, "[{run: a, always: true}, {run: undo, always: true, if: failed}"+rest).Plan)
		if slices.Contains(m.ran, "undo") != fails || (err != nil) != fails {
			t.Errorf("%s: %v ran: %v", rest, m.ran, err)
		}
	}
}

func TestRerunNeedsTheSameStepsBeforeTheFailure(t *testing.T) {
	_, output, _ := new(machine).do(t, read(t, "[{run: a}, {run: b}, {run: fail}]").Plan)
	for text, want := range map[string]int{
		"[{run: a}, {run: b}, {run: mended}, {run: d}]": 2,
		"[{run: new}, {run: a}, {run: b}, {run: fail}]": 0,
		"[{run: b}, {run: fail}, {run: d}]":             0,
	} {
		if got, err := read(t, text).StartAtFailure([]string{"m1"}, output); got != want || (err == nil) != (want > 0) {
			t.Errorf("%s: %d, %v", text, got, err)
		}
	}
}

func TestFailedStepHasItsCode(t *testing.T) {
	const text = "[{run: fail}, {run: a}, {run: hang, always: true}, {run: b, always: true}]"
	synctest.Test(t, func(t *testing.T) {
		var whole machine
		_, output, _ := whole.do(t, read(t, text).Plan)
		var codes []string
		for _, o := range steps.ParseResult(output).Steps {
			codes = append(codes, o.Code)
		}
		if want := []string{"failed", "", call.Timeout.String(), ""}; !slices.Equal(codes, want) {
			t.Errorf("the codes are %q; want %q", codes, want)
		}

		crashed := machine{marks: whole.marks[:1]}
		_, output, _ = crashed.do(t, read(t, text).Plan)
		if got := steps.ParseResult(output).Steps[0].Code; got != "unknown" {
			t.Errorf("after a crash the code is %q; want unknown", got)
		}
	})
}
